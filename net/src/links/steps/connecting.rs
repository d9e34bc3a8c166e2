//! Opens outgoing connections, as the peers' diallers request. Accepted connections share the setup of the socket.

use super::links::Links;
use crate::links::close_reason::{CloseReason, LinkDown};
use crate::links::identity::Origin;
use crate::links::link::Link;
use crate::links::peer::Peer;
use ringkeeper_protocol::link_rules::DialStep;
use socket2::{Domain, Protocol, Socket, Type};
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Instant;

impl Links {
    /// Starts the DNS lookups and connection attempts that are due for peers without a link.
    pub(super) fn dial_peers(&self, now: Instant) {
        self.peers.for_each(|peer| {
            let Some(entry) = peer.entry() else { return };
            while self.peers.dial_due(peer).is_some_and(|due| due <= now) {
                match entry.next_dial_step(now) {
                    None => break,
                    Some(DialStep::Resolve) => self.resolver.start(peer.id(), entry.address()),
                    Some(DialStep::Connect(address)) => self.dial(peer, address, now, now + entry.connect_timeout()),
                }
            }
        });
    }

    /// Passes the results of finished lookups to the diallers.
    pub(super) fn poll_resolver(&self) {
        while let Some(resolved) = self.resolver.pop_result() {
            // The peer may have other addresses by now.
            let Some(peer) = self.peers.get(resolved.peer) else { continue };
            let Some(entry) = peer.entry().filter(|entry| *entry.address() == resolved.query) else { continue };
            if let Some(failure) = resolved.failure {
                peer.warn_unreachable(|| {
                    tracing::warn!(
                        server = peer.id().0,
                        problem = failure,
                        "cannot resolve the address of a server: still trying"
                    );
                });
                peer.set_last_error(failure);
            }
            let known = entry.resolved_addresses();
            let are_new = resolved.addresses.iter().any(|address| !known.contains(address));
            entry.on_resolved(resolved.addresses, Instant::now());
            self.verify_at_resolved_addresses(peer.id(), are_new);
        }
    }

    /// Continues with a connection that the kernel has made, or failed to make.
    pub(super) fn on_connected(&self, link: &Rc<Link>) {
        if let Err(error) = link.finish_connect() {
            return self.close(link, CloseReason::Down(error.into()));
        }
        let Origin::Dialled(peer) = link.origin else {
            return;
        };
        self.begin_outbound_handshake(link, peer);
    }

    /// Adds a new connection to the table and to the readiness set.
    pub(super) fn register(&self, socket: Socket, remote: SocketAddr, origin: Origin, deadline: Instant) -> Rc<Link> {
        let link = self.connections.insert(socket, remote, origin, deadline);
        if let Err(error) = self.readiness.add_connection(link.as_fd(), link.token) {
            self.close(&link, CloseReason::Down(error.into()));
        }
        link
    }

    /// Starts a non-blocking connect. The socket becomes writable when the attempt has succeeded or failed.
    pub(super) fn start_connect(&self, address: SocketAddr) -> io::Result<Socket> {
        let kind = Type::STREAM.nonblocking().cloexec();
        let socket = Socket::new(Domain::for_address(address), kind, Some(Protocol::TCP))?;
        self.set_socket_options(&socket)?;
        match socket.connect(&address.into()) {
            Err(error) if error.raw_os_error() != Some(libc::EINPROGRESS) => Err(error),
            _ => Ok(socket),
        }
    }

    pub(super) fn set_socket_options(&self, socket: &Socket) -> io::Result<()> {
        // Messages are batched per iteration, so Nagle's algorithm could only delay them.
        socket.set_tcp_nodelay(true)?;
        if !self.limits.user_timeout.is_zero() {
            socket.set_tcp_user_timeout(Some(self.limits.user_timeout))?;
        }
        Ok(())
    }

    fn dial(&self, peer: &Peer, address: SocketAddr, now: Instant, deadline: Instant) {
        match self.start_connect(address) {
            Ok(socket) => {
                let link = self.register(socket, address, Origin::Dialled(peer.id()), deadline);
                link.peer.set(Some(peer.id()));
            }
            Err(error) => record_connect_error(peer, address, error, now),
        }
    }
}

/// Handles an attempt to connect that failed at once.
fn record_connect_error(peer: &Peer, address: SocketAddr, error: io::Error, now: Instant) {
    let error = LinkDown::from(error);
    peer.warn_unreachable(|| {
        tracing::warn!(server = peer.id().0, remote = %address, %error, "cannot reach a server: still trying");
    });
    peer.record_failure(&CloseReason::Down(error), now);
}
