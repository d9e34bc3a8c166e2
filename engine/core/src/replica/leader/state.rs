//! State that only the leader has: live sessions, proposals that are not applied yet, and the servers that wait for a
//! confirmation that it still leads.

use super::leadership::Move;
use super::messages::{ForwardedDecision, ReplicaMessage};
use super::parked::Parked;
use super::passwords::RequestedPassword;
use super::scheduling::Window;
use super::submitted::{Decision, RequestKind};
use super::ticks::TICKS_PER_MINUTE;
use super::tree_replacement::TreeReplacement;
use super::{Replica, Turn};
use crate::exchange::{Answer, Outcome};
use crate::frame::FrameBuf;
use crate::ids::{ConnId, Instant, ServerId, SessionId, Tag, Zxid};
use crate::prepare::Overlay;
use crate::session::{SessionIds, SessionTable};
use crate::tree::{ENDED_PATH, Tree};
use std::collections::{BTreeMap, VecDeque};

#[derive(Debug)]
pub(super) struct LeaderState {
    pub(super) sessions: SessionTable,
    pub(super) overlay: Overlay,
    pub(super) parked: Parked,
    pub(super) window: Window,
    /// True from a tick until all sessions that had expired by then are closing.
    pub(super) is_expiring: bool,
    pub(super) replacement: TreeReplacement,
    pub(super) leadership: Option<Move>,
    /// True once the end of the service is proposed: nothing may follow.
    pub(super) has_ended: bool,
    /// Frames proposed in this turn.
    pub(super) batch: FrameBuf,
    /// Decisions on their way to other servers.
    forwarded: BTreeMap<ServerId, ReplicaMessage>,
    pub(super) next_reap: Instant,
    pub(super) reap: VecDeque<String>,
    /// Set if the last search for `reap` was cut short: it continues when this transaction is applied.
    pub(super) reap_more: Option<Zxid>,
    /// Number of nodes from `reap` that may be removed now, in units of 1 / [`TICKS_PER_MINUTE`].
    pub(super) reap_budget: u64,
    /// Servers that hold decisions, each with the newest round of confirmation that one of these needs.
    unconfirmed: BTreeMap<ServerId, u64>,
}

impl LeaderState {
    /// Creates the state over a tree to which everything committed has been applied. Every session gets its full timeout again.
    pub(super) fn new(now: Instant, config: &super::ReplicaConfig, tree: &Tree) -> LeaderState {
        let mut leader = LeaderState {
            sessions: SessionTable::new(config.tick),
            parked: Parked::new(config.work_budget),
            window: Window::default(),
            is_expiring: false,
            reap_more: None,
            overlay: Overlay::default(),
            replacement: TreeReplacement::None,
            leadership: None,
            has_ended: tree.get(ENDED_PATH).is_some(),
            batch: FrameBuf::new(),
            forwarded: BTreeMap::new(),
            next_reap: now.plus(config.reap_interval),
            reap: VecDeque::new(),
            // The first node may go at once.
            reap_budget: TICKS_PER_MINUTE,
            unconfirmed: BTreeMap::new(),
        };
        for (id, session) in tree.sessions() {
            leader.adopt(now, id, session);
        }
        leader
    }

    /// Queues the decision on a request for the server that sent the request.
    pub(super) fn write_decision(&mut self, to: ServerId, tag: Tag, decision: &Decision) {
        self.forwarded.entry(to).or_default().decisions.push(ForwardedDecision::new(tag.0, decision));
        if decision.round > 0 {
            self.unconfirmed.insert(to, decision.round);
        }
    }

    /// Tells the servers that wait for it that a quorum has answered the rounds through `round`.
    fn write_confirmed(&mut self, round: u64) {
        let forwarded = &mut self.forwarded;
        self.unconfirmed.retain(|to, newest| {
            forwarded.entry(*to).or_default().confirmed = round;
            *newest > round
        });
    }
}

impl Replica {
    pub(super) fn leader(&mut self) -> &mut LeaderState {
        self.leader.as_mut().expect("only a leader prepares")
    }

    /// Makes the decision on a request that does not become a transaction. Its answer is sent when a quorum has confirmed, after
    /// the request arrived, that this server still leads, and when everything that the decision was based on is applied. The
    /// decision itself is sent to the client's server before that: if this leader dies, that server can answer should a later
    /// proposal turn out to be committed.
    pub(super) fn decision(&mut self, outcome: Outcome) -> Decision {
        Decision { outcome, released_by: self.proposed(), round: self.zab.confirm().unwrap_or(0) }
    }

    /// Notes that a quorum has confirmed the rounds through `round`.
    pub(super) fn confirmed(&mut self, round: u64) {
        if let Some(leader) = &mut self.leader {
            self.submitted.confirm(round);
            leader.write_confirmed(round);
        }
    }

    pub(super) fn send_decisions(&mut self) {
        let Some(leader) = &mut self.leader else { return };
        for (to, message) in core::mem::take(&mut leader.forwarded) {
            self.zab.send_parts(to, message.encode());
        }
    }
}

// Requests for a session: a new one, or the one that the client has.

/// Request of a client for a session.
pub(super) struct SessionRequest<'a> {
    pub(super) conn: ConnId,
    /// The client's session, or [`SessionId::NONE`] for a new one.
    pub(super) session: SessionId,
    pub(super) passwd: &'a [u8],
    pub(super) timeout_ms: i32,
    /// True if a server that takes no writes is enough.
    pub(super) read_only: bool,
}

impl Replica {
    /// Gives a client its session: at once if only this server knows it, otherwise in the order of all requests.
    pub(super) fn connect(&mut self, turn: &mut Turn<'_>, who: &SessionRequest<'_>) {
        if self.connect_read_only(turn, who) {
            return;
        }
        if self.turns_clients_away() || self.is_loading {
            turn.answer(Answer::Close { conn: who.conn });
            return;
        }
        if self.connect_local(turn, who) {
            return;
        }
        let (conn, timeout_ms) = (who.conn, who.timeout_ms);
        if who.session != SessionId::NONE {
            self.submitted.push(conn, who.session, RequestKind::Resume { passwd: who.passwd.into(), timeout_ms });
            return;
        }
        let id = self.new_session_id(turn);
        self.submitted.push(conn, id, RequestKind::Open { timeout_ms, password: RequestedPassword::Any });
    }

    pub(super) fn new_session_id(&mut self, turn: &Turn<'_>) -> SessionId {
        let server = self.config.id;
        let ids = self.session_ids.get_or_insert_with(|| SessionIds::new(server, turn.wall));
        ids.next(|id| turn.tree.session(id).is_some())
    }
}
