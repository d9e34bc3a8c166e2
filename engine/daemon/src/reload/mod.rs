//! State that the threads of a running server share: the effective settings, and readings such as memory use,
//! certificate expiry, the oracle and the admin metrics.
//!
//! The `operator` thread publishes new settings; executors apply them at their next tick.

mod limit_warnings;
mod operator;
mod outcome;
mod view;

pub(crate) use limit_warnings::{LimitWarnings, limit_lines};
pub(crate) use operator::{Operator, Reload, connection_limits};
pub(crate) use outcome::STATUS_AT_START;
pub(crate) use view::LiveView;

use crate::memory::{MemoryMeter, MemoryWatch, PressureCauses};
use crate::tls::Expiries;
use parking_lot::Mutex;
use ringkeeper_config::four_letter::Whitelist;
use ringkeeper_config::{Config, Limits, Settings};
use ringkeeper_core::authentication::Authentication;
use ringkeeper_core::ids::WallMs;
use ringkeeper_core::memory::MemoryLimits;
use ringkeeper_core::prepare::LiveChecks;
use ringkeeper_core::text::AwaitingRestart;
use ringkeeper_monitoring::{AdminMetrics, Loaded, MemoryUse};
use ringkeeper_net::ConnectionLimiter;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::thread;
use std::time::{Duration, Instant};

const APPLIED_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// No oracle file is configured.
const ORACLE_ABSENT: u8 = 0;
/// The oracle does not permit this server to continue without the other voter.
const ORACLE_DENIES: u8 = 1;
const ORACLE_PERMITS: u8 = 2;

/// Effective settings at one time.
#[derive(Debug, Clone)]
pub(crate) struct Current {
    /// All settings. Those that need a restart have their values from the start.
    pub(crate) settings: Arc<Settings>,
    /// Limits for clients.
    pub(crate) limits: Limits,
    /// Four-letter words that are enabled.
    pub(crate) words: Whitelist,
    pub(crate) authentication: Authentication,
    pub(crate) checks: LiveChecks,
    /// Names of the settings whose reloaded values need a restart.
    pub(crate) awaiting_restart: Vec<String>,
}

impl Current {
    /// Returns the settings of a server that has started with this configuration.
    pub(crate) fn new(config: &Config, authentication: Authentication) -> Current {
        let sasl = authentication.sasl.is_some() || config.access.names_sasl_users;
        Current {
            settings: Arc::new(config.settings.clone()),
            limits: config.limits.clone(),
            words: config.words,
            authentication,
            checks: LiveChecks { enforce_quota: config.tree.enforce_quota, sasl },
            awaiting_restart: Vec::new(),
        }
    }
}

/// State that the operator's thread and the executors share. The versions use `Release` and `Acquire`, so that whoever
/// sees a version also sees its settings. The other atomics are independent values, for which `Relaxed` suffices.
#[derive(Debug)]
pub(crate) struct Live {
    /// Incremented with each change of `current`.
    version: AtomicU64,
    current: Mutex<Arc<Current>>,
    /// Version that each executor has applied.
    applied_versions: Mutex<Vec<Weak<AtomicU64>>>,
    memory: MemoryMeter,
    pressure_causes: Mutex<PressureCauses>,
    /// Applications have used this server since the operator's thread last looked.
    has_traffic: AtomicBool,
    /// No other server can serve clients without this one.
    is_only_voter: AtomicBool,
    /// [`ORACLE_ABSENT`], [`ORACLE_DENIES`] or [`ORACLE_PERMITS`].
    oracle: AtomicU8,
    expiries: Mutex<Arc<Expiries>>,
    /// The other servers would reject a new link with the reloaded certificate.
    is_rejected_by_peers: AtomicBool,
    has_reload_failed: AtomicBool,
    /// Milliseconds by which this server's clock is ahead of those of most servers.
    clock_difference_ms: AtomicI64,
    admin: Mutex<AdminMetrics>,
    loaded: OnceLock<Loaded>,
}

impl Live {
    pub(crate) fn new(current: Current, connections: ConnectionLimiter) -> Live {
        Live {
            version: AtomicU64::new(0),
            current: Mutex::new(Arc::new(current)),
            applied_versions: Mutex::default(),
            memory: MemoryMeter::new(connections),
            pressure_causes: Mutex::default(),
            has_traffic: AtomicBool::new(false),
            is_only_voter: AtomicBool::new(false),
            oracle: AtomicU8::new(ORACLE_ABSENT),
            expiries: Mutex::default(),
            is_rejected_by_peers: AtomicBool::new(false),
            has_reload_failed: AtomicBool::new(false),
            clock_difference_ms: AtomicI64::new(0),
            admin: Mutex::default(),
            loaded: OnceLock::new(),
        }
    }

    pub(crate) fn current(&self) -> Arc<Current> {
        Arc::clone(&self.current.lock())
    }

    /// Publishes new settings. Executors apply them at their next tick.
    fn publish(&self, current: Current) {
        *self.current.lock() = Arc::new(current);
        self.version.fetch_add(1, Ordering::Release);
    }

    /// Waits until all executors have applied the last change, so that it is not logged before it is effective.
    /// Stops waiting for a delayed executor after `timeout`.
    fn wait_until_applied(&self, timeout: Duration) {
        let (start, version) = (Instant::now(), self.version.load(Ordering::Acquire));
        while !self.is_applied(version) && start.elapsed() < timeout {
            thread::sleep(APPLIED_POLL_INTERVAL);
        }
    }

    fn is_applied(&self, version: u64) -> bool {
        let executors = self.applied_versions.lock();
        executors.iter().filter_map(Weak::upgrade).all(|applied| applied.load(Ordering::Acquire) >= version)
    }

    fn poll_memory(&self, watch: &mut MemoryWatch) {
        let had_traffic = self.has_traffic.swap(false, Ordering::Relaxed);
        watch.poll(&self.memory, &self.current().limits, had_traffic, Instant::now());
    }

    pub(crate) fn memory(&self) -> MemoryUse {
        self.memory.last_usage()
    }

    pub(crate) fn memory_limits(&self) -> MemoryLimits {
        self.memory.limits()
    }

    /// Returns the paths that are filling the memory, the leak first. They are known before the usage is high.
    pub(crate) fn growing_paths(&self) -> Vec<String> {
        self.pressure_causes.lock().paths()
    }

    /// Returns a warning while clients are denied watches for lack of memory. Anyone can read it, so it names none.
    pub(crate) fn watch_warning(&self) -> Option<String> {
        // An idle executor does not withdraw its report.
        let limits = Some(self.memory_limits()).filter(|limits| limits.bound.is_near(limits.used + limits.reserved));
        let paths = limits.and(self.pressure_causes.lock().largest_watcher())?.paths;
        Some(format!(
            "memory is low: the clients with the most watches get no new ones; the server log names the largest, which \
             has {paths}"
        ))
    }

    /// Returns the voters under memory pressure that follow this server.
    pub(crate) fn followers_under_pressure(&self) -> Vec<u8> {
        self.pressure_causes.lock().followers().to_vec()
    }

    pub(crate) fn report_fastest_growing(&self, path: Option<String>) {
        let memory = self.memory();
        self.pressure_causes.lock().report_fastest(path, memory);
    }

    /// Returns free memory to the system, which can stall the executors, and measures what is still in use.
    pub(crate) fn trim_memory(&self) -> MemoryUse {
        self.memory.trim()
    }

    pub(crate) fn set_clock_difference_ms(&self, ms: i64) {
        self.clock_difference_ms.store(ms, Ordering::Relaxed);
    }

    pub(crate) fn clock_difference_ms(&self) -> i64 {
        self.clock_difference_ms.load(Ordering::Relaxed)
    }

    /// Returns the expiries of the TLS certificates and CRLs.
    pub(crate) fn expiries(&self) -> Arc<Expiries> {
        Arc::clone(&self.expiries.lock())
    }

    /// Returns the reason why this server could not rejoin after a restart.
    pub(crate) fn rejoin_warning(&self, now: WallMs) -> Option<String> {
        const REJECTED: &str = "the other servers will reject its reloaded certificate (see its log); replace it and \
            reload, because a restarted server could not rejoin";
        let is_rejected = self.is_rejected_by_peers.load(Ordering::Relaxed);
        self.expiries().rejoin_warning(now).or_else(|| is_rejected.then(|| REJECTED.to_owned()))
    }

    /// Returns what needs attention, but does not affect the health.
    pub(crate) fn notes(&self, now: WallMs) -> Vec<String> {
        const FAILED: &str = "the last reload failed (see its log), so it may not start with its present files";
        let mut notes = self.expiries().notes(now);
        notes.extend(self.has_reload_failed.load(Ordering::Relaxed).then(|| FAILED.to_owned()));
        let names = &self.current().awaiting_restart;
        notes.extend((!names.is_empty()).then(|| AwaitingRestart(names.clone()).to_string()));
        notes
    }

    fn set_expiries(&self, expiries: Expiries) {
        *self.expiries.lock() = Arc::new(expiries);
    }

    pub(crate) fn admin_metrics(&self) -> AdminMetrics {
        self.admin.lock().clone()
    }

    /// Updates the metrics of the admin server.
    pub(crate) fn update_admin_metrics(&self, change: impl FnOnce(&mut AdminMetrics)) {
        change(&mut self.admin.lock());
    }

    /// Returns the cost of loading the stored state; `None` until that is done.
    pub(crate) fn loaded(&self) -> Option<Loaded> {
        self.loaded.get().copied()
    }

    pub(crate) fn set_loaded(&self, loaded: Loaded) {
        self.loaded.set(loaded).expect("a server starts once");
    }

    fn set_oracle(&self, permits: bool) {
        self.oracle.store(if permits { ORACLE_PERMITS } else { ORACLE_DENIES }, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_config::Inputs;
    use ringkeeper_core::memory::{MemoryBound, Pressure};

    #[test]
    fn each_executor_applies_each_change_once() {
        let load = |line: &str| {
            let file = Some(("f".into(), format!("dataDir=/d\n{line}").into_bytes()));
            Current::new(&Config::load(&Inputs { file, ..Inputs::default() }, 1).unwrap().0, Authentication::default())
        };
        let live = Arc::new(Live::new(load(""), ConnectionLimiter::default()));
        let (one, two) = (LiveView::new(Arc::clone(&live)), LiveView::new(Arc::clone(&live)));
        let take_new_limit = |executor: &LiveView| {
            let mut connections = None;
            executor.apply_changes(|current| connections = current.limits.connections);
            connections
        };
        assert!(take_new_limit(&one).is_none());
        live.publish(load("maxCnxns=7"));
        assert!(!live.is_applied(1), "the first executor has not applied the change yet");
        live.memory.set_bound(MemoryBound { limit: 10, percent: 90 });
        for executor in [&one, &two] {
            assert_eq!(take_new_limit(executor), Some(7));
            assert_eq!(executor.measure_memory(None).pressure, Pressure::Severe);
            assert!(take_new_limit(executor).is_none());
            assert!(live.is_applied(1), "an executor is waited for only once it has clients");
        }
        live.publish(load(""));
        drop(one);
        take_new_limit(&two);
        assert!(live.is_applied(2), "an executor that has ended is not waited for");
        assert!(matches!(live.memory(), MemoryUse { limit: 10, short: true, .. }));
    }
}
