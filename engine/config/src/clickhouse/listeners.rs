//! Translates the ports for clients and for HTTP, and the addresses that they listen on.

use super::output::Output;
use super::source::Source;
use super::tls;
use crate::address::{bare_host, is_wildcard};
use crate::settings::keys;
use crate::settings::values::PROMETHEUS;
use std::net::IpAddr;
use std::path::Path;

const LOOPBACK: &str = "127.0.0.1";
/// Exists if the kernel supports IPv6.
const IPV6_INTERFACES: &str = "/proc/net/if_inet6";

/// The one address that stands for all `listen_host` elements. An IPv6 wildcard also opens IPv4.
struct ListenHost<'a> {
    /// `None` means all addresses, with or without IPv6.
    clients: Option<&'a str>,
    /// The HTTP ports need an explicit address: their default is IPv4 only.
    http: &'a str,
}

pub(super) fn translate(source: &Source<'_>, secure_peers: bool, output: &mut Output) {
    let host = choose_host(source, output);
    translate_client_ports(source, &host, output);
    let plain_port = output.take_port(source.keeper_server, "http_control.port");
    let secure_port = output.take_port(source.keeper_server, "http_control.secure_port");
    let has_tls = tls::translate_for_servers(
        source,
        tls::QuorumTlsUse { peers: secure_peers, https: secure_port.is_some() },
        output,
    );
    translate_admin_server(source, &host, plain_port, if has_tls { secure_port } else { None }, output);
    translate_metrics_port(source, &host, output);
}

fn translate_client_ports(source: &Source<'_>, host: &ListenHost<'_>, output: &mut Output) {
    let keeper_server = source.keeper_server;
    let plain_port = output.take_port(keeper_server, "tcp_port");
    let secure_port = match output.take_port(keeper_server, "tcp_port_secure") {
        Some(port) if tls::translate_for_clients(source, output) => Some(port),
        _ => None,
    };
    let ports = [
        (plain_port, &keys::CLIENT_PORT, &keys::CLIENT_PORT_ADDRESS),
        (secure_port, &keys::SECURE_CLIENT_PORT, &keys::SECURE_CLIENT_PORT_ADDRESS),
    ];
    for (port, port_key, address_key) in ports {
        let Some(port) = port else { continue };
        output.set(port_key, port);
        if let Some(address) = host.clients {
            output.set(address_key, address);
        }
    }
    if plain_port.is_none() && secure_port.is_none() {
        // Ringkeeper always opens a client port. It is kept on loopback, unless Keeper has a plaintext port whose
        // number comes from a failed substitution.
        if keeper_server.find("tcp_port").is_some_and(|node| node.peek().unresolved.is_some()) {
            if let Some(address) = host.clients {
                output.set(&keys::CLIENT_PORT_ADDRESS, address);
            }
        } else {
            output.set(&keys::CLIENT_PORT_ADDRESS, LOOPBACK);
            output
                .warn_difference("keeper_server.tcp_port", "is not set, so clients can connect only to 127.0.0.1:2181");
            if source.root.find("listen_host").is_some() {
                output.warn_difference("listen_host", "applies to the client port only if tcp_port is set");
            }
        }
    }
}

fn translate_metrics_port(source: &Source<'_>, host: &ListenHost<'_>, output: &mut Output) {
    // The Prometheus port of `clickhouse-server` stays in use.
    if !source.is_embedded
        && let Some(port) = output.take_port(source.root, "prometheus.port")
    {
        output.set(&keys::METRICS_PROVIDER, PROMETHEUS);
        output.set(&keys::METRICS_PORT, port);
        output.set(&keys::METRICS_HOST, host.http);
        output.warn_difference("prometheus.port", "serves Ringkeeper's metrics, whose names differ from Keeper's");
        source.root.take_if("prometheus.endpoint", |endpoint| endpoint == "/metrics");
    }
}

fn translate_admin_server(
    source: &Source<'_>,
    host: &ListenHost<'_>,
    plain_port: Option<u16>,
    secure_port: Option<u16>,
    output: &mut Output,
) {
    let Some(port) = plain_port.or(secure_port) else { return };
    output.set(&keys::ADMIN_PORT, port);
    output.set(&keys::ADMIN_ADDRESS, host.http);
    // The console would show znodes to anyone who can reach a port that was opened for readiness probes.
    output.set(&keys::ADMIN_CONSOLE, false);
    let message = "becomes the admin server, whose commands are not restricted by the list of four-letter words";
    output.warn_difference("keeper_server.http_control", message);
    source.keeper_server.take_if("http_control.readiness.endpoint", |endpoint| endpoint == "/ready");
    match (plain_port, secure_port) {
        (_, None) => {}
        (None, Some(_)) => output.set(&keys::ADMIN_FORCE_HTTPS, true),
        (Some(_), Some(_)) => {
            output.set(&keys::ADMIN_PORT_UNIFICATION, true);
            output.warn_difference(
                "keeper_server.http_control.secure_port",
                "stays closed: http_control.port also accepts HTTPS",
            );
        }
    }
}

fn choose_host<'a>(source: &Source<'a>, output: &mut Output) -> ListenHost<'a> {
    let nodes = source.root.children_matching(|name| name == "listen_host");
    let hosts: Vec<&str> = nodes.iter().filter_map(|node| node.take()).map(bare_host).collect();
    let has_ipv4_wildcard = hosts.contains(&"0.0.0.0");
    if hosts.iter().any(|host| is_wildcard(host) && host.contains(':')) {
        // A file with both wildcards may be meant for machines without IPv6, too.
        let has_ipv6 = !has_ipv4_wildcard || source.machine.is_file(Path::new(IPV6_INTERFACES));
        return ListenHost { clients: None, http: if has_ipv6 { "::" } else { "0.0.0.0" } };
    }
    // The address that most clients can reach; the first one among equals.
    let rank = |host: &&str| (!is_wildcard(host), is_loopback(host), host.contains(':'));
    let Some(chosen) = hosts.iter().copied().min_by_key(rank) else {
        output.warn_difference(
            "listen_host",
            "is not set, so the server listens only on 127.0.0.1, as Keeper does on loopback",
        );
        return ListenHost { clients: Some(LOOPBACK), http: LOOPBACK };
    };
    if !hosts.iter().all(|host| *host == chosen || has_ipv4_wildcard && !host.contains(':')) {
        output.warn_difference(
            "listen_host",
            "has several addresses, and a port listens on only one: see clientPortAddress",
        );
    }
    ListenHost { clients: Some(chosen), http: chosen }
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}
