//! One client of `failover`, which checks that it can read its own writes.

use super::history::{WriteHistory, WriteId, WriteOutcome};
use super::recording::{ErrorReply, Loss, Recording, Sample};
use crate::measurement::error_codes::{NO_NODE, error_name};
use loadgen_driver::engine::pool::SessionHandler;
use loadgen_driver::engine::{CheckResult, Connection, ConnectionEvent, Failure, InFlight, Nanos, OpKind, State};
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

    /// Queues an operation, to be sent as soon as the session is connected.
    pub fn enqueue(&mut self, kind: OpKind, intended: Nanos) {
        self.unsent.push_back((kind, intended));
    }

    pub fn has_unsent(&self) -> bool {
        !self.unsent.is_empty()
    }

    pub fn discard_unsent(&mut self) {
        self.unsent.clear();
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
            // Other errors, such as throttling, reveal nothing about the znode.
            _ if err != 0 && err != NO_NODE => {}
            _ if op.tag != NO_WRITE && !observations.history.has_written_value(id, err, body) => {
                let number = id.number;
                let reason = if err == 0 { "the value differs".into() } else { error_name(err) };
                recording.stale_reads.push(format!("client {client} could not read its own write {number}: {reason}"));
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

    /// Sends the waiting operations. A read is of this client's newest acknowledged write, or of its parent znode while
    /// there is none.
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

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_protocol::error_code::ErrorCode;

    #[test]
    fn a_throttled_read_is_an_error_reply_but_not_stale() {
        let history = WriteHistory::new("/loadgen", 1, 1, 10);
        let mut observations = Observations { history, recording: Recording::default() };
        for err in [ErrorCode::ThrottledOp.wire(), NO_NODE] {
            let read = InFlight { intended: 0, sent: 0, tag: 0, kind: OpKind::Get };
            FailoverClient::new(0).handle_reply(read, err, &[], 1, &mut observations);
        }
        assert_eq!(observations.recording.error_replies.len(), 2);
        assert_eq!(observations.recording.stale_reads, ["client 0 could not read its own write 0: NoNode (-101)"]);
    }
}
