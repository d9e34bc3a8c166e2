//! The edge-triggered epoll set in which the scheduler waits.

use crate::signal::Signal;
use rustix::event::epoll::{self, CreateFlags, Event, EventData, EventFlags};
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
};
use std::cell::RefCell;
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::rc::Rc;
use std::time::Duration;

/// Shorter waits use a kernel timer: the timeout of `epoll_wait` is in whole milliseconds, which would be too late.
const TIMERFD_THRESHOLD: Duration = Duration::from_millis(3);
/// Events of one wait. Sockets are in sets of their own, so few descriptors are watched here.
const MAX_EVENTS: usize = 16;
/// Longest single wait. It keeps the timeout within the range of `epoll_wait`.
pub(crate) const MAX_WAIT: Duration = Duration::from_secs(60);

pub(crate) struct Epoll {
    fd: OwnedFd,
    /// A timerfd that ends short waits.
    timer: OwnedFd,
    /// The signal of each watched descriptor, by token; `None` marks a free token.
    signals: RefCell<Vec<Option<Rc<Signal>>>>,
}

impl Epoll {
    pub(crate) fn new() -> io::Result<Epoll> {
        let timer = timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC)?;
        let epoll = Epoll { fd: epoll::create(CreateFlags::CLOEXEC)?, timer, signals: RefCell::default() };
        // The timer only has to interrupt `wait`, so no task waits for its signal.
        epoll.watch(epoll.timer.as_fd(), &Rc::default())?;
        Ok(epoll)
    }

    /// Raises `signal` whenever `fd` becomes readable. Returns the token for [`Epoll::unwatch`].
    pub(crate) fn watch(&self, fd: BorrowedFd<'_>, signal: &Rc<Signal>) -> io::Result<usize> {
        let mut signals = self.signals.borrow_mut();
        let token = signals.iter().position(Option::is_none).unwrap_or_else(|| {
            signals.push(None);
            signals.len() - 1
        });
        epoll::add(
            &self.fd,
            fd,
            EventData::new_u64(token as u64),
            EventFlags::IN | EventFlags::RDHUP | EventFlags::ET,
        )?;
        signals[token] = Some(Rc::clone(signal));
        Ok(token)
    }

    pub(crate) fn unwatch(&self, fd: BorrowedFd<'_>, token: usize) {
        // It fails only for a descriptor that is not in the set.
        let _ = epoll::delete(&self.fd, fd);
        self.signals.borrow_mut()[token] = None;
    }

    /// Waits for events or the timeout, and raises the signals of the descriptors that have become readable.
    pub(crate) fn wait(&self, timeout: Duration) {
        const ZERO: Timespec = Timespec { tv_sec: 0, tv_nsec: 0 };
        if !timeout.is_zero() && timeout < TIMERFD_THRESHOLD {
            let once =
                Itimerspec { it_interval: ZERO, it_value: Timespec { tv_nsec: timeout.subsec_nanos().into(), ..ZERO } };
            // Setting it also resets it. If that fails, the timeout below ends the wait a little later.
            let _ = timerfd_settime(&self.timer, TimerfdTimerFlags::empty(), &once);
        }
        // Whole milliseconds make this `epoll_pwait`, which every kernel has.
        let rounded = Duration::from_millis(timeout.as_micros().div_ceil(1_000).min(MAX_WAIT.as_millis()) as u64);
        let mut events = [MaybeUninit::<Event>::uninit(); MAX_EVENTS];
        // The conversion cannot fail, because `rounded` is at most `MAX_WAIT`.
        match epoll::wait(&self.fd, &mut events, Timespec::try_from(rounded).ok().as_ref()) {
            Ok((events, _)) => {
                let signals = self.signals.borrow();
                events
                    .iter()
                    .filter_map(|event| signals[{ event.data }.u64() as usize].as_ref())
                    .for_each(|signal| signal.raise());
            }
            Err(rustix::io::Errno::INTR) => {}
            Err(error) => panic!("cannot wait for the executor's own epoll set: {error}"),
        }
    }
}
