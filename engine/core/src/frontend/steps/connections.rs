//! Opens and closes connections, and runs their timeouts.

use super::Frontend;
use crate::acl::Id;
use crate::defect::inject_bug;
use crate::exchange::FrontendRequest;
use crate::frontend::connection::{Client, Conn, Phase};
use crate::ids::{ConnId, Instant};
use crate::session::HANDSHAKE_HOLD;
use core::net::SocketAddr;
use core::time::Duration;

/// Time without a reply after which a client is taken to have no request on its way.
const IDLE: Duration = Duration::from_millis(100);

impl Frontend {
    pub fn open(&mut self, now: Instant, peer: SocketAddr) -> ConnId {
        self.open_for(now, Client::remote(peer))
    }

    /// Opens a connection that the server has made to itself on behalf of an authenticated operator. It has the super
    /// user's rights, is exempt from the limits on sessions and large requests, and may restore the tree.
    pub fn open_own(&mut self, now: Instant) -> ConnId {
        self.open_for(now, Client::internal())
    }

    fn open_for(&mut self, now: Instant, client: Client) -> ConnId {
        self.now = now;
        self.addresses.opened(client.address());
        self.counters.measures.connections_opened += 1;
        let id = self.conns.insert(self.config.index, now, client);
        self.liveness.opened(id);
        id
    }

    /// Marks the connection as TLS, and adds the identity of its client's certificate.
    pub fn secured(&mut self, id: ConnId, identities: Vec<Id>) {
        if let Some(conn) = self.conns.get_mut(id) {
            conn.client.secure(self.config.authentication.grant(identities));
        }
    }

    /// Notes that the client has received or sent something, whether that was read yet or not: its session stays alive.
    pub fn heard(&mut self, id: ConnId) {
        if self.conns.contains(id) {
            self.liveness.hear(id);
        }
    }

    /// Notes that requests of the connection have had to wait, so that its pings may not get through. That keeps its
    /// session alive, unless they wait for the client itself to read: a frozen client must lose its locks.
    pub fn delayed(&mut self, id: ConnId) {
        let Some(conn) = self.conns.get(id).filter(|conn| conn.phase() == Phase::Open) else { return };
        let mut awaits_client = self.awaits_client(conn);
        inject_bug!(self.config.defects, FrozenClientRenewed => awaits_client = false);
        inject_bug!(self.config.defects, DelayedClientExpires => awaits_client = true);
        if !awaits_client {
            self.liveness.hear(id);
        }
    }

    /// Returns true if the connection's requests wait for its client to read.
    pub(super) fn awaits_client(&self, Conn { output, .. }: &Conn) -> bool {
        output.is_socket_full() && (output.bytes() > self.congestion.output_limit() || output.has_queued())
    }

    /// Restarts the timeout of a connection without a session, which waits for a long listing. Returns false if the
    /// connection is closed.
    pub fn keep_open(&mut self, now: Instant, id: ConnId) -> bool {
        self.conns.get_mut(id).map(|conn| conn.reopen(now)).is_some()
    }

    /// Runs periodic work; the driver calls it every few milliseconds.
    pub fn tick(&mut self, now: Instant) {
        self.now = now;
        self.liveness.take_abandoned(now, &self.conns).into_iter().for_each(|id| self.close(id));
        self.liveness.report(&self.conns, &mut self.to_replica);
        for id in self.liveness.sessionless(now, self.config.limits.sessionless_timeout, &self.conns) {
            self.counters.measures.sessionless_closed += 1;
            self.counters.limits.sessionless_expired += 1;
            self.close(id);
        }
        self.exchange_usage();
        self.write_window.tick(now, &self.share);
        self.forget_overtaking();
        self.long_reads.tick(!self.overtaking.is_empty());
        self.listings.tick(now);
        self.audit.tick(now, |id| self.conns.contains(id));
        self.counters.sampler.tick(now);
        self.addresses.tick(now);
    }

    /// Notes that the replica, on another executor, has been stalled for this long, and so has reported no session to
    /// the leader. Closes the connections whose sessions may expire meanwhile: replies to their pings would hide that
    /// from the clients, who can still reach another server in time.
    pub fn replica_stalled(&mut self, stall: Duration) {
        let is_at_risk = |conn: &Conn| {
            let is_remote_and_global = !conn.client.is_internal() && !conn.session.is_local();
            conn.phase() == Phase::Open && is_remote_and_global && stall >= conn.session.timeout() / 3
        };
        self.conns.ids_where(is_at_risk).into_iter().for_each(|id| self.close(id));
    }

    /// Closes a connection so that its client goes to another server, unless something is or may be in flight on it.
    pub(super) fn leave_if_idle(&mut self, id: ConnId) {
        let conn = &self.conns[id];
        let is_silent = !self.liveness.is_heard(id) && self.now.since(conn.traffic.last_response) >= IDLE;
        if conn.phase() == Phase::Open && conn.is_answered() && is_silent && !conn.client.is_internal() {
            self.close(id);
        }
    }

    /// Returns true if a server that is stopping has no reason to keep the connection: the driver has taken all its
    /// responses, and it has not just asked for a session.
    pub fn can_release(&self, id: ConnId) -> bool {
        let awaits_session =
            |conn: &Conn| conn.phase() == Phase::Connecting && self.now.since(conn.opened_at()) < HANDSHAKE_HOLD;
        let is_done = |conn: &Conn| conn.phase() == Phase::Connecting || conn.is_answered();
        self.conns.get(id).is_some_and(|conn| is_done(conn) && !awaits_session(conn))
    }

    /// Closes a connection for which [`Frontend::can_release`] holds, so that its client goes to another server.
    pub fn release(&mut self, id: ConnId) {
        debug_assert!(self.can_release(id));
        self.close(id);
    }

    /// Returns true if the driver has taken the responses to all requests, and the ends of the closed connections.
    pub fn has_answered_all(&self) -> bool {
        self.conns.iter().all(Conn::is_answered)
    }

    /// Returns true if the connection only stays until its client has read the output.
    pub fn is_closing(&self, id: ConnId) -> bool {
        self.conns.get(id).is_some_and(|conn| conn.phase() >= Phase::Finishing)
    }

    /// Closes the connection after its output is sent. Pending requests stay unanswered.
    pub(super) fn close(&mut self, id: ConnId) {
        if self.conns[id].phase() != Phase::Closing {
            self.conns[id].enter(Phase::Closing);
            self.cancel_long_reads(id);
            self.list_output(id);
        }
    }

    /// Closes the connection after the reply that was written last, and so after the long reads before that.
    pub(super) fn close_after_replies(&mut self, id: ConnId) {
        let conn = &mut self.conns[id];
        if conn.requests.long_read().is_none() {
            return self.close(id);
        }
        conn.enter(Phase::Finishing);
    }

    /// Closes a connection without sending what is queued.
    pub(super) fn close_slow_reader(&mut self, id: ConnId) {
        self.counters.limits.slow_readers_closed += 1;
        self.close(id);
        self.conns[id].output.discard_queued(&mut self.events, &mut self.counters.measures);
        self.list_output(id);
    }

    /// Closes a connection because the replica's answer is not for its oldest request, which only a bug can cause. No
    /// further answer could be matched with a request. The server continues for the other clients.
    pub(super) fn close_mismatched(&mut self, id: ConnId) {
        debug_assert!(false, "the replica answers what was submitted, in order");
        self.notices.add_mismatched(self.conns[id].client.peer());
        self.close(id);
    }

    /// Forgets a connection whose socket is lost. Harmless if repeated, or if the frontend has closed the connection
    /// itself. Writes that were received are still executed: many clients close their session without awaiting the
    /// reply.
    pub fn gone(&mut self, now: Instant, id: ConnId) {
        self.now = now;
        self.congestion.socket_closed(id);
        let Some(conn) = self.conns.get_mut(id) else { return };
        if conn.phase() != Phase::Open || conn.requests.backlog().is_empty() {
            return self.remove(id);
        }
        conn.lose_socket();
        self.cancel_long_reads(id);
        self.conns[id].output.discard_queued(&mut self.events, &mut self.counters.measures);
        self.schedule(id);
    }

    pub(super) fn remove(&mut self, id: ConnId) {
        self.cancel_long_reads(id);
        if self.watch_memory.largest() == Some(id.slot) {
            self.watch_memory.closed_largest = self.largest_watcher();
        }
        let mut conn = self.conns.remove(id, &self.watches);
        self.liveness.closed(&conn, &mut self.to_replica);
        self.scheduler.remove(&conn);
        self.write_window.remove(&conn);
        self.congestion.remove(&conn);
        self.watch_memory.remove(id.slot);
        self.pending.remove_all(&conn.requests);
        self.addresses.closed(self.now, conn.client.address(), conn.work());
        self.to_replica.push(FrontendRequest::Gone { conn: id, session: conn.session.id() });
        conn.output.discard_queued(&mut self.events, &mut self.counters.measures);
    }
}
