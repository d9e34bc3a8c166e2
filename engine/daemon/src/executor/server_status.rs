//! Builds the server-wide part of the status. `frontend_status` adds the counters of the client connections.

use super::context::ServerContext;
use super::peer_clocks::TOLERATED_SKEW_MS;
use ringkeeper_core::ids::WallMs;
use ringkeeper_core::replica::ReplicaStatus;
use ringkeeper_core::text::{GROWTH_PREFIX, HIDDEN_PATH, escape_controls};
use ringkeeper_core::tree::{FORMAT_LEVEL, Tree};
use ringkeeper_core::zab::RoleChange;
use ringkeeper_event_loop::ReplicaIo;
use ringkeeper_host::clock::{self, Readings};
use ringkeeper_monitoring::metrics::{extra_mntr_lines, resident_bytes};
use ringkeeper_monitoring::{
    ClientsStatus, ConsensusStatus, Deadlines, Descriptors, Directories, LeaderChangeTimes, Measurements, Members,
    Mode, Needs, ProcessStatus, ServerStatus, StorageStatus, TreeStatus,
};
use ringkeeper_net::TlsEndpoint;
use ringkeeper_runtime::Runtime;
use std::sync::Arc;

/// Number of parents whose sequence counters are reported.
const REPORTED_SEQUENCES: usize = 10;

impl ServerContext {
    /// Returns the part of the status that the replica's executor knows.
    pub(crate) fn replica_status(&self, io: &ReplicaIo, tree: &Tree, needs: Needs, readings: Readings) -> ServerStatus {
        let Readings { now, wall_us, started_at } = readings;
        let status = io.replica.status(tree);
        let members = self.ensemble.as_ref().map(|ensemble| Members::effective(ensemble, io.replica.membership()));
        let mut server = ServerStatus {
            serving: status.serving,
            has_ended: status.has_ended,
            serves_reads: status.serving || status.read_only,
            mode: mode(&status, members.as_ref()),
            warnings: replica_warnings(io, status.serving),
            notes: io.peer_notes(),
            settings: Arc::clone(&self.live.current().settings),
            consensus: ConsensusStatus {
                ensemble_id: io.replica.ensemble_id(),
                role: Some(status.role),
                source: status.source,
                epoch: status.epoch,
                why_no_leader: if status.serving { String::new() } else { io.explain_no_leader() },
                has_diverged: io.replica.is_stopped_by_divergence(),
                is_catching_up: io.replica.is_catching_up(),
                progress: io.progress(),
                proposal_size: io.replica.measures().proposal_size,
                learners: io.learners(now, status.proposed),
                server_id: self.ensemble.as_ref().map_or(0, |ensemble| ensemble.id),
                is_upgrade_pending: members.is_some() && status.serving && tree.admissions().level() < FORMAT_LEVEL,
                is_takeover_pending: io.replica.derives_passwords(tree),
                members,
                ..ConsensusStatus::default()
            },
            tree: TreeStatus {
                zxid: status.last_zxid,
                node_count: tree.node_count() as u64,
                ephemeral_count: tree.ephemeral_count() as u64,
                data_size: tree.approximate_data_size(),
                digests: vec![(status.last_zxid, tree.digest())],
                ..TreeStatus::default()
            },
            process: ProcessStatus {
                uptime_ms: now.millis() - started_at.millis(),
                runtime: Runtime::current().map_or("", Runtime::name),
                ..ProcessStatus::default()
            },
            clients: ClientsStatus {
                global_sessions: status.sessions as u64,
                local_sessions: status.local_sessions as u64,
                client_port: self.client_port.current(),
                secure_client_port: self.secure_client_port,
                ..ClientsStatus::default()
            },
            storage: StorageStatus {
                log_room: status.log_room && (status.serving || !io.lacks_space_to_install()),
                disks: io.disks(),
                newest_snapshot: io.newest_snapshot(),
                durability: io.durability(),
                logged: io.durable(),
                log_base: io.log_base(),
                snapshot_failures: io.snapshot_failures(),
                ..StorageStatus::default()
            },
            ..ServerStatus::default()
        };
        self.add_memory_notice(&mut server, tree);
        // While a snapshot is loaded, the tree is empty, and its counts would look like a loss of all data.
        if let Some(snapshot) = io.loading_head() {
            server.tree.node_count = snapshot.nodes;
            server.clients.global_sessions = snapshot.sessions;
        }
        if needs.sessions {
            server.listings.local_sessions = io.replica.has_local_sessions().then(Deadlines::default);
        }
        if needs.metrics {
            server.tree.highest_sequences = tree.highest_sequences(REPORTED_SEQUENCES);
            let stats = io.stats();
            server.consensus.role_duration_ms = now.since(stats.role.began_at).as_millis() as u64;
            server.process.clock_us = wall_us;
            server.consensus.leader_change =
                stats.role.leader_change.and_then(|change| LeaderChangeTimes::from_change(change, now, wall_us));
            server.measures = Box::new(Measurements { io: stats, ..Measurements::default() });
        }
        server
    }

    /// Adds a warning under memory pressure, and a note before that. Anyone can read both.
    fn add_memory_notice(&self, server: &mut ServerStatus, tree: &Tree) {
        const ADVICE: &str = "delete znodes, or give the server more memory (memory.limit.bytes)";
        let (memory, followers) = (self.live.memory(), self.live.followers_under_pressure());
        if !memory.is_high() && followers.is_empty() {
            return;
        }
        let name = |path: &String| match self.monitoring.is_public(self, tree, path) {
            true => escape_controls(path).into_owned(),
            false => HIDDEN_PATH.to_owned(),
        };
        let mut paths: Vec<String> = self.live.growing_paths().iter().map(name).collect();
        paths.dedup();
        let cause = if paths.is_empty() { String::new() } else { format!("{GROWTH_PREFIX}{}", paths.join(", ")) };
        if memory.short {
            server.warnings.push(format!("memory pressure: {ADVICE}{cause}"));
        } else if !followers.is_empty() {
            let names: Vec<String> = followers.iter().map(|id| format!("server {id}")).collect();
            server.warnings.push(format!("memory pressure on {}: {ADVICE}{cause}", names.join(" and ")));
        } else {
            server.notes.push(format!("{} % of the memory limit is in use{cause}", memory.used * 100 / memory.limit));
        }
    }

    /// Returns warnings about the server's disk and clock. An executor calls this, so it reads no files.
    fn host_warnings(&self, has_log_space: bool) -> Vec<String> {
        let mut warnings = Vec::new();
        if !has_log_space {
            warnings.push("disk full, writes are rejected: free disk space".to_owned());
        }
        let ahead_ms = self.live.clock_difference_ms();
        if self.ensemble.is_some() && ahead_ms.abs() > TOLERATED_SKEW_MS {
            warnings.push(format!(
                "clock skew: the clock differs by {ahead_ms} ms from the majority of servers; synchronize it (NTP)"
            ));
        }
        warnings
    }

    /// Adds the part of the status that belongs to no executor, such as warnings, memory and file descriptors. This
    /// reads files if `needs` has `directories` or `metrics`; in that case, no executor may call it.
    pub(crate) fn add_process_status(&self, mut server: ServerStatus, needs: Needs) -> ServerStatus {
        server.warnings.extend(self.host_warnings(server.storage.log_room));
        let expiries = self.live.expiries();
        let now = clock::wall();
        server.warnings.extend(self.live.rejoin_warning(now));
        server.warnings.extend(self.live.watch_warning());
        server.notes.extend(self.live.notes(now));
        server.notes.extend(ringkeeper_config::durability_note(server.storage.durability));
        server.clients.busiest_clients = self.reports.busiest_clients();
        if needs.directories {
            server.storage.directories = Directories::measure(self.data.dir.clone(), self.data.log_dir.clone());
        }
        if needs.metrics {
            server.measures.memory = self.live.memory();
            server.measures.admin = self.live.admin_metrics();
            server.measures.loaded = self.live.loaded();
            server.measures.handshakes = self.tls.as_ref().map_or(0, TlsEndpoint::handshakes_in_progress);
            let seconds_until = |at: WallMs| (at.0 - now.0).div_euclid(1000);
            server.measures.certificate_expiry_seconds = expiries.first_certificate_expiry().map(seconds_until);
            server.measures.crl_expiry_seconds = expiries.first_crl_expiry().map(seconds_until);
            server.measures.is_crl_overdue = expiries.is_crl_overdue(now);
            server.measures.clock_difference_ms = self.ensemble.is_some().then(|| self.live.clock_difference_ms());
            server.measures.takeover =
                self.takeover.as_ref().map(|takeover| takeover.metrics(server.consensus.ensemble_id));
            server.process.resident_bytes = resident_bytes();
            server.metrics = extra_mntr_lines(&server);
            server.process.descriptors = Descriptors::gather();
        }
        server
    }
}

/// Returns the warnings of the replica, its disk and its links.
fn replica_warnings(io: &ReplicaIo, is_serving: bool) -> Vec<String> {
    let mut warnings = Vec::from_iter(io.replica.copy_warning());
    warnings.extend(io.replica.level_warning());
    warnings.extend(io.learner_warning());
    warnings.extend(io.slowness_warnings());
    if is_serving {
        warnings.extend(io.replica.explain_divergence());
    }
    warnings
}

fn mode(status: &ReplicaStatus, members: Option<&Members>) -> Mode {
    match (members, status.role) {
        _ if status.read_only => Mode::ReadOnly,
        (Some(_), RoleChange::Leading { .. }) => Mode::Leader,
        (Some(members), _) if members.me.votes => Mode::Follower,
        (Some(_), _) => Mode::Observer,
        (None, _) => Mode::Standalone,
    }
}
