//! Clients of `failover`: sessions that survive their servers, with writes and reads on a schedule that does not wait
//! for replies.

use super::history::{WriteHistory, WriteId, WriteOutcome};
use crate::measurement::error_codes::error_name;
use loadgen_driver::engine::pool::{SessionHandler, SessionPool};
use loadgen_driver::engine::{
    Arrival, CheckResult, Connection, ConnectionEvent, Failure, InFlight, Nanos, OpKind, Pacer, Result, SECOND, State,
};
use loadgen_driver::random::Random;
use loadgen_driver::workload::{check_body, create};
use ringkeeper_protocol::jute::{Request, append_request};
use std::borrow::Cow;
use std::collections::VecDeque;

/// A request's tag is the number of the write that it sends or reads. This one marks a read of the parent znode.
const NO_WRITE: u32 = u32::MAX;

/// Record of the clients' writes and observations.
#[derive(Debug)]
pub struct Observations {
    pub history: WriteHistory,
    pub recording: Recording,
}

#[derive(Debug)]
pub struct FailoverClient {
    number: usize,
    /// Operations that are due but cannot be sent without a connection, with their intended times.
    unsent: VecDeque<(OpKind, Nanos)>,
    last_acknowledged: Option<AcknowledgedWrite>,
}

#[derive(Clone, Copy, Debug)]
struct AcknowledgedWrite {
    number: u32,
    sent_at: Nanos,
}

impl FailoverClient {
    pub fn new(number: usize) -> FailoverClient {
        FailoverClient { number, unsent: VecDeque::new(), last_acknowledged: None }
    }

    /// Returns true if a write that was sent after `when` was acknowledged.
    pub fn has_written_since(&self, when: Nanos) -> bool {
        self.last_acknowledged.is_some_and(|write| write.sent_at > when)
    }

    fn handle_reply(&mut self, op: InFlight, err: i32, body: &[u8], now: Nanos, observations: &mut Observations) {
        let client = self.number;
        let recording = &mut observations.recording;
        let id = WriteId { client, number: op.tag };
        match op.kind {
            OpKind::Create => {
                let outcome = if err == 0 { WriteOutcome::Acknowledged } else { WriteOutcome::Rejected(err) };
                observations.history.set_outcome(id, outcome);
                if err == 0 {
                    self.last_acknowledged = Some(AcknowledgedWrite { number: op.tag, sent_at: op.sent });
                }
            }
            _ if op.tag != NO_WRITE && !observations.history.has_written_value(id, err, body) => {
                let number = id.number;
                let code = error_name(err);
                recording.stale_reads.push(format!("client {client} could not read its own write {number}: {code}"));
            }
            _ => {}
        }
        if err == 0 {
            recording.samples.push(Sample { client, kind: op.kind, scheduled_at: op.intended, replied_at: now });
        } else {
            recording.error_replies.push(ErrorReply { client, kind: op.kind, code: err });
        }
    }
}

impl SessionHandler for FailoverClient {
    type Observations = Observations;

    /// Sends the waiting operations. A read is of the newest acknowledged write, or of a znode that exists from the
    /// beginning.
    fn send_requests(&mut self, connection: &mut Connection, now: Nanos, observations: &mut Observations) {
        let client = self.number;
        let history = &mut observations.history;
        while let Some((kind, intended)) = self.unsent.pop_front() {
            let (out, xid) = connection.request_buffer();
            let tag = if kind == OpKind::Create {
                let id = history.begin(client);
                append_request(out, xid, &create(Cow::Owned(history.path(id)), &history.value(id)));
                id.number
            } else {
                let newest = self.last_acknowledged.map(|write| write.number);
                let path = newest.map(|number| history.path(WriteId { client, number }));
                let path = Cow::Owned(path.unwrap_or_else(|| history.parent(client)));
                append_request(out, xid, &Request::GetData { path, watch: false });
                newest.unwrap_or(NO_WRITE)
            };
            connection.mark_sent(InFlight { intended, sent: now, tag, kind });
        }
    }

    fn on_received(&mut self, event: ConnectionEvent<'_>, now: Nanos, observations: &mut Observations) -> CheckResult {
        match event {
            ConnectionEvent::Reply { op, err, body, .. } => {
                check_body(op.kind, err, body)?;
                self.handle_reply(op, err, body, now, observations);
                Ok(())
            }
            ConnectionEvent::Event { .. } => Err("received an event for a watch that was not set".into()),
            _ => Ok(()),
        }
    }

    fn on_lost(&mut self, connection: &Connection, failure: &Failure, _: Nanos, observations: &mut Observations) {
        if connection.state == State::Closing {
            return;
        }
        let client = self.number;
        let mut unknown_writes = 0;
        for op in connection.in_flight.iter().filter(|op| op.kind == OpKind::Create) {
            observations.history.set_outcome(WriteId { client, number: op.tag }, WriteOutcome::Unknown);
            unknown_writes += 1;
        }
        let unanswered_reads = connection.in_flight.len() as u64 - unknown_writes;
        observations.recording.losses.push(Loss { client, kind: failure.kind(), unknown_writes, unanswered_reads });
    }

    fn on_expired(&mut self, _: Nanos, observations: &mut Observations) {
        observations.recording.expired.push(self.number);
    }
}

/// An operation that succeeded.
#[derive(Clone, Copy, Debug)]
pub struct Sample {
    pub client: usize,
    pub kind: OpKind,
    pub scheduled_at: Nanos,
    pub replied_at: Nanos,
}

/// A lost connection.
#[derive(Clone, Copy, Debug)]
pub struct Loss {
    pub client: usize,
    /// How the client noticed the loss: see [`Failure::kind`].
    pub kind: &'static str,
    /// Writes in flight: their outcome is unknown.
    pub unknown_writes: u64,
    pub unanswered_reads: u64,
}

#[derive(Clone, Copy, Debug)]
pub struct ErrorReply {
    pub client: usize,
    pub kind: OpKind,
    pub code: i32,
}

/// Observations of the clients in a round, in order.
#[derive(Clone, Debug, Default)]
pub struct Recording {
    pub samples: Vec<Sample>,
    pub losses: Vec<Loss>,
    pub error_replies: Vec<ErrorReply>,
    /// Clients whose session had expired, with one entry for each time.
    pub expired: Vec<usize>,
    /// Reads that did not find a value that was acknowledged to the same client before.
    pub stale_reads: Vec<String>,
    /// Longest delay from the intended time of an operation until it was handed to its client: loadgen's own lateness.
    pub max_lateness: Nanos,
}

/// Schedule of one kind of operation: equal intervals, the clients round-robin. (Random arrivals would cause gaps of
/// their own.)
struct Schedule {
    kind: OpKind,
    pacer: Pacer,
    next_client: usize,
}

/// Clients and their schedules.
pub struct Fleet {
    pub pool: SessionPool<FailoverClient>,
    schedules: Vec<Schedule>,
}

impl Fleet {
    pub fn new(pool: SessionPool<FailoverClient>) -> Fleet {
        Fleet { pool, schedules: Vec::new() }
    }

    /// Starts the load at `origin`, with these rates per second over all clients.
    pub fn start_load(&mut self, writes: f64, reads: f64, origin: Nanos) {
        let pacer = |rate, origin| Pacer::new(Arrival::Fixed, rate, 0, 1, origin, Random::new(0));
        self.schedules = vec![Schedule { kind: OpKind::Create, pacer: pacer(writes, origin), next_client: 0 }];
        if reads > 0.0 {
            // Reads fall between the writes.
            let origin = origin + (SECOND as f64 / reads / 2.0) as Nanos;
            self.schedules.push(Schedule { kind: OpKind::Get, pacer: pacer(reads, origin), next_client: 0 });
        }
    }

    /// Ends the load, and waits until `deadline` for the last replies. Writes without a reply are of unknown outcome.
    pub fn end_load(&mut self, deadline: Nanos) -> Result<()> {
        self.schedules.clear();
        while !self.pool.all(|client| client.handler.unsent.is_empty() && client.in_flight() == 0)
            && self.pool.now() < deadline
        {
            self.run_once(deadline)?;
        }
        let now = self.pool.now();
        for client in &mut self.pool.clients {
            client.handler.unsent.clear();
            client.abandon_in_flight(now, &mut self.pool.observations);
        }
        Ok(())
    }

    /// Returns the observations since the last call.
    pub fn take_recording(&mut self) -> Recording {
        std::mem::take(&mut self.pool.observations.recording)
    }

    /// Hands operations that are due to their clients, connected or not, and runs the clients, at most until `until`.
    pub fn run_once(&mut self, until: Nanos) -> Result<()> {
        let now = self.pool.now();
        let mut wake_at = until;
        for schedule in &mut self.schedules {
            while schedule.pacer.next() <= now {
                let intended = schedule.pacer.take();
                let max_lateness = &mut self.pool.observations.recording.max_lateness;
                *max_lateness = now.saturating_sub(intended).max(*max_lateness);
                self.pool.clients[schedule.next_client].handler.unsent.push_back((schedule.kind, intended));
                schedule.next_client = (schedule.next_client + 1) % self.pool.clients.len();
            }
            wake_at = wake_at.min(schedule.pacer.next());
        }
        self.pool.run_once(wake_at)
    }
}
