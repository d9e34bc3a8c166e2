//! Makes large responses wait while the output of all connections fills its share of the memory.
//!
//! A request that has not been started takes little memory, and can wait. So a client is delayed instead of disconnected.
//! The driver closes only those that have stopped reading, which ends the congestion if nothing else does.

use super::Frontend;
use super::reply_size::{SMALL_OUTPUT, may_have_large_reply};
use crate::fair_queue::FairQueue;
use crate::ids::{ConnId, Instant};
use crate::tree::Tree;
use crate::work::{self, Work};
use core::net::IpAddr;
use core::time::Duration;

/// Time after which the client of [`Congestion::last`] counts as slow, and the next response need not wait for it.
const SLOW_AFTER: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
pub(super) struct Congestion {
    /// Memory of the output that the driver has taken and not sent.
    unsent: usize,
    /// Upper bound of the replies to reads and the events that the driver has not taken.
    untaken: usize,
    /// Connections whose next request waits for memory, and the one among them that may start it now.
    waiting: FairQueue<IpAddr, u32>,
    serving: Option<ConnId>,
    /// The connection that has last started a large response after waiting, and when. Once it has sent that, the next one may
    /// start even during congestion, so a fast client does not wait until the slow ones have finished.
    last: Option<(ConnId, Instant)>,
    /// True if a pipeline has stopped at the lower output limit of a congestion, and must continue after it.
    pub(super) has_stopped_pipelines: bool,
}

impl Congestion {
    pub(super) fn produced(&mut self, bytes: usize) {
        self.untaken += bytes;
    }

    pub(super) fn started(&mut self, id: ConnId, now: Instant) {
        self.last = Some((id, now));
    }

    pub(super) fn remove(&mut self, address: IpAddr, slot: u32) {
        self.waiting.remove(address, slot);
    }

    /// Notes that the driver has freed the output of a connection.
    pub(super) fn socket_closed(&mut self, id: ConnId) {
        self.last.take_if(|(last, _)| *last == id);
    }
}

impl Frontend {
    /// Sets the memory of the output that the driver has taken and not sent. It may be less than the sum of
    /// [`Frontend::unsent`]: equal responses can share their bytes.
    pub fn set_unsent_memory(&mut self, bytes: usize) {
        self.congestion.unsent = bytes;
    }

    fn output_memory(&self) -> usize {
        self.congestion.unsent + self.congestion.untaken
    }

    /// Returns true if output fills its share of the memory.
    pub fn is_congested(&self) -> bool {
        self.output_memory() > self.buffer_limit()
    }

    /// Returns the output of a connection above which its requests wait.
    pub(super) fn output_limit(&self) -> usize {
        if self.is_congested() { self.config.max_unsent.min(SMALL_OUTPUT) } else { self.config.max_unsent }
    }

    /// Returns the unread output of a connection above which its events are not encoded. For a few watchers, encoded events
    /// are the smaller form; for many, the shared one is. The switch comes before it could delay responses.
    pub(super) fn event_output_limit(&self) -> usize {
        if self.output_memory() > self.buffer_limit() / 2 { SMALL_OUTPUT } else { usize::MAX }
    }

    /// Returns the output, not yet taken by the driver, above which a connection's overtaken reads close it. They cannot
    /// wait, and their znodes may have grown since they were found to be small. This is the last resort against many such.
    pub(super) fn overtaken_output_limit(&self) -> usize {
        if self.congestion.untaken / 2 > self.buffer_limit() { self.config.max_unsent } else { usize::MAX }
    }

    /// Returns true if a large response that has waited may be started or continued.
    pub(super) fn has_memory_for_next_response(&self) -> bool {
        let has_sent = |id: ConnId| {
            let is_done = self.peek(id).is_some_and(|conn| conn.output() <= SMALL_OUTPUT && conn.pending.is_empty());
            is_done && !self.long_reads.is_favoured(id.slot)
        };
        let may_overtake =
            |since| self.now.since(since) >= SLOW_AFTER && self.output_memory() / 2 < self.buffer_limit();
        !self.is_congested() || self.congestion.last.is_none_or(|(id, since)| has_sent(id) || may_overtake(since))
    }

    /// Returns true, once, if the connection's turn has come after it has waited for memory.
    pub(super) fn takes_turn_for_memory(&mut self, id: ConnId) -> bool {
        self.congestion.serving.take_if(|serving| *serving == id).is_some()
    }

    /// Returns true if there is memory for the response to this request. Otherwise the connection waits for its turn.
    pub(super) fn admits_response(&mut self, id: ConnId, frame: &[u8], tree: &Tree) -> bool {
        if !self.is_congested() && self.congestion.waiting.is_empty() || !may_have_large_reply(frame, tree) {
            return true;
        }
        // The responses of a lost connection are not kept.
        let Some(conn) = self.conn(id).filter(|conn| !conn.is_gone) else { return true };
        conn.awaits_memory = true;
        let address = conn.address;
        self.congestion.waiting.push(address, id.slot);
        false
    }

    pub(super) fn has_due_responses(&self) -> bool {
        !self.congestion.waiting.is_empty() && self.has_memory_for_next_response()
    }

    /// Lets waiting connections start one request each, with at most half of the iteration's budget.
    pub(super) fn serve_waiting_responses(&mut self, tree: &Tree) {
        let until = self.budget.spent().saturating_add(self.config.iteration_work.div_ceil(2));
        while self.budget.spent() < until && self.has_due_responses() {
            let Some((address, slot)) = self.congestion.waiting.pop() else { return };
            let id = self.id_of(slot);
            self.conn(id).expect("a closed connection has left the queue").awaits_memory = false;
            self.congestion.serving = Some(id);
            let has_more = self.serve_backlog(id, self.budget.spent() + self.quantum(), tree);
            if self.congestion.serving.take().is_none() && self.peek(id).is_some_and(|conn| !conn.is_gone) {
                self.congestion.started(id, self.now);
            }
            self.budget.charge(work::EVENT);
            self.congestion.waiting.charge(address, slot, SMALL_OUTPUT as Work);
            if has_more {
                self.schedule(id);
            }
        }
    }

    /// Ends an iteration. Corrects the upper bound before it matters: nothing is subtracted for output that is taken.
    pub(super) fn recount_output(&mut self) {
        self.congestion.waiting.reset_if_idle();
        if self.congestion.untaken > self.buffer_limit() / 16 {
            let conns = self.conns.iter().filter_map(|slot| slot.conn.as_ref());
            self.congestion.untaken = conns.map(|conn| conn.output() - conn.unsent).sum();
        }
    }

    /// Continues the pipelines that a congestion has stopped, once it is over. Waiting until their clients read would hang one
    /// that sends a whole batch of requests before it reads the first response.
    pub(super) fn resume_after_congestion(&mut self) {
        if self.is_congested() || !core::mem::take(&mut self.congestion.has_stopped_pipelines) {
            return;
        }
        for slot in 0..self.conns.len() as u32 {
            let id = self.id_of(slot);
            if self.peek(id).is_some_and(|conn| conn.stalled && !conn.backlog.is_empty()) {
                self.schedule(id);
            }
        }
    }
}
