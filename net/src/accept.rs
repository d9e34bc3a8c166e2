//! Opens listening sockets, accepts their connections, limits their number, and passes them on to other executors.

use crate::tls::{HandshakeOutcome, RECORD_BYTES, Session, TlsEndpoint, begins_tls};
use crate::wake::ThreadWaker;
use crossbeam::queue::SegQueue;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use socket2::{Domain, Protocol, SockRef, Socket, TcpKeepalive, Type};
use std::collections::HashMap;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Number of connections that may wait for `accept`; the kernel caps it at `net.core.somaxconn`.
pub const DEFAULT_BACKLOG: i32 = 4096;

/// Idle time before the kernel probes a peer, if keepalive is on.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(60);

/// Pause after an `accept` that failed for lack of resources; other connections may end meanwhile.
pub(crate) const EXHAUSTED_PAUSE: Duration = Duration::from_millis(50);

/// Interval in which at most one warning is logged.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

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
/// `SO_REUSEPORT` is not set, because a second server that is started by mistake would then share the port unnoticed.
///
/// # Errors
///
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
/// `AddrInUse` if the port is taken at any address, since callers may wait for it. Otherwise the error of the last
/// address, or `AddrNotAvailable` if there is none.
pub fn listen_on_first(addresses: Vec<SocketAddr>, options: ListenOptions) -> io::Result<TcpListener> {
    let mut failure = io::Error::from(io::ErrorKind::AddrNotAvailable);
    for address in addresses {
        match listen_with(address, options) {
            Ok(listener) => return Ok(listener),
            Err(_) if failure.kind() == io::ErrorKind::AddrInUse => {}
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

/// Options of accepted sockets.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SocketOptions {
    /// Enables TCP keepalive (`tcpKeepAlive`). Session timeouts do not depend on it.
    pub keepalive: bool,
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

/// Result of one attempt to accept.
pub(crate) enum Accepted {
    Connection(SocketAddr, OwnedFd),
    /// No connection waits.
    WouldBlock,
    /// Any other error, usually of one connection that failed before it was accepted.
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
        Err(error) if is_out_of_resources(&error) => {
            warnings.warn(|| match error.raw_os_error() {
                Some(libc::EMFILE | libc::ENFILE) => {
                    tracing::warn!(%error, "cannot accept connections: raise the open file limit")
                }
                _ => tracing::warn!(%error, "cannot accept connections: the kernel has no memory for another socket"),
            });
            Accepted::Exhausted
        }
        Err(error) => {
            tracing::debug!(%error, "a connection was lost before it was accepted");
            Accepted::Failed
        }
    }
}

/// Warns that a connection was closed because of a limit.
pub(crate) fn log_limit_exceeded(warnings: &mut Warnings, peer: SocketAddr, limit: LimitExceeded) {
    warnings.warn(|| match limit {
        LimitExceeded::PerAddress => tracing::warn!(%peer, "too many connections from this address (maxClientCnxns)"),
        LimitExceeded::Total => tracing::warn!(%peer, "too many connections (maxCnxns, or the open file limit)"),
    });
}

/// Returns true if the process or the machine is out of file descriptors or memory.
pub(crate) fn is_out_of_resources(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE | libc::ENOBUFS | libc::ENOMEM))
}

/// Limits on open connections; 0 means no limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ConnectionLimits {
    /// From one IP address.
    pub per_address: u32,
    pub total: u32,
}

/// The limit for which a connection is rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LimitExceeded {
    /// Its address has reached the limit per address.
    PerAddress,
    /// The server has reached its total limit.
    Total,
}

/// Counts the open connections of a server against its limits, over all its executors.
#[derive(Clone, Debug, Default)]
pub struct ConnectionLimiter {
    counts: Arc<Mutex<Counts>>,
    /// Bytes that its connections have reserved for long frames. It orders nothing else.
    pub(crate) long_frame_bytes: Arc<AtomicUsize>,
}

impl ConnectionLimiter {
    pub fn new(limits: ConnectionLimits) -> ConnectionLimiter {
        ConnectionLimiter { counts: Arc::new(Mutex::new(Counts::new(limits))), long_frame_bytes: Arc::default() }
    }

    /// Replaces the limits. Open connections may exceed them.
    pub fn set_limits(&self, limits: ConnectionLimits) {
        self.counts().limits = limits;
    }

    pub fn open_connections(&self) -> u32 {
        self.counts().total
    }

    /// Counts a connection from `address`, if it is within the limits.
    pub(crate) fn try_acquire(&self, address: IpAddr) -> Result<(), LimitExceeded> {
        self.counts().try_acquire(address)
    }

    /// Stops counting a connection from `address`, which is closed.
    pub(crate) fn release(&self, address: IpAddr) {
        self.counts().release(address);
    }

    fn counts(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Debug, Default)]
struct Counts {
    limits: ConnectionLimits,
    by_address: HashMap<IpAddr, u32>,
    total: u32,
}

impl Counts {
    fn new(limits: ConnectionLimits) -> Counts {
        Counts { limits, by_address: HashMap::new(), total: 0 }
    }

    fn try_acquire(&mut self, address: IpAddr) -> Result<(), LimitExceeded> {
        let ConnectionLimits { per_address, total } = self.limits;
        if total != 0 && self.total >= total {
            return Err(LimitExceeded::Total);
        }
        let address = address.to_canonical();
        if per_address != 0 && self.by_address.get(&address).is_some_and(|n| *n >= per_address) {
            return Err(LimitExceeded::PerAddress);
        }
        *self.by_address.entry(address).or_insert(0) += 1;
        self.total += 1;
        Ok(())
    }

    fn release(&mut self, address: IpAddr) {
        let address = address.to_canonical();
        let count = self.by_address.get_mut(&address).expect("only a counted connection is released");
        *count -= 1;
        if *count == 0 {
            self.by_address.remove(&address);
        }
        self.total -= 1;
    }
}

/// An accepted socket that is within the connection limits.
#[derive(Debug)]
pub(crate) struct Admitted {
    /// `None` for a connection from within this process.
    pub(crate) peer: Option<SocketAddr>,
    pub(crate) fd: OwnedFd,
    pub(crate) protocol: ListenerProtocol,
    pub(crate) tls: Option<EarlyTls>,
}

/// Queue of accepted sockets for one executor, which has the waker in its readiness set. The executor that accepts
/// connections fills the queue.
#[derive(Debug)]
pub struct Handover {
    waiting: SegQueue<Admitted>,
    /// Readable while sockets wait.
    waker: ThreadWaker,
    /// Connections of clients that the executor has, or that wait for it.
    pub(crate) connections: AtomicUsize,
}

impl Handover {
    pub(crate) fn new() -> io::Result<Arc<Handover>> {
        Ok(Arc::new(Handover {
            waiting: SegQueue::new(),
            waker: ThreadWaker::new()?,
            connections: AtomicUsize::new(0),
        }))
    }

    pub(crate) fn fd(&self) -> BorrowedFd<'_> {
        self.waker.fd()
    }

    /// Queues a socket, and wakes the executor.
    pub(crate) fn push(&self, admitted: Admitted) {
        self.waiting.push(admitted);
        self.waker.wake();
    }

    /// Queues one end of a socket pair whose other end is in this process. It counts towards no limit.
    pub fn push_internal(&self, fd: OwnedFd) {
        self.push(Admitted { peer: None, fd, protocol: ListenerProtocol::Plain, tls: None });
    }

    /// Resets the waker until the next socket is handed over.
    pub(crate) fn reset_waker(&self) {
        self.waker.reset();
    }

    /// Wakes the executor's event loop for other work, without queueing a socket.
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

/// A connection whose input is all kept for the executor that will own it.
#[derive(Debug)]
pub struct EarlyConnection {
    pub(crate) stream: TcpStream,
    pub(crate) tls: Option<EarlyTls>,
    protocol: ListenerProtocol,
}

/// A TLS session that has been read no further than its first plaintext.
#[derive(Debug)]
pub(crate) struct EarlyTls {
    pub(crate) session: Box<Session>,
    /// The client's certificate, once the session has reported the end of its handshake.
    pub(crate) certificate: Option<Vec<u8>>,
    pub(crate) input: Vec<u8>,
}

impl EarlyConnection {
    pub fn new(stream: TcpStream, protocol: ListenerProtocol) -> io::Result<EarlyConnection> {
        stream.set_nonblocking(true)?;
        stream.set_nodelay(true)?;
        Ok(EarlyConnection { stream, tls: None, protocol })
    }

    /// Returns the socket, unless the connection uses TLS.
    pub fn plain(&self) -> Option<&TcpStream> {
        self.tls.is_none().then_some(&self.stream)
    }

    /// Returns the first bytes of the client's request; `None` if they have not arrived yet. It never blocks. For a
    /// TLS client it continues the handshake, if it is given an `endpoint`.
    ///
    /// # Errors
    /// If the client has left, or is rejected.
    pub fn peek(&mut self, endpoint: Option<&TlsEndpoint>) -> io::Result<Option<[u8; 4]>> {
        match self.try_peek(endpoint) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(None),
            result => result,
        }
    }

    fn try_peek(&mut self, endpoint: Option<&TlsEndpoint>) -> io::Result<Option<[u8; 4]>> {
        if let Some(tls) = &mut self.tls {
            return tls.peek(&self.stream);
        }
        let mut prefix = [0; 4];
        let len = self.stream.peek(&mut prefix)?;
        let is_tls = match self.protocol {
            _ if len == 0 => return Err(ErrorKind::UnexpectedEof.into()),
            ListenerProtocol::Plain => false,
            ListenerProtocol::Tls => true,
            ListenerProtocol::Either => begins_tls(prefix[0]),
        };
        if !is_tls {
            return Ok((len == prefix.len()).then_some(prefix));
        }
        let Some(endpoint) = endpoint else { return Ok(None) };
        let session = Box::new(endpoint.accept().map_err(io::Error::other)?);
        self.tls.insert(EarlyTls { session, certificate: None, input: Vec::new() }).peek(&self.stream)
    }
}

impl EarlyTls {
    fn peek(&mut self, mut stream: &TcpStream) -> io::Result<Option<[u8; 4]>> {
        if let Some(prefix) = self.input.first_chunk() {
            return Ok(Some(*prefix));
        }
        let (mut wire, mut plain, mut output) = ([0; RECORD_BYTES], [0; 2 * RECORD_BYTES], Vec::new());
        let len @ 1.. = stream.read(&mut wire)? else { return Err(ErrorKind::UnexpectedEof.into()) };
        let decrypted = self.session.decrypt(&wire[..len], &mut plain);
        self.session.take_output(&mut output);
        // A handshake fits into the buffer of a new socket, so `WouldBlock` is a failure here.
        stream.write_all(&output).map_err(io::Error::other)?;
        self.input.extend_from_slice(&plain[..decrypted.map_err(io::Error::other)?.len]);
        match self.session.take_completion(stream.peer_addr()?.ip()) {
            Some(HandshakeOutcome::AddressMismatch) => return Err(ErrorKind::PermissionDenied.into()),
            Some(HandshakeOutcome::Accepted { certificate }) => self.certificate = certificate,
            None => {}
        }
        Ok(self.input.first_chunk().copied())
    }
}

/// Limits the rate of warnings, so that a flood of connections does not flood the log.
#[derive(Default)]
pub(crate) struct Warnings {
    last_logged_at: Option<Instant>,
}

impl Warnings {
    /// Calls `log`, unless there was a warning within [`WARNING_INTERVAL`].
    pub(crate) fn warn(&mut self, log: impl FnOnce()) {
        let now = Instant::now();
        if self.last_logged_at.is_none_or(|last_logged_at| now - last_logged_at >= WARNING_INTERVAL) {
            self.last_logged_at = Some(now);
            log();
        }
    }
}

/// Raises the soft limit on file descriptors to the hard one, because each connection needs a descriptor. Returns the
/// effective limit, which is `u64::MAX` if it is infinite.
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
        let mut counts = Counts::new(ConnectionLimits { per_address: 2, total: 3 });
        assert_eq!([counts.try_acquire(A), counts.try_acquire(A)], [Ok(()), Ok(())]);
        assert_eq!(counts.try_acquire(A), Err(LimitExceeded::PerAddress));
        assert_eq!(counts.try_acquire(B), Ok(()));
        assert_eq!(counts.try_acquire(B), Err(LimitExceeded::Total));
        counts.release(A);
        assert_eq!(counts.try_acquire(B), Ok(()));
        counts.release(A);
        assert!(!counts.by_address.contains_key(&A), "addresses without connections are forgotten");
    }

    #[test]
    fn changed_limits_apply_to_new_connections() {
        let limiter = ConnectionLimiter::new(ConnectionLimits { per_address: 1, total: 0 });
        assert_eq!([limiter.try_acquire(A), limiter.try_acquire(A)], [Ok(()), Err(LimitExceeded::PerAddress)]);
        limiter.set_limits(ConnectionLimits { per_address: 2, total: 0 });
        assert_eq!(limiter.try_acquire(A), Ok(()));
        limiter.set_limits(ConnectionLimits { per_address: 0, total: 1 });
        assert_eq!(limiter.try_acquire(B), Err(LimitExceeded::Total));
        limiter.release(A);
        limiter.release(A);
        assert_eq!(limiter.try_acquire(B), Ok(()));
    }

    #[test]
    fn zero_means_unlimited() {
        let mut counts = Counts::new(ConnectionLimits::default());
        (0..10_000).for_each(|_| assert_eq!(counts.try_acquire(A), Ok(())));
        assert_eq!(counts.total, 10_000);
    }

    #[test]
    fn ipv4_mapped_address_counts_as_the_same_host() {
        let mut counts = Counts::new(ConnectionLimits { per_address: 1, total: 0 });
        assert_eq!(counts.try_acquire(A), Ok(()));
        let mapped = IpAddr::V6(Ipv6Addr::new(0, 0, 0, 0, 0, 0xFFFF, 0x0A00, 1));
        assert_eq!(counts.try_acquire(mapped), Err(LimitExceeded::PerAddress));
    }
}
