//! Facts about the host's network, such as whether the server can bind its addresses.

use super::peers::{Peer, probe_peers};
use ringkeeper_config::Config;
use ringkeeper_host::procfs::{Files, parse_range_list};
use ringkeeper_net::listen;
use serde::Serialize;
use std::io;
use std::net::SocketAddr;

#[derive(Clone, Debug, Default, Serialize)]
pub(in crate::doctor) struct Network {
    /// Addresses that the server listens on.
    pub listening: Vec<Listener>,
    pub peers: Vec<Peer>,
    /// Range of local ports that the kernel gives to outgoing connections.
    pub ephemeral: Option<(u16, u16)>,
    /// Ports that the kernel never gives to outgoing connections (`ip_local_reserved_ports`).
    pub reserved: Vec<u16>,
    /// Longest queue of connections that are not yet accepted.
    pub somaxconn: Option<u64>,
}

/// An address that the server listens on.
#[derive(Clone, Debug, Serialize)]
pub(in crate::doctor) struct Listener {
    /// Use of the address: clients, peers, the admin server, metrics.
    pub purpose: &'static str,
    /// As configured.
    pub address: String,
    pub port: u16,
    /// The error from binding the address; `None` if that succeeded.
    pub bind_error: Option<String>,
    /// True if binding failed because the address is in use.
    pub is_in_use: bool,
}

impl Network {
    pub(super) fn read(files: &dyn Files) -> Network {
        let range = files.text("/proc/sys/net/ipv4/ip_local_port_range").unwrap_or_default();
        let mut bounds = range.split_ascii_whitespace().filter_map(|port| port.parse().ok());
        let reserved = files.text("/proc/sys/net/ipv4/ip_local_reserved_ports").unwrap_or_default();
        let reserved = parse_range_list(&reserved).into_iter().filter_map(|port| u16::try_from(port).ok());
        Network {
            ephemeral: bounds.next().zip(bounds.next()),
            reserved: reserved.collect(),
            somaxconn: files.number("/proc/sys/net/core/somaxconn"),
            ..Network::default()
        }
    }

    /// Tries to listen on the server's addresses, and to connect to all other servers at once.
    pub(super) fn probe(&mut self, config: &Config) {
        let addresses = [
            ("clients", config.clients.plain.then_some(&config.clients.address)),
            ("clients with TLS", config.clients.secure.as_ref()),
            ("the admin server", config.admin.listen.as_ref()),
            ("metrics", config.admin.metrics.as_ref()),
        ];
        for (purpose, address) in addresses {
            self.listening.extend(address.map(|at| Listener::probe(purpose, at.to_string(), at.port, at.resolve())));
        }
        let Some(ensemble) = &config.ensemble else { return };
        let configured_port = ensemble.me().peer.first().map_or(0, |(_, port)| *port);
        match ensemble.resolve() {
            Ok(resolved) => self.listening.extend(resolved.into_iter().map(|addresses| {
                let port = addresses.first().map_or(configured_port, SocketAddr::port);
                Listener::probe("peers", ensemble.me().peer_text(), port, Ok(addresses))
            })),
            Err(error) => {
                self.listening.push(Listener::probe("peers", ensemble.me().peer_text(), configured_port, Err(error)));
            }
        }
        self.peers = probe_peers(ensemble);
    }
}

impl Listener {
    /// Tries to listen on `resolved`, and closes the socket again. A failed lookup is reported as a bind error.
    pub(super) fn probe(
        purpose: &'static str,
        address: String,
        port: u16,
        resolved: io::Result<Vec<SocketAddr>>,
    ) -> Listener {
        // One usable address is enough, as when the server starts.
        let result = resolved.and_then(|addresses| {
            let no_address = Err(io::Error::from(io::ErrorKind::AddrNotAvailable));
            addresses.into_iter().fold(no_address, |result, address| result.or_else(|_| listen(address, 1).map(drop)))
        });
        let is_in_use = result.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse);
        Listener { purpose, address, port, bind_error: result.err().map(|error| error.to_string()), is_in_use }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::facts::{Reachability, Recorded};

    #[test]
    fn ephemeral_and_reserved_ports_are_parsed() {
        let network = Network::read(&Recorded::parse(
            "@ /proc/sys/net/ipv4/ip_local_port_range\n1024\t60999\n\
             @ /proc/sys/net/ipv4/ip_local_reserved_ports\n2181,2888-2889\n",
        ));
        assert_eq!((network.ephemeral, network.reserved), (Some((1024, 60999)), vec![2181, 2888, 2889]));
    }

    #[test]
    fn port_probe_distinguishes_used_and_free_ports() {
        // No other process uses this address, so the port is free again once it is closed.
        let socket = std::net::TcpListener::bind("127.0.0.9:0").unwrap();
        let address = socket.local_addr().unwrap();
        let result = Listener::probe("clients", "here".into(), address.port(), Ok(vec![address]));
        assert!(result.is_in_use && result.bind_error.is_some());
        let open = Peer::probe(2, "127.0.0.9", address.port());
        assert!(open.outcome == Reachability::Open && open.round_trip_us.unwrap() > 0.0, "{open:?}");
        drop(socket);
        // A process that another test is starting may hold the port until it runs its own program.
        let mut tries = (0..500).map(|_| {
            std::thread::sleep(core::time::Duration::from_millis(10));
            Listener::probe("clients", "here".into(), address.port(), Ok(vec![address]))
        });
        let result = tries.find(|result| !result.is_in_use).expect("the port is free");
        assert_eq!(result.bind_error, None);
        let refused = Peer::probe(2, "127.0.0.9", address.port());
        assert!(refused.outcome == Reachability::Refused && refused.round_trip_us.is_some(), "{refused:?}");
    }
}
