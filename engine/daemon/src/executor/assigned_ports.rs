//! Opens the ports that a reconfiguration assigns to this server.

use super::background_listen::listen_in_background;
use super::context::ServerContext;
use crossbeam::queue::SegQueue;
use ringkeeper_config::Address;
use ringkeeper_core::membership::Member;
use ringkeeper_net::ListenOptions;
use ringkeeper_net::links::Links;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::net::TcpListener;
use std::sync::Arc;

/// The ports in this server's `server.N` entry.
pub(super) struct AssignedPorts {
    context: Arc<ServerContext>,
    /// This server's entry in the newest membership; `None` if it has none.
    entry: RefCell<Option<Member>>,
    /// True if the entry with this server's ID describes this server, and not a former one.
    is_member: Cell<bool>,
    /// Quorum ports that are being opened.
    requested_ports: RefCell<BTreeSet<u16>>,
    /// Results of the background threads for these ports.
    listen_outcomes: Arc<SegQueue<ListenOutcome>>,
}

/// Result of opening a quorum port.
enum ListenOutcome {
    Opened(TcpListener),
    /// The error is logged already. The next change of the membership may try again.
    Failed {
        port: u16,
    },
}

impl AssignedPorts {
    pub(super) fn new(context: Arc<ServerContext>) -> AssignedPorts {
        let (entry, is_member, requested_ports, listen_outcomes) = Default::default();
        AssignedPorts { context, entry, is_member, requested_ports, listen_outcomes }
    }

    /// Records that this server has joined, so the entry with its ID is no longer that of a former server.
    pub(super) fn mark_as_member(&self) {
        self.is_member.set(true);
    }

    /// Opens the ports of this server's new entry; `open_ports` are its current quorum ports. A joining server
    /// may find the entry of a former server with its ID. It ignores that, and keeps its configured ports.
    pub(super) fn apply_entry(&self, entry: Option<&Member>, open_ports: &[u16]) {
        let previous = self.entry.replace(entry.cloned());
        let Some(entry) = entry else {
            self.is_member.set(false);
            return;
        };
        let is_open = |entry: &Member| entry.peers.iter().any(|peer| open_ports.contains(&peer.quorum_port));
        // The entry is for this server if it or its predecessor has an open port, or if a member keeps its host.
        let describes_this_server = is_open(entry)
            || previous.as_ref().is_some_and(is_open)
            || (self.is_member.get() && self.has_configured_host(entry));
        if !describes_this_server {
            return;
        }
        self.is_member.set(true);
        // An entry with the TLS port says nothing about the plaintext one.
        if let Some(client) = entry.client.as_ref().filter(|at| Some(at.port) != self.context.secure_client_port) {
            self.context.client_port.reassign(client);
        }
        let listens_on_all =
            entry.peers.len() > 1 || self.context.ensemble.as_ref().is_some_and(|ensemble| ensemble.listen_on_all);
        for peer in entry.peers.iter().filter(|peer| !open_ports.contains(&peer.quorum_port)) {
            if !self.requested_ports.borrow_mut().insert(peer.quorum_port) {
                continue;
            }
            let address = Address { host: (!listens_on_all).then(|| peer.host.clone()), port: peer.quorum_port };
            self.open_quorum_port(address);
        }
    }

    fn open_quorum_port(&self, address: Address) {
        let outcomes = Arc::clone(&self.listen_outcomes);
        listen_in_background(address, ListenOptions::default(), move |address, listener| match listener {
            Ok(listener) => {
                tracing::info!(%address, "listening for peer connections on an additional port");
                outcomes.push(ListenOutcome::Opened(listener));
            }
            Err(error) => {
                tracing::error!(
                    %address, %error,
                    "cannot listen on the quorum port that the membership assigns to this server; other servers \
                     may be unable to connect"
                );
                outcomes.push(ListenOutcome::Failed { port: address.port });
            }
        });
    }

    /// Returns true if the entry names one of this server's configured hosts.
    fn has_configured_host(&self, entry: &Member) -> bool {
        let configured = self.context.ensemble.iter().flat_map(|ensemble| &ensemble.me().peer);
        configured.into_iter().any(|(host, _)| entry.peers.iter().any(|peer| peer.host.eq_ignore_ascii_case(host)))
    }

    /// Gives the links the quorum ports that were opened since the last call. A port that the links reject is logged,
    /// and not opened again.
    pub(super) fn register_new_listeners(&self, links: &Links) {
        while let Some(outcome) = self.listen_outcomes.pop() {
            let port = match outcome {
                ListenOutcome::Opened(listener) => {
                    listener.local_addr().and_then(|at| links.listen_also(listener).map(|()| at.port()))
                }
                ListenOutcome::Failed { port } => Ok(port),
            };
            match port {
                Ok(port) => _ = self.requested_ports.borrow_mut().remove(&port),
                Err(error) => {
                    tracing::error!(%error, "cannot accept peer connections on the additional port")
                }
            }
        }
    }
}
