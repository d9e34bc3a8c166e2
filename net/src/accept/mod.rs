//! Accepts connections from a listening socket. The submodules open that socket, limit the number of connections, and
//! pass them on to other executors.

mod early;
mod fd_limit;
mod handover;
mod limiter;
mod listen;
mod socket_options;
mod warnings;

use limiter::LimitExceeded;
use socket2::Socket;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

pub use early::EarlyConnection;
pub(crate) use early::EarlyTls;
pub use fd_limit::raise_fd_limit;
pub(crate) use handover::Admitted;
pub use handover::Handover;
pub use limiter::{ConnectionLimiter, ConnectionLimits};
pub use listen::{DEFAULT_BACKLOG, ListenOptions, ListenerProtocol, listen, listen_on_first};
pub use socket_options::{SocketOptions, prepare_accepted};
pub(crate) use warnings::Warnings;

/// Pause after an `accept` that failed for lack of resources; other connections may end meanwhile.
pub(crate) const EXHAUSTED_PAUSE: Duration = Duration::from_millis(50);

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
