//! Sessions that generate the heavy loads, and that create, check and remove their znodes.

use super::args::NeighboursArgs;
use crate::arguments::server_list;
use crate::measurement::error_codes::{NO_NODE, NODE_EXISTS, NOT_EMPTY, error_name};
use crate::measurement::setup::check_interrupt;
use anyhow::{Result, bail};
use loadgen_driver::engine::pool::{ReconnectingSession, SessionHandler, SessionPool};
use loadgen_driver::engine::{
    CheckResult, Clock, ConnectOptions, Connection, ConnectionEvent, Failure, InFlight, MAX_HANDSHAKES, Nanos, OpKind,
    SECOND, Stop, nanos,
};
use loadgen_driver::random::Random;
use loadgen_driver::times::Times;
use loadgen_driver::workload::create;
use ringkeeper_protocol::jute::{
    Create, List, MultiOp, MultiResult, OPEN_ACL, OpCode, Request, Response, SetData, append_request,
};
use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

/// Longest wait for events, and the interval at which the number of ephemeral znodes is read.
pub const POLL_INTERVAL: Nanos = SECOND / 100;
/// Consecutive failed attempts after which a session cannot be opened: about a second, longer than most elections.
const MAX_CONNECT_ATTEMPTS: usize = 50;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Time that the server has to confirm the close of sessions that are no longer needed.
pub const CLOSE_TIMEOUT: Nanos = 2 * SECOND;
/// Bytes of a listing that are kept: enough for the number of children. Copying the names would cost as much CPU time
/// as the server needs to send them.
const LISTING_PREFIX_BYTES: usize = 128;

/// The ensemble, and what all its clients have in common.
#[derive(Clone, Copy)]
pub struct Target<'a> {
    pub args: &'a NeighboursArgs,
    pub clock: Clock,
    pub stop: &'a Stop,
}

impl Target<'_> {
    /// Opens a session for each handler at the server with the index `server`. Afterwards the sessions may move to
    /// others.
    pub fn open<T: SessionHandler<Observations: Default>>(
        &self,
        server: usize,
        handlers: impl Iterator<Item = T>,
        timeout: Duration,
    ) -> Result<SessionPool<T>> {
        let sessions =
            handlers.zip(0..).map(|(handler, n)| ReconnectingSession::new(handler, server, Random::stream(1, n)));
        let servers = &self.args.servers;
        let connect_options =
            ConnectOptions::new(server_list::addresses(servers), servers.security(), timeout, CONNECT_TIMEOUT);
        let mut pool = SessionPool::new(connect_options, sessions, T::Observations::default(), self.clock)?;
        pool.max_handshakes = MAX_HANDSHAKES;
        if let Err(error) = pool.connect_all(nanos(self.args.timeout), MAX_CONNECT_ATTEMPTS, self.stop, |_| {}) {
            // The first error is the one to report.
            let _ = pool.close(CLOSE_TIMEOUT);
            return Err(error.into());
        }
        pool.clients.iter_mut().for_each(ReconnectingSession::unpin);
        Ok(pool)
    }
}

/// A request. Each can be sent again after a lost connection.
#[derive(Clone, Debug)]
pub enum Step {
    Create(Rc<str>),
    /// Deletes a znode unless it has children.
    Delete(Rc<str>),
    /// Creates the children with these numbers in one multi.
    CreateChildren {
        parent: Rc<str>,
        numbers: Range<u32>,
        ephemeral: bool,
    },
    /// Deletes the children with these numbers in one multi, if all of them exist.
    DeleteChildren {
        parent: Rc<str>,
        numbers: Range<u32>,
    },
    /// Reads the number of children into [`Replies::children`].
    Stat(Rc<str>),
    /// getAllChildrenNumber, and the expected result.
    Count(Rc<str>, u32),
    /// getChildren, and the expected number.
    List(Rc<str>, u32),
    /// setData with the value.
    Write(Rc<str>, &'static [u8]),
}

impl Step {
    fn append(&self, out: &mut Vec<u8>, xid: i32) {
        let child = |parent: &str, number: u32| Cow::Owned(format!("{parent}/instance-{number:012}"));
        let ops: Vec<MultiOp<'_>>;
        let request = match self {
            Step::Create(path) => create(Cow::Borrowed(path), &[]),
            Step::Delete(path) => Request::Delete { path: Cow::Borrowed(path), version: -1 },
            Step::CreateChildren { parent, numbers, ephemeral } => {
                let op = OpCode::Create;
                let acl = Some(OPEN_ACL);
                let flags = i32::from(*ephemeral);
                let create = |n| Create { op, path: Some(child(parent, n)), data: Some(&[]), acl, flags, ttl: None };
                ops = numbers.clone().map(create).map(MultiOp::Create).collect();
                Request::Multi(List::new(&ops))
            }
            Step::DeleteChildren { parent, numbers } => {
                ops = numbers.clone().map(|n| MultiOp::Delete { path: child(parent, n), version: -1 }).collect();
                Request::Multi(List::new(&ops))
            }
            Step::Stat(path) => Request::Exists { path: Cow::Borrowed(path), watch: false },
            Step::Count(path, _) => Request::GetAllChildrenNumber { path: Cow::Borrowed(path) },
            Step::List(path, _) => Request::GetChildren { path: Cow::Borrowed(path), watch: false },
            Step::Write(path, data) => {
                Request::SetData(SetData { path: Cow::Borrowed(path), data: Some(data), version: -1 })
            }
        };
        append_request(out, xid, &request);
    }

    /// Returns the error code of a reply; 0 also if the error means that there was nothing to do.
    fn error(&self, err: i32, body: &[u8]) -> Result<i32, String> {
        let is_multi = matches!(self, Step::CreateChildren { .. } | Step::DeleteChildren { .. });
        let err = if is_multi && err == 0 { multi_error(body)? } else { err };
        Ok(match (self, err) {
            (Step::Create(_) | Step::CreateChildren { .. }, NODE_EXISTS) => 0,
            (Step::Delete(_) | Step::DeleteChildren { .. } | Step::Stat(_), NO_NODE) => 0,
            (Step::Delete(_), NOT_EMPTY) => 0,
            _ => err,
        })
    }

    fn description(&self) -> String {
        match self {
            Step::Create(path) => format!("create {path}"),
            Step::Delete(path) => format!("delete {path}"),
            Step::CreateChildren { parent, .. } => format!("create znodes under {parent}"),
            Step::DeleteChildren { parent, .. } => format!("delete znodes under {parent}"),
            Step::Stat(path) | Step::Count(path, _) | Step::List(path, _) => format!("read {path}"),
            Step::Write(path, _) => format!("write {path}"),
        }
    }
}

/// Returns the code of the operation that failed a multi, or 0. The operations before it have the code 0.
fn multi_error(body: &[u8]) -> Result<i32, String> {
    let Ok(Response::Multi(results)) = Response::decode(OpCode::Multi, body) else {
        return Err("malformed reply to a multi".into());
    };
    let code = |result| if let MultiResult::Error(code) = result { code } else { 0 };
    Ok(results.iter().map(code).find(|code| *code != 0).unwrap_or(0))
}

#[derive(Default)]
struct Client {
    /// Maximum number of requests in flight.
    depth: usize,
    queue: VecDeque<Step>,
    in_flight: VecDeque<Step>,
    /// Request that keeps the pipeline full, and the time at which it stops.
    repeat: Option<(Step, Nanos)>,
    /// Repeated requests that succeeded.
    completed: u64,
    /// Earliest time at which the server may expire the session.
    expires_at: Nanos,
}

/// What the sessions of a pool have received.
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
            let repeated = || self.repeat.as_ref().filter(|(_, until)| now < *until).map(|(step, _)| step.clone());
            let Some(step) = self.queue.pop_front().or_else(repeated) else { break };
            if matches!(step, Step::List(..)) {
                connection.truncate_replies(LISTING_PREFIX_BYTES);
            }
            let (out, xid) = connection.request_buffer();
            step.append(out, xid);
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
        match step.error(err, body)? {
            0 => {}
            code if self.repeat.is_some() => {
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
            // Both replies begin with the number.
            Step::Count(path, expected) | Step::List(path, expected) => {
                let found = body.first_chunk().map_or(0, |number| u32::from_be_bytes(*number));
                if found != expected {
                    return Err(format!("it reports {found} znodes under {path}, but {expected} were created"));
                }
            }
            _ => {}
        }
        if self.repeat.is_some() {
            self.completed += 1;
            replies.latency.record(now - op.sent);
        }
        Ok(())
    }

    fn on_lost(&mut self, _: &Connection, _: &Failure, _: Nanos, replies: &mut Replies) {
        replies.connections_lost += 1;
        if self.repeat.is_none() {
            // The requests that were in flight are sent again, ahead of the queued ones.
            self.in_flight.append(&mut self.queue);
            std::mem::swap(&mut self.in_flight, &mut self.queue);
        }
        self.in_flight.clear();
    }
}

/// Sessions on the calling thread. Dropping this closes them.
pub struct Clients<'a> {
    target: Target<'a>,
    pool: SessionPool<Client>,
}

impl<'a> Clients<'a> {
    pub fn open(target: Target<'a>, server: usize, count: usize, timeout: Duration) -> Result<Clients<'a>> {
        let pool = target.open(server, (0..count).map(|_| Client::default()), timeout)?;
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
            client.handler.repeat = Some((step.clone(), until));
        }
        while self.pool.now() < until {
            self.poll(POLL_INTERVAL)?;
        }
        self.drain()?;
        Ok(self.pool.clients.iter().map(|client| client.handler.completed).collect())
    }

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
    /// of the last session ends.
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
