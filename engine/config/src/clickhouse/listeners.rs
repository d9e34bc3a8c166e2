//! Translates the ports for clients and for HTTP, and the addresses that they listen on.

use super::output::Output;
use super::tls;
use super::translation::Source;
use crate::address::{bare_host, is_wildcard};
use crate::settings::keys;
use crate::typed::admin::PROMETHEUS;
use std::net::IpAddr;
use std::path::Path;

const LOOPBACK: &str = "127.0.0.1";
/// Exists if the kernel supports IPv6.
const IPV6_INTERFACES: &str = "/proc/net/if_inet6";

/// The one address that stands for all `listen_host` elements. It is never more open than they are.
struct Host<'a> {
    /// `None` means all addresses, with or without IPv6.
    clients: Option<&'a str>,
    /// The HTTP ports need an explicit address: their default is IPv4 only.
    http: &'a str,
}

pub(super) fn translate(source: &Source<'_>, secure_peers: bool, output: &mut Output) {
    let keeper_server = source.keeper_server;
    let host = host(source, output);
    let plain = output.port(keeper_server, "tcp_port");
    let secure = output.port(keeper_server, "tcp_port_secure").filter(|_| tls::for_clients(source, output));
    let ports = [
        (plain, &keys::CLIENT_PORT, &keys::CLIENT_PORT_ADDRESS),
        (secure, &keys::SECURE_CLIENT_PORT, &keys::SECURE_CLIENT_PORT_ADDRESS),
    ];
    for (port, port_key, address_key) in ports {
        let Some(port) = port else { continue };
        output.set(port_key, port);
        host.clients.into_iter().for_each(|address| output.set(address_key, address));
    }
    if plain.is_none() && secure.is_none() {
        // Ringkeeper always has a client port. It may be reachable only if Keeper has a plaintext port, too.
        if keeper_server.find("tcp_port").is_some_and(|node| node.peek().unresolved.is_some()) {
            host.clients.into_iter().for_each(|address| output.set(&keys::CLIENT_PORT_ADDRESS, address));
        } else {
            output.set(&keys::CLIENT_PORT_ADDRESS, LOOPBACK);
            output.differs("keeper_server.tcp_port", "is not set, so clients can connect only to 127.0.0.1:2181");
            if source.root.find("listen_host").is_some() {
                output.differs("listen_host", "applies to the client port only if tcp_port is set");
            }
        }
    }
    let plain = output.port(keeper_server, "http_control.port");
    let secure = output.port(keeper_server, "http_control.secure_port");
    let has_tls = tls::for_servers(source, secure_peers, secure.is_some(), output);
    admin_server(source, &host, plain, secure.filter(|_| has_tls), output);
    // The Prometheus port of `clickhouse-server` stays in use.
    if !source.is_embedded
        && let Some(port) = output.port(source.root, "prometheus.port")
    {
        output.set(&keys::METRICS_PROVIDER, PROMETHEUS);
        output.set(&keys::METRICS_PORT, port);
        output.set(&keys::METRICS_HOST, host.http);
        output.differs("prometheus.port", "serves Ringkeeper's metrics, whose names differ from Keeper's");
        source.root.take_if("prometheus.endpoint", |endpoint| endpoint == "/metrics");
    }
}

fn admin_server(source: &Source<'_>, host: &Host<'_>, plain: Option<u16>, secure: Option<u16>, output: &mut Output) {
    let Some(port) = plain.or(secure) else { return };
    output.set(&keys::ADMIN_PORT, port);
    output.set(&keys::ADMIN_ADDRESS, host.http);
    // The console would show znodes to anyone who can reach a port that was opened for readiness probes.
    output.set(&keys::ADMIN_CONSOLE, false);
    let how = "becomes the admin server, whose commands are not restricted by the list of four-letter words";
    output.differs("keeper_server.http_control", how);
    source.keeper_server.take_if("http_control.readiness.endpoint", |endpoint| endpoint == "/ready");
    match (plain, secure) {
        (_, None) => {}
        (None, Some(_)) => output.set(&keys::ADMIN_FORCE_HTTPS, true),
        (Some(_), Some(_)) => {
            output.set(&keys::ADMIN_PORT_UNIFICATION, true);
            output.differs(
                "keeper_server.http_control.secure_port",
                "stays closed: http_control.port also accepts HTTPS",
            );
        }
    }
}

fn host<'a>(source: &Source<'a>, output: &mut Output) -> Host<'a> {
    let nodes = source.root.all(|name| name == "listen_host");
    let hosts: Vec<&str> = nodes.iter().filter_map(|node| node.take()).map(bare_host).collect();
    let has_ipv4_wildcard = hosts.contains(&"0.0.0.0");
    if hosts.iter().any(|host| is_wildcard(host) && host.contains(':')) {
        let has_ipv6 = !has_ipv4_wildcard || source.machine.is_file(Path::new(IPV6_INTERFACES));
        return Host { clients: None, http: if has_ipv6 { "::" } else { "0.0.0.0" } };
    }
    // The address that most clients can reach; the first one among equals.
    let rank = |host: &&str| (!is_wildcard(host), is_loopback(host), host.contains(':'));
    let Some(chosen) = hosts.iter().copied().min_by_key(rank) else {
        output
            .differs("listen_host", "is not set, so the server listens only on 127.0.0.1, as Keeper does on loopback");
        return Host { clients: Some(LOOPBACK), http: LOOPBACK };
    };
    if !hosts.iter().all(|host| *host == chosen || has_ipv4_wildcard && !host.contains(':')) {
        output.differs("listen_host", "has several addresses, and a port listens on only one: see clientPortAddress");
    }
    Host { clients: Some(chosen), http: chosen }
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}
