//! Runs the read that is its connection's oldest request.

use super::Frontend;
use crate::frontend::monitoring::Answered;
use crate::frontend::protocol::path_of;
use crate::frontend::reads::{Progress, Read, Reader, Requester, Shared, Slice, Step, Viewer};
use crate::ids::{ConnId, Zxid};
use crate::tree::{Tree, View};
use crate::watch::FiredWatches;

impl Frontend {
    /// Answers a read from the tree, or begins to.
    pub(super) fn read(&mut self, id: ConnId, read: &Read<'_>, tree: &Tree) {
        let state = tree.last_zxid();
        if let Some(paused) = self.run_first_slice(id, read, (View::current(tree), state), self.usual_slice()) {
            self.begin_long_read(id, read, paused, state, tree);
        }
    }

    pub(super) fn usual_slice(&self) -> Slice {
        Slice { quantum: Some(self.scheduler.quantum()), is_overtaken: false }
    }

    /// Runs the first slice of a read, which writes straight to the connection's output. `state`: a view and its zxid.
    /// If the read pauses, returns its progress and its reply so far.
    #[inline]
    pub(super) fn run_first_slice(
        &mut self,
        id: ConnId,
        read: &Read<'_>,
        state: (View<'_>, Zxid),
        slice: Slice,
    ) -> Option<(Progress, Vec<u8>)> {
        let mut out = core::mem::take(self.begin_reply(id).output.reply_buffer());
        let (start, mut progress) = (out.len(), Progress::default());
        let step = self.read_slice(id, read, state, slice, &mut progress, &mut out);
        let unfinished = (step == Step::Paused).then(|| out.split_off(start));
        let bytes = out.len() - start;
        *self.conns[id].output.reply_buffer() = out;
        if step == Step::Done {
            self.count_read(id, read, state.1, bytes);
        }
        unfinished.map(|reply| (progress, reply))
    }

    /// Runs one slice of a read, and charges it.
    pub(super) fn read_slice(
        &mut self,
        id: ConnId,
        read: &Read<'_>,
        (view, zxid): (View<'_>, Zxid),
        slice: Slice,
        progress: &mut Progress,
        out: &mut Vec<u8>,
    ) -> Step {
        let conn = &mut self.conns[id];
        let requester = Requester {
            slot: id.slot,
            session: conn.session.id(),
            dialect: conn.handshake.dialect(),
            has_new_session: conn.handshake.opens_session(),
            resumed_at: conn.handshake.resumed_at(),
        };
        let shared = Shared {
            watches: &mut self.watches,
            listings: &mut self.listings,
            limit_counts: &mut self.counters.limits,
            memory: &self.memory,
            watch_memory: &mut self.watch_memory,
            others: &self.share.others,
            slice,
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
            self.close_after_replies(id);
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
        self.counters.count_sent(&mut self.conns[id].traffic, 1);
        let answered =
            Answered { op: read.op.wire(), xid: read.reply_xid(), zxid: zxid.wire(), since: read.since, bytes };
        self.count_answer(id, answered, None, || path_of(read.op, read.body));
    }
}
