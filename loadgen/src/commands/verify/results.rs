//! The results of `verify`, as computed from a history.

use super::args::VerifyArgs;
use super::check::check_history;
use super::check::report::CheckReport;
use super::history::Entry;
use crate::results::status::Status;
use loadgen_driver::times::Times;
use serde::Serialize;
use std::collections::BTreeMap;

#[derive(Debug, Serialize)]
pub struct VerifyResults {
    pub status: Status,
    pub failures: Vec<String>,
    /// Length of the load; `None` with `--check`.
    pub seconds: Option<f64>,
    pub faults: Vec<FaultRecord>,
    pub connections_lost: u64,
    pub sessions_expired: u64,
    /// Duration of the check.
    pub check_seconds: f64,
    /// Latency of successful operations, by kind.
    pub latency_us: BTreeMap<&'static str, Times>,
    /// Result of the check.
    #[serde(flatten)]
    pub report: CheckReport,
}

#[derive(Debug, Serialize)]
pub struct FaultRecord {
    pub server: String,
    /// The server was the leader.
    pub led: bool,
    /// Seconds from the start of the load to the fault.
    pub at_s: f64,
    /// Seconds from the start of the load to the server's recovery.
    pub back_s: f64,
}

/// Checks a history. A history records neither faults nor interrupts, so the caller adds those.
pub fn evaluate(args: &VerifyArgs, entries: &[Entry]) -> VerifyResults {
    let start = std::time::Instant::now();
    let report = check_history(entries, !args.weak_sync);
    let failures = report.violations.clone();
    VerifyResults {
        status: if failures.is_empty() { Status::Complete } else { Status::Failed },
        failures,
        seconds: None,
        faults: Vec::new(),
        connections_lost: entries.iter().filter(|entry| matches!(entry, Entry::Lost { .. })).count() as u64,
        sessions_expired: entries.iter().filter(|entry| matches!(entry, Entry::Expired { .. })).count() as u64,
        check_seconds: start.elapsed().as_secs_f64(),
        latency_us: latencies(entries),
        report,
    }
}

/// Returns the latencies of successful operations, by kind.
fn latencies(entries: &[Entry]) -> BTreeMap<&'static str, Times> {
    let mut kinds = BTreeMap::new();
    for entry in entries {
        if let Entry::Op(op) = entry
            && let (Some(returned), 0) = (op.returned, op.err)
        {
            kinds.entry(op.request.name()).or_insert_with(Times::default).record(returned.saturating_sub(op.called));
        }
    }
    kinds
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::verify::history::{Op, OpRequest, OpResponse};

    #[test]
    fn only_successful_operations_count_in_the_latencies_by_kind() {
        let entry = |request: OpRequest, returned: Option<u64>, err: i32| {
            let response = OpResponse::Nothing;
            Entry::Op(Op { client: 1, session: 7, called: 1_000, returned, zxid: 1, err, request, response })
        };
        let sync = || OpRequest::Sync { path: "/x".into() };
        let entries = [
            entry(sync(), Some(6_000), 0),
            entry(OpRequest::Multi(vec![sync()]), Some(1_900), 0),
            entry(sync(), Some(9_000_000), -101),
            entry(sync(), None, 0),
            // A file may have any content, also a response before its request.
            entry(OpRequest::Close, Some(0), 0),
            Entry::Expired { client: 1, session: 7, at: 9 },
        ];
        let kinds = latencies(&entries);
        let counts: Vec<(&str, u64, bool)> =
            kinds.iter().map(|(name, times)| (*name, times.0.len(), times.0.max() < 10_000)).collect();
        assert_eq!(counts, [("close", 1, true), ("multi", 1, true), ("sync", 1, true)]);
    }
}
