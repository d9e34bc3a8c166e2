//! A load thread, which drives its share of the connections.

use super::spec::{LoadSpec, Span};
use crate::measurement::catch_up::catch_up;
use loadgen_driver::engine::{Drive, EndCondition, Engine, Failure, Job, Nanos, Pacer};
use loadgen_driver::random::Random;
use loadgen_driver::recorder::{Interval, Message, Recorder, Window};
use std::ops::Range;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::Scope;

/// Empty intervals that each thread has in reserve, in addition to the one that it is filling.
const SPARE_INTERVALS: usize = 2;

/// Channels to a thread.
pub struct ThreadChannels {
    pub start_signal: Sender<Window>,
    /// Returns emptied intervals to the thread, which reuses their histograms.
    pub(super) recycle: Sender<Box<Interval>>,
}

impl LoadSpec {
    pub(super) fn send_failure(&self, thread: usize, out: &Sender<Message>, failure: Failure) {
        // Without a receiver the measurement has failed already.
        let _ = out.send(Message::Done { thread, ended: Err(failure), last_reply: self.clock.now() });
    }

    fn connections_of(&self, thread: usize) -> Range<usize> {
        let share_start = |n: usize| n * self.servers.len() / self.threads;
        share_start(thread)..share_start(thread + 1)
    }

    /// Starts the load thread with this number. It opens its sessions, and then waits for its window.
    pub fn spawn<'s, J: Job>(
        &'s self,
        scope: &'s Scope<'s, '_>,
        number: usize,
        out: Sender<Message>,
        make_job: &'s (impl Fn(usize, Range<usize>) -> J + Sync),
    ) -> ThreadChannels {
        let (start_signal, start_receiver) = channel();
        let (recycle, emptied) = channel();
        for _ in 0..SPARE_INTERVALS {
            // The receiving end still exists here.
            let _ = recycle.send(Box::new(Interval::new(self.kinds.len(), self.rate.is_some())));
        }
        scope.spawn(move || {
            if let Err(failure) = self.run_thread(number, &out, &start_receiver, emptied, make_job) {
                self.send_failure(number, &out, failure);
            }
        });
        ThreadChannels { start_signal, recycle }
    }

    fn run_thread<J: Job>(
        &self,
        number: usize,
        out: &Sender<Message>,
        start_receiver: &Receiver<Window>,
        emptied: Receiver<Box<Interval>>,
        make_job: &impl Fn(usize, Range<usize>) -> J,
    ) -> Result<(), Failure> {
        let connections = self.connections_of(number);
        let report = |message| {
            // Without a receiver the measurement has failed already.
            let _ = out.send(message);
        };
        let opened = |count| report(Message::Opened(count));
        let servers = &self.servers[connections.clone()];
        let mut engine = Engine::open(servers, self.options.clone(), self.clock, self.stop.clone(), opened)?;
        if let Some(path) = &self.catch_up {
            catch_up(&mut engine, servers.len(), path)?;
        }
        let mut job = make_job(number, connections);
        report(Message::Ready);
        // The channel is closed without a window if the measurement is cancelled before it starts.
        if let Ok(window) = start_receiver.recv() {
            let open_loop = self.rate.is_some();
            let mut recorder = Recorder::new(number, &self.kinds, open_loop, window, out.clone(), emptied);
            std::thread::sleep(self.clock.until(window.start));
            let pacer = self.pacer(number, window.start);
            let drive = Drive { job: &mut job, pacer, end_condition: self.end_condition(number, window) };
            let ended = engine.drive(drive, Some(&mut recorder));
            recorder.finish(self.clock.now());
            report(Message::Done { thread: number, ended, last_reply: recorder.last_reply() });
        }
        engine.close();
        Ok(())
    }

    fn pacer(&self, thread: usize, start: Nanos) -> Option<Pacer> {
        let (rate, arrival) = self.rate?;
        // The inverted seed makes the schedule independent of the workload, which uses the seed itself.
        let random = Random::stream(!self.seed, thread as u64);
        Some(Pacer::new(arrival, rate, thread, self.threads, start, random))
    }

    fn end_condition(&self, thread: usize, window: Window) -> EndCondition {
        match self.span {
            Span::Time(_) => EndCondition::Deadline(window.until),
            Span::Operations(total) => {
                let share_start = |n: usize| total * n as u64 / self.threads as u64;
                EndCondition::Operations {
                    count: share_start(thread + 1) - share_start(thread),
                    measured_from: window.from,
                }
            }
        }
    }
}
