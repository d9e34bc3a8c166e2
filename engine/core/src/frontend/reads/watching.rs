//! Sets the watches that reads ask for, and restores those of a client that has reconnected.

use super::progress::{Progress, Read, Step};
use super::reader::{Reader, watch_of};
use crate::acl::perms;
use crate::error_code::ErrorCode;
use crate::frontend::protocol::Dialect;
use crate::ids::Stat;
use crate::jute::clickhouse::Part;
use crate::jute::{self, Item, OpCode, Request, append_notification};
use crate::tree::ViewNode;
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

const LISTS: [Restored; 5] =
    [Restored::Data, Restored::Exists, Restored::Children, Restored::Persistent, Restored::Recursive];

impl Reader<'_> {
    /// Sets a one-shot watch as of the state that is read. If the znode has changed since, the event goes to
    /// `late_events` instead. Returns true if the connection has got a watch that it did not have.
    pub(super) fn watch(&mut self, path: &str, kind: WatchKind, progress: &mut Progress) -> bool {
        if progress.is_overtaken() {
            return false;
        }
        self.viewer.spend(3 * work::EVENT);
        // In the first slice, the transactions after its state have yet to fire their watches.
        if let Some(newer) = self.viewer.view.newer().filter(|_| !self.is_first_slice) {
            let now = newer.get(path);
            let (before, after) = (self.viewer.view.get(path).map(|node| node.stat()), now.map(|node| node.stat()));
            if let Some(event) = change_between(before, after, kind) {
                self.replay(event, path, now, &mut progress.late_events);
                return false;
            }
        }
        let before = self.shared.watches.summary().watches;
        self.shared.watches.add(self.requester.slot, path, kind);
        let is_new = self.shared.watches.summary().watches > before;
        if is_new {
            progress.watching_parts.push(progress.offset);
        }
        is_new
    }

    /// Sets the watches that an overtaken read has not come to in its first slice. Their events then have the same
    /// order as if it had run to its end. They stay even if it fails: later requests may have asked for the same ones.
    pub(super) fn set_watches_ahead(&mut self, read: &Read<'_>, progress: &mut Progress) {
        let mut rejected = Vec::new();
        // A listing that is under way has its watch.
        let begun = progress.walk.as_ref().map(|_| progress.offset);
        let is_dialect = self.requester.dialect != Dialect::ZooKeeper;
        let mut set = |offset, request: &Request<'_>| {
            if Some(offset) != begun && !self.set_watch_of(request) {
                rejected.push(offset);
            }
        };
        if read.op != OpCode::MultiRead {
            set(0, &Request::decode(read.op.wire(), read.body).expect(VALID));
        } else if is_dialect {
            let mut rest = jute::Reader::new(&read.body[progress.offset..]);
            for _ in 0..progress.parts_left {
                set(read.body.len() - rest.rest().len(), &Part::read(&mut rest).expect(VALID).0);
            }
        }
        progress.watching_parts.clear();
        (progress.has_set_watch, progress.rejected_watches) = (false, Some(rejected));
    }

    /// Sets the watch that answering a single read would set, if any. Returns false if that exceeds a limit.
    fn set_watch_of(&mut self, request: &Request<'_>) -> bool {
        let Some((path, kind)) = watch_of(request).filter(|_| self.virtual_node_of(request).is_none()) else {
            return true;
        };
        let is_watched = match self.viewer.readable(path) {
            Err(ErrorCode::NoNode) => request.op() == OpCode::Exists && !path.contains('\0'),
            found => found.is_ok(),
        };
        let is_admitted = self.admits_watch(path, kind);
        if is_admitted && is_watched {
            self.viewer.spend(3 * work::EVENT);
            self.shared.watches.add(self.requester.slot, path, kind);
        }
        is_admitted
    }

    /// Takes back the watch of a listing that has failed.
    pub(super) fn unwatch_children(&mut self, path: &str, progress: &mut Progress) {
        if self.shared.watches.remove(self.requester.slot, path, WatcherType::Children) {
            progress.watching_parts.pop();
        }
    }

    /// As with live events, the watch is used up even if the client may not learn of the change.
    fn replay(&self, event: EventType, path: &str, node: Option<ViewNode<'_>>, out: &mut Vec<u8>) {
        if node.is_none_or(|node| self.viewer.may(node.acl(), perms::READ)) {
            append_notification(out, REPLAYED, event as i32, path);
        }
    }

    /// Restores the watches of a client that has reconnected and sends the last zxid that it has seen. Changes since
    /// then are appended to `out` as events; unchanged znodes are watched again. `body` has been validated, and has
    /// `lists` lists.
    ///
    /// If the whole tree was replaced meanwhile, znodes may be older than the client has seen them, and their zxids do
    /// not show it: every existing znode counts as changed then.
    ///
    /// Source: `DataTree.setWatches`.
    pub(super) fn set_watches(
        &mut self,
        (body, lists): (&[u8], usize),
        progress: &mut Progress,
        out: &mut Vec<u8>,
    ) -> Step {
        let seen = jute::Reader::new(body).i64().expect(VALID);
        let seen = if seen < self.viewer.view.restored_at().wire() { i64::MIN } else { seen };
        let mut rest = jute::Reader::new(&body[progress.offset.max(size_of::<i64>())..]);
        loop {
            while progress.parts_left == 0 {
                if progress.lists_begun == lists {
                    return Step::Done;
                }
                progress.parts_left = rest.count(1).expect(VALID).unwrap_or(0);
                progress.lists_begun += 1;
            }
            let path = rest.required_string().expect(VALID);
            self.restore_watch(LISTS[progress.lists_begun - 1], &path, seen, out);
            (progress.parts_left, progress.offset) = (progress.parts_left - 1, body.len() - rest.rest().len());
            self.viewer.spend(4 * work::EVENT + path.len() as work::Work);
            if self.viewer.work() >= self.quantum() {
                return Step::Paused;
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
            Err(event) => self.replay(event, path, node, out),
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

/// Returns the event that a one-shot watch would have got between two states of a znode.
fn change_between(before: Option<Stat>, after: Option<Stat>, kind: WatchKind) -> Option<EventType> {
    let Some(before) = before else { return after.map(|_| EventType::NodeCreated) };
    let Some(after) = after.filter(|after| after.czxid == before.czxid) else { return Some(EventType::NodeDeleted) };
    if kind == WatchKind::Child {
        let children = |stat: &Stat| (stat.pzxid, stat.num_children);
        (children(&before) != children(&after)).then_some(EventType::NodeChildrenChanged)
    } else {
        (before.mzxid != after.mzxid).then_some(EventType::NodeDataChanged)
    }
}
