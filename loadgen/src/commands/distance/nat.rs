//! Network address translation for `--packets`. The last two octets of an address identify the regions of a connection.

use std::net::Ipv4Addr;
use std::ops::Range;

const FIRST_OCTET: u8 = 198;
/// Address of all servers, in the range that is reserved for benchmarks.
pub const SERVER_ADDRESS: Ipv4Addr = Ipv4Addr::new(FIRST_OCTET, OUTBOUND_OCTET, 0, 1);
/// Second octet of the addresses that servers connect to, and of those to which the return traffic goes.
const OUTBOUND_OCTET: u8 = 18;
const RETURN_OCTET: u8 = 19;
/// IP protocol number of TCP.
const TCP: u8 = 6;
/// Length of a TCP header without options.
const TCP_HEADER_BYTES: usize = 20;
// Positions of fields in the IPv4 header (RFC 791) and in the TCP header (RFC 9293).
const IP_PROTOCOL: usize = 9;
const IP_CHECKSUM: Range<usize> = 10..12;
const IP_SOURCE: Range<usize> = 12..16;
const IP_DESTINATION: Range<usize> = 16..20;
const TCP_CHECKSUM: Range<usize> = 16..18;

/// Returns the address at which a server reaches another one.
pub fn address(from: usize, to: usize) -> Ipv4Addr {
    Ipv4Addr::new(FIRST_OCTET, OUTBOUND_OCTET, region_octet(from), region_octet(to))
}

fn region_octet(region: usize) -> u8 {
    u8::try_from(region + 1).expect("at most nine regions are supported")
}

/// Rewrites a packet in place: its destination becomes [`SERVER_ADDRESS`], and its source an address that routes
/// replies through the TUN device. Returns the sender's and receiver's regions; `None` for other traffic.
pub fn redirect(packet: &mut [u8]) -> Option<(usize, usize)> {
    // The first byte has the IP version, and the length of the header in units of four bytes.
    let ip_header_len = usize::from(packet.first()? & 15) * 4;
    if packet[0] >> 4 != 4 || packet.len() < ip_header_len + TCP_HEADER_BYTES || packet[IP_PROTOCOL] != TCP {
        return None;
    }
    let [FIRST_OCTET, direction @ (OUTBOUND_OCTET | RETURN_OCTET), initiator @ 1..=9, acceptor @ 1..=9] =
        packet[IP_DESTINATION]
    else {
        return None;
    };
    let reverse = if direction == OUTBOUND_OCTET { RETURN_OCTET } else { OUTBOUND_OCTET };
    packet[IP_SOURCE].copy_from_slice(&[FIRST_OCTET, reverse, initiator, acceptor]);
    packet[IP_DESTINATION].copy_from_slice(&SERVER_ADDRESS.octets());
    let (initiator, acceptor) = (usize::from(initiator) - 1, usize::from(acceptor) - 1);
    let (from, to) = if direction == OUTBOUND_OCTET { (initiator, acceptor) } else { (acceptor, initiator) };
    rewrite_announced_address(&mut packet[ip_header_len..], from, to);
    packet[IP_CHECKSUM].fill(0);
    let sum = checksum(&[&packet[..ip_header_len]]);
    packet[IP_CHECKSUM].copy_from_slice(&sum.to_be_bytes());
    packet[ip_header_len..][TCP_CHECKSUM].fill(0);
    // The TCP checksum also covers a pseudo-header. The length of an IPv4 packet always fits into 16 bits.
    let length = u16::try_from(packet.len() - ip_header_len).ok()?.to_be_bytes();
    let sum = checksum(&[&packet[IP_SOURCE], &packet[IP_DESTINATION], &[0, TCP], &length, &packet[ip_header_len..]]);
    packet[ip_header_len..][TCP_CHECKSUM].copy_from_slice(&sum.to_be_bytes());
    Some((from, to))
}

/// Replaces the address that a server announces for itself by the one at which the other server reaches it: ZooKeeper's
/// servers are called back there when they begin an election. All addresses have the same length.
fn rewrite_announced_address(segment: &mut [u8], from: usize, to: usize) {
    let (announced, replacement) = (format!("{SERVER_ADDRESS}:"), format!("{}:", address(to, from)));
    if let Some(at) = segment.windows(announced.len()).position(|part| part == announced.as_bytes()) {
        segment[at..at + announced.len()].copy_from_slice(replacement.as_bytes());
    }
}

/// Returns the checksum of the internet protocols over these parts, of which only the last may have an odd length.
fn checksum(parts: &[&[u8]]) -> u16 {
    let words = parts.iter().flat_map(|part| part.chunks(2));
    let sum: u32 = words.map(|word| u32::from(u16::from_be_bytes([word[0], word.get(1).copied().unwrap_or(0)]))).sum();
    let folded = (sum & 0xffff) + (sum >> 16);
    !((folded & 0xffff) + (folded >> 16)) as u16
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A segment of a connection between the first and the third server, as the kernel makes it.
    fn packet(to: Ipv4Addr, text: &[u8]) -> Vec<u8> {
        let length = u16::try_from(20 + TCP_HEADER_BYTES + text.len()).unwrap().to_be_bytes();
        let mut packet = vec![0x45, 0, length[0], length[1], 0, 0, 0x40, 0, 64, TCP, 0, 0];
        packet.extend(SERVER_ADDRESS.octets());
        packet.extend(to.octets());
        packet.extend([0x9c, 0x40, 0x0b, 0x48, 0, 0, 0, 1, 0, 0, 0, 2, 0x50, 0x18, 1, 0, 0, 0, 0, 0]);
        packet.extend(text);
        packet
    }

    fn addresses(packet: &[u8]) -> [Ipv4Addr; 2] {
        [12, 16].map(|at| Ipv4Addr::new(packet[at], packet[at + 1], packet[at + 2], packet[at + 3]))
    }

    #[test]
    fn redirected_packet_has_a_source_address_that_routes_back() {
        let mut there = packet(address(0, 2), b"odd");
        assert_eq!(redirect(&mut there), Some((0, 2)));
        let [initiator, acceptor] = addresses(&there);
        assert_eq!((initiator.to_string().as_str(), acceptor), ("198.19.1.3", SERVER_ADDRESS));
        let mut back = packet(initiator, b"");
        assert_eq!(redirect(&mut back), Some((2, 0)));
        assert_eq!(addresses(&back), [address(0, 2), SERVER_ADDRESS]);
        for packet in [there, back] {
            assert_eq!(checksum(&[&packet[..20]]), 0);
            let length = (packet.len() as u16 - 20).to_be_bytes();
            assert_eq!(checksum(&[&packet[12..20], &[0, TCP], &length, &packet[20..]]), 0);
        }
    }

    #[test]
    fn non_tcp_and_malformed_packets_are_dropped() {
        let mut ping = packet(address(0, 1), b"");
        ping[9] = 1;
        let mut six = packet(address(0, 1), b"");
        six[0] = 0x65;
        for mut other in [ping, six, packet(Ipv4Addr::new(198, 18, 0, 255), b""), vec![], vec![0x45; 30]] {
            assert_eq!(redirect(&mut other), None, "{other:?}");
        }
    }

    #[test]
    fn callback_address_in_a_packet_is_rewritten() {
        let mut handshake = packet(address(0, 2), b"\x00\x10198.18.0.1:20000 and so on");
        redirect(&mut handshake);
        assert_eq!(&handshake[40..], b"\x00\x10198.18.3.1:20000 and so on");
        assert_eq!(address(2, 0).to_string(), "198.18.3.1");
    }
}
