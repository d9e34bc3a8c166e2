//! Readiness of sockets for reading and writing: one epoll set per executor, on which the runtime waits.
//!
//! Sockets are watched edge-triggered and registered once: an event is reported when something *arrives*. A reader that
//! stops before the socket is empty calls [`Readiness::rearm`] to get an event for the rest.

use ringkeeper_runtime::Arrivals;
use std::cell::Cell;
use std::io;
use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::time::Duration;

/// Maximum number of events per `epoll_wait`; the set stays ready while there are more.
const EVENTS: usize = 256;
/// Lowest token of the level-triggered descriptors: listeners, wakers and timers. They stay ready until they are
/// handled, but the runtime's wait ends only when something new arrives.
const FIRST_LEVEL_TRIGGERED: u64 = u64::MAX - 16;
/// Pause if waiting for the set fails, because the process is out of file descriptors.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(1);

const CONNECTION: u32 = (libc::EPOLLIN | libc::EPOLLOUT | libc::EPOLLRDHUP | libc::EPOLLET) as u32;
const LISTENER: u32 = libc::EPOLLIN as u32;

/// Readiness of one socket.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Event {
    /// Token under which the socket was registered.
    pub(crate) token: u64,
    /// There may be something to read, the end of the stream or an error included.
    pub(crate) readable: bool,
    /// There may be room to write.
    pub(crate) writable: bool,
    /// The peer will send no more, or the connection has failed; reading to the end tells which.
    pub(crate) ended: bool,
}

/// The epoll set.
pub(crate) struct Readiness {
    epoll: Arrivals,
    more: Cell<bool>,
}

impl Readiness {
    pub(crate) fn new() -> io::Result<Readiness> {
        // SAFETY: no pointers; the descriptor is checked before it is owned.
        let fd = unsafe { libc::epoll_create1(libc::EPOLL_CLOEXEC) };
        if fd < 0 {
            return Err(io::Error::last_os_error());
        }
        // SAFETY: a new descriptor without another owner.
        let epoll = Arrivals::new(unsafe { OwnedFd::from_raw_fd(fd) })?;
        Ok(Readiness { epoll, more: Cell::new(false) })
    }

    /// Adds a connection to the set, edge-triggered. Closing its descriptor removes it.
    pub(crate) fn add_connection(&self, fd: RawFd, token: u64) -> io::Result<()> {
        self.control(libc::EPOLL_CTL_ADD, fd, CONNECTION, token)
    }

    /// Adds a listening socket to the set, level-triggered: events are reported as long as connections wait to be
    /// accepted. Wakers and timers are added in the same way.
    pub(crate) fn add_listener(&self, fd: RawFd, token: u64) -> io::Result<()> {
        self.control(libc::EPOLL_CTL_ADD, fd, LISTENER, token)
    }

    /// Removes a descriptor from the set.
    pub(crate) fn remove(&self, fd: RawFd) -> io::Result<()> {
        self.control(libc::EPOLL_CTL_DEL, fd, 0, 0)
    }

    /// Has the connection's present readiness reported as a new event.
    pub(crate) fn rearm(&self, fd: RawFd, token: u64) -> io::Result<()> {
        self.control(libc::EPOLL_CTL_MOD, fd, CONNECTION, token)
    }

    /// Calls `each` with every pending event, without waiting.
    pub(crate) fn take(&self, mut each: impl FnMut(Event)) -> io::Result<()> {
        let mut events = [libc::epoll_event { events: 0, u64: 0 }; EVENTS];
        // SAFETY: the array has room for as many events as is said.
        let n = unsafe { libc::epoll_wait(self.fd(), events.as_mut_ptr(), EVENTS as libc::c_int, 0) };
        let Ok(n) = usize::try_from(n) else {
            return Err(io::Error::last_os_error());
        };
        self.more.set(n == EVENTS);
        for event in &events[..n] {
            let has = |flags: libc::c_int| event.events & flags as u32 != 0;
            let ended = has(libc::EPOLLRDHUP | libc::EPOLLHUP | libc::EPOLLERR);
            if event.u64 >= FIRST_LEVEL_TRIGGERED {
                self.more.set(true);
            }
            each(Event {
                token: event.u64,
                readable: ended || has(libc::EPOLLIN),
                writable: has(libc::EPOLLOUT),
                ended,
            });
        }
        Ok(())
    }

    /// Returns true if the last [`Readiness::take`] may have left events behind.
    pub(crate) fn has_more(&self) -> bool {
        self.more.get()
    }

    /// Waits until there may be events.
    pub(crate) async fn wait(&self) {
        if self.has_more() {
            ringkeeper_runtime::yield_now().await;
        } else if self.epoll.wait().await.is_err() {
            ringkeeper_runtime::sleep(RETRY_PAUSE).await;
        }
    }

    fn fd(&self) -> RawFd {
        self.epoll.as_fd().as_raw_fd()
    }

    fn control(&self, operation: libc::c_int, fd: RawFd, events: u32, token: u64) -> io::Result<()> {
        let mut event = libc::epoll_event { events, u64: token };
        // SAFETY: `event` is valid for the call.
        match unsafe { libc::epoll_ctl(self.fd(), operation, fd, &raw mut event) } {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        }
    }
}
