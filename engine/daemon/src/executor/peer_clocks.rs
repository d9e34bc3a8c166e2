//! Compares the wall clocks of the servers, which exchange their readings over the links. The caller reads the clocks.
//!
//! The leader's clock decides when TTL znodes expire, and which timestamps clients see. A leader with a skewed clock
//! uses the median time of all servers instead of its own.

use ringkeeper_core::ids::ServerId;
use ringkeeper_core::peer::CLOCK_BYTES;
use std::collections::BTreeMap;
use std::time::Duration;

/// Largest clock skew that is not corrected. Usual TTLs are longer.
pub(crate) const TOLERATED_SKEW_MS: i64 = 1_000;
/// A reading is ignored if its round trip exceeds that of the last accepted reading by more than this.
const MAX_EXTRA_DELAY: Duration = Duration::from_millis(TOLERATED_SKEW_MS as u64);

// Layout of a message: a flag byte, and two little-endian `i64` with the sender's time and its measured offset.
const HAS_OFFSET_POSITION: usize = 0;
const TIME_POSITION: usize = 1;
const OFFSET_POSITION: usize = 9;

/// Measured differences between this server's clock and another one's, in milliseconds.
#[derive(Clone, Copy, Debug, Default)]
struct PeerOffsets {
    /// This server's time minus the peer's when its message came: the clocks' difference plus the time that the message
    /// took.
    local_offset: Option<i64>,
    /// The same, as the peer has measured it.
    remote_offset: Option<i64>,
}

impl PeerOffsets {
    /// Returns the peer's time minus this server's. Once both have measured, the times that messages take cancel out.
    fn ahead_ms(self) -> Option<i64> {
        let local_offset = self.local_offset?;
        Some(
            self.remote_offset
                .map_or(local_offset.saturating_neg(), |remote_offset| remote_offset.saturating_sub(local_offset) / 2),
        )
    }

    /// Returns the time that a message takes to the peer and back: the clocks' difference cancels out.
    fn round_trip(self) -> Option<Duration> {
        let ms = self.local_offset?.saturating_add(self.remote_offset?);
        // Rounding or a clock step can make the sum negative.
        Some(Duration::from_millis(u64::try_from(ms).unwrap_or(0)))
    }
}

/// Clocks of all servers, as this one has measured them. Those of servers that are gone are kept.
#[derive(Debug, Default)]
pub(super) struct PeerClocks {
    peers: BTreeMap<ServerId, PeerOffsets>,
    /// Readings of this server's monotonic and wall clocks at the last check for a clock step.
    last_readings: Option<(Duration, i64)>,
    /// Correction that was last logged, in milliseconds.
    logged_correction_ms: i64,
}

impl PeerClocks {
    /// Adjusts the measured differences if this server's wall clock was set since the last call.
    pub(super) fn adjust_for_clock_step(&mut self, monotonic: Duration, wall_ms: i64) {
        let (before, wall_ms_before) = self.last_readings.replace((monotonic, wall_ms)).unwrap_or((monotonic, wall_ms));
        let elapsed_ms = i64::try_from(monotonic.saturating_sub(before).as_millis()).unwrap_or(i64::MAX);
        let step_ms = wall_ms - wall_ms_before - elapsed_ms;
        for peer in self.peers.values_mut() {
            peer.local_offset = peer.local_offset.map(|local_offset| local_offset.saturating_add(step_ms));
            peer.remote_offset = peer.remote_offset.map(|remote_offset| remote_offset.saturating_sub(step_ms));
        }
    }

    /// Returns the message for a server: the time, and the difference measured at that server's last message.
    pub(super) fn message(&self, to: ServerId, wall_ms: i64) -> [u8; CLOCK_BYTES] {
        let local_offset = self.peers.get(&to).and_then(|peer| peer.local_offset);
        let mut bytes = [0; CLOCK_BYTES];
        bytes[HAS_OFFSET_POSITION] = local_offset.is_some().into();
        bytes[TIME_POSITION..OFFSET_POSITION].copy_from_slice(&wall_ms.to_le_bytes());
        bytes[OFFSET_POSITION..].copy_from_slice(&local_offset.unwrap_or_default().to_le_bytes());
        bytes
    }

    /// Records the clock reading of another server, unless it was delayed by more than `MAX_EXTRA_DELAY`.
    pub(super) fn record_reading(&mut self, from: ServerId, bytes: &[u8; CLOCK_BYTES], wall_ms: i64) {
        let i64_at = |at: usize| i64::from_le_bytes(core::array::from_fn(|n| bytes[at + n]));
        let local_offset = Some(wall_ms.saturating_sub(i64_at(TIME_POSITION)));
        let measured = PeerOffsets {
            local_offset,
            remote_offset: (bytes[HAS_OFFSET_POSITION] != 0).then(|| i64_at(OFFSET_POSITION)),
        };
        let peer = self.peers.entry(from).or_default();
        // Messages that a partition or a pause has delayed would look like clock skew.
        let is_delayed = peer
            .round_trip()
            .zip(measured.round_trip())
            .is_some_and(|(accepted, latest)| latest > accepted + MAX_EXTRA_DELAY);
        if !is_delayed {
            *peer = measured;
        }
    }

    /// Returns the time that a message takes to a server and back, as measured by the last accepted reading; `None`
    /// until both servers have measured their offset.
    pub(super) fn round_trip(&self, peer: ServerId) -> Option<Duration> {
        self.peers.get(&peer)?.round_trip()
    }

    /// Returns the median time of all servers minus this server's, in milliseconds. With an even number of servers,
    /// it uses the one of the two middle clocks that is closer to this server's.
    pub(super) fn behind_median_ms(&self) -> i64 {
        let mut times: Vec<i64> = self.peers.values().filter_map(|peer| peer.ahead_ms()).chain([0]).collect();
        times.sort_unstable();
        let middle = &times[(times.len() - 1) / 2..=times.len() / 2];
        let lower = middle[0];
        let upper = middle[middle.len() - 1];
        0.clamp(lower, upper)
    }

    /// Returns the milliseconds to add to this server's time for transactions; 0 while the skew is tolerated.
    pub(super) fn correction(&self) -> i64 {
        let behind = self.behind_median_ms();
        if behind.abs() > TOLERATED_SKEW_MS { behind } else { 0 }
    }

    /// Returns a message for the operator if the correction has begun, has ended, or has changed by more than
    /// [`TOLERATED_SKEW_MS`].
    pub(super) fn take_skew_message(&mut self) -> Option<String> {
        let correction = self.correction();
        if (correction - self.logged_correction_ms).abs() <= TOLERATED_SKEW_MS
            && (correction == 0) == (self.logged_correction_ms == 0)
        {
            return None;
        }
        self.logged_correction_ms = correction;
        let seconds = correction.unsigned_abs() as f64 / 1_000.0;
        Some(match correction {
            0 => "clock skew resolved: this server's clock matches the other servers again".to_owned(),
            _ => format!(
                "clock skew: this server's clock is {seconds:.1} s {} the majority of servers; synchronize it (NTP). \
                 While this server is the leader, it uses the other servers' time",
                if correction > 0 { "behind" } else { "ahead of" }
            ),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Servers with clocks that differ, and messages that take `latency_ms`.
    struct Servers {
        ahead: Vec<i64>,
        clocks: Vec<PeerClocks>,
        latency_ms: i64,
        now: i64,
    }

    fn id(at: usize) -> ServerId {
        ServerId(at as u8 + 1)
    }

    impl Servers {
        fn new(ahead: &[i64], latency_ms: i64) -> Servers {
            let clocks = ahead.iter().map(|_| PeerClocks::default()).collect();
            Servers { ahead: ahead.to_vec(), clocks, latency_ms, now: 0 }
        }

        /// Has each running server tell the others its time, three times.
        fn exchange(&mut self, running: &[usize]) {
            for _ in 0..3 {
                self.now += 1_000;
                for from in running {
                    let wall_ms = self.now + self.ahead[*from];
                    self.clocks[*from].adjust_for_clock_step(Duration::from_millis(self.now as u64), wall_ms);
                    for to in running.iter().filter(|to| *to != from) {
                        let message = self.clocks[*from].message(id(*to), wall_ms);
                        let arrives = self.now + self.latency_ms + self.ahead[*to];
                        self.clocks[*to].record_reading(id(*from), &message, arrives);
                    }
                }
            }
        }

        fn corrections(&self) -> Vec<i64> {
            self.clocks.iter().map(PeerClocks::correction).collect()
        }
    }

    #[test]
    fn clock_is_corrected_to_the_majority() {
        for latency_ms in [0, 1, 300] {
            let mut servers = Servers::new(&[0, 3_600_000, 20], latency_ms);
            servers.exchange(&[0, 1, 2]);
            assert_eq!(servers.corrections(), [0, -3_599_980, 0], "messages take {latency_ms} ms");
            let round_trip = Some(Duration::from_millis(2 * latency_ms as u64));
            assert_eq!(
                [1, 2].map(|peer| servers.clocks[0].round_trip(id(peer))),
                [round_trip; 2],
                "whatever the clocks say"
            );
            // The leader dies; the server with the wrong clock remembers the others' times.
            servers.exchange(&[1, 2]);
            assert_eq!(servers.corrections()[1], -3_599_980);
        }
        let mut two = Servers::new(&[0, 60_000], 5);
        two.exchange(&[0, 1]);
        assert_eq!(two.corrections(), [0, 0], "nobody knows who is right");
    }

    #[test]
    fn correction_is_dropped_as_soon_as_the_clock_is_fixed() {
        let mut servers = Servers::new(&[0, -60_000, 0], 2);
        servers.exchange(&[0, 1, 2]);
        assert!(servers.clocks[1].take_skew_message().is_some_and(|message| message.contains("60.0 s behind")));
        assert_eq!(servers.clocks[1].take_skew_message(), None);
        servers.ahead[1] = 0;
        servers.now += 1_000;
        servers.clocks[1].adjust_for_clock_step(Duration::from_millis(servers.now as u64), servers.now);
        assert_eq!(servers.clocks[1].correction(), 0);
        assert!(servers.clocks[1].take_skew_message().is_some_and(|message| message.contains("resolved")));
    }

    #[test]
    fn messages_delayed_by_a_partition_do_not_count_as_clock_skew() {
        let mut servers = Servers::new(&[0, 0, 0], 2);
        servers.exchange(&[0, 1, 2]);
        let held: Vec<_> = [1, 2].map(|from| (id(from), servers.clocks[from].message(id(0), servers.now))).into();
        servers.now += 60_000;
        for (from, message) in held {
            servers.clocks[0].record_reading(from, &message, servers.now);
            assert_eq!(servers.clocks[0].round_trip(from), Some(Duration::from_millis(4)));
        }
        assert_eq!((servers.corrections(), servers.clocks[0].take_skew_message()), (vec![0; 3], None));
    }

    #[test]
    fn late_first_messages_do_not_distort_the_round_trip_time() {
        let mut servers = Servers::new(&[0, 0], 2);
        // Both are on their way at the same time, so neither tells what its receiver has measured.
        let crossing = [0, 1].map(|from| (from, servers.clocks[from].message(id(1 - from), servers.now)));
        servers.now += 3_000;
        for (from, message) in crossing {
            servers.clocks[1 - from].record_reading(id(from), &message, servers.now);
        }
        servers.exchange(&[0, 1]);
        assert_eq!(servers.clocks[0].round_trip(id(1)), Some(Duration::from_millis(4)));
    }
}
