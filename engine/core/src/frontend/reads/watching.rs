//! Sets the watches that reads ask for, and restores those of a client that has reconnected.

use super::Frontend;
use super::connection::Outgoing;
use super::reads::{Progress, Reader, Step, watch_of};
use crate::acl::perms;
use crate::ids::{ConnId, Stat};
use crate::jute::clickhouse::Part;
use crate::jute::{self, Item, OpCode, Request, append_notification};
use crate::tree::ViewNode;
use crate::watch::{EventType, FiredWatches, WatchKind, WatcherType};
use crate::work;

/// Header zxid of events for changes that happened before their watch was set.
const REPLAYED: i64 = -1;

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

impl Frontend {
    /// Sets a one-shot watch as of the state that is read. If the znode has changed since, the event goes to `late_events`
    /// instead. Returns true if the connection has got a watch that it did not have.
    pub(super) fn watch(&mut self, reader: &Reader<'_>, path: &str, kind: WatchKind, progress: &mut Progress) -> bool {
        reader.spend(3 * work::EVENT);
        if let Some(newer) = reader.view.newer() {
            let now = newer.get(path);
            let (before, after) = (reader.view.get(path).map(|node| node.stat()), now.map(|node| node.stat()));
            if let Some(event) = change_between(before, after, kind) {
                self.replay(reader, event, path, now, &mut progress.late_events);
                return false;
            }
        }
        let before = self.watches.summary().watches;
        self.watches.add(reader.conn.slot, path, kind);
        let is_new = self.watches.summary().watches > before;
        if is_new {
            progress.watching_parts.push(progress.offset);
        }
        is_new
    }

    /// Takes back the watches of a read that has failed or begins again, and the events that they have queued. A client
    /// registers its watcher when the reply arrives, and expects no event before that.
    pub(super) fn withdraw_watches(&mut self, id: ConnId, (op, body): (OpCode, &[u8]), progress: &mut Progress) {
        let mut fired = FiredWatches::default();
        for offset in core::mem::take(&mut progress.watching_parts) {
            let request = match op {
                OpCode::MultiRead => Part::read(&mut jute::Reader::new(&body[offset..])).ok().map(|part| part.0),
                _ => Request::decode(op.wire(), body).ok(),
            };
            let Some((path, kind)) = request.as_ref().and_then(watch_of) else { continue };
            let which = if kind == WatchKind::Child { WatcherType::Children } else { WatcherType::Data };
            if !self.watches.remove(id.slot, path, which) {
                fired.insert(path, kind);
            }
        }
        let Some(conn) = self.conn(id).filter(|_| !fired.is_empty()) else { return };
        let first = conn.queued.iter().rposition(|output| matches!(output, Outgoing::LongRead)).map_or(0, |at| at + 1);
        // Events that other connections share cannot be cancelled there.
        let mut later = Vec::new();
        for mut output in conn.queued.split_off(first) {
            loop {
                let Outgoing::Backlog(range) = output else { break later.push(output) };
                let (delivery, rest) = self.take_from_backlog(id, range);
                later.push(Outgoing::Events(delivery));
                let Some(rest) = rest else { break };
                output = Outgoing::Backlog(rest);
            }
        }
        // Newest first: an older event for the same path belongs to a watch of an earlier request.
        for output in later.iter_mut().rev() {
            if let Outgoing::Events(delivery) = output {
                delivery.cancel(&mut fired);
            }
        }
        self.conn(id).expect("it had the events").queued.extend(later);
    }

    /// Takes back the watch of a listing that has failed.
    pub(super) fn unwatch_children(&mut self, reader: &Reader<'_>, path: &str, progress: &mut Progress) {
        if self.watches.remove(reader.conn.slot, path, WatcherType::Children) {
            progress.watching_parts.pop();
        }
    }

    /// As with live events, the watch is used up even if the client may not learn of the change.
    fn replay(&self, reader: &Reader<'_>, event: EventType, path: &str, node: Option<ViewNode<'_>>, out: &mut Vec<u8>) {
        if node.is_none_or(|node| self.may(reader, node.acl(), perms::READ)) {
            append_notification(out, REPLAYED, event as i32, path);
        }
    }

    /// Restores the watches of a client that has reconnected and sends the last zxid that it has seen. Changes since then
    /// are appended to `out` as events; unchanged znodes are watched again. `body` has been validated, and has `lists` lists.
    ///
    /// If the whole tree was replaced meanwhile, znodes may be older than the client has seen them, and their zxids do not
    /// show it: every existing znode counts as changed then.
    ///
    /// Source: `DataTree.setWatches`.
    pub(super) fn set_watches(
        &mut self,
        reader: &Reader<'_>,
        (body, lists): (&[u8], usize),
        progress: &mut Progress,
        out: &mut Vec<u8>,
    ) -> Step {
        const VALID: &str = "the request was validated in its first slice";
        let seen = jute::Reader::new(body).i64().expect(VALID);
        let seen = if seen < reader.view.restored_at().wire() { i64::MIN } else { seen };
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
            self.restore_watch(reader, LISTS[progress.lists_begun - 1], &path, seen, out);
            (progress.parts_left, progress.offset) = (progress.parts_left - 1, body.len() - rest.rest().len());
            if reader.spend(4 * work::EVENT + path.len() as work::Work) {
                return Step::Paused;
            }
        }
    }

    fn restore_watch(&mut self, reader: &Reader<'_>, list: Restored, path: &str, seen: i64, out: &mut Vec<u8>) {
        let node = reader.view.get(path);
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
            Ok(kind) => self.watches.add(reader.conn.slot, path, kind),
            Err(event) => self.replay(reader, event, path, node, out),
        }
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
