//! The parts of the emulated WAN that `proxy` and `packets` share: the delay and loss of its links, the event loop of
//! its thread, and the handle through which a region is partitioned.

use super::topology::{Jitter, Topology};
use anyhow::{Context, Result};
use loadgen_driver::engine::{Clock, Nanos, SECOND, Timer};
use loadgen_driver::random::Random;
use mio::{Events, Poll, Token, Waker};
use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;

pub const TIMER: Token = Token(usize::MAX);
pub const WAKER: Token = Token(usize::MAX - 1);
/// Minimum time until TCP retransmits; otherwise it is a round trip.
const MIN_RETRANSMIT_DELAY: Nanos = SECOND / 5;
/// Stands for "no region is partitioned".
const NO_PARTITION: usize = usize::MAX;

/// State through which a [`Network`] controls its thread. Each change is stored (Release) before the thread is woken,
/// and the thread loads it (Acquire) in every iteration. The atomics guard no other data.
#[derive(Debug)]
pub struct Control {
    /// Index of the partitioned region, or [`NO_PARTITION`].
    partitioned: AtomicUsize,
    stopped: AtomicBool,
    waker: Waker,
}

impl Control {
    pub fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Acquire)
    }

    /// Returns the region that is partitioned.
    pub fn partitioned_region(&self) -> Option<usize> {
        Some(self.partitioned.load(Ordering::Acquire)).filter(|region| *region != NO_PARTITION)
    }
}

/// Round-trip times, jitter and loss of the links between regions.
#[derive(Clone, Debug)]
pub struct LinkProperties {
    pub topology: Topology,
    pub jitter: Jitter,
    /// Share of the data that must be sent again.
    pub loss: f64,
}

impl LinkProperties {
    /// Draws the time that a packet takes from one region to another.
    pub fn draw_delay(&self, from: usize, to: usize, random: &mut Random) -> Nanos {
        let one_way = self.topology.round_trip(from, to) / 2;
        one_way + (random.unit() * self.jitter.max_delay(one_way) as f64) as Nanos
    }

    /// Draws whether a packet is lost.
    pub fn draw_loss(&self, random: &mut Random) -> bool {
        random.unit() < self.loss
    }

    /// Draws the time that data takes from one region to another, including a possible retransmission.
    pub fn draw_delivery_time(&self, from: usize, to: usize, random: &mut Random) -> Nanos {
        let delay = self.draw_delay(from, to, random);
        delay + if self.draw_loss(random) { self.topology.round_trip(from, to).max(MIN_RETRANSMIT_DELAY) } else { 0 }
    }
}

/// A running network. Dropping it ends its connections.
#[derive(Debug)]
pub struct Network {
    control: Arc<Control>,
    thread: Option<JoinHandle<Result<()>>>,
}

impl Network {
    /// Partitions a region: no data gets in or out. Connections stay open, as when a cable is cut.
    pub fn partition(&self, region: usize) -> Result<()> {
        self.control.partitioned.store(region, Ordering::Release);
        self.control.waker.wake().context("the emulated network")
    }

    /// Reconnects all regions. Data that was held arrives as if it had been sent now.
    pub fn heal(&self) -> Result<()> {
        self.partition(NO_PARTITION)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        self.control.stopped.store(true, Ordering::Release);
        let woken = self.control.waker.wake();
        // Joining a thread that was not woken could block forever. A panic has printed its message already.
        if let (Ok(()), Some(thread)) = (woken, self.thread.take())
            && let Ok(Err(error)) = thread.join()
        {
            eprintln!("loadgen: the emulated network failed: {error:#}");
        }
    }
}

/// Event loop of a network's thread, whether it carries bytes or packets.
pub struct EventLoop {
    pub poll: Poll,
    timer: Timer,
    pub clock: Clock,
    pub properties: LinkProperties,
    pub control: Arc<Control>,
    pub random: Random,
}

impl EventLoop {
    pub fn new(properties: LinkProperties, clock: Clock, seed: u64) -> Result<EventLoop> {
        let poll = Poll::new().context("epoll")?;
        let timer = Timer::new(poll.registry(), TIMER).context("timer")?;
        let waker = Waker::new(poll.registry(), WAKER).context("epoll")?;
        let control =
            Arc::new(Control { partitioned: AtomicUsize::new(NO_PARTITION), stopped: AtomicBool::new(false), waker });
        Ok(EventLoop { poll, timer, clock, properties, control, random: Random::new(seed) })
    }

    /// Starts the network's thread. `forward` must return when [`Control::is_stopped`] is true.
    pub fn start(self, forward: impl FnOnce(EventLoop) -> Result<()> + Send + 'static) -> Result<Network> {
        let control = Arc::clone(&self.control);
        let thread = std::thread::Builder::new().name("network".into()).spawn(move || forward(self));
        Ok(Network { control, thread: Some(thread.context("cannot start a thread")?) })
    }

    /// Waits for events or a command, until `wake_at` at the latest; `Nanos::MAX` sets no timer. After a signal there
    /// are no events.
    pub fn wait(&mut self, events: &mut Events, wake_at: Nanos) -> Result<()> {
        if wake_at != Nanos::MAX {
            self.timer.set(self.clock.now(), wake_at).context("timer")?;
        }
        match self.poll.poll(events, None) {
            Err(error) if error.kind() == ErrorKind::Interrupted => Ok(()),
            other => other.context("epoll"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::distance::topology::RoundTrips;

    #[test]
    fn lost_chunk_arrives_one_round_trip_later() {
        let topology = Topology::new(&RoundTrips::parse("300ms").unwrap(), None).unwrap();
        let properties = LinkProperties { topology, jitter: Jitter::parse("10%").unwrap(), loss: 0.1 };
        let mut random = Random::new(1);
        let delays: Vec<Nanos> =
            (0..10_000).map(|_| properties.draw_delivery_time(0, 1, &mut random) / 1_000_000).collect();
        let (lost, others): (Vec<Nanos>, Vec<Nanos>) = delays.iter().partition(|delay| **delay >= 450);
        assert!(lost.iter().all(|delay| *delay <= 465) && others.iter().all(|delay| (150..=165).contains(delay)));
        assert!((900..1_100).contains(&lost.len()), "seed 1: {} of 10,000", lost.len());
    }
}
