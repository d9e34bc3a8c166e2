//! Facts about the network: whether the server can bind its addresses, and the round-trip time to its peers.

use super::Requirements;
use super::files::parse_range_list;
use ringkeeper_config::address::address;
use ringkeeper_config::{Config, Ensemble};
use ringkeeper_host::procfs::Files;
use ringkeeper_net::listen;
use serde::Serialize;
use std::io;
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::time::{Duration, Instant};

/// Timeout for connecting to a server.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Number of connections that are timed for each address.
const RTT_SAMPLES: usize = 5;
/// Round trips that the failure-detection timeout must allow for, if a packet is lost twice.
const TIMEOUT_ROUND_TRIPS: u64 = 4;

#[derive(Clone, Debug, Default, Serialize)]
pub(in crate::doctor) struct Network {
    /// Addresses that the server listens on.
    pub listening: Vec<Listener>,
    pub peers: Vec<Peer>,
    /// Range of local ports that the kernel gives to outgoing connections.
    pub ephemeral: Option<(u16, u16)>,
    /// Ports in this range that the kernel leaves out.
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
    pub refused: Option<String>,
    /// True if another process listens on it.
    pub taken: bool,
}

#[derive(Clone, Debug, Serialize)]
pub(in crate::doctor) struct Peer {
    pub id: u8,
    /// `host:port`.
    pub address: String,
    /// Time to resolve its name, microseconds.
    pub resolve_us: f64,
    /// Result of connecting to it.
    pub outcome: Reachability,
    /// Median time of a TCP handshake, microseconds.
    pub round_trip_us: Option<f64>,
}

/// Result of connecting to another server.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub(in crate::doctor) enum Reachability {
    /// A process listens there.
    Open,
    /// The host is reachable, but refused the connection.
    Refused,
    /// No response: a wrong address, a firewall, or a machine that is off.
    Unreachable(String),
    /// The name has no address.
    Unresolved(String),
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
        let port = ensemble.me().peer.first().map_or(0, |(_, port)| *port);
        match ensemble.resolve() {
            Ok(resolved) => self.listening.extend(resolved.into_iter().map(|addresses| {
                let port = addresses.first().map_or(port, SocketAddr::port);
                Listener::probe("peers", ensemble.me().peer_text(), port, Ok(addresses))
            })),
            Err(error) => self.listening.push(Listener::probe("peers", ensemble.me().peer_text(), port, Err(error))),
        }
        self.peers = probe_peers(ensemble);
    }
}

impl Listener {
    pub(super) fn probe(
        purpose: &'static str,
        address: String,
        port: u16,
        resolved: io::Result<Vec<SocketAddr>>,
    ) -> Listener {
        // One usable address is enough, as when the server starts.
        let result = resolved.and_then(|addresses| {
            let no_address = Err(io::Error::from(io::ErrorKind::AddrNotAvailable));
            addresses.into_iter().fold(no_address, |before, address| before.or_else(|_| listen(address, 1).map(drop)))
        });
        let taken = result.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse);
        Listener { purpose, address, port, refused: result.err().map(|error| error.to_string()), taken }
    }
}

fn probe_peers(ensemble: &Ensemble) -> Vec<Peer> {
    let others = ensemble.members.iter().filter(|member| member.id != ensemble.id);
    let endpoints = others.flat_map(|member| member.peer.iter().map(|(host, port)| (member.id, host.as_str(), *port)));
    std::thread::scope(|scope| {
        let threads: Vec<_> =
            endpoints.map(|(id, host, port)| scope.spawn(move || Peer::probe(id, host, port))).collect();
        // A probe that panics has printed its message. The other peers are still reported.
        threads.into_iter().filter_map(|thread| thread.join().ok()).collect()
    })
}

impl Peer {
    /// Returns the failure-detection timeout that tolerates losing the same packet twice.
    pub fn required_timeout_ms(&self, requirements: &Requirements) -> u64 {
        let round_trip_ms = self.round_trip_us.map_or(0, |us| (us / 1e3).ceil() as u64);
        requirements.silence_min_ms + TIMEOUT_ROUND_TRIPS * round_trip_ms
    }

    pub(super) fn probe(id: u8, host: &str, port: u16) -> Peer {
        let started = Instant::now();
        let resolved = (host, port).to_socket_addrs().map(Iterator::collect::<Vec<_>>);
        let resolve_us = micros(started.elapsed());
        let (outcome, round_trip_us) = match resolved {
            Ok(addresses) => measure_round_trip(&addresses),
            Err(error) => (Reachability::Unresolved(error.to_string()), None),
        };
        Peer { id, address: address(host, port), resolve_us, outcome, round_trip_us }
    }
}

/// Returns the reachability and the median handshake time, in microseconds, of the first address that responds. A
/// refused connection also takes one round trip.
fn measure_round_trip(addresses: &[SocketAddr]) -> (Reachability, Option<f64>) {
    let mut outcome = Reachability::Unreachable("the host name resolves to no address".to_owned());
    for address in addresses {
        let mut samples = Vec::new();
        for _ in 0..RTT_SAMPLES {
            let started = Instant::now();
            outcome = match TcpStream::connect_timeout(address, CONNECT_TIMEOUT) {
                Ok(_) => Reachability::Open,
                Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => Reachability::Refused,
                Err(error) => Reachability::Unreachable(error.to_string()),
            };
            if matches!(outcome, Reachability::Unreachable(_)) {
                break;
            }
            samples.push(micros(started.elapsed()));
        }
        if !samples.is_empty() {
            samples.sort_by(f64::total_cmp);
            return (outcome, samples.get(samples.len() / 2).copied());
        }
    }
    (outcome, None)
}

fn micros(time: Duration) -> f64 {
    time.as_nanos() as f64 / 1e3
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::facts::Recorded;

    #[test]
    fn ephemeral_and_reserved_ports_are_parsed() {
        let network = Network::read(&Recorded::parse(
            "@ /proc/sys/net/ipv4/ip_local_port_range\n1024\t60999\n@ /proc/sys/net/ipv4/ip_local_reserved_ports\n2181,2888-2889\n",
        ));
        assert_eq!((network.ephemeral, network.reserved), (Some((1024, 60999)), vec![2181, 2888, 2889]));
    }

    #[test]
    fn port_probe_distinguishes_used_and_free_ports() {
        // No other process uses this address, so the port is free again once it is closed.
        let taken = std::net::TcpListener::bind("127.0.0.9:0").unwrap();
        let address = taken.local_addr().unwrap();
        let result = Listener::probe("clients", "here".into(), address.port(), Ok(vec![address]));
        assert!(result.taken && result.refused.is_some());
        let open = Peer::probe(2, "127.0.0.9", address.port());
        assert!(open.outcome == Reachability::Open && open.round_trip_us.unwrap() > 0.0, "{open:?}");
        drop(taken);
        // A process that another test is starting may hold the port until it runs its own program.
        let mut tries = (0..500).map(|_| {
            std::thread::sleep(core::time::Duration::from_millis(10));
            Listener::probe("clients", "here".into(), address.port(), Ok(vec![address]))
        });
        let result = tries.find(|result| !result.taken).expect("the port is free");
        assert_eq!(result.refused, None);
        let refused = Peer::probe(2, "127.0.0.9", address.port());
        assert!(refused.outcome == Reachability::Refused && refused.round_trip_us.is_some(), "{refused:?}");
    }

    #[test]
    fn unresolvable_peer_is_reported() {
        let peer = Peer::probe(3, "no such host", 1);
        assert!(matches!(peer.outcome, Reachability::Unresolved(_)), "{peer:?}");
    }
}
