//! Readiness of sockets for reading and writing: an epoll set on which the runtime waits. An executor's client
//! connections have one, and the links between servers have their own.
//!
//! Connections are watched edge-triggered and registered once: an event is reported when something *arrives*. A reader
//! that stops before the socket is empty calls [`Readiness::rearm`] to get an event for the rest.

use ringkeeper_runtime::AsyncFd;
use rustix::event::Timespec;
use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};
use std::cell::Cell;
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::BorrowedFd;
use std::time::Duration;

/// Maximum number of events per `epoll_wait`; the set stays ready while there are more.
const MAX_EVENTS: usize = 256;
/// Lowest token of a level-triggered descriptor; connections count from 0. Such a descriptor may stay ready after its
/// event, while the runtime's wait ends only when something new arrives. So its event sets [`Readiness::has_more`].
pub(crate) const FIRST_LEVEL_TRIGGERED: u64 = 1 << 63;
/// Pause if waiting for the set fails, because the process is out of file descriptors.
pub(crate) const RETRY_DELAY: Duration = Duration::from_millis(1);

const CONNECTION_FLAGS: EventFlags =
    EventFlags::IN.union(EventFlags::OUT).union(EventFlags::RDHUP).union(EventFlags::ET);

/// Readiness of one socket.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Event {
    /// Token under which the socket was registered.
    pub(crate) token: u64,
    /// There may be something to read, the end of the stream or an error included.
    pub(crate) readable: bool,
    /// The socket may accept more output.
    pub(crate) writable: bool,
    /// The peer will send no more, or the connection has failed; only a read distinguishes the two.
    pub(crate) peer_closed: bool,
}

/// The epoll set.
pub(crate) struct Readiness {
    epoll: AsyncFd,
    has_more: Cell<bool>,
}

impl Readiness {
    pub(crate) fn new() -> io::Result<Readiness> {
        let epoll = AsyncFd::new(epoll::create(CreateFlags::CLOEXEC)?)?;
        Ok(Readiness { epoll, has_more: Cell::new(false) })
    }

    /// Adds a connection to the set, edge-triggered. Closing its descriptor removes it.
    /// `token` must be below [`FIRST_LEVEL_TRIGGERED`].
    pub(crate) fn add_connection(&self, fd: BorrowedFd<'_>, token: u64) -> io::Result<()> {
        debug_assert!(token < FIRST_LEVEL_TRIGGERED, "token {token} is reserved for level-triggered descriptors");
        Ok(epoll::add(&self.epoll, fd, EventData::new_u64(token), CONNECTION_FLAGS)?)
    }

    /// Adds a listening socket, a waker or a timer to the set. Events are reported for as long as it is readable.
    /// `token` must be at least [`FIRST_LEVEL_TRIGGERED`].
    pub(crate) fn add_level_triggered(&self, fd: BorrowedFd<'_>, token: u64) -> io::Result<()> {
        debug_assert!(token >= FIRST_LEVEL_TRIGGERED, "token {token} is reserved for connections");
        Ok(epoll::add(&self.epoll, fd, EventData::new_u64(token), EventFlags::IN)?)
    }

    /// Removes a descriptor from the set.
    pub(crate) fn remove(&self, fd: BorrowedFd<'_>) -> io::Result<()> {
        Ok(epoll::delete(&self.epoll, fd)?)
    }

    /// Makes epoll report the connection's current readiness as a new event.
    pub(crate) fn rearm(&self, fd: BorrowedFd<'_>, token: u64) -> io::Result<()> {
        Ok(epoll::modify(&self.epoll, fd, EventData::new_u64(token), CONNECTION_FLAGS)?)
    }

    /// Calls `handle` with up to [`MAX_EVENTS`] pending events, without waiting.
    pub(crate) fn poll_events(&self, mut handle: impl FnMut(Event)) -> io::Result<()> {
        let mut buffer = [MaybeUninit::<epoll::Event>::uninit(); MAX_EVENTS];
        let (events, _) = epoll::wait(&self.epoll, &mut buffer, Some(&Timespec { tv_sec: 0, tv_nsec: 0 }))?;
        self.has_more.set(events.len() == MAX_EVENTS);
        for &epoll::Event { flags, data } in &*events {
            let token = data.u64();
            if token >= FIRST_LEVEL_TRIGGERED {
                self.has_more.set(true);
            }
            let peer_closed = flags.intersects(EventFlags::RDHUP | EventFlags::HUP | EventFlags::ERR);
            let readable = peer_closed || flags.contains(EventFlags::IN);
            handle(Event { token, readable, writable: flags.contains(EventFlags::OUT), peer_closed });
        }
        Ok(())
    }

    /// Returns true if the last [`Readiness::poll_events`] may not have handled all events.
    pub(crate) fn has_more(&self) -> bool {
        self.has_more.get()
    }

    /// Waits until there may be events.
    pub(crate) async fn wait(&self) {
        if self.has_more() {
            ringkeeper_runtime::yield_now().await;
        } else if let Err(error) = self.epoll.wait().await {
            tracing::debug!(%error, "cannot wait for socket events: polling after a pause");
            ringkeeper_runtime::sleep(RETRY_DELAY).await;
        }
    }
}
