//! What the leader knows beyond the tree: live sessions, proposals that are not applied yet, and decisions for other
//! servers. It ends with the leadership.

use super::parked::{Closing, Parked, Task, Weight};
use super::reaper::Reaper;
use crate::frame::FrameBuf;
use crate::ids::{Instant, ServerId, SessionId, Tag, Zxid};
use crate::invariant::{Violation, require};
use crate::membership::Member;
use crate::prepare::Overlay;
use crate::replica::config::ReplicaConfig;
use crate::replica::iteration::millis;
use crate::replica::state::{Decision, ForwardedDecision, ReplicaMessage, SilentSessions};
use crate::session::SessionTable;
use crate::tree::{ENDED_PATH, SessionEntry, Tree};
use crate::work::Work;
use std::collections::{BTreeMap, VecDeque};

/// Steps of a replacement, for which requests wait.
#[derive(Debug)]
pub(crate) enum TreeReplacement {
    /// No replacement: requests do not wait.
    None,
    /// All proposals must be applied before the tree can be replaced.
    Wanted(ReplacementRequest),
    /// The replacement is proposed, and must be applied.
    Proposed(Zxid),
}

/// Request to replace the tree.
#[derive(Debug)]
pub(crate) struct ReplacementRequest {
    pub tag: Tag,
    pub session: SessionId,
    pub cxid: i32,
    /// Path of the node that holds the snapshot.
    pub path: Box<str>,
}

/// A request to move the leadership that is under way.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Move {
    pub tag: Tag,
    pub to: ServerId,
}

/// The servers that may catch up although the members do not list them so; see `steps/invitations.rs`.
#[derive(Debug, Default)]
pub(crate) struct Invitation {
    pub servers: BTreeMap<ServerId, Member>,
    pub until: Instant,
}

/// Returns true if the session is marked as closing; see `steps/deletions.rs`.
pub fn is_marked(session: &SessionEntry) -> bool {
    session.timeout_ms == 0 && session.owner == Tag::NONE
}

#[derive(Debug)]
pub(crate) struct LeaderState {
    pub sessions: SessionTable,
    /// End of the last period by which their deadlines were extended.
    excused_until: Instant,
    /// True from a tick until all sessions that had expired by then are closing.
    pub is_expiring: bool,
    pub overlay: Overlay,
    /// Frames proposed in this iteration.
    pub batch: FrameBuf,
    pub parked: Parked,
    pub window: Window,
    pub reaper: Reaper,
    pub replacement: TreeReplacement,
    pub leadership: Option<Move>,
    pub invitation: Option<Invitation>,
    /// True once the end of the service is proposed: nothing may follow.
    pub has_ended: bool,
    /// Decisions on their way to other servers.
    decisions: BTreeMap<ServerId, ReplicaMessage>,
    /// Servers that hold decisions, each with the newest round of confirmation that one of these needs.
    unconfirmed: BTreeMap<ServerId, u64>,
}

impl LeaderState {
    /// Creates the state over a tree to which everything committed has been applied. The reaper last searched
    /// at `reaped_at`.
    pub fn new(
        now: Instant,
        config: &ReplicaConfig,
        tree: &Tree,
        silent: &SilentSessions,
        reaped_at: Instant,
    ) -> LeaderState {
        let mut leader = LeaderState {
            sessions: SessionTable::new(config.tick),
            excused_until: now,
            is_expiring: false,
            overlay: Overlay::default(),
            batch: FrameBuf::new(),
            parked: Parked::new(config.work_budget),
            window: Window::default(),
            reaper: Reaper::new(now, reaped_at),
            replacement: TreeReplacement::None,
            leadership: None,
            invitation: None,
            has_ended: tree.get(ENDED_PATH).is_some(),
            decisions: BTreeMap::new(),
            unconfirmed: BTreeMap::new(),
        };
        for (id, session) in tree.sessions() {
            leader.adopt(now, id, session);
            leader.sessions.inherit(id, silent.silence(id));
        }
        leader
    }

    /// Extends all deadlines by a period in which clients could not be heard. Periods may overlap.
    pub fn excuse(&mut self, since: Instant, now: Instant) {
        let excused_until = core::mem::replace(&mut self.excused_until, now);
        self.sessions.excuse(now.since(since.max(excused_until)));
    }

    /// Tracks a session that is found in the tree with its full timeout, or continues its close.
    pub fn adopt(&mut self, now: Instant, id: SessionId, session: &SessionEntry) {
        self.sessions.track(now, id, millis(session.timeout_ms), session.owner);
        if is_marked(session) {
            self.sessions.begin_close(id);
            self.parked.push(id, || None, Task::Close(Closing { is_marked: true, ..Closing::EXPIRY }), Weight::Large);
        }
    }

    /// Forgets what was only kept until this transaction is applied.
    pub fn applied(&mut self, zxid: Zxid) {
        self.overlay.applied(zxid);
        self.window.applied(zxid);
        if matches!(self.replacement, TreeReplacement::Proposed(at) if at <= zxid) {
            self.replacement = TreeReplacement::None;
        }
    }

    /// Queues the decision on a request for the server that sent the request.
    pub fn write_decision(&mut self, to: ServerId, tag: Tag, decision: &Decision) {
        self.decisions.entry(to).or_default().decisions.push(ForwardedDecision::new(tag.0, decision));
        if decision.round > 0 {
            self.unconfirmed.insert(to, decision.round);
        }
    }

    /// Notifies the servers that wait for it that a quorum has answered the rounds through `round`.
    pub fn write_confirmed(&mut self, round: u64) {
        self.unconfirmed.retain(|to, newest| {
            self.decisions.entry(*to).or_default().confirmed = round;
            *newest > round
        });
    }

    pub fn has_decisions(&self) -> bool {
        !self.decisions.is_empty()
    }

    /// Takes the message for each server that has decisions or a confirmation to get.
    pub fn take_decisions(&mut self) -> BTreeMap<ServerId, ReplicaMessage> {
        core::mem::take(&mut self.decisions)
    }

    pub fn invariants(&self) -> Result<(), Violation> {
        require(self.batch.is_empty(), "the leader proposes its batch in the iteration that prepares it")?;
        self.parked.invariants()
    }
}

/// Expensive transactions that are proposed and not applied yet. Every later transaction waits for their work.
#[derive(Debug, Default)]
pub(crate) struct Window {
    transactions: VecDeque<(Zxid, Work)>,
    work: Work,
}

impl Window {
    pub fn work(&self) -> Work {
        self.work
    }

    pub fn proposed(&mut self, zxid: Zxid, work: Work) {
        self.transactions.push_back((zxid, work));
        self.work += work;
    }

    pub fn applied(&mut self, zxid: Zxid) {
        while let Some((_, work)) = self.transactions.pop_front_if(|(proposed, _)| *proposed <= zxid) {
            self.work -= work;
        }
    }
}
