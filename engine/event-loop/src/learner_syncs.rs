//! Records how this leader has brought its learners up to date: by DIFF, TRUNC or SNAP.

use ringkeeper_core::zab::{SyncStart, Synchronised};

/// Number of learners that were brought up to date, by method.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SyncCounts {
    /// Learners that got the transactions that they lacked, after their logs were truncated if necessary.
    pub diff: u64,
    /// Learners in `diff` whose logs were truncated.
    pub trunc: u64,
    /// Learners in `diff` for which the leader's log was read.
    pub from_log: u64,
    /// Learners that got a full snapshot.
    pub snap: u64,
}

impl SyncCounts {
    /// Counts and logs a learner that was brought up to date.
    pub(crate) fn record(&mut self, sync: &Synchronised) {
        let Synchronised { learner, start, from_log, from, to, took } = *sync;
        let method = match start {
            SyncStart::Snap(_) => "SNAP",
            SyncStart::Diff => "DIFF",
            SyncStart::Trunc(_) => "TRUNC",
        };
        let is_snapshot = matches!(start, SyncStart::Snap(_));
        self.snap += u64::from(is_snapshot);
        self.diff += u64::from(!is_snapshot);
        self.trunc += u64::from(matches!(start, SyncStart::Trunc(_)));
        self.from_log += u64::from(!is_snapshot && from_log);
        let source = match (is_snapshot, from_log) {
            (true, false) => "state",
            (true, true) => "state and log",
            (false, false) => "memory",
            (false, true) => "log",
        };
        let ms = took.as_millis() as u64;
        tracing::info!(learner = learner.0, method, source, %from, %to, ms, "learner synchronised");
    }
}
