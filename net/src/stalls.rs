//! Closes connections whose peers have made no progress for several seconds, if they hold memory that others need,
//! exceed the output limit, or are being closed.
//!
//! Output makes progress when the peer takes any of it. Input makes progress when a partial frame grows by 16 KiB.

use crate::connection::{Connection, Phase};
use crate::sockets::Sockets;
use ringkeeper_protocol::ids::ConnId;
use std::time::{Duration, Instant};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Checks in a row without progress after which a peer has stalled. They are counted, not timed, so that a pause of
/// this server is not held against its clients.
const MAX_IDLE_CHECKS: u32 = 5;

impl Sockets {
    /// Closes stalled connections; call it at every tick. `is_congested`: responses are waiting for the memory that
    /// unsent output occupies. `is_closing`: the service will close this connection when the peer has read its output.
    ///
    /// Returns the connections whose peers are receiving their waiting output. On a slow link, that shows long before
    /// the socket is writable again.
    pub fn close_stalled(&self, now: Instant, is_congested: bool, is_closing: impl Fn(ConnId) -> bool) -> Vec<ConnId> {
        let mut reading = Vec::new();
        if now.saturating_duration_since(self.stalls_checked_at.get()) < CHECK_INTERVAL {
            return reading;
        }
        self.stalls_checked_at.set(now);
        self.output.sweep();
        for conn in self.table.borrow().iter().filter(|conn| conn.phase() != Phase::Dead) {
            // Both checks record a sample, so neither may be skipped.
            let is_output_stalled = conn.sample_output_progress() >= MAX_IDLE_CHECKS;
            let is_input_stalled = self.sample_input_progress(conn) >= MAX_IDLE_CHECKS;
            reading.extend(conn.is_output_moving().then_some(conn.id));
            let cause = if is_output_stalled
                && let Some(reason) = self.reason_to_close_stalled_reader(conn, is_congested, is_closing(conn.id))
            {
                reason
            } else if is_input_stalled {
                "client stalled in the middle of a request while others wait for memory (memory.limit.bytes)"
            } else {
                continue;
            };
            tracing::warn!(peer = %conn.peer, unsent = conn.unsent_bytes(), "{cause}: closing");
            self.update_stats(|stats| stats.too_slow += 1);
            conn.reset_on_close();
            conn.drop_unsent();
            self.kill(conn);
        }
        reading
    }

    /// Returns the reason to close a connection whose peer has stopped reading; `None` if it does no harm.
    fn reason_to_close_stalled_reader(
        &self,
        conn: &Connection,
        is_congested: bool,
        is_closing: bool,
    ) -> Option<&'static str> {
        if is_closing || conn.phase() == Phase::Flushing {
            Some("client is not reading the last responses of its connection")
        } else if conn.unsent_bytes() > self.config.max_unsent {
            Some("client is not reading its responses (connection.unsent.bytes)")
        } else {
            is_congested
                .then_some("client is not reading its responses while others wait for memory (memory.limit.bytes)")
        }
    }
}
