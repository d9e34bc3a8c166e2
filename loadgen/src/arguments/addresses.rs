//! Resolves the server names of a command line, and assigns connections to the servers.

use anyhow::{Context, Result, bail};
use ringkeeper_config::secret::{NOT_SHOWN, is_file_content, may_be_secret};
use ringkeeper_connect::NO_CREDENTIALS;
use std::collections::HashMap;
use std::net::{SocketAddr, ToSocketAddrs};

const DEFAULT_PORT: u16 = 2181;

/// Resolves the servers' names, each to the first address that the resolver gives.
pub fn resolve(servers: &[String]) -> Result<Vec<SocketAddr>> {
    servers.iter().map(|server| resolve_one(server.trim())).collect()
}

pub fn resolve_one(server: &str) -> Result<SocketAddr> {
    reject_credentials(server)?;
    if server.is_empty() {
        bail!("a server name is empty");
    }
    if server.contains("://") {
        bail!("a server's address is not a URL; remove the scheme, as in host:port");
    }
    if let Some((_, path)) = server.split_once('/') {
        bail!("server {server:?}: a chroot is not supported here; use --prefix /{path}");
    }
    let (host, port) = host_and_port(server)?;
    let mut addresses = (host.as_str(), port).to_socket_addrs().with_context(|| format!("server {server:?}"))?;
    addresses.next().with_context(|| format!("server {server:?} does not resolve to an address"))
}

/// Rejects an address that has a secret, before an error can quote it or a DNS query can send it.
pub fn reject_credentials(server: &str) -> Result<()> {
    // A host may be named like a password setting, but no name has a colon in addition to that of the port.
    let has_extra_colon = |address: &str| address.matches(':').count() > 1 && may_be_secret(address);
    if server.contains('@') || is_file_content(server) || server.split(',').any(has_extra_colon) {
        bail!("server {NOT_SHOWN}: {NO_CREDENTIALS}");
    }
    Ok(())
}

/// Resolves each `[ID=]HOST[:PORT]`, and maps all of its addresses to the host name. Invalid and unresolvable names are
/// skipped, because the command reports them when it calls [`resolve_one`].
pub fn resolve_host_names(servers: &[String]) -> HashMap<SocketAddr, String> {
    let mut hosts = HashMap::new();
    let names = servers.iter().map(|server| server.split_once('=').map_or(server.as_str(), |(_, name)| name));
    for (host, port) in names.filter_map(|name| host_and_port(name.trim()).ok()) {
        let addresses = (host.as_str(), port).to_socket_addrs().into_iter().flatten();
        hosts.extend(addresses.map(|address| (address, host.clone())));
    }
    hosts
}

/// Splits `HOST:PORT`. A host name or an IP address without a port gets the default port.
pub fn host_and_port(server: &str) -> Result<(String, u16)> {
    let lacks_port = !server.contains(':') || server.parse::<std::net::Ipv6Addr>().is_ok() || server.ends_with(']');
    let (host, port) = match server.rsplit_once(':') {
        Some((host, port)) if !lacks_port => {
            (host, port.parse().with_context(|| format!("server {server:?}: invalid port"))?)
        }
        _ => (server, DEFAULT_PORT),
    };
    Ok((host.trim_matches(['[', ']']).to_owned(), port))
}

/// Returns the server of each of `count` connections, round-robin.
pub fn round_robin(servers: &[SocketAddr], count: usize) -> Vec<SocketAddr> {
    servers.iter().copied().cycle().take(count).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_may_lack_a_port_but_not_a_name() {
        let resolve = |text: &str| resolve_one(text).map(|address| address.to_string());
        assert_eq!(resolve("127.0.0.1").unwrap(), "127.0.0.1:2181");
        assert_eq!(resolve("127.0.0.1:99").unwrap(), "127.0.0.1:99");
        assert_eq!(resolve("::1").unwrap(), "[::1]:2181");
        assert_eq!(resolve("[::1]:99").unwrap(), "[::1]:99");
        assert!(resolve("127.0.0.1:2181/app").unwrap_err().to_string().contains("--prefix"));
        assert!(resolve("").is_err() && resolve("127.0.0.1:port").is_err() && resolve("127.0.0.1:99999").is_err());
    }
}
