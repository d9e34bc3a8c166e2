//! Address hints: servers exchange the addresses of their peers, so that two servers with outdated DNS records of each
//! other get their link through what a third one knows.
//!
//! A message is a list of hints, which replaces the sender's previous one. All integers are little-endian.
//!
//! ```text
//!  off size field
//!    0   1  server       ID of the sender, or of a member to which the sender has a link
//!    1  16  ip           at which that server listens; an IPv4 address is mapped to IPv6
//!   17   2  port
//!   19   8  incarnation  of that server's process
//!   27   4  entry_crc    CRC-32C of the sender's entry for that server; 0 for the sender itself
//! ```

use crate::links::address::PeerAddress;
use ringkeeper_protocol::ids::ServerId;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};

const HINT_BYTES: usize = 31;
/// One for each server ID.
const MAX_HINTS: usize = 256;

/// Address of one process of a server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Hint {
    pub(crate) server: ServerId,
    pub(crate) address: SocketAddr,
    pub(crate) incarnation: u64,
    pub(crate) entry_crc: u32,
}

impl Hint {
    /// Returns true if a server with this entry may try the address. `sender` is the source of the hint.
    ///
    /// A hint only replaces a DNS response. So the sender must list the server under the same names: servers with
    /// different entries, such as an ensemble and its clone, may be meant to stay apart.
    pub(crate) fn applies_to(&self, entry: &PeerAddress, sender: IpAddr) -> bool {
        let is_usable = match self.address.ip() {
            ip if ip.is_unspecified() || ip.is_multicast() => false,
            // A loopback address is meaningful only if the sender is on this machine.
            ip if ip.is_loopback() => sender.to_canonical().is_loopback(),
            IpAddr::V4(ip) => !ip.is_link_local() && !ip.is_broadcast(),
            IpAddr::V6(ip) => !ip.is_unicast_link_local(),
        };
        is_usable && self.entry_crc == entry_crc(entry) && entry.named_ports().any(|port| port == self.address.port())
    }
}

pub(crate) fn entry_crc(entry: &PeerAddress) -> u32 {
    crc32c::crc32c(entry.to_string().as_bytes())
}

pub(crate) fn encode(hints: &[Hint]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(hints.len() * HINT_BYTES);
    for hint in hints {
        let ip = match hint.address.ip() {
            IpAddr::V4(ip) => ip.to_ipv6_mapped(),
            IpAddr::V6(ip) => ip,
        };
        bytes.push(hint.server.0);
        bytes.extend(ip.octets());
        bytes.extend(hint.address.port().to_le_bytes());
        bytes.extend(hint.incarnation.to_le_bytes());
        bytes.extend(hint.entry_crc.to_le_bytes());
    }
    bytes
}

/// Returns `None` for a malformed message, or one that names a server twice.
pub(crate) fn decode(bytes: &[u8]) -> Option<Vec<Hint>> {
    if bytes.len() > MAX_HINTS * HINT_BYTES {
        return None;
    }
    let hints: Vec<Hint> = bytes.chunks(HINT_BYTES).map(decode_one).collect::<Option<_>>()?;
    let mut seen = [false; MAX_HINTS];
    hints.iter().all(|hint| !std::mem::replace(&mut seen[usize::from(hint.server.0)], true)).then_some(hints)
}

fn decode_one(bytes: &[u8]) -> Option<Hint> {
    let (server, rest) = bytes.split_first()?;
    let (ip, rest) = rest.split_first_chunk::<16>()?;
    let (port, rest) = rest.split_first_chunk()?;
    let (incarnation, rest) = rest.split_first_chunk()?;
    Some(Hint {
        server: ServerId(*server),
        address: SocketAddr::new(Ipv6Addr::from(*ip).to_canonical(), u16::from_le_bytes(*port)),
        incarnation: u64::from_le_bytes(*incarnation),
        entry_crc: u32::from_le_bytes(*rest.first_chunk()?),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hint(server: u8, address: &str, entry: &str) -> Hint {
        let entry_crc = entry_crc(&entry.parse().unwrap());
        Hint { server: ServerId(server), address: address.parse().unwrap(), incarnation: u64::MAX - 7, entry_crc }
    }

    #[test]
    fn only_whole_lists_with_distinct_servers_are_decoded() {
        let hints = [hint(1, "10.0.0.1:2888", "zk1:2888"), hint(255, "[fd00::2]:1", "zk2:1")];
        let bytes = encode(&hints);
        for len in 0..=bytes.len() {
            let expected = (len % HINT_BYTES == 0).then(|| hints[..len / HINT_BYTES].to_vec());
            assert_eq!(decode(&bytes[..len]), expected, "{len} bytes");
        }
        assert_eq!(decode(&bytes.repeat(2)), None);
    }

    #[test]
    fn a_hint_only_replaces_the_resolution_of_the_same_name() {
        let applies = |address, theirs, ours: &str, sender: &str| {
            hint(2, address, theirs).applies_to(&ours.parse().unwrap(), sender.parse().unwrap())
        };
        assert!(applies("10.0.0.2:2888", "zk2:2888", "zk2:2888", "10.0.0.1"));
        assert!(applies("127.0.0.1:2888", "zk2:2888", "zk2:2888", "::ffff:127.0.0.1"));
        assert!(!applies("10.0.0.2:2888", "clone2:2888", "zk2:2888", "10.0.0.1"));
        assert!(!applies("10.0.0.2:2888", "10.0.0.9:2888", "10.0.0.9:2888", "10.0.0.1"));
        assert!(!applies("10.0.0.2:1", "10.0.0.9:1|zk2:2", "10.0.0.9:1|zk2:2", "10.0.0.1"));
        for address in ["10.0.0.2:2", "127.0.0.1:1", "0.0.0.0:1", "224.0.0.1:1", "169.254.0.2:1", "[fe80::2]:1"] {
            assert!(!applies(address, "zk2:1", "zk2:1", "10.0.0.1"), "{address}");
        }
    }
}
