//! Rules about the server's own ports, and about the way to the other servers.

use super::micros;
use crate::doctor::CheckResult;
use crate::doctor::facts::{Facts, Listening, Peer, Reached, Wanted};

/// A lookup that takes longer asks a distant name server, or one that does not answer.
const SLOW_NAME_US: f64 = 200_000.0;
/// Servers with a longer round trip are not at one site.
const FAR_US: f64 = 10_000.0;

pub(super) fn own_ports(facts: &Facts) -> Vec<CheckResult> {
    let network = &facts.network;
    let running = facts.storage.iter().find_map(|storage| storage.in_use_by);
    let is_outgoing = |port: &u16| {
        network.ephemeral.is_some_and(|(first, last)| (first..=last).contains(port)) && !network.reserved.contains(port)
    };
    let outgoing = network.listening.iter().map(|own| own.port).filter(is_outgoing).map(|port| {
        CheckResult::note(format!("port {port} is in the ephemeral port range"))
            .because("an outgoing connection may be using the port when the server starts")
            .remedy(format!("sysctl -w net.ipv4.ip_local_reserved_ports={port}"))
    });
    network.listening.iter().map(|own| port(own, running)).chain(outgoing).collect()
}

fn port(own: &Listening, running: Option<u32>) -> CheckResult {
    let Listening { purpose, address, port, refused, taken } = own;
    match (refused, running) {
        (None, _) => CheckResult::ok(format!("{address} is available for {purpose}")),
        (Some(_), Some(pid)) if *taken => {
            CheckResult::ok(format!("{address} is in use, as expected: the server is running (process {pid})"))
        }
        (Some(_), _) if *taken => CheckResult::error(format!("{address} for {purpose} is in use by another process"))
            .because("the server will not start if it cannot bind this address")
            .remedy(format!("find the process with ss -ltnp 'sport = :{port}' and stop it, or choose another port")),
        (Some(reason), _) => CheckResult::error(format!("{address} for {purpose}: {reason}"))
            .because(
                "the server cannot bind an address that does not belong to this host, or a privileged port without \
                 permission",
            )
            .remedy("if the address is from a server.N entry, check that the server ID (myid) is that of this host")
            .remedy(
                "behind NAT, set quorumListenOnAllIPs=true; for a port below 1024, set \
                 AmbientCapabilities=CAP_NET_BIND_SERVICE in the systemd unit",
            ),
    }
}

pub(super) fn queue(facts: &Facts) -> Vec<CheckResult> {
    let Some(longest) = facts.network.somaxconn else { return Vec::new() };
    let wanted = u64::from(facts.wanted.backlog);
    let found = format!("net.core.somaxconn={longest}, the server requests {wanted}");
    let why = "when a server fails, all its clients reconnect to the others at once; connections that overflow the \
               backlog are delayed by a second or more";
    let remedy = format!("sysctl -w net.core.somaxconn={wanted}; add the setting to /etc/sysctl.d to persist it");
    vec![CheckResult::note(found).because(why).remedy(remedy).only_if(longest < wanted)]
}

pub(super) fn peers(facts: &Facts) -> Vec<CheckResult> {
    facts.network.peers.iter().map(|peer| reachable(peer, &facts.wanted)).collect()
}

fn reachable(peer: &Peer, wanted: &Wanted) -> CheckResult {
    let name = format!("server.{} at {}", peer.id, peer.address);
    let trip = peer.round_trip_us.map_or(String::new(), |us| format!(", round-trip time {}", micros(us)));
    match &peer.outcome {
        Reached::Unresolved(reason) => CheckResult::error(format!("{name}: cannot resolve the host name: {reason}"))
            .because("this server cannot connect to that peer")
            .remedy(
                "check the name with getent hosts NAME; add it to DNS or /etc/hosts, with the same address on every \
                 server",
            ),
        Reached::Unreachable(reason) => CheckResult::error(format!("{name}: {reason}"))
            .because("writes fail if a majority of the servers is unreachable")
            .remedy("check that the host is up, and that its firewall allows connections from this host to that port"),
        _ if peer.resolve_us > SLOW_NAME_US => {
            CheckResult::warning(format!("{name}: the DNS lookup took {}", micros(peer.resolve_us)))
                .because(
                    "host names are resolved again after a lost connection, and the peer is unreachable until the \
                     lookup completes",
                )
                .remedy("add the addresses to /etc/hosts, or run a caching resolver on this host")
        }
        _ if peer.longest_silence_ms(wanted) > wanted.silence_max_ms => CheckResult::warning(format!("{name}{trip}"))
            .because(format!(
                "with ensemble.silence.max.ms={}, a few lost packets are enough to declare this peer failed",
                wanted.silence_max_ms
            ))
            .remedy(format!("ensemble.silence.max.ms={}", peer.longest_silence_ms(wanted).next_multiple_of(500))),
        _ if peer.round_trip_us.is_some_and(|us| us > FAR_US) => CheckResult::note(format!("{name}{trip}"))
            .because("every write waits for a round trip to the nearest quorum"),
        Reached::Refused => CheckResult::ok(format!("{name} is reachable{trip}; nothing is listening on the port yet")),
        Reached::Open => CheckResult::ok(format!("{name} is listening{trip}")),
    }
}
