//! ZooKeeper's summaries: distributions with quantiles.

use crate::metrics::{DetailLevel, Family, Unit};
use crate::model::{Loaded, Measurements, Mode};
use ringkeeper_core::histogram::Histogram;
use ringkeeper_core::watch::EventType;

/// Summaries of events that are too rare for a window, in which they would have no quantiles most of the time.
pub const RARE_EVENTS: [&str; 9] = [
    "snapshottime",
    "restore_time",
    "unavailable_time",
    "leader_unavailable_time",
    "election_time",
    "follower_sync_time",
    "observer_sync_time",
    "dbinittime",
    "startup_txns_loaded",
];

pub fn summaries(mode: Mode, stats: &Measurements) -> Vec<Family> {
    let mut all = latencies(stats);
    all.extend(elections(mode, stats));
    all.extend(write_stages(mode, stats));
    all.extend(watches(stats));
    all.extend(stats.loaded.into_iter().flat_map(startup));
    all
}

fn latencies(stats: &Measurements) -> Vec<Family> {
    let Measurements { io, frontend, .. } = stats;
    let log = &io.log;
    vec![
        advanced_millis("readlatency", "Read latency, in milliseconds.", &frontend.reads),
        advanced_millis(
            "updatelatency",
            "Latency of writes, syncs and session requests of this server's clients, in milliseconds.",
            &frontend.updates,
        ),
        basic_millis(
            "fsynctime",
            "Time until a transaction log write is durable (fsync latency), in milliseconds.",
            &log.synced,
        ),
        basic_millis("snapshottime", "Time to take a snapshot, in milliseconds.", &io.snapshots),
        basic_millis("restore_time", "Duration of restores over HTTP, in milliseconds.", &stats.admin.restores),
    ]
}

fn elections(mode: Mode, stats: &Measurements) -> Vec<Family> {
    let io = &stats.io;
    let observes = mode == Mode::Observer;
    let empty = Histogram::default();
    vec![
        basic_millis(
            "unavailable_time",
            "Duration of periods without a leader, until this server had caught up with the new one, in milliseconds.",
            &io.role.without_leader,
        ),
        basic_millis(
            "leader_unavailable_time",
            "Duration of periods without a leader after which this server became leader, in milliseconds.",
            &io.role.until_leading,
        ),
        basic_millis("election_time", "Duration of leader elections, in milliseconds.", &io.role.elections),
        basic_millis(
            "follower_sync_time",
            "Time that this server took to catch up after an election, in milliseconds. Empty while it is an observer.",
            if observes { &empty } else { &io.role.syncs },
        ),
        basic_millis(
            "observer_sync_time",
            "Time that this server took to catch up after an election, in milliseconds. Empty unless it is an \
             observer.",
            if observes { &io.role.syncs } else { &empty },
        ),
    ]
}

fn write_stages(mode: Mode, stats: &Measurements) -> Vec<Family> {
    let io = &stats.io;
    let log = &io.log;
    let stages = &io.stages;
    let empty = Histogram::default();
    let quorum = if matches!(mode, Mode::Leader | Mode::Standalone) { &stages.quorum } else { &empty };
    vec![
        advanced_millis(
            "prep_processor_queue_time_ms",
            "Time from the arrival of a request until it is validated or forwarded to the leader, in milliseconds.",
            &io.replica.queue,
        ),
        basic_millis(
            "prep_process_time",
            "Duration of the event loop iterations that validate requests, in milliseconds.",
            &stages.prepare,
        ),
        advanced_millis(
            "sync_processor_queue_and_flush_time_ms",
            "Time from queuing a transaction for the transaction log until it is on disk, in milliseconds.",
            &stages.log,
        ),
        advanced_millis(
            "sync_processor_queue_flush_time_ms",
            "Latency of durable transaction log writes, in milliseconds.",
            &log.synced,
        ),
        advanced_millis(
            "quorum_ack_latency",
            "Time from queuing a transaction for the transaction log until it is committed, in milliseconds. Includes \
             earlier roles; empty unless this server is now the leader or standalone.",
            quorum,
        ),
        advanced_millis(
            "write_final_proc_time_ms",
            "Duration of the event loop iterations that apply transactions, in milliseconds.",
            &stages.apply,
        ),
        basic_unitless("sync_processor_batch_size", "Transactions per transaction log write.", &log.batch_frames),
    ]
}

fn watches(stats: &Measurements) -> Vec<Family> {
    let frontend = &stats.frontend;
    let created = frontend.notified_of(EventType::NodeCreated);
    let deleted = frontend.notified_of(EventType::NodeDeleted);
    let changed = frontend.notified_of(EventType::NodeDataChanged);
    let children = frontend.notified_of(EventType::NodeChildrenChanged);
    vec![
        basic_unitless("node_created_watch_count", "Watchers notified of a created znode.", created),
        basic_unitless("node_deleted_watch_count", "Watchers notified of a deleted znode.", deleted),
        basic_unitless("node_changed_watch_count", "Watchers notified of changed data.", changed),
        basic_unitless("node_children_watch_count", "Watchers notified of changed children.", children),
    ]
}

fn startup(loaded: Loaded) -> [Family; 2] {
    // A server loads its state once, but ZooKeeper's metrics are distributions.
    let mut took = Histogram::default();
    let mut transactions = Histogram::default();
    took.record_time(loaded.took);
    transactions.record(loaded.transactions);
    let help = "Time to load the data from disk at startup, in milliseconds. Not cleared by a statistics reset.";
    let load_time = basic_millis("dbinittime", help, &took);
    let help = "Transactions read from the transaction log at startup. Not cleared by a statistics reset.";
    [load_time, basic_unitless("startup_txns_loaded", help, &transactions)]
}

/// Returns a summary of durations.
fn basic_millis(name: &'static str, help: &'static str, histogram: &Histogram) -> Family {
    Family::summary(name, help, Unit::Millis, DetailLevel::Basic, histogram)
}

/// Returns a summary of durations, with the higher quantiles.
fn advanced_millis(name: &'static str, help: &'static str, histogram: &Histogram) -> Family {
    Family::summary(name, help, Unit::Millis, DetailLevel::Advanced, histogram)
}

/// Returns a summary of numbers without a unit.
fn basic_unitless(name: &'static str, help: &'static str, histogram: &Histogram) -> Family {
    Family::summary(name, help, Unit::Plain, DetailLevel::Basic, histogram)
}
