//! Failure detection by heartbeats, which go over every link. A peer is declared failed after a multiple of the largest
//! recent gap between its messages, within bounds. So three servers and their load on two busy cores do not lose each
//! other, and servers with cores of their own notice a failure early.

use super::{Effect, Message, Notice, Timing, Zab};
use crate::ids::{Instant, ServerId};
use core::time::Duration;

/// Number of heartbeats after which a gap begins to be forgotten, a second by default. Over a long link a lost packet
/// is a gap of some 300 ms, which comes again within seconds: it must not be forgotten by then, or each loss deposes a
/// leader.
const MEMORY: u32 = 25;

/// Gaps between the messages of a peer, or between the iterations of this server.
#[derive(Clone, Copy, Hash, Debug)]
pub(super) struct PeerLiveness {
    last: Instant,
    /// The largest gap lately; falls by an eighth whenever there was no larger one for [`MEMORY`] heartbeats.
    gap: Duration,
    fallen: Instant,
    /// Time that a message takes to the peer and back, as far as is known.
    round_trip: Duration,
}

impl PeerLiveness {
    pub(super) fn new(now: Instant) -> PeerLiveness {
        PeerLiveness { last: now, gap: Duration::ZERO, fallen: now, round_trip: Duration::ZERO }
    }

    pub(super) fn heard(&mut self, now: Instant, timing: &Timing) {
        let gap = now.since(self.last);
        if gap >= self.gap {
            (self.gap, self.fallen) = (gap, now);
        } else if now.since(self.fallen) >= timing.heartbeat * MEMORY {
            (self.gap, self.fallen) = (self.gap - self.gap / 8, now);
        }
        self.last = now;
    }

    /// Excludes the time `lost`, for which this server itself was paused, from the peer's silence: it could not have
    /// heard anything.
    pub(super) fn discount_local_pause(&mut self, now: Instant, lost: Duration) {
        self.last = self.last.plus(lost).min(now);
    }

    /// Returns the time without a message after which the peer is declared failed.
    pub(super) fn timeout(&self, timing: &Timing) -> Duration {
        (self.gap * timing.silence_factor).max(self.shortest_timeout(timing)).min(timing.silence_max)
    }

    /// It grows with the distance. TCP needs more than a round trip to send a lost packet again, and some congestion
    /// controls, such as BBR, almost stop for a round trip every few seconds.
    fn shortest_timeout(&self, timing: &Timing) -> Duration {
        timing.silence_min + self.round_trip * 2
    }

    /// Returns true if the peer has been heard so recently that it is far from any timeout.
    pub(super) fn is_punctual(&self, now: Instant, timing: &Timing) -> bool {
        self.silence(now) <= self.shortest_timeout(timing) / 2
    }

    pub(super) fn last_heard(&self) -> Instant {
        self.last
    }

    /// Returns the time since the peer was last heard.
    pub(super) fn silence(&self, now: Instant) -> Duration {
        now.since(self.last)
    }

    /// Returns true if the peer has been silent for too long.
    pub(super) fn has_timed_out(&self, now: Instant, timing: &Timing) -> bool {
        self.silence(now) > self.timeout(timing)
    }
}

impl Zab {
    /// Notes the time that a message takes to a peer and back.
    pub fn round_trip(&mut self, peer: ServerId, takes: Duration) {
        if let Some(liveness) = self.shared.peers.liveness_mut(peer) {
            liveness.round_trip = takes;
        }
    }

    /// Returns the time until which neither heartbeats nor failure detection need a tick; `None` unless this server
    /// leads or follows an established leader.
    pub fn idle_until(&self) -> Option<Instant> {
        let is_established = self.broadcast().is_some() || self.source().is_some();
        // A longer sleep would count as a pause of this server.
        let latest = self.shared.now.plus(self.usual_gap());
        is_established.then(|| self.shared.peers.next_deadline(&self.shared.timing).map_or(latest, |at| at.min(latest)))
    }

    /// Reports the gap in a peer's messages that ends now, if it was long enough for a failover.
    pub(super) fn report_silence(&mut self, peer: ServerId) {
        let shared = &self.shared;
        let Some(liveness) = shared.peers.liveness(peer) else { return };
        let silence = liveness.silence(shared.now);
        // The links of observers may be spare ones, with fewer pings.
        let is_regular = || [peer, shared.id()].iter().all(|id| shared.voters.quorum().is_voter(*id));
        if silence > liveness.shortest_timeout(&shared.timing) && (is_regular() || !shared.is_alive(peer)) {
            self.shared.emit(Effect::Notice(Notice::MissedHeartbeats { peer, silence }));
        }
    }

    /// Returns true if this server's leader has timed out. An observer may still get the transactions from its master.
    pub fn has_lost_leader(&self) -> bool {
        self.following().is_some_and(|following| !self.shared.is_alive(following.leader()))
    }

    /// On the leader, notifies the peers whose heartbeats are missing, or have just returned.
    pub(super) fn notify_unheard_peers(&mut self) {
        if self.broadcast().is_none() {
            return;
        }
        let (now, timing) = (self.shared.now, &self.shared.timing);
        for (id, silence) in self.shared.peers.due_for_silence_report(now, timing, |id| self.is_spare_link(id)) {
            self.shared.peers.set_silence_reported(id, (!silence.is_zero()).then_some(now));
            self.shared.send(id, Message::Unheard { silence });
        }
    }

    /// Sends a ping over every link that has been idle for a heartbeat interval, whatever this server's role. Links
    /// that no server depends on get fewer.
    pub(super) fn send_heartbeats(&mut self) {
        for id in self.shared.peers.due_for_ping(self.shared.now, self.shared.timing.heartbeat) {
            let is_spare = self.is_spare_link(id);
            self.shared.peers.pace_pings(id, is_spare);
            self.shared.send(id, Message::Ping);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(n: u64) -> Instant {
        Instant(n * 1_000_000)
    }

    #[test]
    fn the_timeout_follows_the_gaps_within_bounds() {
        let timing = Timing::default();
        let mut liveness = PeerLiveness::new(ms(0));
        assert_eq!(liveness.timeout(&timing), timing.silence_min);
        liveness.heard(ms(200), &timing);
        assert_eq!(liveness.timeout(&timing), Duration::from_millis(600));
        for n in 1..100 {
            liveness.heard(ms(200 + n * 40), &timing);
        }
        assert!(liveness.timeout(&timing) > timing.silence_min * 5 / 4, "a gap is remembered for seconds");
        for n in 100..1_000 {
            liveness.heard(ms(200 + n * 40), &timing);
        }
        assert_eq!(liveness.timeout(&timing), timing.silence_min);
        liveness.heard(ms(100_000), &timing);
        assert_eq!(liveness.timeout(&timing), timing.silence_max);
    }

    #[test]
    fn timeout_recovers_after_a_gap_at_any_message_rate() {
        let timing = Timing::default();
        for step in [1, 5, 40] {
            let mut liveness = PeerLiveness::new(ms(0));
            liveness.heard(ms(2_000), &timing);
            for n in (2_000..30_000).step_by(step) {
                liveness.heard(ms(n), &timing);
            }
            assert_eq!(liveness.timeout(&timing), timing.silence_min, "a message every {step} ms");
        }
    }

    #[test]
    fn a_far_peer_may_be_silent_for_two_round_trips_more() {
        let timing = Timing::default();
        let mut liveness = PeerLiveness::new(ms(0));
        for (round_trip, timeout) in [(80, 410), (400, 1_050), (2_000, 1_500), (0, 250)] {
            liveness.round_trip = Duration::from_millis(round_trip);
            assert_eq!(liveness.timeout(&timing), Duration::from_millis(timeout));
        }
    }

    /// BBR, as measured with servers 400 ms apart: every ten seconds hardly anything passes for 310 ms.
    #[test]
    fn a_far_peer_does_not_time_out_when_congestion_control_probes_the_path() {
        let timing = Timing { silence_min: Duration::from_millis(170), ..Timing::default() };
        let mut liveness = PeerLiveness::new(ms(0));
        liveness.round_trip = Duration::from_millis(400);
        for start in (0..100_000).step_by(10_000) {
            for heard in (start..start + 9_700).step_by(40) {
                assert!(!liveness.has_timed_out(ms(heard), &timing), "after {heard} ms");
                liveness.heard(ms(heard), &timing);
            }
        }
    }

    #[test]
    fn a_local_pause_does_not_count_against_a_peer() {
        let timing = Timing::default();
        let mut liveness = PeerLiveness::new(ms(0));
        assert!(liveness.has_timed_out(ms(1000), &timing));
        liveness.discount_local_pause(ms(1000), Duration::from_millis(900));
        assert!(!liveness.has_timed_out(ms(1000), &timing));
    }
}
