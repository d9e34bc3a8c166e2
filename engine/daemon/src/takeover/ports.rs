//! Client ports that a new server shares with a ZooKeeper server on its machine. It listens on them only between the
//! takeover and the rollback, and otherwise on ports that the kernel picks.

use crate::executor::ClientPort;
use crate::executor::hooks::PortSharing;
use parking_lot::{Condvar, Mutex};
use ringkeeper_config::Address;
use ringkeeper_net::listen_on_first;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tracing::error;

/// Time between attempts to open a port that is in use.
const IN_USE_RETRY_DELAY: Duration = Duration::from_millis(10);
/// Time between attempts after any other error.
const ERROR_RETRY_DELAY: Duration = Duration::from_secs(10);

/// A configured client port.
pub(crate) struct Port {
    pub(crate) address: Address,
    pub(crate) is_secure: bool,
    /// True while the server listens on it.
    pub(crate) is_open: bool,
}

impl Port {
    /// Opens the port if it is closed, and releases it otherwise. After a failure, sleeps until a retry is due.
    fn try_switch(&mut self, clients: &ClientPort) {
        // An open port is released by moving its listener to a port that the kernel picks.
        let address = Address { port: if self.is_open { 0 } else { self.address.port }, ..self.address.clone() };
        match address.resolve().and_then(|addresses| listen_on_first(addresses, clients.options())) {
            Ok(listener) => {
                clients.replace(listener, self.is_secure);
                self.is_open = !self.is_open;
            }
            // This is expected until the ZooKeeper process has exited, so it is not logged.
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => std::thread::sleep(IN_USE_RETRY_DELAY),
            Err(error) => {
                error!(%address, %error, "cannot listen on the client port");
                std::thread::sleep(ERROR_RETRY_DELAY);
            }
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct SharedPorts {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    /// Ports that a ZooKeeper server on this machine uses, too.
    shared: BTreeSet<u16>,
    /// True between the takeover and a rollback; `None` until the server has loaded its data.
    should_listen: Option<bool>,
}

impl SharedPorts {
    pub(crate) fn shared(&self) -> BTreeSet<u16> {
        self.state.lock().shared.clone()
    }

    pub(crate) fn share(&self, ports: impl IntoIterator<Item = u16>) {
        self.state.lock().shared.extend(ports);
        self.changed.notify_one();
    }

    /// Starts the thread that opens and closes the ports.
    pub(crate) fn start(self: &Arc<Self>, mut ports: Vec<Port>, clients: Arc<ClientPort>) -> io::Result<()> {
        let shared_ports = Arc::clone(self);
        let run = move || loop {
            let needs_switch = |port: &Port, state: &State| {
                state.shared.contains(&port.address.port)
                    && state.should_listen.is_some_and(|should_listen| should_listen != port.is_open)
            };
            let mut state = shared_ports.state.lock();
            shared_ports.changed.wait_while(&mut state, |state| !ports.iter().any(|port| needs_switch(port, state)));
            let to_switch: Vec<&mut Port> = ports.iter_mut().filter(|port| needs_switch(port, &state)).collect();
            drop(state);
            for port in to_switch {
                port.try_switch(&clients);
            }
        };
        ringkeeper_runtime::spawn_thread("ports", run).map(drop)
    }
}

impl PortSharing for SharedPorts {
    fn set_should_listen(&self, should_listen: bool) {
        if self.state.lock().should_listen.replace(should_listen) != Some(should_listen) {
            self.changed.notify_one();
        }
    }
}
