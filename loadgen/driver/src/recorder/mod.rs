//! Counts an event loop's operations in intervals of one second, which it sends to the reporting thread.

mod counts;
mod interval;
mod message;
mod window;

pub use counts::Counts;
pub use interval::Interval;
pub use message::{LoadEnd, Message};
pub use window::{Phase, Window};

use crate::engine::{Nanos, OpKind, SECOND};
use std::sync::mpsc::{Receiver, Sender};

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
