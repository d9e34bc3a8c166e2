//! Runs a load on an engine's sessions, in an open or a closed loop, and decides when it has ended.

use super::clock::{Nanos, SECOND};
use super::connection::{Connection, ConnectionEvent, InFlight, State};
use super::pacer::Pacer;
use super::reply_code::reply_code;
use super::{CheckResult, Counters, Engine, Job, Next, OpKind, Result, Stop};
use crate::recorder::{LoadEnd, Recorder};

/// Overdue operations are still sent for this long after the end of the schedule, but for no longer than the load
/// itself lasted.
const MAX_CATCH_UP_TIME: Nanos = 10 * SECOND;
/// Number of connections over which an open loop spreads a burst of due operations. Each one costs a system call, which
/// delays the next operations and replies; a single one would take the whole burst.
const CONNECTIONS_PER_BURST: u64 = 2;
/// Time for which an interrupted load waits for replies.
const DRAIN_TIMEOUT: Nanos = SECOND;

/// When a load ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EndCondition {
    /// When the job has no more requests.
    JobDone,
    /// At this time. Operations that were scheduled earlier may still be sent; see `MAX_CATCH_UP_TIME`.
    Deadline(Nanos),
    /// After `count` operations that were scheduled for `measured_from` or later. Earlier ones belong to the warm-up.
    Operations { count: u64, measured_from: Nanos },
}

/// The parameters of [`Engine::drive`]: which requests to send, at what pace, and for how long.
pub struct Drive<'j> {
    pub job: &'j mut dyn Job,
    /// Schedule of an open loop; `None` is a closed loop, where a reply starts the next operation.
    pub pacer: Option<Pacer>,
    pub end_condition: EndCondition,
}

impl<'j> Drive<'j> {
    /// Sends all requests of a job, as fast as replies come.
    pub fn all(job: &'j mut dyn Job) -> Drive<'j> {
        Drive { job, pacer: None, end_condition: EndCondition::JobDone }
    }
}

/// Appends the job's requests to connections until the end condition is met.
struct RequestIssuer {
    /// Maximum number of operations in flight per connection.
    depth: usize,
    end_condition: EndCondition,
    /// Operations that count towards [`EndCondition::Operations`].
    measured: u64,
    /// The job has no more requests, or the load was interrupted.
    is_stopped: bool,
    /// All operations issued so far, including those of the warm-up.
    issued: u64,
}

impl RequestIssuer {
    /// Returns true if an operation meant for `intended` may be sent.
    fn may_issue(&self, intended: Nanos) -> bool {
        !self.is_stopped
            && match self.end_condition {
                EndCondition::JobDone => true,
                EndCondition::Deadline(end) => intended < end,
                EndCondition::Operations { count, .. } => self.measured < count,
            }
    }

    /// Appends one operation to the connection's output. Returns false if the job had none.
    fn issue(
        &mut self,
        connection: &mut Connection,
        index: usize,
        intended: Nanos,
        sent: Nanos,
        job: &mut dyn Job,
    ) -> bool {
        let (out, xid) = connection.request_buffer();
        let (kind, tag) = match job.next(index, out, xid) {
            Next::Request(kind, tag) => (kind, tag),
            Next::NotNow => return false,
            Next::NoMore => {
                self.is_stopped = true;
                return false;
            }
        };
        connection.mark_sent(InFlight { intended, sent, tag, kind });
        self.issued += 1;
        if let EndCondition::Operations { measured_from, .. } = self.end_condition
            && intended >= measured_from
        {
            self.measured += 1;
        }
        true
    }

    /// Closed loop: fills the pipeline of a connection.
    fn fill_pipeline(&mut self, connection: &mut Connection, index: usize, now: Nanos, job: &mut dyn Job) {
        while connection.in_flight.len() < self.depth && self.may_issue(now) {
            if !self.issue(connection, index, now, now, job) {
                break;
            }
        }
    }
}

impl Engine {
    /// Puts a load on the sessions. Returns when it is over and each request has its reply or was lost with its
    /// connection. After an interrupt, it waits only about a second for replies. Recorded intervals are complete only
    /// after [`Recorder::finish`], whatever the outcome.
    pub fn drive(&mut self, drive: Drive<'_>, mut recorder: Option<&mut Recorder>) -> Result<LoadEnd> {
        let Drive { job, pacer, end_condition } = drive;
        let issuer = RequestIssuer { depth: self.depth, end_condition, measured: 0, is_stopped: false, issued: 0 };
        let counters_at_start = self.pool.observations;
        // The load begins at its scheduled time: a thread that starts late still gets the full length.
        let started_at = pacer.as_ref().map_or_else(|| self.pool.now(), Pacer::peek);
        let backpressure =
            Backpressure { measured_from: recorder.as_deref().map_or(0, Recorder::window_start), ..Default::default() };
        let is_closed_loop = pacer.is_none();
        let mut load = RunningLoad {
            issuer,
            pacer,
            next_connection: 0,
            interrupted_at: None,
            unflushed: Vec::new(),
            started_at,
            backpressure,
        };
        if is_closed_loop {
            for index in 0..self.pool.clients.len() {
                let now = self.pool.now();
                if let Some(connection) = self.pool.clients[index].ready_connection() {
                    load.issuer.fill_pipeline(connection, index, now, job);
                }
                self.pool.flush(index)?;
            }
        }
        loop {
            let now = self.pool.now();
            if let Some(recorder) = &mut recorder {
                recorder.tick(now);
            }
            load.check_interrupt(&self.stop, now);
            load.issue_due(self, job)?;
            let Counters { finished, lost, reconnected, .. } = self.pool.observations;
            let in_flight = load.issuer.issued - (finished - counters_at_start.finished);
            load.backpressure.is_saturated = in_flight >= (self.depth * self.pool.clients.len()) as u64;
            if let Some(ended) = load.outcome(now, in_flight) {
                let lost = lost - counters_at_start.lost;
                let reconnected = reconnected - counters_at_start.reconnected;
                return Ok(LoadEnd { unanswered: ended.unanswered + lost, reconnected, ..ended });
            }
            self.pool.wait(now, load.next_wakeup(self.next_check_at, now, recorder.as_deref()))?;
            self.pool.process_events(|index, _, connection, event, now, counters| match event {
                Some(event) => handle_event(event, now, counters, job, recorder.as_deref_mut()),
                // All replies of one read have been handled, so a closed loop can send their successors.
                None => {
                    if is_closed_loop && connection.state == State::Ready {
                        load.issuer.fill_pipeline(connection, index, now, job);
                    }
                    Ok(())
                }
            })?;
            self.check_sessions()?;
        }
    }
}

/// Checks and records a reply or an event.
fn handle_event(
    event: ConnectionEvent<'_>,
    now: Nanos,
    counters: &mut Counters,
    job: &mut dyn Job,
    recorder: Option<&mut Recorder>,
) -> CheckResult {
    match &event {
        ConnectionEvent::Reply { op, err, body, .. } => {
            counters.finished += 1;
            job.check_reply(op.kind, op.tag, *err, body)?;
        }
        ConnectionEvent::Event { .. } => job.check_event()?,
        _ => {}
    }
    match (recorder, event) {
        (Some(recorder), ConnectionEvent::Reply { op, err, body, .. }) => {
            recorder.record(op.kind, op.intended, op.sent, now, reply_code(op.kind, err, body))
        }
        (Some(recorder), ConnectionEvent::Pong { sent }) => recorder.record(OpKind::Ping, sent, sent, now, 0),
        (Some(recorder), ConnectionEvent::Event { .. }) => recorder.record_event(),
        _ => {}
    }
    Ok(())
}

/// State of a running load.
struct RunningLoad {
    issuer: RequestIssuer,
    pacer: Option<Pacer>,
    /// Connection that takes the next arrival.
    next_connection: usize,
    interrupted_at: Option<Nanos>,
    /// Connections with output to write, possibly with duplicates.
    unflushed: Vec<usize>,
    started_at: Nanos,
    backpressure: Backpressure,
}

/// Counts the operations of an open loop that had to wait because every pipeline was full.
#[derive(Default)]
struct Backpressure {
    /// Operations that were due earlier belong to the warm-up.
    measured_from: Nanos,
    /// Every connection's pipeline is full.
    is_saturated: bool,
    /// Last time at which every pipeline was full. An operation that was due earlier has been held back.
    last_saturated_at: Nanos,
    /// See [`LoadEnd::held_back`].
    held_back: u64,
}

impl RunningLoad {
    fn check_interrupt(&mut self, stop: &Stop, now: Nanos) {
        if stop.is_set() && self.interrupted_at.is_none() {
            self.interrupted_at = Some(now);
            self.issuer.is_stopped = true;
        }
    }

    /// Open loop: sends the due operations round-robin over the connections, each up to its pipeline depth. A burst is
    /// split into equal groups for [`CONNECTIONS_PER_BURST`] connections.
    fn issue_due(&mut self, engine: &mut Engine, job: &mut dyn Job) -> Result<()> {
        let now = engine.pool.now();
        let is_catch_up_over = self.is_catch_up_over(now);
        let Some(pacer) = &mut self.pacer else { return Ok(()) };
        if self.backpressure.is_saturated {
            self.backpressure.last_saturated_at = now;
        }
        let connections = engine.pool.clients.len();
        let group_size = 1 + pacer.overdue_count(now) / CONNECTIONS_PER_BURST;
        // The loop ends when a whole round finds every connection full or disconnected.
        let mut skipped_in_a_row = 0;
        let mut in_group = 0;
        while skipped_in_a_row < connections
            && !is_catch_up_over
            && pacer.peek() <= now
            && self.issuer.may_issue(pacer.peek())
        {
            let index = self.next_connection;
            let available = engine.pool.clients[index]
                .ready_connection()
                .filter(|connection| connection.in_flight.len() < self.issuer.depth);
            in_group += 1;
            if available.is_none() || in_group == group_size {
                self.next_connection = (index + 1) % connections;
                in_group = 0;
            }
            let Some(connection) = available else {
                skipped_in_a_row += 1;
                continue;
            };
            skipped_in_a_row = 0;
            self.backpressure.held_back += u64::from(
                (self.backpressure.measured_from..self.backpressure.last_saturated_at).contains(&pacer.peek()),
            );
            self.issuer.issue(connection, index, pacer.take(), now, job);
            if self.unflushed.last() != Some(&index) {
                self.unflushed.push(index);
            }
        }
        self.unflushed.drain(..).try_for_each(|index| engine.pool.flush(index))
    }

    /// Returns how the load ended; `None` while it is running or draining.
    fn outcome(&self, now: Nanos, in_flight: u64) -> Option<LoadEnd> {
        let interrupted = self.interrupted_at.is_some();
        let drain_timed_out = self.interrupted_at.is_some_and(|at| now > at + DRAIN_TIMEOUT);
        let is_end_reached = match self.issuer.end_condition {
            EndCondition::JobDone => false,
            EndCondition::Deadline(end) => now >= end,
            EndCondition::Operations { count, .. } => self.issuer.measured >= count,
        };
        // The load continues until it has a reason to end, and then until its replies have arrived.
        if !(interrupted || is_end_reached || self.issuer.is_stopped) || (in_flight > 0 && !drain_timed_out) {
            return None;
        }
        let unsent = self.count_unsent(now);
        // An open loop that is late gets extra time to send its overdue operations.
        if unsent > 0 && !interrupted && !self.is_catch_up_over(now) {
            return None;
        }
        Some(LoadEnd {
            held_back: self.backpressure.held_back,
            unsent,
            unanswered: in_flight,
            interrupted,
            reconnected: 0,
        })
    }

    /// Returns true if overdue operations are no longer sent; see [`MAX_CATCH_UP_TIME`].
    fn is_catch_up_over(&self, now: Nanos) -> bool {
        let EndCondition::Deadline(end) = self.issuer.end_condition else { return false };
        now > end + MAX_CATCH_UP_TIME.min(end.saturating_sub(self.started_at))
    }

    /// Returns the number of operations that are due and were not sent.
    fn count_unsent(&self, now: Nanos) -> u64 {
        let (Some(pacer), EndCondition::Deadline(end)) = (&self.pacer, self.issuer.end_condition) else { return 0 };
        let mut pacer = pacer.clone();
        let mut overdue = 0;
        while pacer.peek() < end.min(now) {
            pacer.take();
            overdue += 1;
        }
        overdue
    }

    /// Returns the earliest of: the end of the recorded interval, the next liveness check, the end of the load, and the
    /// next operation that can be sent.
    fn next_wakeup(&self, next_check_at: Nanos, now: Nanos, recorder: Option<&Recorder>) -> Nanos {
        let mut wakeup = recorder.map_or(Nanos::MAX, Recorder::interval_end).min(next_check_at.max(now + 1));
        if let EndCondition::Deadline(end) = self.issuer.end_condition
            && end > now
        {
            wakeup = wakeup.min(end);
        }
        if let Some(pacer) = &self.pacer
            && !self.backpressure.is_saturated
            && self.issuer.may_issue(pacer.peek())
        {
            wakeup = wakeup.min(pacer.peek());
        }
        wakeup
    }
}
