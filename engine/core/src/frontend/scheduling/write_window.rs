//! Limits the writes that a frontend has in flight.
//!
//! Proposals are logged, replicated and applied in order, so a light client's write waits for all that were submitted before it.
//! The window keeps that queue short: deep pipelines wait in their backlogs instead, where they get equal shares by address and
//! connection. Its size is what the ensemble has recently completed in [`TARGET_DELAY`] plus twice the latency of a write without
//! load. So it follows the bandwidth-delay product, and does not limit the throughput over a WAN or on slow disks.

use super::Frontend;
use super::connection::Conn;
use crate::fair_queue::FairQueue;
use crate::ids::{ConnId, Instant};
use crate::tree::Tree;
use crate::work::{self, Work};
use core::net::IpAddr;
use core::time::Duration;

/// Queueing delay that deep pipelines may cause.
const TARGET_DELAY: Duration = Duration::from_millis(15);
/// Pending requests up to which a connection's short writes never wait for the window.
const ALWAYS_PENDING: usize = 8;
const SHORT_BYTES: usize = 4 << 10;
/// Measurements in a cycle. During the last two the window has its minimum size: in one the queue drains, and the other finds
/// the latency without load (as BBR's ProbeRTT does).
const CYCLE: u32 = 40;

#[derive(Debug, Default)]
pub(super) struct WriteWindow {
    in_flight: Work,
    /// The size by recent throughput. The window is never smaller than an iteration's budget.
    measured: Work,
    /// Latency of a write that does not queue.
    base: Duration,
    /// Start of the current measurement, the writes completed since then, and the lowest latency among them.
    since: Instant,
    completed: Work,
    fastest: Option<Duration>,
    /// Number of the measurement within the cycle.
    phase: u32,
    /// Connections whose next write waits, and the one among them that is being served.
    waiting: FairQueue<IpAddr, u32>,
    serving: Option<u32>,
}

fn weight(bytes: usize) -> Work {
    work::CHANGE + bytes as Work
}

impl WriteWindow {
    pub(super) fn in_flight(&self) -> Work {
        self.in_flight
    }

    pub(super) fn submitted(&mut self, bytes: usize) {
        self.in_flight += weight(bytes);
    }

    pub(super) fn answered(&mut self, bytes: usize, latency: Duration) {
        self.in_flight -= weight(bytes);
        self.completed += weight(bytes);
        self.fastest = Some(self.fastest.map_or(latency, |fastest| fastest.min(latency)));
        self.base = self.base.min(latency);
    }

    /// Forgets a connection and its writes.
    pub(super) fn remove(&mut self, slot: u32, conn: &Conn) {
        self.in_flight -= conn.submitted_lengths().map(weight).sum::<Work>();
        self.waiting.remove(conn.address, slot);
    }

    /// Adapts the size, which is at least `minimum`.
    pub(super) fn tick(&mut self, now: Instant, minimum: Work) {
        self.waiting.reset_if_idle();
        let elapsed = now.since(self.since);
        if elapsed < self.period() {
            return;
        }
        // With a larger window the latency includes queueing, and would make it larger still.
        let is_unloaded = self.measured <= minimum || self.phase == CYCLE - 1;
        if let Some(fastest) = self.fastest.take().filter(|_| is_unloaded) {
            // One stall of a disk must not open the window for seconds.
            self.base = fastest.min(self.period());
        }
        let completed = u128::from(core::mem::take(&mut self.completed));
        if !self.is_probing() {
            self.measured = (completed * self.period().as_nanos() / elapsed.as_nanos()).try_into().unwrap_or(Work::MAX);
        }
        (self.since, self.phase) = (now, (self.phase + 1) % CYCLE);
    }

    fn is_probing(&self) -> bool {
        self.phase >= CYCLE - 2
    }

    fn size(&self, minimum: Work) -> Work {
        if self.is_probing() { minimum } else { self.measured.max(minimum) }
    }

    fn period(&self) -> Duration {
        TARGET_DELAY + 2 * self.base
    }
}

impl Frontend {
    fn window_has_room(&self) -> bool {
        self.writes.in_flight < self.writes.size(self.config.iteration_work)
    }

    /// Returns true if a waiting connection can submit writes.
    pub(super) fn has_due_writers(&self) -> bool {
        !self.writes.waiting.is_empty() && self.window_has_room()
    }

    /// Returns true if the connection may submit a write of this length now. Otherwise it waits for the window.
    pub(super) fn admits_write(&mut self, id: ConnId, bytes: usize) -> bool {
        let is_next = self.writes.waiting.is_empty() || self.writes.serving == Some(id.slot);
        if is_next && self.window_has_room() {
            return true;
        }
        let Some(conn) = self.conn(id) else { return false };
        let always = if bytes <= SHORT_BYTES { ALWAYS_PENDING } else { 1 };
        // A lost connection is closed as soon as it cannot continue.
        if conn.pending.len() < always || conn.is_gone {
            return true;
        }
        if !core::mem::replace(&mut conn.awaits_window, true) {
            let address = conn.address;
            self.writes.waiting.push(address, id.slot);
        }
        false
    }

    /// Lets waiting connections fill the window, with at most half of the iteration's budget.
    pub(super) fn serve_writers(&mut self, tree: &Tree) {
        let until = self.budget.spent().saturating_add(self.config.iteration_work.div_ceil(2));
        while self.budget.spent() < until && self.window_has_room() {
            let Some((address, slot)) = self.writes.waiting.pop() else { return };
            let id = self.id_of(slot);
            self.conn(id).expect("a closed connection has left the queue").awaits_window = false;
            let before = self.writes.in_flight;
            self.writes.serving = Some(slot);
            let has_more = self.serve_backlog(id, self.budget.spent() + self.quantum() / 4, tree);
            self.writes.serving = None;
            self.budget.charge(work::EVENT);
            self.writes.waiting.charge(address, slot, self.writes.in_flight - before);
            if has_more && !core::mem::replace(&mut self.conn(id).expect("it has more").awaits_window, true) {
                self.writes.waiting.push(address, slot);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINIMUM: Work = work::ITERATION;

    /// Keeps the window full for a minute, against an ensemble with this latency without load and this capacity in work per
    /// millisecond. Returns the share of the capacity that is used in the second half, and the highest latency then.
    fn saturate(window: &mut WriteWindow, now: &mut u64, base_ms: u64, capacity: Work) -> (f64, u64) {
        let (mut used, mut slowest) = (0, 0);
        for tick in 0..3_000 {
            let size = window.size(MINIMUM);
            let latency_ms = base_ms.max(size / capacity);
            let completed = size * 20 / latency_ms;
            window.submitted(completed as usize);
            window.answered(completed as usize, Duration::from_millis(latency_ms));
            *now += 20_000_000;
            window.tick(Instant(*now), MINIMUM);
            if tick >= 1_500 {
                (used, slowest) = (used + completed, slowest.max(latency_ms));
            }
        }
        (used as f64 / (30_000 * capacity) as f64, slowest)
    }

    #[test]
    fn the_window_fills_any_path_without_a_long_queue() {
        let (mut window, mut now) = (WriteWindow::default(), 0);
        // The same window goes through all changes of the path.
        for (base_ms, capacity) in [(1, 500_000), (200, 500_000), (2, 2_000_000), (30, 100_000), (1, 300_000)] {
            let (used, latency_ms) = saturate(&mut window, &mut now, base_ms, capacity);
            assert!(used > 0.9, "{used} of the capacity at {base_ms} ms");
            assert!(latency_ms <= 2 * base_ms + 25, "{latency_ms} ms instead of {base_ms}");
        }
    }
}
