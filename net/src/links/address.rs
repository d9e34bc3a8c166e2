//! The addresses of a peer, as the member list has them.

use rustls::pki_types::ServerName;
use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;
use thiserror::Error;

/// Addresses at which a server listens for its peers: one or more `host:port`, separated by `|`, which are tried in
/// order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerAddress {
    /// Each with its port: `host:port`.
    hosts: Vec<String>,
}

/// Text that is not a [`PeerAddress`].
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("{0:?} is not a peer address: expected host:port, or several of them separated by |")]
pub struct BadPeerAddress(String);

impl PeerAddress {
    /// The addresses, each `host:port`.
    pub fn hosts(&self) -> &[String] {
        &self.hosts
    }

    /// Returns the hosts in the form that certificates have; a host that no certificate could name is left out.
    pub(crate) fn names(&self) -> Vec<ServerName<'static>> {
        let strip_port =
            |address: &String| address.rsplit_once(':').map_or(address.clone(), |(host, _)| host.to_owned());
        let hosts = self.hosts.iter().map(strip_port);
        hosts.filter_map(|host| ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).ok()).collect()
    }

    /// Returns true if at least one `host:port` is in both. They are compared as text.
    pub(crate) fn overlaps(&self, other: &PeerAddress) -> bool {
        self.hosts.iter().any(|address| other.hosts.contains(address))
    }

    /// Returns the ports of the addresses that have a host name.
    pub(crate) fn named_ports(&self) -> impl Iterator<Item = u16> {
        let named = self.hosts.iter().filter(|address| address.parse::<SocketAddr>().is_err());
        named.filter_map(|address| address.rsplit_once(':')?.1.parse().ok())
    }

    /// Returns the addresses that need no name resolution.
    pub(crate) fn literals(&self) -> Vec<SocketAddr> {
        self.hosts.iter().filter_map(|address| address.parse().ok()).collect()
    }

    /// Returns true if at least one address has a host name, which must be resolved.
    pub(crate) fn has_host_names(&self) -> bool {
        self.literals().len() < self.hosts.len()
    }
}

impl FromStr for PeerAddress {
    type Err = BadPeerAddress;

    fn from_str(text: &str) -> Result<PeerAddress, BadPeerAddress> {
        let parse_part = |part: &str| {
            let part = part.trim();
            let (host, port) = part.rsplit_once(':')?;
            let has_port = port.parse::<u16>().is_ok_and(|port| port != 0);
            (has_port && !host.is_empty()).then(|| part.to_owned())
        };
        let hosts: Option<Vec<String>> = text.split('|').map(parse_part).collect();
        hosts.map(|hosts| PeerAddress { hosts }).ok_or_else(|| BadPeerAddress(text.to_owned()))
    }
}

impl From<SocketAddr> for PeerAddress {
    fn from(addr: SocketAddr) -> PeerAddress {
        PeerAddress { hosts: vec![addr.to_string()] }
    }
}

impl fmt::Display for PeerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.hosts.join("|"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peer_addresses_are_parsed_and_validated() {
        let two: PeerAddress = "10.0.0.1:2888|zoo2.example:2889".parse().unwrap();
        assert_eq!(two.hosts(), ["10.0.0.1:2888", "zoo2.example:2889"]);
        assert_eq!(two.literals(), vec!["10.0.0.1:2888".parse::<SocketAddr>().unwrap()]);
        assert!(two.has_host_names());
        assert_eq!(two.to_string(), "10.0.0.1:2888|zoo2.example:2889");
        assert_eq!(two.names().iter().map(|name| name.to_str()).collect::<Vec<_>>(), ["10.0.0.1", "zoo2.example"]);
        let six: PeerAddress = "[::1]:2888".parse().unwrap();
        assert!(!six.has_host_names());
        assert_eq!(six.names()[0].to_str(), "::1");
        for bad in ["", "host", "host:", ":1", "host:0", "host:70000", "a:1|", "a:1||b:2"] {
            assert_eq!(bad.parse::<PeerAddress>(), Err(BadPeerAddress(bad.to_owned())));
        }
    }
}
