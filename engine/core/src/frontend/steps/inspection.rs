//! Lists connections and watches for operators, in slices.

use super::connection::Conn;
use super::stats::Traffic;
use super::{ConnInfo, Frontend, Slot};
use crate::acl::Id;
use crate::ids::{ConnId, Instant, SessionId};
use crate::listing::Slice;
use crate::watch::WatchCursor;
use crate::work::Budget;
use std::sync::Arc;

impl Frontend {
    /// Lists the connections from the slot `from` on.
    pub fn list_connections(&self, from: usize, budget: &mut Budget) -> Slice<ConnInfo, usize> {
        let info = |(at, slot): (usize, &Slot)| {
            let id = ConnId { frontend: self.config.index, slot: at as u32, generation: slot.generation };
            (slot.conn.as_deref().map(|conn| ConnInfo::of(id, conn)), 0)
        };
        Slice::take((from..).zip(self.conns.iter().skip(from)), budget, |(at, _)| at, info)
    }

    /// Resets the counters of the connections from the slot `from` on (`crst`).
    pub fn reset_connections(&mut self, from: usize, budget: &mut Budget) -> Slice<(), usize> {
        let reset =
            |(_, slot): (usize, &mut Slot)| (slot.conn.as_mut().map(|conn| conn.traffic = Traffic::default()), 0);
        Slice::take((from..).zip(self.conns.iter_mut().skip(from)), budget, |(at, _)| at, reset)
    }

    /// Lists watched paths, each with at most `most` of the sessions that watch it.
    pub fn list_watches(
        &self,
        from: WatchCursor,
        most: usize,
        budget: &mut Budget,
    ) -> Slice<(String, Vec<SessionId>), WatchCursor> {
        self.watches.list(from, most, budget, |slot| self.session_in(slot))
    }

    /// Returns the identities of a connection, including its address.
    pub fn identities(&self, id: ConnId) -> Option<Arc<[Id]>> {
        self.peek(id).map(|conn| Arc::clone(&conn.auth))
    }

    /// Returns the number of paths that a connection watches.
    pub fn watched_count(&self, id: ConnId) -> usize {
        self.peek(id).map_or(0, |_| self.watches.paths_of(id.slot))
    }

    /// Returns the paths that a connection watches, in no particular order.
    pub fn watched_by(&self, id: ConnId) -> impl Iterator<Item = &str> {
        self.peek(id).into_iter().flat_map(move |_| self.watches.watched_by(id.slot))
    }

    /// Returns the number of watched paths; `None` while it would include those of closed connections.
    pub fn watched_paths(&self) -> Option<usize> {
        self.leaving.is_empty().then(|| self.watches.summary().paths)
    }

    /// Returns at most `most` of the sessions that watch a path.
    pub fn some_watchers(&self, path: &str, most: usize) -> Vec<SessionId> {
        self.watches.watchers(path).filter_map(|slot| self.session_in(slot)).take(most).collect()
    }

    /// Restarts the timeout of a connection without a session, which waits for a long listing. Returns false if the
    /// connection is closed.
    pub fn keep_open(&mut self, now: Instant, id: ConnId) -> bool {
        self.conn(id).map(|conn| conn.opened = now).is_some()
    }

    fn session_in(&self, slot: u32) -> Option<SessionId> {
        self.conns[slot as usize].conn.as_ref().map(|conn| conn.session)
    }
}

impl ConnInfo {
    pub(super) fn of(id: ConnId, conn: &Conn) -> ConnInfo {
        let traffic = &conn.traffic;
        ConnInfo {
            id,
            peer: conn.peer,
            secure: conn.secure,
            session: conn.session,
            timeout_ms: conn.timeout_ms,
            established: conn.opened,
            outstanding: conn.outstanding(),
            received: traffic.received,
            sent: traffic.sent,
            last_op: traffic.last_op,
            last_cxid: traffic.last_cxid,
            last_zxid: traffic.last_zxid,
            last_response: traffic.last_response,
            last_latency_ns: traffic.last_latency_ns,
            latency: traffic.latency,
            work: conn.work,
        }
    }
}
