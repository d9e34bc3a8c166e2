//! Opens the listening sockets for clients and peers.

use super::resources::memory_bound;
use crate::error::{OTHER_SERVERS, ServerFailed};
use crate::takeover::ports::{Port, SharedPorts};
use ringkeeper_config::key_type::Key;
use ringkeeper_config::{Address, Config, Ensemble, keys};
use ringkeeper_net::{DEFAULT_BACKLOG, ListenOptions, ListenerProtocol, Listening, listen_on_first};
use std::io::{self, IsTerminal as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};

/// Client ports that the server listens on.
pub(super) struct Ports {
    pub(super) plain: Option<u16>,
    pub(super) secure: Option<u16>,
}

impl Ports {
    /// Logs the address of each listener, and returns their ports.
    pub(super) fn announce(listeners: &[Listening]) -> io::Result<Ports> {
        let mut ports = Ports { plain: None, secure: None };
        for Listening { socket, protocol, .. } in listeners {
            let local = socket.local_addr()?;
            let port = local.port();
            let ip = if local.ip().is_unspecified() { Ipv4Addr::UNSPECIFIED.into() } else { local.ip() };
            // Test suites wait for this line of ZooKeeper, some of them including the address in Java's notation.
            tracing::info!("binding to port {ip}/{}", SocketAddr::new(ip, port));
            match protocol {
                ListenerProtocol::Tls => {
                    tracing::info!(port, "listening for TLS");
                    ports.secure = Some(port);
                }
                ListenerProtocol::Plain | ListenerProtocol::Either => {
                    tracing::info!(port, "listening");
                    if io::stderr().is_terminal() {
                        tracing::info!("to open a shell, run: ringkeeper cli -s localhost:{port}");
                    }
                    ports.plain = Some(port);
                }
            }
        }
        Ok(ports)
    }
}

/// Opens the sockets for clients. During a takeover, a port that is in `shared` or in use is assumed to be ZooKeeper's:
/// it is added to `shared`, and the server listens on a temporary port instead.
pub(super) fn bind_client_ports(config: &Config, shared: &SharedPorts) -> Result<Vec<(Listening, Port)>, ServerFailed> {
    let clients = &config.clients;
    let takes_over = !config.takeover.is_empty();
    let open = |setting_keys, audience, address: &Address, protocol| {
        let is_shared = takes_over && shared.shared().contains(&address.port);
        let bound = if is_shared {
            None
        } else {
            match bind_client_port(config, setting_keys, audience, address) {
                Err(ServerFailed::Listen { source, .. }) if takes_over && source.kind() == io::ErrorKind::AddrInUse => {
                    None
                }
                result => Some(result?),
            }
        };
        let port =
            Port { address: address.clone(), is_secure: protocol == ListenerProtocol::Tls, is_open: bound.is_some() };
        if !port.is_open {
            tracing::info!(wanted = address.port, "ZooKeeper uses the client port: it will be opened at the takeover");
            shared.share([address.port]);
        }
        let socket = match bound {
            Some(socket) => socket,
            // Until the takeover, the server listens on a port that the kernel picks.
            None => bind_client_port(config, setting_keys, audience, &Address { port: 0, ..address.clone() })?,
        };
        Ok((Listening::new(socket, protocol), port))
    };
    let plain = clients.plain.then(|| {
        let protocol = if clients.unified { ListenerProtocol::Either } else { ListenerProtocol::Plain };
        open((&keys::CLIENT_PORT, &keys::CLIENT_PORT_ADDRESS), "clients", &clients.address, protocol)
    });
    let setting_keys = (&keys::SECURE_CLIENT_PORT, &keys::SECURE_CLIENT_PORT_ADDRESS);
    let secure =
        clients.secure.as_ref().map(|address| open(setting_keys, "TLS clients", address, ListenerProtocol::Tls));
    plain.into_iter().chain(secure).collect()
}

/// Opens one client port. The keys and `audience` only describe it in an error.
fn bind_client_port(
    config: &Config,
    (port_key, host_key): (&'static Key, &'static Key),
    audience: &'static str,
    address: &Address,
) -> Result<TcpListener, ServerFailed> {
    let setting = || {
        let port = config.settings.named(port_key);
        config.settings.given(host_key).map_or(port, |host| host.to_string())
    };
    let addresses = address.resolve().map_err(|source| ServerFailed::Resolve { setting: setting(), source })?;
    listen_on_first(addresses, client_port_options(config)).map_err(|source| ServerFailed::Listen {
        setting: match source.kind() {
            io::ErrorKind::AddrNotAvailable => setting(),
            _ => config.settings.named(port_key),
        },
        audience,
        address: address.to_string(),
        source,
    })
}

pub(super) fn client_port_options(config: &Config) -> ListenOptions {
    let backlog = config.clients.backlog.and_then(|n| i32::try_from(n).ok()).unwrap_or(DEFAULT_BACKLOG);
    ListenOptions { backlog, receive_buffer: memory_bound(config).receive_buffer() }
}

/// Opens the sockets for the other servers.
pub(super) fn bind_quorum_ports(config: &Config, ensemble: &Ensemble) -> Result<Vec<TcpListener>, ServerFailed> {
    resolve_and_bind_quorum_ports(config, ensemble, |addresses| listen_on_first(addresses, ListenOptions::default()))
}

/// Calls `bind` with the addresses of each quorum port in this server's `server.N` entry, which an error names.
pub(super) fn resolve_and_bind_quorum_ports<T>(
    config: &Config,
    ensemble: &Ensemble,
    bind: impl Fn(Vec<SocketAddr>) -> io::Result<T>,
) -> Result<Vec<T>, ServerFailed> {
    let setting = || {
        let key = format!("{}{}", keys::SERVER.name, ensemble.id);
        config.settings.members(&keys::SERVER).find(|line| line.name == key).map_or(key.clone(), ToString::to_string)
    };
    let addresses = ensemble.resolve().map_err(|source| ServerFailed::Resolve { setting: setting(), source })?;
    addresses.into_iter().map(bind).collect::<io::Result<_>>().map_err(|source| ServerFailed::Listen {
        setting: setting(),
        audience: OTHER_SERVERS,
        address: ensemble.me().peer_text(),
        source,
    })
}
