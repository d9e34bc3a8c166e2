//! The edge-triggered epoll set in which the scheduler waits.

use crate::signal::Signal;
use rustix::event::epoll::{self, CreateFlags, Event, EventData, EventFlags};
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
};
use std::cell::{Cell, RefCell};
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::rc::Rc;
use std::time::Instant;

const ZERO: Timespec = Timespec { tv_sec: 0, tv_nsec: 0 };
/// The timer is the first descriptor to be watched.
const TIMER_TOKEN: usize = 0;
/// Events of one wait. Sockets are in sets of their own, so few descriptors are watched here.
const MAX_EVENTS: usize = 16;

pub(crate) struct Epoll {
    fd: OwnedFd,
    /// A timerfd that ends waits. With a timeout instead, the kernel would start and cancel a timer in each of them.
    timer: OwnedFd,
    /// Time for which `timer` is set, until its expiry has been seen.
    timer_at: Cell<Option<Instant>>,
    /// The signal of each watched descriptor, by token; `None` marks a free token.
    signals: RefCell<Vec<Option<Rc<Signal>>>>,
}

impl Epoll {
    pub(crate) fn new() -> io::Result<Epoll> {
        let timer = timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC)?;
        let fd = epoll::create(CreateFlags::CLOEXEC)?;
        let epoll = Epoll { fd, timer, timer_at: Cell::new(None), signals: RefCell::default() };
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

    /// Raises the signals of the descriptors that have become readable. If it `may_sleep`, it first waits for one, or
    /// for the `deadline`. Returns true if that deadline, or an earlier one of a former call, has passed.
    pub(crate) fn wait(&self, may_sleep: bool, deadline: Option<Instant>) -> bool {
        let mut has_expired = deadline.is_some_and(|deadline| !self.expire_by(deadline));
        let mut events = [MaybeUninit::<Event>::uninit(); MAX_EVENTS];
        match epoll::wait(&self.fd, &mut events, (has_expired || !may_sleep).then_some(&ZERO)) {
            Ok((events, _)) => {
                let signals = self.signals.borrow();
                for token in events.iter().map(|event| { event.data }.u64() as usize) {
                    if token == TIMER_TOKEN {
                        self.timer_at.set(None);
                        has_expired = true;
                    } else if let Some(signal) = &signals[token] {
                        signal.raise();
                    }
                }
            }
            Err(rustix::io::Errno::INTR) => {}
            Err(error) => panic!("cannot wait for the executor's own epoll set: {error}"),
        }
        has_expired
    }

    /// Makes the timer expire no later than `deadline`. Returns false if it is too late for that.
    fn expire_by(&self, deadline: Instant) -> bool {
        if self.timer_at.get().is_some_and(|at| at <= deadline) {
            return true;
        }
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return false;
        }
        let it_value = Timespec::try_from(left).expect("an instant is a timespec, too");
        // Setting it also resets it, so it is never read.
        timerfd_settime(&self.timer, TimerfdTimerFlags::empty(), &Itimerspec { it_interval: ZERO, it_value })
            .expect("the descriptor and the time are valid");
        self.timer_at.set(Some(deadline));
        true
    }
}
