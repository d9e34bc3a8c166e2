//! Applies committed transactions in order, and passes them on. A refusal is sent when everything that it was based on
//! has been applied.

use super::Replica;
use super::own_sync::OWN_CONN;
use crate::exchange::{Answer, Committed, Origin, Outcome};
use crate::frame::{Frame, FrameBatch};
use crate::ids::{ConnId, Epoch, SessionId, Tag, Zxid};
use crate::jute::{OpCode, Request};
use crate::replica::iteration::Iteration;
use crate::replica::leader::{Lookahead, is_marked};
use crate::replica::role::Role;
use crate::replica::state::RequestKind;
use crate::tree::{Applied, Change, ENDED_PATH, NodeLocation, OpResult, Restored, SessionEntry, Tree};
use crate::txn::TxnType;
use crate::work::{self, Cause, Work};
use crate::zab::RoleChange;
use std::sync::Arc;

/// Bytes of results above which their buffers are freed.
const RESULT_BYTES_KEPT: usize = 4 << 20;

impl Applied {
    /// Frees the buffers if a huge transaction has made them large.
    pub fn shrink(&mut self) {
        let bytes = self.results.capacity() * size_of::<OpResult>() + self.changes.capacity() * size_of::<Change>();
        if bytes + self.text.capacity() > RESULT_BYTES_KEPT {
            *self = Applied::default();
        }
    }
}

impl Replica {
    /// Returns true if transactions are known to be committed that the tree does not show yet.
    pub fn is_applying(&self) -> bool {
        self.backlog.has_committed()
    }

    /// Returns true if this server orders the writes.
    pub fn leads(&self) -> bool {
        self.role.leads()
    }

    /// Applies committed transactions: `all` of them, or as many as this step can afford, which is at least one. Takes
    /// on a new role as soon as everything before it is applied.
    pub(super) fn apply_committed(&mut self, iteration: &mut Iteration<'_>, all: bool) -> Result<(), String> {
        if !self.is_applying() && !matches!(self.role, Role::Pending { .. }) {
            return Ok(());
        }
        let mut applied = core::mem::take(&mut self.applied);
        let result = self.apply_backlog(iteration, all, &mut applied);
        // A tree that has rejected a transaction may be half changed.
        if result.is_ok() {
            iteration.unlock_tree();
        }
        applied.shrink();
        self.applied = applied;
        result
    }

    /// `applied` is the buffer for each transaction's results.
    fn apply_backlog(&mut self, iteration: &mut Iteration<'_>, all: bool, applied: &mut Applied) -> Result<(), String> {
        let mut current: Option<Arc<_>> = None;
        let mut lookahead = Lookahead::default();
        loop {
            if let Role::Pending { role, after } = self.role
                && after <= iteration.tree.last_zxid()
                && self.is_verified_for(role)
            {
                self.begin_role(iteration, role);
            }
            let Some((batch, at)) = self.backlog.front() else { return Ok(()) };
            let budget = &self.budgets.apply;
            let is_saturated =
                iteration.clients.is_saturated() || self.leads() && iteration.clients.is_behind_with_events();
            let is_spent = budget.is_exhausted() || budget.spent() > 0 && is_saturated;
            let is_committed = Frame::trusted(&batch.as_bytes()[at..]).zxid() <= self.backlog.committed();
            if !is_committed || is_spent && !all && !self.backlog.is_overfull() || !iteration.lock_tree() {
                return Ok(());
            }
            current.take_if(|current| !Arc::ptr_eq(current, batch));
            let batch = current.get_or_insert_with(|| {
                iteration.clients.next_frames(batch, at);
                Arc::clone(batch)
            });
            let frame = Frame::trusted(&batch.as_bytes()[at..]);
            let place =
                lookahead.next(&iteration.tree, self.role.leader(), &batch.as_bytes()[at..], self.backlog.committed());
            self.backlog.advance(frame.as_bytes().len());
            self.send_answers(iteration, Some(frame.zxid()), self.role.has_leader());
            self.apply(iteration, (batch, &frame), place, applied)?;
        }
    }

    fn apply(
        &mut self,
        iteration: &mut Iteration<'_>,
        (batch, frame): (&Arc<FrameBatch>, &Frame<'_>),
        place: Option<NodeLocation>,
        applied: &mut Applied,
    ) -> Result<(), String> {
        let tag = frame.tag();
        if tag.server() == self.config.id && tag != Tag::NONE && !self.submitted.is_oldest(tag) {
            // Decisions on earlier requests are sent before the tree shows the transaction: reads between those and
            // this one must not see it.
            self.answer_earlier(iteration, tag, frame.zxid().epoch());
        }
        let visited = iteration.tree.visited_for_quotas();
        let mut apply = |tree: &mut Tree| tree.apply_at(frame, Some(batch), place, applied);
        let tree = iteration.tree.writable().expect("the tree is locked");
        let outcome = match self.zab.copy_status() {
            Some(_) => self.comparison.watch(frame, tree, apply),
            None => apply(tree),
        };
        outcome.map_err(|error| self.cannot_apply(iteration, frame.zxid(), &error))?;
        self.digests.applied(&iteration.tree);
        self.silent.heard(frame.session());
        let work = work::CHANGE * applied.results.len().max(applied.changes.len()).max(1) as Work
            + work::bytes(frame.as_bytes().len() + applied.text.len())
            + work::NODE * iteration.tree.visited_for_quotas().saturating_sub(visited);
        self.budgets.apply.charge(work);
        let cause = || Cause { what: "applying a transaction", peer: None, session: frame.session(), work };
        self.budgets.total.blame(work, cause);
        self.snapshots.applied(frame, applied);
        self.measures.applied += 1;
        if let Some(leader) = self.role.leader_mut() {
            leader.applied(frame.zxid());
            self.measures.proposal_size.record(frame.as_bytes().len());
        }
        let entry = self.submitted.get(tag);
        let is_upgrade = entry.is_some_and(|entry| entry.upgraded().is_some());
        let requester = entry.map(|entry| (entry.conn, entry.cxid(), entry.kind.wants_session()));
        // The client that has changed the members is answered later.
        let changes_members = frame.txn_type() == TxnType::Reconfig as i32;
        let origin = match requester {
            Some((conn, cxid, false)) if !changes_members => Some(Origin { conn, cxid }),
            _ => None,
        };
        let committed = Committed { zxid: frame.zxid(), origin, frame: *frame, applied };
        iteration.clients.committed(&iteration.tree, &committed);
        let conn = requester.map(|(conn, ..)| conn);
        match applied.results.first() {
            Some(OpResult::SessionCreated { timeout_ms }) => {
                self.measures.sessions_opened += 1;
                if let Some(conn) = conn.filter(|_| is_upgrade) {
                    // The client has its session already, and expects no answer.
                    self.clients.attach(frame.session(), conn);
                } else {
                    self.session_attached(iteration, frame, *timeout_ms, conn);
                }
            }
            Some(OpResult::SessionMoved { .. }) if iteration.tree.session(frame.session()).is_some_and(is_marked) => {
                // The client must not see its ephemeral znodes disappear while its session seems alive.
                iteration.close(self.clients.session_closing(frame.session()));
            }
            Some(OpResult::SessionMoved { timeout_ms }) => {
                self.measures.sessions_moved += 1;
                let elsewhere = self.role.leads() && tag.server() != self.config.id;
                self.measures.sessions_moved_elsewhere += u64::from(elsewhere);
                self.session_attached(iteration, frame, *timeout_ms, conn);
            }
            Some(OpResult::SessionClosed) => {
                self.measures.sessions_closed += 1;
                self.session_closed(iteration, frame.session(), origin);
            }
            Some(OpResult::Restored(restored)) => self.tree_replaced(iteration, restored),
            Some(OpResult::Created { path, .. }) if applied.path(path) == ENDED_PATH => self.is_handed_back = true,
            _ => {}
        }
        if changes_members {
            self.take_membership(iteration);
        }
        // A leader has noted its own proposals, of which some may not be in the backlog yet.
        let concerns_servers = changes_members || frame.txn_type() == TxnType::Admit as i32;
        if concerns_servers && !self.role.leads() && self.role() != RoleChange::Looking {
            self.summarize_history(&iteration.tree);
        }
        if changes_members && requester.is_some() {
            self.submitted.applied(tag);
            self.reconfigurations.push(tag);
        } else {
            self.submitted.done(tag);
        }
        Ok(())
    }

    /// Notes that a session was opened or resumed. If a connection of this server did that, it gets the answer, and the
    /// connection that spoke for the session here until now is closed. If a connection of another server did, the old
    /// one stays, as in ZooKeeper: closed at once, two programs that share a session would take it from each other for
    /// ever. The leader refuses its writes, since they name the wrong owner.
    fn session_attached(
        &mut self,
        iteration: &mut Iteration<'_>,
        frame: &Frame<'_>,
        timeout_ms: i32,
        conn: Option<ConnId>,
    ) {
        let (session, tag) = (frame.session(), frame.tag());
        let former = match conn {
            Some(conn) => self.clients.attach(session, conn).map(|conn| Answer::Close { conn }),
            None => self.clients.conn_of(session).map(|conn| Answer::Moved { conn }),
        };
        if let Some(answer) = former {
            iteration.answer(answer);
        }
        if let (Some(conn), Some(entry)) = (conn, iteration.tree.session(session)) {
            let passwd = entry.passwd;
            iteration.answer(Answer::Connected { conn, session, timeout_ms, passwd, attached: tag, read_only: false });
        }
    }

    /// Adapts to a tree that was replaced: its sessions are others, and notes about nodes are void.
    fn tree_replaced(&mut self, iteration: &mut Iteration<'_>, restored: &Restored) {
        for session in &restored.ended {
            self.measures.sessions_closed += 1;
            self.session_closed(iteration, *session, None);
        }
        if let Some(leader) = self.role.leader_mut() {
            for (session, timeout_ms) in &restored.back {
                let Some(entry) = iteration.tree.session(*session) else { continue };
                let entry = SessionEntry { timeout_ms: *timeout_ms, owner: Tag::NONE, ..*entry };
                leader.adopt(iteration.now, *session, &entry);
            }
            leader.reaper.clear();
        }
        // A snapshot spares the next start from doing all this again.
        self.snapshots.set_overdue();
    }

    /// Notes the end of a session, and closes the connection that speaks for it here, unless that connection asked for
    /// the end itself and gets an answer.
    fn session_closed(&mut self, iteration: &mut Iteration<'_>, session: SessionId, origin: Option<Origin>) {
        if let Some(leader) = self.role.leader_mut() {
            leader.sessions.forget(session);
        }
        let conn = self.clients.session_closed(session);
        iteration.close(conn.filter(|conn| origin.is_none_or(|origin| origin.conn != *conn)));
    }

    /// Answers earlier requests of a connection before one of its requests, which was committed, is applied. They were
    /// decided before it, so their decisions need no confirmation any more. If a decision was lost with a leader, a
    /// sync is fulfilled; any other request was refused for a reason that is not known any more, so its connection is
    /// closed, as if it had failed.
    fn answer_earlier(&mut self, iteration: &mut Iteration<'_>, tag: Tag, epoch: Epoch) {
        for earlier in self.submitted.unanswered_before(tag) {
            // After a change of the members the former ones may decide once more.
            let is_early = self.submitted.is_applied(earlier) && !self.members_decide(epoch);
            if !is_early && self.answer(iteration, earlier) {
                continue;
            }
            let Some(entry) = self.submitted.get(earlier) else { continue };
            let (conn, cxid) = (entry.conn, entry.cxid());
            let sync = matches!(&entry.kind, RequestKind::Request(request) if request.op == OpCode::Sync.wire());
            let synced = Answer::Decided { conn, cxid, outcome: Outcome::Synced };
            iteration.answer(if sync { synced } else { Answer::Close { conn } });
            self.submitted.done(earlier);
        }
    }

    /// Sends all answers that need nothing more to be applied, before `next` is. `has_leader`: the leader that has
    /// decided them still leads.
    pub(super) fn send_answers(&mut self, iteration: &mut Iteration<'_>, next: Option<Zxid>, has_leader: bool) {
        while let Some(tag) = self.submitted.next_decision(iteration.tree.last_zxid(), next, !has_leader) {
            let answered = self.answer(iteration, tag);
            assert!(answered, "a request that may be answered is decided");
        }
    }

    /// Sends the decision on a request. Returns false if there is none.
    pub(super) fn answer(&mut self, iteration: &mut Iteration<'_>, tag: Tag) -> bool {
        let Some((conn, cxid)) = self.submitted.get(tag).map(|entry| (entry.conn, entry.cxid())) else { return false };
        if self.submitted.is_applied(tag)
            && let Some((text, stat)) = iteration.tree.config()
        {
            self.submitted.done(tag);
            iteration.answer(Answer::Reconfigured { conn, cxid, text: text.into(), stat });
            return true;
        }
        let upgrade = self.submitted.get(tag).and_then(|entry| entry.upgraded());
        let Some(outcome) = self.submitted.take_outcome(tag) else { return false };
        if conn == OWN_CONN {
            self.own_syncs.complete();
            return true;
        }
        if let Some(upgrade) = upgrade {
            self.upgrade_refused(iteration, upgrade);
        }
        self.measures.refused += u64::from(!matches!(outcome, Outcome::Synced | Outcome::Fulfilled));
        // The operator's own connection is not among those that leave: its answer is not sent yet.
        if outcome == Outcome::Fulfilled
            && let Some(count) = self.requested_rebalance(tag)
        {
            self.clients.choose_to_leave(count).into_iter().for_each(|conn| iteration.answer(Answer::Leave { conn }));
        }
        iteration.answer(Answer::Decided { conn, cxid, outcome });
        true
    }

    /// Returns the number of clients that this request of an operator asks to leave this server, if it does.
    fn requested_rebalance(&self, tag: Tag) -> Option<usize> {
        let (op, body) = self.submitted.request(tag).filter(|(op, _)| *op == OpCode::Reconfig.wire())?;
        let Ok(Request::Reconfig(change)) = Request::decode(op, body) else { return None };
        change.clients_to_move().map(usize::from)
    }
}
