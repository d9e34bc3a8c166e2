//! What the source's log shows around the restore point: the numbers that were issued after it, and whether it lies in
//! the middle of a deletion.

use super::{Subtree, is_within};
use crate::frame::Frame;
use crate::ids::{SessionId, WallMs, Zxid};
use crate::tree::path;
use crate::txn::{self, TxnType, v1};
use std::collections::BTreeMap;

/// A longer pause ends a run of deletes.
pub(super) const MAX_PAUSE_MS: i64 = 60_000;
/// A run that has ended before the restore point is reported if it is this recent, and has this many deletes. It may be
/// the first attempt at the same deletion.
const EARLIER_RUN: (i64, u64) = (600_000, 10);

/// One operation of a transaction.
#[derive(Clone, Copy, Debug)]
pub enum Write<'a> {
    Create { path: &'a str, data: Option<&'a [u8]>, parent_counter: i32 },
    SetData { path: &'a str, data: Option<&'a [u8]>, version: i32 },
    Delete { path: &'a str },
    CloseSession,
}

impl Write<'_> {
    /// Returns the operations of a transaction; none if it cannot be decoded.
    pub(super) fn all_of<'f>(frame: &'f Frame<'_>) -> impl Iterator<Item = Write<'f>> {
        fn create<'a>(txn: &'a v1::ArchivedCreate<'_>) -> Write<'a> {
            let (data, parent_counter) = (txn.data.as_ref().map(|data| &**data), txn.parent_cversion.to_native());
            Write::Create { path: &txn.path, data, parent_counter }
        }
        fn set_data<'a>(txn: &'a v1::ArchivedSetData<'_>) -> Write<'a> {
            let (data, version) = (txn.data.as_ref().map(|data| &**data), txn.version.to_native());
            Write::SetData { path: &txn.path, data, version }
        }
        let (body, mut steps) = (frame.body(), &[][..]);
        let single = match TxnType::from_wire(frame.txn_type()) {
            Some(TxnType::Create) => txn::read_create(body).ok().map(create),
            Some(TxnType::SetData) => txn::read_set_data(body).ok().map(set_data),
            Some(TxnType::Delete) => txn::read_delete(body).ok().map(|txn| Write::Delete { path: &txn.path }),
            Some(TxnType::CloseSession) => Some(Write::CloseSession),
            Some(TxnType::Multi) => {
                steps = txn::read_multi(body).map_or(steps, |multi| &multi.ops[..]);
                None
            }
            _ => None,
        };
        let steps = steps.iter().filter_map(|step| match step {
            v1::ArchivedOp::Create { txn, .. } => Some(create(txn)),
            v1::ArchivedOp::SetData(txn) => Some(set_data(txn)),
            v1::ArchivedOp::Delete(txn) => Some(Write::Delete { path: &txn.path }),
            v1::ArchivedOp::Check => None,
        });
        single.into_iter().chain(steps)
    }
}

/// Deletes of one session in the subtree, without a long pause or a create of that session in between.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DeleteRun {
    pub session: SessionId,
    /// The last transaction before it.
    pub after: Zxid,
    /// Numbers of its deletes through the restore point, and after it.
    pub deletes: (u64, u64),
    last_at: WallMs,
    /// The parent of the znode that it deleted last.
    last_parent: String,
    deletes_root: bool,
    /// Number of all creates in the subtree before its first delete, and before its last.
    creates: (u64, u64),
}

impl DeleteRun {
    /// Returns true if it begins before the restore point, is not just the consumer of a queue, and continues after that
    /// point or is long.
    fn is_notable(&self) -> bool {
        let ((before, after), creates) = (self.deletes, self.creates.1 - self.creates.0);
        before > 0 && (after > 0 || before >= EARLIER_RUN.1) && (self.deletes_root || creates * 4 < before + after)
    }
}

/// What happened to a znode of the source after the restore point.
#[derive(Clone, Copy, Default, Debug)]
struct Later {
    /// The highest version that it had with other data.
    version: Option<i32>,
    counter: i32,
    is_deleted: bool,
}

#[derive(Debug)]
pub struct History {
    point: Zxid,
    /// The last transaction that was added.
    last: Zxid,
    /// One for each znode of the source.
    later: Vec<Later>,
    creates: u64,
    runs: BTreeMap<SessionId, DeleteRun>,
    /// The notable runs that have ended.
    ended: Vec<DeleteRun>,
    /// Time of the restore point.
    point_at: WallMs,
}

impl History {
    /// `source` is the state after the transaction `point`. All later calls must pass the same subtree.
    pub fn new(source: &Subtree, point: Zxid) -> History {
        let later = vec![Later::default(); source.znodes.len()];
        History {
            point,
            last: Zxid::ZERO,
            later,
            creates: 0,
            runs: BTreeMap::new(),
            ended: Vec::new(),
            point_at: WallMs(0),
        }
    }

    /// Adds a transaction of Ringkeeper.
    pub fn add_frame(&mut self, source: &Subtree, frame: &Frame<'_>) {
        self.last = self.last.max(frame.prev_zxid());
        self.add(source, (frame.zxid(), frame.wall(), frame.session()), Write::all_of(frame));
    }

    /// Adds the next transaction. Files may overlap, so one that is not newer than the last is ignored.
    pub fn add<'a>(
        &mut self,
        source: &Subtree,
        (zxid, wall, session): (Zxid, WallMs, SessionId),
        writes: impl IntoIterator<Item = Write<'a>>,
    ) {
        if zxid <= self.last {
            return;
        }
        for write in writes {
            if zxid > self.point {
                self.record_numbers(source, write);
            }
            match write {
                Write::Create { path, .. } if is_within(path, &source.root) => {
                    self.creates += 1;
                    self.end_run(session);
                }
                Write::CloseSession => self.end_run(session),
                // The server's own deletes of containers and TTL znodes have no session.
                Write::Delete { path } if is_within(path, &source.root) && session != SessionId::NONE => {
                    self.extend_run(session, path, zxid, wall).deletes_root |= path == source.root;
                }
                _ => {}
            }
        }
        self.last = zxid;
        if zxid <= self.point {
            self.point_at = wall;
        }
    }

    fn record_numbers(&mut self, source: &Subtree, write: Write<'_>) {
        let (path, data, version) = match write {
            Write::Create { path, data, parent_counter } => {
                if let Some(parent) = source.position(path::parent(path)) {
                    self.later[parent].counter = self.later[parent].counter.max(parent_counter);
                }
                (path, data, 0)
            }
            Write::SetData { path, data, version } => (path, data, version),
            Write::Delete { path } => {
                source.position(path).into_iter().for_each(|at| self.later[at].is_deleted = true);
                return;
            }
            Write::CloseSession => return,
        };
        let Some(at) = source.position(path) else { return };
        let znode = &source.znodes[at];
        // A restore writes the source's version and data again, which is no change.
        if version > znode.version || version == znode.version && data != znode.data.as_deref() {
            self.later[at].version = self.later[at].version.max(Some(version));
        }
    }

    fn extend_run(&mut self, session: SessionId, path: &str, zxid: Zxid, wall: WallMs) -> &mut DeleteRun {
        if self.runs.get(&session).is_some_and(|run| wall.0.saturating_sub(run.last_at.0) > MAX_PAUSE_MS) {
            self.end_run(session);
        }
        let (after, creates) = (self.last, (self.creates, self.creates));
        let run = self.runs.entry(session).or_insert(DeleteRun { session, after, creates, ..DeleteRun::default() });
        *(if zxid <= self.point { &mut run.deletes.0 } else { &mut run.deletes.1 }) += 1;
        path::parent(path).clone_into(&mut run.last_parent);
        (run.last_at, run.creates.1) = (wall, self.creates);
        run
    }

    fn end_run(&mut self, session: SessionId) {
        self.ended.extend(self.runs.remove(&session).filter(DeleteRun::is_notable));
    }

    /// Returns the run with the most deletes before the restore point, among those that may belong to a deletion after
    /// it: the run continues, or it was just before, and another session has then deleted the parent.
    pub fn cut_run(&self, source: &Subtree) -> Option<&DeleteRun> {
        let is_recent = |run: &DeleteRun| self.point_at.0.saturating_sub(run.last_at.0) <= EARLIER_RUN.0;
        let runs = self.runs.values().filter(|run| run.is_notable()).chain(&self.ended);
        runs.filter(|run| run.deletes.1 > 0 || is_recent(run) && self.is_deleted(source, &run.last_parent))
            .max_by_key(|run| run.deletes.0)
    }

    /// Returns the last transaction of the log, if that has any after the restore point.
    pub fn end(&self) -> Option<Zxid> {
        Some(self.last).filter(|last| *last > self.point)
    }

    /// Returns true if the log shows that this znode of the source was deleted after the restore point.
    pub fn is_deleted(&self, source: &Subtree, path: &str) -> bool {
        source.position(path).is_some_and(|at| self.later[at].is_deleted)
    }

    /// Raises the versions and counters of the source above those that were issued later. No transaction may be added
    /// afterwards.
    pub fn renumber(&self, source: &mut Subtree, current: &Subtree) {
        for (znode, later) in source.znodes.iter_mut().zip(&self.later) {
            // A negative counter has overflowed.
            if znode.counter >= 0 {
                znode.counter = znode.counter.max(later.counter);
            }
            // The highest version may be that of an earlier run of this restore.
            let is_restored = |highest: &i32| {
                current.get(&znode.path).is_some_and(|now| now.version >= *highest && now.data == znode.data)
            };
            if let Some(highest) = later.version.filter(|highest| !is_restored(highest)) {
                znode.version = highest.saturating_add(1);
            }
        }
    }
}
