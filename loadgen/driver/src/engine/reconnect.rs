//! Applies the reconnect policy to the sessions of an [`Engine`].

use super::connection::State;
use super::{Engine, Failure, HANDSHAKES, ReconnectPolicy, Reconnector, Result};
use mio::Token;

const POLICY: ReconnectPolicy = ReconnectPolicy::BENCHMARK;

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
        let options = &self.options.connect_options;
        if !(self.is_open && options.servers.len() > 1 && POLICY.retries(&failure)) {
            return Err(failure);
        }
        let session = self.disconnected.entry(index).or_insert_with(|| {
            let server = options.servers.iter().position(|server| *server == connection.server).unwrap_or(0);
            let mut session = Reconnector::new(POLICY, server);
            session.resume(connection.identity().clone());
            session
        });
        session.on_failure(failure, options, &mut self.random, now)?;
        self.tally.lost += lost;
        Ok(())
    }

    /// Connects the sessions whose next attempt is due.
    pub(super) fn reconnect(&mut self) -> Result<()> {
        let now = self.clock.now();
        let is_connecting = |index: usize| self.connections[index].state != State::Closed;
        let connecting = self.disconnected.keys().filter(|index| is_connecting(**index)).count();
        let waiting = self.disconnected.iter().filter(|(index, _)| !is_connecting(**index));
        let due = waiting.filter(|(_, session)| session.next_attempt() <= now).map(|(index, _)| *index);
        let due: Vec<usize> = due.take(HANDSHAKES.saturating_sub(connecting)).collect();
        for index in due {
            let registration = (self.poll.registry(), Token(index));
            match self.disconnected[&index].connect(&self.options.connect_options, registration, now) {
                Ok(connection) => self.connections[index] = connection,
                Err(failure) => self.lose(index, failure)?,
            }
        }
        Ok(())
    }
}
