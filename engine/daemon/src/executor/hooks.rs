//! What the event loop calls in the features that are built on it. `start` supplies the implementations.
//!
//! In the other direction, the features query the event loop through [`Executors`].

use super::queries::{AdminCommand, Executors};
use super::{ServerContext, StartProgress};
use ringkeeper_core::ids::ServerId;
use ringkeeper_core::memory::{MemoryLimits, PressureReport};
use ringkeeper_core::peer::ConsoleMessage;
use ringkeeper_core::replica::{CopyReport, Input};
use ringkeeper_core::tree::Tree;
use ringkeeper_monitoring::{ClientLoad, Needs, ServerStatus, TakeoverMetrics};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// A source of transactions other than consensus: the ZooKeeper ensemble that is being taken over.
pub(crate) trait ExternalSource: Debug + Send + Sync {
    /// Starts copying, which lasts until this server takes part in consensus. `sessions` are those that the copy
    /// already has, or `None` if nothing is left to copy.
    fn start(self: Arc<Self>, executors: Executors, sessions: Option<BTreeSet<i64>>) -> io::Result<()>;

    /// Moves the copied transactions to the replica's inputs, before an iteration.
    fn deliver(&self, inputs: &mut Vec<Input>);

    /// Receives the replica's report after an iteration; `None` once this server takes part in consensus.
    fn report(&self, report: Option<CopyReport>, digest: Option<u64>);

    /// Returns true if this server's data does not come from the source, so it must not serve the source's clients.
    fn is_unused(&self) -> bool;

    /// Returns the metrics of the copy. `ensemble` is the ID of the ensemble that this server's data belongs to.
    fn metrics(&self, ensemble: u64) -> TakeoverMetrics;
}

/// Client ports that this server shares with another on its machine.
pub(crate) trait PortSharing: Debug + Send + Sync {
    /// Sets whether this server should listen on them. Called on every tick.
    fn set_should_listen(&self, should_listen: bool);
}

/// State of the link to another server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LinkState {
    Down,
    Up,
}

/// Monitoring messages that share the links between servers with consensus.
pub(crate) trait PeerReports: Debug + Send + Sync {
    /// Sets the current state of all links, by server.
    fn set_links(&self, links: BTreeMap<u8, LinkState>);

    /// Handles a message of another server.
    fn receive(&self, from: ServerId, kind: ConsoleMessage, json: &[u8]);

    /// Returns the next message for a single server.
    fn next_outgoing(&self) -> Option<(ServerId, Vec<u8>)>;

    /// Returns the newest report for all other servers and its number, unless that equals `sent`, the number of the
    /// last report that was sent.
    fn unsent_report(&self, sent: u64) -> Option<(u64, Arc<[u8]>)>;

    /// Sends this server's newest report again if its memory pressure has changed. A fast leak cannot wait for the next.
    fn update_memory(&self, memory: &MemoryLimits);

    /// Returns the servers whose current reports show memory pressure.
    fn servers_under_pressure(&self) -> Vec<PressureReport>;

    /// Returns the client addresses that have used most of this server's time recently, in descending order.
    fn busiest_clients(&self) -> Vec<ClientLoad>;
}

/// The parts of four-letter words that take too long for an executor.
pub(crate) trait Monitoring: Debug + Send + Sync {
    /// Runs the command, and collects the status with its listings. Blocks, so no executor may call it. Returns `None`
    /// if an executor does not respond in time.
    fn collect(&self, context: &ServerContext, executors: &Executors, request: StatusRequest) -> Option<ServerStatus>;

    /// Returns true if an anonymous client may find and read the znode. Does not block.
    fn is_public(&self, context: &ServerContext, tree: &Tree, path: &str) -> bool;

    /// Starts to transfer the leadership to the first of these servers that can lead. Does not block.
    fn transfer_leadership(&self, successors: Vec<ServerId>, progress: &Arc<StartProgress>);
}

/// Parameters of [`Monitoring::collect`].
pub(crate) struct StatusRequest {
    pub(crate) needs: Needs,
    pub(crate) command: Option<AdminCommand>,
    /// True to list all paths; otherwise only those that an anonymous client may read.
    pub(crate) bypasses_acls: bool,
    /// Timeout for each response of an executor.
    pub(crate) timeout: Duration,
}
