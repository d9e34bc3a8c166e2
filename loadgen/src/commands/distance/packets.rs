//! Simulated network that delays IP packets. The kernel's TCP works as over a real distance: it has a congestion window, and sends
//! again what was lost.
//!
//! All servers are in a network namespace of this process and share one address there. Each of them reaches each other one at an
//! address that leads to a TUN device. The network's thread reads the packets from this device, and returns them in time, with
//! addresses at which the receiver can answer.

use super::network::{Carrier, LinkProperties, Network};
use anyhow::{Context, Result, bail};
use loadgen_driver::engine::{Clock, Nanos};
use mio::unix::SourceFd;
use mio::{Events, Interest, Token};
use std::collections::VecDeque;
use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind, Read, Write};
use std::net::Ipv4Addr;
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::process::{Command, Stdio};

const DEVICE: &str = "places";
/// Address of all servers, in the range that is reserved for benchmarks.
pub const OWN: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 1);
/// Second byte of addresses that servers connect to, and of those that they answer to.
const CALLS: u8 = 18;
const ANSWERS: u8 = 19;
/// Packets that wait in the device: a burst must not exceed them.
const QUEUE: &str = "10000";
const TCP: u8 = 6;
const TCP_HEADER: usize = 20;
const LARGEST: usize = 1 << 16;

/// Returns the address at which a server reaches another one.
pub fn address(from: usize, to: usize) -> Ipv4Addr {
    Ipv4Addr::new(198, CALLS, number(from), number(to))
}

fn number(region: usize) -> u8 {
    u8::try_from(region + 1).expect("at most nine regions are supported")
}

/// The device to which all packets between servers go.
#[derive(Debug)]
pub struct Device(File);

impl Device {
    /// Moves this thread, and so all processes and threads that it starts from now on, to a new network namespace with a device.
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
        let address = format!("{OWN}/15");
        ip(&["link", "set", "lo", "up"])?;
        ip(&["address", "add", &address, "dev", DEVICE])?;
        ip(&["link", "set", DEVICE, "txqueuelen", QUEUE, "up"])?;
        Ok(Device(file))
    }

    /// Starts to carry packets.
    pub fn carry(self, properties: LinkProperties, clock: Clock, seed: u64) -> Result<Network> {
        let (regions, device) = (properties.topology.regions.len(), self.0);
        let carrier = Carrier::new(properties, clock, seed)?;
        let registry = carrier.poll.registry();
        registry.register(&mut SourceFd(&device.as_raw_fd()), Token(0), Interest::READABLE).context("epoll")?;
        let lanes = Lanes { regions, queues: vec![VecDeque::new(); regions * regions] };
        carrier.start(|carrier| Forwarder { carrier, device, lanes }.carry())
    }
}

/// Makes the device of this open file.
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
    let ran = Command::new("ip").args(arguments).stdin(Stdio::null()).output();
    let ran = ran.context("--packets needs the ip command (package iproute2)")?;
    if !ran.status.success() {
        bail!("ip {}: {}", arguments.join(" "), String::from_utf8_lossy(&ran.stderr).trim());
    }
    Ok(())
}

/// Packets in transit between each two regions, with their arrival times.
struct Lanes {
    regions: usize,
    queues: Vec<VecDeque<(Nanos, Vec<u8>)>>,
}

impl Lanes {
    /// Queues a packet. It does not overtake earlier ones.
    fn send(&mut self, (from, to): (usize, usize), arrival: Nanos, packet: &[u8]) {
        let queue = &mut self.queues[from * self.regions + to];
        let latest = queue.back().map_or(0, |(latest, _)| *latest);
        queue.push_back((arrival.max(latest), packet.to_vec()));
    }

    /// Removes and returns a packet that has arrived.
    fn arrived(&mut self, now: Nanos) -> Option<Vec<u8>> {
        let queue = self.queues.iter_mut().find(|queue| queue.front().is_some_and(|(arrival, _)| *arrival <= now))?;
        queue.pop_front().map(|(_, packet)| packet)
    }

    /// Returns the time of the next arrival; `Nanos::MAX` if there is none.
    fn next(&self) -> Nanos {
        self.queues.iter().filter_map(|queue| queue.front()).map(|(arrival, _)| *arrival).min().unwrap_or(Nanos::MAX)
    }
}

/// State of the network's thread.
struct Forwarder {
    carrier: Carrier,
    device: File,
    lanes: Lanes,
}

impl Forwarder {
    fn carry(&mut self) -> Result<()> {
        let (mut events, mut packet) = (Events::with_capacity(8), vec![0; LARGEST]);
        while !self.carrier.commands.has_ended() {
            self.take(&mut packet).context("read from the TUN device")?;
            while let Some(packet) = self.lanes.arrived(self.carrier.clock.now()) {
                self.device.write_all(&packet).context("write to the TUN device")?;
            }
            self.carrier.wait(&mut events, self.lanes.next())?;
        }
        Ok(())
    }

    /// Reads the packets that servers have sent. Those of a region that is cut off are lost, and some others.
    fn take(&mut self, packet: &mut [u8]) -> io::Result<()> {
        let Carrier { clock, properties, commands, random, .. } = &mut self.carrier;
        let cut_off = commands.cut_off();
        loop {
            let length = match self.device.read(packet) {
                Ok(length) => length,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) => return Err(error),
            };
            let packet = &mut packet[..length];
            let Some((from, to)) = redirect(packet) else { continue };
            let is_cut_off = cut_off.is_some_and(|region| [from, to].contains(&region));
            if !is_cut_off && !properties.loses(random) {
                let arrival = clock.now() + properties.route(from, to, random);
                self.lanes.send((from, to), arrival, packet);
            }
        }
    }
}

/// Addresses a packet to the server that it is meant for, and gives it a sender's address that leads back. Returns the
/// two regions; `None` if the packet is not TCP between servers.
fn redirect(packet: &mut [u8]) -> Option<(usize, usize)> {
    let header = usize::from(packet.first()? & 15) * 4;
    if packet[0] >> 4 != 4 || packet.len() < header + TCP_HEADER || packet[9] != TCP {
        return None;
    }
    let [198, kind @ (CALLS | ANSWERS), caller @ 1..=9, called @ 1..=9] = packet[16..20] else { return None };
    packet[12..16].copy_from_slice(&[198, CALLS + ANSWERS - kind, caller, called]);
    packet[16..20].copy_from_slice(&OWN.octets());
    let (caller, called) = (usize::from(caller) - 1, usize::from(called) - 1);
    let (from, to) = if kind == CALLS { (caller, called) } else { (called, caller) };
    announce(&mut packet[header..], from, to);
    packet[10..12].fill(0);
    let sum = checksum(&[&packet[..header]]);
    packet[10..12].copy_from_slice(&sum.to_be_bytes());
    packet[header + 16..header + 18].fill(0);
    let length = u16::try_from(packet.len() - header).ok()?.to_be_bytes();
    let sum = checksum(&[&packet[12..20], &[0, TCP], &length, &packet[header..]]);
    packet[header + 16..header + 18].copy_from_slice(&sum.to_be_bytes());
    Some((from, to))
}

/// Replaces the address that a server announces for itself by the one at which the other server reaches it: ZooKeeper's servers are
/// called back there when they begin an election. All addresses have the same length.
fn announce(segment: &mut [u8], from: usize, to: usize) {
    let (told, meant) = (format!("{OWN}:"), format!("{}:", address(to, from)));
    if let Some(at) = segment.windows(told.len()).position(|part| part == told.as_bytes()) {
        segment[at..at + told.len()].copy_from_slice(meant.as_bytes());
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
        let length = u16::try_from(20 + TCP_HEADER + text.len()).unwrap().to_be_bytes();
        let mut packet = vec![0x45, 0, length[0], length[1], 0, 0, 0x40, 0, 64, TCP, 0, 0];
        packet.extend(OWN.octets());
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
        let [caller, called] = addresses(&there);
        assert_eq!((caller.to_string().as_str(), called), ("198.19.1.3", OWN));
        let mut back = packet(caller, b"");
        assert_eq!(redirect(&mut back), Some((2, 0)));
        assert_eq!(addresses(&back), [address(0, 2), OWN]);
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
        let mut greeting = packet(address(0, 2), b"\x00\x10198.18.0.1:20000 and so on");
        redirect(&mut greeting);
        assert_eq!(&greeting[40..], b"\x00\x10198.18.3.1:20000 and so on");
        assert_eq!(address(2, 0).to_string(), "198.18.3.1");
    }

    #[test]
    fn packets_keep_their_order_per_direction() {
        let mut lanes = Lanes { regions: 2, queues: vec![VecDeque::new(); 4] };
        lanes.send((0, 1), 100, b"first");
        lanes.send((0, 1), 50, b"second");
        lanes.send((1, 0), 80, b"other way");
        assert_eq!((lanes.next(), lanes.arrived(79)), (80, None));
        assert_eq!(lanes.arrived(80).unwrap(), b"other way");
        assert_eq!(lanes.next(), 100);
        assert_eq!([lanes.arrived(100).unwrap(), lanes.arrived(100).unwrap()], [b"first".to_vec(), b"second".to_vec()]);
        assert_eq!(lanes.next(), Nanos::MAX);
    }
}
