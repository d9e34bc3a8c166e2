//! Adds up the intervals that the event loops have recorded.

use super::error_codes::error_name;
use super::latency_log::LatencyLog;
use loadgen_driver::engine::{Nanos, OpKind, SECOND};
use loadgen_driver::recorder::{Counts, Interval, Phase, Window};
use loadgen_driver::times::Times;
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

/// The last interval of a phase can be too short for a reliable rate. Up to this length, the timeline omits it.
const MIN_POINT_LENGTH: Nanos = SECOND / 20;

/// The sum of one interval over the threads that have reported it.
#[derive(Clone, Debug, Default)]
struct PendingSecond {
    from: Nanos,
    to: Nanos,
    succeeded: u64,
    errors: u64,
    latency: Times,
    /// Counts by kind, if there is a [`Totals::log`].
    kinds: Vec<(OpKind, Counts)>,
}

/// The sum of all intervals of all threads, with a timeline second by second.
#[derive(Clone, Debug)]
pub struct Totals {
    /// Counts by kind, in the order of the mix.
    pub kinds: Vec<(OpKind, Counts)>,
    /// Replies that arrived within the measured window.
    pub completed: u64,
    /// Those of them that have no error code.
    pub succeeded: u64,
    /// Watch events that arrived within the measured window.
    pub events: u64,
    /// Seconds that all threads have completed.
    pub timeline: Vec<Point>,
    /// Number of errors by name, including the warm-up.
    pub errors: BTreeMap<String, u64>,
    /// The latencies second by second, without the warm-up, if the caller has put an empty log here.
    pub log: Option<LatencyLog>,
    /// Start of the measured window by the wall clock.
    pub started_at: SystemTime,
    window: Window,
    /// End of the latest interval of the measured window.
    measured_to: Nanos,
    last_reply_at: Nanos,
    /// Seconds that not all threads have reported yet, by phase and index.
    pending: BTreeMap<(Phase, u32), PendingSecond>,
    /// For each thread, the first second that it has not reported.
    watermarks: Vec<(Phase, u32)>,
}

impl Totals {
    pub fn new(kinds: &[OpKind], threads: usize, window: Window) -> Totals {
        Totals {
            kinds: kinds.iter().map(|kind| (*kind, Counts::default())).collect(),
            completed: 0,
            succeeded: 0,
            events: 0,
            timeline: Vec::new(),
            errors: BTreeMap::new(),
            log: None,
            started_at: SystemTime::now() + Duration::from_nanos(window.from - window.start),
            window,
            measured_to: window.from,
            last_reply_at: window.from,
            pending: BTreeMap::new(),
            watermarks: vec![(Phase::Warmup, 0); threads],
        }
    }

    /// Adds an interval that a thread has reported. Each thread must report its intervals in order.
    pub fn add(&mut self, thread: usize, interval: &Interval) {
        let succeeded = interval.completed.saturating_sub(interval.failed);
        if interval.phase == Phase::Measure {
            self.completed += interval.completed;
            self.succeeded += succeeded;
            self.events += interval.events;
            self.measured_to = self.measured_to.max(interval.to);
        }
        let key = (interval.phase, interval.index);
        let second = self
            .pending
            .entry(key)
            .or_insert_with(|| PendingSecond { from: interval.from, ..PendingSecond::default() });
        second.to = second.to.max(interval.to);
        second.succeeded += succeeded;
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

    /// Records that a thread has ended, so that no second waits for it any longer.
    pub fn finish_thread(&mut self, thread: usize, last_reply: Nanos) {
        self.watermarks[thread] = (Phase::Drain, u32::MAX);
        self.last_reply_at = self.last_reply_at.max(last_reply);
        self.complete_seconds();
    }

    /// Moves the seconds that all threads have reported to the timeline and the log.
    fn complete_seconds(&mut self) {
        let watermark = self.watermarks.iter().min().copied().unwrap_or_default();
        while let Some(entry) = self.pending.first_entry().filter(|entry| *entry.key() < watermark) {
            let ((phase, _), second) = entry.remove_entry();
            let length = second.to.saturating_sub(second.from);
            let is_empty_drain = phase == Phase::Drain && second.latency.0.is_empty();
            if let Some(log) = &mut self.log
                && phase != Phase::Warmup
                && !is_empty_drain
            {
                let [start, length] = [second.from.saturating_sub(self.window.from), length].map(Duration::from_nanos);
                log.add_interval(start, length, &second.latency, &latency_series(&second.kinds));
            }
            if length > MIN_POINT_LENGTH {
                let at_s = seconds(second.to.saturating_sub(self.window.start));
                let rate = second.succeeded as f64 * SECOND as f64 / length as f64;
                self.timeline.push(Point::new(phase, at_s, rate, &second.latency, second.errors));
            }
        }
    }

    /// Returns the planned seconds from the start to the end of the load; `None` if a number of operations ends it.
    pub fn planned_seconds(&self) -> Option<f64> {
        (self.window.until != Nanos::MAX).then(|| seconds(self.window.until - self.window.start))
    }

    /// Returns the length of the measured window in seconds: to its planned end, to the last reply if a number of
    /// operations ends it, or to the time at which an interrupt or a failure ended the load.
    pub fn seconds(&self) -> f64 {
        let end = if self.window.until == Nanos::MAX { self.last_reply_at } else { self.measured_to };
        seconds(end.saturating_sub(self.window.from))
    }

    /// Returns one latency series for each kind of operation, and in an open loop a `.service` series that counts from
    /// the send time.
    pub fn latency_series(&self) -> Vec<(String, &Times)> {
        latency_series(&self.kinds)
    }

    /// Returns the sum over all kinds of operation.
    pub fn all(&self) -> Counts {
        let mut all = Counts::default();
        self.kinds.iter().for_each(|(_, counts)| all.add(counts));
        all
    }
}

fn latency_series(kinds: &[(OpKind, Counts)]) -> Vec<(String, &Times)> {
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

/// One second of the timeline.
#[derive(Clone, Debug, Serialize)]
pub struct Point {
    pub phase: Phase,
    /// Time from the start of the load to the end of this second.
    pub at_s: f64,
    pub rate: f64,
    /// Median latency; 0 if no successful operation was recorded.
    pub p50_us: f64,
    p90_us: f64,
    pub p99_us: f64,
    p99_9_us: f64,
    max_us: f64,
    errors: u64,
}

impl Point {
    pub fn new(phase: Phase, at_s: f64, rate: f64, latency: &Times, errors: u64) -> Point {
        let at = |quantile| latency.0.value_at_quantile(quantile) as f64 / 1e3;
        let [p50_us, p90_us, p99_us, p99_9_us, max_us] = [0.5, 0.9, 0.99, 0.999, 1.0].map(at);
        Point { phase, at_s, rate, p50_us, p90_us, p99_us, p99_9_us, max_us, errors }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use loadgen_driver::recorder::{Message, Recorder};
    use std::sync::mpsc::{Receiver, channel};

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
    fn error_replies_are_no_throughput() {
        let window = Window { start: 0, from: 0, until: SECOND };
        let ((mut r, messages), mut totals) = (recorder(window), Totals::new(&[OpKind::Set], 1, window));
        [0, -125, -125].into_iter().for_each(|error| r.record(OpKind::Set, 5, 5, 9, error));
        r.tick(SECOND);
        let Ok(Message::Interval { interval, .. }) = messages.try_recv() else { panic!("no interval") };
        totals.add(0, &interval);
        assert_eq!(
            (totals.completed, totals.succeeded, totals.all().succeeded, totals.timeline[0].rate),
            (3, 1, 1, 1.0)
        );
    }

    #[test]
    fn percentiles_serialize_in_microseconds_or_as_null() {
        let mut times = Times::default();
        assert!(serde_json::to_value(&times).unwrap().is_null());
        times.record(5_000_000);
        let json = serde_json::to_value(&times).unwrap();
        assert!((4_900.0..5_100.0).contains(&json["p50"].as_f64().unwrap()), "{json}");
    }
}
