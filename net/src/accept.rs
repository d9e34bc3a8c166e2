//! Accepts connections: limits, socket options, and a pause when file descriptors run out.

use crate::wake::ThreadWaker;
use crossbeam::queue::SegQueue;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use socket2::{Domain, Protocol, SockRef, Socket, TcpKeepalive, Type};
use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Pause after an `accept` that failed for lack of resources; other connections may end meanwhile.
pub(crate) const EXHAUSTED_PAUSE: Duration = Duration::from_millis(50);
/// Interval in which at most one warning is logged.
const COMPLAINT_INTERVAL: Duration = Duration::from_secs(10);

/// Result of one attempt to accept.
pub(crate) enum Accepted {
    Connection(SocketAddr, OwnedFd),
    /// No connection waits.
    WouldBlock,
    /// One connection failed before it was accepted.
    Failed,
    /// The process or the machine is out of file descriptors or memory.
    Exhausted,
}

/// Takes one waiting connection from a non-blocking listener.
pub(crate) fn accept(listener: &TcpListener, options: SocketOptions, warnings: &mut Warnings) -> Accepted {
    match listener.accept() {
        Ok((stream, peer)) => {
            if let Err(error) = prepare_accepted(stream.as_fd(), options) {
                tracing::debug!(%peer, %error, "cannot set socket options");
            }
            Accepted::Connection(peer, Socket::from(stream).into())
        }
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Accepted::WouldBlock,
        Err(error) if out_of_resources(&error) => {
            warnings.warn(|| tracing::warn!(%error, "cannot accept connections: raise the open file limit"));
            Accepted::Exhausted
        }
        Err(error) => {
            tracing::debug!(%error, "a connection was lost before it was accepted");
            Accepted::Failed
        }
    }
}

/// Limits the rate of warnings, so that a flood of connections does not flood the log.
#[derive(Default)]
pub(crate) struct Warnings {
    last: Option<Instant>,
}

impl Warnings {
    pub(crate) fn refused(&mut self, peer: SocketAddr, refusal: Refusal) {
        self.warn(|| match refusal {
            Refusal::PerAddress => tracing::warn!(%peer, "too many connections from this address (maxClientCnxns)"),
            Refusal::Total => tracing::warn!(%peer, "too many connections (maxCnxns, or the open file limit)"),
        });
    }

    /// Calls `write`, unless there was a warning within [`COMPLAINT_INTERVAL`].
    pub(crate) fn warn(&mut self, write: impl FnOnce()) {
        let now = Instant::now();
        if self.last.is_none_or(|last| now - last >= COMPLAINT_INTERVAL) {
            self.last = Some(now);
            write();
        }
    }
}

fn out_of_resources(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE | libc::ENOBUFS | libc::ENOMEM))
}

// Limits on connections, per address and in total (`maxClientCnxns`, `maxCnxns`).

/// Limits on open connections; 0 means no limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ConnectionLimits {
    /// From one IP address.
    pub per_address: u32,
    pub total: u32,
}

/// Reason for refusing a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// Its address has reached the limit per address.
    PerAddress,
    /// The server has reached its total limit.
    Total,
}

/// Counts the open connections of a server against its limits, over all its executors.
#[derive(Clone, Debug, Default)]
pub struct ConnectionLimiter(Arc<Mutex<Admission>>);

impl ConnectionLimiter {
    /// Creates the count, without connections.
    pub fn new(limits: ConnectionLimits) -> ConnectionLimiter {
        ConnectionLimiter(Arc::new(Mutex::new(Admission::new(limits))))
    }

    /// Replaces the limits. Open connections may exceed them.
    pub fn set_limits(&self, limits: ConnectionLimits) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).limits = limits;
    }

    /// Counts a connection from `address`, if it is within the limits.
    pub(crate) fn enter(&self, address: IpAddr) -> Result<(), Refusal> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).enter(address)
    }

    /// Stops counting a connection from `address`, which is closed.
    pub(crate) fn leave(&self, address: IpAddr) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).leave(address);
    }
}

#[derive(Debug, Default)]
struct Admission {
    limits: ConnectionLimits,
    by_address: HashMap<IpAddr, u32>,
    total: u32,
}

impl Admission {
    fn new(limits: ConnectionLimits) -> Admission {
        Admission { limits, by_address: HashMap::new(), total: 0 }
    }

    fn enter(&mut self, address: IpAddr) -> Result<(), Refusal> {
        let ConnectionLimits { per_address, total } = self.limits;
        if total != 0 && self.total >= total {
            return Err(Refusal::Total);
        }
        let address = address.to_canonical();
        if per_address != 0 && self.by_address.get(&address).is_some_and(|n| *n >= per_address) {
            return Err(Refusal::PerAddress);
        }
        *self.by_address.entry(address).or_insert(0) += 1;
        self.total += 1;
        Ok(())
    }

    fn leave(&mut self, address: IpAddr) {
        let address = address.to_canonical();
        let count = self.by_address.get_mut(&address).expect("leave follows enter");
        *count -= 1;
        if *count == 0 {
            self.by_address.remove(&address);
        }
        self.total -= 1;
    }
}

// Accepted sockets on their way to the executor that will own them. One executor accepts and deals them out in turn.

/// An accepted socket: the peer's address (`None` if it is this process), the descriptor, and the protocol.
pub(crate) type Admitted = (Option<SocketAddr>, OwnedFd, ListenerProtocol);

/// Queue of accepted sockets for one executor, which has the waker in its readiness set. The executor that accepts
/// connections fills the queue.
#[derive(Debug)]
pub struct Handover {
    waiting: SegQueue<Admitted>,
    /// Readable while sockets wait.
    waker: ThreadWaker,
}

impl Handover {
    /// Creates an empty queue.
    pub(crate) fn new() -> io::Result<Arc<Handover>> {
        Ok(Arc::new(Handover { waiting: SegQueue::new(), waker: ThreadWaker::new()? }))
    }

    pub(crate) fn fd(&self) -> BorrowedFd<'_> {
        self.waker.fd()
    }

    /// Hands an admitted socket over.
    pub(crate) fn give(&self, admitted: Admitted) {
        self.waiting.push(admitted);
        self.waker.wake();
    }

    /// Hands over one end of a pair of sockets whose other end is in this process. It counts towards no limit.
    pub fn push_internal(&self, fd: OwnedFd) {
        self.waiting.push((None, fd, ListenerProtocol::Plain));
        self.waker.wake();
    }

    /// Resets the waker until the next socket is handed over.
    pub(crate) fn reset_waker(&self) {
        self.waker.reset();
    }

    pub(crate) fn wake(&self) {
        self.waker.wake();
    }

    /// Wakes the executor again if it has left sockets in the queue.
    pub(crate) fn wake_if_any(&self) {
        if !self.waiting.is_empty() {
            self.waker.wake();
        }
    }

    pub(crate) fn take(&self) -> Option<Admitted> {
        self.waiting.pop()
    }
}

// Listening sockets, socket options, and the limit on file descriptors.
//
// `SO_REUSEPORT` is not set: it would let two servers started by mistake share a port in silence.

/// Number of connections that may wait for `accept`; the kernel cuts it to `net.core.somaxconn`.
pub const DEFAULT_BACKLOG: i32 = 4096;

/// Idle time before the kernel probes a peer, if keepalive is on.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(60);

/// Options of accepted sockets.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SocketOptions {
    /// Have the kernel probe silent peers (`tcpKeepAlive`). Sessions time out by themselves.
    pub keepalive: bool,
}

/// Protocol of a listening socket's connections.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ListenerProtocol {
    /// ZooKeeper's protocol without TLS.
    Plain,
    Tls,
    /// TLS or plain; the first byte of a connection decides.
    Either,
}

/// Options of a listening socket.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ListenOptions {
    pub backlog: i32,
    /// Receive buffer of each connection, in bytes; `None`: the kernel tunes it. Connections must inherit it: one whose
    /// buffer shrinks below the window that it has offered drops segments, and can stall for many seconds.
    pub receive_buffer: Option<usize>,
}

impl Default for ListenOptions {
    fn default() -> ListenOptions {
        ListenOptions { backlog: DEFAULT_BACKLOG, receive_buffer: None }
    }
}

/// Opens a listening socket on `addr`; port 0 takes a free port. An IPv6 wildcard address accepts IPv4 too.
///
/// # Errors
/// The system call's error; `AddrInUse` if another process listens there.
pub fn listen(addr: SocketAddr, backlog: i32) -> io::Result<TcpListener> {
    listen_with(addr, ListenOptions { backlog, ..ListenOptions::default() })
}

fn listen_with(addr: SocketAddr, options: ListenOptions) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(addr), Type::STREAM, Some(Protocol::TCP))?;
    if let Some(bytes) = options.receive_buffer {
        // The kernel doubles the value.
        socket.set_recv_buffer_size(bytes / 2)?;
    }
    // A restarted server must not wait for its old connections' TIME_WAIT.
    socket.set_reuse_address(true)?;
    if addr.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    socket.bind(&addr.into())?;
    socket.listen(options.backlog)?;
    Ok(socket.into())
}

/// Opens a listening socket on the first of these addresses that works.
///
/// # Errors
/// The error of the last address; `AddrNotAvailable` if there is none.
pub fn listen_on_first(addresses: Vec<SocketAddr>, options: ListenOptions) -> io::Result<TcpListener> {
    let mut refused = io::Error::from(io::ErrorKind::AddrNotAvailable);
    for address in addresses {
        match listen_with(address, options) {
            Ok(listener) => return Ok(listener),
            Err(error) => refused = error,
        }
    }
    Err(refused)
}

/// Sets the options of an accepted socket. Replies are assembled per iteration, so Nagle's algorithm could only delay
/// them.
pub fn prepare_accepted(fd: BorrowedFd<'_>, options: SocketOptions) -> io::Result<()> {
    let socket = SockRef::from(&fd);
    socket.set_tcp_nodelay(true)?;
    if options.keepalive {
        socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE_IDLE))?;
    }
    Ok(())
}

/// Raises the soft limit on file descriptors to the hard one: every connection is one. Returns the effective limit.
pub fn raise_fd_limit() -> io::Result<u64> {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    if current != maximum {
        setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?;
    }
    Ok(maximum.unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{Ipv4Addr, Ipv6Addr};

    const A: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1));
    const B: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 2));

    #[test]
    fn limits_are_enforced_and_closed_connections_free_their_slots() {
        let mut admission = Admission::new(ConnectionLimits { per_address: 2, total: 3 });
        assert_eq!([admission.enter(A), admission.enter(A)], [Ok(()), Ok(())]);
        assert_eq!(admission.enter(A), Err(Refusal::PerAddress));
        assert_eq!(admission.enter(B), Ok(()));
        assert_eq!(admission.enter(B), Err(Refusal::Total));
        admission.leave(A);
        assert_eq!(admission.enter(B), Ok(()));
        admission.leave(A);
        assert!(!admission.by_address.contains_key(&A), "addresses without connections are forgotten");
    }

    #[test]
    fn changed_limits_apply_to_new_connections() {
        let limiter = ConnectionLimiter::new(ConnectionLimits { per_address: 1, total: 0 });
        assert_eq!([limiter.enter(A), limiter.enter(A)], [Ok(()), Err(Refusal::PerAddress)]);
        limiter.set_limits(ConnectionLimits { per_address: 2, total: 0 });
        assert_eq!(limiter.enter(A), Ok(()));
        limiter.set_limits(ConnectionLimits { per_address: 0, total: 1 });
        assert_eq!(limiter.enter(B), Err(Refusal::Total));
        limiter.leave(A);
        limiter.leave(A);
        assert_eq!(limiter.enter(B), Ok(()));
    }

    #[test]
    fn zero_means_unlimited() {
        let mut admission = Admission::new(ConnectionLimits::default());
        (0..10_000).for_each(|_| assert_eq!(admission.enter(A), Ok(())));
        assert_eq!(admission.total, 10_000);
    }

    #[test]
    fn ipv4_mapped_address_counts_as_the_same_host() {
        let mut admission = Admission::new(ConnectionLimits { per_address: 1, total: 0 });
        assert_eq!(admission.enter(A), Ok(()));
        let mapped = IpAddr::V6(Ipv6Addr::new(0, 0, 0, 0, 0, 0xFFFF, 0x0A00, 1));
        assert_eq!(admission.enter(mapped), Err(Refusal::PerAddress));
    }
}
