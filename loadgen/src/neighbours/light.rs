//! The light client: reads and writes on a fixed schedule, on a thread of its own.
//!
//! Reads and writes use separate sessions, because a session's read waits for its earlier writes.

use super::clients::{CLOSE_TIMEOUT, Target};
use crate::engine::pool::{SessionHandler, SessionPool};
use crate::engine::{CheckResult, Connection, ConnectionEvent, Failure, InFlight, Nanos, OpKind, SECOND, Stop, nanos};
use crate::stats::Times;
use crate::workload::check_body;
use anyhow::Result;
use ringkeeper_protocol::jute::{Request, SetData, append_request};
use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};
use std::thread::JoinHandle;

/// Time between two reads, and between two writes. Writes are due halfway between reads.
const INTERVAL: Nanos = SECOND / 200;

/// The running client. Dropping this stops it.
pub struct LightClient {
    finish: Stop,
    thread: Option<JoinHandle<Result<Samples, Failure>>>,
}

#[derive(Default)]
pub struct Samples {
    /// Kind, scheduled time and latency of each request that succeeded or is unanswered.
    latencies: Vec<(OpKind, Nanos, Nanos)>,
    pub errors: BTreeMap<i32, u64>,
    pub connections_lost: u64,
    /// Requests without a reply at the end. Their latency counts until then.
    pub unanswered: u64,
}

impl LightClient {
    pub fn start(target: Target<'_>, server: usize, path: &str) -> Result<LightClient> {
        let session = |kind| Session { kind, path: path.to_owned(), next: Nanos::MAX, due: VecDeque::new() };
        let pool =
            target.open(server, [OpKind::Get, OpKind::Set].map(session).into_iter(), target.args.session_timeout)?;
        let (finish, stop, timeout) = (Stop::default(), target.stop.clone(), nanos(target.args.timeout));
        let (flag, start) = (finish.clone(), pool.now());
        let thread = std::thread::Builder::new().name("light client".into());
        let thread = thread.spawn(move || run(pool, start, &flag, &stop, timeout))?;
        Ok(LightClient { finish, thread: Some(thread) })
    }

    /// Ends the schedule, and waits for the replies.
    pub fn finish(mut self) -> Result<Samples> {
        self.finish.now();
        let thread = self.thread.take().expect("only finish and drop take the thread");
        Ok(thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?)
    }
}

impl Drop for LightClient {
    fn drop(&mut self) {
        self.finish.now();
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

impl Samples {
    /// Returns the latencies of the requests that were due in a period. It is extended by one interval, so that it contains a
    /// request however short it is.
    pub fn between(&self, kind: OpKind, from: Nanos, until: Nanos) -> Times {
        let (period, mut times) = (from.saturating_sub(INTERVAL)..=until, Times::default());
        for (_, _, latency) in self.latencies.iter().filter(|(of, due, _)| *of == kind && period.contains(due)) {
            times.record(*latency);
        }
        times
    }
}

fn run(
    mut pool: SessionPool<Session>,
    start: Nanos,
    finish: &Stop,
    stop: &Stop,
    timeout: Nanos,
) -> Result<Samples, Failure> {
    pool.clients[0].handler.next = start;
    pool.clients[1].handler.next = start + INTERVAL / 2;
    loop {
        // The flag is read before the clock, so the schedule covers all the time before it was set.
        let (last, now) = (finish.is_set(), pool.now());
        let next = pool.clients.iter_mut().map(|client| client.handler.schedule(now)).min();
        if last {
            break;
        }
        pool.pass(next.expect("there are two sessions"))?;
    }
    pool.await_all(pool.now() + timeout, stop, |client| client.handler.due.is_empty() && client.in_flight() == 0)?;
    let now = pool.now();
    for client in &mut pool.clients {
        client.abandon_in_flight(now, &mut pool.observations);
        for due in client.handler.due.drain(..) {
            pool.observations.unanswered += 1;
            pool.observations.latencies.push((client.handler.kind, due, now - due));
        }
    }
    let samples = std::mem::take(&mut pool.observations);
    // A session that cannot be closed expires.
    let _ = pool.close(CLOSE_TIMEOUT);
    Ok(samples)
}

struct Session {
    kind: OpKind,
    path: String,
    /// Scheduled time of the next request.
    next: Nanos,
    /// Scheduled times of the requests that wait to be sent.
    due: VecDeque<Nanos>,
}

impl Session {
    /// Queues the requests that are due, whether or not there is a connection. Returns the time of the next one.
    fn schedule(&mut self, now: Nanos) -> Nanos {
        while self.next <= now {
            self.due.push_back(self.next);
            self.next += INTERVAL;
        }
        self.next
    }
}

impl SessionHandler for Session {
    type Observations = Samples;

    fn send_requests(&mut self, connection: &mut Connection, now: Nanos, _: &mut Samples) {
        for intended in self.due.drain(..) {
            let path = Cow::Borrowed(self.path.as_str());
            let request = match self.kind {
                OpKind::Get => Request::GetData { path, watch: false },
                _ => Request::SetData(SetData { path, data: Some(b"x"), version: -1 }),
            };
            let (out, xid) = connection.request();
            append_request(out, xid, &request);
            connection.sent(InFlight { intended, sent: now, tag: 0, kind: self.kind });
        }
    }

    fn received(&mut self, event: ConnectionEvent<'_>, now: Nanos, samples: &mut Samples) -> CheckResult {
        let ConnectionEvent::Reply { op, err, body, .. } = event else { return Ok(()) };
        match err {
            0 => samples.latencies.push((op.kind, op.intended, now - op.intended)),
            code => *samples.errors.entry(code).or_default() += 1,
        }
        check_body(op.kind, err, body)
    }

    /// Queues the requests in flight again with their scheduled times, so that their latency includes the outage.
    fn lost(&mut self, connection: &Connection, failure: &Failure, _: Nanos, samples: &mut Samples) {
        samples.connections_lost += u64::from(!matches!(failure, Failure::Abandoned));
        connection.in_flight.iter().rev().for_each(|op| self.due.push_front(op.intended));
    }
}
