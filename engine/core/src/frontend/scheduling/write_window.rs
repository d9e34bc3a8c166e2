//! Limits the writes that a frontend has in flight.
//!
//! Proposals are logged, replicated and applied in order, so a light client's write waits for all that were submitted
//! before it. The window keeps that queue short: deep pipelines wait in their backlogs instead, where they get equal
//! shares by address and connection. Its size is what the ensemble has recently completed in [`TARGET_DELAY`] plus
//! twice the latency of a write without load. So it follows the bandwidth-delay product, and does not limit the
//! throughput over a WAN or on slow disks. After a pause it assumes that only the CPU limits the throughput, so that a
//! burst is committed together.

use super::queue::ConnQueue;
use crate::frontend::admission::Share;
use crate::frontend::connection::{Conn, Connections, Submission};
use crate::frontend::protocol::SMALL_OUTPUT;
use crate::ids::{ConnId, Instant};
use crate::invariant::{Violation, require};
use crate::work::{self, Work};
use core::time::Duration;

/// Queueing delay that deep pipelines may cause, in addition to the latency of one write.
const TARGET_DELAY: Duration = Duration::from_millis(15);
/// The same while a light client writes at this server.
const LIGHT_TARGET_DELAY: Duration = Duration::from_millis(2);
/// Time for which a light client's write is remembered.
const LIGHT_MEMORY: Duration = Duration::from_secs(2);
/// Pending requests up to which a connection's short writes never wait for the window.
const ALWAYS_PENDING: usize = 8;
const SHORT_BYTES: usize = 4 << 10;
/// Measurements in a cycle. During the last two the window has its minimum size: in one the queue drains, and the other
/// finds the latency without load (as BBR's ProbeRTT does).
const CYCLE: u32 = 40;
/// Largest size before the throughput is measured, as a multiple of the minimum.
const INITIAL_MAX: u128 = 32;

#[derive(Debug, Default)]
pub struct WriteWindow {
    in_flight: Work,
    /// The smallest size of all windows together, which is an iteration's budget, and this one's part of it.
    server_minimum: Work,
    minimum: Work,
    /// The size by recent throughput; `None` while the load is too low to say anything about the capacity.
    measured: Option<Work>,
    /// The period for which that size was measured. The size shrinks with it.
    measured_period: Duration,
    /// Latency of a write that does not queue.
    base_latency: Duration,
    /// Start of the current measurement, the writes completed since then, their lowest and highest latency, and the
    /// most that was in flight.
    measuring_since: Instant,
    completed: Work,
    fastest: Option<Duration>,
    slowest: Duration,
    peak: Work,
    /// Number of the measurement within the cycle.
    phase: u32,
    /// Number of the server's last probe.
    probes: u64,
    /// Time of the last write of a light client, if that is recent.
    light_write_at: Option<Instant>,
    /// Connections whose next write waits.
    waiting: ConnQueue,
    /// The connection that is being served after waiting, and what was in flight before.
    serving: Option<(ConnId, Work)>,
}

fn weight_in_flight(conn: &Conn) -> Work {
    conn.requests.submissions().map(|submission| submission.weight).sum()
}

impl WriteWindow {
    pub fn new(minimum: Work) -> WriteWindow {
        WriteWindow { server_minimum: minimum, minimum, ..WriteWindow::default() }
    }

    /// Returns true if the connection may submit a write of this length now. Otherwise it waits for the window.
    pub fn admits(&mut self, conn: &Conn, bytes: usize) -> bool {
        let is_next = self.waiting.is_empty() || self.serving.is_some_and(|(id, _)| id == conn.id());
        let is_short = bytes <= SHORT_BYTES && conn.requests.trailing_read_cost() <= work::reply(SMALL_OUTPUT);
        let always = if is_short { ALWAYS_PENDING } else { 1 };
        // A lost connection is closed as soon as it cannot continue.
        let is_admitted = is_next && self.is_open() || conn.requests.submitted() < always || conn.is_gone();
        if !is_admitted {
            self.waiting.push(conn, false);
        }
        is_admitted
    }

    pub fn is_waiting(&self, id: ConnId) -> bool {
        self.waiting.contains(id)
    }

    /// Returns true if a waiting connection can submit writes.
    pub fn is_due(&self) -> bool {
        !self.waiting.is_empty() && self.is_open()
    }

    /// Lets the next waiting connection fill the window, until [`WriteWindow::end_serving`].
    pub fn begin_serving(&mut self, conns: &Connections) -> Option<ConnId> {
        let id = conns.id_of(self.is_open().then(|| self.waiting.pop())??);
        self.serving = Some((id, self.in_flight));
        Some(id)
    }

    pub fn end_serving(&mut self, conn: &Conn, has_more: bool) {
        let (_, before) = self.serving.take().expect("the connection was being served");
        self.waiting.charge(conn, self.in_flight - before);
        if has_more {
            self.waiting.push(conn, false);
        }
    }

    pub fn in_flight(&self) -> Work {
        self.in_flight
    }

    /// Counts a write, and returns its weight. That includes the cost of the reads that it overtakes: they run before
    /// it is applied, so all later writes wait for them too.
    pub fn submitted(&mut self, bytes: usize, read_cost: Work) -> Work {
        let weight = work::CHANGE + bytes as Work + read_cost;
        self.in_flight += weight;
        self.peak = self.peak.max(self.in_flight);
        weight
    }

    /// `latency` is `None` without a transaction: a rejection or a `sync` needs no fsync, so a slow disk would seem fast.
    pub fn answered(&mut self, weight: Work, latency: Option<Duration>) {
        self.in_flight -= weight;
        self.completed += weight;
        let Some(latency) = latency else { return };
        self.fastest = Some(self.fastest.map_or(latency, |fastest| fastest.min(latency)));
        self.slowest = self.slowest.max(latency);
        self.base_latency = self.base_latency.min(latency);
    }

    /// Notes whether an answered write has come from a light client: it was short, with few requests before and behind.
    pub fn note_client(&mut self, submission: &Submission, requests_behind: usize) {
        if submission.bytes <= SHORT_BYTES && submission.requests_before + requests_behind < ALWAYS_PENDING {
            self.light_write_at = Some(submission.submitted_at);
        }
    }

    /// Forgets a connection and its writes.
    pub fn remove(&mut self, conn: &Conn) {
        self.in_flight -= weight_in_flight(conn);
        self.waiting.remove(conn);
    }

    /// Returns true if the writes of this frontend can delay those of others.
    pub fn is_in_use(&self) -> bool {
        self.peak >= self.minimum / 8
    }

    /// Returns true if more than the minimum may have been in flight. The latency then includes queueing, and would make
    /// the window larger still.
    pub fn may_queue(&self) -> bool {
        self.peak >= self.minimum && self.measured.is_none_or(|size| size > self.minimum)
    }

    /// Adapts the size. The windows of a server fill one queue, so they share the minimum, and probe together.
    pub fn tick(&mut self, now: Instant, share: &Share) {
        self.waiting.reset_if_idle();
        self.minimum = self.server_minimum.div_ceil(1 + share.others.writing as Work);
        self.light_write_at = share.exchange_light_write(self.light_write_at);
        self.measure(now, share.others.queueing > 0);
        let latest = share.exchange_probe(self.probes);
        if core::mem::replace(&mut self.probes, latest) != latest && self.measured.is_some() && !self.is_probing() {
            self.phase = CYCLE - 2;
        }
    }

    fn measure(&mut self, now: Instant, others_may_queue: bool) {
        self.light_write_at.take_if(|at| now.since(*at) > LIGHT_MEMORY);
        let (elapsed, is_underused) = (now.since(self.measuring_since), self.peak < self.minimum);
        // A queue completes in batches, so a measurement that is shorter than its latency would overrate the throughput.
        if elapsed < self.period().max(self.slowest) || self.completed == 0 && !is_underused {
            return;
        }
        let is_unloaded = !self.may_queue() && !others_may_queue || self.phase == CYCLE - 1;
        // Both measurements of a probe count: another window may have begun it a tick earlier, and so end it.
        if let Some(fastest) = self.fastest.take_if(|_| self.phase != CYCLE - 2).filter(|_| is_unloaded) {
            // One stall of a disk must not open the window for seconds.
            self.base_latency = fastest.min(TARGET_DELAY + 2 * self.base_latency);
        }
        let completed = u128::from(core::mem::take(&mut self.completed));
        let by_throughput = (completed * self.period().as_nanos() / elapsed.as_nanos()).try_into().unwrap_or(Work::MAX);
        // Without a queue, the throughput only shows how much the clients have sent.
        let had_queue = core::mem::take(&mut self.slowest) > self.period();
        // The first window to end its probe has the ensemble to itself for a moment.
        let follows_probe = self.phase == 0 && self.measured.is_some();
        if is_underused {
            (self.measured, self.phase) = (None, 0);
        } else if !self.is_probing() && !follows_probe {
            self.measured = Some(if had_queue { by_throughput } else { by_throughput.max(self.size()) });
            self.measured_period = self.period();
        }
        (self.measuring_since, self.peak, self.phase) = (now, self.in_flight, (self.phase + 1) % CYCLE);
        self.probes += u64::from(self.phase == CYCLE - 2);
    }

    fn is_probing(&self) -> bool {
        self.phase >= CYCLE - 2
    }

    fn size(&self) -> Work {
        match self.measured {
            _ if self.is_probing() => self.minimum,
            Some(measured) => {
                let share = self.period().div_duration_f64(self.measured_period).min(1.0);
                ((measured as f64 * share) as Work).max(self.minimum)
            }
            // An iteration takes about a millisecond.
            None => self.minimum.saturating_mul(self.period().as_millis().min(INITIAL_MAX) as Work),
        }
    }

    fn period(&self) -> Duration {
        let target = if self.light_write_at.is_some() { LIGHT_TARGET_DELAY } else { TARGET_DELAY };
        target + 2 * self.base_latency
    }

    fn is_open(&self) -> bool {
        self.in_flight < self.size()
    }

    pub fn invariants(&self, conns: &Connections) -> Result<(), Violation> {
        let submitted: Work = conns.iter().map(weight_in_flight).sum();
        require(self.in_flight == submitted, "the window counts all submitted writes")?;
        self.waiting.invariants(conns)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frontend::admission::{Totals, Usage};
    use std::sync::Arc;

    /// Keeps the windows of a server full for a minute, against an ensemble with this latency without load and this
    /// capacity in work per millisecond. Returns the share of the capacity that is used in the second half, and the
    /// highest latency then.
    fn saturate(windows: &mut [(WriteWindow, Share)], now: &mut u64, base_ms: u64, capacity: Work) -> (f64, u64) {
        let (mut used, mut slowest) = (0, 0);
        for tick in 0..3_000 {
            let latency_ms = base_ms.max(windows.iter().map(|(window, _)| window.size()).sum::<Work>() / capacity);
            *now += 20_000_000;
            for (window, share) in &mut *windows {
                let size = window.size();
                let completed = size * 20 / latency_ms;
                let weight = window.submitted(completed as usize, 0);
                window.answered(weight, Some(Duration::from_millis(latency_ms)));
                window.peak = size;
                let (writing, queueing) = (window.is_in_use().into(), window.may_queue().into());
                share.exchange(Usage { writing, queueing, ..Usage::default() });
                window.tick(Instant(*now), share);
                if tick >= 1_500 {
                    (used, slowest) = (used + completed, slowest.max(latency_ms));
                }
            }
        }
        (used as f64 / (30_000 * capacity) as f64, slowest)
    }

    #[test]
    fn windows_saturate_the_link_without_a_long_queue() {
        for count in [1, 8] {
            let (totals, mut now) = (Arc::new(Totals::default()), 0);
            let window = |index: u32| {
                let mut share = Share::default();
                share.totals = Arc::clone(&totals);
                // Their cycles begin at different times.
                (WriteWindow { phase: 4 * index, ..WriteWindow::new(work::ITERATION) }, share)
            };
            let mut windows: Vec<_> = (0..count).map(window).collect();
            // The same windows go through all changes of the path.
            for (base_ms, capacity) in [(1, 500_000), (200, 500_000), (2, 2_000_000), (30, 100_000), (1, 300_000)] {
                let (used, latency_ms) = saturate(&mut windows, &mut now, base_ms, capacity);
                assert!(used > 0.9, "{count} windows: {used} of the capacity at {base_ms} ms");
                assert!(latency_ms <= 2 * base_ms + 25, "{count} windows: {latency_ms} ms instead of {base_ms}");
            }
        }
    }

    #[test]
    fn batches_that_complete_together_do_not_keep_a_long_queue() {
        let (mut window, share) = (WriteWindow::new(work::ITERATION), Share::default());
        let weight = window.submitted(32 << 20, 0);
        for tick in 1..=20 {
            window.answered(weight / 20, Some(Duration::from_millis(400)));
            window.tick(Instant(tick * 20_000_000), &share);
            assert_eq!(window.measured.is_some(), tick == 20);
        }
    }

    #[test]
    fn the_size_shrinks_at_once_with_the_latency_without_load() {
        let mut window = WriteWindow { base_latency: Duration::from_millis(80), ..WriteWindow::new(1) };
        (window.measured, window.measured_period) = (Some(7_000), window.period());
        window.answered(0, Some(Duration::from_millis(10)));
        assert!((1_399..=1_400).contains(&window.size()), "{}", window.size());
    }

    #[test]
    fn a_small_window_does_not_take_the_queue_of_others_for_the_latency_without_load() {
        for (queueing, base_ms) in [(0, 10), (1, 0)] {
            let (mut window, mut share) = (WriteWindow::new(work::ITERATION), Share::default());
            share.others.queueing = queueing;
            let weight = window.submitted(100, 0);
            window.answered(weight, Some(Duration::from_millis(10)));
            window.tick(Instant(20_000_000), &share);
            assert_eq!(window.base_latency, Duration::from_millis(base_ms));
        }
    }
}
