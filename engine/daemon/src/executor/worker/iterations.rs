//! Times the iterations of an event loop, and logs long ones with their CPU time and cause.
//!
//! An iteration is measured from the end of the previous one. So it includes all that ran between the two: socket
//! reads, TLS handshakes, links to peers. It also includes idle time, but at most one [`TICK`]: every tick starts an
//! iteration, and a longer sleep is left out.

use crate::executor::TICK;
use ringkeeper_core::ids::{Instant, SessionId};
use ringkeeper_core::work::{Cause, Work};
use ringkeeper_host::clock::thread_time;
use ringkeeper_monitoring::ExecutorLoad;
use std::time::Duration;
use tracing::warn;

/// Duration from which an iteration is long.
const LONG_THRESHOLD: Duration = Duration::from_millis(100);
/// Minimum time between two log lines of an executor.
const LOG_INTERVAL: Duration = Duration::from_secs(1);
/// Busy time from which the loop counts as stalled. Iterations within their work budget stay below it.
const STALL_THRESHOLD: Duration = Duration::from_millis(10);
/// A thread counts as blocked if an iteration takes more than this multiple of its CPU time.
const BLOCKED_RATIO: u32 = 4;
/// Work is estimated in nanoseconds.
const WORK_PER_MS: Work = 1_000_000;

/// Parts of an iteration, in order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::executor) enum Phase {
    /// Reading sockets, which also answers read requests.
    Input,
    /// Requests that waited, consensus, applying transactions, watch events.
    Processing,
    /// Four-letter words, admin commands, metrics and the console.
    Queries,
    /// Writing to sockets.
    Output,
    /// Taking a snapshot, and passing the chunks of one to learners.
    Snapshot,
}

impl Phase {
    const ALL: [Phase; 5] = [Phase::Input, Phase::Processing, Phase::Queries, Phase::Output, Phase::Snapshot];

    const fn name(self) -> &'static str {
        match self {
            Phase::Input => "input",
            Phase::Processing => "processing",
            Phase::Queries => "queries",
            Phase::Output => "output",
            Phase::Snapshot => "snapshot",
        }
    }
}

/// The most expensive work of an iteration.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::executor) struct Heaviest {
    /// Work of the frontend or the replica.
    pub(in crate::executor) request: Option<Cause>,
    pub(in crate::executor) query: Option<&'static str>,
}

/// A long iteration.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::executor) struct LongIteration {
    wall: Duration,
    cpu: Duration,
    /// The phase that took longest.
    phase: Phase,
    cause: &'static str,
    /// Set if the cause is a request.
    request: Option<Cause>,
    /// Long iterations since the last one that was logged.
    suppressed_count: u64,
}

impl LongIteration {
    pub(in crate::executor) fn log(&self, executor: &str) {
        let request = self.request.as_ref();
        warn!(
            executor,
            ms = self.wall.as_millis() as u64,
            cpu_ms = self.cpu.as_millis() as u64,
            phase = self.phase.name(),
            cause = self.cause,
            peer = request.and_then(|cause| cause.peer).map(tracing::field::display),
            session =
                request.map(|cause| cause.session).filter(|id| *id != SessionId::NONE).map(tracing::field::display),
            estimated_ms = request.map(|cause| cause.work / WORK_PER_MS),
            suppressed = Some(self.suppressed_count).filter(|count| *count > 0),
            "long event loop iteration"
        );
    }
}

/// Counters and timestamps of an executor's iterations.
#[derive(Debug, Default)]
pub(in crate::executor) struct Iterations {
    pub(in crate::executor) count: u64,
    pub(in crate::executor) long_count: u64,
    /// Total duration of the long ones.
    pub(in crate::executor) long_time: Duration,
    /// Ends of the phases of the current iteration, or of the last one.
    phase_ends: [Instant; Phase::ALL.len()],
    /// End of the last iteration, plus any extra sleep once the next has begun; `None` before the first.
    last_ended_at: Option<Instant>,
    /// Time by which the sleep after that iteration may exceed a [`TICK`].
    extra_sleep: Duration,
    /// Time of the first request that was read since then.
    reading_since: Option<Instant>,
    /// Time and value of the last reading of the thread's CPU clock.
    cpu_sampled_at: Instant,
    cpu_sample: Duration,
    last_logged_at: Option<Instant>,
    suppressed_count: u64,
}

impl Iterations {
    /// Returns the counters of the calling executor, which has this name.
    pub(in crate::executor) fn load(&self, name: String) -> ExecutorLoad {
        let Iterations { count: iterations, long_count: long_iterations, long_time, .. } = *self;
        ExecutorLoad { name, iterations, busy: thread_time(), long_iterations, long_time }
    }

    /// Notes, after an iteration, that the loop may sleep until this time.
    pub(in crate::executor) fn expect_tick_at(&mut self, at: Instant) {
        self.extra_sleep = self.last_ended_at.map_or(Duration::ZERO, |ended_at| at.since(ended_at.plus(TICK)));
    }

    /// Notes that requests are being read.
    pub(in crate::executor) fn note_reading(&mut self, now: Instant) {
        self.reading_since.get_or_insert(now);
    }

    /// Counts an iteration, and ends its [`Phase::Input`]. Returns the time for which the loop was stalled since the
    /// last call, and so could not see whether a write to the transaction log had completed; `None` if that is below
    /// `STALL_THRESHOLD`.
    pub(in crate::executor) fn begin(&mut self, now: Instant) -> Option<Duration> {
        self.count += 1;
        let previous_began_at = std::mem::replace(&mut self.phase_ends[Phase::Input as usize], now);
        let reading_since = self.reading_since.take();
        let previous_ended_at = self.last_ended_at?;
        let awake_since = reading_since.unwrap_or(now);
        let start = previous_ended_at.plus(self.extra_sleep).min(awake_since);
        self.last_ended_at = Some(start);
        // A tick would have ended an idle wait of this length.
        let busy_since = if now.since(start) > 2 * TICK { start } else { awake_since };
        Some(previous_ended_at.since(previous_began_at) + now.since(busy_since)).filter(|busy| *busy >= STALL_THRESHOLD)
    }

    /// Ends a phase. A later one that is left out takes no time.
    pub(in crate::executor) fn end_phase(&mut self, phase: Phase, now: Instant) {
        self.phase_ends[phase as usize..].fill(now);
    }

    /// Ends the last phase. Returns the iteration if it is to be logged. `cpu_time` reads the thread's CPU clock, which
    /// is a system call: at most once per [`TICK`].
    pub(in crate::executor) fn end(
        &mut self,
        now: Instant,
        heaviest: Heaviest,
        cpu_time: impl FnOnce() -> Duration,
    ) -> Option<LongIteration> {
        self.end_phase(Phase::Snapshot, now);
        let start = self.last_ended_at.replace(now);
        if start.is_some() && now.since(self.cpu_sampled_at) < TICK {
            return None;
        }
        self.cpu_sampled_at = now;
        let cpu_before = std::mem::replace(&mut self.cpu_sample, cpu_time());
        let start = start?;
        let wall = now.since(start);
        if wall < LONG_THRESHOLD {
            return None;
        }
        self.long_count += 1;
        self.long_time += wall;
        if self.last_logged_at.is_some_and(|logged| now.since(logged) < LOG_INTERVAL) {
            self.suppressed_count += 1;
            return None;
        }
        self.last_logged_at = Some(now);
        let cpu = self.cpu_sample.saturating_sub(cpu_before).min(wall);
        let phase = self.longest_phase(start)?;
        let (cause, request) = match phase {
            _ if cpu < wall / BLOCKED_RATIO => ("the thread was blocked or not scheduled", None),
            Phase::Snapshot => ("snapshot", None),
            Phase::Queries => (heaviest.query.unwrap_or("unknown"), None),
            _ => (heaviest.request.map_or("unknown", |cause| cause.what), heaviest.request),
        };
        Some(LongIteration {
            wall,
            cpu,
            phase,
            cause,
            request,
            suppressed_count: std::mem::take(&mut self.suppressed_count),
        })
    }

    /// Returns the phase that took longest in the iteration that began at `start`.
    fn longest_phase(&self, start: Instant) -> Option<Phase> {
        let starts = std::iter::once(start).chain(self.phase_ends);
        let phases = Phase::ALL
            .into_iter()
            .zip(starts)
            .map(|(phase, start)| (phase, self.phase_ends[phase as usize].since(start)));
        phases.max_by_key(|(_, took)| *took).map(|(phase, _)| phase)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MULTI: Cause = Cause { what: "multi", peer: None, session: SessionId(7), work: 1 };
    const MS: Duration = Duration::from_millis(1);

    #[derive(Default)]
    struct Bench {
        iterations: Iterations,
        now: Instant,
        cpu: Duration,
        cpu_readings: u32,
        stall: Option<Duration>,
    }

    impl Bench {
        fn started() -> Bench {
            let mut bench = Bench::default();
            assert_eq!(bench.run([500, 0, 0, 0, 0], 500), None, "startup is no iteration");
            bench
        }

        /// Runs an iteration whose phases take these milliseconds.
        fn run(&mut self, phases: [u32; 5], cpu_ms: u32) -> Option<LongIteration> {
            for (phase, ms) in Phase::ALL.into_iter().zip(phases) {
                self.now = self.now.plus(ms * MS);
                match phase {
                    Phase::Input => self.stall = self.iterations.begin(self.now),
                    _ => self.iterations.end_phase(phase, self.now),
                }
            }
            self.cpu += cpu_ms * MS;
            self.iterations.end(self.now, Heaviest { request: Some(MULTI), query: Some("dump") }, || {
                self.cpu_readings += 1;
                self.cpu
            })
        }
    }

    #[test]
    fn the_cause_follows_from_the_longest_phase_and_the_cpu_time() {
        for (phases, cpu_ms, phase, cause) in [
            ([300, 5, 0, 1, 0], 290, Phase::Input, "multi"),
            ([20, 280, 0, 6, 0], 290, Phase::Processing, "multi"),
            ([0, 6, 300, 0, 0], 290, Phase::Queries, "dump"),
            ([0, 6, 0, 0, 300], 290, Phase::Snapshot, "snapshot"),
            ([6, 300, 0, 0, 0], 3, Phase::Processing, "the thread was blocked or not scheduled"),
        ] {
            let request = (cause == "multi").then_some(MULTI);
            let expected =
                LongIteration { wall: 306 * MS, cpu: cpu_ms * MS, phase, cause, request, suppressed_count: 0 };
            assert_eq!(Bench::started().run(phases, cpu_ms), Some(expected));
        }
    }

    #[test]
    fn short_iterations_read_the_cpu_clock_once_per_tick() {
        let mut bench = Bench::started();
        assert!((0..1_000).all(|_| bench.run([0, 1, 0, 0, 0], 1).is_none()));
        assert_eq!((bench.cpu_readings, bench.iterations.long_count), (1 + 50, 0));
    }

    #[test]
    fn all_long_iterations_are_counted_and_one_per_second_is_logged() {
        let mut bench = Bench::started();
        let logged = (0..11).filter_map(|_| bench.run([0, 200, 0, 0, 0], 200)).map(|long| long.suppressed_count);
        assert_eq!(logged.collect::<Vec<_>>(), [0, 4, 4]);
        assert_eq!((bench.iterations.long_count, bench.iterations.long_time), (11, 2_200 * MS));
    }

    #[test]
    fn idle_time_is_no_stall() {
        let mut bench = Bench::started();
        let mut stall = |phases, reads: bool| {
            if reads {
                bench.iterations.note_reading(bench.now);
            }
            bench.run(phases, 0);
            bench.stall.map(|stall| stall.as_millis())
        };
        assert_eq!(stall([20, 30, 0, 0, 0], false), None);
        assert_eq!(stall([20, 1, 0, 0, 0], false), Some(30), "the previous iteration's processing");
        assert_eq!(stall([20, 1, 0, 0, 0], true), Some(21), "reads");
        assert_eq!(stall([900, 1, 0, 0, 0], false), Some(901), "a pause of the process");
    }
}
