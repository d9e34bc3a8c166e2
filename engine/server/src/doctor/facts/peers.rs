//! Probes the connections to the other servers of the ensemble.

use super::Requirements;
use ringkeeper_config::Ensemble;
use ringkeeper_config::address::address;
use serde::Serialize;
use std::io;
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::time::{Duration, Instant};

/// Timeout of each connection attempt. The DNS lookup has none.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Number of connections that are timed for each address.
const RTT_SAMPLES: usize = 5;
/// Round trips that the failure-detection timeout must allow for, if a packet is lost twice.
const TIMEOUT_ROUND_TRIPS: u64 = 4;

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
    /// The DNS lookup failed.
    Unresolved(String),
}

pub(super) fn probe_peers(ensemble: &Ensemble) -> Vec<Peer> {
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
        requirements.min_failure_timeout_ms + TIMEOUT_ROUND_TRIPS * round_trip_ms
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
/// refused connection also takes one round trip. One failed attempt makes the peer `Unreachable` even after
/// earlier ones have succeeded, because a link that fails within a few attempts is unfit for an ensemble.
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

    #[test]
    fn unresolvable_peer_is_reported() {
        let peer = Peer::probe(3, "no such host", 1);
        assert!(matches!(peer.outcome, Reachability::Unresolved(_)), "{peer:?}");
    }
}
