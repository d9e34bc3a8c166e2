//! Measurement with one or several threads: opens the sessions, starts all threads at the same instant, collects their counts
//! every second, and samples CPU time at both ends of the measured window.

use super::latency_log::LatencyLog;
use super::prepare::CatchUp;
use super::progress::{LiveLine, Progress};
use super::totals::Totals;
use crate::machine::cpu::{self, CpuTime, Usage};
use crate::servers::metrics::{Scrape, Scrapes, Source, scrape_all};
use loadgen_driver::engine::{
    Arrival, Clock, Drive, Engine, Failure, Job, Length, Nanos, OpKind, Options, Pacer, SECOND, Stop, nanos,
};
use loadgen_driver::keyspace::Random;
use loadgen_driver::recorder::{Interval, LoadEnd, Message, Recorder, Window};
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::{Scope, scope};
use std::time::Duration;

/// Time from the readiness of all threads to the first operation: threads need time to wake up.
const LEAD: Nanos = SECOND / 50;
/// Intervals that each thread has beside the one being filled.
const SPARE: usize = 2;

/// Length of the measured window.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Span {
    Time(Duration),
    /// Number of operations, over all threads.
    Operations(u64),
}

#[derive(Clone, Debug)]
pub struct LoadSpec {
    /// Server of each connection.
    pub servers: Vec<SocketAddr>,
    /// Threads that share the connections.
    pub threads: usize,
    pub options: Options,
    pub kinds: Vec<OpKind>,
    /// Operations per second of an open loop, over all threads.
    pub rate: Option<(f64, Arrival)>,
    pub warmup: Duration,
    pub span: Span,
    /// Path for a `sync` before the load begins.
    pub catch_up: Option<String>,
    /// Seed of all random choices.
    pub seed: u64,
    pub pids: Vec<u32>,
    pub metrics: Vec<Source>,
    /// Keep the latencies of every second.
    pub keeps_log: bool,
    pub clock: Clock,
    /// Ends the measurement early.
    pub stop: Stop,
}

#[derive(Debug)]
pub struct Outcome {
    pub totals: Totals,
    /// Resources that the servers had used at the start and at the end of the measured window; `None` if no process ids were
    /// given or a process has ended.
    pub servers: Option<(Usage, Usage)>,
    /// The servers' metrics at both ends of the measured window, or why they could not be read; `None` without sources.
    pub scrapes: Option<Result<Scrapes, String>>,
    /// CPU time that loadgen used in the window.
    pub own: CpuTime,
    /// Sum of the ends of all threads. It is interrupted only if the user interrupted it, not by a failure.
    pub ended: LoadEnd,
    pub failures: Vec<Failure>,
}

/// Channels to a thread.
pub struct Thread {
    pub begin: Sender<Window>,
    refill: Sender<Box<Interval>>,
}

/// Resources used up to one end of the measured window.
struct Sample {
    servers: Option<Usage>,
    own: CpuTime,
    scrapes: Result<Vec<Scrape>, String>,
}

impl LoadSpec {
    /// Runs the measurement. `job` makes the job of a thread from its number and its connections.
    pub fn execute<J: Job>(&self, live: &mut LiveLine, job: impl Fn(usize, Range<usize>) -> J + Sync) -> Outcome {
        let (out, messages) = channel();
        scope(|scope| {
            let threads: Vec<Thread> =
                (0..self.threads).map(|number| self.spawn(scope, number, out.clone(), &job)).collect();
            drop(out);
            self.conduct(&threads, &messages, live)
        })
    }

    /// Runs the measurement with load threads in other processes. `relay` stands in for the thread with the given number, and
    /// returns the CPU time that it used in the measured window.
    pub fn execute_elsewhere(
        &self,
        live: &mut LiveLine,
        relay: impl Fn(usize, &Sender<Message>, &Receiver<Window>) -> Result<CpuTime, Failure> + Sync,
    ) -> Outcome {
        let (out, messages) = channel();
        scope(|scope| {
            let start = |number: usize| {
                let ((begin, window), out, relay) = (channel(), out.clone(), &relay);
                let task = scope.spawn(move || relay(number, &out, &window).map_err(|e| self.fail(number, &out, e)));
                (Thread { begin, refill: channel().0 }, task)
            };
            let (threads, tasks): (Vec<_>, Vec<_>) = (0..self.threads).map(start).unzip();
            drop(out);
            let mut outcome = self.conduct(&threads, &messages, live);
            drop(threads);
            for own in tasks.into_iter().filter_map(|task| task.join().ok()?.ok()) {
                outcome.own.add(&own);
            }
            outcome
        })
    }

    fn fail(&self, thread: usize, out: &Sender<Message>, failure: Failure) {
        // Without a receiver the measurement has failed already.
        let _ = out.send(Message::Done { thread, ended: Err(failure), last_reply: self.clock.now() });
    }

    fn connections_of(&self, thread: usize) -> Range<usize> {
        let share = |n: usize| n * self.servers.len() / self.threads;
        share(thread)..share(thread + 1)
    }

    /// Starts the load thread with this number. It opens its sessions, and then waits for its window.
    pub fn spawn<'s, J: Job>(
        &'s self,
        scope: &'s Scope<'s, '_>,
        number: usize,
        out: Sender<Message>,
        job: &'s (impl Fn(usize, Range<usize>) -> J + Sync),
    ) -> Thread {
        let (begin, window) = channel();
        let (refill, emptied) = channel();
        for _ in 0..SPARE {
            // The receiving end still exists here.
            let _ = refill.send(Box::new(Interval::new(self.kinds.len(), self.rate.is_some())));
        }
        scope.spawn(move || {
            if let Err(failure) = self.work(number, &out, &window, emptied, job) {
                self.fail(number, &out, failure);
            }
        });
        Thread { begin, refill }
    }

    fn work<J: Job>(
        &self,
        number: usize,
        out: &Sender<Message>,
        window: &Receiver<Window>,
        emptied: Receiver<Box<Interval>>,
        job: &impl Fn(usize, Range<usize>) -> J,
    ) -> Result<(), Failure> {
        let mine = self.connections_of(number);
        let opened = |n| drop(out.send(Message::Opened(n)));
        let servers = &self.servers[mine.clone()];
        let mut engine = Engine::open(servers, self.options.clone(), self.clock, self.stop.clone(), opened)?;
        if let Some(path) = &self.catch_up {
            engine.drive(Drive::all(&mut CatchUp::new(servers.len(), path)), None)?;
        }
        let mut job = job(number, mine);
        let _ = out.send(Message::Ready);
        if let Ok(window) = window.recv() {
            let open_loop = self.rate.is_some();
            let mut recorder = Recorder::new(number, &self.kinds, open_loop, window, out.clone(), emptied);
            std::thread::sleep(self.clock.until(window.start));
            let pacer = self.pacer(number, window.start);
            let drive = Drive { job: &mut job, pacer, length: self.length(number, window) };
            let ended = engine.drive(drive, Some(&mut recorder));
            recorder.finish(self.clock.now());
            let _ = out.send(Message::Done { thread: number, ended, last_reply: recorder.last_reply() });
        }
        engine.close();
        Ok(())
    }

    fn pacer(&self, thread: usize, start: Nanos) -> Option<Pacer> {
        let (rate, arrival) = self.rate?;
        // The workload has a generator of its own: its requests must not depend on the schedule.
        let random = Random::of_party(!self.seed, thread as u64);
        Some(Pacer::new(arrival, rate, thread, self.threads, start, random))
    }

    fn length(&self, thread: usize, window: Window) -> Length {
        match self.span {
            Span::Time(_) => Length::Until(window.until),
            Span::Operations(total) => {
                let share = |n: usize| total * n as u64 / self.threads as u64;
                Length::Operations { count: share(thread + 1) - share(thread), from: window.from }
            }
        }
    }

    fn window(&self) -> Window {
        let start = self.clock.now() + LEAD;
        let from = start + nanos(self.warmup);
        let until = match self.span {
            Span::Time(time) => from + nanos(time),
            Span::Operations(_) => Nanos::MAX,
        };
        Window { start, from, until }
    }

    /// Returns the outcome of a measurement that was interrupted before it began.
    pub fn not_begun(&self) -> Outcome {
        self.empty_outcome(self.window())
    }

    fn empty_outcome(&self, window: Window) -> Outcome {
        let mut totals = Totals::new(&self.kinds, self.threads, window);
        totals.log = self.keeps_log.then(LatencyLog::default);
        let ended = LoadEnd { interrupted: true, ..LoadEnd::default() };
        Outcome { totals, servers: None, scrapes: None, own: CpuTime::default(), ended, failures: Vec::new() }
    }

    /// Starts the threads together, and collects their messages.
    fn conduct(&self, threads: &[Thread], messages: &Receiver<Message>, live: &mut LiveLine) -> Outcome {
        let (failures, ready) = match self.await_sessions(threads.len(), messages, live.quiet) {
            Ok(()) => (Vec::new(), !self.stop.is_set()),
            Err(failure) => (failure.into_iter().collect(), false),
        };
        let window = self.window();
        let mut outcome = Outcome { failures, ..self.empty_outcome(window) };
        outcome.ended.interrupted = !ready && outcome.failures.is_empty();
        if ready {
            for thread in threads {
                // A thread that has ended has sent the reason.
                let _ = thread.begin.send(window);
            }
            self.gather(&mut outcome, window, threads, messages, live);
        } else {
            self.stop.now();
        }
        live.clear();
        outcome
    }

    /// Waits for all sessions. Returns the failure if some could not be opened.
    fn await_sessions(&self, threads: usize, messages: &Receiver<Message>, quiet: bool) -> Result<(), Option<Failure>> {
        let mut progress = Progress::new("opening sessions", self.servers.len() as u64, quiet);
        let mut ready = 0;
        while ready < threads {
            match messages.recv().map_err(|_| None)? {
                Message::Ready => ready += 1,
                Message::Opened(n) => progress.advance(n as u64),
                Message::Done { ended: Err(failure), .. } => return Err(Some(failure)),
                Message::Done { .. } | Message::Interval { .. } => {}
            }
        }
        progress.finish();
        Ok(())
    }

    fn gather(
        &self,
        outcome: &mut Outcome,
        window: Window,
        threads: &[Thread],
        messages: &Receiver<Message>,
        live: &mut LiveLine,
    ) {
        // Samples at both ends of the measured window.
        let mut samples: Vec<Sample> = Vec::new();
        let mut done = 0;
        while done < threads.len() {
            let (now, edges) = (self.clock.now(), [window.from, window.until, Nanos::MAX]);
            if now >= edges[samples.len()] {
                samples.push(self.sample());
            }
            let timeout = self.clock.until(edges[samples.len()].min(now + SECOND));
            match messages.recv_timeout(timeout) {
                Ok(Message::Interval { thread, mut interval }) => {
                    let told = outcome.totals.timeline.len();
                    outcome.totals.add(thread, &interval);
                    outcome.totals.timeline[told..].iter().for_each(|second| live.show(second, &outcome.totals));
                    interval.clear();
                    // A thread that has ended needs no empty intervals.
                    let _ = threads[thread].refill.send(interval);
                }
                Ok(Message::Done { thread, ended, last_reply }) => {
                    done += 1;
                    outcome.totals.ended(thread, last_reply);
                    self.note(ended, outcome);
                }
                Ok(Message::Ready | Message::Opened(_)) | Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => break,
            }
        }
        if samples.len() < 2 {
            samples.push(self.sample());
        }
        if let Ok([before, after]) = <[Sample; 2]>::try_from(samples) {
            outcome.servers = before.servers.zip(after.servers);
            outcome.own = after.own.since(&before.own);
            let both = before.scrapes.and_then(|before| Ok(Scrapes { before, after: after.scrapes? }));
            outcome.scrapes = (!self.metrics.is_empty()).then_some(both);
        }
    }

    fn note(&self, ended: Result<LoadEnd, Failure>, outcome: &mut Outcome) {
        match ended {
            Ok(ended) => {
                outcome.ended.held_back += ended.held_back;
                outcome.ended.unsent += ended.unsent;
                outcome.ended.unanswered += ended.unanswered;
                outcome.ended.reconnected += ended.reconnected;
                // A failure of one thread interrupts the others, too.
                outcome.ended.interrupted |= ended.interrupted && outcome.failures.is_empty();
            }
            Err(failure) => {
                outcome.failures.push(failure);
                self.stop.now();
            }
        }
    }

    fn sample(&self) -> Sample {
        let servers = if self.pids.is_empty() { None } else { cpu::of_processes(&self.pids).ok() };
        let security = &self.options.connect_options.security;
        Sample {
            servers,
            own: cpu::own(),
            scrapes: scrape_all(&self.metrics, security).map_err(|error| format!("{error:#}")),
        }
    }
}
