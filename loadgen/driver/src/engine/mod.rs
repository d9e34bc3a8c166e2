//! Event loop that drives many sessions from one thread.
//!
//! One pass: wait for events; read all replies of a readable socket, refill its pipeline, write once. In an open loop the
//! schedule ([`Pacer`]) decides when a request is sent, a kernel timer wakes the loop for it, and latency counts from the
//! scheduled time. The [`Job`] makes the requests and checks the replies.

mod connection;
mod drive;
mod reconnect;
mod reconnect_policy;
mod stream;

pub use crate::op_kind::OpKind;
pub use connection::{ConnectOptions, Connection, ConnectionEvent, Identity, InFlight, State};
pub use drive::{Arrival, Clock, Drive, Length, Nanos, Pacer, SECOND, Timer, millis, nanos};
pub use reconnect_policy::{ReconnectPolicy, Reconnector};

use crate::keyspace::Random;
use crate::recorder::Recorder;
use drive::Gate;
use mio::event::Event;
use mio::{Events, Poll, Token};
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use thiserror::Error;

/// Maximum of concurrent handshakes: below the smallest usual listen backlog (ZooKeeper's 50).
pub const HANDSHAKES: usize = 32;
const EVENTS: usize = 1024;
const SCRATCH: usize = 256 << 10;
/// Longest sleep, and so the longest delay of an interrupt.
const MAX_SLEEP: Duration = Duration::from_millis(100);
/// Time between two checks of a session for pings and silence.
const CHECK_INTERVAL: Nanos = SECOND / 4;
/// Minimum of sessions that are checked together: many sessions are not to be pinged at the same instant.
const MIN_CHECK_BATCH: usize = 20;
/// Maximum of parts into which [`CHECK_INTERVAL`] is divided.
const MAX_CHECK_BATCHES: usize = 50;
const CLOSE_TIMEOUT: Nanos = 2 * SECOND;
const TIMER: Token = Token(usize::MAX);

pub type Result<T> = std::result::Result<T, Failure>;

/// Result of a check by the job: an error is a protocol violation.
pub type CheckResult = std::result::Result<(), String>;

/// Answer of a job that was asked for its next request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Next {
    /// A request of this kind was appended; the number comes back with the reply.
    Request(OpKind, u32),
    /// No request: this connection has none until it gets a reply.
    NotNow,
    /// No request: the job is done, on all connections.
    NoMore,
}

pub trait Job {
    /// Appends the next request of connection `conn` to `out` with the given xid, if there is one.
    fn next(&mut self, conn: usize, out: &mut Vec<u8>, xid: i32) -> Next;

    /// Checks a reply. An error is a protocol violation and ends the load; an error code is not one.
    fn check_reply(&mut self, kind: OpKind, tag: u32, err: i32, body: &[u8]) -> CheckResult;

    /// Checks the event of a watch.
    fn check_event(&mut self) -> CheckResult {
        Err("received an event for a watch that was not set".into())
    }
}

/// A job without requests that accepts all replies: sessions are only kept alive, or closed.
struct IdleJob;

impl Job for IdleJob {
    fn next(&mut self, _: usize, _: &mut Vec<u8>, _: i32) -> Next {
        Next::NoMore
    }

    fn check_reply(&mut self, _: OpKind, _: u32, _: i32, _: &[u8]) -> CheckResult {
        Ok(())
    }

    fn check_event(&mut self) -> CheckResult {
        Ok(())
    }
}

#[derive(Clone, Debug)]
pub struct Options {
    /// Operations in flight per connection, at most.
    pub depth: usize,
    /// Servers, limits and TLS. With fewer than two servers, a lost connection ends the load.
    pub connect_options: ConnectOptions,
}

/// Flag that ends a load early.
#[derive(Clone, Debug, Default)]
pub struct Stop(pub Arc<AtomicBool>);

impl Stop {
    pub fn now(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    pub fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// Sessions of one thread and their event loop.
#[derive(Debug)]
pub struct Engine {
    poll: Poll,
    events: Events,
    timer: Timer,
    clock: Clock,
    options: Options,
    stop: Stop,
    connections: Vec<Connection>,
    scratch: Vec<u8>,
    tally: Tally,
    next_check: Nanos,
    /// Session at which the next check begins.
    check_from: usize,
    /// All sessions have been established.
    is_open: bool,
    /// Sessions that lost their connection and have no other one yet, by their index among the connections.
    disconnected: BTreeMap<usize, Reconnector>,
    random: Random,
}

/// Counts of an engine's sessions and operations since it was made.
#[derive(Clone, Copy, Debug, Default)]
struct Tally {
    established: usize,
    /// Operations that are no longer in flight: answered, or lost with their connection.
    settled: u64,
    /// Part of them that was lost with a connection whose session continued.
    lost: u64,
    /// Sessions that continued over another connection.
    reconnected: u64,
}

impl Engine {
    /// Establishes a session with each of `servers`, which may contain a server several times. `progress` is called for every
    /// session. An interrupt leaves the remaining sessions out.
    pub fn open(
        servers: &[SocketAddr],
        options: Options,
        clock: Clock,
        stop: Stop,
        mut progress: impl FnMut(usize),
    ) -> Result<Engine> {
        let local = |what| move |cause| Failure::Local { what, cause };
        let poll = Poll::new().map_err(local("epoll"))?;
        let timer = Timer::new(poll.registry(), TIMER).map_err(local("timer"))?;
        let mut engine = Engine {
            poll,
            events: Events::with_capacity(EVENTS),
            timer,
            clock,
            options,
            stop,
            connections: Vec::with_capacity(servers.len()),
            scratch: vec![0; SCRATCH],
            tally: Tally::default(),
            next_check: 0,
            check_from: 0,
            is_open: false,
            disconnected: BTreeMap::new(),
            random: Random::new(u64::from(std::process::id())),
        };
        let mut reported = 0;
        while engine.tally.established < servers.len() && !engine.stop.is_set() {
            engine.begin_handshakes(servers)?;
            engine.poll_once(MAX_SLEEP, &mut IdleJob, &mut None, None)?;
            engine.check_sessions()?;
            progress(engine.tally.established - reported);
            reported = engine.tally.established;
        }
        engine.is_open = true;
        Ok(engine)
    }

    fn begin_handshakes(&mut self, servers: &[SocketAddr]) -> Result<()> {
        while self.connections.len() < servers.len() && self.connections.len() - self.tally.established < HANDSHAKES {
            let server = servers[self.connections.len()];
            let token = Token(self.connections.len());
            let (at, now) = ((self.poll.registry(), token), self.clock.now());
            self.connections.push(Connection::begin(
                server,
                &self.options.connect_options,
                Identity::default(),
                at,
                now,
            )?);
        }
        Ok(())
    }

    /// Waits for events and handles them. A `gate` refills the pipeline of each connection after its replies were read, before
    /// its output is written.
    fn poll_once(
        &mut self,
        timeout: Duration,
        job: &mut dyn Job,
        recorder: &mut Option<&mut Recorder>,
        mut gate: Option<&mut Gate>,
    ) -> Result<()> {
        match self.poll.poll(&mut self.events, Some(timeout)) {
            Err(e) if e.kind() == io::ErrorKind::Interrupted => return Ok(()),
            other => other.map_err(|cause| Failure::Local { what: "epoll", cause })?,
        }
        // Events are taken out of `self` meanwhile, because handling them changes the connections.
        let events = std::mem::replace(&mut self.events, Events::with_capacity(0));
        let mut served = events.iter().filter(|event| event.token() != TIMER);
        let result = served.try_for_each(|event| self.serve(event, job, recorder, &mut gate));
        self.events = events;
        result
    }

    fn serve(
        &mut self,
        event: &Event,
        job: &mut dyn Job,
        recorder: &mut Option<&mut Recorder>,
        gate: &mut Option<&mut Gate>,
    ) -> Result<()> {
        let index = event.token().0;
        let (connection, tally, disconnected) = (&mut self.connections[index], &mut self.tally, &mut self.disconnected);
        if connection.state == State::Closed {
            return Ok(());
        }
        let ended = event.is_read_closed();
        let handled = connection.handle_io(&mut self.scratch, self.clock, ended, |connection, arrived, now| {
            if let Some(arrived) = arrived {
                if matches!(arrived, ConnectionEvent::Session) && disconnected.remove(&index).is_some() {
                    tally.reconnected += 1;
                    return Ok(());
                }
                return settle(connection, arrived, now, tally, job, recorder);
            }
            if let Some(gate) = gate
                && connection.state == State::Ready
            {
                gate.fill(connection, index, now, job);
            }
            Ok(())
        });
        handled.or_else(|failure| self.lose(index, failure))
    }

    /// Pings idle sessions, and detects silent servers.
    fn check_sessions(&mut self) -> Result<()> {
        if !self.disconnected.is_empty() {
            self.reconnect()?;
        }
        let now = self.clock.now();
        if now < self.next_check {
            return Ok(());
        }
        let count = self.connections.len();
        let slices = (count / MIN_CHECK_BATCH).clamp(1, MAX_CHECK_BATCHES);
        self.next_check = now + CHECK_INTERVAL.min(self.options.connect_options.session_timeout / 8) / slices as Nanos;
        let all_read = self.events.iter().count() < EVENTS;
        let from = if self.check_from < count { self.check_from } else { 0 };
        let to = (from + count.div_ceil(slices)).min(count);
        self.check_from = to;
        for index in from..to {
            let connect_timeout = self.options.connect_options.connect_timeout;
            if let Err(failure) = self.connections[index].check_liveness(now, connect_timeout, all_read) {
                self.lose(index, failure)?;
            }
        }
        Ok(())
    }

    /// Closes all sessions. Servers have two seconds to answer.
    pub fn close(mut self) {
        for connection in &mut self.connections {
            if connection.state == State::Ready && connection.close_session().is_err() {
                connection.state = State::Closed;
            }
        }
        let deadline = self.clock.now() + CLOSE_TIMEOUT;
        while self.connections.iter().any(|c| c.state == State::Closing) && self.clock.now() < deadline {
            // Errors of a session that is being closed do not matter.
            let _ = self.poll_once(MAX_SLEEP, &mut IdleJob, &mut None, None);
        }
    }
}

fn settle(
    connection: &mut Connection,
    arrived: ConnectionEvent<'_>,
    now: Nanos,
    tally: &mut Tally,
    job: &mut dyn Job,
    recorder: &mut Option<&mut Recorder>,
) -> Result<()> {
    match arrived {
        ConnectionEvent::Session => tally.established += 1,
        ConnectionEvent::Reply { op, err, body, .. } => {
            tally.settled += 1;
            job.check_reply(op.kind, op.tag, err, body).map_err(|what| connection.protocol_violation(what))?;
            if let Some(recorder) = recorder {
                recorder.record(op.kind, op.intended, op.sent, now, err);
            }
        }
        ConnectionEvent::Pong { sent } => {
            if let Some(recorder) = recorder {
                recorder.record(OpKind::Ping, sent, sent, now, 0);
            }
        }
        ConnectionEvent::Event { .. } => {
            job.check_event().map_err(|what| connection.protocol_violation(what))?;
            if let Some(recorder) = recorder {
                recorder.noticed();
            }
        }
        ConnectionEvent::SessionClosed { .. } => connection.state = State::Closed,
    }
    Ok(())
}

// Reasons why a measurement cannot begin or continue.

/// Failure that ends a connection, and with it (unless losses are tolerated) the measurement.
#[derive(Debug, Error)]
pub enum Failure {
    #[error("cannot connect to {server}: {cause}{}", connect_hint(.cause))]
    Connect { server: String, cause: io::Error },
    #[error(
        "{server} did not establish a session within {seconds} s: check that the server is running and serving clients"
    )]
    ConnectTimeout { server: String, seconds: u64 },
    #[error(
        "{server} closed the connection before a session was established ({established} established so far): it \
         may not be serving yet, limit connections per address (maxClientCnxns is 60 unless set; 0 removes the \
         limit), require TLS (--tls-ca), or not accept TLS"
    )]
    Rejected { server: String, established: usize },
    #[error("{server} reports that session 0x{session:x} has expired")]
    SessionExpired { server: String, session: i64 },
    #[error("lost the connection to {server} with {in_flight} operations in flight: {cause}")]
    Lost { server: String, in_flight: usize, cause: String },
    /// No data for two thirds of the session timeout, not even a reply to a ping.
    #[error(
        "{server} has not responded for {millis} ms with {in_flight} operations in flight: it is down, paused or \
         unreachable"
    )]
    Unresponsive { server: String, in_flight: usize, millis: u64 },
    #[error("{server} violated the protocol: {what}")]
    Protocol { server: String, what: String },
    /// The server skipped a reply. Client libraries drop the connection then; so do sessions that survive.
    #[error("{server} violated the protocol: received a reply to xid {got}, expected xid {due}")]
    Skipped { server: String, got: i32, due: i32 },
    #[error("{what}: {server} returned {code}")]
    ErrorReply { server: String, what: String, code: String },
    #[error("load generator {command:?}: {error}")]
    Generator { command: String, error: String, in_flight: usize },
    /// loadgen stopped waiting for the replies.
    #[error("connection closed by loadgen")]
    Abandoned,
    #[error("interrupted")]
    Interrupted,
    /// The machine that loadgen runs on lacks a resource.
    #[error("{what}: {cause}")]
    Local { what: &'static str, cause: io::Error },
}

impl Failure {
    /// Returns the name under which losses are counted.
    pub fn kind(&self) -> &'static str {
        match self {
            Failure::Connect { .. } => "connect",
            Failure::ConnectTimeout { .. } => "connect timeout",
            Failure::Rejected { .. } => "turned away",
            Failure::SessionExpired { .. } => "session expired",
            Failure::Lost { .. } => "connection lost",
            Failure::Unresponsive { .. } => "silent",
            Failure::Protocol { .. } => "protocol",
            Failure::Skipped { .. } => "answer left out",
            Failure::ErrorReply { .. } => "refused",
            Failure::Generator { .. } => "load generator",
            Failure::Abandoned => "given up",
            Failure::Interrupted => "interrupted",
            Failure::Local { .. } => "local",
        }
    }

    /// Returns the number of operations in flight at the failure: sent, with unknown outcome.
    pub fn in_flight(&self) -> usize {
        match self {
            Failure::Lost { in_flight, .. }
            | Failure::Unresponsive { in_flight, .. }
            | Failure::Generator { in_flight, .. } => *in_flight,
            _ => 0,
        }
    }
}

fn connect_hint(cause: &io::Error) -> &'static str {
    match cause.raw_os_error() {
        Some(libc::ECONNREFUSED) => " (nothing is listening on that port)",
        Some(libc::EADDRNOTAVAIL) => {
            " (out of local ports: widen net.ipv4.ip_local_port_range or list several addresses of the server)"
        }
        Some(libc::EMFILE) => " (out of file descriptors: raise `ulimit -n`)",
        _ => "",
    }
}
