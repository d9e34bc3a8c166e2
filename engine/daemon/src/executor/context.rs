//! Collects the status of a running server from its executors, for four-letter words, the admin server and Prometheus.

mod executors;
mod listings;

pub(crate) use executors::{AdminCommand, Executors, Facts, Reader, StatusQuery, View};
pub(crate) use listings::Lane;

use super::Readings;
use super::own_ports::ClientPort;
use super::peer_clocks::TOLERATED_MS;
use crate::admin::{Progress, ReadPolicy};
use crate::audit::AuditLog;
use crate::config::{Data, Ensemble};
use crate::four_letter::{Deadlines, Descriptors, Directories, Environment, Latency, Members, Mode, Needs, Snapshot};
use crate::metrics::{AdminMeasures, ChangeTimes, ExecutorLoad, Measures, own_lines, resident_bytes};
use crate::reload::Live;
use crate::reports::Reports;
use crate::takeover::Takeover;
use crate::takeover::ports::SharedPorts;
use crate::tls::{self, CertificateNames};
use ringkeeper_core::frontend::{Frontend, FrontendMeasures, FrontendStats, HotPaths, LimitCounts};
use ringkeeper_core::ids::Instant;
use ringkeeper_core::jute::keeper::Features;
use ringkeeper_core::replica::ReplicaStatus;
use ringkeeper_core::tree::Tree;
use ringkeeper_core::work::{self, Work};
use ringkeeper_core::zab::RoleChange;
use ringkeeper_net::{SocketStats, TlsEndpoint};
use ringkeeper_node::ReplicaIo;
use ringkeeper_runtime::Runtime;
use std::sync::Arc;

/// Parts of a server's status that its executors do not know.
#[derive(Debug)]
pub(crate) struct ServerStatus {
    pub(crate) live: Arc<Live>,
    pub(crate) environment: Environment,
    pub(crate) data: Data,
    /// Port for clients without TLS.
    pub(crate) client_port: Arc<ClientPort>,
    /// Port for clients with TLS.
    pub(crate) secure_client_port: Option<u16>,
    /// Endpoint of the TLS connections.
    pub(crate) tls: Option<TlsEndpoint>,
    /// Maps a client's certificate to identities.
    pub(crate) certificate_names: CertificateNames,
    /// The ensemble as configured; `None` for a stand-alone server.
    pub(crate) ensemble: Option<Arc<Ensemble>>,
    /// Audit log of clients' changes; `None` if there is none.
    pub(crate) audit: Option<Arc<AuditLog>>,
    /// Set if this server takes over a ZooKeeper ensemble.
    pub(crate) takeover: Option<Arc<Takeover>>,
    pub(crate) shared_ports: Arc<SharedPorts>,
    pub(crate) progress: Arc<Progress>,
    pub(crate) read_policy: ReadPolicy,
    /// Reports of this server and of the others.
    pub(crate) reports: Arc<Reports>,
}

impl ServerStatus {
    /// Resets the counters that client executors do not have.
    pub(crate) fn reset_measures(&self, replica: &mut ReplicaIo) {
        replica.reset_measures();
        self.live.count_admin(|measures| *measures = AdminMeasures::default());
    }

    fn mode(&self, status: &ReplicaStatus, members: Option<&Members>) -> Mode {
        match (members, status.role) {
            _ if status.read_only => Mode::ReadOnly,
            (Some(_), RoleChange::Leading { .. }) => Mode::Leader,
            (Some(members), _) if members.me.votes => Mode::Follower,
            (Some(_), _) => Mode::Observer,
            (None, _) => Mode::Standalone,
        }
    }

    /// Returns the facts that the replica's executor knows.
    pub(crate) fn of_replica(&self, io: &ReplicaIo, tree: &Tree, needs: Needs, readings: Readings) -> Snapshot {
        let Readings { now, wall_us, started } = readings;
        let status = io.replica.status(tree);
        let members = self.ensemble.as_ref().map(|ensemble| Members::of(ensemble, io.replica.membership()));
        let mut facts = Snapshot {
            serving: status.serving,
            has_ended: status.has_ended,
            ensemble_id: io.replica.ensemble_id(),
            answers: status.serving || status.read_only,
            mode: self.mode(&status, members.as_ref()),
            role: Some(status.role),
            source: status.source,
            epoch: status.epoch,
            why_no_leader: if status.serving { String::new() } else { io.why_no_leader() },
            warnings: io.replica.copy_warning().into_iter().collect(),
            zxid: status.last_zxid,
            uptime_ms: now.millis() - started.millis(),
            node_count: tree.node_count() as u64,
            ephemeral_count: tree.ephemeral_count() as u64,
            data_size: tree.approximate_data_size(),
            global_sessions: status.sessions as u64,
            local_sessions: status.local_sessions as u64,
            digests: vec![(status.last_zxid, tree.digest())],
            log_room: status.log_room,
            proposal_size: io.replica.measures().proposal_size,
            learners: io.learners(now, status.proposed),
            newest_snapshot: io.newest_snapshot(),
            logged: io.durable(),
            log_base: io.log_base(),
            snapshot_failures: io.snapshot_failures(),
            client_port: self.client_port.open(),
            secure_client_port: self.secure_client_port,
            server_id: self.ensemble.as_ref().map_or(0, |ensemble| ensemble.id),
            is_upgrade_pending: members.is_some() && status.serving && !tree.admissions().is_finalized(),
            is_takeover_pending: io.replica.derives_passwords(tree),
            members,
            settings: Arc::clone(&self.live.current().settings),
            runtime: Runtime::current().map_or("", Runtime::name),
            ..Snapshot::default()
        };
        if needs.sessions {
            facts.own_sessions = io.replica.local_session_buckets().map(|_| Deadlines::default());
        }
        if needs.root_acl {
            facts.root_acl = tree.get("/").and_then(|root| root.acl().clone());
        }
        if needs.metrics {
            let measures = io.measures();
            facts.part_since_ms = now.since(measures.role.since).as_millis() as u64;
            facts.clock_us = wall_us;
            facts.leader_change = measures.role.change.and_then(|change| ChangeTimes::of(change, now, wall_us));
            facts.measures = Box::new(Measures { io: measures, ..Measures::default() });
        }
        facts
    }

    /// Returns warnings about a server that serves: its disk, memory and clock. An executor calls this, so it reads no files.
    fn warnings(&self, log_room: bool) -> Vec<String> {
        let mut warnings = Vec::new();
        if !log_room {
            warnings.push("disk full, writes are rejected: free disk space".to_owned());
        }
        if self.live.memory().short {
            warnings
                .push("memory pressure: delete znodes, or give the server more memory (memory.limit.bytes)".to_owned());
        }
        let ahead = self.live.clock_difference();
        if self.ensemble.is_some() && ahead.abs() > TOLERATED_MS {
            warnings.push(format!(
                "clock skew: the clock differs by {ahead} ms from the majority of servers; synchronize it (NTP)"
            ));
        }
        warnings
    }

    /// Adds the facts that the operating system provides. This reads files unless [`Lane::of`] is `None`, so only then may
    /// an executor call it.
    pub(crate) fn completed(&self, mut facts: Snapshot, needs: Needs) -> Snapshot {
        facts.warnings.extend(self.warnings(facts.log_room));
        facts.busiest_clients = self.reports.busiest_clients();
        if needs.directories {
            facts.directories = Directories::measure(self.data.dir.clone(), self.data.log_dir.clone());
        }
        if needs.metrics {
            facts.measures.memory = self.live.memory();
            facts.measures.admin = self.live.admin_measures();
            facts.measures.loaded = self.live.loaded();
            facts.measures.handshakes = self.tls.as_ref().map_or(0, TlsEndpoint::handshakes_under_way);
            facts.measures.certificate_seconds =
                self.live.certificate_ends().map(|ends| (ends.0 - tls::now().0).div_euclid(1000));
            facts.measures.clock_difference_ms = self.ensemble.as_ref().map(|_| self.live.clock_difference());
            facts.measures.takeover = self.takeover.as_ref().map(|takeover| takeover.measures(facts.ensemble_id));
            facts.resident_bytes = resident_bytes();
            facts.metrics = own_lines(&facts);
            facts.descriptors = Descriptors::gather();
        }
        facts
    }
}

/// Facts that an executor with clients knows.
#[derive(Debug, Default)]
pub(crate) struct ClientFacts {
    stats: FrontendStats,
    features: Features,
    limits: LimitCounts,
    measures: FrontendMeasures,
    hot: HotPaths,
    watches: usize,
    pub(crate) executors: Vec<ExecutorLoad>,
    pub(crate) sockets: SocketStats,
    /// True if no more requests are taken.
    pub(crate) stopping: bool,
}

impl ClientFacts {
    /// Returns the counters of one frontend.
    pub(crate) fn of(frontend: &Frontend, needs: Needs, now: Instant) -> ClientFacts {
        let mut facts = ClientFacts {
            stats: frontend.stats(),
            features: frontend.keeper_features(),
            limits: frontend.limit_counts(),
            watches: frontend.watch_summary().watches,
            ..ClientFacts::default()
        };
        if needs.metrics {
            facts.measures = frontend.measures().clone();
        }
        if needs.paths {
            facts.hot = frontend.hot_paths(now);
        }
        facts
    }

    /// Returns the part of the work of [`ClientFacts::of`] that depends on the clients.
    pub(crate) fn work(&self) -> Work {
        self.stats.connections as Work * work::NODE + work::bytes(self.hot.paths().map(str::len).sum())
    }

    /// Merges the facts of another executor into these.
    pub(crate) fn joined(mut self, other: ClientFacts) -> ClientFacts {
        self.stats.merge(&other.stats);
        if self.features == Features::default() {
            self.features = other.features;
        }
        self.limits.merge(&other.limits);
        self.measures.merge(&other.measures);
        self.hot.merge(other.hot);
        self.watches += other.watches;
        self.executors.extend(other.executors);
        self.sockets.merge(&other.sockets);
        self.stopping |= other.stopping;
        self
    }

    /// Adds these facts to the replica's.
    pub(crate) fn add_to(self, mut facts: Snapshot) -> Snapshot {
        facts.serving &= !self.stopping;
        facts.answers &= !self.stopping;
        facts.features = self.features;
        facts.latency = Latency::from(&self.stats.latency);
        facts.received = self.stats.packets_received;
        facts.sent = self.stats.packets_sent;
        facts.alive_connections = self.stats.connections as u64;
        facts.outstanding = self.stats.outstanding as u64;
        facts.response_size = self.stats.response_size;
        facts.auth_failed = self.stats.auth_failed;
        facts.watch_count = self.watches as u64;
        facts.hot = self.hot;
        facts.measures.frontend = self.measures;
        facts.measures.sockets = self.sockets;
        facts.measures.limits = self.limits;
        facts.measures.executors.extend(self.executors);
        facts.measures.executors.sort_by(|a, b| a.name.cmp(&b.name));
        facts
    }
}
