//! A load: a job, a schedule and a length.

use super::connection::{Connection, ConnectionEvent, InFlight, State};
use super::{CheckResult, Engine, Job, Next, OpKind, Result, Stop, Tally};
use crate::keyspace::Random;
use crate::recorder::{LoadEnd, Recorder};
use mio::unix::SourceFd;
use mio::{Interest, Registry, Token};
use rustix::time::{self, Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec};
use serde::Serialize;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::time::{Duration, Instant};

/// Maximum time after the end of the schedule in which overdue operations are still sent; the length of the load, if that is
/// shorter.
const OVERTIME: Nanos = 10 * SECOND;
/// Connections that one pass of an open loop writes to, if they have room. A write costs more than a request: each further
/// connection makes the next arrivals and the replies wait longer. With one, all arrivals of a burst would go to the same
/// connection.
const SPREAD: u64 = 2;
/// Time for which an interrupted load waits for replies.
const DRAIN_TIMEOUT: Nanos = SECOND;

/// End of a load: when the job has no more requests; at a time; or after a number of operations that were meant to start at
/// `from` or later (earlier ones belong to the warm-up).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Length {
    Job,
    Until(Nanos),
    Operations { count: u64, from: Nanos },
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
    counted: u64,
    /// The job has no more requests, or the load was interrupted.
    dry: bool,
    issued: u64,
}

impl Gate {
    /// Returns true if an operation meant for `intended` may be sent.
    fn admits(&self, intended: Nanos) -> bool {
        !self.dry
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
        (intended, sent): (Nanos, Nanos),
        job: &mut dyn Job,
    ) -> bool {
        let (out, xid) = connection.request();
        let (kind, tag) = match job.next(index, out, xid) {
            Next::Request(kind, tag) => (kind, tag),
            Next::NotNow => return false,
            Next::NoMore => {
                self.dry = true;
                return false;
            }
        };
        connection.sent(InFlight { intended, sent, tag, kind });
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
            if !self.issue(connection, index, (now, now), job) {
                break;
            }
        }
    }
}

impl Engine {
    /// Puts a load on the sessions. Returns when it is over and all replies have arrived. Recorded intervals are complete only
    /// after [`Recorder::finish`], whatever the outcome.
    pub fn drive(&mut self, drive: Drive<'_>, mut recorder: Option<&mut Recorder>) -> Result<LoadEnd> {
        let Drive { job, pacer, length } = drive;
        let gate = Gate { depth: self.depth, length, counted: 0, dry: false, issued: 0 };
        let before = self.pool.observations;
        // The load begins at its scheduled time: a thread that starts late still gets the full length.
        let began = pacer.as_ref().map_or_else(|| self.pool.now(), Pacer::next);
        let limit = InFlightLimit { from: recorder.as_deref().map_or(0, Recorder::window_start), ..Default::default() };
        let is_closed_loop = pacer.is_none();
        let mut load = Load { gate, pacer, turn_of: 0, interrupted_at: None, dirty: Vec::new(), began, limit };
        for index in (0..self.pool.clients.len()).filter(|_| is_closed_loop) {
            let now = self.pool.now();
            if let Some(connection) = self.pool.clients[index].ready() {
                load.gate.fill(connection, index, now, job);
            }
            self.pool.flush(index)?;
        }
        loop {
            let now = self.pool.now();
            if let Some(recorder) = &mut recorder {
                recorder.tick(now);
            }
            load.received(&self.stop, now);
            load.issue_due(self, job)?;
            let Tally { settled, lost, reconnected, .. } = self.pool.observations;
            let in_flight = load.gate.issued - (settled - before.settled);
            load.limit.is_reached = in_flight >= (self.depth * self.pool.clients.len()) as u64;
            if let Some(ended) = load.over(now, in_flight) {
                let (lost, reconnected) = (lost - before.lost, reconnected - before.reconnected);
                return Ok(LoadEnd { unanswered: ended.unanswered + lost, reconnected, ..ended });
            }
            self.pool.wait(now, load.wake(self.next_check, now, recorder.as_deref()))?;
            self.pool.serve(|index, _, connection, arrived, now, tally| match arrived {
                Some(arrived) => settle(arrived, now, tally, job, recorder.as_deref_mut()),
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
fn settle(
    arrived: ConnectionEvent<'_>,
    now: Nanos,
    tally: &mut Tally,
    job: &mut dyn Job,
    recorder: Option<&mut Recorder>,
) -> CheckResult {
    match &arrived {
        ConnectionEvent::Reply { op, err, body, .. } => {
            tally.settled += 1;
            job.check_reply(op.kind, op.tag, *err, body)?;
        }
        ConnectionEvent::Event { .. } => job.check_event()?,
        _ => {}
    }
    match (recorder, arrived) {
        (Some(recorder), ConnectionEvent::Reply { op, err, .. }) => {
            recorder.record(op.kind, op.intended, op.sent, now, err)
        }
        (Some(recorder), ConnectionEvent::Pong { sent }) => recorder.record(OpKind::Ping, sent, sent, now, 0),
        (Some(recorder), ConnectionEvent::Event { .. }) => recorder.noticed(),
        _ => {}
    }
    Ok(())
}

struct Load {
    gate: Gate,
    pacer: Option<Pacer>,
    /// Connection that takes the next arrival.
    turn_of: usize,
    interrupted_at: Option<Nanos>,
    /// Connections with output to write, possibly with duplicates.
    dirty: Vec<usize>,
    began: Nanos,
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
    fn received(&mut self, stop: &Stop, now: Nanos) {
        if stop.is_set() && self.interrupted_at.is_none() {
            self.interrupted_at = Some(now);
            self.gate.dry = true;
        }
    }

    /// Open loop: sends the operations that are due, over the connections in turn, each up to its depth. If few are due, each
    /// goes to another connection; if many, [`SPREAD`] connections get equal groups.
    fn issue_due(&mut self, engine: &mut Engine, job: &mut dyn Job) -> Result<()> {
        let now = engine.pool.now();
        let given_up = self.overtime_is_over(now);
        let Some(pacer) = &mut self.pacer else { return Ok(()) };
        if self.limit.is_reached {
            self.limit.reached_until = now;
        }
        let count = engine.pool.clients.len();
        let group = 1 + pacer.due(now) / SPREAD;
        let (mut full, mut together) = (0, 0);
        while full < count && !given_up && pacer.next() <= now && self.gate.admits(pacer.next()) {
            let index = self.turn_of;
            let with_room = engine.pool.clients[index].ready().filter(|ready| ready.in_flight.len() < self.gate.depth);
            together += 1;
            if with_room.is_none() || together == group {
                self.turn_of = (index + 1) % count;
                together = 0;
            }
            let Some(connection) = with_room else {
                full += 1;
                continue;
            };
            full = 0;
            self.limit.held_back += u64::from((self.limit.from..self.limit.reached_until).contains(&pacer.next()));
            self.gate.issue(connection, index, (pacer.take(), now), job);
            if self.dirty.last() != Some(&index) {
                self.dirty.push(index);
            }
        }
        self.dirty.drain(..).try_for_each(|index| engine.pool.flush(index))
    }

    fn over(&self, now: Nanos, in_flight: u64) -> Option<LoadEnd> {
        let interrupted = self.interrupted_at.is_some();
        let drain_timed_out = self.interrupted_at.is_some_and(|at| now > at + DRAIN_TIMEOUT);
        let reached = match self.gate.length {
            Length::Job => false,
            Length::Until(end) => now >= end,
            Length::Operations { count, .. } => self.gate.counted >= count,
        };
        if !(interrupted || reached || self.gate.dry) || (in_flight > 0 && !drain_timed_out) {
            return None;
        }
        let unsent = self.unsent(now);
        if unsent > 0 && !interrupted && !self.overtime_is_over(now) {
            return None;
        }
        Some(LoadEnd { held_back: self.limit.held_back, unsent, unanswered: in_flight, interrupted, reconnected: 0 })
    }

    fn overtime_is_over(&self, now: Nanos) -> bool {
        matches!(self.gate.length, Length::Until(end) if now > end + OVERTIME.min(end.saturating_sub(self.began)))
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
    fn wake(&self, next_check: Nanos, now: Nanos, recorder: Option<&Recorder>) -> Nanos {
        let mut wake = recorder.map_or(Nanos::MAX, Recorder::next_cut).min(next_check.max(now + 1));
        if let Length::Until(end) = self.gate.length
            && end > now
        {
            wake = wake.min(end);
        }
        if let Some(pacer) = &self.pacer
            && !self.limit.is_reached
            && self.gate.admits(pacer.next())
        {
            wake = wake.min(pacer.next());
        }
        wake
    }
}

// Schedule of an open loop: the intended start of each operation, independent of the server.

/// Distribution of the arrivals in time.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Arrival {
    /// Evenly spaced arrivals.
    Fixed,
    /// Poisson arrivals: exponentially distributed intervals, as from many independent clients.
    Poisson,
}

/// Yields the intended start times of one thread's operations, in order.
#[derive(Clone, Debug)]
pub struct Pacer {
    arrival: Arrival,
    gap: f64,
    origin: Nanos,
    /// Time from the origin to the next arrival.
    offset: f64,
    issued: u64,
    phase: f64,
    random: Random,
}

impl Pacer {
    /// Makes the schedule of thread `party` of `parties`, which together make `rate` operations per second from `origin` on.
    /// Fixed schedules of several threads interleave.
    pub fn new(arrival: Arrival, rate: f64, party: usize, parties: usize, origin: Nanos, random: Random) -> Pacer {
        let gap = SECOND as f64 * parties as f64 / rate;
        let phase = gap * party as f64 / parties as f64;
        let mut pacer = Pacer { arrival, gap, origin, offset: phase, issued: 0, phase, random };
        if arrival == Arrival::Poisson {
            pacer.offset = pacer.exponential();
        }
        pacer
    }

    pub fn next(&self) -> Nanos {
        self.origin + self.offset as Nanos
    }

    /// Estimates the number of operations that are due at `now`.
    pub fn due(&self, now: Nanos) -> u64 {
        (now.saturating_sub(self.next()) as f64 / self.gap) as u64
    }

    /// Removes the next operation from the schedule and returns its intended time.
    pub fn take(&mut self) -> Nanos {
        let intended = self.next();
        self.issued += 1;
        self.offset = match self.arrival {
            // Multiplied, not summed: the rate must not drift.
            Arrival::Fixed => self.phase + self.gap * self.issued as f64,
            Arrival::Poisson => self.offset + self.exponential(),
        };
        intended
    }

    fn exponential(&mut self) -> f64 {
        -(1.0 - self.random.unit()).ln() * self.gap
    }
}

// Time in the engine.

/// Nanoseconds since the process's [`Clock`] was started.
pub type Nanos = u64;

pub const SECOND: Nanos = 1_000_000_000;

/// Monotonic clock with a common origin, so that readings of all threads compare.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    origin: Instant,
}

impl Clock {
    pub fn start() -> Clock {
        Clock { origin: Instant::now() }
    }

    pub fn now(&self) -> Nanos {
        nanos(self.origin.elapsed())
    }

    /// Returns the time that is left until `when`; zero if it has passed.
    pub fn until(&self, when: Nanos) -> Duration {
        Duration::from_nanos(when.saturating_sub(self.now()))
    }
}

/// A duration in nanoseconds; saturates after 584 years.
pub fn nanos(d: Duration) -> Nanos {
    u64::try_from(d.as_nanos()).unwrap_or(u64::MAX)
}

/// Converts nanoseconds to milliseconds.
pub fn millis(time: Nanos) -> f64 {
    time as f64 / 1e6
}

// Kernel timer that wakes the event loop: epoll's own timeout counts whole milliseconds.

/// A timerfd. Its expiry is an event; it needs no read, because it is registered edge-triggered.
#[derive(Debug)]
pub struct Timer {
    fd: OwnedFd,
    /// Time for which it is set, to avoid setting it again.
    armed: Nanos,
}

impl Timer {
    /// Makes a timer that is not running, registered with `token`.
    pub fn new(registry: &Registry, token: Token) -> io::Result<Timer> {
        let fd = time::timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC | TimerfdFlags::NONBLOCK)?;
        registry.register(&mut SourceFd(&fd.as_raw_fd()), token, Interest::READABLE)?;
        Ok(Timer { fd, armed: 0 })
    }

    /// Sets the timer to fire once at `when`. Replaces an earlier setting.
    pub fn set(&mut self, now: Nanos, when: Nanos) -> io::Result<()> {
        if self.armed == when && when > now {
            return Ok(());
        }
        // A zero would disarm the timer.
        let delay = when.saturating_sub(now).max(1);
        let it_value = Timespec { tv_sec: (delay / SECOND) as i64, tv_nsec: (delay % SECOND) as i64 };
        let once = Itimerspec { it_interval: Timespec { tv_sec: 0, tv_nsec: 0 }, it_value };
        time::timerfd_settime(&self.fd, TimerfdTimerFlags::empty(), &once)?;
        self.armed = when;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{Arrival, Pacer, Random, SECOND};

    fn times(arrival: Arrival, rate: f64, party: usize, parties: usize, n: usize) -> Vec<u64> {
        let mut pacer = Pacer::new(arrival, rate, party, parties, 1_000, Random::new(1));
        (0..n).map(|_| pacer.take()).collect()
    }

    #[test]
    fn fixed_schedules_of_two_threads_interleave_without_drift() {
        assert_eq!(times(Arrival::Fixed, 1000.0, 0, 2, 3), [1_000, 2_001_000, 4_001_000]);
        assert_eq!(times(Arrival::Fixed, 1000.0, 1, 2, 3), [1_001_000, 3_001_000, 5_001_000]);
        let last = *times(Arrival::Fixed, 3.0, 0, 1, 3 * 3600 + 1).last().unwrap();
        assert_eq!(last, 1_000 + 3600 * SECOND);
    }

    #[test]
    fn poisson_gaps_have_the_mean_and_the_spread_of_an_exponential() {
        let times = times(Arrival::Poisson, 1_000_000.0, 0, 1, 200_001);
        let gaps: Vec<f64> = times.windows(2).map(|w| (w[1] - w[0]) as f64).collect();
        let mean = gaps.iter().sum::<f64>() / gaps.len() as f64;
        let spread = (gaps.iter().map(|g| (g - mean).powi(2)).sum::<f64>() / gaps.len() as f64).sqrt();
        assert!((980.0..1020.0).contains(&mean), "seed 1: mean {mean}");
        assert!((970.0..1030.0).contains(&spread), "seed 1: spread {spread}");
    }
}
