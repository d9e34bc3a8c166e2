//! Periodic work of an executor: timeouts, changed settings and memory pressure.

use super::Worker;
use ringkeeper_core::frontend::Frontend;
use ringkeeper_core::memory::Budgets;
use ringkeeper_core::replica::Input;
use ringkeeper_event_loop::{Clock as _, EventLoop, ReplicaLoop};
use ringkeeper_net::MemoryLimits;
use tracing::error;

/// Longest data of a znode, whatever `jute.maxbuffer` allows.
const MAX_DATA_BYTES: usize = ringkeeper_core::frame::MAX_LEN / 2;
/// Bounds the work of a tick in which a stopping server closes connections.
const MAX_RELEASES_PER_TICK: usize = 2048;

impl Worker {
    /// Advances the time of sessions, connections and the log, and applies changed settings.
    pub(in crate::executor) fn tick(&self) {
        let event_loop = &mut *self.event_loop.borrow_mut();
        let now = self.clock.now();
        self.ticks.on_tick(now);
        event_loop.tick(now);
        if let Some(replica) = event_loop.replica() {
            self.live.set_applied_writes(replica.io.replica.measures().applied_writes());
            self.live.set_only_voter(replica.io.replica.is_only_voter());
            self.context.progress.set_loading(replica.io.load_progress());
        }
        self.live.apply_changes(|current| {
            event_loop.frontend().set_authentication(current.authentication.clone());
            event_loop.frontend().set_live_checks(current.checks);
            if let Some(replica) = event_loop.replica() {
                replica.io.inputs.extend([Input::LiveChecks(current.checks)]);
                self.executors.wake_clients();
            }
        });
        self.limit_memory(event_loop);
        if let Some(replica) = event_loop.replica() {
            // Shared client ports stay with ZooKeeper during a takeover, after a rollback, and if nothing was copied.
            let has_no_copy = self.context.takeover.as_ref().is_some_and(|takeover| takeover.is_unused());
            let replica = &replica.io.replica;
            self.context.shared_ports.set_should_listen(!(replica.is_copying() || replica.has_ended() || has_no_copy));
            self.context.client_port.switch_listeners(self.clients.sockets());
        }
        self.tick_clients(event_loop.frontend());
        let oracle_change = self.live.take_oracle_change();
        if let Some(replica) = event_loop.replica() {
            self.live.report_exhausted(replica.io.replica.take_exhausted_paths());
            replica.io.inputs.extend(oracle_change.map(|permits| Input::Oracle { permits }));
            self.update_membership_files(replica);
        }
        self.due.raise();
    }

    /// Measures the memory, and applies the limits that follow from it.
    fn limit_memory(&self, event_loop: &mut EventLoop) {
        let reports = &self.context.reports;
        let limits = self.live.measure_memory(event_loop.memory_contents(|| reports.servers_under_pressure()));
        if event_loop.replica().is_some() {
            reports.update_memory(&limits);
        }
        if let Some(audit) = &self.context.audit {
            audit.set_headroom(limits.bound.headroom(limits.used));
        }
        let sockets = self.clients.sockets();
        let budgets = event_loop.limit_memory(&limits, MAX_DATA_BYTES.min(sockets.max_frame()));
        let Budgets { input, request: longest_frame, input_per_tick, .. } = budgets;
        let frontend = event_loop.frontend();
        let accepts_long_frames = budgets.accepts_long_requests(frontend.submitted_bytes());
        let all_long_frames = budgets.all_long_requests(frontend.index(), self.clock.now());
        sockets.set_memory_limits(MemoryLimits {
            input,
            longest_frame,
            input_per_tick,
            accepts_long_frames,
            all_long_frames,
        });
    }

    fn update_membership_files(&self, replica: &ReplicaLoop) {
        if let Some(ensemble) = self.role.ensemble()
            && let Some(files) = &ensemble.membership_files
            && let Some(current) = replica.io.replica.membership()
            && replica.io.replica.is_at_replicated_address()
        {
            files.update(current, || replica.io.replica.status(replica.tree()).serving);
        }
    }

    /// Runs the periodic work of connections.
    fn tick_clients(&self, frontend: &mut Frontend) {
        let now = std::time::Instant::now();
        let (clients, sockets) = (&self.clients, self.clients.sockets());
        frontend.set_limits(self.context.live.current().limits.clients.clone());
        self.live.report_exhausted(frontend.take_exhausted_paths());
        self.live.report_watcher(now, frontend);
        clients.warnings.log(now, frontend.limit_counts());
        clients.auth_failures.borrow_mut().log(now, frontend.take_auth_failures());
        for client in frontend.take_mismatched() {
            error!(%client, "internal error: a response did not match the client's request; closed the \
                             connection. Please report this bug");
        }
        sockets.tick(now);
        let reading = sockets.close_stalled(now, frontend.is_congested(), |conn| frontend.is_closing(conn));
        reading.into_iter().for_each(|conn| frontend.heard(conn));
        sockets.keep_waiting_alive(now, |conn| frontend.delayed(conn));
        if frontend.take_traffic() {
            self.live.note_traffic();
        }
        // The clients of an only voter have nowhere to go, and would just give up their locks sooner.
        if self.is_stopping.get() && !self.live.is_only_voter() {
            let done = sockets.drained_where(MAX_RELEASES_PER_TICK, |conn| frontend.can_release(conn));
            done.into_iter().for_each(|conn| frontend.release(conn));
        }
    }
}
