//! Reasons why a connection between servers is closed.

use crate::accept::is_out_of_resources;
use crate::links::envelope::LinkFault;
use crate::links::handshake_error::HandshakeError;
use std::io;
use thiserror::Error;

/// Reason for the end of a link, or of a connection that had not become one yet.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum LinkDown {
    /// The peer closed it, or its process ended.
    #[error("closed by the peer")]
    Closed,
    /// The connection failed: reset, timed out, unreachable.
    #[error("connection failed: {0}")]
    Failed(io::ErrorKind),
    /// This server is out of file descriptors or memory. Most of these error numbers have no [`io::ErrorKind`].
    #[error("connection failed: {}", io::Error::from_raw_os_error(*.0))]
    OutOfResources(i32),
    /// Nothing came from the peer for too long.
    #[error("timed out: no data received")]
    Silent,
    /// The peer violated the link protocol.
    #[error("protocol error: {0}")]
    Fault(LinkFault),
    /// TLS has rejected received bytes.
    #[error("TLS failed: {0}")]
    Tls(String),
    /// The peer has made a new connection.
    #[error("replaced by a newer connection from the same server")]
    Replaced,
    /// The peer does not read its messages.
    #[error("the peer is not reading: {queued} bytes are queued for it")]
    TooSlow {
        /// Bytes that waited.
        queued: usize,
    },
    /// This server dropped it.
    #[error("dropped by this server")]
    Dropped,
    /// This server's links are stopped.
    #[error("this server is shutting down")]
    Stopped,
}

impl LinkDown {
    /// Returns true if the peer has closed or reset the connection.
    pub(crate) fn is_closed_by_peer(&self) -> bool {
        matches!(self, LinkDown::Closed | LinkDown::Failed(io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe))
    }
}

impl From<io::Error> for LinkDown {
    fn from(error: io::Error) -> LinkDown {
        match error.raw_os_error() {
            Some(errno) if is_out_of_resources(&error) => LinkDown::OutOfResources(errno),
            _ => LinkDown::Failed(error.kind()),
        }
    }
}

impl From<LinkFault> for LinkDown {
    fn from(fault: LinkFault) -> LinkDown {
        LinkDown::Fault(fault)
    }
}

/// Reason for the end of a connection.
#[derive(Clone, Debug)]
pub(crate) enum CloseReason {
    /// The connection was a link, or could have become one.
    Down(LinkDown),
    /// The connection cannot become a link.
    Handshake(HandshakeError),
    /// The attempt to connect has timed out.
    ConnectTimeout,
}

impl CloseReason {
    /// Returns true if the peer itself has rejected an attempt to connect.
    pub(crate) fn is_rejection_by_peer(&self) -> bool {
        matches!(self, CloseReason::Handshake(HandshakeError::PeerShouldDial | HandshakeError::RejectedByPeer(_)))
    }
}

impl std::fmt::Display for CloseReason {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            CloseReason::Down(down) => down.fmt(f),
            CloseReason::Handshake(error) => error.fmt(f),
            CloseReason::ConnectTimeout => f.write_str("connection attempt timed out"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn socket_errors_keep_their_cause() {
        let down = |errno| LinkDown::from(io::Error::from_raw_os_error(errno));
        assert!(down(libc::EMFILE).to_string().contains("os error 24"));
        assert!(down(libc::ECONNRESET).is_closed_by_peer());
        assert!(!down(libc::ETIMEDOUT).is_closed_by_peer());
    }
}
