//! The heavy clients: sessions that send [`Step`]s in a pipeline.

use super::step::Step;
use super::target::{CLOSE_TIMEOUT, Target};
use crate::measurement::error_codes::{NO_NODE, error_name};
use crate::measurement::setup::check_interrupt;
use anyhow::{Result, bail};
use loadgen_driver::engine::pool::{ReconnectingSession, SessionHandler, SessionPool};
use loadgen_driver::engine::{
    CheckResult, Connection, ConnectionEvent, Failure, InFlight, Nanos, OpKind, SECOND, nanos,
};
use loadgen_driver::times::Times;
use ringkeeper_protocol::jute::{OpCode, Response};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// Longest wait for events, and the longest pause between two reads of the number of ephemeral znodes.
pub const POLL_INTERVAL: Nanos = SECOND / 100;
/// Bytes of a listing that are kept: enough for the number of children. Copying the names would cost as much CPU time
/// as the server needs to send them.
const LISTING_PREFIX_BYTES: usize = 128;

/// A request that keeps the pipeline of a session full. Its error replies are counted and do not fail the call, and
/// the copies that are lost with a connection are not sent again.
struct RepeatedRequest {
    step: Step,
    /// Time from which no more copies are sent.
    until: Nanos,
    succeeded: u64,
}

/// The request pipeline of one session.
#[derive(Default)]
struct Client {
    /// Maximum number of requests in flight.
    depth: usize,
    queue: VecDeque<Step>,
    in_flight: VecDeque<Step>,
    /// Set only for the duration of [`Clients::repeat`]. At other times, requests come from `queue`.
    repeated: Option<RepeatedRequest>,
    /// Earliest time at which the server may expire the session.
    expires_at: Nanos,
}

/// What the sessions of a pool have received since they were opened.
#[derive(Default)]
pub struct Replies {
    /// Latency of the repeated requests that succeeded.
    pub latency: Times,
    /// Error replies to repeated requests, by code.
    pub errors: BTreeMap<i32, u64>,
    pub connections_lost: u64,
    /// Result of the last [`Step::Stat`]; 0 for a missing znode.
    pub children: u32,
    /// Zxid of the last reply.
    pub zxid: i64,
    last_reply_at: Nanos,
    /// Message for the first failed request, not counting repeated ones.
    rejected: Option<String>,
}

impl SessionHandler for Client {
    type Observations = Replies;

    fn send_requests(&mut self, connection: &mut Connection, now: Nanos, _: &mut Replies) {
        while self.in_flight.len() < self.depth {
            let next_copy =
                || self.repeated.as_ref().filter(|request| now < request.until).map(|request| request.step.clone());
            let Some(step) = self.queue.pop_front().or_else(next_copy) else { break };
            if matches!(step, Step::List { .. }) {
                connection.truncate_replies(LISTING_PREFIX_BYTES);
            }
            let (out, xid) = connection.request_buffer();
            step.encode(out, xid);
            // The kind is not used: `in_flight` identifies the request.
            connection.mark_sent(InFlight { intended: now, sent: now, tag: 0, kind: OpKind::Multi });
            self.in_flight.push_back(step);
            self.expires_at = now + connection.timeout();
        }
    }

    fn on_received(&mut self, event: ConnectionEvent<'_>, now: Nanos, replies: &mut Replies) -> CheckResult {
        let ConnectionEvent::Reply { op, zxid, err, body } = event else { return Ok(()) };
        let step = self.in_flight.pop_front().expect("the connection has the same requests in flight");
        replies.zxid = zxid;
        replies.last_reply_at = now;
        match step.error_code(err, body)? {
            0 => {}
            code if self.repeated.is_some() => {
                *replies.errors.entry(code).or_default() += 1;
                return Ok(());
            }
            code => {
                replies.rejected.get_or_insert_with(|| format!("cannot {}: {}", step.description(), error_name(code)));
                return Ok(());
            }
        }
        match step {
            Step::Stat(_) if err == NO_NODE => replies.children = 0,
            Step::Stat(_) => match Response::decode(OpCode::Exists, body) {
                Ok(Response::Stat(stat)) => replies.children = stat.num_children as u32,
                _ => return Err("malformed reply to exists".into()),
            },
            // Both replies begin with the number of znodes, as a 32-bit integer.
            Step::Count { path, expected } | Step::List { path, expected } => {
                let found = body
                    .first_chunk()
                    .copied()
                    .map(u32::from_be_bytes)
                    .ok_or_else(|| format!("truncated reply for {path}"))?;
                if found != expected {
                    return Err(format!("it reports {found} znodes under {path}, but {expected} were created"));
                }
            }
            _ => {}
        }
        if let Some(request) = &mut self.repeated {
            request.succeeded += 1;
            replies.latency.record(now - op.sent);
        }
        Ok(())
    }

    fn on_lost(&mut self, _: &Connection, _: &Failure, _: Nanos, replies: &mut Replies) {
        replies.connections_lost += 1;
        if self.repeated.is_none() {
            // The requests that were in flight are sent again, ahead of the queued ones.
            self.in_flight.append(&mut self.queue);
            std::mem::swap(&mut self.in_flight, &mut self.queue);
        }
        self.in_flight.clear();
    }
}

/// Sessions on the calling thread. Dropping this closes them.
///
/// A method that fails may leave requests in flight, so the sessions must not be used after an error.
pub struct Clients<'a> {
    target: Target<'a>,
    pool: SessionPool<Client>,
}

impl<'a> Clients<'a> {
    pub fn open(target: Target<'a>, server: usize, count: usize, session_timeout: Duration) -> Result<Clients<'a>> {
        let pool = target.open_sessions(server, (0..count).map(|_| Client::default()), session_timeout)?;
        Ok(Clients { target, pool })
    }

    pub fn replies(&self) -> &Replies {
        &self.pool.observations
    }

    /// Sends the requests that `steps` returns for each session, and waits until all have succeeded.
    pub fn run(&mut self, depth: usize, steps: impl Fn(usize) -> Vec<Step>) -> Result<()> {
        for (number, client) in self.pool.clients.iter_mut().enumerate() {
            client.handler.depth = depth;
            client.handler.queue = steps(number).into();
        }
        self.drain()
    }

    /// Keeps `depth` copies of a request in flight on each session until `until`, then waits for the replies. Returns
    /// the number of successful requests of each session.
    pub fn repeat(&mut self, step: &Step, depth: usize, until: Nanos) -> Result<Vec<u64>> {
        for client in &mut self.pool.clients {
            client.handler.depth = depth;
            client.handler.repeated = Some(RepeatedRequest { step: step.clone(), until, succeeded: 0 });
        }
        let outcome = self.poll_until(until).and_then(|()| self.drain());
        let ended = self.pool.clients.iter_mut().filter_map(|client| client.handler.repeated.take());
        let succeeded: Vec<u64> = ended.map(|request| request.succeeded).collect();
        outcome.map(|()| succeeded)
    }

    fn poll_until(&mut self, until: Nanos) -> Result<()> {
        while self.pool.now() < until {
            self.poll(POLL_INTERVAL)?;
        }
        Ok(())
    }

    /// Waits for all replies. Fails if a request that is not repeated is rejected, on an interrupt, or if no session
    /// gets a reply for `--timeout`: every reply restarts it.
    fn drain(&mut self) -> Result<()> {
        let (started_at, timeout) = (self.pool.now(), self.target.args.timeout);
        while !self.pool.all(|client| client.handler.queue.is_empty() && client.handler.in_flight.is_empty()) {
            self.poll(POLL_INTERVAL)?;
            if let Some(rejected) = self.pool.observations.rejected.take() {
                bail!(rejected);
            }
            if self.pool.now() > self.replies().last_reply_at.max(started_at) + nanos(timeout) {
                bail!("no reply for {} (--timeout)", humantime::format_duration(timeout));
            }
        }
        Ok(())
    }

    /// Sends due requests and handles replies, waiting for at most `timeout`.
    pub fn poll(&mut self, timeout: Nanos) -> Result<()> {
        check_interrupt(self.target.stop)?;
        Ok(self.pool.run_once(self.pool.now() + timeout)?)
    }

    /// Sends the close requests of all sessions, without waiting for replies.
    pub fn close_sessions(&mut self) -> Result<()> {
        let sent = self.pool.clients.iter_mut().map(ReconnectingSession::close_session).filter(|sent| *sent).count();
        if sent < self.pool.clients.len() {
            bail!("only {sent} of {} sessions were connected and could be closed", self.pool.clients.len());
        }
        Ok(())
    }

    /// Closes the sockets but not the sessions, as a crash of the clients does. Returns the time at which the timeout
    /// of the last session ends, counted from its last request. Pings are ignored, so this is a lower bound.
    pub fn disconnect(&mut self) -> Nanos {
        self.pool.clients.drain(..).map(|client| client.handler.expires_at).max().unwrap_or(0)
    }
}

impl Drop for Clients<'_> {
    fn drop(&mut self) {
        // A session that cannot be closed expires.
        let _ = self.pool.close(CLOSE_TIMEOUT);
    }
}
