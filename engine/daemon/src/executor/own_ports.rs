//! Ports that the ensemble's members name for this server: a change of the members can give it others. They are opened on
//! threads of their own, since to resolve a host name can take seconds.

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

/// Ports of this server's line.
pub(super) struct OwnPorts {
    status: Arc<ServerContext>,
    /// This server's line in the newest members; `None` if it has none.
    line: RefCell<Option<Member>>,
    /// True if the line with this server's number is its own, and not that of a former server.
    is_member: Cell<bool>,
    /// Ports for the other servers that are being opened.
    requested_ports: RefCell<BTreeSet<u16>>,
    /// Sockets of these ports, or the port if it could not be opened.
    new_listeners: Arc<SegQueue<Result<TcpListener, u16>>>,
}

impl OwnPorts {
    pub(super) fn new(status: Arc<ServerContext>) -> OwnPorts {
        let (line, is_member, requested_ports, new_listeners) = Default::default();
        OwnPorts { status, line, is_member, requested_ports, new_listeners }
    }

    /// Takes the line with this server's number as its own from now on.
    pub(super) fn is_member(&self) {
        self.is_member.set(true);
    }

    /// Opens the ports of this server's new line that are not open yet; `open` are those for the other servers. A joining
    /// server may find the line of a former one with its number, and goes on listening where it is configured.
    pub(super) fn follow(&self, line: Option<&Member>, open: &[u16]) {
        let former = self.line.replace(line.cloned());
        let Some(line) = line else { return self.is_member.set(false) };
        let is_open = |line: &Member| line.peers.iter().any(|peer| open.contains(&peer.quorum_port));
        if !(is_open(line) || former.as_ref().is_some_and(is_open) || self.is_member.get() && self.is_here(line)) {
            return;
        }
        self.is_member.set(true);
        // An entry with the TLS port says nothing about the plaintext one.
        if let Some(client) = line.client.as_ref().filter(|at| Some(at.port) != self.status.secure_client_port) {
            self.status.client_port.change(client);
        }
        let everywhere = line.peers.len() > 1 || self.status.ensemble.as_ref().is_some_and(|own| own.listen_on_all);
        for peer in line.peers.iter().filter(|peer| !open.contains(&peer.quorum_port)) {
            if !self.requested_ports.borrow_mut().insert(peer.quorum_port) {
                continue;
            }
            let address = Address { host: (!everywhere).then(|| peer.host.clone()), port: peer.quorum_port };
            let opened = Arc::clone(&self.new_listeners);
            open_apart(address, ListenOptions::default(), move |address, listener| match listener {
                Ok(listener) => {
                    info!(%address, "listening for peer connections on an additional port");
                    opened.push(Ok(listener));
                }
                Err(error) => {
                    error!(
                        %address, %error,
                        "cannot listen on the quorum port that the membership assigns to this server; other servers \
                         may be unable to connect"
                    );
                    opened.push(Err(address.port));
                }
            });
        }
    }

    /// Returns true if a line names a host of the configured one.
    fn is_here(&self, line: &Member) -> bool {
        let configured = self.status.ensemble.iter().flat_map(|ensemble| &ensemble.me().peer);
        configured.into_iter().any(|(host, _)| line.peers.iter().any(|peer| peer.host.eq_ignore_ascii_case(host)))
    }

    /// Has the links accept the other servers from the ports opened since the last call.
    pub(super) fn listen_also(&self, links: &Links) {
        while let Some(opened) = self.new_listeners.pop() {
            let port = match opened {
                Ok(listener) => listener.local_addr().and_then(|at| links.listen_also(listener).map(|()| at.port())),
                Err(port) => Ok(port),
            };
            match port {
                Ok(port) => _ = self.requested_ports.borrow_mut().remove(&port),
                Err(error) => error!(%error, "cannot accept peer connections on the additional port"),
            }
        }
    }
}

/// Port for clients without TLS. The replica's executor learns of its change, another one may accept the clients.
#[derive(Debug)]
pub(crate) struct ClientPort {
    options: ListenOptions,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    open: Option<u16>,
    /// The port given by the newest members; that of the configuration before the first change.
    given_port: Option<u16>,
    /// Socket of the given port, until clients are accepted from it.
    new_listener: Option<TcpListener>,
    /// The same for the port of TLS clients.
    new_secure_listener: Option<TcpListener>,
}

impl ClientPort {
    /// `given` differs from `open` while a ZooKeeper server has the configured port.
    pub(crate) fn new(open: Option<u16>, given: Option<u16>, options: ListenOptions) -> ClientPort {
        ClientPort { options, state: Mutex::new(State { open, given_port: given, ..State::default() }) }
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
        if state.open.is_none() || state.given_port == Some(next.port) {
            return;
        }
        (state.given_port, state.new_listener) = (Some(next.port), None);
        if state.open == state.given_port {
            return;
        }
        let is_any = ["0.0.0.0", "0:0:0:0:0:0:0:0"].contains(&&*next.host);
        let address = Address { host: (!is_any).then(|| next.host.clone()), port: next.port };
        let this = Arc::clone(self);
        open_apart(address, self.options, move |address, listener| {
            let mut state = this.state.lock();
            match listener {
                // The members may have changed again.
                Ok(listener) if state.given_port == Some(address.port) => state.new_listener = Some(listener),
                Ok(_) => {}
                Err(error) => error!(
                    %address, %error,
                    "cannot listen on the client port that the membership assigns to this server; the previous port \
                     stays open"
                ),
            }
        });
    }

    /// Has clients accepted from this socket instead of the present one.
    pub(crate) fn replace(&self, listener: TcpListener, is_secure: bool) {
        let state = &mut *self.state.lock();
        *(if is_secure { &mut state.new_secure_listener } else { &mut state.new_listener }) = Some(listener);
    }

    /// Accepts clients from the changed port, once it is open, and no more from the former one. Clients that are connected
    /// stay. Only the executor that accepts the server's clients changes anything.
    pub(super) fn accept_from_changed(&self, sockets: &Sockets) {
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

/// Opens a listening socket on a thread of its own, and passes it to `then`.
fn open_apart(
    address: Address,
    options: ListenOptions,
    then: impl FnOnce(&Address, io::Result<TcpListener>) + Send + 'static,
) {
    let named = address.to_string();
    let work = move || {
        let listener = address.resolve().and_then(|addresses| listen_on_first(addresses, options));
        then(&address, listener);
    };
    if let Err(error) = ringkeeper_runtime::spawn_thread("ports", work) {
        error!(address = named, %error, "cannot start a thread to open the port");
    }
}
