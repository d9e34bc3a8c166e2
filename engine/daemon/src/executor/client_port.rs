//! Moves a running server to another client port, after a reconfiguration or a takeover.

use super::background_listen::listen_in_background;
use parking_lot::Mutex;
use ringkeeper_config::Address;
use ringkeeper_core::membership::ClientAddress;
use ringkeeper_net::{ListenOptions, Sockets};
use std::net::TcpListener;
use std::sync::Arc;

/// The plaintext client port, and replacements for the client listeners. Other threads open them.
#[derive(Debug)]
pub(crate) struct ClientPort {
    options: ListenOptions,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The port on which plaintext clients are accepted; `None` if all clients use TLS.
    current_port: Option<u16>,
    /// The port that the newest membership assigns; that of the configuration before the first change.
    assigned_port: Option<u16>,
    /// Socket of the assigned port, until clients are accepted from it.
    new_listener: Option<TcpListener>,
    /// The same for the port of TLS clients.
    new_secure_listener: Option<TcpListener>,
}

impl ClientPort {
    /// `assigned` differs from `current` while a ZooKeeper server has the configured port.
    pub(crate) fn new(current: Option<u16>, assigned: Option<u16>, options: ListenOptions) -> ClientPort {
        ClientPort {
            options,
            state: Mutex::new(State { current_port: current, assigned_port: assigned, ..State::default() }),
        }
    }

    pub(crate) fn options(&self) -> ListenOptions {
        self.options
    }

    /// Returns the port on which clients are accepted.
    pub(crate) fn current(&self) -> Option<u16> {
        self.state.lock().current_port
    }

    /// Opens the port that the membership assigns, unless the server accepts only TLS clients. Only a new port number
    /// has an effect: a changed host is ignored, and a port that failed to open is not retried.
    pub(super) fn reassign(self: &Arc<Self>, assigned: &ClientAddress) {
        let mut state = self.state.lock();
        if state.current_port.is_none() || state.assigned_port == Some(assigned.port) {
            return;
        }
        state.assigned_port = Some(assigned.port);
        state.new_listener = None;
        if state.current_port == state.assigned_port {
            return;
        }
        let is_wildcard = ["0.0.0.0", "0:0:0:0:0:0:0:0"].contains(&&*assigned.host);
        let address = Address { host: (!is_wildcard).then(|| assigned.host.clone()), port: assigned.port };
        let client_port = Arc::clone(self);
        listen_in_background(address, self.options, move |address, listener| {
            let mut state = client_port.state.lock();
            match listener {
                // The membership may have changed again.
                Ok(listener) if state.assigned_port == Some(address.port) => state.new_listener = Some(listener),
                Ok(_) => {}
                Err(error) => tracing::error!(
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

    /// Switches to the queued listeners; existing connections stay open.
    pub(super) fn switch_listeners(&self, sockets: &Sockets) {
        let mut state = self.state.lock();
        if let Some(listener) = state.new_secure_listener.take_if(|_| sockets.is_accepting())
            && let Err(error) = sockets.replace_secure_listener(listener)
        {
            tracing::error!(%error, "cannot accept TLS clients on the new port; the previous port stays open");
        }
        let Some(listener) = state.new_listener.take_if(|_| sockets.plain_port().is_some()) else { return };
        match sockets.replace_plain_listener(listener) {
            Ok(()) => {
                let former = std::mem::replace(&mut state.current_port, sockets.plain_port());
                tracing::info!(port = state.current_port, former, "client port changed");
            }
            Err(error) => {
                tracing::error!(%error, "cannot accept clients on the new port; the previous port stays open");
            }
        }
    }
}
