//! Statistics: the event loops count in intervals of a second, and send the intervals to the thread that reports.

use crate::engine::{Failure, Nanos, SECOND};
use crate::latency_log::LatencyLog;
use crate::results::{OpKind, Percentiles, Point, error_name};
use hdrhistogram::Histogram;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, Sender};
use std::time::{Duration, SystemTime};

/// Histogram of times in nanoseconds, with 3 digits from 100 ns to an hour; longer ones count as an hour. JSON has the
/// percentiles in microseconds, or null if the histogram is empty.
#[derive(Clone, Debug)]
pub struct Times(pub Histogram<u64>);

impl Default for Times {
    fn default() -> Times {
        let histogram = Histogram::new_with_bounds(100, 3600 * SECOND, 3);
        Times(histogram.expect("the bounds are constants that HdrHistogram accepts"))
    }
}

impl Times {
    pub fn record(&mut self, ns: u64) {
        self.0.saturating_record(ns);
    }

    pub fn add(&mut self, part: &Times) {
        self.0.add(&part.0).expect("all have the same bounds");
    }

    pub fn percentiles(&self) -> Option<Percentiles> {
        Percentiles::new(&self.0)
    }
}

impl Serialize for Times {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.percentiles().serialize(serializer)
    }
}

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
    fn add(&mut self, part: &Counts) {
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
    phase: Phase,
    /// Index of the interval within its phase.
    index: u32,
    from: Nanos,
    to: Nanos,
    /// Replies that arrived in the interval, including errors. Pings count only where they are recorded.
    completed: u64,
    /// Watch events that arrived in the interval.
    events: u64,
    /// Counts by kind, in the order in which the kinds were given to the recorder.
    kinds: Vec<Counts>,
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

#[derive(Clone, Debug, Default)]
struct Second {
    from: Nanos,
    to: Nanos,
    completed: u64,
    errors: u64,
    latency: Times,
    /// Counts by kind, if there is a [`Totals::log`].
    kinds: Vec<(OpKind, Counts)>,
}

/// Sum of all intervals of all threads, and its timeline over time.
#[derive(Clone, Debug)]
pub struct Totals {
    /// Counts by kind, in the order of the mix.
    pub kinds: Vec<(OpKind, Counts)>,
    /// Replies that arrived within the measured window.
    pub completed: u64,
    /// Watch events that arrived within the measured window.
    pub events: u64,
    /// Seconds that all threads have completed.
    pub timeline: Vec<Point>,
    /// Number of errors by name, including the warm-up.
    pub errors: BTreeMap<String, u64>,
    /// The latencies second by second, without the warm-up, if the caller has put an empty log here.
    pub log: Option<LatencyLog>,
    /// Start of the measured window by the wall clock.
    pub began: SystemTime,
    window: Window,
    measured_to: Nanos,
    last_reply: Nanos,
    pending: BTreeMap<(Phase, u32), Second>,
    watermarks: Vec<(Phase, u32)>,
}

impl Totals {
    pub fn new(kinds: &[OpKind], threads: usize, window: Window) -> Totals {
        Totals {
            kinds: kinds.iter().map(|kind| (*kind, Counts::default())).collect(),
            completed: 0,
            events: 0,
            timeline: Vec::new(),
            errors: BTreeMap::new(),
            log: None,
            began: SystemTime::now() + Duration::from_nanos(window.from - window.start),
            window,
            measured_to: window.from,
            last_reply: window.from,
            pending: BTreeMap::new(),
            watermarks: vec![(Phase::Warmup, 0); threads],
        }
    }

    pub fn add(&mut self, thread: usize, interval: &Interval) {
        if interval.phase == Phase::Measure {
            self.completed += interval.completed;
            self.events += interval.events;
            self.measured_to = self.measured_to.max(interval.to);
        }
        let key = (interval.phase, interval.index);
        let second = self.pending.entry(key).or_insert_with(|| Second { from: interval.from, ..Second::default() });
        second.to = second.to.max(interval.to);
        second.completed += interval.completed;
        if self.log.is_some() && interval.phase != Phase::Warmup {
            if second.kinds.is_empty() {
                second.kinds = self.kinds.iter().map(|(kind, _)| (*kind, Counts::default())).collect();
            }
            second.kinds.iter_mut().zip(&interval.kinds).for_each(|((_, sum), counts)| sum.add(counts));
        }
        for ((_, sum), counts) in self.kinds.iter_mut().zip(&interval.kinds) {
            if interval.phase != Phase::Warmup {
                sum.add(counts);
            }
            second.latency.add(&counts.latency);
            for (code, n) in &counts.errors {
                second.errors += n;
                *self.errors.entry(error_name(*code)).or_default() += n;
            }
        }
        self.watermarks[thread] = (interval.phase, interval.index + 1);
        self.complete_seconds();
    }

    pub fn ended(&mut self, thread: usize, last_reply: Nanos) {
        self.watermarks[thread] = (Phase::Drain, u32::MAX);
        self.last_reply = self.last_reply.max(last_reply);
        self.complete_seconds();
    }

    fn complete_seconds(&mut self) {
        let passed = self.watermarks.iter().min().copied().unwrap_or_default();
        while let Some(entry) = self.pending.first_entry().filter(|entry| *entry.key() < passed) {
            let ((phase, _), second) = entry.remove_entry();
            let length = second.to.saturating_sub(second.from);
            let is_empty_rest = phase == Phase::Drain && second.latency.0.is_empty();
            if let Some(log) = self.log.as_mut().filter(|_| phase != Phase::Warmup && !is_empty_rest) {
                let [start, length] = [second.from.saturating_sub(self.window.from), length].map(Duration::from_nanos);
                log.add_interval(start, length, &second.latency, &named(&second.kinds));
            }
            // A short rest at the end of a phase gives no reliable rate.
            if length > SECOND / 20 {
                let at_s = seconds(second.to.saturating_sub(self.window.start));
                let rate = second.completed as f64 * SECOND as f64 / length as f64;
                self.timeline.push(Point::new(phase, at_s, rate, &second.latency, second.errors));
            }
        }
    }

    /// Returns the planned seconds from the start to the end of the load; `None` if a number of operations ends it.
    pub fn planned(&self) -> Option<f64> {
        (self.window.until != Nanos::MAX).then(|| seconds(self.window.until - self.window.start))
    }

    /// Returns the length of the measured window in seconds: to its planned end, to the last reply if a number of operations
    /// ends it, or to the interruption.
    pub fn seconds(&self) -> f64 {
        let end = if self.window.until == Nanos::MAX { self.last_reply } else { self.measured_to };
        seconds(end.saturating_sub(self.window.from))
    }

    /// Returns the latencies with the names of their kinds; those from sending are separate.
    pub fn named(&self) -> Vec<(String, &Times)> {
        named(&self.kinds)
    }

    pub fn all(&self) -> Counts {
        let mut all = Counts::default();
        self.kinds.iter().for_each(|(_, counts)| all.add(counts));
        all
    }
}

fn named(kinds: &[(OpKind, Counts)]) -> Vec<(String, &Times)> {
    let mut named = Vec::new();
    for (kind, counts) in kinds {
        named.push((kind.name().to_owned(), &counts.latency));
        named.extend(counts.service.as_ref().map(|service| (format!("{}.service", kind.name()), service)));
    }
    named
}

fn seconds(ns: Nanos) -> f64 {
    ns as f64 / SECOND as f64
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::channel;

    fn recorder(window: Window) -> (Recorder, Receiver<Message>) {
        let (out, messages) = channel();
        (Recorder::new(0, &[OpKind::Set], false, window, out, channel().1), messages)
    }

    fn intervals(messages: &Receiver<Message>) -> Vec<(Phase, u32, Nanos, Nanos, u64, u64)> {
        messages
            .try_iter()
            .map(|message| match message {
                Message::Interval { interval: i, .. } => {
                    (i.phase, i.index, i.from, i.to, i.completed, i.kinds[0].latency.0.len())
                }
                other => panic!("{other:?}"),
            })
            .collect()
    }

    #[test]
    fn operations_are_measured_by_intended_time_and_counted_by_reply_time() {
        let s = SECOND;
        let (mut r, messages) = recorder(Window { start: 0, from: 2 * s, until: 3 * s + s / 2 });
        r.tick(s / 2);
        r.record(OpKind::Set, s / 2, s / 2, s, 0);
        r.tick(2 * s);
        // Intended for the warm-up, answered in the window: counts for the throughput, not for the latency.
        r.record(OpKind::Set, s, s, 2 * s, 0);
        r.record(OpKind::Set, 2 * s, 2 * s, 2 * s + 1000, 0);
        r.tick(4 * s);
        // Intended for the window, answered after it: counts for the latency, not for the throughput.
        r.record(OpKind::Set, 3 * s, 3 * s, 4 * s, 0);
        r.finish(4 * s);
        assert_eq!(
            intervals(&messages),
            [
                (Phase::Warmup, 0, 0, s, 1, 1),
                (Phase::Warmup, 1, s, 2 * s, 0, 0),
                (Phase::Measure, 0, 2 * s, 3 * s, 2, 1),
                (Phase::Measure, 1, 3 * s, 3 * s + s / 2, 0, 0),
                (Phase::Drain, 0, 3 * s + s / 2, 4 * s, 1, 1),
            ]
        );
    }

    #[test]
    fn without_warmup_all_is_measured_until_the_operations_run_out() {
        let (mut r, messages) = recorder(Window { start: 5, from: 5, until: Nanos::MAX });
        r.record(OpKind::Set, 5, 5, 9, 0);
        r.record(OpKind::Set, 5, 5, 9, -101);
        r.finish(9);
        assert_eq!(intervals(&messages), [(Phase::Measure, 0, 5, 9, 2, 1)]);
        assert_eq!(r.last_reply(), 9);
    }

    #[test]
    fn documents_tell_percentiles_in_microseconds_or_nothing() {
        let mut times = Times::default();
        assert!(serde_json::to_value(&times).unwrap().is_null());
        times.record(5_000_000);
        let told = serde_json::to_value(&times).unwrap();
        assert!((4_900.0..5_100.0).contains(&told["p50"].as_f64().unwrap()), "{told}");
    }
}
