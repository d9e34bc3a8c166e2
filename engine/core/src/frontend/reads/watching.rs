//! Sets the watches that reads ask for, and restores those of a client that has reconnected.
//!
//! A request sets all its watches in one step, in the state that its reply shows. A watch that was set in a later slice
//! would miss the transactions in between. As for a multi, the length of the request bounds that step.

use super::progress::{Progress, Read};
use super::reader::{Reader, watch_of};
use crate::acl::perms;
use crate::error_code::ErrorCode;
use crate::frontend::protocol::Dialect;
use crate::jute::clickhouse::Part;
use crate::jute::{self, Item, OpCode, Request, SetWatches, append_notification};
use crate::watch::{EventType, FiredWatches, WatchKind, WatchTable, WatcherType};
use crate::work;

/// Header zxid of events for changes that happened before their watch was set.
const REPLAYED: i64 = -1;
const VALID: &str = "the request was validated in its first slice";

/// The lists of a setWatches, in their order.
#[derive(Clone, Copy)]
enum Restored {
    Data,
    Exists,
    Children,
    Persistent,
    Recursive,
}

impl Reader<'_> {
    /// Sets the one-shot watch of the current part, unless it was set ahead. Returns true if the connection has got a
    /// watch that it did not have.
    pub(super) fn watch(&mut self, path: &str, kind: WatchKind, progress: &mut Progress) -> bool {
        progress.rejected_watches.is_none() && self.add_watch(path, kind, progress.offset, progress)
    }

    fn add_watch(&mut self, path: &str, kind: WatchKind, offset: usize, progress: &mut Progress) -> bool {
        self.viewer.spend(3 * work::EVENT);
        let before = self.shared.watches.summary().watches;
        self.shared.watches.add(self.requester.slot, path, kind);
        let is_new = self.shared.watches.summary().watches > before;
        if is_new {
            progress.watching_parts.push(offset);
        }
        is_new
    }

    /// Sets the watches that a read has not come to in its first slice. Their events then have the same order as if it
    /// had run to its end. A watch stays even if its part fails: later parts may have asked for the same one.
    pub(super) fn set_watches_ahead(&mut self, read: &Read<'_>, progress: &mut Progress) {
        let mut rejected = Vec::new();
        let (next, parts_left) = (progress.offset, progress.parts_left);
        // A listing that is under way has its watch.
        let begun = progress.walk.as_ref().map(|_| next);
        let is_clickhouse = self.requester.dialect == Dialect::ClickHouse;
        let mut set = |offset, request: &Request<'_>| {
            if Some(offset) != begun && !self.set_watch_of(request, offset, progress) {
                rejected.push(offset);
            }
        };
        if read.op != OpCode::MultiRead {
            set(0, &Request::decode(read.op.wire(), read.body).expect(VALID));
        } else if is_clickhouse {
            let mut rest = jute::Reader::new(&read.body[next..]);
            for _ in 0..parts_left {
                set(read.body.len() - rest.rest().len(), &Part::read(&mut rest).expect(VALID).0);
            }
        }
        (progress.has_set_watch, progress.rejected_watches) = (false, Some(rejected));
    }

    /// Sets the watch that answering a single read would set, if any. Returns false if that exceeds a limit.
    fn set_watch_of(&mut self, request: &Request<'_>, offset: usize, progress: &mut Progress) -> bool {
        let Some((path, kind)) = watch_of(request).filter(|_| self.virtual_node_of(request).is_none()) else {
            return true;
        };
        let is_watched = match self.viewer.readable(path) {
            Err(ErrorCode::NoNode) => request.op() == OpCode::Exists && !path.contains('\0'),
            found => found.is_ok(),
        };
        let is_admitted = self.admits_watch(path, kind);
        if is_admitted && is_watched {
            self.add_watch(path, kind, offset, progress);
        }
        is_admitted
    }

    /// Takes back the watch of a listing that has failed.
    pub(super) fn unwatch_children(&mut self, path: &str, progress: &mut Progress) {
        if self.shared.watches.remove(self.requester.slot, path, WatcherType::Children) {
            progress.watching_parts.pop();
        }
    }

    /// Restores the watches of a client that has reconnected and sends the last zxid that it has seen. Changes since
    /// then are appended to `out` as events; unchanged znodes are watched again.
    ///
    /// If the whole tree was replaced meanwhile, znodes may be older than the client has seen them, and their zxids do
    /// not show it: every existing znode counts as changed then.
    ///
    /// Source: `DataTree.setWatches`.
    pub(super) fn set_watches(&mut self, watches: &SetWatches<'_>, out: &mut Vec<u8>) {
        let is_replaced = watches.relative_zxid < self.viewer.view.restored_at().wire();
        let seen = if is_replaced { i64::MIN } else { watches.relative_zxid };
        for (list, paths) in [
            (Restored::Data, watches.data),
            (Restored::Exists, watches.exist),
            (Restored::Children, watches.child),
            (Restored::Persistent, watches.persistent),
            (Restored::Recursive, watches.persistent_recursive),
        ] {
            for path in paths.iter() {
                self.restore_watch(list, &path, seen, out);
                self.viewer.spend(4 * work::EVENT + path.len() as work::Work);
            }
        }
    }

    fn restore_watch(&mut self, list: Restored, path: &str, seen: i64, out: &mut Vec<u8>) {
        let node = self.viewer.view.get(path);
        let outcome = match (list, node.map(|node| node.stat())) {
            (Restored::Persistent, _) => Ok(WatchKind::Persistent),
            (Restored::Recursive, _) => Ok(WatchKind::Recursive),
            (Restored::Data | Restored::Children, None) => Err(EventType::NodeDeleted),
            (Restored::Data, Some(stat)) if stat.mzxid > seen => Err(EventType::NodeDataChanged),
            (Restored::Children, Some(stat)) if stat.pzxid > seen => Err(EventType::NodeChildrenChanged),
            (Restored::Exists, Some(_)) => Err(EventType::NodeCreated),
            (Restored::Data | Restored::Exists, _) => Ok(WatchKind::Data),
            (Restored::Children, _) => Ok(WatchKind::Child),
        };
        match outcome {
            Ok(kind) => self.shared.watches.add(self.requester.slot, path, kind),
            // As with live events, the watch is used up even if the client may not learn of the change.
            Err(_) if node.is_some_and(|node| !self.viewer.may(node.acl(), perms::READ)) => {}
            Err(event) => append_notification(out, REPLAYED, event as i32, path),
        }
    }
}

impl Progress {
    /// Removes the watches that a read has set, because it has failed or begins again. Returns those that have fired
    /// meanwhile. Their events must be cancelled: a client registers its watcher when the reply arrives, and expects no
    /// event before that.
    pub fn withdraw_watches(&mut self, op: OpCode, body: &[u8], watches: &mut WatchTable, slot: u32) -> FiredWatches {
        let mut fired = FiredWatches::default();
        for offset in core::mem::take(&mut self.watching_parts) {
            let request = match op {
                OpCode::MultiRead => Part::read(&mut jute::Reader::new(&body[offset..])).ok().map(|part| part.0),
                _ => Request::decode(op.wire(), body).ok(),
            };
            let Some((path, kind)) = request.as_ref().and_then(watch_of) else { continue };
            let which = if kind == WatchKind::Child { WatcherType::Children } else { WatcherType::Data };
            if !watches.remove(slot, path, which) {
                fired.insert(path, kind);
            }
        }
        fired
    }
}
