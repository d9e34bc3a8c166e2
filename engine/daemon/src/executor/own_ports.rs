//! Opens the quorum and client ports that a reconfiguration assigns to this server. Each is opened on a background
//! thread, because resolving a host name can take seconds.

use super::context::ServerContext;
use crossbeam::queue::SegQueue;
use parking_lot::Mutex;
use ringkeeper_config::Address;
use ringkeeper_core::membership::{ClientAddress, Member};
use ringkeeper_net::links::Links;
use ringkeeper_net::{ListenOptions, Sockets, listen_on_first};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::io;
use std::net::TcpListener;
use std::sync::Arc;

/// The ports in this server's `server.N` entry.
pub(super) struct OwnPorts {
    context: Arc<ServerContext>,
    /// This server's entry in the newest membership; `None` if it has none.
    entry: RefCell<Option<Member>>,
    /// True if the entry with this server's ID is its own, and not that of a former server.
    is_member: Cell<bool>,
    /// Ports for the other servers that are being opened.
    requested_ports: RefCell<BTreeSet<u16>>,
    /// Results of the background threads for these ports.
    new_listeners: Arc<SegQueue<ListenOutcome>>,
}

/// Result of opening a quorum port.
enum ListenOutcome {
    Opened(TcpListener),
    /// The error is logged already. The next change of the membership may try again.
    Failed {
        port: u16,
    },
}

impl OwnPorts {
    pub(super) fn new(context: Arc<ServerContext>) -> OwnPorts {
        let (entry, is_member, requested_ports, new_listeners) = Default::default();
        OwnPorts { context, entry, is_member, requested_ports, new_listeners }
    }

    /// Takes the entry with this server's ID as its own from now on.
    pub(super) fn mark_as_member(&self) {
        self.is_member.set(true);
    }

    /// Opens the ports of this server's new entry; `open` are the quorum ports that are open already. A joining server
    /// may find the entry of a former server with its ID. It ignores that, and keeps its configured ports.
    pub(super) fn apply_entry(&self, entry: Option<&Member>, open: &[u16]) {
        let previous = self.entry.replace(entry.cloned());
        let Some(entry) = entry else { return self.is_member.set(false) };
        let is_open = |entry: &Member| entry.peers.iter().any(|peer| open.contains(&peer.quorum_port));
        let is_own_entry = is_open(entry)
            || previous.as_ref().is_some_and(is_open)
            || (self.is_member.get() && self.has_configured_host(entry));
        if !is_own_entry {
            return;
        }
        self.is_member.set(true);
        // An entry with the TLS port says nothing about the plaintext one.
        if let Some(client) = entry.client.as_ref().filter(|at| Some(at.port) != self.context.secure_client_port) {
            self.context.client_port.change(client);
        }
        let listens_on_all =
            entry.peers.len() > 1 || self.context.ensemble.as_ref().is_some_and(|ensemble| ensemble.listen_on_all);
        for peer in entry.peers.iter().filter(|peer| !open.contains(&peer.quorum_port)) {
            if !self.requested_ports.borrow_mut().insert(peer.quorum_port) {
                continue;
            }
            let address = Address { host: (!listens_on_all).then(|| peer.host.clone()), port: peer.quorum_port };
            let opened = Arc::clone(&self.new_listeners);
            listen_in_background(address, ListenOptions::default(), move |address, listener| match listener {
                Ok(listener) => {
                    info!(%address, "listening for peer connections on an additional port");
                    opened.push(ListenOutcome::Opened(listener));
                }
                Err(error) => {
                    error!(
                        %address, %error,
                        "cannot listen on the quorum port that the membership assigns to this server; other servers \
                         may be unable to connect"
                    );
                    opened.push(ListenOutcome::Failed { port: address.port });
                }
            });
        }
    }

    /// Returns true if the entry names one of this server's configured hosts.
    fn has_configured_host(&self, entry: &Member) -> bool {
        let configured = self.context.ensemble.iter().flat_map(|ensemble| &ensemble.me().peer);
        configured.into_iter().any(|(host, _)| entry.peers.iter().any(|peer| peer.host.eq_ignore_ascii_case(host)))
    }

    /// Passes the quorum ports that were opened since the last call to the links.
    pub(super) fn register_new_listeners(&self, links: &Links) {
        while let Some(opened) = self.new_listeners.pop() {
            let port = match opened {
                ListenOutcome::Opened(listener) => {
                    listener.local_addr().and_then(|at| links.listen_also(listener).map(|()| at.port()))
                }
                ListenOutcome::Failed { port } => Ok(port),
            };
            match port {
                Ok(port) => _ = self.requested_ports.borrow_mut().remove(&port),
                Err(error) => error!(%error, "cannot accept peer connections on the additional port"),
            }
        }
    }
}

/// The plaintext client port, and replacements for the client listeners. It is shared, because the executor that learns
/// of a change need not be the one that accepts clients.
#[derive(Debug)]
pub(crate) struct ClientPort {
    options: ListenOptions,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The port on which plaintext clients are accepted; `None` if all clients use TLS.
    open: Option<u16>,
    /// The port that the newest membership assigns; that of the configuration before the first change.
    assigned_port: Option<u16>,
    /// Socket of the assigned port, until clients are accepted from it.
    new_listener: Option<TcpListener>,
    /// The same for the port of TLS clients.
    new_secure_listener: Option<TcpListener>,
}

impl ClientPort {
    /// `assigned` differs from `open` while a ZooKeeper server has the configured port.
    pub(crate) fn new(open: Option<u16>, assigned: Option<u16>, options: ListenOptions) -> ClientPort {
        ClientPort { options, state: Mutex::new(State { open, assigned_port: assigned, ..State::default() }) }
    }

    pub(crate) fn options(&self) -> ListenOptions {
        self.options
    }

    /// Returns the port on which clients are accepted.
    pub(crate) fn open(&self) -> Option<u16> {
        self.state.lock().open
    }

    /// Opens the port that the members give the server, unless it only has clients with TLS.
    fn change(self: &Arc<Self>, next: &ClientAddress) {
        let mut state = self.state.lock();
        if state.open.is_none() || state.assigned_port == Some(next.port) {
            return;
        }
        state.assigned_port = Some(next.port);
        state.new_listener = None;
        if state.open == state.assigned_port {
            return;
        }
        let is_wildcard = ["0.0.0.0", "0:0:0:0:0:0:0:0"].contains(&&*next.host);
        let address = Address { host: (!is_wildcard).then(|| next.host.clone()), port: next.port };
        let this = Arc::clone(self);
        listen_in_background(address, self.options, move |address, listener| {
            let mut state = this.state.lock();
            match listener {
                // The members may have changed again.
                Ok(listener) if state.assigned_port == Some(address.port) => state.new_listener = Some(listener),
                Ok(_) => {}
                Err(error) => error!(
                    %address, %error,
                    "cannot listen on the client port that the membership assigns to this server; the previous port \
                     stays open"
                ),
            }
        });
    }

    /// Queues a listener, which replaces the current one at the next tick.
    pub(crate) fn replace(&self, listener: TcpListener, is_secure: bool) {
        let state = &mut *self.state.lock();
        if is_secure {
            state.new_secure_listener = Some(listener);
        } else {
            state.new_listener = Some(listener);
        }
    }

    /// Switches to the queued listeners; existing connections stay open. Has an effect only on the executor that
    /// accepts the server's clients.
    pub(super) fn switch_listeners(&self, sockets: &Sockets) {
        let mut state = self.state.lock();
        if let Some(listener) = state.new_secure_listener.take_if(|_| sockets.is_accepting())
            && let Err(error) = sockets.replace_listener(listener, true)
        {
            error!(%error, "cannot accept TLS clients on the new port; the previous port stays open");
        }
        let Some(listener) = state.new_listener.take_if(|_| sockets.plain_port().is_some()) else { return };
        match sockets.replace_plain_listener(listener) {
            Ok(()) => {
                let former = std::mem::replace(&mut state.open, sockets.plain_port());
                info!(port = state.open, former, "client port changed");
            }
            Err(error) => {
                error!(%error, "cannot accept clients on the new port; the previous port stays open")
            }
        }
    }
}

/// Opens a listening socket on a thread of its own, and passes it to `on_result`.
fn listen_in_background(
    address: Address,
    options: ListenOptions,
    on_result: impl FnOnce(&Address, io::Result<TcpListener>) + Send + 'static,
) {
    let address_text = address.to_string();
    let work = move || {
        let listener = address.resolve().and_then(|addresses| listen_on_first(addresses, options));
        on_result(&address, listener);
    };
    if let Err(error) = ringkeeper_runtime::spawn_thread("ports", work) {
        error!(address = address_text, %error, "cannot start a thread to open the port");
    }
}
