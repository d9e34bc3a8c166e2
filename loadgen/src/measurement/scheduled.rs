//! A client that reads or writes one znode on a schedule, without waiting for replies. Requests queue up while it is
//! disconnected.

use super::error_codes::error_name;
use loadgen_driver::engine::pool::{SessionHandler, SessionPool};
use loadgen_driver::engine::{
    CheckResult, Connection, ConnectionEvent, Failure, InFlight, Nanos, OpKind, Pacer, State,
};
use loadgen_driver::times::Times;
use loadgen_driver::workload::check_body;
use ringkeeper_protocol::jute::{Request, SetData};
use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};

/// One successful operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Sample {
    /// See [`ScheduledClient::group`].
    pub group: usize,
    pub kind: OpKind,
    /// Time for which it was scheduled.
    pub intended: Nanos,
    /// Time at which its reply arrived.
    pub answered: Nanos,
}

/// Results of all clients of a pool.
#[derive(Clone, Debug, Default)]
pub struct Observations {
    /// Operations that succeeded, in the order of their replies.
    pub samples: Vec<Sample>,
    /// Number of error replies by name.
    pub errors: BTreeMap<String, u64>,
    /// Group and time of each lost connection.
    pub losses: Vec<(usize, Nanos)>,
    /// Group and time of each session that had expired when its client came back.
    pub expired: Vec<(usize, Nanos)>,
    /// Newest epoch of a transaction: each new leader begins one.
    pub epoch: i64,
}

impl Observations {
    /// Returns the latencies of the selected samples, counted from their scheduled time.
    pub fn latencies(&self, is_selected: impl Fn(&Sample) -> bool) -> Times {
        let mut times = Times::default();
        let samples = self.samples.iter().filter(|sample| is_selected(sample));
        samples.for_each(|sample| times.record(sample.answered.saturating_sub(sample.intended)));
        times
    }
}

/// Sends the requests that [`enqueue_due`] has queued: sets of `value` if `kind` is [`OpKind::Set`], else gets.
#[derive(Debug)]
pub struct ScheduledClient {
    /// Number under which its observations are recorded.
    pub group: usize,
    pub kind: OpKind,
    pub path: String,
    pub value: &'static [u8],
    /// Requests that are lost with a connection are sent again, so that their latency includes the outage.
    pub resends: bool,
    /// Scheduled times of the requests that wait to be sent.
    pub due: VecDeque<Nanos>,
}

/// Queues the requests that are due, for each client according to its pacer. Returns the time at which the next one is
/// due.
pub fn enqueue_due(pool: &mut SessionPool<ScheduledClient>, pacers: &mut [Pacer]) -> Nanos {
    let now = pool.now();
    for (client, pacer) in pool.clients.iter_mut().zip(&mut *pacers) {
        while pacer.peek() <= now {
            client.handler.due.push_back(pacer.take());
        }
    }
    pacers.iter().map(Pacer::peek).min().unwrap_or(Nanos::MAX)
}

impl SessionHandler for ScheduledClient {
    type Observations = Observations;

    fn send_requests(&mut self, connection: &mut Connection, now: Nanos, _: &mut Observations) {
        for intended in self.due.drain(..) {
            let path = Cow::Borrowed(self.path.as_str());
            let request = match self.kind {
                OpKind::Set => Request::SetData(SetData { path, data: Some(self.value), version: -1 }),
                _ => Request::GetData { path, watch: false },
            };
            connection.send(&request, InFlight { intended, sent: now, tag: 0, kind: self.kind });
        }
    }

    fn on_received(&mut self, event: ConnectionEvent<'_>, now: Nanos, observations: &mut Observations) -> CheckResult {
        match event {
            ConnectionEvent::Reply { op: InFlight { kind, intended, .. }, zxid, err, body } => {
                observations.epoch = observations.epoch.max(zxid >> 32);
                match err {
                    0 => observations.samples.push(Sample { group: self.group, kind, intended, answered: now }),
                    code => *observations.errors.entry(error_name(code)).or_default() += 1,
                }
                check_body(kind, err, body)
            }
            ConnectionEvent::Event { .. } => Err("received an event for a watch that was not set".into()),
            _ => Ok(()),
        }
    }

    fn on_lost(&mut self, connection: &Connection, failure: &Failure, now: Nanos, observations: &mut Observations) {
        if connection.state != State::Closing && !matches!(failure, Failure::Abandoned) {
            observations.losses.push((self.group, now));
        }
        if self.resends {
            for op in connection.in_flight.iter().rev() {
                self.due.push_front(op.intended);
            }
        }
    }

    fn on_expired(&mut self, now: Nanos, observations: &mut Observations) {
        observations.expired.push((self.group, now));
    }
}
