//! What a run has found: failed checks, counts of what happened, and a timeline.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

/// Reason for which a run fails.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Failure {
    Unanswered,
    Disconnected,
    MissedEvent,
    WrongReply,
    ServerExited,
    MemoryLimit,
    NeedlessElection,
    NoFailover,
    NoRecovery,
    Leak,
    DigestsDiffer,
    History,
    Restore,
    /// A panic of the test or of the harness.
    Panic,
}

/// A run continues after most failures, so that one defect does not hide another.
pub struct Findings {
    began: Instant,
    records: Mutex<Records>,
}

#[derive(Default)]
struct Records {
    /// Number of failures, by reason and by who observed them.
    failures: BTreeMap<(Failure, &'static str), u64>,
    counts: BTreeMap<&'static str, u64>,
    timeline: Vec<(Instant, String)>,
}

impl Findings {
    pub fn new() -> Findings {
        Findings { began: Instant::now(), records: Mutex::default() }
    }

    fn records(&self) -> MutexGuard<'_, Records> {
        self.records.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn fail(&self, failure: Failure, observer: &'static str, details: impl Display) {
        self.fail_at(Instant::now(), failure, observer, details);
    }

    /// Records a failure. The timeline gets only the first two of a kind: a crowd fails by the hundred.
    pub fn fail_at(&self, at: Instant, failure: Failure, observer: &'static str, details: impl Display) {
        let mut records = self.records();
        if *records.failures.entry((failure, observer)).and_modify(|count| *count += 1).or_insert(1) <= 2 {
            records.timeline.push((at, format!("FAILED {failure:?} ({observer}): {details}")));
        }
    }

    pub fn note(&self, text: impl Display) {
        self.records().timeline.push((Instant::now(), text.to_string()));
    }

    /// Counts an event, so that the summary shows what a run that passed has really done.
    pub fn count(&self, what: &'static str) {
        *self.records().counts.entry(what).or_default() += 1;
    }

    pub fn has_failed(&self) -> bool {
        !self.records().failures.is_empty()
    }

    pub fn summary(&self) -> String {
        let records = self.records();
        let failures = records.failures.iter().map(|((failure, who), count)| format!("{failure:?}({who}) {count}"));
        let counts = records.counts.iter().map(|(what, count)| format!("{what} {count}"));
        format!("{} s; {}", self.began.elapsed().as_secs(), failures.chain(counts).collect::<Vec<_>>().join(", "))
    }

    pub fn timeline(&self) -> String {
        let mut entries = self.records().timeline.clone();
        entries.sort();
        entries.iter().map(|(at, text)| format!("  {:5.1} s  {text}\n", (*at - self.began).as_secs_f64())).collect()
    }
}
