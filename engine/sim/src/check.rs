//! Rules that must hold in every run. Each is checked when something happens that could break it; a rule that is broken
//! ends the run with a panic that says which, where and how.
//!
//! | Rule | Where |
//! |---|---|
//! | An epoch has one established leader | [`Check::leads`] |
//! | A leader has every transaction of its epoch and those before that any server has shown | [`Check::leads`] |
//! | One zxid is one transaction, with one predecessor | [`Order::proposed`] |
//! | All servers show the same transactions in the same order, each proposed before | [`Check::shows`] |
//! | Transactions that are shown are on the disks of a quorum | `world::links` |
//! | Equal histories make equal states | [`Check::shows`] |
//! | The usage of each namespace equals a recount | [`Check::shows`] |
//! | The state that a server shows never goes back in one life of it | [`Check::shows`] |
//! | A request is executed once, and those of a session in the order in which they were asked | `order` |
//! | A session that has ended does nothing more, unless a snapshot brings it back | `order` |
//! | A session that is marked as closing executes no request but its close, under any leader | `order` |
//! | A session that only one server knows does nothing that is replicated | `order` |
//! | Watchers are told of all differences when the tree was replaced | `states` |
//! | An acknowledged write is in the history, behind all that were acknowledged before its request | [`Check::acknowledged`] |
//! | A read shows the state at its zxid | [`States::view`] |
//! | A watch fires once, before anything newer is seen, and for a reason | [`States::changed`], in the client |
//! | Every ephemeral node has an owner that lives | [`Check::end`] |
//!
//! `world::links` compares the promises that a server makes to its peers with its disk.

use crate::trace::Time;
use ringkeeper_core::frame::{Frame, FrameBatch, FrameBuf};
use ringkeeper_core::ids::{Epoch, SessionId, Stat, Tag, Zxid};
use ringkeeper_core::invariant::Violation;
use ringkeeper_core::tree::{Applied, OpResult, Restored, Tree, path};
use ringkeeper_core::txn::TxnType;
use ringkeeper_core::voters::VoterSet;
use ringkeeper_core::watch::EventType;
use ringkeeper_core::zab::Defects;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Checks the invariants of one server after a step. Runs with an injected bug leave them out: those must show
/// that the rules about several servers and their clients find the bug.
pub fn check_invariants(defects: Defects, server: usize, invariants: impl FnOnce() -> Result<(), Violation>) {
    if defects == Defects::default()
        && let Err(violation) = invariants()
    {
        panic!("server {server}: {violation}");
    }
}

#[derive(Default)]
pub struct Check {
    pub order: Order,
    pub states: States,
    leaders: BTreeMap<Epoch, usize>,
    /// Last transaction that each running server has shown.
    shown: BTreeMap<usize, Zxid>,
    /// The newest acknowledged write.
    acknowledged: Zxid,
    /// Voters with which the leader of each epoch began.
    pub voters: BTreeMap<Epoch, VoterSet>,
    /// Voters of each membership, with the transaction that has set it.
    pub memberships: Vec<(Zxid, VoterSet)>,
}

impl Check {
    /// Notes that the process of a server has ended, or has discarded its history.
    pub fn ended(&mut self, at: usize) {
        self.shown.remove(&at);
    }

    /// Checks the state that a server shows after an iteration.
    pub fn shows(&mut self, now: Time, at: usize, tree: &Tree) {
        let last = tree.last_zxid();
        if self.shown.get(&at) == Some(&last) {
            return;
        }
        // A recount is expensive, so it follows only a load, a restore, and some other transactions.
        let is_new_tree = self.shown.get(&at).is_none_or(|before| self.states.was_replaced(*before, last));
        if is_new_tree || last.counter().is_multiple_of(64) {
            assert_eq!(tree.check_usage(), Ok(()), "server {at} at {last}");
        }
        if let Some(before) = self.shown.insert(at, last) {
            assert!(last > before, "server {at} went back from {before} to {last}");
        }
        for proposal in self.order.shown(at, last) {
            self.order.next(now, &proposal);
            let restored = self.states.apply(&proposal);
            let is_new = |(_, stat): (&str, Stat)| stat.mzxid as u64 == proposal.zxid.0;
            if self.states.tree.config().is_some_and(is_new)
                && let Some((members, version)) = self.states.tree.membership()
            {
                self.memberships.push((version, members.voter_list().expect("a quorum of them can be counted")));
            }
            if let Some(restored) = restored {
                self.order.restored(now, proposal.zxid, &restored);
            }
        }
        let expected = self.states.digest(last);
        assert_eq!(tree.digest(), expected, "server {at} has a state at {last} that does not match its history");
    }

    /// Checks a server that is the established leader of an epoch.
    pub fn leads(&mut self, at: usize, epoch: Epoch, tree: &Tree) {
        if let Some(other) = self.leaders.insert(epoch, at) {
            panic!("{epoch:?} has two leaders: {other} and {at}");
        }
        // A leader whose own disk is slow may find out late that a quorum had accepted its epoch, and be cut off from
        // the servers that have gone on since. It commits nothing: the order would show it.
        let (has, shown) = (tree.last_zxid(), self.order.last_through(epoch));
        assert!(has >= shown, "server {at} leads {epoch:?} with {has}, but {shown} was already visible to clients");
    }

    /// Returns the newest acknowledged write. All writes requested from now on come after it.
    pub fn floor(&self) -> Zxid {
        self.acknowledged
    }

    /// Checks a request of which a client was told that it has become this transaction.
    pub fn acknowledged(&mut self, zxid: Zxid, session: SessionId, cxid: i32) {
        let found = self.order.shown.get(&zxid);
        assert_eq!(found, Some(&(session, cxid)), "request {cxid} of session {session} was answered with {zxid}");
        self.acknowledged = self.acknowledged.max(zxid);
    }

    /// Checks these states at the end of the run.
    pub fn end<'t>(&self, trees: impl Iterator<Item = &'t Tree>) {
        for tree in trees {
            assert_eq!(tree.check_usage(), Ok(()));
            for (session, _) in tree.sessions_with_ephemerals() {
                assert!(tree.session(session).is_some(), "{session} has ephemeral znodes, but no longer exists");
            }
        }
    }
}

/// A node at some moment.
#[derive(Clone, PartialEq, Debug)]
pub struct View {
    pub stat: Stat,
    pub data: Option<Vec<u8>>,
}

/// States of the tree after each transaction of the history, so that any answer can be compared with the state of its
/// zxid.
#[derive(Default)]
pub struct States {
    tree: Tree,
    applied: Applied,
    digests: BTreeMap<Zxid, u64>,
    views: BTreeMap<String, Vec<(Zxid, Option<View>)>>,
    changes: BTreeMap<String, Vec<(Zxid, EventType)>>,
    /// Transactions that replaced the whole tree.
    replaced: Vec<Zxid>,
}

impl States {
    /// Applies the next transaction that a server has shown. Returns its effect on the sessions, if it has replaced the
    /// whole tree.
    pub fn apply(&mut self, proposal: &Proposal) -> Option<Restored> {
        if self.digests.is_empty() {
            self.digests.insert(Zxid::ZERO, self.tree.digest());
        }
        let frame = proposal.frame();
        let mut applied = std::mem::take(&mut self.applied);
        self.tree
            .apply(&frame, &mut applied)
            .unwrap_or_else(|error| panic!("{} cannot be applied: {error}", proposal.zxid));
        self.digests.insert(proposal.zxid, self.tree.digest());
        for change in &applied.changes {
            let node = applied.path(&change.path);
            self.note(proposal.zxid, node, change.kind);
            if matches!(change.kind, EventType::NodeCreated | EventType::NodeDeleted) {
                self.note(proposal.zxid, path::parent(node), EventType::NodeChildrenChanged);
            }
        }
        let restored = match applied.results.first() {
            Some(OpResult::Restored(restored)) => Some((**restored).clone()),
            _ => None,
        };
        if restored.is_some() {
            self.replaced.push(proposal.zxid);
            self.all_told(proposal.zxid);
        }
        self.applied = applied;
        restored
    }

    /// Checks, when the tree was replaced, that every difference is among the changes.
    fn all_told(&mut self, zxid: Zxid) {
        let nothing = Vec::new();
        let mut different = Vec::new();
        for (node, views) in &self.views {
            // Views that were noted just now are of the new state already.
            let old = views.iter().rev().find(|(at, _)| *at < zxid).and_then(|(_, view)| view.as_ref());
            let new = view_of(&self.tree, node);
            let told = |what: &[EventType]| {
                let changes = self.changes.get(node).unwrap_or(&nothing);
                changes.iter().rev().take_while(|(at, _)| *at == zxid).any(|(_, did)| what.contains(did))
            };
            let data = |view: &View| (view.stat.czxid, view.stat.mzxid, view.stat.version, view.data.clone());
            if old.map(data) != new.as_ref().map(data) {
                assert!(
                    told(&[EventType::NodeCreated, EventType::NodeDeleted, EventType::NodeDataChanged]),
                    "{node} changed at {zxid}, but no watch event was sent"
                );
            }
            let children = |view: &View| (view.stat.pzxid, view.stat.cversion, view.stat.num_children);
            if let (Some(old), Some(new)) = (old, &new)
                && children(old) != children(new)
            {
                assert!(
                    told(&[EventType::NodeChildrenChanged]),
                    "the children of {node} changed at {zxid}, but no watch event was sent"
                );
            }
            different.push((node.clone(), new));
        }
        for (node, view) in different {
            self.views.entry(node).or_default().push((zxid, view));
        }
    }

    /// Returns true if a transaction after the first one, through the second, has replaced the whole tree.
    pub fn was_replaced(&self, after: Zxid, through: Zxid) -> bool {
        self.replaced.iter().any(|at| after < *at && *at <= through)
    }

    fn note(&mut self, zxid: Zxid, node: &str, what: EventType) {
        self.views.entry(node.to_owned()).or_default().push((zxid, view_of(&self.tree, node)));
        self.changes.entry(node.to_owned()).or_default().push((zxid, what));
    }

    pub fn format_level(&self) -> u32 {
        self.tree.admissions().level()
    }

    /// Returns the digest of the state at a transaction that was shown.
    pub fn digest(&self, at: Zxid) -> u64 {
        self.digests.get(&at).copied().unwrap_or_else(|| Tree::new().digest())
    }

    /// Returns a node as it was at a transaction that was shown.
    pub fn view(&self, path: &str, at: Zxid) -> Option<&View> {
        let views = self.views.get(path)?;
        let next = views.partition_point(|(zxid, _)| *zxid <= at);
        views[..next].last()?.1.as_ref()
    }

    /// Returns the changes of a node after one transaction and through another.
    pub fn changed(&self, path: &str, after: Zxid, through: Zxid) -> impl Iterator<Item = (Zxid, EventType)> + '_ {
        let changes = self.changes.get(path).map_or(&[][..], Vec::as_slice);
        let first = changes.partition_point(|(zxid, _)| *zxid <= after);
        changes[first..].iter().copied().take_while(move |(zxid, _)| *zxid <= through)
    }
}

fn view_of(tree: &Tree, node: &str) -> Option<View> {
    tree.get(node).map(|node| View { stat: node.stat(), data: node.data().map(<[u8]>::to_vec) })
}

/// A transaction that a server has proposed.
#[derive(Clone, Debug)]
pub struct Proposal {
    pub zxid: Zxid,
    pub prev: Zxid,
    bytes: Arc<FrameBuf>,
}

impl Proposal {
    fn of(frame: &Frame<'_>) -> Proposal {
        let mut bytes = FrameBuf::new();
        bytes.extend_from_slice(frame.as_bytes());
        Proposal { zxid: frame.zxid(), prev: frame.prev_zxid(), bytes: Arc::new(bytes) }
    }

    fn frame(&self) -> Frame<'_> {
        Frame::parse(&self.bytes).expect("what was proposed is whole")
    }
}

#[derive(Default)]
struct Story {
    last_cxid: i32,
    /// True once a transaction has marked the session as closing.
    is_closing: bool,
    is_closed: bool,
    /// Transaction and time at which the session last ended.
    closed: Option<(Zxid, Time)>,
    ended_by_restore: bool,
}

impl Story {
    fn end(&mut self, zxid: Zxid, now: Time) {
        (self.is_closing, self.is_closed, self.closed) = (false, true, Some((zxid, now)));
    }
}

/// The one order of transactions: those that were proposed, and those of them that a server has shown.
#[derive(Default)]
pub struct Order {
    proposed: BTreeMap<Zxid, Proposal>,
    /// Transactions that were shown, with the session and the number of the request.
    shown: BTreeMap<Zxid, (SessionId, i32)>,
    tags: BTreeSet<Tag>,
    sessions: BTreeMap<SessionId, Story>,
    /// Sessions of servers without a leader.
    read_only: BTreeSet<SessionId>,
}

impl Order {
    /// Notes transactions that a leader has sent to another server.
    pub fn proposed(&mut self, batch: &FrameBatch) {
        batch.frames().for_each(|frame| self.proposed_one(&frame));
    }

    pub fn proposed_one(&mut self, frame: &Frame<'_>) {
        // Most were noted when they were sent to another server.
        if let Some(known) = self.proposed.get(&frame.zxid())
            && known.prev == frame.prev_zxid()
            && known.bytes[..] == *frame.as_bytes()
        {
            return;
        }
        let proposal = Proposal::of(frame);
        let zxid = proposal.zxid;
        if let Some(other) = self.proposed.insert(zxid, proposal) {
            panic!("{zxid} is two transactions: {other:?} and {:?}", self.proposed[&zxid]);
        }
    }

    /// Returns true if a leader has sent this transaction, or it was read from a log.
    pub fn is_known(&self, zxid: Zxid) -> bool {
        self.proposed.contains_key(&zxid)
    }

    /// Returns the newest transaction that any server has shown.
    pub fn last(&self) -> Zxid {
        self.shown.keys().next_back().copied().unwrap_or_default()
    }

    /// Returns the newest transaction of this epoch and those before it that any server has shown.
    pub fn last_through(&self, epoch: Epoch) -> Zxid {
        self.shown.keys().rev().copied().find(|zxid| zxid.epoch() <= epoch).unwrap_or_default()
    }

    pub fn count(&self) -> u64 {
        self.shown.len() as u64
    }

    /// Checks a server that shows everything through `last`. Returns the transactions that no server had shown before,
    /// in order: each is for [`Order::next`].
    pub fn shown(&self, at: usize, last: Zxid) -> Vec<Proposal> {
        let known = self.last();
        if last <= known {
            let shown = last == Zxid::ZERO || self.shown.contains_key(&last);
            assert!(
                shown,
                "server {at} exposes {last}, which is not in the history that others exposed through {known}"
            );
            return Vec::new();
        }
        let mut new = Vec::new();
        let mut next = last;
        while next > known {
            let proposal = self.proposed.get(&next);
            let proposal =
                proposal.unwrap_or_else(|| panic!("server {at} exposes {next}, which was never sent to any server"));
            new.push(proposal.clone());
            next = proposal.prev;
        }
        assert_eq!(
            next, known,
            "server {at} exposes {last}, whose history diverges at {next} from what others exposed"
        );
        new.reverse();
        new
    }

    /// Checks the rules of a single transaction.
    pub fn next(&mut self, now: Time, proposal: &Proposal) {
        let frame = proposal.frame();
        let (zxid, session, cxid, tag) = (frame.zxid(), frame.session(), frame.cxid(), frame.tag());
        self.shown.insert(zxid, (session, cxid));
        assert!(tag == Tag::NONE || self.tags.insert(tag), "{zxid} executes a request a second time: {tag:?}");
        if session == SessionId::NONE {
            return;
        }
        assert!(!self.read_only.contains(&session), "{zxid} belongs to {session}, which a read-only server opened");
        let story = self.sessions.entry(session).or_default();
        assert!(!story.is_closed, "{zxid} belongs to session {session}, which is closed: {:?}", story.closed);
        if frame.txn_type() == TxnType::CloseSession as i32 {
            story.end(zxid, now);
        }
        assert!(!story.is_closing || tag == Tag::NONE, "{zxid} executes a request of {session}, which is closing");
        story.is_closing |= frame.txn_type() == TxnType::MoveSession as i32 && tag == Tag::NONE;
        if cxid != 0 {
            let last = std::mem::replace(&mut story.last_cxid, cxid);
            assert!(cxid > last, "{zxid} executes request {cxid} of session {session} after request {last}");
        }
    }

    /// Returns the transaction that this request of this session has become.
    pub fn transaction_of(&self, session: SessionId, cxid: i32) -> Option<Zxid> {
        self.shown.iter().rev().find(|(_, made_by)| **made_by == (session, cxid)).map(|(zxid, _)| *zxid)
    }

    /// Notes the sessions that were ended or came back when the whole tree was replaced.
    pub fn restored(&mut self, now: Time, zxid: Zxid, restored: &Restored) {
        for session in &restored.ended {
            let story = self.sessions.entry(*session).or_default();
            story.end(zxid, now);
            story.ended_by_restore = true;
        }
        for (session, _) in &restored.back {
            self.sessions.entry(*session).or_default().is_closed = false;
        }
    }

    /// Notes a session that a server without a leader has opened: only this server knows it.
    pub fn opened_read_only(&mut self, session: SessionId) {
        let new = self.read_only.insert(session) && !self.sessions.contains_key(&session);
        assert!(new, "a read-only server gives {session} to a second client");
    }

    /// Returns true if a session was ended because it was younger than the snapshot that has replaced the tree.
    pub fn was_ended_by_restore(&self, session: SessionId) -> bool {
        self.sessions.get(&session).is_some_and(|story| story.ended_by_restore)
    }

    /// Returns the transaction that last closed a session, if there is one, and the time at which a server first showed
    /// it.
    pub fn closed(&self, session: SessionId) -> Option<(Zxid, Time)> {
        self.sessions.get(&session)?.closed
    }
}
