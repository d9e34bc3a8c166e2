//! Sessions that survive their servers, as in client libraries: a lost connection is replaced by one to another server, with
//! the same session.
//!
//! A [`ReconnectingSession`] is such a session; its [`SessionHandler`] makes the requests and handles the replies. A
//! [`SessionPool`] has all sessions of a thread. [`Reconnector`] decides where and when they reconnect.

use crate::engine::{
    CheckResult, Clock, ConnectOptions, Connection, ConnectionEvent, Failure, Identity, Nanos, ReconnectPolicy,
    Reconnector, Result, SECOND, State, Stop, Timer,
};
use crate::keyspace::Random;
use mio::{Events, Poll, Registry, Token};
use std::io;
use std::time::Duration;

/// Behaviour of a session: makes its requests and handles their replies.
pub trait SessionHandler {
    /// Record that all sessions of a pool share.
    type Observations;
    /// The session continues at another server. If false, a lost connection is an error that ends the pool's work.
    const SURVIVES: bool = true;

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

/// Parts of a pool that all its sessions use.
struct Shared<'a, T: SessionHandler> {
    connect_options: &'a ConnectOptions,
    observations: &'a mut T::Observations,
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
        let mut reconnector = Reconnector::new(ReconnectPolicy::FAULT_TOLERANT, home);
        reconnector.pin(Some(home));
        let last_error = String::new();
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

    pub fn is_at_home(&self) -> bool {
        self.is_connected() && self.at() == self.home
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
        if !self.is_at_home() {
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

    /// Returns the time of the next attempt to connect; `Nanos::MAX` while there is a connection.
    fn wake(&self) -> Nanos {
        if self.connection.is_some() { Nanos::MAX } else { self.reconnector.next_attempt() }
    }

    /// Connects, sends waiting requests, and keeps the session alive.
    fn drive(&mut self, shared: &mut Shared<'_, T>, at: (&Registry, Token), now: Nanos) -> Result<()> {
        let Some(connection) = &mut self.connection else {
            let is_due = self.reconnector.next_attempt() <= now;
            return if is_due { self.connect(shared.connect_options, at, now) } else { Ok(()) };
        };
        let mut sent = Ok(());
        if connection.state == State::Ready {
            self.handler.send_requests(connection, now, shared.observations);
            sent = connection.flush().map_err(|cause| connection.ended(Some(cause)));
        }
        let outcome = sent.and_then(|()| connection.check_liveness(now, shared.connect_options.connect_timeout, true));
        outcome.or_else(|failure| self.lose(failure, shared, now))
    }

    fn connect(&mut self, connect_options: &ConnectOptions, at: (&Registry, Token), now: Nanos) -> Result<()> {
        match self.reconnector.connect(connect_options, at, now) {
            Ok(connection) => self.connection = Some(connection),
            Err(failure) => self.retry(failure, connect_options, now)?,
        }
        Ok(())
    }

    fn serve(&mut self, shared: &mut Shared<'_, T>, scratch: &mut [u8], ended: bool, clock: Clock) -> Result<()> {
        let Some(connection) = &mut self.connection else { return Ok(()) };
        let handled = connection.handle_io(scratch, clock, ended, |connection, arrived, now| {
            let Some(arrived) = arrived else { return Ok(()) };
            match arrived {
                ConnectionEvent::Session => {
                    self.reconnector.on_connected();
                    self.handler.established(connection, now, shared.observations);
                    return Ok(());
                }
                ConnectionEvent::SessionClosed { .. } => connection.state = State::Closed,
                _ => {}
            }
            self.handler.received(arrived, now, shared.observations).map_err(|what| connection.protocol_violation(what))
        });
        handled.or_else(|failure| self.lose(failure, shared, clock.now()))
    }

    /// Drops the connection after its failure. Operations in flight have an unknown outcome; those not sent yet
    /// continue to wait.
    fn lose(&mut self, failure: Failure, shared: &mut Shared<'_, T>, now: Nanos) -> Result<()> {
        let Some(connection) = self.connection.take() else { return Ok(()) };
        if matches!(connection.state, State::Closing | State::Closed) {
            if connection.state == State::Closing {
                self.handler.lost(&connection, &failure, now, shared.observations);
            }
            self.reconnector.stop();
            return Ok(());
        }
        if connection.state == State::Ready {
            self.reconnector.resume(connection.identity().clone());
            self.handler.lost(&connection, &failure, now, shared.observations);
            if !T::SURVIVES {
                return Err(failure);
            }
        }
        if matches!(failure, Failure::SessionExpired { .. }) {
            self.handler.expired(now, shared.observations);
        }
        self.retry(failure, shared.connect_options, now)
    }

    /// Schedules the next attempt to connect. Returns the failure if it is fatal.
    fn retry(&mut self, failure: Failure, connect_options: &ConnectOptions, now: Nanos) -> Result<()> {
        let message = failure.to_string();
        self.reconnector.on_failure(failure, connect_options, &mut self.random, now)?;
        self.last_error = message;
        self.failed_attempts += u64::from(self.reconnector.failures() > 1);
        Ok(())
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
        let Some(connection) = &mut self.connection else { return false };
        // Without a connection the session ends when it expires.
        connection.state == State::Ready && connection.close_session().is_ok()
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
const SCRATCH: usize = 64 << 10;

/// Sessions in the event loop of one thread, which is idle most of the time.
pub struct SessionPool<T: SessionHandler> {
    poll: Poll,
    events: Events,
    timer: Timer,
    scratch: Vec<u8>,
    clock: Clock,
    pub connect_options: ConnectOptions,
    pub clients: Vec<ReconnectingSession<T>>,
    pub observations: T::Observations,
    /// Maximum of concurrent handshakes.
    pub handshakes: usize,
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
            connect_options,
            clients,
            observations,
            handshakes: usize::MAX,
        })
    }

    pub fn now(&self) -> Nanos {
        self.clock.now()
    }

    pub fn all(&self, so: impl Fn(&ReconnectingSession<T>) -> bool) -> bool {
        self.clients.iter().all(so)
    }

    /// Runs one pass: does all due work, waits for events until `until` at the latest, and handles them.
    pub fn pass(&mut self, until: Nanos) -> Result<()> {
        let (now, mut wake) = (self.clock.now(), until);
        let mut connecting = self.clients.iter().filter(|c| c.is(&[State::Connecting, State::Handshaking])).count();
        let mut shared = Shared { connect_options: &self.connect_options, observations: &mut self.observations };
        for (number, client) in self.clients.iter_mut().enumerate() {
            if client.wake() <= now {
                if connecting >= self.handshakes {
                    continue;
                }
                connecting += 1;
            }
            client.drive(&mut shared, (self.poll.registry(), Token(number)), now)?;
            wake = wake.min(client.wake());
        }
        self.sleep(wake)?;
        let mut shared = Shared { connect_options: &self.connect_options, observations: &mut self.observations };
        for event in self.events.iter().filter(|event| event.token() != TIMER) {
            self.clients[event.token().0].serve(&mut shared, &mut self.scratch, event.is_read_closed(), self.clock)?;
        }
        Ok(())
    }

    fn sleep(&mut self, wake: Nanos) -> Result<()> {
        let left = self.clock.until(wake);
        if !left.is_zero() && left < MAX_SLEEP {
            let set = self.timer.set(self.clock.now(), wake);
            set.map_err(|cause| Failure::Local { what: "timer", cause })?;
        }
        match self.poll.poll(&mut self.events, Some(if left.is_zero() { left } else { MAX_SLEEP })) {
            Err(e) if e.kind() == io::ErrorKind::Interrupted => Ok(()),
            other => other.map_err(|cause| Failure::Local { what: "epoll", cause }),
        }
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
