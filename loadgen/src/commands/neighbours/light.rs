//! The light client: reads and writes on a fixed schedule, on a separate thread.
//!
//! Reads and writes use separate sessions, because a session's read waits for its earlier writes.

use super::target::{CLOSE_TIMEOUT, Target};
use crate::measurement::scheduled::{Observations, Sample, ScheduledClient, enqueue_due};
use anyhow::Result;
use loadgen_driver::engine::pool::SessionPool;
use loadgen_driver::engine::{Arrival, Failure, Nanos, OpKind, Pacer, SECOND, Stop, nanos};
use loadgen_driver::random::Random;
use loadgen_driver::times::Times;
use std::thread::JoinHandle;

/// Time between two reads, and between two writes. Writes are due halfway between reads.
const INTERVAL: Nanos = SECOND / 200;

/// The running client. Dropping this stops it, and waits up to `--timeout` for its last replies.
pub struct LightClient {
    finish: Stop,
    thread: Option<JoinHandle<Result<Samples, Failure>>>,
}

pub struct Samples {
    pub observations: Observations,
    /// Requests without a reply at the end. They are among the samples, with their latency until then.
    pub unanswered: u64,
}

impl LightClient {
    pub fn start(target: Target<'_>, server: usize, path: &str) -> Result<LightClient> {
        let session =
            |kind| ScheduledClient { group: 0, kind, path: path.into(), value: b"x", resends: true, due: [].into() };
        let pool = target.open_sessions(
            server,
            [OpKind::Get, OpKind::Set].map(session).into_iter(),
            target.args.session_timeout,
        )?;
        let finish = Stop::default();
        let interrupt = target.stop.clone();
        let timeout = nanos(target.args.timeout);
        let thread_finish = finish.clone();
        let start = pool.now();
        let thread = std::thread::Builder::new().name("light client".into());
        let thread = thread.spawn(move || run(pool, start, &thread_finish, &interrupt, timeout))?;
        Ok(LightClient { finish, thread: Some(thread) })
    }

    /// Ends the schedule, and waits up to `--timeout` for the replies.
    pub fn finish(mut self) -> Result<Samples> {
        self.finish.set();
        let thread = self.thread.take().expect("only finish and drop take the thread");
        Ok(thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?)
    }
}

impl Drop for LightClient {
    fn drop(&mut self) {
        self.finish.set();
        if let Some(thread) = self.thread.take() {
            // Only a scenario that has already failed gets here, and its error is the one to report.
            let _ = thread.join();
        }
    }
}

impl Samples {
    /// Returns the latencies of the requests that were due in a period. It is extended by one interval, so that it
    /// contains a request however short it is.
    pub fn latencies_between(&self, kind: OpKind, from: Nanos, until: Nanos) -> Times {
        self.observations.latencies(|sample| {
            sample.kind == kind && (from.saturating_sub(INTERVAL)..=until).contains(&sample.intended)
        })
    }
}

/// Follows the schedule until `finish` is set. Then waits for the last replies, until `timeout` or `interrupt`.
fn run(
    mut pool: SessionPool<ScheduledClient>,
    start: Nanos,
    finish: &Stop,
    interrupt: &Stop,
    timeout: Nanos,
) -> Result<Samples, Failure> {
    let rate = (2 * SECOND / INTERVAL) as f64;
    let mut pacers = [0, 1].map(|client| Pacer::new(Arrival::Fixed, rate, client, 2, start, Random::new(0)));
    // The flag is read before the clock, so the schedule covers all the time before it was set.
    loop {
        let is_finished = finish.is_set();
        let next = enqueue_due(&mut pool, &mut pacers);
        if is_finished {
            break;
        }
        pool.run_once(next)?;
    }
    pool.await_all(pool.now() + timeout, interrupt, |client| client.handler.due.is_empty() && client.in_flight() == 0)?;
    let ended_at = pool.now();
    let mut unanswered = 0;
    for client in &mut pool.clients {
        client.abandon_in_flight(ended_at, &mut pool.observations);
        let ScheduledClient { kind, ref mut due, .. } = client.handler;
        unanswered += due.len() as u64;
        pool.observations.samples.extend(due.drain(..).map(|intended| Sample {
            group: 0,
            kind,
            intended,
            answered: ended_at,
        }));
    }
    let observations = std::mem::take(&mut pool.observations);
    // A session that cannot be closed expires.
    let _ = pool.close(CLOSE_TIMEOUT);
    Ok(Samples { observations, unanswered })
}
