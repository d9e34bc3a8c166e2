//! Reconnection under load: sessions that lose their connection continue at another server.

use super::connection::{Connection, State};
use super::reconnect_policy::Route;
use super::{Engine, Failure, HANDSHAKES, Nanos, Result};
use mio::Token;

/// A session without a connection.
#[derive(Debug)]
pub(super) struct Away {
    since: Nanos,
    route: Route,
    /// Next server to try, by its index in the ensemble, and the time. `None` during an attempt.
    next: Option<(usize, Nanos)>,
}

impl Engine {
    /// Handles a failed connection. The failure is fatal, unless the session was being closed or can continue at another
    /// server.
    pub(super) fn lose(&mut self, index: usize, mut failure: Failure) -> Result<()> {
        if let Failure::Rejected { established, .. } = &mut failure {
            *established = self.tally.established;
        }
        let connection = &mut self.connections[index];
        let closing = connection.state == State::Closing;
        connection.state = State::Closed;
        if closing {
            return Ok(());
        }
        let (lost, now) = (connection.in_flight.len() as u64, self.clock.now());
        self.tally.settled += lost;
        connection.in_flight.clear();
        let ensemble = &self.options.connect_options.servers;
        if !(self.is_open && ensemble.len() > 1 && failure.passes()) {
            return Err(failure);
        }
        let away = self.away.entry(index).or_insert_with(|| {
            let server = ensemble.iter().position(|server| *server == connection.server).unwrap_or(0);
            Away { since: now, route: Route::new(server, ensemble.len(), &mut self.random), next: None }
        });
        if now - away.since
            > self.options.connect_options.session_timeout + self.options.connect_options.connect_timeout
        {
            return Err(failure);
        }
        away.next = Some(away.route.next(now));
        if matches!(failure, Failure::SessionExpired { .. }) {
            connection.forget_session();
        }
        self.tally.lost += lost;
        Ok(())
    }

    /// Connects the sessions whose next attempt is due.
    pub(super) fn reconnect(&mut self) -> Result<()> {
        let now = self.clock.now();
        let under_way = self.away.values().filter(|away| away.next.is_none()).count();
        let due = self.away.iter_mut().filter(|(_, away)| away.next.is_some_and(|(_, at)| at <= now));
        let due = due.take(HANDSHAKES.saturating_sub(under_way));
        let due: Vec<_> = due.filter_map(|(index, away)| Some((*index, away.next.take()?.0))).collect();
        for (index, server) in due {
            let identity = self.connections[index].identity().clone();
            let connect_options = &self.options.connect_options;
            let at = (self.poll.registry(), Token(index));
            match Connection::begin(connect_options.servers[server], connect_options, identity, at, now) {
                Ok(connection) => self.connections[index] = connection,
                Err(failure) => self.lose(index, failure)?,
            }
        }
        Ok(())
    }
}
