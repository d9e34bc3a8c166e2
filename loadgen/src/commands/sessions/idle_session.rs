//! A session that sends only pings.

use loadgen_driver::engine::pool::SessionHandler;
use loadgen_driver::engine::{CheckResult, Connection, ConnectionEvent, Failure, Nanos};
use loadgen_driver::times::Times;

#[derive(Default)]
pub struct IdleSession {
    lost_at: Option<Nanos>,
}

/// Latencies, losses and expiries of all sessions.
#[derive(Default)]
pub struct Observations {
    /// Time from the sending of each ping to its reply.
    pub pings: Times,
    /// Time from the loss of each connection until its session was connected again.
    pub reconnect_times: Times,
    pub lost: u64,
    pub expired: u64,
}

impl SessionHandler for IdleSession {
    type Observations = Observations;

    fn on_established(&mut self, _: &Connection, now: Nanos, observations: &mut Observations) {
        if let Some(lost_at) = self.lost_at.take() {
            observations.reconnect_times.record(now - lost_at);
        }
    }

    fn on_received(&mut self, event: ConnectionEvent<'_>, now: Nanos, observations: &mut Observations) -> CheckResult {
        match event {
            ConnectionEvent::Pong { sent } => observations.pings.record(now.saturating_sub(sent)),
            ConnectionEvent::Session | ConnectionEvent::SessionClosed { .. } => {}
            ConnectionEvent::Reply { .. } | ConnectionEvent::Event { .. } => {
                return Err("reply to a request that was not sent".into());
            }
        }
        Ok(())
    }

    fn on_lost(&mut self, _: &Connection, _: &Failure, now: Nanos, observations: &mut Observations) {
        observations.lost += 1;
        self.lost_at = Some(now);
    }

    fn on_expired(&mut self, _: Nanos, observations: &mut Observations) {
        observations.expired += 1;
    }
}
