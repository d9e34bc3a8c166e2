//! A server's status, grouped by subject.

use super::{
    ClientLoad, Connection, Deadlines, Descriptors, Directories, Latency, LeaderChangeTimes, Measurements, Members,
    Mode, SlowEntry, WatchCounts, Watches,
};
use ringkeeper_config::Durability;
use ringkeeper_config::Settings;
use ringkeeper_core::frontend::{HotPaths, NamespaceRequests, ResponseSize};
use ringkeeper_core::ids::{Epoch, ServerId, SessionId, Zxid};
use ringkeeper_core::jute::clickhouse::Features;
use ringkeeper_core::progress::Progress;
use ringkeeper_core::text::{Cause, NotServing};
use ringkeeper_core::tree::{NamespaceQuota, Usage};
use ringkeeper_core::zab::RoleChange;
use ringkeeper_event_loop::{DiskUse, Learner};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

/// The status of a running server. Its parts are collected separately, so they may be from different moments.
#[derive(Debug, Clone, Default)]
pub struct ServerStatus {
    /// True if the server takes requests: it leads, or it follows and is up to date.
    pub serving: bool,
    /// True if the server is `serving`, or in read-only mode. Only then do four-letter words show its status.
    pub serves_reads: bool,
    /// True once the ensemble has stopped serving, because its data was handed back to ZooKeeper.
    pub has_ended: bool,
    pub mode: Mode,
    /// Warnings for operators about the server's health, such as a full disk.
    pub warnings: Vec<String>,
    /// What needs attention, but leaves the server healthy, such as a certificate that expires soon.
    pub notes: Vec<String>,
    pub consensus: ConsensusStatus,
    pub storage: StorageStatus,
    pub tree: TreeStatus,
    pub clients: ClientsStatus,
    pub listings: Listings,
    pub process: ProcessStatus,
    /// Further lines of mntr, in this order, without the prefix `zk_`. A metric with ZooKeeper's meaning has
    /// ZooKeeper's name.
    pub metrics: Vec<(String, i64)>,
    /// Measurements for monitoring.
    pub measures: Box<Measurements>,
    /// The effective configuration.
    pub settings: Arc<Settings>,
}

impl ServerStatus {
    /// Returns the reason why the server does not serve, if it is known, as the text of a [`NotServing`].
    pub fn why_not_serving(&self) -> Option<String> {
        let reason = self.consensus.why_no_leader.as_str();
        if self.consensus.has_diverged && !reason.is_empty() {
            Some(NotServing::Diverged(reason).to_string())
        } else if !self.storage.log_room {
            Some(NotServing::DiskFull.to_string())
        } else if reason.is_empty() {
            None
        } else if self.consensus.is_catching_up {
            Some(NotServing::CatchingUp(reason).to_string())
        } else {
            Some(NotServing::NoLeader(Cause::Other(&reason.replace('\n', " "))).to_string())
        }
    }

    /// Returns true if `id` is a member of the ensemble. With dynamic reconfiguration, non-members may follow, too.
    /// Always true on a standalone server.
    pub fn is_member(&self, id: ServerId) -> bool {
        self.consensus.members.as_ref().is_none_or(|members| members.get(id.0).is_some())
    }

    /// Returns the number of nodes as ZooKeeper counts them: its table holds the root twice, as "" and as "/".
    pub fn zookeeper_node_count(&self) -> u64 {
        self.tree.node_count + 1
    }
}

/// The server's role and peers in its ensemble.
#[derive(Debug, Clone, Default)]
pub struct ConsensusStatus {
    /// ID of the ensemble that the server's data belongs to; 0 for none.
    pub ensemble_id: u64,
    /// ID of this server; 0 without an ensemble.
    pub server_id: u8,
    /// Members of the ensemble; `None` for a standalone server.
    pub members: Option<Members>,
    /// Role in the consensus protocol.
    pub role: Option<RoleChange>,
    /// Server that sends this one the transactions, if it follows.
    pub source: Option<ServerId>,
    /// Established epoch, or the last one known.
    pub epoch: Epoch,
    /// Reason why there is no leader; empty while the server is serving.
    pub why_no_leader: String,
    /// True if the server is getting its leader's data; `why_no_leader` then says how far it is.
    pub is_catching_up: bool,
    /// True if the server does not serve because its data differs from another server's.
    pub has_diverged: bool,
    /// Progress of the snapshots that the server sends, receives or loads.
    pub progress: Vec<Progress>,
    /// Milliseconds since the server took on its role.
    pub role_duration_ms: u64,
    /// Last change of leaders; `None` for a standalone server, or while a change is incomplete.
    pub leader_change: Option<LeaderChangeTimes>,
    /// Servers that follow this one.
    pub learners: Vec<Learner>,
    /// Sizes of the transactions that this server has applied as the leader.
    pub proposal_size: ResponseSize,
    /// True if the ensemble writes only formats that the previous release reads.
    pub is_upgrade_pending: bool,
    /// True if session passwords are ZooKeeper's, so that the rollback of a takeover keeps the sessions.
    pub is_takeover_pending: bool,
}

/// The transaction log and the snapshots.
#[derive(Debug, Clone, Default)]
pub struct StorageStatus {
    /// True if the log takes writes; false while the disk is full, or has no space for the leader's snapshot that this
    /// server needs.
    pub log_room: bool,
    /// The value of `log.durability`.
    pub durability: Durability,
    /// Zxid through which the log is durable.
    pub logged: Zxid,
    /// Zxid after which the log on disk begins.
    pub log_base: Zxid,
    /// Zxid of the newest snapshot on disk.
    pub newest_snapshot: Option<Zxid>,
    pub snapshot_failures: u64,
    /// File systems of the log and of the snapshots, in this order.
    pub disks: [Option<DiskUse>; 2],
    pub directories: Directories,
}

impl StorageStatus {
    /// Returns the file system of `dataLogDir`; `None` if it was not measured.
    pub fn log_disk(&self) -> Option<DiskUse> {
        let [log, _] = self.disks;
        log
    }

    /// Returns the file system of `dataDir`; `None` if it was not measured.
    pub fn data_disk(&self) -> Option<DiskUse> {
        let [_, data] = self.disks;
        data
    }
}

/// The data tree.
#[derive(Debug, Clone, Default)]
pub struct TreeStatus {
    /// Zxid of the last transaction in the tree.
    pub zxid: Zxid,
    /// Nodes in the tree. The root counts once.
    pub node_count: u64,
    pub ephemeral_count: u64,
    /// Bytes of paths and data.
    pub data_size: u64,
    /// Quotas, grouped by child of the root.
    pub quotas: BTreeMap<String, NamespaceQuota>,
    /// The largest namespaces that the caller may read, the largest first; `None` unless they were requested.
    pub namespaces: Option<Vec<Namespace>>,
    /// Paths and counters of the parents that have used the most sequence numbers, the highest first.
    pub highest_sequences: Vec<(String, u32)>,
    /// Digests of the tree with their zxids, for the `hash` command. The daemon reports only the current one.
    pub digests: Vec<(Zxid, u64)>,
}

/// The znodes below a top-level znode, or the top-level znodes themselves if the path is `/`.
#[derive(Debug, Clone)]
pub struct Namespace {
    pub path: String,
    pub usage: Usage,
    pub requests: NamespaceRequests,
}

/// Client ports, and totals of connections, sessions and requests.
#[derive(Debug, Clone, Default)]
pub struct ClientsStatus {
    /// Port that the server listens on, even if the configured one is 0; `None` if all clients use TLS.
    pub client_port: Option<u16>,
    /// Port for clients with TLS, if there is one.
    pub secure_client_port: Option<u16>,
    /// Extensions of the protocol that clients may use.
    pub features: Features,
    /// Open client connections, including the one that sent the query.
    pub alive_connections: u64,
    /// Sessions known to the ensemble.
    pub global_sessions: u64,
    /// Sessions known to this server only.
    pub local_sessions: u64,
    pub watch_count: u64,
    /// Packets from clients since start or the last reset.
    pub received: u64,
    /// Packets to clients since start or the last reset.
    pub sent: u64,
    /// Requests that await a response.
    pub outstanding: u64,
    /// Latency of all requests since the start or the last reset.
    pub latency: Latency,
    pub response_size: ResponseSize,
    /// Number of failed authentications.
    pub auth_failed: u64,
    /// Samples of the most requested paths.
    pub hot: HotPaths,
    /// The last slow requests, oldest first.
    pub slow: Vec<SlowEntry>,
    /// Client addresses that have used most server time recently, in descending order.
    pub busiest_clients: Vec<ClientLoad>,
}

/// The parts whose size depends on the clients. They are empty unless [`Needs`](super::Needs) names them.
#[derive(Debug, Clone, Default)]
pub struct Listings {
    pub connections: Vec<Connection>,
    /// Connections by the time at which they are closed if nothing arrives, soonest first.
    pub connection_deadlines: Deadlines<(SocketAddr, SessionId)>,
    pub watches: Watches,
    /// Counts of the watches; `None` if they must be computed from `watches`.
    pub watch_counts: Option<WatchCounts>,
    /// Sessions by expiry time, soonest first.
    pub sessions: Deadlines<SessionId>,
    /// Sessions that only this server knows, by expiry time; `None` if the server opens none.
    pub local_sessions: Option<Deadlines<SessionId>>,
    /// All sessions and their timeouts in milliseconds.
    pub session_timeouts: Vec<(SessionId, i32)>,
    /// Paths of ephemeral nodes by their session.
    pub ephemerals: Vec<(SessionId, Vec<String>)>,
    /// True if the watches or the ephemeral znodes are left out, because there is too little memory to list them.
    pub is_too_large: bool,
}

/// The operating system process.
#[derive(Debug, Clone, Default)]
pub struct ProcessStatus {
    pub uptime_ms: u64,
    /// Microseconds since 1970, by this server's clock.
    pub clock_us: u64,
    /// Resident memory of this process, bytes.
    pub resident_bytes: u64,
    pub descriptors: Descriptors,
    /// Runtime of the executors; empty if it is not known.
    pub runtime: &'static str,
}
