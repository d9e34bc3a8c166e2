//! Waits for a disk that is mounted after the server has started. Nothing is written meanwhile.

use super::{DirectoryError, check_directories};
use ringkeeper_config::{Config, Problems, UnusablePath};
use sd_notify::NotifyState;
use std::mem::MaybeUninit;
use std::time::{Duration, Instant};
use std::{io, ptr};

/// Log filters name this target, so it does not follow the path of the module.
const LOG_TARGET: &str = "ringkeeper::directory::places";

/// Shortest pause between two checks. A check is quick unless it has to read a whole log.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A pause is at least this many times as long as the check before it.
const POLL_BACKOFF_FACTOR: u32 = 10;
/// Interval at which the unchanged problem is logged again.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Waits until the directories hold parts that belong together. SIGHUP reads the configuration again, since the mistake
/// may be there. Returns `None` if the server is asked to stop.
///
/// # Errors
/// [`UnusablePath`], for a problem that mounting a disk does not solve.
pub(crate) fn wait_until_usable(
    mut config: Config,
    reload: &dyn Fn() -> Result<(Config, Problems), Vec<String>>,
) -> Result<Option<Config>, UnusablePath> {
    let Some(mut failure) = transient_failure(&config)? else { return Ok(Some(config)) };
    let signals = BlockedSignals::block();
    let mut last_logged: Option<(Instant, String)> = None;
    let mut poll_interval = MIN_POLL_INTERVAL;
    loop {
        let message = failure.unusable.to_string();
        if last_logged.as_ref().is_none_or(|(at, before)| *before != message || at.elapsed() >= LOG_INTERVAL) {
            tracing::error!(target: LOG_TARGET, "{message}. The server is waiting, and will start automatically once this is fixed");
            // The server keeps waiting even if the process manager cannot be notified.
            let _ = sd_notify::notify(&[NotifyState::Status(&format!("waiting: {message}"))]);
            last_logged = Some((Instant::now(), message));
        }
        match signals.next(poll_interval) {
            Some(libc::SIGHUP) => match reload() {
                Ok((reloaded, _)) => config = reloaded,
                Err(errors) => errors.iter().for_each(|line| tracing::error!(target: LOG_TARGET, "{line}")),
            },
            Some(_) => {
                tracing::info!(target: LOG_TARGET, "stopping");
                return Ok(None);
            }
            None => {}
        }
        let started = Instant::now();
        let Some(remaining) = transient_failure(&config)? else {
            tracing::info!(target: LOG_TARGET, "transaction log and data found: continuing startup");
            return Ok(Some(config));
        };
        failure = remaining;
        poll_interval = MIN_POLL_INTERVAL.max(started.elapsed() * POLL_BACKOFF_FACTOR);
    }
}

/// Returns the problem with the directories if mounting a disk can solve it.
fn transient_failure(config: &Config) -> Result<Option<DirectoryError>, UnusablePath> {
    match check_directories(config) {
        Ok(()) => Ok(None),
        Err(failure) if failure.is_transient => Ok(Some(failure)),
        Err(failure) => Err(failure.unusable),
    }
}

/// Blocks SIGTERM, SIGINT and SIGHUP for its lifetime, and returns them one by one. A signal that arrives between two
/// calls of `next` is not lost; one that is still pending at the end takes its usual effect.
struct BlockedSignals {
    blocked: libc::sigset_t,
    /// The signal mask to restore.
    before: libc::sigset_t,
}

impl BlockedSignals {
    fn block() -> BlockedSignals {
        let (mut blocked, mut before) = (MaybeUninit::uninit(), MaybeUninit::uninit());
        // SAFETY: both sets are written before they are read, and live through the calls.
        unsafe {
            libc::sigemptyset(blocked.as_mut_ptr());
            for signal in [libc::SIGTERM, libc::SIGINT, libc::SIGHUP] {
                libc::sigaddset(blocked.as_mut_ptr(), signal);
            }
            libc::pthread_sigmask(libc::SIG_BLOCK, blocked.as_ptr(), before.as_mut_ptr());
            BlockedSignals { blocked: blocked.assume_init(), before: before.assume_init() }
        }
    }

    /// Returns the next signal, or `None` after the timeout.
    fn next(&self, timeout: Duration) -> Option<i32> {
        let deadline = Instant::now() + timeout;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let left = libc::timespec { tv_sec: left.as_secs() as _, tv_nsec: left.subsec_nanos().into() };
            // SAFETY: the set and the time live through the call; the pointer for the signal's details may be null.
            let signal = unsafe { libc::sigtimedwait(&raw const self.blocked, ptr::null_mut(), &raw const left) };
            if signal > 0 {
                return Some(signal);
            }
            // Any other signal interrupts the wait.
            if io::Error::last_os_error().kind() != io::ErrorKind::Interrupted {
                return None;
            }
        }
    }
}

impl Drop for BlockedSignals {
    fn drop(&mut self) {
        // SAFETY: the set was filled by the kernel.
        unsafe { libc::pthread_sigmask(libc::SIG_SETMASK, &raw const self.before, ptr::null_mut()) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocked_signal_stays_pending_until_it_is_read() {
        let signals = BlockedSignals::block();
        assert_eq!(signals.next(Duration::from_millis(1)), None);
        // SAFETY: signals this thread alone, which holds the signal.
        unsafe { libc::pthread_kill(libc::pthread_self(), libc::SIGHUP) };
        assert_eq!(signals.next(Duration::from_secs(60)), Some(libc::SIGHUP));
        assert_eq!(signals.next(Duration::from_millis(1)), None);
    }
}
