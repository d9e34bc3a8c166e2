//! Simulated network that delays IP packets. The kernel's TCP works as over a real distance: it has a congestion
//! window, and sends again what was lost.
//!
//! All servers are in a network namespace of this process and share one address there. Each of them reaches each other
//! one at an address that leads to a TUN device. The network's thread reads the packets from this device, and returns
//! them after their delay, with a source address to which the receiver can reply.

use super::network::{EventLoop, LinkProperties, Network};
use anyhow::{Context, Result, bail};
use loadgen_driver::engine::{Clock, Nanos};
use mio::unix::SourceFd;
use mio::{Events, Interest, Token};
use std::collections::VecDeque;
use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind, Read, Write};
use std::net::Ipv4Addr;
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::process::{Command, Stdio};

const DEVICE: &str = "places";
/// Address of all servers, in the range that is reserved for benchmarks.
pub const SERVER_ADDRESS: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 1);
/// Second octet of the addresses that servers connect to, and of those to which the return traffic goes.
const OUTBOUND_OCTET: u8 = 18;
const RETURN_OCTET: u8 = 19;
/// Length of the device's queue in packets. A longer burst would lose packets.
const DEVICE_QUEUE_LEN: &str = "10000";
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
const MAX_PACKET_BYTES: usize = 1 << 16;

/// Returns the address at which a server reaches another one.
pub fn address(from: usize, to: usize) -> Ipv4Addr {
    Ipv4Addr::new(198, OUTBOUND_OCTET, region_octet(from), region_octet(to))
}

fn region_octet(region: usize) -> u8 {
    u8::try_from(region + 1).expect("at most nine regions are supported")
}

/// The device to which all packets between servers go.
#[derive(Debug)]
pub struct Device(File);

impl Device {
    /// Moves this thread, and so all processes and threads that it starts from now on, to a new network namespace with
    /// a device.
    pub fn open() -> Result<Device> {
        // SAFETY: no pointers are passed.
        if unsafe { libc::unshare(libc::CLONE_NEWNET) } != 0 {
            let error = io::Error::last_os_error();
            bail!(
                "--packets needs a network namespace: {error}; run it as root, or after `unshare --map-root-user --net`"
            );
        }
        let options = OpenOptions::new().read(true).write(true).custom_flags(libc::O_NONBLOCK).open("/dev/net/tun");
        let file = options.context("--packets needs /dev/net/tun")?;
        attach(&file).context("--packets needs a TUN device")?;
        let address = format!("{SERVER_ADDRESS}/15");
        ip(&["link", "set", "lo", "up"])?;
        ip(&["address", "add", &address, "dev", DEVICE])?;
        ip(&["link", "set", DEVICE, "txqueuelen", DEVICE_QUEUE_LEN, "up"])?;
        Ok(Device(file))
    }

    /// Starts to carry packets.
    pub fn forward(self, properties: LinkProperties, clock: Clock, seed: u64) -> Result<Network> {
        let regions = properties.topology.regions.len();
        let device = self.0;
        let event_loop = EventLoop::new(properties, clock, seed)?;
        let registry = event_loop.poll.registry();
        registry.register(&mut SourceFd(&device.as_raw_fd()), Token(0), Interest::READABLE).context("epoll")?;
        let in_transit = DelayQueues { regions, queues: vec![VecDeque::new(); regions * regions] };
        event_loop.start(|event_loop| Forwarder { event_loop, device, in_transit }.forward())
    }
}

/// Creates the TUN device, and attaches it to an open `/dev/net/tun`.
fn attach(file: &File) -> io::Result<()> {
    // SAFETY: zeros are valid for this structure.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    for (to, from) in request.ifr_name.iter_mut().zip(DEVICE.bytes()) {
        *to = from as libc::c_char;
    }
    request.ifr_ifru.ifru_flags = (libc::IFF_TUN | libc::IFF_NO_PI) as libc::c_short;
    // SAFETY: the descriptor is open, and the request is one that this call takes.
    if unsafe { libc::ioctl(file.as_raw_fd(), libc::TUNSETIFF as _, &raw mut request) } != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(())
}

fn ip(arguments: &[&str]) -> Result<()> {
    let output = Command::new("ip").args(arguments).stdin(Stdio::null()).output();
    let output = output.context("--packets needs the ip command (package iproute2)")?;
    if !output.status.success() {
        bail!("ip {}: {}", arguments.join(" "), String::from_utf8_lossy(&output.stderr).trim());
    }
    Ok(())
}

/// Packets in transit between each two regions, with their arrival times.
struct DelayQueues {
    regions: usize,
    /// A queue for each direction, at the index `from * regions + to`.
    queues: Vec<VecDeque<(Nanos, Vec<u8>)>>,
}

impl DelayQueues {
    /// Queues a packet. It does not overtake earlier ones.
    fn send(&mut self, (from, to): (usize, usize), arrival: Nanos, packet: &[u8]) {
        let queue = &mut self.queues[from * self.regions + to];
        let latest = queue.back().map_or(0, |(latest, _)| *latest);
        queue.push_back((arrival.max(latest), packet.to_vec()));
    }

    /// Removes and returns a packet that has arrived.
    fn pop_arrived(&mut self, now: Nanos) -> Option<Vec<u8>> {
        let queue = self.queues.iter_mut().find(|queue| queue.front().is_some_and(|(arrival, _)| *arrival <= now))?;
        queue.pop_front().map(|(_, packet)| packet)
    }

    /// Returns the time of the next arrival; `Nanos::MAX` if there is none.
    fn next_arrival(&self) -> Nanos {
        self.queues.iter().filter_map(|queue| queue.front()).map(|(arrival, _)| *arrival).min().unwrap_or(Nanos::MAX)
    }
}

/// State of the network's thread.
struct Forwarder {
    event_loop: EventLoop,
    device: File,
    in_transit: DelayQueues,
}

impl Forwarder {
    fn forward(&mut self) -> Result<()> {
        let (mut events, mut packet) = (Events::with_capacity(8), vec![0; MAX_PACKET_BYTES]);
        while !self.event_loop.control.is_stopped() {
            self.read_packets(&mut packet).context("read from the TUN device")?;
            while let Some(packet) = self.in_transit.pop_arrived(self.event_loop.clock.now()) {
                self.device.write_all(&packet).context("write to the TUN device")?;
            }
            self.event_loop.wait(&mut events, self.in_transit.next_arrival())?;
        }
        Ok(())
    }

    /// Reads and queues the packets that servers have sent. Drops those of a partitioned region, and others at the loss
    /// rate.
    fn read_packets(&mut self, packet: &mut [u8]) -> io::Result<()> {
        let EventLoop { clock, properties, control, random, .. } = &mut self.event_loop;
        let partitioned = control.partitioned_region();
        loop {
            let length = match self.device.read(packet) {
                Ok(length) => length,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) => return Err(error),
            };
            let packet = &mut packet[..length];
            let Some((from, to)) = redirect(packet) else { continue };
            let is_partitioned = partitioned.is_some_and(|region| [from, to].contains(&region));
            if !is_partitioned && !properties.draw_loss(random) {
                let arrival = clock.now() + properties.draw_delay(from, to, random);
                self.in_transit.send((from, to), arrival, packet);
            }
        }
    }
}

/// Addresses a packet to the server that it is meant for, and gives it a sender's address that leads back. Returns the
/// two regions; `None` if the packet is not TCP between servers.
fn redirect(packet: &mut [u8]) -> Option<(usize, usize)> {
    // The first byte has the IP version, and the length of the header in units of four bytes.
    let ip_header_len = usize::from(packet.first()? & 15) * 4;
    if packet[0] >> 4 != 4 || packet.len() < ip_header_len + TCP_HEADER_BYTES || packet[IP_PROTOCOL] != TCP {
        return None;
    }
    let [198, direction @ (OUTBOUND_OCTET | RETURN_OCTET), initiator @ 1..=9, acceptor @ 1..=9] =
        packet[IP_DESTINATION]
    else {
        return None;
    };
    let reverse = if direction == OUTBOUND_OCTET { RETURN_OCTET } else { OUTBOUND_OCTET };
    packet[IP_SOURCE].copy_from_slice(&[198, reverse, initiator, acceptor]);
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

    #[test]
    fn packets_keep_their_order_per_direction() {
        let mut in_transit = DelayQueues { regions: 2, queues: vec![VecDeque::new(); 4] };
        in_transit.send((0, 1), 100, b"first");
        in_transit.send((0, 1), 50, b"second");
        in_transit.send((1, 0), 80, b"other way");
        assert_eq!((in_transit.next_arrival(), in_transit.pop_arrived(79)), (80, None));
        assert_eq!(in_transit.pop_arrived(80).unwrap(), b"other way");
        assert_eq!(in_transit.next_arrival(), 100);
        assert_eq!(
            [in_transit.pop_arrived(100).unwrap(), in_transit.pop_arrived(100).unwrap()],
            [b"first".to_vec(), b"second".to_vec()]
        );
        assert_eq!(in_transit.next_arrival(), Nanos::MAX);
    }
}
