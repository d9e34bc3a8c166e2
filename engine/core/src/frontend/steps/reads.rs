//! Runs the read that is its connection's oldest request.

use super::Frontend;
use crate::frontend::connection::{Pending, Phase};
use crate::frontend::monitoring::Answered;
use crate::frontend::protocol::path_of;
use crate::frontend::reads::{Progress, Read, Reader, Requester, Shared, Step, Viewer};
use crate::ids::{ConnId, Zxid};
use crate::tree::{CapturedNode, Tree, View};
use crate::watch::FiredWatches;

impl Frontend {
    /// Answers a read from the tree, or begins to.
    pub(super) fn read(&mut self, id: ConnId, read: &Read<'_>, tree: &Tree) {
        self.read_from(id, read, (View::current(tree), tree.last_zxid()), tree);
    }

    /// Runs the deferred read at the front of the connection's requests.
    pub(super) fn read_deferred(&mut self, id: ConnId, tree: &Tree) {
        if let Some(Pending::Deferred(deferred)) = self.conns[id].requests.pop_if(&mut self.pending, |_| true) {
            let read = deferred.decode();
            self.counters.count_request(read.op, read.body);
            self.read(id, &read, tree);
        }
    }

    /// Answers the connection's next overtaken read. `node` is its znode after the transaction `zxid`.
    pub(crate) fn read_captured(&mut self, id: ConnId, zxid: Zxid, node: &CapturedNode, tree: &Tree) {
        if !self.conns.contains(id) {
            return;
        }
        while self.send_ready_reply(id) {}
        let conn = &mut self.conns[id];
        if conn.phase() == Phase::Closing {
            return;
        }
        if conn.output.untaken() > self.congestion.overtaken_output_limit() {
            return self.close_slow_reader(id);
        }
        let oldest = conn.requests.pop_if(&mut self.pending, |front| matches!(front, Pending::Overtaken(_)));
        let Some(Pending::Overtaken(overtaken)) = oldest else { return self.close_mismatched(id) };
        let read = overtaken.decode();
        self.counters.count_request(read.op, read.body);
        let step = self.read_from(id, &read, (View::of_captured(tree, node), zxid), tree);
        assert_eq!(step, Step::Done, "a short read takes one slice");
        self.after_answer(id, tree);
    }

    /// Runs the first slice of a read, which writes straight to the connection's output. `state`: a view and its zxid.
    fn read_from(&mut self, id: ConnId, read: &Read<'_>, state: (View<'_>, Zxid), tree: &Tree) -> Step {
        let mut out = core::mem::take(self.begin_reply(id).output.reply_buffer());
        let (start, mut progress) = (out.len(), Progress::default());
        let step = self.read_slice(id, read, state, &mut progress, &mut out);
        let unfinished = (step == Step::Paused).then(|| out.split_off(start));
        let bytes = out.len() - start;
        *self.conns[id].output.reply_buffer() = out;
        match unfinished {
            Some(reply) => self.begin_long_read(id, read, progress, reply, tree),
            None => self.count_read(id, read, state.1, bytes),
        }
        step
    }

    /// Runs one slice of a read, and charges it.
    pub(super) fn read_slice(
        &mut self,
        id: ConnId,
        read: &Read<'_>,
        (view, zxid): (View<'_>, Zxid),
        progress: &mut Progress,
        out: &mut Vec<u8>,
    ) -> Step {
        let conn = &mut self.conns[id];
        let requester = Requester {
            slot: id.slot,
            session: conn.session.id(),
            dialect: conn.handshake.dialect(),
            has_new_session: conn.handshake.opens_session(),
        };
        let shared = Shared {
            watches: &mut self.watches,
            listings: &mut self.listings,
            limit_counts: &mut self.counters.limits,
            memory: &self.memory,
            leader_knows_clickhouse: self.leader_knows_clickhouse,
            quantum: self.scheduler.quantum(),
        };
        let viewer = Viewer::new(&self.config, conn.client.identities(), view);
        let (step, effects) = Reader::new(viewer, requester, shared).run(read, zxid.wire(), progress, out);
        self.scheduler.charge(conn, read.op.variant_name(), effects.work);
        if effects.switches_dialect {
            conn.handshake.asked_for_extensions();
        }
        if effects.withdraws_watches {
            let fired = progress.withdraw_watches(read.op, read.body, &mut self.watches, id.slot);
            self.cancel_events(id, fired);
        }
        if effects.closes {
            self.close(id);
        }
        step
    }

    /// Cancels the queued events of watches that a read has withdrawn.
    pub(super) fn cancel_events(&mut self, id: ConnId, fired: FiredWatches) {
        if !fired.is_empty() {
            let (output, measures) = (&mut self.conns[id].output, &mut self.counters.measures);
            self.scheduler.spend(output.cancel_events(fired, id.slot, &mut self.events, measures));
        }
    }

    pub(super) fn count_read(&mut self, id: ConnId, read: &Read<'_>, zxid: Zxid, bytes: usize) {
        self.congestion.produced(bytes);
        let answered =
            Answered { op: read.op.wire(), xid: read.reply_xid(), zxid: zxid.wire(), since: read.since, bytes };
        self.count_answer(id, answered, None, || path_of(read.op, read.body));
    }
}
