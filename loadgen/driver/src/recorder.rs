//! Counts an event loop's operations in intervals of one second, which it sends to the reporting thread.

use crate::engine::{Failure, Nanos, OpKind, SECOND};
use crate::times::Times;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, Sender};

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

/// Times at which the phases of a measurement begin.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Window {
    /// Start of the warm-up.
    pub start: Nanos,
    /// Start of the measured part.
    pub from: Nanos,
    /// End of the measured part; `Nanos::MAX` if a number of operations ends it.
    pub until: Nanos,
}

impl Window {
    /// Returns the window on another clock, on which the instant `old_origin` is `new_origin`.
    pub fn rebased(self, old_origin: Nanos, new_origin: Nanos) -> Window {
        let rebased =
            |time: Nanos| if time == Nanos::MAX { time } else { time.saturating_sub(old_origin) + new_origin };
        Window { start: rebased(self.start), from: rebased(self.from), until: rebased(self.until) }
    }
}

/// Results of one kind of operation.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(from = "WireCounts", into = "WireCounts")]
pub struct Counts {
    /// Replies without an error that arrived within the measured window, whenever their operations were due.
    pub succeeded: u64,
    /// Latency from the intended time to the reply, for successes only.
    pub latency: Times,
    /// Latency from sending to the reply, in an open loop; `None` in a closed loop, where the two are the same.
    pub service: Option<Times>,
    /// Number of error replies by error code.
    pub errors: BTreeMap<i32, u64>,
}

impl Counts {
    pub fn add(&mut self, other: &Counts) {
        self.succeeded += other.succeeded;
        self.latency.add(&other.latency);
        if let Some(service) = &other.service {
            self.service.get_or_insert_default().add(service);
        }
        for (code, n) in &other.errors {
            *self.errors.entry(*code).or_default() += n;
        }
    }

    fn clear(&mut self) {
        self.succeeded = 0;
        self.latency.0.reset();
        self.service.iter_mut().for_each(|service| service.0.reset());
        self.errors.clear();
    }

    /// Returns the number of operations with a reply, including errors. Unlike `succeeded`, it assigns operations to
    /// the measured window by the time at which they were due.
    pub fn operations(&self) -> u64 {
        self.latency.0.len() + self.errors.values().sum::<u64>()
    }
}

/// The form in which load generators exchange [`Counts`]: a JSON array of its fields, in order.
#[derive(Serialize, Deserialize)]
struct WireCounts(u64, WireHistogram, Option<WireHistogram>, BTreeMap<i32, u64>);

impl From<Counts> for WireCounts {
    fn from(counts: Counts) -> WireCounts {
        WireCounts(counts.succeeded, WireHistogram(counts.latency), counts.service.map(WireHistogram), counts.errors)
    }
}

impl From<WireCounts> for Counts {
    fn from(WireCounts(succeeded, latency, service, errors): WireCounts) -> Counts {
        Counts { succeeded, latency: latency.0, service: service.map(|service| service.0), errors }
    }
}

/// A histogram as load generators exchange it: a value and a count for each bucket that is not empty.
#[derive(Clone, Debug, Default)]
struct WireHistogram(Times);

impl Serialize for WireHistogram {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer
            .collect_seq(self.0.0.iter_recorded().map(|bucket| (bucket.value_iterated_to(), bucket.count_at_value())))
    }
}

impl<'de> Deserialize<'de> for WireHistogram {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<WireHistogram, D::Error> {
        let mut times = Times::default();
        for (ns, count) in Vec::<(u64, u64)>::deserialize(deserializer)? {
            times.0.saturating_record_n(ns, count);
        }
        Ok(WireHistogram(times))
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
    /// Those of them that have an error code.
    pub failed: u64,
    /// Watch events that arrived in the interval.
    pub events: u64,
    /// Counts by kind, in the order in which the kinds were given to the recorder.
    pub kinds: Vec<Counts>,
}

impl Interval {
    pub fn new(kinds: usize, open_loop: bool) -> Interval {
        let counts = Counts { service: open_loop.then(Times::default), ..Counts::default() };
        let kinds = vec![counts; kinds];
        Interval { phase: Phase::Warmup, index: 0, from: 0, to: 0, completed: 0, failed: 0, events: 0, kinds }
    }

    /// Converts the times to another clock, on which the instant `old_origin` is `new_origin`.
    pub fn move_origin(&mut self, old_origin: Nanos, new_origin: Nanos) {
        self.from = self.from.saturating_sub(old_origin) + new_origin;
        self.to = self.to.saturating_sub(old_origin) + new_origin;
    }

    /// Resets the counts, and keeps the histograms for reuse.
    pub fn clear(&mut self) {
        self.completed = 0;
        self.failed = 0;
        self.events = 0;
        self.kinds.iter_mut().for_each(Counts::clear);
    }
}

/// Message from an event loop to the thread that reports.
#[derive(Debug)]
pub enum Message {
    /// This many more sessions are open.
    Opened(usize),
    /// All sessions of the thread are open.
    Ready,
    /// An interval is complete.
    Interval { thread: usize, interval: Box<Interval> },
    /// The loop has ended. `last_reply` is the time of its last reply.
    Done { thread: usize, ended: Result<LoadEnd, Failure>, last_reply: Nanos },
}

/// How a load ended.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct LoadEnd {
    /// Operations of the window that were sent late because of the in-flight limit.
    pub held_back: u64,
    /// Scheduled operations that were never sent, because the server or loadgen fell behind, or the load was
    /// interrupted. Only an open loop with a deadline counts them.
    pub unsent: u64,
    /// Operations that were sent but got no reply: the run was interrupted, or their connection was lost.
    pub unanswered: u64,
    /// Sessions that continued over another connection.
    pub reconnected: u64,
    /// The load was interrupted before its end.
    pub interrupted: bool,
}

/// Counts one thread's operations. Intervals are recycled, so that recording a success does not allocate.
#[derive(Debug)]
pub struct Recorder {
    thread: usize,
    window: Window,
    current: Box<Interval>,
    /// Index of each kind in the intervals; `NOT_RECORDED` if the kind is not recorded.
    slot_of: [u8; OpKind::COUNT],
    interval_end: Nanos,
    /// Latencies and errors of operations that were scheduled earlier are not recorded. It is 0 during the warm-up,
    /// whose latencies appear in the timeline, and then the start of the measured window.
    measured_from: Nanos,
    last_reply: Nanos,
    out: Sender<Message>,
    recycled: Receiver<Box<Interval>>,
}

const NOT_RECORDED: u8 = u8::MAX;

impl Recorder {
    /// Makes a recorder for the given kinds. It sends intervals to `out`. The receiver must [`Interval::clear`] them
    /// and send them back to `recycled`.
    pub fn new(
        thread: usize,
        kinds: &[OpKind],
        open_loop: bool,
        window: Window,
        out: Sender<Message>,
        recycled: Receiver<Box<Interval>>,
    ) -> Recorder {
        let mut slot_of = [NOT_RECORDED; OpKind::COUNT];
        for (slot, kind) in kinds.iter().enumerate() {
            slot_of[*kind as usize] = slot as u8;
        }
        let current = Box::new(Interval::new(kinds.len(), open_loop));

        let mut recorder = Recorder {
            thread,
            window,
            current,
            slot_of,
            interval_end: 0,
            measured_from: 0,
            last_reply: window.start,
            out,
            recycled,
        };
        let phase = if window.from <= window.start { Phase::Measure } else { Phase::Warmup };
        recorder.start_interval(phase, 0, window.start);
        recorder
    }

    /// Ends the interval if its time is over.
    pub fn tick(&mut self, now: Nanos) {
        while now >= self.interval_end {
            let (phase, index) = self.next_interval();
            let end = self.interval_end;
            self.finish_interval(end);
            self.start_interval(phase, index, end);
        }
    }

    /// Sends the counts since the end of the last interval.
    pub fn finish(&mut self, now: Nanos) {
        self.tick(now);
        self.finish_interval(now);
    }

    pub fn interval_end(&self) -> Nanos {
        self.interval_end
    }

    /// Returns the start of the measured window.
    pub fn window_start(&self) -> Nanos {
        self.window.from
    }

    /// Returns the time of the last reply that was counted, or the start of the load if there was none.
    pub fn last_reply(&self) -> Nanos {
        self.last_reply
    }

    /// Records a reply that arrived at `now`, with the error code `err`.
    pub fn record(&mut self, kind: OpKind, intended: Nanos, sent: Nanos, now: Nanos, err: i32) {
        let slot = self.slot_of[kind as usize];
        // Pings count only if they are among the recorded kinds.
        if kind != OpKind::Ping || slot != NOT_RECORDED {
            self.current.completed += 1;
            self.current.failed += u64::from(err != 0);
            self.last_reply = now;
        }
        if slot == NOT_RECORDED {
            return;
        }
        let counts = &mut self.current.kinds[usize::from(slot)];
        counts.succeeded += u64::from(self.current.phase == Phase::Measure && err == 0);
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

    pub fn record_event(&mut self) {
        self.current.events += 1;
    }

    fn start_interval(&mut self, phase: Phase, index: u32, from: Nanos) {
        self.current.phase = phase;
        self.current.index = index;
        self.current.from = from;
        if phase == Phase::Measure {
            self.measured_from = self.window.from;
        }
        let end_of_phase = match phase {
            Phase::Warmup => self.window.from,
            Phase::Measure => self.window.until,
            Phase::Drain => Nanos::MAX,
        };
        self.interval_end = (from + SECOND).min(end_of_phase);
    }

    fn next_interval(&self) -> (Phase, u32) {
        match self.current.phase {
            Phase::Warmup if self.interval_end >= self.window.from => (Phase::Measure, 0),
            Phase::Measure if self.interval_end >= self.window.until => (Phase::Drain, 0),
            phase => (phase, self.current.index + 1),
        }
    }

    /// Ends the current interval at `to`, sends it to the reporting thread, and replaces it with an empty one.
    fn finish_interval(&mut self, to: Nanos) {
        self.current.to = to;
        // If no emptied interval has come back yet, allocate one instead of blocking the load.
        let fresh = self.recycled.try_recv().unwrap_or_else(|_| {
            let mut fresh = self.current.clone();
            fresh.clear();
            fresh
        });
        let interval = std::mem::replace(&mut self.current, fresh);
        // Without a receiver the run is over, and the counts are not needed.
        let _ = self.out.send(Message::Interval { thread: self.thread, interval });
    }
}
