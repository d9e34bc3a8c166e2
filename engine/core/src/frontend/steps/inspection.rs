//! What monitoring, the logs and the console read from a frontend. Long listings are taken in slices.

use super::Frontend;
use crate::acl::Id;
use crate::error_code::ErrorCode;
use crate::frontend::monitoring::{
    AddressUsage, AuditRecord, AuthFailure, ConnInfo, FrontendMeasures, FrontendStats, HotPaths, LimitCounts,
    NamespaceRequests, SlowRequest, Traffic,
};
use crate::frontend::reads::{VisibleNode, clickhouse_features};
use crate::ids::{ConnId, Instant, SessionId};
use crate::jute::clickhouse::Features;
use crate::listing::Slice;
use crate::tree::Tree;
use crate::watch::{WatchCursor, WatchSummary};
use crate::work::Budget;
use core::net::SocketAddr;
use core::time::Duration;
use std::sync::Arc;

impl Frontend {
    pub fn stats(&self) -> FrontendStats {
        FrontendStats { connections: self.conns.count(), outstanding: self.pending.count(), ..self.counters.stats }
    }

    pub fn measures(&self) -> &FrontendMeasures {
        &self.counters.measures
    }

    /// Resets the counters (`srst`).
    pub fn reset_stats(&mut self) {
        (self.counters.stats, self.counters.measures) = Default::default();
    }

    pub fn limit_counts(&self) -> LimitCounts {
        self.counters.limits
    }

    /// Returns true if an application has sent a request since the last call. Pings and monitoring do not count.
    pub fn take_traffic(&mut self) -> bool {
        core::mem::take(&mut self.counters.has_traffic)
    }

    pub fn hot_paths(&self, now: Instant) -> HotPaths {
        self.counters.sampler.seen(now)
    }

    pub fn namespace_requests(&self, namespace: &str) -> NamespaceRequests {
        self.counters.sampler.requests_of(namespace, self.now)
    }

    /// Returns the usage of every address with a connection now or within the last minute, in the order of addresses.
    pub fn usage(&self) -> Vec<AddressUsage> {
        self.addresses.usage(self.conns.iter().map(|conn| (conn.client.address(), conn.work())))
    }

    /// Returns the work of the current iteration.
    pub fn budget(&self) -> &Budget {
        self.scheduler.budget()
    }

    pub fn sessionless_timeout(&self) -> Duration {
        self.config.limits.sessionless_timeout
    }

    /// Returns the extensions of ClickHouse Keeper that clients may use now.
    pub fn clickhouse_features(&self) -> Features {
        clickhouse_features(&self.config)
    }

    /// Returns the approximate memory of the writes that wait for the replica.
    pub fn submitted_bytes(&self) -> usize {
        usize::try_from(self.write_window.in_flight()).unwrap_or(usize::MAX)
    }

    pub fn take_slow(&mut self) -> Vec<SlowRequest> {
        self.notices.take_slow()
    }

    pub fn take_auth_failures(&mut self) -> Vec<AuthFailure> {
        self.notices.take_auth_failures()
    }

    /// Takes the clients whose connections were closed because an answer did not match their requests: a bug of this
    /// server.
    pub fn take_mismatched(&mut self) -> Vec<SocketAddr> {
        self.notices.take_mismatched()
    }

    pub fn take_audit(&mut self) -> Vec<AuditRecord> {
        self.audit.take_records()
    }

    /// Lists the connections from the slot `from` on.
    pub fn list_connections(&self, from: usize, budget: &mut Budget) -> Slice<ConnInfo, usize> {
        let info = |slot: usize| (self.conns.in_slot(slot as u32).map(|conn| conn.info()), 0);
        Slice::take(from..self.conns.slot_count(), budget, |slot| slot, info)
    }

    /// Resets the counters of the connections from the slot `from` on (`crst`).
    pub fn reset_connections(&mut self, from: usize, budget: &mut Budget) -> Slice<(), usize> {
        let slots = from..self.conns.slot_count();
        let reset =
            |slot: usize| (self.conns.in_slot_mut(slot as u32).map(|conn| conn.traffic = Traffic::default()), 0);
        Slice::take(slots, budget, |slot| slot, reset)
    }

    /// Returns the identities of a connection, including its address.
    pub fn identities(&self, id: ConnId) -> Option<Arc<[Id]>> {
        self.conns.get(id).map(|conn| Arc::clone(conn.client.identities()))
    }

    pub fn watch_summary(&self) -> WatchSummary {
        self.watches.summary()
    }

    /// Lists watched paths, each with at most `most` of the sessions that watch it.
    pub fn list_watches(
        &self,
        from: WatchCursor,
        most: usize,
        budget: &mut Budget,
    ) -> Slice<(String, Vec<SessionId>), WatchCursor> {
        self.watches.list(from, most, budget, |slot| self.conns.session_in(slot))
    }

    /// Returns the number of paths that a connection watches.
    pub fn watched_count(&self, id: ConnId) -> usize {
        self.conns.get(id).map_or(0, |_| self.watches.paths_of(id.slot))
    }

    /// Returns the paths that a connection watches, in no particular order.
    pub fn watched_by(&self, id: ConnId) -> impl Iterator<Item = &str> {
        self.conns.get(id).into_iter().flat_map(move |_| self.watches.watched_by(id.slot))
    }

    /// Returns the number of watched paths; `None` while it would include those of closed connections.
    pub fn watched_paths(&self) -> Option<usize> {
        (!self.conns.has_leaving()).then(|| self.watches.summary().paths)
    }

    /// Returns at most `most` of the sessions that watch a path, by any kind of watch that is set on it.
    pub fn some_watchers(&self, path: &str, most: usize) -> Vec<SessionId> {
        self.watches.watchers(path).filter_map(|slot| self.conns.session_in(slot)).take(most).collect()
    }

    /// Returns a znode as a client with these identities may read it.
    ///
    /// # Errors
    /// Those that the client would get.
    pub fn visible<'t>(&'t self, tree: &'t Tree, path: &str, who: &[Id]) -> Result<VisibleNode<'t>, ErrorCode> {
        if !self.config.authentication.admits(who) {
            return Err(ErrorCode::SessionClosedRequireSaslAuth);
        }
        VisibleNode::read(&self.config, tree, path, who)
    }
}
