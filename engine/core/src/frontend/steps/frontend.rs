//! The parts of a frontend, its settings that change at run time, and the rules that hold between the parts.

use crate::allowances::{Allowances, ExhaustedPath};
use crate::exchange::Inbox;
use crate::frontend::admission::{
    LargeRequests, LargestWatcher, Memory, SessionAdmission, Share, Totals, Usage, WatchMemory,
};
use crate::frontend::config::{FrontendConfig, Limits};
use crate::frontend::connection::{Conn, Connections, Liveness, Outputs, PendingTotals, SaslSteps};
use crate::frontend::events::{EventStore, QueuedEvents};
use crate::frontend::monitoring::{Addresses, Audit, Counters, Notices};
use crate::frontend::reads::{ListingCache, LongReads};
use crate::frontend::scheduling::{Congestion, HeldReads, Scheduler, WriteWindow};
use crate::ids::{ConnId, Instant};
use crate::invariant::{Violation, require};
use crate::memory::{Budgets, MemoryLimits};
use crate::pending_paths::PendingPaths;
use crate::prepare::LiveChecks;
use crate::watch::{WatchFilter, WatchTable};
use std::collections::BTreeMap;
use std::sync::Arc;

/// All connections of one executor.
#[derive(Debug)]
pub struct Frontend {
    pub(super) config: FrontendConfig,
    pub(super) now: Instant,

    pub(super) conns: Connections,
    pub(super) pending: PendingTotals,
    pub(super) outputs: Outputs,
    pub(super) liveness: Liveness,
    pub(super) sasl_steps: SaslSteps,

    pub(super) to_replica: Inbox,
    /// Connections that a replica on another executor has answered, and that wait for [`Frontend::catch_up`].
    pub(super) answered: Vec<ConnId>,
    /// With such a replica: the connections that have had overtaken reads since the last tick, by slot.
    pub(super) overtaking: BTreeMap<u32, ConnId>,

    pub(super) share: Share,
    pub(super) memory: Memory,
    pub(super) watch_memory: WatchMemory,
    pub(super) allowances: Allowances,
    pub(super) sessions: SessionAdmission,
    pub(super) large_requests: LargeRequests,

    pub(super) scheduler: Scheduler,
    pub(super) write_window: WriteWindow,
    pub(super) congestion: Congestion,
    pub(super) held_reads: HeldReads,

    pub(super) long_reads: LongReads,
    pub(super) listings: ListingCache,
    pub(super) watches: WatchTable,
    pub(super) events: EventStore,

    pub(super) counters: Counters,
    pub(super) notices: Notices,
    pub(super) audit: Audit,
    pub(super) addresses: Addresses,
}

impl Frontend {
    pub fn new(config: FrontendConfig) -> Frontend {
        let memory = Memory::new(config.max_reply);
        Frontend {
            now: Instant::default(),
            conns: Connections::default(),
            pending: PendingTotals::default(),
            outputs: Outputs::default(),
            liveness: Liveness::default(),
            sasl_steps: SaslSteps::default(),
            to_replica: Inbox::new(),
            answered: Vec::new(),
            overtaking: BTreeMap::new(),
            share: Share::default(),
            watch_memory: WatchMemory::default(),
            allowances: Allowances::default(),
            sessions: SessionAdmission::default(),
            large_requests: LargeRequests::default(),
            scheduler: Scheduler::new(config.iteration_work),
            write_window: WriteWindow::new(config.iteration_work),
            congestion: Congestion::new(memory.buffers(), config.max_unsent),
            held_reads: HeldReads::default(),
            long_reads: LongReads::default(),
            listings: ListingCache::default(),
            watches: WatchTable::default(),
            events: EventStore::default(),
            counters: Counters::default(),
            notices: Notices::default(),
            audit: Audit::default(),
            addresses: Addresses::default(),
            memory,
            config,
        }
    }

    /// Keeps the filter up to date with this frontend's watches.
    #[must_use]
    pub fn with_watch_filter(mut self, filter: Arc<WatchFilter>) -> Frontend {
        self.watches.set_filter(filter);
        self
    }

    /// Makes this one of several frontends. They share their limits through `totals`, and their reads skip
    /// [`Frontend::hold_reads`] if their znode is not among the pending `paths`.
    #[must_use]
    pub fn with_others(mut self, totals: Arc<Totals>, paths: Arc<PendingPaths>) -> Frontend {
        (self.share.totals, self.held_reads.pending_paths) = (totals, Some(paths));
        self
    }

    /// Reports what this frontend holds to the others, and learns what they hold. The driver calls it before it sends an
    /// iteration's output, unless no other frontend has connections.
    pub fn exchange_usage(&mut self) {
        // The others cannot recount, so they need more than an upper bound.
        if self.has_others() && self.pending.bytes() < self.share.reported.pending_bytes {
            self.large_requests.correct(|| self.conns.large_bytes(self.config.limits.large_request));
        }
        self.share.exchange(Usage {
            watches: self.watches.summary().watches,
            watch_bytes: self.watches.bytes(),
            pending: self.pending.count(),
            pending_bytes: self.pending.bytes(),
            large_bytes: self.large_requests.bytes(self.pending.bytes()),
            retained_bytes: self.events.memory() + self.long_reads.history_bytes(),
            in_use: usize::from(self.conns.count() > 0),
            writing: usize::from(self.write_window.is_in_use()),
            queueing: usize::from(self.write_window.may_queue()),
        });
    }

    /// Brings the totals up to date before requests are received, if a limit on them refuses requests.
    #[inline]
    pub fn prepare_requests(&mut self) {
        if self.config.limits.watches.min(self.config.limits.large_request) < usize::MAX && self.has_others() {
            self.exchange_usage();
        }
    }

    fn has_others(&self) -> bool {
        self.held_reads.pending_paths.is_some()
    }

    /// Returns true if nothing is left of any connection, so that this frontend needs neither the tree nor its changes.
    pub fn is_unused(&self) -> bool {
        self.conns.count() == 0 && !self.is_due() && !self.audit.is_waiting()
    }

    pub fn index(&self) -> u8 {
        self.config.index
    }

    /// Replaces the limits. Existing connections, requests and watches may exceed them.
    pub fn set_limits(&mut self, limits: Limits) {
        if limits.large_request != self.config.limits.large_request {
            self.large_requests.forget();
        }
        self.config.limits = limits;
    }

    /// Replaces the checks of a write that a reload may change.
    pub fn set_live_checks(&mut self, checks: LiveChecks) {
        self.config.prepare.set_live_checks(checks);
    }

    /// Applies this frontend's share of the limits, and returns it for the sockets.
    /// `largest_data`: the longest data that a znode may have.
    pub fn set_memory_limits(&mut self, limits: &MemoryLimits, largest_data: usize) -> Budgets {
        let budgets = limits.budgets(1 + self.share.others.in_use, largest_data, self.pending.bytes());
        self.memory.set_limits(limits, &budgets);
        self.watch_memory.set_limits(limits, self.watches.bytes() + self.share.others.watch_bytes);
        self.congestion.set_limit(self.memory.buffers());
        self.allowances.set_pressure(limits.pressure);
        self.sessions.set_allowance(limits.session_allowance);
        budgets
    }

    /// Returns the largest watcher. One that is closed, as after a failure to restore its watches, is returned once.
    pub fn take_largest_watcher(&mut self) -> Option<LargestWatcher> {
        self.watch_memory.closed_largest.take().or_else(|| self.largest_watcher())
    }

    pub(super) fn largest_watcher(&self) -> Option<LargestWatcher> {
        let slot = self.watch_memory.largest()?;
        let conn = self.conns.in_slot(slot)?;
        Some(LargestWatcher {
            peer: conn.client.peer(),
            session: conn.session.id(),
            paths: self.watches.paths_of(slot),
        })
    }

    /// Returns the approximate memory of this frontend's watches.
    pub fn watch_bytes(&self) -> usize {
        self.watches.bytes()
    }

    /// Returns the paths that have used up their allowance under memory pressure since the last call.
    pub fn take_exhausted_paths(&mut self) -> Vec<ExhaustedPath> {
        self.allowances.take_exhausted()
    }

    /// Checks what holds between any two calls of the driver. It visits all connections, so only tests and the
    /// simulator call it.
    pub fn invariants(&self) -> Result<(), Violation> {
        let conns = &self.conns;
        conns.invariants(&self.watches)?;
        self.scheduler.invariants(conns)?;
        self.write_window.invariants(conns)?;
        self.congestion.invariants(conns)?;
        self.long_reads.invariants(&conns.iter().flat_map(|conn| conn.requests.long_reads()).collect::<Vec<_>>())?;
        let pending = PendingTotals::of(conns.iter().map(|conn| &conn.requests));
        require(self.pending == pending, "the pending requests of all connections are counted")?;
        let events = || conns.iter().flat_map(|conn| conn.output.events());
        let backlog_bytes = events().map(QueuedEvents::backlog_bytes).sum();
        require(self.events.backlog_bytes() == backlog_bytes, "the event backlog has what connections wait for")?;
        require(self.events.memory() == 0 || events().next().is_some(), "only queued events take memory")?;
        let continues = |conn: &Conn| {
            self.scheduler.is_scheduled(conn.id()) || conn.output.is_stalled() || conn.requests.long_read().is_some()
        };
        require(conns.iter().all(|conn| !conn.output.has_queued() || continues(conn)), "no queued output is forgotten")
    }
}
