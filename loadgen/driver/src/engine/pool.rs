//! The event loop of all sessions. As in client libraries, a session survives its server: a lost connection is replaced by one
//! to another server.
//!
//! A [`ReconnectingSession`] is such a session; its [`SessionHandler`] makes the requests and handles the replies. A
//! [`SessionPool`] has all sessions of a thread. A reconnect policy decides where and when they reconnect.

use super::{
    CheckResult, Clock, ConnectOptions, Connection, ConnectionEvent, Failure, Identity, Nanos, ReconnectPolicy,
    Reconnector, Result, SECOND, State, Stop, Timer,
};
use crate::keyspace::Random;
use mio::{Events, Poll, Token};
use std::io;
use std::time::Duration;

/// Behaviour of a session: makes its requests and handles their replies.
pub trait SessionHandler {
    /// Record that all sessions of a pool share.
    type Observations;

    fn send_requests(&mut self, _: &mut Connection, _: Nanos, _: &mut Self::Observations) {}

    /// Handles the beginning of a session, or its continuation on a new connection.
    fn established(&mut self, _: &Connection, _: Nanos, _: &mut Self::Observations) {}

    /// Handles a reply, an event, or the end of a session.
    fn received(&mut self, _: ConnectionEvent<'_>, _: Nanos, _: &mut Self::Observations) -> CheckResult;

    /// Handles the loss of a connection with a session. Operations in flight have an unknown outcome.
    fn lost(&mut self, _: &Connection, _: &Failure, _: Nanos, _: &mut Self::Observations) {}

    /// Handles the expiry of the session. The next one is new.
    fn expired(&mut self, _: Nanos, _: &mut Self::Observations) {}
}

#[derive(Debug)]
pub struct ReconnectingSession<T> {
    pub handler: T,
    home: usize,
    connection: Option<Connection>,
    reconnector: Reconnector,
    /// Failed attempts to connect. The loss of a connection does not count, nor does the first failure of a new session.
    pub failed_attempts: u64,
    random: Random,
    last_error: String,
}

impl<T: SessionHandler> ReconnectingSession<T> {
    /// Makes a session that is pinned to the server `home`. `random` selects among the others later.
    pub fn new(handler: T, home: usize, random: Random) -> ReconnectingSession<T> {
        let mut session = ReconnectingSession::with_policy(ReconnectPolicy::FAULT_TOLERANT, handler, home, random);
        session.reconnector.pin(Some(home));
        session
    }

    pub(super) fn with_policy(policy: ReconnectPolicy, handler: T, home: usize, random: Random) -> Self {
        let (reconnector, last_error) = (Reconnector::new(policy, home), String::new());
        ReconnectingSession { handler, home, connection: None, reconnector, failed_attempts: 0, random, last_error }
    }

    /// Returns the server to which the session is connected, or which it tries next.
    pub fn at(&self) -> usize {
        self.reconnector.server()
    }

    pub fn last_error(&self) -> &str {
        &self.last_error
    }

    /// Returns the number of failures since the session was connected, including the loss of that connection.
    pub fn attempts(&self) -> usize {
        self.reconnector.failures()
    }

    fn is(&self, states: &[State]) -> bool {
        self.connection.as_ref().is_some_and(|connection| states.contains(&connection.state))
    }

    pub fn is_connected(&self) -> bool {
        self.is(&[State::Ready])
    }

    /// Returns true while the close of the session awaits its answer.
    pub fn is_closing(&self) -> bool {
        self.is(&[State::Closing])
    }

    /// Returns true if the session was closed, or given up while it was being closed.
    pub fn is_over(&self) -> bool {
        self.is(&[State::Closed]) || self.connection.is_none() && self.reconnector.next_attempt() == Nanos::MAX
    }

    /// Returns the number of operations that await an answer.
    pub fn in_flight(&self) -> usize {
        self.connection.as_ref().map_or(0, |connection| connection.in_flight.len())
    }

    /// Moves the session to its own server, and pins it there until [`unpin`](Self::unpin). No operation may be in
    /// flight.
    pub fn pin_to_home(&mut self) {
        self.reconnector.pin(Some(self.home));
        if !(self.is_connected() && self.at() == self.home) {
            debug_assert_eq!(self.in_flight(), 0, "a client moves when it has all answers");
            if let Some(connection) = self.connection.take_if(|connection| connection.state == State::Ready) {
                self.reconnector.resume(connection.identity().clone());
            }
            self.connection = None;
            self.reconnector.restart_at(self.home);
        }
    }

    /// Lets the session move to another server when it loses its own.
    pub fn unpin(&mut self) {
        self.reconnector.pin(None);
    }

    /// Returns the connection, if it can take requests.
    pub(super) fn ready(&mut self) -> Option<&mut Connection> {
        self.connection.as_mut().filter(|connection| connection.state == State::Ready)
    }

    /// Gives up operations without an answer; their outcome stays unknown.
    pub fn abandon_in_flight(&mut self, now: Nanos, observations: &mut T::Observations) {
        if let Some(connection) = self.connection.take_if(|connection| !connection.in_flight.is_empty()) {
            self.reconnector.resume(connection.identity().clone());
            self.handler.lost(&connection, &Failure::Abandoned, now, observations);
        }
    }

    /// Asks the server to close the session. Returns false if the request could not be sent.
    pub fn close_session(&mut self) -> bool {
        // Without a connection the session ends when it expires.
        self.ready().is_some_and(|connection| connection.close_session().is_ok())
    }

    /// Starts a new session, after the former one was closed.
    pub fn reset(&mut self) {
        self.connection = None;
        self.reconnector.resume(Identity::default());
        self.reconnector.restart_at(self.at());
    }
}

/// Longest sleep, and so the longest delay of an interrupt.
const MAX_SLEEP: Duration = Duration::from_millis(50);
const TIMER: Token = Token(usize::MAX);
const EVENTS: usize = 1024;
const SCRATCH: usize = 256 << 10;

/// What arrived on a connection; `None` follows the replies of each read, before the output is written.
pub(super) type Arrived<'a> = Option<ConnectionEvent<'a>>;

/// Sessions in the event loop of one thread.
pub struct SessionPool<T: SessionHandler> {
    poll: Poll,
    events: Events,
    timer: Timer,
    scratch: Vec<u8>,
    clock: Clock,
    /// Sessions that have been established at least once.
    pub(super) established: usize,
    pub connect_options: ConnectOptions,
    pub clients: Vec<ReconnectingSession<T>>,
    pub observations: T::Observations,
    /// Maximum of concurrent handshakes.
    pub handshakes: usize,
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
        let local = |what| move |cause| Failure::Local { what, cause };
        let poll = Poll::new().map_err(local("epoll"))?;
        let timer = Timer::new(poll.registry(), TIMER).map_err(local("timer"))?;
        let (events, scratch) = (Events::with_capacity(EVENTS), vec![0; SCRATCH]);
        let clients = clients.into_iter().collect();
        Ok(SessionPool {
            poll,
            events,
            timer,
            scratch,
            clock,
            established: 0,
            connect_options,
            clients,
            observations,
            handshakes: usize::MAX,
            reconnects: true,
        })
    }

    pub fn now(&self) -> Nanos {
        self.clock.now()
    }

    pub fn all(&self, so: impl Fn(&ReconnectingSession<T>) -> bool) -> bool {
        self.clients.iter().all(so)
    }

    /// Runs one pass: does all due work, waits for events until `until` at the latest, and handles them. It visits every
    /// session, which suits a pool that is idle most of the time.
    pub fn pass(&mut self, until: Nanos) -> Result<()> {
        let now = self.now();
        for index in 0..self.clients.len() {
            let ReconnectingSession { handler, connection, .. } = &mut self.clients[index];
            if let Some(connection) = connection.as_mut().filter(|connection| connection.state == State::Ready) {
                handler.send_requests(connection, now, &mut self.observations);
                self.flush(index)?;
            }
            self.check_liveness(index, now, true)?;
        }
        let next_attempt = self.connect_due(now)?;
        self.wait(self.now(), until.min(next_attempt))?;
        self.serve(|_, handler, _, arrived, now, observations| {
            arrived.map_or(Ok(()), |arrived| handler.received(arrived, now, observations))
        })
    }

    /// Connects the sessions whose attempt is due. Returns the time of the next attempt.
    pub(super) fn connect_due(&mut self, now: Nanos) -> Result<Nanos> {
        let mut connecting = self.clients.iter().filter(|c| c.is(&[State::Connecting, State::Handshaking])).count();
        let mut next = Nanos::MAX;
        for index in 0..self.clients.len() {
            let client = &self.clients[index];
            if client.connection.is_some() || connecting >= self.handshakes {
                continue;
            }
            if client.reconnector.next_attempt() <= now {
                connecting += 1;
                self.connect(index, now)?;
            }
            if let ReconnectingSession { connection: None, reconnector, .. } = &self.clients[index] {
                next = next.min(reconnector.next_attempt());
            }
        }
        Ok(next)
    }

    pub(super) fn connect(&mut self, index: usize, now: Nanos) -> Result<()> {
        let client = &mut self.clients[index];
        match client.reconnector.connect(&self.connect_options, (self.poll.registry(), Token(index)), now) {
            Ok(connection) => client.connection = Some(connection),
            Err(failure) => self.retry(index, failure, now)?,
        }
        Ok(())
    }

    /// Writes the requests of a session.
    pub(super) fn flush(&mut self, index: usize) -> Result<()> {
        let Some(connection) = self.clients[index].ready() else { return Ok(()) };
        let sent = connection.flush().map_err(|cause| connection.ended(Some(cause)));
        sent.or_else(|failure| self.lose(index, failure))
    }

    /// See [`Connection::check_liveness`].
    pub(super) fn check_liveness(&mut self, index: usize, now: Nanos, all_read: bool) -> Result<()> {
        let Some(connection) = &mut self.clients[index].connection else { return Ok(()) };
        let checked = connection.check_liveness(now, self.connect_options.connect_timeout, all_read);
        checked.or_else(|failure| self.lose(index, failure))
    }

    /// Waits for events, until `wake` at the latest.
    pub(super) fn wait(&mut self, now: Nanos, wake: Nanos) -> Result<()> {
        let left = Duration::from_nanos(wake.saturating_sub(now));
        // Far deadlines are left to a later pass: setting the timer costs a system call.
        if !left.is_zero() && left < MAX_SLEEP {
            self.timer.set(now, wake).map_err(|cause| Failure::Local { what: "timer", cause })?;
        }
        match self.poll.poll(&mut self.events, Some(if left.is_zero() { left } else { MAX_SLEEP })) {
            Err(e) if e.kind() == io::ErrorKind::Interrupted => Ok(()),
            other => other.map_err(|cause| Failure::Local { what: "epoll", cause }),
        }
    }

    /// Returns false if the last wait may have left events behind.
    pub(super) fn has_all_events(&self) -> bool {
        self.events.iter().count() < EVENTS
    }

    /// Reads the sockets that the last wait reported. `receive` gets the index of the session with everything that arrived,
    /// except the beginning of the session.
    pub(super) fn serve(
        &mut self,
        mut receive: impl FnMut(usize, &mut T, &mut Connection, Arrived<'_>, Nanos, &mut T::Observations) -> CheckResult,
    ) -> Result<()> {
        // Events are taken out of `self` meanwhile, because a failure changes the pool.
        let events = std::mem::replace(&mut self.events, Events::with_capacity(0));
        let served = events.iter().filter(|event| event.token() != TIMER).try_for_each(|event| {
            let (index, ended) = (event.token().0, event.is_read_closed());
            let ReconnectingSession { handler, connection, reconnector, .. } = &mut self.clients[index];
            let Some(connection) = connection else { return Ok(()) };
            let handled = connection.handle_io(&mut self.scratch, self.clock, ended, |connection, arrived, now| {
                match arrived {
                    Some(ConnectionEvent::Session) => {
                        self.established += usize::from(reconnector.on_connected());
                        handler.established(connection, now, &mut self.observations);
                        return Ok(());
                    }
                    Some(ConnectionEvent::SessionClosed { .. }) => connection.state = State::Closed,
                    _ => {}
                }
                let received = receive(index, handler, connection, arrived, now, &mut self.observations);
                received.map_err(|what| connection.protocol_violation(what))
            });
            handled.or_else(|failure| self.lose(index, failure))
        });
        self.events = events;
        served
    }

    /// Drops a connection after its failure. Operations in flight have an unknown outcome; those not sent yet continue to
    /// wait.
    fn lose(&mut self, index: usize, failure: Failure) -> Result<()> {
        let (client, now) = (&mut self.clients[index], self.clock.now());
        let Some(connection) = client.connection.take() else { return Ok(()) };
        if matches!(connection.state, State::Ready | State::Closing) {
            client.handler.lost(&connection, &failure, now, &mut self.observations);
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
            client.handler.expired(now, &mut self.observations);
        }
        self.retry(index, failure, now)
    }

    /// Schedules the next attempt to connect. Returns the failure if it is fatal.
    fn retry(&mut self, index: usize, mut failure: Failure, now: Nanos) -> Result<()> {
        if let Failure::Rejected { established, .. } = &mut failure {
            *established = self.established;
        }
        let (client, message) = (&mut self.clients[index], failure.to_string());
        client.reconnector.on_failure(failure, &self.connect_options, &mut client.random, now)?;
        client.last_error = message;
        client.failed_attempts += u64::from(client.reconnector.failures() > 1);
        Ok(())
    }

    /// Runs the pool until the condition holds for all sessions. Returns false if the deadline passed or an interrupt came.
    pub fn await_all(
        &mut self,
        deadline: Nanos,
        stop: &Stop,
        so: impl Fn(&ReconnectingSession<T>) -> bool,
    ) -> Result<bool> {
        while !self.all(&so) {
            let now = self.now();
            if now > deadline || stop.is_set() {
                return Ok(false);
            }
            self.pass(now + SECOND / 100)?;
        }
        Ok(true)
    }

    /// Runs the pool until all sessions are connected, and reports each increase of their number to `progress`. It fails after
    /// `timeout`, or when a session has failed `attempts` times in a row.
    pub fn connect_all(
        &mut self,
        timeout: Nanos,
        attempts: usize,
        stop: &Stop,
        mut progress: impl FnMut(usize),
    ) -> Result<()> {
        let (deadline, all, mut reported) = (self.now() + timeout, self.clients.len(), 0);
        while let Some(worst) = self.clients.iter().filter(|c| !c.is_connected()).max_by_key(|c| c.attempts()) {
            let open = self.clients.iter().filter(|client| client.is_connected()).count();
            if stop.is_set() {
                return Err(Failure::Interrupted);
            } else if worst.attempts() >= attempts || self.now() > deadline {
                let cause = if worst.last_error.is_empty() { "no reply within the timeout" } else { &worst.last_error };
                return Err(Failure::NotAllConnected { open, all, cause: cause.into() });
            }
            progress(open.saturating_sub(reported));
            reported = reported.max(open);
            self.pass(self.now() + SECOND / 100)?;
        }
        Ok(())
    }

    /// Closes all sessions. Servers have `timeout` to answer.
    pub fn close(&mut self, timeout: Nanos) -> Result<()> {
        // Sessions without a connection do not connect again.
        self.handshakes = 0;
        for client in &mut self.clients {
            client.close_session();
        }
        let (deadline, mut closed) = (self.now() + timeout, Ok(()));
        while !self.all(|client| !client.is_closing()) && self.now() < deadline {
            closed = closed.and(self.pass(deadline));
        }
        closed
    }
}
