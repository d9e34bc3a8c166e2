//! Checks watches: each fires once, for a reason, and before its session sees a newer state.

use super::case::Case;
use super::model::Model;
use super::report::CheckReport;
use crate::commands::verify::history::{Entry, Op, OpRequest};
use ringkeeper_protocol::jute::WatcherEvent;
use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};

const BEFORE: &str = "a watch fires before anything newer is seen";
const ONCE: &str = "a watch fires once, and for a reason";

/// Kind of a watch: for a node's data and existence, or for its children.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
enum Kind {
    Data,
    Child,
}

/// A watch that has not fired.
#[derive(Clone, Copy)]
struct Watch {
    /// Zxid of the response that set the watch.
    since: i64,
    op: usize,
    /// The node existed. If not, a server to which the client brings the watch later cannot know that the node came and went
    /// meanwhile.
    existed: bool,
}

/// Watches of a session, and its events that are due.
#[derive(Default)]
struct Waiting<'h> {
    watches: HashMap<(&'h str, Kind), Watch>,
    /// Changes that the session must be told, the next one first, each with the watch and the zxid at which it was set.
    due: BinaryHeap<Reverse<(i64, &'h str, Kind, i64)>>,
}

pub fn check<'h>(case: &Case<'h>, model: &'h Model<'h>, report: &mut CheckReport) {
    let mut sessions: HashMap<i64, Waiting<'h>> = HashMap::new();
    let changes = Changes::new(model);
    for (entry, &at) in case.entries.iter().zip(&case.op_of) {
        match entry {
            Entry::Op(op) if op.returned.is_some() => {
                let waiting = sessions.entry(op.session).or_default();
                waiting.answered(case, at, report);
                waiting.left(op, at, &changes);
            }
            Entry::Event { session, zxid, kind, path, client, at: when } => {
                let waiting = sessions.entry(*session).or_default();
                if let Err(why) = waiting.fired(path, *kind, *zxid, &changes) {
                    report.broken(ONCE, || {
                        format!(
                            "client {client} (session 0x{session:x}) was notified at {:.6} s that {path} {}: {why}",
                            *when as f64 / 1e9,
                            describe_event(*kind)
                        )
                    });
                }
            }
            _ => {}
        }
    }
}

fn describe_event(kind: i32) -> &'static str {
    match kind {
        WatcherEvent::CREATED => "was created",
        WatcherEvent::DELETED => "was deleted",
        WatcherEvent::DATA_CHANGED => "had its data changed",
        WatcherEvent::CHILDREN_CHANGED => "had its children changed",
        _ => "was changed in an unknown way",
    }
}

/// Changes that fire watches.
struct Changes<'h> {
    model: &'h Model<'h>,
    /// Zxids at which the children of each node changed.
    zxids: HashMap<&'h str, Vec<i64>>,
}

impl<'h> Changes<'h> {
    fn new(model: &'h Model<'h>) -> Changes<'h> {
        let mut zxids: HashMap<&'h str, Vec<i64>> = HashMap::new();
        for (&parent, children) in &model.children {
            let zxids = zxids.entry(parent).or_default();
            for child in children {
                let changes = model.path(child).changes.iter();
                zxids.extend(changes.filter(|change| change.is_of_existence()).map(|change| change.zxid));
            }
            zxids.sort_unstable();
        }
        Changes { model, zxids }
    }

    /// Returns the first change after a zxid that fires a watch of this kind.
    fn next(&self, path: &str, kind: Kind, since: i64) -> Option<i64> {
        let own = self.model.path(path);
        match kind {
            Kind::Data => own.after(since).map(|change| change.zxid),
            Kind::Child => {
                let gone = own.changes[own.until(since)..].iter().find(|change| change.after.is_none());
                let zxids = self.zxids.get(path).map_or(&[][..], Vec::as_slice);
                let child = zxids.get(zxids.partition_point(|zxid| *zxid <= since)).copied();
                child.into_iter().chain(gone.map(|change| change.zxid)).min()
            }
        }
    }

    /// Returns true if an operation of unknown outcome may have fired the watch.
    fn is_uncertain(&self, path: &str, kind: Kind, since: i64) -> bool {
        let unknown = |path: &str| self.model.path(path).maybes.iter().any(|maybe| maybe.high > since);
        let mut children = self.model.children.get(path).into_iter().flatten();
        unknown(path)
            || kind == Kind::Child
                && (children.any(|child| unknown(child))
                    || self
                        .model
                        .stray
                        .keys()
                        .any(|stray| crate::commands::verify::check::model::parent(stray) == Some(path)))
    }
}

impl<'h> Waiting<'h> {
    /// Handles a response: events of all changes up to its zxid must have come before.
    fn answered(&mut self, case: &Case<'h>, at: usize, report: &mut CheckReport) {
        let op = case.ops[at];
        // A session gets no events of the changes that its own end causes.
        let through = if op.request == OpRequest::Close { op.zxid.saturating_sub(1) } else { op.zxid };
        if let OpRequest::SetWatches { .. } = op.request {
            for watch in self.watches.values_mut().filter(|watch| !watch.existed) {
                watch.since = watch.since.max(op.zxid);
            }
        }
        while let Some(Reverse((zxid, path, kind, since))) = self.due.peek().copied().filter(|due| due.0.0 <= through) {
            self.due.pop();
            if let Some(watch) = self.watches.get(&(path, kind)).filter(|watch| watch.since == since) {
                report.broken(BEFORE, || {
                    format!(
                        "{op} returned before the watch event for the change of {path} at 0x{zxid:x}; the watch \
                         was set by {}",
                        case.ops[watch.op]
                    )
                });
            }
        }
    }

    /// Sets the watch that a read left.
    fn left(&mut self, op: &'h Op, at: usize, changes: &Changes<'h>) {
        let (path, kind) = match &op.request {
            OpRequest::Get { path, watch: true } if op.err == 0 => (path, Kind::Data),
            OpRequest::Exists { path, watch: true } => (path, Kind::Data),
            OpRequest::Children { path, watch: true } if op.err == 0 => (path, Kind::Child),
            OpRequest::SetWatches { .. } => {
                let taken_up: Vec<(&str, Kind, i64)> =
                    self.watches.iter().filter(|(_, w)| !w.existed).map(|((p, k), w)| (*p, *k, w.since)).collect();
                for (path, kind, since) in taken_up {
                    self.expect(path, kind, since, changes);
                }
                return;
            }
            _ => return,
        };
        let key = (path.as_str(), kind);
        let known = self.watches.entry(key).or_insert(Watch { since: op.zxid, op: at, existed: op.err == 0 });
        known.existed = op.err == 0;
        let since = known.since;
        self.expect(path, kind, since, changes);
    }

    fn expect(&mut self, path: &'h str, kind: Kind, since: i64, changes: &Changes<'h>) {
        if let Some(zxid) = changes.next(path, kind, since) {
            self.due.push(Reverse((zxid, path, kind, since)));
        }
    }

    /// Handles an event. Returns an error if no change explains it.
    fn fired(&mut self, path: &'h str, kind: i32, zxid: i64, changes: &Changes<'h>) -> Result<(), String> {
        let kinds: &[Kind] = match kind {
            WatcherEvent::CREATED | WatcherEvent::DATA_CHANGED => &[Kind::Data],
            WatcherEvent::DELETED => &[Kind::Data, Kind::Child],
            WatcherEvent::CHILDREN_CHANGED => &[Kind::Child],
            _ => return Err(format!("unknown event type {kind}")),
        };
        let left: Vec<(Kind, Watch)> =
            kinds.iter().filter_map(|&kind| Some((kind, self.watches.remove(&(path, kind))?))).collect();
        if left.is_empty() {
            return Err("it had set no watch on that path, or the watch had already fired".into());
        }
        for (kind, watch) in left {
            let next = changes.next(path, kind, watch.since);
            // Some servers send the zxid of the change, others -1.
            let fits = next.is_some_and(|next| zxid <= 0 || next == zxid);
            if fits || changes.is_uncertain(path, kind, watch.since) {
                return Ok(());
            }
        }
        Err("no such change had happened, or another change came first".into())
    }
}
