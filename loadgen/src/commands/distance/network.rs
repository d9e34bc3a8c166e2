//! The thread that runs an emulated WAN, for both `proxy` and `packets`. A [`Network`] is its handle.

use super::link::LinkProperties;
use anyhow::{Context, Result};
use loadgen_driver::engine::{Clock, Nanos, Timer};
use loadgen_driver::random::Random;
use mio::{Events, Poll, Token, Waker};
use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;

pub const TIMER: Token = Token(usize::MAX);
pub const WAKER: Token = Token(usize::MAX - 1);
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

/// A running network. Dropping it stops the forwarding.
#[derive(Debug)]
pub struct Network {
    control: Arc<Control>,
    thread: Option<JoinHandle<()>>,
}

impl Network {
    /// Partitions a region: its server can exchange no data with the others, but its clients still reach it.
    /// Connections stay open, as when a cable is cut. With `--packets`, packets that are already in transit still
    /// arrive.
    pub fn partition(&self, region: usize) -> Result<()> {
        self.control.partitioned.store(region, Ordering::Release);
        self.control.waker.wake().context("cannot wake the thread of the emulated network")
    }

    /// Reconnects all regions. The proxy delivers the data that it held as if it had been sent now. With `--packets`
    /// that data was dropped, and arrives when TCP retransmits it.
    pub fn heal(&self) -> Result<()> {
        self.partition(NO_PARTITION)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        self.control.stopped.store(true, Ordering::Release);
        if let Err(error) = self.control.waker.wake() {
            // Joining a thread that was not woken could block forever.
            eprintln!("loadgen: cannot stop the emulated network: {error}");
        } else if let Some(thread) = self.thread.take() {
            // A panic has printed its message already.
            let _ = thread.join();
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
        let poll = Poll::new().context("cannot create an epoll instance")?;
        let timer = Timer::new(poll.registry(), TIMER).context("cannot create a timer")?;
        let waker = Waker::new(poll.registry(), WAKER).context("cannot create an eventfd")?;
        let control =
            Arc::new(Control { partitioned: AtomicUsize::new(NO_PARTITION), stopped: AtomicBool::new(false), waker });
        Ok(EventLoop { poll, timer, clock, properties, control, random: Random::new(seed) })
    }

    /// Starts the network's thread. `forward` must return when [`Control::is_stopped`] is true. If it fails, the
    /// thread prints the error and exits.
    pub fn start(self, forward: impl FnOnce(EventLoop) -> Result<()> + Send + 'static) -> Result<Network> {
        let control = Arc::clone(&self.control);
        let thread = std::thread::Builder::new().name("network".into()).spawn(move || {
            if let Err(error) = forward(self) {
                eprintln!("loadgen: the emulated network failed: {error:#}");
            }
        });
        Ok(Network { control, thread: Some(thread.context("cannot start a thread")?) })
    }

    /// Waits for events or a command, until `wake_at` at the latest; `Nanos::MAX` sets no timer. After a signal there
    /// are no events.
    pub fn wait(&mut self, events: &mut Events, wake_at: Nanos) -> Result<()> {
        if wake_at != Nanos::MAX {
            self.timer.set(self.clock.now(), wake_at).context("cannot set the timer")?;
        }
        match self.poll.poll(events, None) {
            Err(error) if error.kind() == ErrorKind::Interrupted => Ok(()),
            other => other.context("cannot wait for epoll events"),
        }
    }
}
