//! A host and a port to listen on.

pub use ringkeeper_core::membership::address;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::{fmt, io};

/// Address of a port that the server listens on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Address {
    /// `None` is every address of the machine.
    pub host: Option<String>,
    /// TCP port; 0 lets the system choose.
    pub port: u16,
}

impl Address {
    /// Returns the socket addresses to try, in order. Without a host, these are the wildcard addresses.
    pub fn resolve(&self) -> io::Result<Vec<SocketAddr>> {
        match &self.host {
            Some(host) => Ok((host.as_str(), self.port).to_socket_addrs()?.collect()),
            None => Ok(wildcard_addresses(self.port)),
        }
    }
}

/// Shows the address as configured.
impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&address(self.host.as_deref().unwrap_or("*"), self.port))
    }
}

/// Returns `[::]`, which accepts IPv4, too, and `0.0.0.0` for machines without IPv6.
pub(crate) fn wildcard_addresses(port: u16) -> Vec<SocketAddr> {
    vec![SocketAddr::from(([0u16; 8], port)), SocketAddr::from(([0u8; 4], port))]
}

/// Removes the brackets that an IPv6 address may have.
pub(crate) fn bare_host(text: &str) -> &str {
    text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text)
}

/// Returns true for an IP address that stands for every address of the machine.
pub(crate) fn is_wildcard(host: &str) -> bool {
    host.parse::<IpAddr>().is_ok_and(|address| address.is_unspecified())
}
