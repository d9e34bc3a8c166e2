//! Collects the parts of a server's status whose size depends on its clients: connections, watches, sessions, quotas.
//! The console uses the same reads to look up a single session.

use crate::executor::{AdminCommand, Executors, Reader, ServerContext, View};
use crate::monitoring::Viewer;
use ringkeeper_core::frontend::{ConnInfo, NamespaceRequests};
use ringkeeper_core::ids::{ConnId, SessionId};
use ringkeeper_core::listing::Slice;
use ringkeeper_core::replica::{DeadlineCursor, ListedDeadline};
use ringkeeper_core::tree::{EphemeralCursor, ListedSession, NamespaceCursor, Usage};
use ringkeeper_core::watch::WatchCursor;
use ringkeeper_core::work::{self, Budget};
use ringkeeper_event_loop::REPLICA;
use ringkeeper_monitoring::{
    Connection, Deadlines, MemoryUse, Namespace, Needs, Reset, ServerStatus, WatchCounts, Watches,
};
use std::collections::{BTreeMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

impl ServerContext {
    /// Runs the command, and collects the parts of the status that are needed and that the viewer may see. Blocks, so
    /// no executor may call it. Returns `None` if an executor does not respond within `timeout`, which restarts with
    /// each read. Listings that would take too much memory are left out, and `is_too_large` is set.
    pub(crate) fn collect(
        &self,
        viewer: &Viewer,
        executors: &Executors,
        needs: Needs,
        command: Option<AdminCommand>,
        timeout: Duration,
    ) -> Option<ServerStatus> {
        let reader = |label| executors.reader(label, timeout);
        if command == Some(AdminCommand::Reset(Reset::Connections)) {
            reader("reset of connection statistics").reset_connections()?;
        }
        let mut status = executors.query(needs, command).wait(timeout)?;
        let mut byte_budget = ByteBudget::from_headroom(self.live.memory());
        if needs.connections {
            reader("connection listing")
                .connections(listed_connection, |batch| status.listings.connections.extend(batch))?;
        }
        if needs.watches {
            status.listings.watches = reader("watch listing").watches(viewer, &mut byte_budget)?;
        }
        if needs.watch_counts {
            status.listings.watch_counts = Some(reader("watch summary").watch_counts()?);
        }
        if needs.sessions {
            reader("dump").dump(viewer, &mut status, &mut byte_budget)?;
        }
        if needs.metrics {
            reader("quota listing").list(
                String::new(),
                |_, tree, from, budget| tree.list_quotas(&from, budget),
                |batch| {
                    batch.into_iter().for_each(|(name, quota)| status.tree.quotas.entry(name).or_default().add(&quota))
                },
            )?;
            viewer.restrict_quotas(reader("ACL check of quotas"), &mut status)?;
        }
        if needs.namespaces {
            status.tree.namespaces = Some(reader("namespace listing").namespaces(viewer)?);
        }
        if needs.paths {
            viewer.restrict_requests(reader("ACL check of paths"), &mut status)?;
        }
        status.listings.is_too_large = byte_budget.is_exceeded();
        Some(self.add_process_status(status, needs))
    }
}

/// Bytes that a listing of paths may still have; `None` once it has exceeded them.
struct ByteBudget(Option<usize>);

impl ByteBudget {
    /// Collecting and formatting take several times the memory of the result.
    const HEADROOM_DIVISOR: u64 = 6;
    const MIN_BYTES: usize = 1 << 20;
    /// Bytes of a line without its path.
    const LINE_BYTES: usize = 32;

    fn from_headroom(memory: MemoryUse) -> ByteBudget {
        // 0 means that the limit is unknown.
        let headroom = if memory.limit == 0 { u64::MAX } else { memory.limit.saturating_sub(memory.used) };
        ByteBudget(Some(usize::try_from(headroom / Self::HEADROOM_DIVISOR).unwrap_or(usize::MAX).max(Self::MIN_BYTES)))
    }

    /// Counts a path that is shown in `lines` lines. Returns false if it does not fit.
    fn try_charge(&mut self, path: &str, lines: usize) -> bool {
        self.0 = self.0.and_then(|left| left.checked_sub((path.len() + Self::LINE_BYTES) * lines));
        !self.is_exceeded()
    }

    fn is_exceeded(&self) -> bool {
        self.0.is_none()
    }
}

/// Converts a connection of a listing.
pub(crate) fn listed_connection(view: &mut View<'_>, info: &ConnInfo) -> Option<Connection> {
    let reading = !view.is_stopping && view.event_loop.frontend().accepts_input(info.id);
    Some(Connection::from_info(info, reading, view.clocks))
}

impl Reader<'_> {
    /// Lists the connections of all executors. `convert` runs on the executor.
    pub(crate) fn connections<T: Send + 'static>(
        self,
        convert: impl Fn(&mut View<'_>, &ConnInfo) -> Option<T> + Clone + Send + 'static,
        mut on_batch: impl FnMut(Vec<T>),
    ) -> Option<()> {
        let slice = move |view: &mut View<'_>, from, budget: &mut Budget| {
            let Slice { entries, next } = view.event_loop.frontend().list_connections(from, budget);
            Slice { entries: entries.iter().filter_map(|info| convert(view, info)).collect(), next }
        };
        self.executors.indexes().try_for_each(|executor| self.list_at(executor, 0, slice.clone(), &mut on_batch))
    }

    /// Lists the sessions of the ensemble in the order of ids.
    pub(crate) fn sessions(self, on_batch: impl FnMut(Vec<ListedSession>)) -> Option<()> {
        self.list(SessionId(i64::MIN), |_, tree, from, budget| tree.list_sessions(from, budget), on_batch)
    }

    /// Returns paths that a session watches, sorted. They are a sample if there are more than `limit`, or if they are
    /// too long for one read.
    pub(crate) fn watches_of(self, session: SessionId, limit: usize) -> Option<Vec<String>> {
        let mut conns: Vec<ConnId> = Vec::new();
        self.connections(move |_, info| (info.session == session).then_some(info.id), |batch| conns.extend(batch))?;
        let mut paths = Vec::new();
        for conn in conns {
            let executor = usize::from(conn.frontend);
            let watched = self.read_at(executor, move |view, budget| {
                let watched = view.event_loop.frontend().watched_by(conn).take(limit);
                Slice::take(watched, budget, drop, |path| (Some(path.to_owned()), work::bytes(path.len())))
            })?;
            paths.extend(watched.entries);
        }
        paths.sort_unstable();
        paths.dedup();
        Some(paths)
    }

    /// Lists the namespaces that take the most memory, the largest first.
    pub(crate) fn largest_namespaces(self) -> Option<Vec<(String, Usage)>> {
        let mut largest = Vec::new();
        let start = NamespaceCursor::default();
        self.list(start, |_, tree, from, budget| tree.list_namespaces(from, budget), |batch| largest.extend(batch))?;
        Some(largest)
    }

    /// Lists those of the largest namespaces that the viewer may read, with the requests of this server's clients.
    fn namespaces(self, viewer: &Viewer) -> Option<Vec<Namespace>> {
        let largest = self.largest_namespaces()?;
        let visible =
            viewer.filter(self, largest, |viewer, tree, (path, _), budget| viewer.sees_znode(tree, path, budget))?;
        let paths: Vec<String> = visible.iter().map(|(path, _)| path.clone()).collect();
        let by_executor: Vec<Vec<NamespaceRequests>> =
            self.read_each(move |frontend, _| paths.iter().map(|path| frontend.namespace_requests(path)).collect())?;
        let with_requests = |(at, (path, usage))| {
            let mut requests = NamespaceRequests::default();
            by_executor.iter().for_each(|of_executor| requests.merge(&of_executor[at]));
            Namespace { path, usage, requests }
        };
        Some(visible.into_iter().enumerate().map(with_requests).collect())
    }

    fn reset_connections(self) -> Option<()> {
        self.executors.indexes().try_for_each(|executor| {
            self.list_at(
                executor,
                0,
                |view, from, budget| view.event_loop.frontend().reset_connections(from, budget),
                drop,
            )
        })
    }

    /// Lists the watched paths of all executors, each with at most `max_sessions` sessions.
    fn watched_paths(self, max_sessions: usize, mut on_batch: impl FnMut(Vec<(String, Vec<SessionId>)>)) -> Option<()> {
        let slice = move |view: &mut View<'_>, from, budget: &mut Budget| {
            view.event_loop.frontend().list_watches(from, max_sessions, budget)
        };
        let list = |executor| self.list_at(executor, WatchCursor::default(), slice, &mut on_batch);
        self.executors.indexes().try_for_each(list)
    }

    fn watches(self, viewer: &Viewer, byte_budget: &mut ByteBudget) -> Option<Watches> {
        let mut watched = Vec::new();
        self.watched_paths(usize::MAX, |batch| {
            watched.extend(batch.into_iter().filter(|(path, sessions)| byte_budget.try_charge(path, sessions.len())));
        })?;
        if byte_budget.is_exceeded() {
            return Some(Watches::default());
        }
        let mut watched =
            viewer.filter(self, watched, |viewer, tree, (path, _), budget| viewer.sees_watch(tree, path, budget))?;
        watched.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
        Some(Watches::from_sorted_paths(watched.iter_mut().map(|(path, sessions)| (&**path, std::mem::take(sessions)))))
    }

    fn watch_counts(self) -> Option<WatchCounts> {
        let (mut sessions, mut watches) = (HashSet::new(), 0);
        self.connections(
            |view, info| {
                Some((info.session, view.event_loop.frontend().watched_count(info.id))).filter(|(_, count)| *count > 0)
            },
            |batch| {
                watches += batch.iter().map(|(_, count)| count).sum::<usize>();
                sessions.extend(batch.into_iter().map(|(session, _)| session));
            },
        )?;
        let mut counts = self.read_each(|frontend, _| frontend.watched_paths())?;
        // Executors without watches do not matter. `None` means that an executor has no exact count.
        counts.retain(|count| *count != Some(0));
        let paths = match counts[..] {
            [] => 0,
            [Some(count)] => count,
            // A path that is watched on several executors counts once.
            _ => {
                let (hasher, mut hashes) = (RandomState::new(), HashSet::new());
                self.watched_paths(1, |batch| hashes.extend(batch.iter().map(|(path, _)| hasher.hash_one(path))))?;
                hashes.len()
            }
        };
        Some(WatchCounts { sessions: sessions.len(), paths, watches })
    }

    /// Adds the sessions with their deadlines, ephemeral znodes and connections.
    fn dump(self, viewer: &Viewer, status: &mut ServerStatus, byte_budget: &mut ByteBudget) -> Option<()> {
        self.add_session_deadlines(status)?;
        let timeouts = &mut status.listings.session_timeouts;
        self.sessions(|batch| timeouts.extend(batch.iter().map(|session| (session.id, session.timeout_ms))))?;

        let mut ephemerals = Vec::new();
        self.list(
            EphemeralCursor::ALL,
            |_, tree, from, budget| tree.list_ephemerals(from, budget),
            |batch| ephemerals.extend(batch.into_iter().filter(|ephemeral| byte_budget.try_charge(&ephemeral.path, 1))),
        )?;
        if byte_budget.is_exceeded() {
            return Some(());
        }
        let mut ephemerals = viewer
            .filter(self, ephemerals, |viewer, tree, znode, budget| viewer.sees_znode(tree, &znode.path, budget))?;
        ephemerals.sort_unstable();
        for ephemeral in ephemerals {
            match status.listings.ephemerals.last_mut() {
                Some((owner, paths)) if *owner == ephemeral.owner => paths.push(ephemeral.path),
                _ => status.listings.ephemerals.push((ephemeral.owner, vec![ephemeral.path])),
            }
        }

        let mut connections = Vec::new();
        let deadline = |view: &mut View<'_>, info: &ConnInfo| {
            let timeout = match info.session {
                SessionId::NONE => view.event_loop.frontend().sessionless_timeout(),
                _ => Duration::from_millis(u64::try_from(info.timeout_ms).unwrap_or(0)),
            };
            let last_active = info.established.max(info.last_response);
            Some((view.clocks.wall_at(last_active.plus(timeout)), (info.peer, info.session)))
        };
        self.connections(deadline, |batch| connections.extend(batch))?;
        status.listings.connection_deadlines = Deadlines::by_second(connections);
        Some(())
    }

    fn add_session_deadlines(self, status: &mut ServerStatus) -> Option<()> {
        // A session that is listed again replaces its earlier deadline.
        let mut sessions: BTreeMap<SessionId, ListedDeadline> = BTreeMap::new();
        self.list_at(
            REPLICA,
            DeadlineCursor::START,
            |view, from, budget| {
                view.event_loop.replica().expect("REPLICA runs the replica").io.replica.list_deadlines(from, budget)
            },
            |batch| sessions.extend(batch.into_iter().map(|deadline| (deadline.session, deadline))),
        )?;
        let clocks = self.read_at(REPLICA, |view, _| view.clocks)?;
        let grouped = |local: bool| {
            let mut buckets: BTreeMap<_, Vec<SessionId>> = BTreeMap::new();
            for deadline in sessions.values().filter(|deadline| deadline.local == local) {
                buckets.entry(deadline.expires).or_default().push(deadline.session);
            }
            Deadlines::from_monotonic(buckets, clocks)
        };
        status.listings.sessions = grouped(false);
        status.listings.local_sessions = status.listings.local_sessions.is_some().then(|| grouped(true));
        Some(())
    }
}
