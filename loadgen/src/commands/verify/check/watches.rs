//! Checks watches: each fires once, only for a matching change, and before its session sees a newer state.

use super::indexed::IndexedHistory;
use super::model::{Model, parent};
use super::report::CheckReport;
use crate::commands::verify::history::{Entry, Op, OpRequest, WatchKind};
use ringkeeper_protocol::jute::WatcherEvent;
use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};

const ORDER_GUARANTEE: &str = "a watch event arrives before any newer state is seen";
const ONCE_GUARANTEE: &str = "a watch fires once, and only for a matching change";

/// A watch that has not fired.
#[derive(Clone, Copy)]
struct Watch {
    /// Zxid of the response that set the watch or, for a missing node, last restored it.
    since: i64,
    /// Index of the operation that set the watch.
    op: usize,
    /// The node existed. Otherwise a server on which `setWatches` restores the watch cannot detect that the node was
    /// created and deleted meanwhile.
    existed: bool,
}

/// An event that a session must receive before any response with this zxid or a later one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct DueEvent<'h> {
    zxid: i64,
    path: &'h str,
    kind: WatchKind,
    /// [`Watch::since`], which distinguishes the watch from later ones on the same path.
    since: i64,
}

/// Watches of a session, and its events that are due.
#[derive(Default)]
struct SessionWatches<'h> {
    watches: HashMap<(&'h str, WatchKind), Watch>,
    /// Expected events, the lowest zxid first.
    due: BinaryHeap<Reverse<DueEvent<'h>>>,
}

pub fn check<'h>(history: &IndexedHistory<'h>, model: &'h Model<'h>, report: &mut CheckReport) {
    let mut sessions: HashMap<i64, SessionWatches<'h>> = HashMap::new();
    let triggers = Triggers::new(model);
    for (entry, &index) in history.entries.iter().zip(&history.op_index) {
        match entry {
            Entry::Op(op) if op.returned.is_some() => {
                let watches = sessions.entry(op.session).or_default();
                watches.on_response(history, index, report);
                watches.register_watch(op, index, &triggers);
            }
            Entry::Event { session, zxid, kind, path, client, at } => {
                let watches = sessions.entry(*session).or_default();
                if let Err(reason) = watches.on_event(path, *kind, *zxid, &triggers) {
                    report.add_violation(ONCE_GUARANTEE, || {
                        format!(
                            "client {client} (session 0x{session:x}) was notified at {:.6} s that {path} {}: {reason}",
                            *at as f64 / 1e9,
                            describe_event(*kind)
                        )
                    });
                }
            }
            _ => {}
        }
    }
}

fn describe_event(event_type: i32) -> &'static str {
    match event_type {
        WatcherEvent::CREATED => "was created",
        WatcherEvent::DELETED => "was deleted",
        WatcherEvent::DATA_CHANGED => "had its data changed",
        WatcherEvent::CHILDREN_CHANGED => "had its children changed",
        _ => "was changed in an unknown way",
    }
}

/// Changes that fire watches.
struct Triggers<'h> {
    model: &'h Model<'h>,
    /// Zxids at which the children of each node changed.
    child_change_zxids: HashMap<&'h str, Vec<i64>>,
}

impl<'h> Triggers<'h> {
    fn new(model: &'h Model<'h>) -> Triggers<'h> {
        let mut child_change_zxids: HashMap<&'h str, Vec<i64>> = HashMap::new();
        for (&parent, children) in &model.children {
            let zxids = child_change_zxids.entry(parent).or_default();
            for child in children {
                let changes = model.node_history(child).changes.iter();
                zxids.extend(changes.filter(|change| change.is_create_or_delete()).map(|change| change.zxid));
            }
            zxids.sort_unstable();
        }
        Triggers { model, child_change_zxids }
    }

    /// Returns the zxid of the first known change after a zxid that fires a watch of this kind.
    fn next_trigger(&self, path: &str, kind: WatchKind, since: i64) -> Option<i64> {
        let node = self.model.node_history(path);
        match kind {
            WatchKind::Data => node.first_after(since).map(|change| change.zxid),
            WatchKind::Child => {
                let deletion = node.changes[node.count_through(since)..].iter().find(|change| change.after.is_none());
                let zxids = self.child_change_zxids.get(path).map_or(&[][..], Vec::as_slice);
                let child = zxids.get(zxids.partition_point(|zxid| *zxid <= since)).copied();
                child.into_iter().chain(deletion.map(|change| change.zxid)).min()
            }
        }
    }

    /// Returns true if an operation of unknown outcome, or the end of a session, may have fired the watch.
    fn is_uncertain(&self, path: &str, kind: WatchKind, since: i64) -> bool {
        let unknown =
            |path: &str| self.model.node_history(path).uncertain.iter().any(|candidate| candidate.high > since);
        let mut children = self.model.children.get(path).into_iter().flatten();
        unknown(path)
            || kind == WatchKind::Child
                && (children.any(|child| unknown(child))
                    || self.model.unresolved_sequentials.iter().any(|prefix| parent(prefix) == Some(path)))
    }
}

impl<'h> SessionWatches<'h> {
    /// Handles a response: events of all changes up to its zxid must have come before.
    fn on_response(&mut self, history: &IndexedHistory<'h>, index: usize, report: &mut CheckReport) {
        let op = history.ops[index];
        // A closing session gets no events for the deletion of its ephemeral nodes.
        let through = if op.request == OpRequest::Close { op.zxid.saturating_sub(1) } else { op.zxid };
        if let OpRequest::SetWatches { .. } = op.request {
            // A restored watch on a missing node may have missed changes: see `Watch::existed`.
            for watch in self.watches.values_mut().filter(|watch| !watch.existed) {
                watch.since = watch.since.max(op.zxid);
            }
        }
        while let Some(Reverse(DueEvent { zxid, path, kind, since })) = self.due.peek().copied()
            && zxid <= through
        {
            self.due.pop();
            if let Some(watch) = self.watches.get(&(path, kind)).filter(|watch| watch.since == since) {
                report.add_violation(ORDER_GUARANTEE, || {
                    format!(
                        "{op} returned before the watch event for the change of {path} at 0x{zxid:x}; the watch \
                         was set by {}",
                        history.ops[watch.op]
                    )
                });
            }
        }
    }

    /// Registers the watch that a read set, or those that `setWatches` restored.
    fn register_watch(&mut self, op: &'h Op, index: usize, triggers: &Triggers<'h>) {
        let (path, kind) = match &op.request {
            OpRequest::Get { path, watch: true } if op.err == 0 => (path, WatchKind::Data),
            OpRequest::Exists { path, watch: true } => (path, WatchKind::Data),
            OpRequest::Children { path, watch: true } if op.err == 0 => (path, WatchKind::Child),
            OpRequest::SetWatches { .. } => {
                let restored: Vec<(&str, WatchKind, i64)> = self
                    .watches
                    .iter()
                    .filter(|(_, watch)| !watch.existed)
                    .map(|((path, kind), watch)| (*path, *kind, watch.since))
                    .collect();
                for (path, kind, since) in restored {
                    self.expect_event(path, kind, since, triggers);
                }
                return;
            }
            _ => return,
        };
        let key = (path.as_str(), kind);
        let watch = self.watches.entry(key).or_insert(Watch { since: op.zxid, op: index, existed: op.err == 0 });
        watch.existed = op.err == 0;
        let since = watch.since;
        self.expect_event(path, kind, since, triggers);
    }

    fn expect_event(&mut self, path: &'h str, kind: WatchKind, since: i64, triggers: &Triggers<'h>) {
        if let Some(zxid) = triggers.next_trigger(path, kind, since) {
            self.due.push(Reverse(DueEvent { zxid, path, kind, since }));
        }
    }

    /// Handles an event. Removes the watches that it fires. Returns an error if there are none, or no change explains
    /// it. The event's type selects the watches, but is not compared with the type of the change.
    fn on_event(&mut self, path: &'h str, event_type: i32, zxid: i64, triggers: &Triggers<'h>) -> Result<(), String> {
        let kinds: &[WatchKind] = match event_type {
            WatcherEvent::CREATED | WatcherEvent::DATA_CHANGED => &[WatchKind::Data],
            WatcherEvent::DELETED => &[WatchKind::Data, WatchKind::Child],
            WatcherEvent::CHILDREN_CHANGED => &[WatchKind::Child],
            _ => return Err(format!("unknown event type {event_type}")),
        };
        let triggered: Vec<(WatchKind, Watch)> =
            kinds.iter().filter_map(|&kind| Some((kind, self.watches.remove(&(path, kind))?))).collect();
        if triggered.is_empty() {
            return Err("it had set no watch on that path, or the watch had already fired".into());
        }
        for (kind, watch) in triggered {
            let next = triggers.next_trigger(path, kind, watch.since);
            // Some servers send the zxid of the change, others -1.
            let is_explained = next.is_some_and(|next| zxid <= 0 || next == zxid);
            if is_explained || triggers.is_uncertain(path, kind, watch.since) {
                return Ok(());
            }
        }
        Err("no such change had happened, or another change came first".into())
    }
}
