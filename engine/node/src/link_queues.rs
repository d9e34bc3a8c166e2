//! The queues between the replica's executor and that of the links: commands go to the links, and inputs come back.

use crate::queues::Queues;
use crossbeam::queue::SegQueue;
use ringkeeper_core::ids::ServerId;
use ringkeeper_core::membership::Membership;
use ringkeeper_core::replica::Input;
use ringkeeper_core::voters::ServerSet;
use ringkeeper_core::zab::Message;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

/// The links stop reading when the replica has this many received bytes waiting.
pub(crate) const CONGESTED_BYTES: usize = 8 << 20;

/// A call of the replica to its links.
pub(crate) enum Command {
    /// A command for one link, identified by its peer and its number in [`LinkNumbers`].
    Link(ServerId, u64, LinkCommand),
    SetMembers(Box<Membership>),
    UseConfiguredMembers,
    StopDialling(ServerSet),
    SetIdleExempt(ServerSet),
    RecordAddresses,
    MarkAsMember,
}

pub(crate) enum LinkCommand {
    Send(Message),
    Unlink,
    Reject,
}

/// The queues between the two executors.
pub struct LinkQueues {
    pub(crate) commands: SegQueue<Vec<Command>>,
    /// Batches of inputs for the replica, each with its size in bytes.
    pub(crate) inputs: SegQueue<(Vec<Input>, usize)>,
    /// Total size of `inputs`. It only steers backpressure, so relaxed accesses suffice.
    pub(crate) input_bytes: AtomicUsize,
    /// The last result of [`crate::PeerLinks::link_errors`].
    pub(crate) link_errors: Mutex<Vec<String>>,
    /// The last result of [`crate::PeerLinks::clock_correction_ms`].
    pub(crate) clock_correction: AtomicI64,
    pub(crate) executors: Arc<Queues>,
}

impl LinkQueues {
    /// Creates the queues. `wake_links` makes the links' executor run [`crate::LinkLoop::iterate`].
    pub fn new(executors: Arc<Queues>, wake_links: impl Fn() + Send + Sync + 'static) -> Arc<LinkQueues> {
        assert!(executors.links_waker.set(Box::new(wake_links)).is_ok(), "a server has one executor for its links");
        Arc::new(LinkQueues {
            commands: SegQueue::new(),
            inputs: SegQueue::new(),
            input_bytes: AtomicUsize::new(0),
            link_errors: Mutex::default(),
            clock_correction: AtomicI64::new(0),
            executors,
        })
    }

    /// Returns true if the replica is so far behind that the links should not be read.
    pub fn is_congested(&self) -> bool {
        self.input_bytes.load(Ordering::Relaxed) >= CONGESTED_BYTES
    }
}

/// Numbers the links to each peer. Both executors count the same inputs, and so agree.
#[derive(Default)]
pub(crate) struct LinkNumbers(BTreeMap<ServerId, u64>);

impl LinkNumbers {
    pub(crate) fn observe(&mut self, input: &Input) {
        if let Input::LinkUp(peer, _) = input {
            *self.0.entry(*peer).or_default() += 1;
        }
    }

    /// Returns the number of links to the peer that have come up so far, which identifies the latest.
    pub(crate) fn current(&self, peer: ServerId) -> u64 {
        self.0.get(&peer).copied().unwrap_or(0)
    }
}
