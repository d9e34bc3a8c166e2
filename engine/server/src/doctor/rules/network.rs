//! Rules about listening ports, and about connectivity to the other servers.

use super::TIMEOUT_STEP_MS;
use crate::doctor::facts::{Facts, Listener, Peer, Reachability, Requirements};
use crate::doctor::finding::CheckResult;
use crate::doctor::units::format_micros;

/// A slower lookup suggests a remote or unresponsive name server.
const SLOW_DNS_US: f64 = 200_000.0;
/// Servers with a longer round trip are not at one site.
const WAN_RTT_US: f64 = 10_000.0;

pub(super) fn listening_ports(facts: &Facts) -> Vec<CheckResult> {
    let network = &facts.network;
    let server_pid = facts.storage.iter().find_map(|storage| storage.in_use_by);
    let is_ephemeral = |port: &u16| {
        network.ephemeral.is_some_and(|(first, last)| (first..=last).contains(port)) && !network.reserved.contains(port)
    };
    let ephemeral: Vec<u16> = network.listening.iter().map(|listener| listener.port).filter(is_ephemeral).collect();
    // The command replaces the kernel's whole list, so it must repeat the ports that are already reserved.
    let to_reserve = format_port_ranges(network.reserved.iter().chain(&ephemeral).copied().collect());
    let ephemeral_notes = ephemeral.iter().map(|port| {
        CheckResult::note(format!("port {port} is in the ephemeral port range"))
            .because("an outgoing connection may be using the port when the server starts")
            .with_fix(format!("sysctl -w net.ipv4.ip_local_reserved_ports={to_reserve}"))
    });
    network.listening.iter().map(|listener| check_listener(listener, server_pid)).chain(ephemeral_notes).collect()
}

/// Formats ports as the kernel does, for example `2181,30000-32767`.
fn format_port_ranges(mut ports: Vec<u16>) -> String {
    ports.sort_unstable();
    ports.dedup();
    let ranges = ports.chunk_by(|port, next| next - port == 1).map(|range| match range {
        [first, .., last] => format!("{first}-{last}"),
        single => single[0].to_string(),
    });
    ranges.collect::<Vec<_>>().join(",")
}

fn check_listener(listener: &Listener, server_pid: Option<u32>) -> CheckResult {
    let Listener { purpose, address, port, bind_error, is_in_use } = listener;
    match (bind_error, server_pid) {
        (None, _) => CheckResult::ok(format!("{address} is available for {purpose}")),
        (Some(_), Some(pid)) if *is_in_use => {
            CheckResult::ok(format!("{address} is in use, as expected: the server is running (process {pid})"))
        }
        (Some(_), _) if *is_in_use => {
            CheckResult::error(format!("{address} for {purpose} is in use by another process"))
                .because("the server will not start if it cannot bind this address")
                .with_fix(format!(
                    "find the process with ss -ltnp 'sport = :{port}' and stop it, or choose another port"
                ))
        }
        (Some(reason), _) => CheckResult::error(format!("{address} for {purpose}: {reason}"))
            .because(
                "the server cannot bind an address that does not belong to this host, or a privileged port without \
                 permission",
            )
            .with_fix("if the address is from a server.N entry, check that the server ID (myid) is that of this host")
            .with_fix(
                "behind NAT, set quorumListenOnAllIPs=true; for a port below 1024, set \
                 AmbientCapabilities=CAP_NET_BIND_SERVICE in the systemd unit",
            ),
    }
}

pub(super) fn listen_backlog(facts: &Facts) -> Vec<CheckResult> {
    let Some(somaxconn) = facts.network.somaxconn else { return Vec::new() };
    let backlog = u64::from(facts.requirements.backlog);
    let found = format!("net.core.somaxconn={somaxconn}, the server requests {backlog}");
    let impact = "when a server fails, all its clients reconnect to the others at once; connections that overflow the \
               backlog are delayed by a second or more";
    let fix = format!("sysctl -w net.core.somaxconn={backlog}; add the setting to /etc/sysctl.d to persist it");
    vec![CheckResult::note(found).because(impact).with_fix(fix).only_if(somaxconn < backlog)]
}

pub(super) fn peers(facts: &Facts) -> Vec<CheckResult> {
    facts.network.peers.iter().map(|peer| check_peer(peer, &facts.requirements)).collect()
}

fn check_peer(peer: &Peer, requirements: &Requirements) -> CheckResult {
    let name = format!("server.{} at {}", peer.id, peer.address);
    let rtt_suffix = peer.round_trip_us.map_or(String::new(), |us| format!(", round-trip time {}", format_micros(us)));
    match &peer.outcome {
        Reachability::Unresolved(reason) => CheckResult::error(format!(
            "{name}: cannot resolve the host name: {reason}"
        ))
        .because("this server cannot connect to that peer")
        .with_fix(
            "check the name with getent hosts NAME; add it to DNS or /etc/hosts, with the same address on every \
                 server",
        ),
        Reachability::Unreachable(reason) => CheckResult::error(format!("{name}: {reason}"))
            .because("writes fail if a majority of the servers is unreachable")
            .with_fix(
                "check that the host is up, and that its firewall allows connections from this host to that port",
            ),
        _ if peer.resolve_us > SLOW_DNS_US => {
            CheckResult::warning(format!("{name}: the DNS lookup took {}", format_micros(peer.resolve_us)))
                .because(
                    "host names are resolved again after a lost connection, and the peer is unreachable until the \
                     lookup completes",
                )
                .with_fix("add the addresses to /etc/hosts, or run a caching resolver on this host")
        }
        _ if peer.required_timeout_ms(requirements) > requirements.max_failure_timeout_ms => {
            CheckResult::warning(format!("{name}{rtt_suffix}"))
                .because(format!(
                    "with ensemble.silence.max.ms={}, a few lost packets are enough to declare this peer failed",
                    requirements.max_failure_timeout_ms
                ))
                .with_fix(format!(
                    "ensemble.silence.max.ms={}",
                    peer.required_timeout_ms(requirements).next_multiple_of(TIMEOUT_STEP_MS)
                ))
        }
        _ if peer.round_trip_us.is_some_and(|us| us > WAN_RTT_US) => CheckResult::note(format!("{name}{rtt_suffix}"))
            .because("every write waits for a round trip to the nearest quorum"),
        Reachability::Refused => {
            CheckResult::ok(format!("{name} is reachable{rtt_suffix}; nothing is listening on the port yet"))
        }
        Reachability::Open => CheckResult::ok(format!("{name} is listening{rtt_suffix}")),
    }
}
