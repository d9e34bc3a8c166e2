//! Gaps between the iterations of this server's own event loop.
//!
//! The server was *busy* if its watchdog sent heartbeats during the gap ([`Message::HeartbeatSent`]), and *paused*
//! otherwise. Only timeouts depend on the difference. A leader that wrongly keeps its role still needs a quorum for
//! every commit.
//!
//! Heartbeats show only that the process lives. The driver also reports whether the server is *stalling*: one of its
//! event loops makes next to no progress. Such a server leads only while no other one can.

#[cfg(doc)]
use super::Message;
use super::failure_detection::PeerLiveness;
use super::{LeaderChange, Role, Zab};
use crate::ids::Instant;
use core::time::Duration;

#[derive(Clone, Hash, Debug)]
pub(super) struct Stalls {
    /// This server as its peers see it: every iteration, and every heartbeat of the watchdog, is a sign of life.
    own: PeerLiveness,
    /// True until the gap before this iteration has been checked.
    is_unchecked: bool,
    /// See [`Zab::set_stalling`].
    pub(super) is_stalling: bool,
}

impl Stalls {
    pub(super) fn new(now: Instant) -> Stalls {
        Stalls { own: PeerLiveness::new(now), is_unchecked: false, is_stalling: false }
    }
}

impl Zab {
    /// Advances the clock to `now`. The time for which this server could not read counts towards no timeout.
    pub fn advance_clock(&mut self, now: Instant) {
        self.check_stall();
        let previous = self.shared.now;
        self.shared.now = previous.max(now);
        if self.change.is_none() {
            self.change = Some(LeaderChange::begins(now));
            self.stalls = Stalls::new(now);
        } else {
            self.stalls.is_unchecked = true;
        }
        let lost = now.since(previous).saturating_sub(self.usual_gap());
        if !lost.is_zero() {
            self.shared.peers.discount_local_pause(now, lost);
            self.log_lag.discount(lost);
            match &mut self.role {
                Role::Leading(leading) => leading.extend_timeouts(lost),
                Role::Following(following) => following.extend_timeouts(lost),
                Role::Looking(_) => {}
            }
        }
    }

    /// Notes whether an event loop of this server makes next to no progress.
    pub fn set_stalling(&mut self, is_stalling: bool) {
        self.stalls.is_stalling = is_stalling;
    }

    /// Notes a heartbeat of the watchdog. It may be later than the time of this iteration, which has been slow already.
    pub(super) fn heartbeat_sent(&mut self, at: Instant) {
        self.note_own_activity(at);
    }

    /// Checks the gap before this iteration. That happens after the watchdog's heartbeats are known, and before any
    /// other input is handled.
    pub(super) fn check_stall(&mut self) {
        if core::mem::take(&mut self.stalls.is_unchecked) {
            self.note_own_activity(self.shared.now);
        }
    }

    /// Interrupts this leader if it has shown no sign of life for longer than its followers wait: they may have elected
    /// another one. Servers on busy cores pause again and again; their followers have seen such gaps, too, and wait
    /// longer. A candidate has no followers yet that could have declared it failed.
    fn note_own_activity(&mut self, at: Instant) {
        let own = &self.stalls.own;
        let (gap, timeout) = (own.silence(at), own.timeout(&self.shared.timing));
        if gap.is_zero() {
            return;
        }
        if gap > timeout.max(self.usual_gap()) && self.broadcast().is_some() && !self.shared.is_only_voter() {
            self.interrupt(self.shared.id(), own.last_heard(), true);
        }
        self.stalls.own.heard(at, &self.shared.timing);
    }

    pub(super) fn usual_gap(&self) -> Duration {
        self.shared.timing.heartbeat * 2
    }
}
