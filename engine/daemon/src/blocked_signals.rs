//! Receives signals synchronously, without installing handlers.

use libc::{c_int, sigset_t};
use std::time::{Duration, Instant};
use std::{io, mem, ptr};

/// The signals that stop the server or reload its configuration.
pub(crate) const CONTROL_SIGNALS: [c_int; 3] = [libc::SIGTERM, libc::SIGINT, libc::SIGHUP];

/// Blocks signals on the calling thread until it is dropped; threads that it starts meanwhile keep them blocked. If all
/// other threads block them too, a signal that arrives between two calls of `wait` stays pending. One that is still
/// pending at the end takes its usual effect.
pub(crate) struct BlockedSignals {
    blocked: sigset_t,
    previous_mask: sigset_t,
}

impl BlockedSignals {
    pub(crate) fn block(signals: &[c_int]) -> BlockedSignals {
        let blocked = signal_set(signals);
        let mut previous_mask = signal_set(&[]);
        // SAFETY: both pointers refer to initialized sets. The call fails only for an invalid first argument.
        unsafe { libc::pthread_sigmask(libc::SIG_BLOCK, &raw const blocked, &raw mut previous_mask) };
        BlockedSignals { blocked, previous_mask }
    }

    /// Returns the next signal, or `None` after the timeout.
    pub(crate) fn wait(&self, timeout: Duration) -> Option<c_int> {
        let deadline = Instant::now() + timeout;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let left = libc::timespec { tv_sec: left.as_secs() as _, tv_nsec: left.subsec_nanos().into() };
            // SAFETY: the set and the time live through the call; the pointer for the signal's details may be null.
            let signal = unsafe { libc::sigtimedwait(&raw const self.blocked, ptr::null_mut(), &raw const left) };
            if signal > 0 {
                return Some(signal);
            }
            // The handler of another signal interrupts the wait. The only other error is the timeout.
            if io::Error::last_os_error().kind() != io::ErrorKind::Interrupted {
                return None;
            }
        }
    }
}

impl Drop for BlockedSignals {
    fn drop(&mut self) {
        // SAFETY: the set is initialized, and the pointer for the old mask may be null.
        unsafe { libc::pthread_sigmask(libc::SIG_SETMASK, &raw const self.previous_mask, ptr::null_mut()) };
    }
}

fn signal_set(signals: &[c_int]) -> sigset_t {
    // SAFETY: `sigset_t` is an array of integers, so zeroes are valid. They are also needed, because libc and the
    // kernel may write only the first part of a set. Both calls get a pointer to this initialized set.
    unsafe {
        let mut set = mem::zeroed();
        libc::sigemptyset(&raw mut set);
        for &signal in signals {
            libc::sigaddset(&raw mut set, signal);
        }
        set
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocked_signal_stays_pending_until_it_is_read() {
        let signals = BlockedSignals::block(&[libc::SIGHUP]);
        assert_eq!(signals.wait(Duration::from_millis(1)), None);
        // SAFETY: the ID of the calling thread is valid.
        unsafe { libc::pthread_kill(libc::pthread_self(), libc::SIGHUP) };
        assert_eq!(signals.wait(Duration::from_secs(60)), Some(libc::SIGHUP));
        assert_eq!(signals.wait(Duration::from_millis(1)), None);
    }
}
