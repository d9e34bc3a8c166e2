//! A server's report of itself: its state now, and its load in the last ten seconds.

use crate::executor::ServerContext;
use ringkeeper_config::{Admin, keys};
use ringkeeper_core::histogram::Histogram;
use ringkeeper_core::memory::{MemoryLimits, Pressure};
use ringkeeper_core::text::{GROWTH_PREFIX, HIDDEN_PATH};
use ringkeeper_event_loop::Learner;
use ringkeeper_host::clock;
use ringkeeper_monitoring::metrics::resident_bytes;
use ringkeeper_monitoring::{ServerStatus, version};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

/// Period that the load is measured over.
const PERIOD: Duration = Duration::from_secs(10);
/// A longer path could make a report too long to be read.
const MAX_PATH_BYTES: usize = 4 << 10;

/// A server's status, as it is sent to the others in JSON, so the field names cannot change.
/// Fields that a release does not know are ignored, and missing ones have their defaults.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Default)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Report {
    pub(crate) server: u8,
    pub(crate) version: String,
    /// ZooKeeper's name of the role; empty while the server is serving no reads.
    pub(crate) role: String,
    /// Reason for not serving; empty while it serves, or if the reason is unknown.
    pub(crate) why: String,
    /// Epoch and number of the last transaction in the tree.
    pub(crate) zxid: (u32, u32),
    /// Established epoch, which the zxid has only after its first transaction. `None` from earlier releases.
    pub(crate) epoch: Option<u32>,
    /// Address that the server listens on for clients; `None` for all of them.
    pub(crate) client_host: Option<String>,
    pub(crate) client_port: Option<u16>,
    pub(crate) secure_client_port: Option<u16>,
    /// `None` if the server has no console, and from earlier releases.
    pub(crate) console: Option<ConsoleAddress>,
    /// `None` from earlier releases, which send and read the fields on single problems below.
    pub(crate) problems: Option<Problems>,
    pub(crate) uptime_seconds: u64,
    /// Number of completed waits for a leader, including the one at startup. The same leader may be found again.
    pub(crate) leader_changes: u64,
    pub(crate) connections: u64,
    /// Global sessions of the ensemble, plus this server's local sessions.
    pub(crate) sessions: u64,
    pub(crate) nodes: u64,
    pub(crate) data_bytes: u64,
    pub(crate) watches: u64,
    /// Milliseconds by which the clock is ahead of most others.
    pub(crate) clock_ms: i64,
    /// The expiry or rejected certificate that would keep the server from rejoining after a restart.
    pub(crate) expiry_warning: Option<String>,
    /// Other certificates and CRLs that have expired or will soon.
    pub(crate) expiry_notes: Option<Vec<String>>,
    /// Says that the server acknowledges writes before their fsync.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) durability_note: Option<String>,
    /// `None` from earlier releases.
    pub(crate) resident_bytes: Option<u64>,
    /// Memory in use, and the memory limit (0 if it is unknown).
    pub(crate) memory: Usage,
    /// The server is under memory pressure.
    pub(crate) memory_short: bool,
    /// See [`Pressure::is_high`].
    pub(crate) memory_pressure_high: bool,
    /// The path that fills the memory most. A server that was restarted has not seen it grow.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) growing_path: Option<String>,
    /// Space on the disk of the log.
    pub(crate) disk: Usage,
    pub(crate) disk_full: bool,
    /// Lag of the servers that follow this one, by ID.
    pub(crate) followers: BTreeMap<u8, Lag>,
    pub(crate) load: Load,
}

impl Report {
    pub(super) fn with_memory(self, memory: &MemoryLimits) -> Report {
        Report {
            memory: Usage { used: memory.used, limit: memory.bound.limit },
            memory_short: memory.pressure != Pressure::None,
            memory_pressure_high: memory.pressure.is_high(),
            ..self
        }
    }

    /// Returns a key that is greatest for the newest leader. A deposed leader may still report that role, and its
    /// successor has no higher zxid before its first transaction.
    pub(crate) fn leader_rank(&self) -> impl Ord + use<> {
        let (zxid_epoch, _) = self.zxid;
        (self.epoch.unwrap_or(zxid_epoch), self.zxid)
    }
}

/// The warnings and notes of a server, as `srvr` has them, but without paths.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub(crate) struct Problems {
    pub(crate) warnings: Vec<String>,
    /// What needs attention, but leaves the ensemble healthy.
    pub(crate) notes: Vec<String>,
}

impl Problems {
    /// Paths are hidden because a console may show fewer of them than `srvr` does, and because they can be too long
    /// for a report.
    pub(crate) fn of(server: &ServerStatus) -> Problems {
        let hide_paths = |text: &String| match text.split_once(GROWTH_PREFIX) {
            Some((start, _)) => format!("{start}{GROWTH_PREFIX}{HIDDEN_PATH}"),
            None => text.clone(),
        };
        Problems {
            warnings: server.warnings.iter().map(hide_paths).collect(),
            notes: server.notes.iter().map(hide_paths).collect(),
        }
    }
}

/// Address on which a server's console listens.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub(crate) struct ConsoleAddress {
    /// `None` for all addresses.
    pub(crate) host: Option<String>,
    pub(crate) port: u16,
    pub(crate) tls: bool,
}

/// Transactions that a follower has not yet confirmed to have on disk.
#[derive(Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq, Default)]
#[serde(default)]
pub(crate) struct Lag {
    pub(crate) transactions: u64,
    /// Age of the oldest one, in milliseconds.
    pub(crate) ms: u64,
}

/// Used and total bytes of a resource.
#[derive(Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Usage {
    pub(crate) used: u64,
    pub(crate) limit: u64,
}

/// Requests of a server's clients in the last [`PERIOD`]. Times are in milliseconds.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Default)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Load {
    pub(crate) reads_per_second: f32,
    pub(crate) writes_per_second: f32,
    pub(crate) read_p99: f32,
    pub(crate) write_p50: f32,
    pub(crate) write_p99: f32,
    /// Mean time in each stage of a write: queue, prepare, log, quorum, apply, reply.
    pub(crate) stages: [f32; 6],
}

/// Counters of a server at one time.
struct CounterSample {
    at: Instant,
    reads: Histogram,
    writes: Histogram,
    stages: [Histogram; 6],
}

/// Makes the reports of one server.
#[derive(Default)]
pub(super) struct Reporter {
    /// Counters of the last [`PERIOD`], oldest first.
    samples: VecDeque<CounterSample>,
    console: Option<ConsoleAddress>,
}

impl Reporter {
    pub(super) fn new(admin: &Admin) -> Reporter {
        let listen = admin.listen.as_ref().filter(|address| admin.console && address.port != 0);
        let tls = admin.tls.is_some();
        let console = listen.map(|address| ConsoleAddress { host: address.host.clone(), port: address.port, tls });
        Reporter { samples: VecDeque::new(), console }
    }

    /// Stores a sample of the counters, from which later reports compute their load, and returns the current report.
    pub(super) fn sample(
        &mut self,
        context: &ServerContext,
        server: &ServerStatus,
        disk: Usage,
        now: Instant,
    ) -> Report {
        let metrics = &server.measures;
        let (expiries, wall) = (context.live.expiries(), clock::wall());
        let host_key = if server.clients.client_port.is_some() {
            &keys::CLIENT_PORT_ADDRESS
        } else {
            &keys::SECURE_CLIENT_PORT_ADDRESS
        };
        Report {
            server: server.consensus.server_id,
            version: version::NUMBER.to_owned(),
            role: if server.serves_reads { server.mode.name().to_owned() } else { String::new() },
            why: if server.serving { String::new() } else { server.why_not_serving().unwrap_or_default() },
            zxid: (server.tree.zxid.epoch().0, server.tree.zxid.counter()),
            epoch: Some(server.consensus.epoch.0),
            client_host: server.settings.given(host_key).and(server.settings.text(host_key)).map(str::to_owned),
            client_port: server.clients.client_port,
            secure_client_port: server.clients.secure_client_port,
            console: self.console.clone(),
            problems: Some(Problems::of(server)),
            uptime_seconds: server.process.uptime_ms / 1_000,
            leader_changes: metrics.io.role.without_leader.count(),
            connections: server.clients.alive_connections,
            sessions: server.clients.global_sessions + server.clients.local_sessions,
            nodes: server.tree.node_count,
            data_bytes: server.tree.data_size,
            watches: server.clients.watch_count,
            clock_ms: context.live.clock_difference_ms(),
            expiry_warning: context.live.rejoin_warning(wall),
            expiry_notes: Some(expiries.notes(wall)),
            durability_note: ringkeeper_config::durability_note(server.storage.durability),
            resident_bytes: Some(resident_bytes()),
            growing_path: context.live.growing_paths().into_iter().next().filter(|path| path.len() <= MAX_PATH_BYTES),
            disk,
            disk_full: !server.storage.log_room,
            followers: server.consensus.learners.iter().map(lag).collect(),
            load: self.record_sample(CounterSample {
                at: now,
                reads: metrics.frontend.reads.clone(),
                writes: metrics.frontend.updates.clone(),
                stages: [
                    &metrics.io.replica.queue,
                    &metrics.io.stages.prepare,
                    &metrics.io.stages.log,
                    &metrics.io.stages.quorum,
                    &metrics.io.stages.apply,
                    &metrics.io.stages.reply,
                ]
                .map(Clone::clone),
            }),
            ..Report::default().with_memory(&context.live.memory_limits())
        }
    }

    /// Stores the sample, and returns the load since the oldest one.
    fn record_sample(&mut self, newest: CounterSample) -> Load {
        while self.samples.len() > 1 && newest.at.duration_since(self.samples[1].at) >= PERIOD {
            self.samples.pop_front();
        }
        let load = self.samples.front().map(|earlier| Load::between(earlier, &newest)).unwrap_or_default();
        self.samples.push_back(newest);
        load
    }
}

fn lag(learner: &Learner) -> (u8, Lag) {
    (learner.status.id.0, Lag { transactions: learner.lag_transactions, ms: learner.lag.as_millis() as u64 })
}

/// Converts nanoseconds to milliseconds, rounded to three decimal places.
fn millis(nanos: f64) -> f32 {
    (nanos / 1e3).round() as f32 / 1e3
}

impl Load {
    fn between(earlier: &CounterSample, newest: &CounterSample) -> Load {
        let seconds = newest.at.duration_since(earlier.at).as_secs_f64().max(1e-3);
        let reads = newest.reads.since(&earlier.reads);
        let writes = newest.writes.since(&earlier.writes);
        let per_second = |histogram: &Histogram| ((histogram.count() as f64 / seconds) * 10.0).round() as f32 / 10.0;
        let quantile = |histogram: &Histogram, fraction| millis(histogram.quantile(fraction) as f64);
        Load {
            reads_per_second: per_second(&reads),
            writes_per_second: per_second(&writes),
            read_p99: quantile(&reads, 0.99),
            write_p50: quantile(&writes, 0.5),
            write_p99: quantile(&writes, 0.99),
            stages: std::array::from_fn(|stage| millis(newest.stages[stage].since(&earlier.stages[stage]).mean())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn samples(at: Instant, writes: u64) -> CounterSample {
        let mut histogram = Histogram::default();
        histogram.record_many(2_000_000, writes);
        let stages = std::array::from_fn(|stage| if stage == 2 { histogram.clone() } else { Histogram::default() });
        CounterSample { at, reads: Histogram::default(), writes: histogram, stages }
    }

    #[test]
    fn problems_name_no_paths() {
        let texts = |path: &str| vec![format!("memory pressure{GROWTH_PREFIX}{path}"), "slow disk".to_owned()];
        let server = ServerStatus { warnings: texts("/a, /b"), notes: texts("/c"), ..ServerStatus::default() };
        assert_eq!(Problems::of(&server), Problems { warnings: texts(HIDDEN_PATH), notes: texts(HIDDEN_PATH) });
    }

    #[test]
    fn the_load_is_that_of_the_last_ten_seconds() {
        let (mut reporter, start) = (Reporter::default(), Instant::now());
        let after = |seconds| start + Duration::from_secs(seconds);
        assert_eq!(reporter.record_sample(samples(start, 1_000)), Load::default(), "one count is no rate");
        let load = reporter.record_sample(samples(after(5), 1_500));
        assert_eq!((load.writes_per_second, load.reads_per_second), (100.0, 0.0));
        assert!(load.write_p99 >= 2.0 && load.write_p99 < 2.5, "{load:?}");
        assert_eq!(load.stages, [0.0, 0.0, 2.0, 0.0, 0.0, 0.0]);
        for second in [10, 15, 20] {
            assert_eq!(
                reporter.record_sample(samples(after(second), 1_500)).writes_per_second,
                if second == 10 { 50.0 } else { 0.0 }
            );
        }
    }
}
