//! Settings and facts that can change while the server runs. The operator's thread writes them; executors check for changes at
//! every tick, which costs one comparison.

mod allocator;
mod memory;
mod operator;
mod outcome;

pub(crate) use memory::Measurement;
pub(crate) use operator::{Operator, Reload, connection_limits};
pub(crate) use outcome::STATUS_AT_START;

use crate::tls::Expiries;
use memory::MemoryMeter;
use parking_lot::Mutex;
use ringkeeper_config::four_letter::Whitelist;
use ringkeeper_config::{Config, Limits, Settings};
use ringkeeper_core::frontend::{ClientAhead, LimitCounts};
use ringkeeper_core::ids::WallMs;
use ringkeeper_core::sasl::Sasl;
use ringkeeper_status::{AdminMeasures, Loaded, MemoryUse};
use std::cell::Cell;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::thread;
use std::time::{Duration, Instant};

/// Effective settings at one time.
#[derive(Debug, Clone)]
pub(crate) struct Current {
    /// All settings. Those that need a restart have their values from the start.
    pub(crate) settings: Arc<Settings>,
    /// Limits for clients.
    pub(crate) limits: Limits,
    /// Four-letter words that are answered.
    pub(crate) words: Whitelist,
    /// SASL for clients' logins; `None` if there is none.
    pub(crate) sasl: Option<Arc<Sasl>>,
}

impl Current {
    /// Returns the settings at the start. SASL is added later.
    pub(crate) fn of(config: &Config) -> Current {
        let settings = Arc::new(config.settings.clone());
        Current { settings, limits: config.limits.clone(), words: config.words, sasl: None }
    }
}

/// State that the operator's thread and the executors share.
#[derive(Debug)]
pub(crate) struct Live {
    /// Incremented with each change of `current`.
    version: AtomicU64,
    current: Mutex<Arc<Current>>,
    /// Version that each executor with clients has applied.
    taken_over: Mutex<Vec<Weak<AtomicU64>>>,
    memory: MemoryMeter,
    /// The leader belongs to an older release, and does not know ClickHouse Keeper's dialect.
    leader_lacks_clickhouse: AtomicBool,
    /// 0 without an oracle, 1 if it does not permit this server to go on alone, 2 if it does.
    oracle: AtomicU8,
    expiries: Mutex<Arc<Expiries>>,
    is_rejected_by_peers: AtomicBool,
    has_reload_failed: AtomicBool,
    /// Milliseconds by which this server's clock is ahead of those of most servers.
    clock_difference: AtomicI64,
    admin: Mutex<AdminMeasures>,
    loaded: OnceLock<Loaded>,
}

impl Live {
    pub(crate) fn new(current: Current) -> Live {
        Live {
            version: AtomicU64::new(0),
            current: Mutex::new(Arc::new(current)),
            taken_over: Mutex::default(),
            memory: MemoryMeter::new(),
            leader_lacks_clickhouse: AtomicBool::new(false),
            oracle: AtomicU8::new(0),
            expiries: Mutex::default(),
            is_rejected_by_peers: AtomicBool::new(false),
            has_reload_failed: AtomicBool::new(false),
            clock_difference: AtomicI64::new(0),
            admin: Mutex::default(),
            loaded: OnceLock::new(),
        }
    }

    pub(crate) fn current(&self) -> Arc<Current> {
        Arc::clone(&self.current.lock())
    }

    /// Puts new settings into force. Executors apply them at their next tick.
    fn change(&self, current: Current) {
        *self.current.lock() = Arc::new(current);
        self.version.fetch_add(1, Ordering::Release);
    }

    /// Waits until all executors have applied the last change: the log may report it only when no client is treated as before.
    /// Stops waiting for a delayed executor after `timeout`.
    fn wait_until_taken_over(&self, timeout: Duration) {
        let (start, version) = (Instant::now(), self.version.load(Ordering::Acquire));
        while !self.is_taken_over(version) && start.elapsed() < timeout {
            thread::sleep(Duration::from_millis(1));
        }
    }

    fn is_taken_over(&self, version: u64) -> bool {
        let executors = self.taken_over.lock();
        executors.iter().filter_map(Weak::upgrade).all(|taken| taken.load(Ordering::Acquire) >= version)
    }

    pub(crate) fn memory(&self) -> MemoryUse {
        self.memory.last()
    }

    pub(crate) fn set_clock_difference(&self, ms: i64) {
        self.clock_difference.store(ms, Ordering::Relaxed);
    }

    pub(crate) fn clock_difference(&self) -> i64 {
        self.clock_difference.load(Ordering::Relaxed)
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
        self.expiries().warning(now).or_else(|| is_rejected.then(|| REJECTED.to_owned()))
    }

    /// Returns what needs attention, but does not affect the health.
    pub(crate) fn notes(&self, now: WallMs) -> Vec<String> {
        const FAILED: &str = "the last reload failed (see its log), so it may not start with its present files";
        let mut notes = self.expiries().notes(now);
        notes.extend(self.has_reload_failed.load(Ordering::Relaxed).then(|| FAILED.to_owned()));
        notes
    }

    fn set_expiries(&self, expiries: Expiries) {
        *self.expiries.lock() = Arc::new(expiries);
    }

    pub(crate) fn admin_measures(&self) -> AdminMeasures {
        self.admin.lock().clone()
    }

    pub(crate) fn count_admin(&self, change: impl FnOnce(&mut AdminMeasures)) {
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
        self.oracle.store(1 + u8::from(permits), Ordering::Relaxed);
    }
}

/// One executor's view of the shared state: the version that it has applied.
#[derive(Debug)]
pub(crate) struct LiveView {
    live: Arc<Live>,
    version: Cell<u64>,
    /// Copy of `version` for the operator's thread; the largest number before the executor has clients.
    taken_over: Arc<AtomicU64>,
    short: Cell<bool>,
    leader_lacks_clickhouse: Cell<bool>,
    oracle: Cell<u8>,
}

impl LiveView {
    /// Creates the view of an executor that was started with the current settings.
    pub(crate) fn new(live: Arc<Live>) -> LiveView {
        let taken_over = Arc::new(AtomicU64::new(u64::MAX));
        live.taken_over.lock().push(Arc::downgrade(&taken_over));
        let (version, short, leader_lacks_clickhouse) = (Cell::new(0), Cell::new(false), Cell::new(false));
        LiveView { version, taken_over, short, leader_lacks_clickhouse, oracle: Cell::new(0), live }
    }

    /// Passes the current settings to `take_over` if they have changed since the last call.
    pub(crate) fn apply_changes(&self, take_over: impl FnOnce(&Current)) {
        let version = self.live.version.load(Ordering::Acquire);
        if self.version.replace(version) != version {
            take_over(&self.live.current());
        }
        self.taken_over.store(version, Ordering::Release);
    }

    /// Returns whether the oracle permits this server to go on alone, if that has changed since the last call.
    pub(crate) fn oracle_changed(&self) -> Option<bool> {
        let oracle = self.live.oracle.load(Ordering::Relaxed);
        (self.oracle.replace(oracle) != oracle).then_some(oracle == 2)
    }

    /// Notes whether the leader knows ClickHouse Keeper's dialect.
    pub(crate) fn set_leader_knows_clickhouse(&self, knows: bool) {
        self.live.leader_lacks_clickhouse.store(!knows, Ordering::Relaxed);
    }

    /// Returns whether the leader knows the dialect, if that has changed since the last call.
    pub(crate) fn leader_knows_clickhouse_changed(&self) -> Option<bool> {
        let lacks = self.live.leader_lacks_clickhouse.load(Ordering::Relaxed);
        (self.leader_lacks_clickhouse.replace(lacks) != lacks).then_some(!lacks)
    }

    pub(crate) fn set_freed_memory(&self, bytes: u64) {
        self.live.memory.set_freed(bytes);
    }

    pub(crate) fn measure_memory(&self) -> Measurement {
        self.live.memory.measure()
    }

    /// Returns whether there is memory pressure, if that has changed since the last call.
    pub(crate) fn memory_changed(&self, memory: &Measurement) -> Option<bool> {
        (self.short.replace(memory.short) != memory.short).then_some(memory.short)
    }
}

// Log lines about limits. Each limit gets one line for all its actions in an interval.

/// Shortest time between two rounds of lines.
const INTERVAL: Duration = Duration::from_secs(10);

/// Counts that one executor has already logged.
#[derive(Debug, Default)]
pub(crate) struct LimitWarnings {
    said: Cell<LimitCounts>,
    last: Cell<Option<Instant>>,
}

impl LimitWarnings {
    /// Logs the actions of limits since the last lines, if those are old enough. Called at every tick.
    pub(crate) fn log(&self, now: Instant, counts: LimitCounts) {
        self.due(now, counts).iter().for_each(|line| warn!("{line}"));
    }

    fn due(&self, now: Instant, counts: LimitCounts) -> Vec<String> {
        if counts == self.said.get() || self.last.get().is_some_and(|last| now.duration_since(last) < INTERVAL) {
            return Vec::new();
        }
        self.last.set(Some(now));
        let before = self.said.replace(counts);
        limit_lines(&before, &counts)
    }
}

/// Returns a line for each counter that has risen between two counts.
pub(crate) fn limit_lines(before: &LimitCounts, now: &LimitCounts) -> Vec<String> {
    let said = |count: fn(&LimitCounts) -> u64, what: &str| match count(now) - count(before) {
        0 => None,
        times => Some(format!("{times} {what}")),
    };
    [
        said(
            |c| c.connects_throttled,
            "connections closed: session handshakes exceeded the rate limit (connection_throttle_tokens)",
        ),
        said(|c| c.sessions_refused, "connections closed: the ensemble has reached its session limit (sessions.max)"),
        said(
            |c| c.sessions_refused_for_memory,
            "connections closed: new sessions are rejected under memory pressure (memory.refuse.percent)",
        ),
        said(
            |c| c.sessionless_expired,
            "connections closed: they did not request a session within nio.sessionlessCnxnTimeout",
        ),
        said(
            |c| c.large_requests_rejected,
            "connections closed: their large requests would have exceeded largeRequestMaxBytes",
        ),
        said(
            |c| c.watches_refused,
            "requests rejected: they would have set more watches than watches.max, connection.watches.max or \
             memory.limit.bytes allows",
        ),
        said(
            |c| c.writes_refused_for_memory,
            "writes rejected: they would have added data while this server or the leader is under memory pressure \
             (memory.refuse.percent), or were multis with too many operations for the remaining memory",
        ),
        said(
            |c| c.replies_refused,
            "reads rejected with error -1: their responses would have exceeded 32 times connection.unsent.bytes, or \
             were too large for the remaining memory (memory.limit.bytes)",
        ),
        said(
            |c| c.slow_readers_closed,
            "connections closed: their undelivered watch events or responses exceeded connection.unsent.bytes, or used too \
             much memory (memory.limit.bytes)",
        ),
        said(
            |c| c.writes_too_long,
            "writes rejected with error -5: they are within jute.maxbuffer, but exceed the maximum transaction size of \
             32 MiB",
        ),
    ]
    .into_iter()
    .chain([ahead(before, now)])
    .flatten()
    .collect()
}

/// Reports clients that have seen later transactions than this server. That is harmless while it catches up, and otherwise a
/// sign of lost data.
fn ahead(before: &LimitCounts, now: &LimitCounts) -> Option<String> {
    let times = now.clients_ahead - before.clients_ahead;
    let ClientAhead { peer, seen, applied } = now.last_ahead.filter(|_| times > 0)?;
    Some(format!(
        "{times} connections closed: their clients have seen newer data than this server has; the last client ({peer}) \
         has seen zxid {seen}, but {applied} is the latest here; such clients came from a server that is ahead of this \
         one, and will reconnect to an up-to-date server; if all servers reject them, the data has been rolled back: \
         check whether a data directory was replaced or restored from a backup"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_config::Inputs;
    use ringkeeper_core::ids::Zxid;
    use ringkeeper_core::memory::MemoryBound;

    #[test]
    fn each_executor_applies_each_change_once() {
        let load = |line: &str| {
            let file = Some(("f".into(), format!("dataDir=/d\n{line}").into_bytes()));
            Current::of(&Config::load(&Inputs { file, ..Inputs::default() }, 1).unwrap().0)
        };
        let live = Arc::new(Live::new(load("")));
        let (one, two) = (LiveView::new(Arc::clone(&live)), LiveView::new(Arc::clone(&live)));
        let taken_over = |executor: &LiveView| {
            let mut connections = None;
            executor.apply_changes(|current| connections = current.limits.connections);
            connections
        };
        assert!(taken_over(&one).is_none() && one.memory_changed(&one.measure_memory()).is_none());
        live.change(load("maxCnxns=7"));
        assert!(!live.is_taken_over(1), "the first has clients and goes on as before");
        live.memory.set_bound(MemoryBound { limit: 10, percent: 90 });
        for executor in [&one, &two] {
            assert_eq!(taken_over(executor), Some(7));
            assert_eq!(executor.memory_changed(&executor.measure_memory()), Some(true));
            assert!(taken_over(executor).is_none() && executor.memory_changed(&executor.measure_memory()).is_none());
            assert!(live.is_taken_over(1), "the second had no clients before");
        }
        live.change(load(""));
        drop(one);
        taken_over(&two);
        assert!(live.is_taken_over(2), "an executor that has ended is not waited for");
        assert!(matches!(live.memory(), MemoryUse { limit: 10, short: true, .. }));
    }

    #[test]
    fn each_limit_that_was_hit_gets_a_log_line() {
        let before = LimitCounts { watches_refused: 5, ..LimitCounts::default() };
        let now = LimitCounts { watches_refused: 7, sessions_refused: 1, ..LimitCounts::default() };
        let told = limit_lines(&before, &now);
        assert_eq!(told.len(), 2, "{told:?}");
        assert!(told[0].starts_with("1 connections closed: the ensemble has"), "{told:?}");
        assert!(told[1].starts_with("2 requests rejected"), "{told:?}");
    }

    #[test]
    fn client_ahead_warning_has_its_address_and_zxids() {
        let last = ClientAhead { peer: "10.0.0.7:4711".parse().unwrap(), seen: Zxid(0x2_0000_0009), applied: Zxid(7) };
        let now = LimitCounts { clients_ahead: 3, last_ahead: Some(last), ..LimitCounts::default() };
        let told = limit_lines(&LimitCounts::default(), &now);
        let names = ["3 connections", "10.0.0.7:4711", "0x200000009", "0x7 "];
        assert!(told.len() == 1 && names.iter().all(|name| told[0].contains(name)), "{told:?}");
        assert!(limit_lines(&now, &now).is_empty());
    }

    #[test]
    fn limit_warnings_are_rate_limited_and_accumulated() {
        let (warnings, start) = (LimitWarnings::default(), Instant::now());
        let counts = |n| LimitCounts { watches_refused: n, ..LimitCounts::default() };
        let due = |after, n| warnings.due(start + after, counts(n)).first().map(|line| line[..1].to_owned());
        assert_eq!(due(Duration::ZERO, 1).as_deref(), Some("1"));
        assert_eq!(due(Duration::from_secs(1), 2), None);
        assert_eq!(due(INTERVAL, 4).as_deref(), Some("3"), "all that were not told of");
        assert_eq!(due(INTERVAL * 3, 4), None, "nothing new");
    }
}
