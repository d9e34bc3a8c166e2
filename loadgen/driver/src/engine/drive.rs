//! Runs a load on an engine's sessions, in an open or a closed loop, and decides when it has ended.

use super::clock::{Nanos, SECOND};
use super::connection::{Connection, ConnectionEvent, InFlight, State};
use super::pacer::Pacer;
use super::{CheckResult, Counters, Engine, Job, Next, OpKind, Result, Stop};
use crate::recorder::{LoadEnd, Recorder};

/// Overdue operations are still sent for this long after the end of the schedule, but for no longer than the load
/// itself lasted.
const MAX_OVERTIME: Nanos = 10 * SECOND;
/// Number of connections over which an open loop spreads a burst of due operations. Each one costs a system call, which
/// delays the next operations and replies; a single one would take the whole burst.
const CONNECTIONS_PER_BURST: u64 = 2;
/// Time for which an interrupted load waits for replies.
const DRAIN_TIMEOUT: Nanos = SECOND;

/// When a load ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Length {
    /// When the job has no more requests.
    Job,
    Until(Nanos),
    /// After `count` operations that were scheduled for `from` or later. Earlier ones belong to the warm-up.
    Operations {
        count: u64,
        from: Nanos,
    },
}

/// A load on the sessions of an engine.
pub struct Drive<'j> {
    pub job: &'j mut dyn Job,
    /// Schedule of an open loop; `None` is a closed loop, where a reply starts the next operation.
    pub pacer: Option<Pacer>,
    pub length: Length,
}

impl<'j> Drive<'j> {
    /// Sends all requests of a job, as fast as replies come.
    pub fn all(job: &'j mut dyn Job) -> Drive<'j> {
        Drive { job, pacer: None, length: Length::Job }
    }
}

/// Decides whether another operation may be sent.
struct Gate {
    depth: usize,
    length: Length,
    /// Operations that count towards [`Length::Operations`].
    counted: u64,
    /// The job has no more requests, or the load was interrupted.
    is_exhausted: bool,
    issued: u64,
}

impl Gate {
    /// Returns true if an operation meant for `intended` may be sent.
    fn admits(&self, intended: Nanos) -> bool {
        !self.is_exhausted
            && match self.length {
                Length::Job => true,
                Length::Until(end) => intended < end,
                Length::Operations { count, .. } => self.counted < count,
            }
    }

    /// Sends one operation. Returns false if the job had none.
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
                self.is_exhausted = true;
                return false;
            }
        };
        connection.mark_sent(InFlight { intended, sent, tag, kind });
        self.issued += 1;
        if let Length::Operations { from, .. } = self.length
            && intended >= from
        {
            self.counted += 1;
        }
        true
    }

    /// Closed loop: fills the pipeline of a connection.
    fn fill(&mut self, connection: &mut Connection, index: usize, now: Nanos, job: &mut dyn Job) {
        while connection.in_flight.len() < self.depth && self.admits(now) {
            if !self.issue(connection, index, now, now, job) {
                break;
            }
        }
    }
}

impl Engine {
    /// Puts a load on the sessions. Returns when it is over and all replies have arrived. Recorded intervals are
    /// complete only after [`Recorder::finish`], whatever the outcome.
    pub fn drive(&mut self, drive: Drive<'_>, mut recorder: Option<&mut Recorder>) -> Result<LoadEnd> {
        let Drive { job, pacer, length } = drive;
        let gate = Gate { depth: self.depth, length, counted: 0, is_exhausted: false, issued: 0 };
        let before = self.pool.observations;
        // The load begins at its scheduled time: a thread that starts late still gets the full length.
        let started_at = pacer.as_ref().map_or_else(|| self.pool.now(), Pacer::next);
        let limit = InFlightLimit { from: recorder.as_deref().map_or(0, Recorder::window_start), ..Default::default() };
        let is_closed_loop = pacer.is_none();
        let mut load =
            Load { gate, pacer, next_connection: 0, interrupted_at: None, dirty: Vec::new(), started_at, limit };
        if is_closed_loop {
            for index in 0..self.pool.clients.len() {
                let now = self.pool.now();
                if let Some(connection) = self.pool.clients[index].ready() {
                    load.gate.fill(connection, index, now, job);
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
            let Counters { settled, lost, reconnected, .. } = self.pool.observations;
            let in_flight = load.gate.issued - (settled - before.settled);
            load.limit.is_reached = in_flight >= (self.depth * self.pool.clients.len()) as u64;
            if let Some(ended) = load.outcome(now, in_flight) {
                let (lost, reconnected) = (lost - before.lost, reconnected - before.reconnected);
                return Ok(LoadEnd { unanswered: ended.unanswered + lost, reconnected, ..ended });
            }
            self.pool.wait(now, load.next_wakeup(self.next_check, now, recorder.as_deref()))?;
            self.pool.process_events(|index, _, connection, event, now, counters| match event {
                Some(event) => handle_event(event, now, counters, job, recorder.as_deref_mut()),
                None => {
                    if is_closed_loop && connection.state == State::Ready {
                        load.gate.fill(connection, index, now, job);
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
            counters.settled += 1;
            job.check_reply(op.kind, op.tag, *err, body)?;
        }
        ConnectionEvent::Event { .. } => job.check_event()?,
        _ => {}
    }
    match (recorder, event) {
        (Some(recorder), ConnectionEvent::Reply { op, err, .. }) => {
            recorder.record(op.kind, op.intended, op.sent, now, err)
        }
        (Some(recorder), ConnectionEvent::Pong { sent }) => recorder.record(OpKind::Ping, sent, sent, now, 0),
        (Some(recorder), ConnectionEvent::Event { .. }) => recorder.record_event(),
        _ => {}
    }
    Ok(())
}

/// State of a running load.
struct Load {
    gate: Gate,
    pacer: Option<Pacer>,
    /// Connection that takes the next arrival.
    next_connection: usize,
    interrupted_at: Option<Nanos>,
    /// Connections with output to write, possibly with duplicates.
    dirty: Vec<usize>,
    started_at: Nanos,
    limit: InFlightLimit,
}

/// Counts the operations of an open loop that had to wait because every pipeline was full.
#[derive(Default)]
struct InFlightLimit {
    /// Operations that were due earlier belong to the warm-up.
    from: Nanos,
    is_reached: bool,
    /// Last time at which the limit was reached.
    reached_until: Nanos,
    held_back: u64,
}

impl Load {
    fn check_interrupt(&mut self, stop: &Stop, now: Nanos) {
        if stop.is_set() && self.interrupted_at.is_none() {
            self.interrupted_at = Some(now);
            self.gate.is_exhausted = true;
        }
    }

    /// Open loop: sends the due operations round-robin over the connections, each up to its pipeline depth. A burst is
    /// split into equal groups for [`CONNECTIONS_PER_BURST`] connections.
    fn issue_due(&mut self, engine: &mut Engine, job: &mut dyn Job) -> Result<()> {
        let now = engine.pool.now();
        let is_too_late = self.is_past_overtime(now);
        let Some(pacer) = &mut self.pacer else { return Ok(()) };
        if self.limit.is_reached {
            self.limit.reached_until = now;
        }
        let count = engine.pool.clients.len();
        let group_size = 1 + pacer.overdue_count(now) / CONNECTIONS_PER_BURST;
        let (mut full, mut in_group) = (0, 0);
        while full < count && !is_too_late && pacer.next() <= now && self.gate.admits(pacer.next()) {
            let index = self.next_connection;
            let available = engine.pool.clients[index].ready().filter(|ready| ready.in_flight.len() < self.gate.depth);
            in_group += 1;
            if available.is_none() || in_group == group_size {
                self.next_connection = (index + 1) % count;
                in_group = 0;
            }
            let Some(connection) = available else {
                full += 1;
                continue;
            };
            full = 0;
            self.limit.held_back += u64::from((self.limit.from..self.limit.reached_until).contains(&pacer.next()));
            self.gate.issue(connection, index, pacer.take(), now, job);
            if self.dirty.last() != Some(&index) {
                self.dirty.push(index);
            }
        }
        self.dirty.drain(..).try_for_each(|index| engine.pool.flush(index))
    }

    /// Returns how the load ended; `None` while it is running or draining.
    fn outcome(&self, now: Nanos, in_flight: u64) -> Option<LoadEnd> {
        let interrupted = self.interrupted_at.is_some();
        let drain_timed_out = self.interrupted_at.is_some_and(|at| now > at + DRAIN_TIMEOUT);
        let reached = match self.gate.length {
            Length::Job => false,
            Length::Until(end) => now >= end,
            Length::Operations { count, .. } => self.gate.counted >= count,
        };
        if !(interrupted || reached || self.gate.is_exhausted) || (in_flight > 0 && !drain_timed_out) {
            return None;
        }
        let unsent = self.unsent(now);
        if unsent > 0 && !interrupted && !self.is_past_overtime(now) {
            return None;
        }
        Some(LoadEnd { held_back: self.limit.held_back, unsent, unanswered: in_flight, interrupted, reconnected: 0 })
    }

    fn is_past_overtime(&self, now: Nanos) -> bool {
        matches!(self.gate.length, Length::Until(end) if now > end + MAX_OVERTIME.min(end.saturating_sub(self.started_at)))
    }

    /// Returns the number of operations that are due and were not sent.
    fn unsent(&self, now: Nanos) -> u64 {
        let (Some(pacer), Length::Until(end)) = (&self.pacer, self.gate.length) else { return 0 };
        let mut pacer = pacer.clone();
        let mut overdue = 0;
        while pacer.next() < end.min(now) {
            pacer.take();
            overdue += 1;
        }
        overdue
    }

    /// Returns the time at which something is due.
    fn next_wakeup(&self, next_check: Nanos, now: Nanos, recorder: Option<&Recorder>) -> Nanos {
        let mut wakeup = recorder.map_or(Nanos::MAX, Recorder::interval_end).min(next_check.max(now + 1));
        if let Length::Until(end) = self.gate.length
            && end > now
        {
            wakeup = wakeup.min(end);
        }
        if let Some(pacer) = &self.pacer
            && !self.limit.is_reached
            && self.gate.admits(pacer.next())
        {
            wakeup = wakeup.min(pacer.next());
        }
        wakeup
    }
}
