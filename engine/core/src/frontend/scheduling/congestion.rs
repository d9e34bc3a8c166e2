//! Makes large responses wait while the output of all connections fills its share of the memory.
//!
//! A request that has not been started takes little memory, and can wait. So a client is delayed instead of
//! disconnected. The driver closes only those that have stopped reading, which ends the congestion if nothing else
//! does.

use super::queue::ConnQueue;
use crate::frontend::connection::{Conn, Connections};
use crate::frontend::protocol::SMALL_OUTPUT;
use crate::ids::{ConnId, Instant};
use crate::invariant::Violation;
use crate::work::Work;
use core::time::Duration;

/// Time after which the client of [`Congestion::last`] counts as slow, and the next response need not wait for it.
const SLOW_AFTER: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
pub struct Congestion {
    /// Memory for the output of all connections.
    limit: usize,
    /// Output of one connection above which its requests wait, when there is no congestion.
    connection_limit: usize,
    /// Memory of the output that the driver has taken and not sent.
    unsent: usize,
    /// Upper bound of the replies to reads and the events that the driver has not taken.
    untaken: usize,
    /// Connections whose next request waits for memory, and the one among them that may start it now.
    waiting: ConnQueue,
    serving: Option<ConnId>,
    /// The connection that has last started a large response after waiting, and when. Once it has sent that, the next
    /// one may start even during congestion, so a fast client does not wait until the slow ones have finished.
    last: Option<(ConnId, Instant)>,
    /// True if a pipeline has stopped at the lower output limit of a congestion, and must continue after it.
    has_stopped_pipelines: bool,
}

impl Congestion {
    pub fn new(limit: usize, connection_limit: usize) -> Congestion {
        Congestion { limit, connection_limit, ..Congestion::default() }
    }

    pub fn set_limit(&mut self, limit: usize) {
        self.limit = limit;
    }

    pub fn set_unsent(&mut self, bytes: usize) {
        self.unsent = bytes;
    }

    pub fn produced(&mut self, bytes: usize) {
        self.untaken += bytes;
    }

    fn memory(&self) -> usize {
        self.unsent + self.untaken
    }

    pub fn is_congested(&self) -> bool {
        self.memory() > self.limit
    }

    /// Returns the output of a connection above which its requests wait.
    pub fn output_limit(&self) -> usize {
        if self.is_congested() { self.connection_limit.min(SMALL_OUTPUT) } else { self.connection_limit }
    }

    /// Returns true if a connection's requests must wait until its output is taken, and notes that they do.
    pub fn stops_pipeline(&mut self, conn: &mut Conn) -> bool {
        let limit = self.output_limit();
        let is_full = !conn.is_gone() && conn.output.bytes() > limit;
        if is_full {
            conn.output.set_stalled(true);
            self.has_stopped_pipelines |= limit < self.connection_limit;
        }
        is_full
    }

    /// Returns the unread output of a connection above which its events are not encoded. For a few watchers, encoded
    /// events are the smaller form; for many, the shared one is. The switch comes before it could delay responses.
    pub fn event_output_limit(&self) -> usize {
        if self.memory() > self.limit / 2 { SMALL_OUTPUT } else { usize::MAX }
    }

    /// Returns true if this much more output would leave the memory far from congested.
    pub fn has_spare(&self, bytes: Work) -> bool {
        self.memory() as Work + bytes <= self.limit as Work / 2
    }

    /// Returns true, once, if the connection has waited for memory and may start one request now.
    pub fn take_permit(&mut self, id: ConnId) -> bool {
        self.serving.take_if(|serving| *serving == id).is_some()
    }

    /// Returns true if there is memory for the response to a request. Otherwise the connection waits for a permit.
    pub fn admits(&mut self, conn: &Conn, may_be_large: impl FnOnce() -> bool) -> bool {
        // The responses of a lost connection are not kept.
        let is_admitted = !self.is_congested() && self.waiting.is_empty() || !may_be_large() || conn.is_gone();
        if !is_admitted {
            self.waiting.push(conn, false);
        }
        is_admitted
    }

    pub fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    pub fn is_waiting(&self, id: ConnId) -> bool {
        self.waiting.contains(id)
    }

    /// Returns true if a large response that has waited may be started or continued. `has_sent` returns true if a
    /// connection has sent its large response.
    pub fn may_start_response(&self, now: Instant, has_sent: impl FnOnce(ConnId) -> bool) -> bool {
        let may_overtake = |since| now.since(since) >= SLOW_AFTER && self.memory() / 2 < self.limit;
        !self.is_congested() || self.last.is_none_or(|(id, since)| has_sent(id) || may_overtake(since))
    }

    /// Gives the next waiting connection the permit, until [`Congestion::end_serving`].
    pub fn begin_serving(&mut self, conns: &Connections) -> Option<ConnId> {
        self.serving = self.waiting.pop().map(|slot| conns.id_of(slot));
        self.serving
    }

    pub fn end_serving(&mut self, now: Instant, conn: &Conn) {
        if self.serving.take().is_none() && !conn.is_gone() {
            self.response_started(now, conn.id());
        }
        self.waiting.charge(conn, SMALL_OUTPUT as Work);
    }

    pub fn response_started(&mut self, now: Instant, id: ConnId) {
        self.last = Some((id, now));
    }

    /// Notes that the driver has freed the output of a connection.
    pub fn socket_closed(&mut self, id: ConnId) {
        self.last.take_if(|(last, _)| *last == id);
    }

    pub fn remove(&mut self, conn: &Conn) {
        self.waiting.remove(conn);
    }

    /// Ends an iteration. Returns true if a congestion is over, and the pipelines that it has stopped must continue.
    /// Waiting until their clients read would hang one that sends a whole batch of requests before it reads.
    pub fn end_iteration(&mut self, conns: &Connections) -> bool {
        self.waiting.reset_if_idle();
        // Nothing is subtracted for output that is taken, so the upper bound is corrected before it matters.
        if self.untaken > self.limit / 16 {
            self.untaken = conns.iter().map(|conn| conn.output.untaken()).sum();
        }
        !self.is_congested() && core::mem::take(&mut self.has_stopped_pipelines)
    }

    pub fn invariants(&self, conns: &Connections) -> Result<(), Violation> {
        self.waiting.invariants(conns)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frontend::connection::Client;

    #[test]
    fn during_congestion_large_responses_start_one_at_a_time() {
        let (mut conns, mut congestion, now) = (Connections::default(), Congestion::new(100, 1 << 20), Instant(0));
        let [first, second] = [(); 2].map(|()| conns.insert(0, now, Client::internal()));
        congestion.set_unsent(101);
        assert!(congestion.admits(&conns[first], || false), "a small response never waits");
        assert_eq!([first, second].map(|id| congestion.admits(&conns[id], || true)), [false; 2]);
        assert_eq!(congestion.begin_serving(&conns), Some(first));
        assert_eq!([second, first, first].map(|id| congestion.take_permit(id)), [false, true, false]);
        congestion.end_serving(now, &conns[first]);
        assert!(!congestion.may_start_response(now, |_| false));
        assert!(congestion.may_start_response(now, |id| id == first));
        assert!(congestion.may_start_response(now.plus(SLOW_AFTER), |_| false), "a slow client is overtaken");
    }
}
