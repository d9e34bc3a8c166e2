//! Requests of this server's clients that are not answered yet, in the order of their arrival.
//!
//! A request stays here, with its bytes, until its answer is certain. So it can be submitted again to a new leader if
//! it was lost with the old one. The transaction carries the request's tag, so a request that was executed after all is
//! found in the history, and not submitted twice.

use crate::exchange::{Outcome, Request};
use crate::frame::FrameBuf;
use crate::ids::{ConnId, SessionId, Tag, Zxid};
use crate::invariant::{Violation, require};
use crate::session::Password;
use crate::shared_bytes::SharedBytes;
use hashbrown::HashMap;
use std::collections::{BTreeMap, VecDeque};

/// Number of failed leaders at which a request may have been in flight before it is withdrawn: it may be what makes
/// them fail.
const FAILURES_MAX: u8 = 2;
/// Number of answered entries that may always stay behind an unanswered one.
const SLACK_ENTRIES: usize = 4096;
/// Bytes of their bodies that may always stay.
const SLACK_BYTES: usize = 2 << 20;

/// A decision, and the conditions for sending its answer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Decision {
    pub outcome: Outcome,
    /// Newest transaction that the decision was based on; everything through it must be applied.
    pub released_by: Zxid,
    /// Leadership round that a quorum must confirm before the answer is sent, unless a later proposal is committed
    /// first; 0 if none. Without this, a leader that was replaced without knowing it could answer from an outdated
    /// state.
    pub round: u64,
}

/// The password that the client's server wants for a new global session.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RequestedPassword {
    /// The leader chooses, and the client gets the password from the transaction.
    Any,
    /// The client has this one, from its local session.
    Given(Password),
}

/// A request on its way to the leader. `B` holds its bytes.
pub(crate) struct SubmittedRequest<B> {
    pub tag: Tag,
    pub session: SessionId,
    pub kind: RequestKind<B>,
}

#[derive(Clone, Debug)]
pub(crate) enum RequestKind<B> {
    /// Asks for a new session, whose id is chosen. With a given password, the client has it already as a local session.
    Open { timeout_ms: i32, password: RequestedPassword },
    /// Asks for the client's own session back.
    Resume { passwd: B, timeout_ms: i32 },
    /// Any request of an open session.
    Request(Request<B>),
}

impl<B> RequestKind<B> {
    /// Converts the password or body.
    pub fn map<C>(self, bytes: impl FnOnce(B) -> C) -> RequestKind<C> {
        match self {
            RequestKind::Open { timeout_ms, password } => RequestKind::Open { timeout_ms, password },
            RequestKind::Resume { passwd, timeout_ms } => RequestKind::Resume { passwd: bytes(passwd), timeout_ms },
            RequestKind::Request(request) => RequestKind::Request(request.map(bytes)),
        }
    }

    /// Returns a copy with `bytes` as its password or body.
    pub fn with<C>(&self, bytes: C) -> RequestKind<C> {
        match *self {
            RequestKind::Open { timeout_ms, password } => RequestKind::Open { timeout_ms, password },
            RequestKind::Resume { timeout_ms, .. } => RequestKind::Resume { passwd: bytes, timeout_ms },
            RequestKind::Request(Request { attached, cxid, op, ref auth, path_hash, .. }) => {
                RequestKind::Request(Request { attached, cxid, op, auth: auth.clone(), path_hash, body: bytes })
            }
        }
    }

    /// Returns the password or body.
    pub fn bytes(&self) -> Option<&B> {
        match self {
            RequestKind::Open { .. } => None,
            RequestKind::Resume { passwd, .. } => Some(passwd),
            RequestKind::Request(request) => Some(&request.body),
        }
    }

    /// Returns true if the connection waits for a session, and not for a reply.
    pub fn wants_session(&self) -> bool {
        !matches!(self, RequestKind::Request(_))
    }
}

#[derive(Debug)]
enum State {
    /// No decision received yet.
    Waiting,
    /// Decided; the answer is not sent yet.
    Decided(Decision),
    /// A change of the members that has been applied; the answer waits for the new voters.
    Applied,
    Done,
}

#[derive(Debug)]
pub(crate) struct Entry {
    pub tag: Tag,
    /// An earlier request of the same session, with no unanswered one in between; [`Tag::NONE`] if there is none.
    previous: Tag,
    /// True if no later request of the session has come.
    is_newest: bool,
    /// Number of leaders that failed while they had the request.
    failures: u8,
    pub conn: ConnId,
    pub session: SessionId,
    pub kind: RequestKind<SharedBytes>,
    state: State,
}

impl Entry {
    pub fn cxid(&self) -> i32 {
        if let RequestKind::Request(request) = &self.kind { request.cxid } else { 0 }
    }

    /// Returns session, timeout and password if this asks for a session that the client has already, and expects no
    /// answer to.
    pub fn upgraded(&self) -> Option<(SessionId, i32, Password)> {
        if let RequestKind::Open { timeout_ms, password: RequestedPassword::Given(password) } = self.kind {
            Some((self.session, timeout_ms, password))
        } else {
            None
        }
    }

    /// Returns true if only this server knew the session when the request came.
    fn is_local(&self) -> bool {
        matches!(&self.kind, RequestKind::Request(Request { attached: Tag::NONE, .. }))
    }

    fn is_waiting(&self) -> bool {
        matches!(self.state, State::Waiting)
    }

    fn is_done(&self) -> bool {
        matches!(self.state, State::Done)
    }

    fn body_len(&self) -> usize {
        self.kind.bytes().map_or(0, |bytes| bytes.len())
    }

    fn lend(&self) -> SubmittedRequest<&[u8]> {
        let kind = self.kind.with(self.kind.bytes().map_or(&[][..], |bytes| bytes));
        SubmittedRequest { tag: self.tag, session: self.session, kind }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Submitted {
    /// In the order of their tags. Answered ones leave at the front, or by [`Submitted::compact`].
    entries: VecDeque<Entry>,
    /// Tag of the next request.
    next: Tag,
    /// Newest entry of each session.
    newest: HashMap<SessionId, Tag>,
    /// Number of entries that are not answered, and the bytes of their bodies.
    unanswered: usize,
    unanswered_bytes: usize,
    /// Bytes of the bodies of all entries.
    kept_bytes: usize,
    /// Decided requests that are not answered, in the order in which their decisions arrived.
    decided: VecDeque<Tag>,
    /// Newest round of the leader that a quorum has confirmed.
    confirmed: u64,
    /// Number of leading entries that were handed over to the leader.
    handed_over: usize,
}

impl Submitted {
    pub fn new(first: Tag) -> Submitted {
        Submitted { next: first, ..Submitted::default() }
    }

    pub fn push(&mut self, conn: ConnId, session: SessionId, kind: RequestKind<SharedBytes>) -> Tag {
        let tag = self.next;
        self.next = tag.next();
        let (previous, state) = (Tag::NONE, State::Waiting);
        self.append(Entry { tag, previous, is_newest: true, failures: 0, conn, session, kind, state });
        tag
    }

    fn append(&mut self, mut entry: Entry) {
        (entry.previous, entry.is_newest) = (self.newest.insert(entry.session, entry.tag).unwrap_or(Tag::NONE), true);
        if let Some(last) = self.entries.back_mut().filter(|last| last.tag == entry.previous) {
            last.is_newest = false;
        } else if let Some(at) = self.at(entry.previous) {
            self.entries[at].is_newest = false;
        }
        self.unanswered += 1;
        self.unanswered_bytes += entry.body_len();
        self.kept_bytes += entry.body_len();
        self.entries.push_back(entry);
    }

    /// Hands the next request over to the leader, and returns it.
    pub fn hand_over(&mut self) -> Option<SubmittedRequest<&[u8]>> {
        self.hand_over_entry().map(Entry::lend)
    }

    /// Returns the requests that are handed over next, and perhaps some that are answered.
    pub fn upcoming(&mut self) -> impl Iterator<Item = &mut Request<SharedBytes>> {
        let entries = self.entries.range_mut(self.handed_over.min(self.entries.len())..).take(crate::tree::GROUP);
        entries
            .filter_map(|entry| if let RequestKind::Request(request) = &mut entry.kind { Some(request) } else { None })
    }

    /// As [`Submitted::hand_over`], for a leader on another server.
    pub fn hand_over_entry(&mut self) -> Option<&Entry> {
        // Executed entries are not sent to the leader. After a change of leaders they can be anywhere.
        let is_executed = |entry: &Entry| matches!(entry.state, State::Done | State::Applied);
        while self.entries.get(self.handed_over).is_some_and(is_executed) {
            self.handed_over += 1;
        }
        let entry = self.entries.get(self.handed_over)?;
        self.handed_over += 1;
        Some(entry)
    }

    /// Returns a request once more that was handed over, unless it was withdrawn meanwhile.
    pub fn handed(&self, tag: Tag) -> Option<SubmittedRequest<&[u8]>> {
        self.get(tag).map(Entry::lend)
    }

    /// Returns true if there may be requests that are not with the leader.
    pub fn has_more(&self) -> bool {
        self.handed_over < self.entries.len()
    }

    /// Notes that the leader has failed with the requests that were handed over.
    pub fn leader_failed(&mut self) {
        for entry in self.entries.iter_mut().take(self.handed_over) {
            entry.failures = entry.failures.saturating_add(1);
        }
    }

    /// Prepares for a new leader: undecided requests must be handed over again. Decisions of the old leader count only
    /// if everything that they were based on is applied; those have been answered by now.
    ///
    /// Returns the connections that must be closed, because a request of theirs has been with too many failed leaders.
    /// Their requests are withdrawn.
    pub fn start_over(&mut self) -> Vec<(ConnId, SessionId)> {
        self.handed_over = 0;
        self.confirmed = 0;
        self.decided.clear();
        let mut closed = BTreeMap::new();
        for at in 0..self.entries.len() {
            let entry = &mut self.entries[at];
            if matches!(entry.state, State::Decided(_)) {
                entry.state = State::Waiting;
            }
            if entry.is_waiting() && (entry.failures >= FAILURES_MAX || closed.contains_key(&entry.conn)) {
                closed.insert(entry.conn, entry.session);
                self.finish(at);
            }
        }
        closed.into_iter().collect()
    }

    #[inline]
    fn at(&self, tag: Tag) -> Option<usize> {
        if self.is_oldest(tag) { Some(0) } else { self.search(tag) }
    }

    fn search(&self, tag: Tag) -> Option<usize> {
        let (first, last) = (self.entries.front()?.tag, self.entries.back()?.tag);
        if tag < first || tag > last {
            return None;
        }
        // Tags have no gaps since the last compaction.
        let guess = (self.entries.len() - 1).checked_sub((last.0 - tag.0) as usize);
        let guess = guess.filter(|at| self.entries[*at].tag == tag);
        guess.or_else(|| self.entries.binary_search_by_key(&tag, |entry| entry.tag).ok())
    }

    /// Returns true if no earlier request is kept, which is the usual case for one that is applied.
    pub fn is_oldest(&self, tag: Tag) -> bool {
        self.entries.front().is_some_and(|entry| entry.tag == tag)
    }

    /// Returns the request, unless it is answered already.
    pub fn get(&self, tag: Tag) -> Option<&Entry> {
        self.at(tag).map(|at| &self.entries[at]).filter(|entry| !entry.is_done())
    }

    /// Returns the opcode and the body of a request, also right after its answer.
    pub fn request(&self, tag: Tag) -> Option<(i32, &[u8])> {
        let RequestKind::Request(request) = &self.entries[self.at(tag)?].kind else { return None };
        Some((request.op, &request.body))
    }

    /// Returns the earlier requests of the same connection that are not answered, in order. Those of a local session
    /// count whatever their connection was: the leader cannot refuse them later as requests of a former owner.
    pub fn unanswered_before(&mut self, tag: Tag) -> Vec<Tag> {
        let mut earlier: Vec<Tag> = self.earlier(tag).collect();
        earlier.reverse();
        earlier
    }

    /// As [`Submitted::unanswered_before`], newest first.
    fn earlier(&mut self, tag: Tag) -> impl Iterator<Item = Tag> {
        let mut at = self.at(tag);
        let conn = at.map(|at| self.entries[at].conn);
        std::iter::from_fn(move || {
            loop {
                let from = at?;
                at = self.at(self.entries[from].previous);
                // Unlinking answered entries keeps the walk short, however long the session's pipeline is.
                while let Some(done) = at.filter(|at| self.entries[*at].is_done()) {
                    self.entries[from].previous = self.entries[done].previous;
                    at = self.at(self.entries[from].previous);
                }
                let entry = &self.entries[at?];
                if Some(entry.conn) == conn || entry.is_local() {
                    return Some(entry.tag);
                }
            }
        })
    }

    /// Takes the decision on a request, if there is one, and marks the request as answered. The caller knows that the
    /// decision holds.
    pub fn take_outcome(&mut self, tag: Tag) -> Option<Outcome> {
        let at = self.at(tag)?;
        let State::Decided(Decision { outcome, .. }) = self.entries[at].state else { return None };
        self.finish(at);
        Some(outcome)
    }

    /// Marks an entry as answered.
    fn finish(&mut self, at: usize) {
        let entry = &mut self.entries[at];
        if !entry.is_done() {
            entry.state = State::Done;
            self.unanswered -= 1;
            self.unanswered_bytes -= entry.body_len();
        }
    }

    pub fn decide(&mut self, tag: Tag, decision: Decision) {
        if let Some(at) = self.at(tag).filter(|at| self.entries[*at].is_waiting()) {
            self.entries[at].state = State::Decided(decision);
            self.decided.push_back(tag);
        }
    }

    /// Notes that a quorum has confirmed the leader's rounds through this one.
    pub fn confirm(&mut self, round: u64) {
        self.confirmed = self.confirmed.max(round);
    }

    /// Returns true if this change of the members has been applied and is not answered yet.
    pub fn is_applied(&self, tag: Tag) -> bool {
        self.get(tag).is_some_and(|entry| matches!(entry.state, State::Applied))
    }

    /// Notes that a change of the members has been applied.
    pub fn applied(&mut self, tag: Tag) {
        if let Some(at) = self.at(tag).filter(|at| !self.entries[*at].is_done()) {
            self.entries[at].state = State::Applied;
        }
    }

    pub fn done(&mut self, tag: Tag) {
        if let Some(at) = self.at(tag) {
            self.finish(at);
        }
    }

    /// Returns the next request whose answer can be sent: its decision is confirmed, everything through its
    /// `released_by` is applied, and no earlier request of the same connection is unanswered. The caller answers it by
    /// [`Submitted::take_outcome`] before the next call.
    ///
    /// `next` is committed and about to be applied. It confirms decisions that were made before it was proposed. So
    /// every answer is sent in the state that its decision was based on, and the reads that wait for it see no newer
    /// state than the writes after them.
    ///
    /// `without_leader`: the leader that decided no longer leads. Then the transactions that a decision was based on
    /// need not have become part of the history. They have if a transaction of the same epoch, as late or later, was
    /// applied.
    pub fn next_decision(&mut self, applied: Zxid, next: Option<Zxid>, without_leader: bool) -> Option<Tag> {
        self.drop_done();
        let mut at = 0;
        while let Some(tag) = self.decided.get(at).copied() {
            match self.at(tag).map(|at| &self.entries[at].state) {
                Some(State::Decided(Decision { released_by, round, .. })) => {
                    let overtaken = next.is_some_and(|next| !without_leader || next.epoch() == released_by.epoch());
                    // Later decisions need the same round or a later one, and were based on as much or more.
                    if *released_by > applied || (*round > self.confirmed && !overtaken) {
                        return None;
                    }
                    let holds = !without_leader || released_by.epoch() == applied.epoch();
                    if holds && self.earlier(tag).next().is_none() {
                        self.decided.remove(at);
                        return Some(tag);
                    }
                    at += 1;
                }
                _ => _ = self.decided.remove(at),
            }
        }
        None
    }

    /// Takes out all unanswered requests, in order.
    pub fn take_all(&mut self) -> Vec<Entry> {
        self.decided.clear();
        (self.unanswered, self.unanswered_bytes) = (0, 0);
        let pop = || {
            self.forget_oldest();
            self.entries.pop_front()
        };
        std::iter::from_fn(pop).filter(|entry| !entry.is_done()).collect()
    }

    /// Takes out the requests for a session that meet the condition, and returns their connections, in order.
    pub fn take_session_requests(&mut self, condition: impl Fn(&Entry) -> bool) -> Vec<ConnId> {
        let mut taken = Vec::new();
        for at in 0..self.entries.len() {
            let entry = &self.entries[at];
            if entry.is_waiting() && entry.kind.wants_session() && condition(entry) {
                taken.push(entry.conn);
                self.finish(at);
            }
        }
        taken
    }

    fn drop_done(&mut self) {
        while self.entries.front().is_some_and(Entry::is_done) {
            self.forget_oldest();
            self.entries.pop_front();
        }
        if self.entries.len() > 2 * self.unanswered + SLACK_ENTRIES
            || self.kept_bytes > 2 * self.unanswered_bytes + SLACK_BYTES
        {
            self.compact();
        } else if self.entries.is_empty() && self.entries.capacity() > 8 * SLACK_ENTRIES {
            self.entries.shrink_to(SLACK_ENTRIES);
            self.decided.shrink_to(SLACK_ENTRIES);
        }
    }

    /// Frees the answered entries behind unanswered ones. An expensive request may wait while any number of others pass
    /// it.
    fn compact(&mut self) {
        self.handed_over = self.entries.iter().take(self.handed_over).filter(|entry| !entry.is_done()).count();
        let mut entries = core::mem::take(&mut self.entries);
        entries.retain(|entry| !entry.is_done());
        // The bodies that stay would keep the receive buffers of the others allocated.
        let mut bodies = FrameBuf::with_capacity(self.unanswered_bytes);
        entries.iter().filter_map(|entry| entry.kind.bytes()).for_each(|bytes| bodies.extend_from_slice(bytes));
        let (bodies, mut end) = (SharedBytes::from(bodies), 0);
        (self.newest, self.unanswered, self.unanswered_bytes, self.kept_bytes) = (HashMap::new(), 0, 0, 0);
        for entry in entries {
            let start = end;
            end += entry.body_len();
            let kind = entry.kind.map(|_| bodies.slice(start..end));
            self.append(Entry { kind, ..entry });
        }
    }

    /// Removes all traces of the oldest entry, which the caller then takes out.
    #[inline]
    fn forget_oldest(&mut self) {
        let Some(entry) = self.entries.front() else { return };
        if entry.is_newest {
            self.newest.remove(&entry.session);
        }
        self.handed_over = self.handed_over.saturating_sub(1);
        self.kept_bytes -= entry.body_len();
    }

    /// Returns the number of requests that are not answered.
    pub fn len(&self) -> usize {
        self.unanswered
    }

    /// Returns true if all requests are answered.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn invariants(&self) -> Result<(), Violation> {
        let unanswered = || self.entries.iter().filter(|entry| !entry.is_done());
        let counted = (unanswered().count(), unanswered().map(Entry::body_len).sum());
        require((self.unanswered, self.unanswered_bytes) == counted, "unanswered requests are counted")?;
        require(self.entries.iter().is_sorted_by_key(|entry| entry.tag), "requests are in the order of their tags")?;
        require(self.handed_over <= self.entries.len(), "only queued requests are with the leader")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error_code::ErrorCode;
    use crate::ids::Epoch;

    fn zxid(epoch: u32, counter: u32) -> Zxid {
        Zxid::new(Epoch(epoch), counter)
    }

    /// One request, refused on the state at `released_by`, to be confirmed by round 2.
    fn refused(released_by: Zxid) -> (Submitted, Tag) {
        let mut submitted = Submitted::new(Tag(7));
        let conn = ConnId { frontend: 0, slot: 0, generation: 0 };
        let tag =
            submitted.push(conn, SessionId(1), RequestKind::Open { timeout_ms: 1, password: RequestedPassword::Any });
        let outcome = Outcome::Refused(ErrorCode::NoNode);
        submitted.decide(tag, Decision { outcome, released_by, round: 2 });
        (submitted, tag)
    }

    #[test]
    fn decision_is_released_once_its_round_is_confirmed_and_its_zxid_applied() {
        let (mut submitted, tag) = refused(zxid(1, 5));
        assert_eq!(submitted.next_decision(zxid(1, 5), None, false), None, "no quorum has confirmed the leader");
        submitted.confirm(1);
        assert_eq!(submitted.next_decision(zxid(1, 5), None, false), None, "a round before it came says nothing");
        submitted.confirm(2);
        assert_eq!(submitted.next_decision(zxid(1, 4), None, false), None, "its state is not reached");
        assert_eq!(submitted.next_decision(zxid(1, 5), None, false), Some(tag));
    }

    #[test]
    fn decision_is_released_before_a_newer_zxid_is_applied() {
        let (mut submitted, tag) = refused(zxid(1, 5));
        assert_eq!(submitted.next_decision(zxid(1, 4), Some(zxid(1, 5)), false), None, "its state is not reached");
        assert_eq!(submitted.next_decision(zxid(1, 5), Some(zxid(1, 6)), false), Some(tag));
    }

    #[test]
    fn proposal_of_another_leader_does_not_confirm_a_decision() {
        let (mut submitted, tag) = refused(zxid(1, 5));
        assert_eq!(submitted.next_decision(zxid(1, 5), Some(zxid(2, 1)), true), None);
        assert_eq!(submitted.next_decision(zxid(1, 5), Some(zxid(1, 6)), true), Some(tag), "proposed by the same one");
    }

    #[test]
    fn rounds_and_decisions_are_reset_by_a_leader_change() {
        let (mut submitted, tag) = refused(zxid(1, 5));
        submitted.confirm(2);
        submitted.start_over();
        assert_eq!(submitted.next_decision(zxid(1, 5), None, false), None, "it is to be decided again");
        let outcome = Outcome::Refused(ErrorCode::NodeExists);
        submitted.decide(tag, Decision { outcome, released_by: zxid(2, 1), round: 1 });
        assert_eq!(submitted.next_decision(zxid(2, 1), None, false), None, "the rounds are counted from the start");
    }

    #[test]
    fn requests_of_a_local_session_keep_their_order_over_connections() {
        for (owner, expected) in [(Tag::NONE, &[Tag(7)][..]), (Tag(3), &[])] {
            let mut submitted = Submitted::new(Tag(7));
            let mut push = |slot, session| {
                let request =
                    Request { attached: owner, cxid: 1, op: 1, auth: [].into(), path_hash: None, body: [][..].into() };
                submitted.push(ConnId { frontend: 0, slot, generation: 0 }, session, RequestKind::Request(request))
            };
            push(1, SessionId(1));
            push(2, SessionId(2));
            let last = push(3, SessionId(1));
            assert_eq!(submitted.unanswered_before(last), expected);
        }
    }

    fn push(submitted: &mut Submitted, client: u32, body: &[u8]) -> Tag {
        let request = Request { attached: Tag(1), cxid: 1, op: 1, auth: [].into(), path_hash: None, body: body.into() };
        submitted.push(conn(client), SessionId(client.into()), RequestKind::Request(request))
    }

    fn conn(slot: u32) -> ConnId {
        ConnId { frontend: 0, slot, generation: 0 }
    }

    #[test]
    fn a_request_that_waits_long_keeps_no_answered_ones_in_memory() {
        let mut submitted = Submitted::new(Tag(7));
        let slow = push(&mut submitted, 1, b"slow");
        for _ in 0..20_000 {
            let tag = push(&mut submitted, 2, &[0; 1_000]);
            while submitted.hand_over().is_some() {}
            assert_eq!(submitted.unanswered_before(tag), []);
            submitted.done(tag);
            assert_eq!(submitted.next_decision(Zxid::ZERO, None, false), None);
            assert!(submitted.entries.len() < 2 * SLACK_ENTRIES && submitted.kept_bytes < 2 * SLACK_BYTES);
        }
        let next = push(&mut submitted, 1, b"next");
        assert_eq!((submitted.unanswered_before(next), submitted.len()), (vec![slow], 2));
        assert_eq!(submitted.request(slow), Some((1, &b"slow"[..])));
        assert_eq!(submitted.hand_over().map(|request| request.tag), Some(next));
    }

    #[test]
    fn a_request_in_flight_at_two_failed_leaders_is_withdrawn_with_those_behind_it() {
        let mut submitted = Submitted::new(Tag(7));
        push(&mut submitted, 1, b"");
        submitted.hand_over();
        submitted.leader_failed();
        assert_eq!(submitted.start_over(), []);
        let other = push(&mut submitted, 2, b"");
        while submitted.hand_over().is_some() {}
        push(&mut submitted, 1, b"");
        submitted.leader_failed();
        assert_eq!(submitted.start_over(), [(conn(1), SessionId(1))]);
        assert_eq!(submitted.hand_over().map(|request| request.tag), Some(other));
        assert!(submitted.hand_over().is_none());
    }
}
