//! Opens listening sockets.
//!
//! `SO_REUSEPORT` is not set, because a second server that is started by mistake would then share the port unnoticed.

use socket2::{Domain, Protocol, Socket, Type};
use std::io;
use std::net::{SocketAddr, TcpListener};

/// Number of connections that may wait for `accept`; the kernel caps it at `net.core.somaxconn`.
pub const DEFAULT_BACKLOG: i32 = 4096;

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
