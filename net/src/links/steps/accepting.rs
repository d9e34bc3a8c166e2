//! Listens for connections from other servers, and accepts them.

use super::links::Links;
use crate::accept::Accepted;
use crate::accept::ListenerProtocol;
use crate::links::close_reason::CloseReason;
use crate::links::handshake_error::HandshakeError;
use crate::links::identity::Origin;
use crate::links::link::Stage;
use crate::links::stream::Transport;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::os::fd::OwnedFd;
use std::time::Instant;

const MAX_ACCEPTS_PER_EVENT: usize = 16;
/// Maximum number of accepted connections that are not links yet. A new one evicts the oldest, which is the least
/// likely to be a server: those send their hello at once.
const MAX_PENDING: usize = 64;

impl Links {
    /// Returns the ports on which other servers can connect.
    pub fn listening_ports(&self) -> Vec<u16> {
        self.listeners.addresses().iter().map(SocketAddr::port).collect()
    }

    /// Accepts other servers from this socket, too.
    pub fn listen_also(&self, socket: TcpListener) -> io::Result<()> {
        self.listeners.add(socket, &self.readiness)
    }

    /// Accepts a batch of the connections that wait at the listener with this token.
    pub(super) fn accept_waiting(&self, token: u64) {
        for _ in 0..MAX_ACCEPTS_PER_EVENT {
            let accepted =
                self.listeners.accept_one(token, &self.readiness, self.diagnostics.borrow_mut().inbound_warnings());
            match accepted {
                Accepted::Connection(remote, fd) => self.on_accepted(remote, fd),
                Accepted::Failed => {}
                Accepted::WouldBlock | Accepted::Exhausted => return,
            }
        }
    }

    fn on_accepted(&self, remote: SocketAddr, fd: OwnedFd) {
        let socket = socket2::Socket::from(fd);
        if let Err(error) = self.set_socket_options(&socket) {
            return tracing::debug!(%remote, %error, "cannot set socket options");
        }
        let pending = self.connections.matching(|link| link.origin == Origin::Accepted && link.stage() < Stage::Up);
        if pending.len() >= MAX_PENDING {
            self.close(&pending[0], CloseReason::Handshake(HandshakeError::Evicted));
        }
        let timeout = match self.security.tls() {
            Some(tls) if tls.accept != ListenerProtocol::Plain => tls.endpoint.handshake_timeout(),
            _ => self.limits.hello_timeout,
        };
        let link = self.register(socket, remote, Origin::Accepted, Instant::now() + timeout);
        match self.security.listener_protocol() {
            ListenerProtocol::Plain => link.advance(Stage::Hello),
            ListenerProtocol::Tls | ListenerProtocol::Either => link.set_transport(Transport::Undecided),
        }
    }
}
