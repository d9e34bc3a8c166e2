//! TCP options of accepted connections.

use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::os::fd::BorrowedFd;
use std::time::Duration;

/// Idle time before the kernel probes a peer, if keepalive is on.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(60);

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
