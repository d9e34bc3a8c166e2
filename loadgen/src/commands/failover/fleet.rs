//! Drives all clients of `failover` in an open loop.

use super::client::FailoverClient;
use super::recording::Recording;
use loadgen_driver::engine::pool::SessionPool;
use loadgen_driver::engine::{Arrival, Nanos, OpKind, Pacer, Result, SECOND};
use loadgen_driver::random::Random;

/// Schedule of one kind of operation: equal intervals, the clients round-robin. (Random arrivals would cause gaps of
/// their own.)
struct Schedule {
    kind: OpKind,
    pacer: Pacer,
    next_client: usize,
}

/// Clients and their schedules.
pub struct Fleet {
    pub pool: SessionPool<FailoverClient>,
    schedules: Vec<Schedule>,
}

impl Fleet {
    pub fn new(pool: SessionPool<FailoverClient>) -> Fleet {
        Fleet { pool, schedules: Vec::new() }
    }

    /// Starts the load at `origin`, with these rates per second over all clients.
    pub fn start_load(&mut self, write_rate: f64, read_rate: f64, origin: Nanos) {
        let pacer = |rate, origin| Pacer::new(Arrival::Fixed, rate, 0, 1, origin, Random::new(0));
        self.schedules = vec![Schedule { kind: OpKind::Create, pacer: pacer(write_rate, origin), next_client: 0 }];
        if read_rate > 0.0 {
            // Reads fall between the writes.
            let origin = origin + (SECOND as f64 / read_rate / 2.0) as Nanos;
            self.schedules.push(Schedule { kind: OpKind::Get, pacer: pacer(read_rate, origin), next_client: 0 });
        }
    }

    /// Ends the load, and waits until `deadline` for the last replies. Writes without a reply are of unknown outcome.
    pub fn end_load(&mut self, deadline: Nanos) -> Result<()> {
        self.schedules.clear();
        while !self.pool.all(|client| !client.handler.has_unsent() && client.in_flight() == 0)
            && self.pool.now() < deadline
        {
            self.run_once(deadline)?;
        }
        let now = self.pool.now();
        for client in &mut self.pool.clients {
            client.handler.discard_unsent();
            client.abandon_in_flight(now, &mut self.pool.observations);
        }
        Ok(())
    }

    /// Returns the observations since the last call.
    pub fn take_recording(&mut self) -> Recording {
        std::mem::take(&mut self.pool.observations.recording)
    }

    /// Hands operations that are due to their clients, connected or not, and runs the clients, at most until `until`.
    pub fn run_once(&mut self, until: Nanos) -> Result<()> {
        let now = self.pool.now();
        let mut wake_at = until;
        for schedule in &mut self.schedules {
            while schedule.pacer.peek() <= now {
                let intended = schedule.pacer.take();
                let max_lateness = &mut self.pool.observations.recording.max_lateness;
                *max_lateness = now.saturating_sub(intended).max(*max_lateness);
                self.pool.clients[schedule.next_client].handler.enqueue(schedule.kind, intended);
                schedule.next_client = (schedule.next_client + 1) % self.pool.clients.len();
            }
            wake_at = wake_at.min(schedule.pacer.peek());
        }
        self.pool.run_once(wake_at)
    }
}
