//! The event loop of all sessions. As in client libraries, a session survives its server: a lost connection is replaced
//! by one to another server.
//!
//! A [`ReconnectingSession`] is such a session; its [`SessionHandler`] makes the requests and handles the replies. A
//! [`SessionPool`] has all sessions of a thread. A reconnect policy decides where and when they reconnect.

pub use super::session::{ReconnectingSession, SessionHandler};

use super::{
    CheckResult, Clock, ConnectOptions, Connection, ConnectionEvent, Failure, Nanos, Result, SECOND, State, Stop, Timer,
};
use mio::{Events, Poll, Token};
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

/// Longest sleep, and so the longest delay of an interrupt.
const MAX_SLEEP: Duration = Duration::from_millis(50);
/// Longest time between two checks of a condition that a caller waits for.
const CONDITION_POLL_INTERVAL: Nanos = SECOND / 100;
/// All other tokens are indices of sessions.
const TIMER: Token = Token(usize::MAX);
const MAX_EVENTS: usize = 1024;
const READ_BUFFER_BYTES: usize = 256 << 10;

/// A frame from the server; `None` follows the replies of each read, before the output is written.
pub(super) type Incoming<'a> = Option<ConnectionEvent<'a>>;

/// Sessions in the event loop of one thread.
pub struct SessionPool<T: SessionHandler> {
    poll: Poll,
    events: Events,
    timer: Timer,
    read_buffer: Vec<u8>,
    clock: Clock,
    /// Sessions that have been established at least once.
    pub(super) established: usize,
    /// True once a closed handshake has been scheduled again.
    pub(super) repeats_handshakes: bool,
    /// Time at which each server granted its first session.
    serving_since: BTreeMap<usize, Nanos>,
    pub connect_options: ConnectOptions,
    pub clients: Vec<ReconnectingSession<T>>,
    /// What the handlers of all sessions have recorded.
    pub observations: T::Observations,
    /// Maximum number of concurrent handshakes.
    pub max_handshakes: usize,
    /// If false, the loss of a session's connection is an error that ends the pool's work.
    pub reconnects: bool,
}

impl<T: SessionHandler> SessionPool<T> {
    /// Makes a pool. The sessions connect during the following passes.
    pub fn new(
        connect_options: ConnectOptions,
        clients: impl IntoIterator<Item = ReconnectingSession<T>>,
        observations: T::Observations,
        clock: Clock,
    ) -> Result<SessionPool<T>> {
        let local = |resource| move |cause| Failure::Local { resource, cause };
        let poll = Poll::new().map_err(local("epoll"))?;
        let timer = Timer::new(poll.registry(), TIMER).map_err(local("timer"))?;
        let events = Events::with_capacity(MAX_EVENTS);
        let read_buffer = vec![0; READ_BUFFER_BYTES];
        let clients = clients.into_iter().collect();
        Ok(SessionPool {
            poll,
            events,
            timer,
            read_buffer,
            clock,
            established: 0,
            repeats_handshakes: false,
            serving_since: BTreeMap::new(),
            connect_options,
            clients,
            observations,
            max_handshakes: usize::MAX,
            reconnects: true,
        })
    }

    pub fn now(&self) -> Nanos {
        self.clock.now()
    }

    pub fn all(&self, predicate: impl Fn(&ReconnectingSession<T>) -> bool) -> bool {
        self.clients.iter().all(predicate)
    }

    /// Runs one pass: does all due work, waits for events until `until` at the latest, and handles them. It visits
    /// every session, which suits a pool that is idle most of the time.
    pub fn run_once(&mut self, until: Nanos) -> Result<()> {
        let now = self.now();
        for index in 0..self.clients.len() {
            let ReconnectingSession { handler, connection, .. } = &mut self.clients[index];
            if let Some(connection) = connection.as_mut().filter(|connection| connection.state == State::Ready) {
                handler.send_requests(connection, now, &mut self.observations);
                self.flush(index)?;
            }
            self.check_liveness(index, now, true)?;
        }
        let next_attempt_at = self.connect_due(now)?;
        self.wait(self.now(), until.min(next_attempt_at))?;
        self.process_events(|_, handler, _, incoming, now, observations| {
            incoming.map_or(Ok(()), |incoming| handler.on_received(incoming, now, observations))
        })
    }

    /// Connects the sessions whose attempt is due. Returns the time of the next attempt, or `Nanos::MAX` if there is
    /// none. Sessions that are held back by `max_handshakes` do not count.
    pub(super) fn connect_due(&mut self, now: Nanos) -> Result<Nanos> {
        let mut connecting =
            self.clients.iter().filter(|client| client.is_in_state(&[State::Connecting, State::Handshaking])).count();
        let mut next_attempt_at = Nanos::MAX;
        for index in 0..self.clients.len() {
            let client = &self.clients[index];
            if client.connection.is_some() || connecting >= self.max_handshakes {
                continue;
            }
            if client.reconnector.next_attempt_at() <= now {
                connecting += 1;
                self.connect(index, now)?;
            }
            if let ReconnectingSession { connection: None, reconnector, .. } = &self.clients[index] {
                next_attempt_at = next_attempt_at.min(reconnector.next_attempt_at());
            }
        }
        Ok(next_attempt_at)
    }

    pub(super) fn connect(&mut self, index: usize, now: Nanos) -> Result<()> {
        let client = &mut self.clients[index];
        match client.reconnector.connect(&self.connect_options, self.poll.registry(), Token(index), now) {
            Ok(connection) => client.connection = Some(connection),
            Err(failure) => self.schedule_retry(index, failure, now)?,
        }
        Ok(())
    }

    /// Writes the requests of a session.
    pub(super) fn flush(&mut self, index: usize) -> Result<()> {
        let Some(connection) = self.clients[index].ready_connection() else { return Ok(()) };
        let sent = connection.flush().map_err(|cause| connection.disconnect_failure(Some(cause)));
        sent.or_else(|failure| self.drop_connection(index, failure))
    }

    /// See [`Connection::check_liveness`].
    pub(super) fn check_liveness(&mut self, index: usize, now: Nanos, all_read: bool) -> Result<()> {
        let Some(connection) = &mut self.clients[index].connection else { return Ok(()) };
        let checked = connection.check_liveness(now, self.connect_options.connect_timeout, all_read);
        checked.or_else(|failure| self.drop_connection(index, failure))
    }

    /// Waits for events, until `deadline` at the latest.
    pub(super) fn wait(&mut self, now: Nanos, deadline: Nanos) -> Result<()> {
        let remaining = Duration::from_nanos(deadline.saturating_sub(now));
        // Far deadlines are left to a later pass: setting the timer costs a system call.
        if !remaining.is_zero() && remaining < MAX_SLEEP {
            self.timer.set(now, deadline).map_err(|cause| Failure::Local { resource: "timer", cause })?;
        }
        match self.poll.poll(&mut self.events, Some(if remaining.is_zero() { remaining } else { MAX_SLEEP })) {
            Err(e) if e.kind() == io::ErrorKind::Interrupted => Ok(()),
            other => other.map_err(|cause| Failure::Local { resource: "epoll", cause }),
        }
    }

    /// Returns false if the last wait filled the event buffer, so that more events may be pending.
    pub(super) fn has_all_events(&self) -> bool {
        self.events.iter().count() < MAX_EVENTS
    }

    /// Reads the sockets that the last wait reported. `visit` is called with the session's index for every frame
    /// after the handshake, and with `None` after each read. The end of a handshake goes to the handler's
    /// `on_established`.
    pub(super) fn process_events(
        &mut self,
        mut visit: impl FnMut(usize, &mut T, &mut Connection, Incoming<'_>, Nanos, &mut T::Observations) -> CheckResult,
    ) -> Result<()> {
        // Events are taken out of `self` meanwhile, because a failure changes the pool.
        let events = std::mem::replace(&mut self.events, Events::with_capacity(0));
        let result = events.iter().filter(|event| event.token() != TIMER).try_for_each(|event| {
            let Token(index) = event.token();
            let is_read_closed = event.is_read_closed();
            let ReconnectingSession { handler, connection, reconnector, .. } = &mut self.clients[index];
            let Some(connection) = connection else { return Ok(()) };
            let handled =
                connection.handle_io(&mut self.read_buffer, self.clock, is_read_closed, |connection, incoming, now| {
                    match incoming {
                        Some(ConnectionEvent::Session) => {
                            self.established += usize::from(reconnector.on_connected());
                            self.serving_since.entry(reconnector.server()).or_insert(now);
                            handler.on_established(connection, now, &mut self.observations);
                            return Ok(());
                        }
                        Some(ConnectionEvent::SessionClosed { .. }) => connection.state = State::Closed,
                        _ => {}
                    }
                    let received = visit(index, handler, connection, incoming, now, &mut self.observations);
                    received.map_err(|violation| connection.protocol_violation(violation))
                });
            handled.or_else(|failure| self.drop_connection(index, failure))
        });
        self.events = events;
        result
    }

    /// Drops a connection after its failure, and schedules a reconnect unless the session was being closed. Returns the
    /// failure if it is fatal. Operations in flight have an unknown outcome; those not sent yet continue to wait.
    fn drop_connection(&mut self, index: usize, failure: Failure) -> Result<()> {
        let now = self.clock.now();
        let client = &mut self.clients[index];
        let Some(connection) = client.connection.take() else { return Ok(()) };
        if matches!(connection.state, State::Ready | State::Closing) {
            client.handler.on_lost(&connection, &failure, now, &mut self.observations);
        }
        match connection.state {
            State::Closing | State::Closed => {
                client.reconnector.stop();
                return Ok(());
            }
            State::Ready if !self.reconnects => return Err(failure),
            State::Ready => client.reconnector.resume(connection.identity().clone()),
            State::Connecting | State::Handshaking => {}
        }
        if matches!(failure, Failure::SessionExpired { .. }) {
            client.handler.on_expired(now, &mut self.observations);
        }
        self.schedule_retry(index, failure, now)
    }

    /// Schedules the next attempt to connect. Returns the failure if it is fatal.
    fn schedule_retry(&mut self, index: usize, mut failure: Failure, now: Nanos) -> Result<()> {
        if let Failure::Rejected { established, .. } = &mut failure {
            *established = self.established;
        }
        let message = failure.to_string();
        let client = &mut self.clients[index];
        let serving_since = self.serving_since.get(&client.server()).copied();
        let is_repeated = matches!(failure, Failure::Rejected { .. })
            && client.reconnector.repeat_handshake(&self.connect_options, serving_since, now);
        self.repeats_handshakes |= is_repeated;
        if !is_repeated {
            client.reconnector.on_failure(failure, &self.connect_options, &mut client.random, now)?;
        }
        client.last_error = Some(message);
        // The first failure of an outage is the loss of the connection, not a failed attempt.
        client.failed_attempts += u64::from(client.reconnector.failures() > 1);
        Ok(())
    }

    /// Runs the pool until the condition holds for all sessions. Returns false if the deadline passed or an interrupt
    /// came.
    pub fn await_all(
        &mut self,
        deadline: Nanos,
        stop: &Stop,
        predicate: impl Fn(&ReconnectingSession<T>) -> bool,
    ) -> Result<bool> {
        while !self.all(&predicate) {
            let now = self.now();
            if now > deadline || stop.is_set() {
                return Ok(false);
            }
            self.run_once(now + CONDITION_POLL_INTERVAL)?;
        }
        Ok(true)
    }

    /// Runs the pool until all sessions are connected, and reports each increase of their number, except the last, to
    /// `progress`. It fails on an interrupt, on a failure that is not retried, after `timeout`, or when a session has
    /// failed `max_failures` times in a row.
    pub fn connect_all(
        &mut self,
        timeout: Nanos,
        max_failures: usize,
        stop: &Stop,
        mut progress: impl FnMut(usize),
    ) -> Result<()> {
        let deadline = self.now() + timeout;
        let total = self.clients.len();
        let mut reported = 0;
        while let Some(most_failed) = self
            .clients
            .iter()
            .filter(|client| !client.is_connected())
            .max_by_key(|client| client.consecutive_failures())
        {
            let connected = self.clients.iter().filter(|client| client.is_connected()).count();
            if stop.is_set() {
                return Err(Failure::Interrupted);
            } else if most_failed.consecutive_failures() >= max_failures || self.now() > deadline {
                let cause = most_failed.last_error().unwrap_or("no reply within the timeout");
                return Err(Failure::NotAllConnected { connected, total, cause: cause.into() });
            }
            progress(connected.saturating_sub(reported));
            reported = reported.max(connected);
            self.run_once(self.now() + CONDITION_POLL_INTERVAL)?;
        }
        Ok(())
    }

    /// Closes the connected sessions, and leaves the others to expire. The pool opens no more connections afterwards.
    /// It waits up to `timeout` for the responses.
    pub fn close(&mut self, timeout: Nanos) -> Result<()> {
        // Sessions without a connection do not connect again.
        self.max_handshakes = 0;
        for client in &mut self.clients {
            client.close_session();
        }
        let deadline = self.now() + timeout;
        let mut closed = Ok(());
        while self.clients.iter().any(ReconnectingSession::is_closing) && self.now() < deadline {
            closed = closed.and(self.run_once(deadline));
        }
        closed
    }
}
