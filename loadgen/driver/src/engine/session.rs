//! A session that survives the loss of its connection, and the trait through which a command uses it.

use super::reconnect_policy::{ReconnectPolicy, Reconnector};
use super::{CheckResult, Connection, ConnectionEvent, Failure, Identity, Nanos, State};
use crate::random::Random;

/// Behaviour of a session: makes its requests and handles their replies.
pub trait SessionHandler {
    /// Record that all sessions of a pool share.
    type Observations;

    /// Appends the requests that are due. The pool calls this in every `run_once` while the session is connected.
    fn send_requests(&mut self, _: &mut Connection, _now: Nanos, _: &mut Self::Observations) {}

    /// Handles the beginning of a session, or its continuation on a new connection.
    fn on_established(&mut self, _: &Connection, _now: Nanos, _: &mut Self::Observations) {}

    /// Handles a reply, an event, or the end of a session.
    fn on_received(&mut self, _: ConnectionEvent<'_>, _now: Nanos, _: &mut Self::Observations) -> CheckResult;

    /// Handles the loss of a connection with a session. Operations in flight have an unknown outcome.
    fn on_lost(&mut self, _: &Connection, _: &Failure, _now: Nanos, _: &mut Self::Observations) {}

    /// Handles the expiry of the session. The next one is new.
    fn on_expired(&mut self, _now: Nanos, _: &mut Self::Observations) {}
}

/// A session with its current connection, if any. Servers are indices into
/// [`ConnectOptions::servers`](super::ConnectOptions::servers).
#[derive(Debug)]
pub struct ReconnectingSession<T> {
    pub handler: T,
    /// The server at which the session starts.
    home: usize,
    pub(super) connection: Option<Connection>,
    pub(super) reconnector: Reconnector,
    /// Failed attempts to connect. The loss of a connection does not count, nor does the first failure of a new
    /// session.
    pub failed_attempts: u64,
    pub(super) random: Random,
    /// Message of the latest failure.
    pub(super) last_error: Option<String>,
}

impl<T: SessionHandler> ReconnectingSession<T> {
    /// Makes a session that is pinned to the server `home`. `random` selects among the others later.
    pub fn new(handler: T, home: usize, random: Random) -> ReconnectingSession<T> {
        let mut session = ReconnectingSession::with_policy(ReconnectPolicy::FAULT_TOLERANT, handler, home, random);
        session.reconnector.pin(Some(home));
        session
    }

    pub(super) fn with_policy(policy: ReconnectPolicy, handler: T, home: usize, random: Random) -> Self {
        let reconnector = Reconnector::new(policy, home);
        ReconnectingSession {
            handler,
            home,
            connection: None,
            reconnector,
            failed_attempts: 0,
            random,
            last_error: None,
        }
    }

    /// Returns the server to which the session is connected, or which it tries next.
    pub fn server(&self) -> usize {
        self.reconnector.server()
    }

    pub fn last_error(&self) -> Option<&str> {
        self.last_error.as_deref()
    }

    /// Returns the number of failures since the session was connected, including the loss of that connection.
    pub fn consecutive_failures(&self) -> usize {
        self.reconnector.failures()
    }

    pub(super) fn is_in_state(&self, states: &[State]) -> bool {
        self.connection.as_ref().is_some_and(|connection| states.contains(&connection.state))
    }

    pub fn is_connected(&self) -> bool {
        self.is_in_state(&[State::Ready])
    }

    /// Returns true while the close of the session awaits its response.
    pub fn is_closing(&self) -> bool {
        self.is_in_state(&[State::Closing])
    }

    /// Returns true if the session was closed, or lost its connection while it was being closed.
    pub fn is_closed(&self) -> bool {
        self.is_in_state(&[State::Closed]) || (self.connection.is_none() && self.reconnector.is_stopped())
    }

    /// Returns the number of operations that await a response.
    pub fn in_flight(&self) -> usize {
        self.connection.as_ref().map_or(0, |connection| connection.in_flight.len())
    }

    /// Moves the session to its home server, and pins it there until [`unpin`](Self::unpin). No operation may be in
    /// flight.
    pub fn pin_to_home(&mut self) {
        self.reconnector.pin(Some(self.home));
        if !(self.is_connected() && self.server() == self.home) {
            debug_assert_eq!(self.in_flight(), 0, "a session must not move with operations in flight");
            if let Some(connection) = self.connection.take_if(|connection| connection.state == State::Ready) {
                self.reconnector.resume(connection.identity().clone());
            }
            self.connection = None;
            self.reconnector.restart_at(self.home);
        }
    }

    /// Lets the session move to another server when it loses its connection.
    pub fn unpin(&mut self) {
        self.reconnector.pin(None);
    }

    /// Returns the connection, if it can take requests.
    pub(super) fn ready_connection(&mut self) -> Option<&mut Connection> {
        self.connection.as_mut().filter(|connection| connection.state == State::Ready)
    }

    /// Drops the connection if operations are in flight; their outcome stays unknown.
    pub fn abandon_in_flight(&mut self, now: Nanos, observations: &mut T::Observations) {
        if let Some(connection) = self.connection.take_if(|connection| !connection.in_flight.is_empty()) {
            self.reconnector.resume(connection.identity().clone());
            self.handler.on_lost(&connection, &Failure::Abandoned, now, observations);
        }
    }

    /// Asks the server to close the session. Returns false if the request could not be sent.
    pub fn close_session(&mut self) -> bool {
        // The cause does not matter: a session that cannot be closed expires.
        self.ready_connection().is_some_and(|connection| connection.close_session().is_ok())
    }

    /// Forgets the session without closing it. The pool's next pass starts a new one.
    pub fn forget_session(&mut self) {
        self.connection = None;
        self.reconnector.resume(Identity::default());
        self.reconnector.restart_at(self.server());
    }
}
