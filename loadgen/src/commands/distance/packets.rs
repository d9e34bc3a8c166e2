//! Emulates a WAN by delaying IP packets, so that the kernel's congestion control and retransmission take effect.
//!
//! All servers are in a network namespace of this process and share one address there. Each of them reaches each other
//! one at an address that leads to a TUN device. The network's thread reads the packets from this device, and returns
//! them after their delay, with a source address to which the receiver can reply.

use super::link::LinkProperties;
use super::nat::redirect;
use super::network::{EventLoop, Network};
use anyhow::{Context, Result};
use loadgen_driver::engine::{Clock, Nanos};
use mio::unix::SourceFd;
use mio::{Events, Interest, Token};
use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::AsRawFd;

const MAX_PACKET_BYTES: usize = 1 << 16;

/// Starts the thread that forwards the packets of the TUN `device`.
pub fn start(device: File, properties: LinkProperties, clock: Clock, seed: u64) -> Result<Network> {
    let regions = properties.topology.regions.len();
    let event_loop = EventLoop::new(properties, clock, seed)?;
    let registry = event_loop.poll.registry();
    registry
        .register(&mut SourceFd(&device.as_raw_fd()), Token(0), Interest::READABLE)
        .context("cannot register the TUN device with epoll")?;
    let in_transit = DelayQueues { regions, queues: vec![VecDeque::new(); regions * regions] };
    event_loop.start(|event_loop| Forwarder { event_loop, device, in_transit }.forward())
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
            // An address can name a region that this topology does not have.
            if from.max(to) >= self.in_transit.regions {
                continue;
            }
            let is_partitioned = partitioned.is_some_and(|region| [from, to].contains(&region));
            if !is_partitioned && !properties.draw_loss(random) {
                let arrival = clock.now() + properties.draw_delay(from, to, random);
                self.in_transit.send((from, to), arrival, packet);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
