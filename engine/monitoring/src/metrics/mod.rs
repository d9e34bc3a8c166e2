//! Measurements of the server as named metrics: for Prometheus, for mntr and for the admin server's monitor.
//!
//! Each executor keeps its counters as plain numbers ([`ringkeeper_core::histogram`]). A status query collects copies
//! from all executors. This module turns them into families of metrics, and these into text.

mod family;
mod jmx;
mod leader_change;
#[cfg(test)]
mod page;
mod process;
mod progress;
pub mod prometheus;
mod ringkeeper;
mod takeover;
#[cfg(test)]
mod tests;
mod window;
mod zookeeper;

pub use family::{DetailLevel, Family, Labels, Series, Unit};
pub use process::resident_bytes;
pub use ringkeeper::op_name;
pub use window::QuantileWindow;
pub(crate) use zookeeper::decimals;
pub use zookeeper::gauges;

use crate::model::{Measurements, ServerStatus};

/// Returns all metrics for Prometheus: ZooKeeper's names, those of its beans, this server's own, and the usual ones of
/// a process.
pub fn families(server: &ServerStatus) -> Vec<Family> {
    let gauges = gauges(server);
    let numbers = gauges.iter().map(|gauge| Family::gauge(gauge.name, gauge.help, gauge.number().unwrap_or(0.0)));
    let mut all: Vec<Family> = numbers.collect();
    all.extend(zookeeper_families(server));
    all.extend(jmx::families(server, &gauges));
    all.extend(ringkeeper::families(server));
    all.extend(progress::families(&server.consensus.progress));
    all.extend(process::families(&server.process.descriptors));
    all
}

/// Returns ZooKeeper's counters, quota metrics and summaries. Its other metrics come from `gauges`.
pub fn zookeeper_families(server: &ServerStatus) -> Vec<Family> {
    let mut all = zookeeper::counters(server);
    all.extend(zookeeper::quotas(server));
    all.extend(zookeeper::summaries(server.mode, &server.measures));
    all
}

/// Returns the lines of mntr that ZooKeeper lacks.
pub fn extra_mntr_lines(server: &ServerStatus) -> Vec<(String, i64)> {
    let Measurements { limits, memory, sockets, executors, .. } = &*server.measures;
    let unsigned = [
        ("connections_rejected_by_rate", limits.connects_throttled),
        ("sessions_rejected", limits.sessions_refused),
        ("watches_rejected", limits.watches_refused),
        ("memory_rejected_sessions", limits.sessions_refused_for_memory),
        ("memory_rejected_writes", limits.writes_refused_for_memory),
        ("slow_clients_closed", sockets.too_slow + limits.slow_readers_closed),
        ("impossible_requests_closed", sockets.bad_frames),
        ("memory_used", memory.used),
        ("memory_limit", memory.limit),
        ("memory_short", memory.short.into()),
        ("process_resident_memory_bytes", server.process.resident_bytes),
        ("epoch", server.consensus.epoch.0.into()),
        ("clock_us", server.process.clock_us),
    ];
    let unsigned = unsigned.map(|(name, value)| (name.to_owned(), value));
    let lines = unsigned.into_iter().chain(leader_change::mntr_lines(server.consensus.leader_change));
    let lines = lines.map(|(name, value)| (name, value.cast_signed()));
    let certificate =
        server.measures.certificate_expiry_seconds.map(|seconds| ("tls_certificate_expiry_seconds", seconds));
    let crl = server.measures.crl_expiry_seconds.map(|seconds| ("tls_crl_expiry_seconds", seconds));
    let clock = server.measures.clock_difference_ms.map(|ms| ("clock_difference_ms", ms));
    let long_iterations: u64 = executors.iter().map(|executor| executor.long_iterations).sum();
    let signed =
        certificate.into_iter().chain(crl).chain(clock).chain([("long_iterations", long_iterations.cast_signed())]);
    lines.chain(signed.map(|(name, value)| (name.to_owned(), value))).collect()
}
