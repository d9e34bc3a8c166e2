//! Each event loop counts its operations in intervals of a second, and sends the intervals to the thread that reports.

use crate::engine::{Failure, Nanos, OpKind, SECOND};
use crate::times::Times;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, Sender};

/// A histogram with all its buckets, as pairs of a value and its count: what load generators exchange.
#[derive(Clone, Debug, Default)]
struct Exact(Times);

impl Serialize for Exact {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.0.iter_recorded().map(|at| (at.value_iterated_to(), at.count_at_value())))
    }
}

impl<'de> Deserialize<'de> for Exact {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Exact, D::Error> {
        let mut times = Times::default();
        for (ns, count) in Vec::<(u64, u64)>::deserialize(deserializer)? {
            times.0.saturating_record_n(ns, count);
        }
        Ok(Exact(times))
    }
}

/// Part of a measurement to which an interval belongs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Phase {
    /// Before the window: not measured.
    #[default]
    Warmup,
    Measure,
    /// After the window: replies to operations of the window still arrive.
    Drain,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Window {
    pub start: Nanos,
    pub from: Nanos,
    /// End of the measured part; `Nanos::MAX` if a number of operations ends it.
    pub until: Nanos,
}

impl Window {
    /// Returns the window on a clock that shows `to` when this one shows `from`.
    pub fn moved(self, from: Nanos, to: Nanos) -> Window {
        let moved = |time: Nanos| if time == Nanos::MAX { time } else { time.saturating_sub(from) + to };
        Window { start: moved(self.start), from: moved(self.from), until: moved(self.until) }
    }
}

/// [`Counts`] between processes.
#[derive(Serialize, Deserialize)]
struct SentCounts(u64, Exact, Option<Exact>, BTreeMap<i32, u64>);

impl From<Counts> for SentCounts {
    fn from(counts: Counts) -> SentCounts {
        SentCounts(counts.completed, Exact(counts.latency), counts.service.map(Exact), counts.errors)
    }
}

impl From<SentCounts> for Counts {
    fn from(SentCounts(completed, latency, service, errors): SentCounts) -> Counts {
        Counts { completed, latency: latency.0, service: service.map(|service| service.0), errors }
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(from = "SentCounts", into = "SentCounts")]
pub struct Counts {
    /// Replies that arrived within the measured window, whenever their operations were due.
    pub completed: u64,
    /// Latency from the intended time to the reply, for successes only.
    pub latency: Times,
    /// Latency from sending to the reply, in an open loop; `None` in a closed loop, where the two are the same.
    pub service: Option<Times>,
    pub errors: BTreeMap<i32, u64>,
}

impl Counts {
    pub fn add(&mut self, part: &Counts) {
        self.completed += part.completed;
        self.latency.add(&part.latency);
        if let Some(service) = &part.service {
            self.service.get_or_insert_default().add(service);
        }
        for (code, n) in &part.errors {
            *self.errors.entry(*code).or_default() += n;
        }
    }

    fn clear(&mut self) {
        self.completed = 0;
        self.latency.0.reset();
        self.service.iter_mut().for_each(|service| service.0.reset());
        self.errors.clear();
    }

    /// Returns the number of answered operations, including errors.
    pub fn operations(&self) -> u64 {
        self.latency.0.len() + self.errors.values().sum::<u64>()
    }
}

/// Counts of one thread in one interval.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Interval {
    pub phase: Phase,
    /// Index of the interval within its phase.
    pub index: u32,
    pub from: Nanos,
    pub to: Nanos,
    /// Replies that arrived in the interval, including errors. Pings count only where they are recorded.
    pub completed: u64,
    /// Watch events that arrived in the interval.
    pub events: u64,
    /// Counts by kind, in the order in which the kinds were given to the recorder.
    pub kinds: Vec<Counts>,
}

impl Interval {
    pub fn new(kinds: usize, open_loop: bool) -> Interval {
        let counts = Counts { service: open_loop.then(Times::default), ..Counts::default() };
        let kinds = vec![counts; kinds];
        Interval { phase: Phase::Warmup, index: 0, from: 0, to: 0, completed: 0, events: 0, kinds }
    }

    pub fn phase(&self) -> Phase {
        self.phase
    }

    /// Converts the times to a clock that shows `to` when the present one shows `from`.
    pub fn move_origin(&mut self, from: Nanos, to: Nanos) {
        (self.from, self.to) = (self.from.saturating_sub(from) + to, self.to.saturating_sub(from) + to);
    }

    pub fn clear(&mut self) {
        (self.completed, self.events) = (0, 0);
        self.kinds.iter_mut().for_each(Counts::clear);
    }
}

/// Message from an event loop to the thread that reports: more sessions are open, all are open, an interval was counted, or the
/// loop has ended.
#[derive(Debug)]
pub enum Message {
    Opened(usize),
    Ready,
    Interval { thread: usize, interval: Box<Interval> },
    Done { thread: usize, ended: Result<LoadEnd, Failure>, last_reply: Nanos },
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct LoadEnd {
    /// Operations of the window that were sent late because of the in-flight limit.
    pub held_back: u64,
    /// Scheduled operations that were never sent, because the server did not keep up.
    pub unsent: u64,
    /// Operations that were sent but not answered: the run was interrupted, or their connection was lost.
    pub unanswered: u64,
    /// Sessions that continued over another connection.
    pub reconnected: u64,
    /// The load was interrupted before its end.
    pub interrupted: bool,
}

/// Counts one thread's operations. Recording allocates nothing: full intervals are sent out, emptied ones come back.
#[derive(Debug)]
pub struct Recorder {
    thread: usize,
    window: Window,
    current: Box<Interval>,
    /// Index of each kind in the intervals; `NONE` if the kind is not recorded.
    place_of: [u8; OpKind::COUNT],
    next_cut: Nanos,
    /// Start of the recorded time: operations meant to start earlier belong to the warm-up.
    measured_from: Nanos,
    last_reply: Nanos,
    out: Sender<Message>,
    emptied: Receiver<Box<Interval>>,
}

const NONE: u8 = u8::MAX;

impl Recorder {
    /// Makes a recorder for the given kinds. It sends intervals to `out`. The receiver must [`Interval::clear`] them and send
    /// them back to `emptied`.
    pub fn new(
        thread: usize,
        kinds: &[OpKind],
        open_loop: bool,
        window: Window,
        out: Sender<Message>,
        emptied: Receiver<Box<Interval>>,
    ) -> Recorder {
        let mut place_of = [NONE; OpKind::COUNT];
        for (place, kind) in kinds.iter().enumerate() {
            place_of[*kind as usize] = place as u8;
        }
        let current = Box::new(Interval::new(kinds.len(), open_loop));
        let (next_cut, measured_from, last_reply) = (0, 0, window.start);
        let mut recorder =
            Recorder { thread, window, current, place_of, next_cut, measured_from, last_reply, out, emptied };
        let phase = if window.from <= window.start { Phase::Measure } else { Phase::Warmup };
        recorder.begin(phase, 0, window.start);
        recorder
    }

    /// Ends the interval if its time is over.
    pub fn tick(&mut self, now: Nanos) {
        while now >= self.next_cut {
            let (phase, index) = self.following();
            let cut = self.next_cut;
            self.send(cut);
            self.begin(phase, index, cut);
        }
    }

    /// Sends the counts since the end of the last interval.
    pub fn finish(&mut self, now: Nanos) {
        self.tick(now);
        self.send(now);
    }

    pub fn next_cut(&self) -> Nanos {
        self.next_cut
    }

    /// Returns the start of the measured window.
    pub fn window_start(&self) -> Nanos {
        self.window.from
    }

    pub fn last_reply(&self) -> Nanos {
        self.last_reply
    }

    pub fn record(&mut self, kind: OpKind, intended: Nanos, sent: Nanos, now: Nanos, err: i32) {
        let place = self.place_of[kind as usize];
        // Pings count if they are the only operations.
        if kind != OpKind::Ping || place != NONE {
            self.current.completed += 1;
            self.last_reply = now;
        }
        if place == NONE {
            return;
        }
        let counts = &mut self.current.kinds[usize::from(place)];
        counts.completed += u64::from(self.current.phase == Phase::Measure);
        if intended < self.measured_from {
            return;
        }
        if err != 0 {
            *counts.errors.entry(err).or_default() += 1;
            return;
        }
        counts.latency.record(now.saturating_sub(intended));
        if let Some(service) = &mut counts.service {
            service.record(now.saturating_sub(sent));
        }
    }

    pub fn noticed(&mut self) {
        self.current.events += 1;
    }

    fn begin(&mut self, phase: Phase, index: u32, from: Nanos) {
        (self.current.phase, self.current.index, self.current.from) = (phase, index, from);
        if phase == Phase::Measure {
            self.measured_from = self.window.from;
        }
        let end_of_phase = match phase {
            Phase::Warmup => self.window.from,
            Phase::Measure => self.window.until,
            Phase::Drain => Nanos::MAX,
        };
        self.next_cut = (from + SECOND).min(end_of_phase);
    }

    fn following(&self) -> (Phase, u32) {
        match self.current.phase {
            Phase::Warmup if self.next_cut >= self.window.from => (Phase::Measure, 0),
            Phase::Measure if self.next_cut >= self.window.until => (Phase::Drain, 0),
            phase => (phase, self.current.index + 1),
        }
    }

    fn send(&mut self, to: Nanos) {
        self.current.to = to;
        let fresh = self.emptied.try_recv().unwrap_or_else(|_| {
            let mut fresh = self.current.clone();
            fresh.clear();
            fresh
        });
        let interval = std::mem::replace(&mut self.current, fresh);
        // Without a receiver the run is over, and the counts are not needed.
        let _ = self.out.send(Message::Interval { thread: self.thread, interval });
    }
}
