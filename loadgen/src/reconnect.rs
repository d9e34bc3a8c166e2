//! Sessions that survive their servers, as in client libraries: a lost connection is replaced by one to another server, with
//! the same session.
//!
//! A [`ReconnectingSession`] is such a session; its [`SessionHandler`] makes the requests and handles the replies. A
//! [`SessionPool`] has all sessions of a thread.

use crate::engine::{
    Arrived, CheckResult, Clock, ConnectOptions, Connection, Failure, Identity, Nanos, RETRY_DELAY, Result, Route,
    SECOND, State, Stop, Timer,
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

    /// Handles a reply, an event, or the beginning or end of a session.
    fn received(&mut self, _: &Connection, _: Arrived<'_>, _: Nanos, _: &mut Self::Observations) -> CheckResult;

    /// Handles the loss of a connection with a session. Operations in flight have an unknown outcome.
    fn lost(&mut self, _: &Connection, _: &Failure, _: Nanos, _: &mut Self::Observations) {}

    /// Handles the expiry of the session. The next one is new.
    fn expired(&mut self, _: Nanos, _: &mut Self::Observations) {}
}

#[derive(Debug)]
pub struct ReconnectingSession<T> {
    pub handler: T,
    home: usize,
    /// Server to which the session is connected, or which it tries next.
    at: usize,
    /// The session tries no server but its own.
    homing: bool,
    connection: Option<Connection>,
    identity: Identity,
    /// Failed attempts to connect. The loss of a connection does not count, nor does the first failure of a new session.
    pub failed_attempts: u64,
    route: Route,
    random: Random,
    next_attempt: Nanos,
    last_error: String,
}

impl<T: SessionHandler> ReconnectingSession<T> {
    /// Makes a session that is pinned to the server `home`. `random` selects among the others later.
    pub fn new(handler: T, home: usize, random: Random) -> ReconnectingSession<T> {
        ReconnectingSession {
            handler,
            home,
            at: home,
            homing: true,
            connection: None,
            identity: Identity::default(),
            failed_attempts: 0,
            route: Route::default(),
            random,
            next_attempt: 0,
            last_error: String::new(),
        }
    }

    /// Returns the server to which the session is connected, or which it tries next.
    pub fn at(&self) -> usize {
        self.at
    }

    pub fn last_error(&self) -> &str {
        &self.last_error
    }

    /// Returns the number of failures since the session was connected, including the loss of that connection.
    pub fn attempts(&self) -> usize {
        self.route.attempts()
    }

    fn is(&self, states: &[State]) -> bool {
        self.connection.as_ref().is_some_and(|connection| states.contains(&connection.state))
    }

    pub fn is_connected(&self) -> bool {
        self.is(&[State::Ready])
    }

    pub fn is_at_home(&self) -> bool {
        self.is_connected() && self.at == self.home
    }

    /// Returns true while the close of the session awaits its answer.
    pub fn is_closing(&self) -> bool {
        self.is(&[State::Closing])
    }

    /// Returns true if the session was closed, or given up while it was being closed.
    pub fn is_over(&self) -> bool {
        self.is(&[State::Closed]) || self.connection.is_none() && self.next_attempt == Nanos::MAX
    }

    /// Returns the number of operations that await an answer.
    pub fn in_flight(&self) -> usize {
        self.connection.as_ref().map_or(0, |connection| connection.in_flight.len())
    }

    /// Moves the session to its own server, and pins it there until [`unpin`](Self::may_leave). No operation may be in
    /// flight.
    pub fn pin_to_home(&mut self) {
        self.homing = true;
        if !self.is_at_home() {
            debug_assert_eq!(self.in_flight(), 0, "a client moves when it has all answers");
            if let Some(connection) = self.connection.take_if(|connection| connection.state == State::Ready) {
                self.identity = connection.identity().clone();
            }
            (self.connection, self.at, self.route, self.next_attempt) = (None, self.home, Route::default(), 0);
        }
    }

    /// Lets the session move to another server when it loses its own.
    pub fn unpin(&mut self) {
        self.homing = false;
    }

    /// Returns the time of the next attempt to connect; `Nanos::MAX` while there is a connection.
    fn wake(&self) -> Nanos {
        if self.connection.is_some() { Nanos::MAX } else { self.next_attempt }
    }

    /// Connects, sends waiting requests, and keeps the session alive.
    fn drive(
        &mut self,
        connect_options: &ConnectOptions,
        at: (&Registry, Token),
        now: Nanos,
        observations: &mut T::Observations,
    ) -> Result<()> {
        let Some(mut connection) = self.connection.take() else {
            return if now < self.next_attempt { Ok(()) } else { self.dial(connect_options, at, now) };
        };
        let failure = match connection.state {
            State::Connecting | State::Handshaking => connection.late(now, connect_options.connect_timeout),
            State::Ready => {
                self.handler.send_requests(&mut connection, now, observations);
                match connection.flush().and_then(|()| connection.keep_alive(now)) {
                    Ok(()) => connection.silent(now),
                    Err(cause) => Some(connection.ended(Some(cause))),
                }
            }
            State::Closing | State::Closed => None,
        };
        self.keep(connection, failure.map_or(Ok(()), Err), connect_options, now, observations)
    }

    fn dial(&mut self, connect_options: &ConnectOptions, at: (&Registry, Token), now: Nanos) -> Result<()> {
        match Connection::begin(connect_options.servers[self.at], connect_options, self.identity.clone(), at, now) {
            Ok(connection) => self.connection = Some(connection),
            Err(failure @ Failure::Connect { .. }) => self.try_elsewhere(&failure, connect_options, now),
            Err(failure) => return Err(failure),
        }
        Ok(())
    }

    fn serve(
        &mut self,
        connect_options: &ConnectOptions,
        scratch: &mut [u8],
        ended: bool,
        clock: Clock,
        observations: &mut T::Observations,
    ) -> Result<()> {
        let Some(mut connection) = self.connection.take() else { return Ok(()) };
        let handled = connection.handle_io(scratch, clock, ended, |connection, arrived, now| {
            let Some(arrived) = arrived else { return Ok(()) };
            match arrived {
                Arrived::Session => self.route = Route::default(),
                Arrived::SessionClosed { .. } => connection.state = State::Closed,
                _ => {}
            }
            self.handler
                .received(connection, arrived, now, observations)
                .map_err(|what| connection.protocol_violation(what))
        });
        self.keep(connection, handled, connect_options, clock.now(), observations)
    }

    /// Keeps the connection, unless it failed. Operations in flight then have an unknown outcome; those not sent yet continue
    /// to wait.
    fn keep(
        &mut self,
        connection: Connection,
        outcome: Result<()>,
        connect_options: &ConnectOptions,
        now: Nanos,
        observations: &mut T::Observations,
    ) -> Result<()> {
        let Err(failure) = outcome else {
            self.connection = Some(connection);
            return Ok(());
        };
        if matches!(connection.state, State::Closing | State::Closed) {
            if connection.state == State::Closing {
                self.handler.lost(&connection, &failure, now, observations);
            }
            self.next_attempt = Nanos::MAX;
            return Ok(());
        }
        if connection.state == State::Ready {
            self.identity = connection.identity().clone();
            self.handler.lost(&connection, &failure, now, observations);
        }
        match failure {
            Failure::Protocol { .. } | Failure::Local { .. } => return Err(failure),
            _ if connection.state == State::Ready && !T::SURVIVES => return Err(failure),
            Failure::SessionExpired { .. } => {
                self.identity = Identity::default();
                self.handler.expired(now, observations);
            }
            _ => {}
        }
        self.try_elsewhere(&failure, connect_options, now);
        Ok(())
    }

    fn try_elsewhere(&mut self, failure: &Failure, connect_options: &ConnectOptions, now: Nanos) {
        self.last_error = failure.to_string();
        if self.route.attempts() == 0 {
            self.route = Route::new(self.at, connect_options.servers.len(), &mut self.random);
        } else {
            self.failed_attempts += 1;
        }
        let next = self.route.next(now);
        (self.at, self.next_attempt) = if self.homing { (self.home, now + RETRY_DELAY) } else { next };
    }

    /// Gives up operations without an answer; their outcome stays unknown.
    pub fn abandon_in_flight(&mut self, now: Nanos, observations: &mut T::Observations) {
        if let Some(connection) = self.connection.take_if(|connection| !connection.in_flight.is_empty()) {
            self.identity = connection.identity().clone();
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
        (self.connection, self.identity, self.route, self.next_attempt) =
            (None, Identity::default(), Route::default(), 0);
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
        let mut dialled = self.clients.iter().filter(|c| c.is(&[State::Connecting, State::Handshaking])).count();
        for (number, client) in self.clients.iter_mut().enumerate() {
            if client.wake() <= now {
                if dialled >= self.handshakes {
                    continue;
                }
                dialled += 1;
            }
            client.drive(&self.connect_options, (self.poll.registry(), Token(number)), now, &mut self.observations)?;
            wake = wake.min(client.wake());
        }
        self.sleep(wake)?;
        for event in self.events.iter().filter(|event| event.token() != TIMER) {
            let client = &mut self.clients[event.token().0];
            client.serve(
                &self.connect_options,
                &mut self.scratch,
                event.is_read_closed(),
                self.clock,
                &mut self.observations,
            )?;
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
