//! Measurement with one or several threads: opens the sessions, starts all threads at the same instant, collects their
//! counts every second, and samples CPU time at both ends of the measured window.

use crate::machine::cpu::{self, CpuTime, Usage};
use crate::measurement::catch_up::catch_up;
use crate::measurement::latency_log::LatencyLog;
use crate::measurement::progress::{LiveLine, Progress};
use crate::measurement::totals::Totals;
use crate::servers::metrics::{Scrape, Scrapes, Source, scrape_all};
use loadgen_driver::engine::{
    Arrival, Clock, Drive, EndCondition, Engine, Failure, Job, Nanos, OpKind, Options, Pacer, SECOND, Stop, nanos,
};
use loadgen_driver::random::Random;
use loadgen_driver::recorder::{Interval, LoadEnd, Message, Recorder, Window};
use std::net::SocketAddr;
use std::ops::Range;
use std::panic::resume_unwind;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::{Scope, scope};
use std::time::Duration;

/// Time from the readiness of all threads to the first operation: threads need time to wake up.
const START_DELAY: Nanos = SECOND / 50;

/// Empty intervals that each thread has in reserve, in addition to the one that it is filling.
const SPARE_INTERVALS: usize = 2;

/// Length of the measured window.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Span {
    Time(Duration),
    /// Number of operations, over all threads.
    Operations(u64),
}

/// Everything that defines one measurement, except for the requests themselves.
#[derive(Clone, Debug)]
pub struct LoadSpec {
    /// Server of each connection.
    pub servers: Vec<SocketAddr>,
    /// Threads that share the connections.
    pub threads: usize,
    pub options: Options,
    /// The kinds of operation that are recorded.
    pub kinds: Vec<OpKind>,
    /// Operations per second of an open loop, over all threads; `None` for a closed loop.
    pub rate: Option<(f64, Arrival)>,
    pub warmup: Duration,
    pub span: Span,
    /// Path for a `sync` before the load begins.
    pub catch_up: Option<String>,
    /// Seed of the open loop's schedule. Commands may also seed their jobs with it.
    pub seed: u64,
    /// Server processes whose CPU time and memory are sampled.
    pub pids: Vec<u32>,
    /// Sources of the servers' metrics.
    pub metrics: Vec<Source>,
    /// Keep the latencies of every second.
    pub keeps_latency_log: bool,
    pub clock: Clock,
    /// Ends the measurement early. The measurement also sets it when a thread fails.
    pub stop: Stop,
}

/// The raw results of a measurement.
#[derive(Debug)]
pub struct Outcome {
    pub totals: Totals,
    /// Resources that the servers had used at the start and at the end of the measured window; `None` if no process IDs
    /// were given, a process has exited, or the load ended before the window.
    pub servers: Option<(Usage, Usage)>,
    /// The servers' metrics at both ends of the measured window, or why they could not be read; `None` without sources,
    /// or if the load ended before the window.
    pub scrapes: Option<Result<Scrapes, String>>,
    /// CPU time that loadgen used in the window.
    pub loadgen_cpu: CpuTime,
    /// The final counts of the threads that did not fail. `interrupted` is set only by the user's interrupt, not by a
    /// failure.
    pub ended: LoadEnd,
    pub failures: Vec<Failure>,
}

/// Resources used up to one end of the measured window.
struct ResourceSample {
    servers: Option<Usage>,
    loadgen_cpu: CpuTime,
    scrapes: Result<Vec<Scrape>, String>,
}

impl LoadSpec {
    /// Runs the measurement. `make_job` makes the job of a thread from its number and its connections.
    pub fn execute<J: Job>(&self, live: &mut LiveLine, make_job: impl Fn(usize, Range<usize>) -> J + Sync) -> Outcome {
        let (out, messages) = channel();
        scope(|scope| {
            let threads: Vec<ThreadChannels> =
                (0..self.threads).map(|number| self.spawn(scope, number, out.clone(), &make_job)).collect();
            drop(out);
            self.coordinate(&threads, &messages, live)
        })
    }

    /// Runs the measurement with load threads in other processes. `relay` stands in for the thread with the given
    /// number, and returns the CPU time that it used in the measured window.
    pub fn execute_remote(
        &self,
        live: &mut LiveLine,
        relay: impl Fn(usize, &Sender<Message>, &Receiver<Window>) -> Result<CpuTime, Failure> + Sync,
    ) -> Outcome {
        let (out, messages) = channel();
        scope(|scope| {
            let start = |number: usize| {
                let (start_signal, window) = channel();
                let out = out.clone();
                let relay = &relay;
                let task =
                    scope.spawn(move || relay(number, &out, &window).map_err(|e| self.send_failure(number, &out, e)));
                // A relay reuses no intervals, so this channel has no receiver.
                (ThreadChannels { start_signal, recycle: channel().0 }, task)
            };
            let (threads, tasks): (Vec<_>, Vec<_>) = (0..self.threads).map(start).unzip();
            drop(out);
            let mut outcome = self.coordinate(&threads, &messages, live);
            drop(threads);
            for task in tasks {
                // A relay that failed has sent its failure. One that panicked has not, so the outcome is invalid.
                if let Ok(loadgen_cpu) = task.join().unwrap_or_else(|panic| resume_unwind(panic)) {
                    outcome.loadgen_cpu.add(&loadgen_cpu);
                }
            }
            outcome
        })
    }

    /// Returns the window of a load that is about to start.
    fn plan_window(&self) -> Window {
        let start = self.clock.now() + START_DELAY;
        let from = start + nanos(self.warmup);
        let until = match self.span {
            Span::Time(time) => from + nanos(time),
            Span::Operations(_) => Nanos::MAX,
        };
        Window { start, from, until }
    }

    /// Returns the outcome of a measurement that was interrupted before it began.
    pub fn interrupted_outcome(&self) -> Outcome {
        self.empty_outcome(self.plan_window())
    }

    fn empty_outcome(&self, window: Window) -> Outcome {
        let mut totals = Totals::new(&self.kinds, self.threads, window);
        totals.log = self.keeps_latency_log.then(LatencyLog::default);
        let ended = LoadEnd { interrupted: true, ..LoadEnd::default() };
        Outcome { totals, servers: None, scrapes: None, loadgen_cpu: CpuTime::default(), ended, failures: Vec::new() }
    }

    /// Starts the threads together, and collects their messages.
    fn coordinate(&self, threads: &[ThreadChannels], messages: &Receiver<Message>, live: &mut LiveLine) -> Outcome {
        let all_open = self.await_sessions(threads.len(), messages, live.quiet);
        let can_start = matches!(all_open, Ok(true)) && !self.stop.is_set();
        let window = self.plan_window();
        let mut outcome = self.empty_outcome(window);
        outcome.failures.extend(all_open.err());
        outcome.ended.interrupted = !can_start && outcome.failures.is_empty();
        if can_start {
            for thread in threads {
                // A thread that has ended has sent the reason.
                let _ = thread.start_signal.send(window);
            }
            self.collect_messages(&mut outcome, window, threads, messages, live);
        } else {
            self.stop.set();
        }
        live.clear();
        outcome
    }

    /// Waits until all sessions are open. Returns false if the threads exited without reporting a failure.
    fn await_sessions(&self, threads: usize, messages: &Receiver<Message>, quiet: bool) -> Result<bool, Failure> {
        let mut progress = Progress::new("opening sessions", self.servers.len() as u64, quiet);
        let mut ready_threads = 0;
        while ready_threads < threads {
            let Ok(message) = messages.recv() else { return Ok(false) };
            match message {
                Message::Ready => ready_threads += 1,
                Message::Opened(n) => progress.advance(n as u64),
                Message::Done { ended: Err(failure), .. } => return Err(failure),
                Message::Done { .. } | Message::Interval { .. } => {}
            }
        }
        progress.finish();
        Ok(true)
    }

    fn collect_messages(
        &self,
        outcome: &mut Outcome,
        window: Window,
        threads: &[ThreadChannels],
        messages: &Receiver<Message>,
        live: &mut LiveLine,
    ) {
        // Samples at both ends of the measured window.
        let mut samples: Vec<ResourceSample> = Vec::new();
        let mut finished_threads = 0;
        while finished_threads < threads.len() {
            let now = self.clock.now();
            let sample_times = [window.from, window.until, Nanos::MAX];
            if now >= sample_times[samples.len()] {
                samples.push(self.sample());
            }
            let timeout = self.clock.until(sample_times[samples.len()].min(now + SECOND));
            match messages.recv_timeout(timeout) {
                Ok(Message::Interval { thread, mut interval }) => {
                    let known_seconds = outcome.totals.timeline.len();
                    outcome.totals.add(thread, &interval);
                    for second in &outcome.totals.timeline[known_seconds..] {
                        live.show(second, &outcome.totals);
                    }
                    interval.clear();
                    // A thread that has ended needs no empty intervals.
                    let _ = threads[thread].recycle.send(interval);
                }
                Ok(Message::Done { thread, ended, last_reply }) => {
                    finished_threads += 1;
                    outcome.totals.finish_thread(thread, last_reply);
                    self.record_thread_end(ended, outcome);
                }
                Ok(Message::Ready | Message::Opened(_)) | Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => break,
            }
        }
        if samples.len() < 2 {
            samples.push(self.sample());
        }
        // A load that ended during the warm-up has only one sample, and no costs.
        if let Ok([before, after]) = <[ResourceSample; 2]>::try_from(samples) {
            outcome.servers = before.servers.zip(after.servers);
            outcome.loadgen_cpu = after.loadgen_cpu.since(&before.loadgen_cpu);
            let scrapes = before.scrapes.and_then(|before| Ok(Scrapes { before, after: after.scrapes? }));
            outcome.scrapes = (!self.metrics.is_empty()).then_some(scrapes);
        }
    }

    fn record_thread_end(&self, ended: Result<LoadEnd, Failure>, outcome: &mut Outcome) {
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
                self.stop.set();
            }
        }
    }

    fn sample(&self) -> ResourceSample {
        // The processes were checked at the start, so an error means that one has exited; see `Outcome::servers`.
        let servers = if self.pids.is_empty() { None } else { cpu::of_processes(&self.pids).ok() };
        let security = &self.options.connect_options.security;
        ResourceSample {
            servers,
            loadgen_cpu: cpu::of_self(),
            scrapes: scrape_all(&self.metrics, security).map_err(|error| format!("{error:#}")),
        }
    }

    fn send_failure(&self, thread: usize, out: &Sender<Message>, failure: Failure) {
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

/// Channels to a thread.
pub struct ThreadChannels {
    pub start_signal: Sender<Window>,
    /// Returns emptied intervals to the thread, which reuses their histograms.
    recycle: Sender<Box<Interval>>,
}
