//! Address hints: servers exchange the addresses of their peers, so that two servers with outdated DNS records of each
//! other get their link through what a third one knows. Pure: the message, and the schedule of attempts.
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
use std::time::{Duration, Instant};

const HINT_BYTES: usize = 31;
/// One for each server ID.
const MAX_HINTS: usize = 256;
/// Number of times that the delay between attempts doubles.
const MAX_DOUBLINGS: u32 = 5;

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

/// Schedule of the attempts to reach one peer at hinted addresses. They run in parallel with those at its resolved
/// addresses, which may each take until their timeout.
pub(crate) struct HintSchedule {
    /// The next one to try is first.
    hints: Vec<Hint>,
    /// Attempts since the last new hint.
    attempts: u32,
    first_delay: Duration,
    next_attempt_at: Instant,
}

impl HintSchedule {
    /// The first attempt has a short delay, so that a resolved address that works is preferred. It is longer if the
    /// peer should connect to this server.
    pub(crate) fn new(retry_max: Duration, peer_connects: bool, now: Instant) -> HintSchedule {
        let first_delay = if peer_connects { retry_max } else { retry_max / 2 };
        HintSchedule { hints: Vec::new(), attempts: 0, first_delay, next_attempt_at: now }
    }

    /// Replaces the hints. A new one is tried first, and resets the backoff.
    pub(crate) fn replace(&mut self, hints: &[Hint], now: Instant) {
        self.hints.retain(|known| hints.contains(known));
        for hint in hints {
            if !self.hints.contains(hint) {
                self.hints.insert(0, *hint);
                self.attempts = 0;
                self.postpone(now);
            }
        }
    }

    /// Returns the time of the next attempt, if a hint is worth one.
    pub(crate) fn due(&self, is_useful: impl Fn(&Hint) -> bool) -> Option<Instant> {
        self.hints.iter().any(is_useful).then_some(self.next_attempt_at)
    }

    /// Returns the hint for an attempt that starts now.
    pub(crate) fn take(&mut self, is_useful: impl Fn(&Hint) -> bool) -> Option<Hint> {
        let at = self.hints.iter().position(is_useful)?;
        self.hints[at..].rotate_left(1);
        self.attempts = self.attempts.saturating_add(1);
        self.hints.last().copied()
    }

    /// Starts the delay before the next attempt: one has failed, or the link is lost.
    pub(crate) fn postpone(&mut self, now: Instant) {
        self.next_attempt_at = now + self.first_delay.saturating_mul(1 << self.attempts.min(MAX_DOUBLINGS));
    }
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

    #[test]
    fn hints_alternate_with_backoff_and_a_new_one_comes_first() {
        let now = Instant::now();
        let [a, b, c] = ["10.0.0.1:1", "10.0.0.2:1", "10.0.0.3:1"].map(|address| hint(2, address, "zk2:1"));
        let mut schedule = HintSchedule::new(Duration::from_millis(250), false, now);
        schedule.replace(&[a, b, a], now);
        assert_eq!(schedule.due(|_| false), None);
        for (expected, delay) in [(b, 125), (a, 250), (b, 500), (a, 1000), (b, 2000), (a, 4000), (b, 4000)] {
            assert_eq!(schedule.due(|_| true), Some(now + Duration::from_millis(delay)));
            assert_eq!(schedule.take(|_| true), Some(expected));
            schedule.postpone(now);
            schedule.replace(&[a, b], now);
        }
        schedule.replace(&[a, c], now);
        assert_eq!(schedule.due(|_| true), Some(now + Duration::from_millis(125)));
        assert_eq!(schedule.take(|_| true), Some(c));
        schedule.replace(&[], now);
        assert_eq!(schedule.due(|_| true), None);
    }
}
