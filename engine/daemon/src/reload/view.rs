//! Lets an executor detect what has changed in the shared state since its last tick, and publish its readings there.

use super::{Current, Live, ORACLE_ABSENT, ORACLE_PERMITS};
use ringkeeper_core::allowances::ExhaustedPath;
use ringkeeper_core::frontend::Frontend;
use ringkeeper_core::memory::{Contents, MemoryLimits, PressureReport};
use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

/// One executor's view of the shared state: the version that it has applied.
#[derive(Debug)]
pub(crate) struct LiveView {
    live: Arc<Live>,
    version: Cell<u64>,
    /// Copy of `version` for the operator's thread; `u64::MAX` until the executor's first tick.
    applied_version: Arc<AtomicU64>,
    // The values that this executor has last seen, to detect changes.
    oracle: Cell<u8>,
    applied_writes: Cell<u64>,
}

impl LiveView {
    /// Creates the view of an executor that has the settings from startup. Any reload since then counts as a change.
    pub(crate) fn new(live: Arc<Live>) -> LiveView {
        let applied_version = Arc::new(AtomicU64::new(u64::MAX));
        live.applied_versions.lock().push(Arc::downgrade(&applied_version));
        LiveView {
            version: Cell::new(0),
            applied_version,
            oracle: Cell::new(ORACLE_ABSENT),
            applied_writes: Cell::new(0),
            live,
        }
    }

    /// Returns true if [`LiveView::apply_changes`] has something to apply.
    pub(crate) fn has_changes(&self) -> bool {
        self.version.get() != self.live.version.load(Ordering::Acquire)
    }

    /// Passes the current settings to `apply` if they have changed since the last call.
    pub(crate) fn apply_changes(&self, apply: impl FnOnce(&Current)) {
        let version = self.live.version.load(Ordering::Acquire);
        if self.version.replace(version) != version {
            apply(&self.live.current());
        }
        self.applied_version.store(version, Ordering::Release);
    }

    /// Returns whether the oracle permits this server to run without the other voter; `None` if unchanged.
    pub(crate) fn take_oracle_change(&self) -> Option<bool> {
        let oracle = self.live.oracle.load(Ordering::Relaxed);
        (self.oracle.replace(oracle) != oracle).then_some(oracle == ORACLE_PERMITS)
    }

    pub(crate) fn set_only_voter(&self, is_only_voter: bool) {
        self.live.is_only_voter.store(is_only_voter, Ordering::Relaxed);
    }

    pub(crate) fn is_only_voter(&self) -> bool {
        self.live.is_only_voter.load(Ordering::Relaxed)
    }

    /// Notes that an application has sent a request.
    pub(crate) fn note_traffic(&self) {
        self.live.has_traffic.store(true, Ordering::Relaxed);
    }

    /// Notes the replica's count of writes. Those of other servers' clients are traffic, too: they need a quorum.
    pub(crate) fn set_applied_writes(&self, count: u64) {
        if self.applied_writes.replace(count) != count {
            self.note_traffic();
        }
    }

    /// Measures the memory. The replica's executor also passes what only the replica knows.
    pub(crate) fn measure_memory(&self, of_replica: Option<(Contents, Vec<PressureReport>)>) -> MemoryLimits {
        if let Some((contents, followers)) = of_replica {
            let ids = followers.iter().map(|report| report.server).collect();
            self.live.pressure_causes.lock().update(self.live.memory().short, ids);
            self.live.memory.set_contents(contents, followers);
        }
        self.live.memory.measure()
    }

    /// Reports the largest watcher of this executor.
    pub(crate) fn report_watcher(&self, now: Instant, frontend: &mut Frontend) {
        self.live.pressure_causes.lock().report_watcher(now, frontend.index(), frontend.take_largest_watcher());
    }

    /// Reports paths that have used up their allowance under memory pressure.
    pub(crate) fn report_exhausted(&self, paths: Vec<ExhaustedPath>) {
        paths.into_iter().for_each(|path| self.live.pressure_causes.lock().report_exhausted(path));
    }
}
