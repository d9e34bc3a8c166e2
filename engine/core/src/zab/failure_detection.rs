//! Failure detection by silence. Heartbeats go over every link; a peer is given up after a multiple of the largest gap that was
//! lately seen between its messages, within bounds. So three servers and their load on two busy cores do not lose each other, and
//! servers with cores of their own notice silence early.

use super::leader::Leading;
use super::{Electorate, Message, Quorum, Role, RoleStatus, Shared, Status, StepDown, Zab};
use crate::ids::{Instant, ServerId, Zxid};
use crate::settings;
use core::time::Duration;
use std::collections::BTreeMap;

settings! {
    /// Settings of failure detection.
    #[derive(Clone, Copy, Hash, Debug)]
    pub struct Timing {
        /// Longest time that a link is left idle, unless no server depends on it.
        pub heartbeat: Duration = Duration::from_millis(40),
        /// Shortest silence after which a peer can be given up.
        pub silence_min: Duration = Duration::from_millis(250),
        /// Longest silence before a peer is given up.
        pub silence_max: Duration = Duration::from_millis(1500),
        /// Silence before a peer is given up, as a multiple of the largest recent gap.
        pub silence_factor: u32 = 3,
        /// Time that a candidate waits for other voters after the first quorum of votes.
        pub finalize: Duration = Duration::from_millis(10),
        /// A leader that is not joined by a quorum in this time gives up.
        pub join: Duration = Duration::from_millis(500),
        /// A leader whose quorum is not synchronised in this time gives up.
        pub sync: Duration = Duration::from_secs(20),
        /// A leader whose log makes no progress for this time gives up.
        pub disk_stall: Duration = Duration::from_secs(2),
        /// A follower whose own disk lacks committed transactions for this time is late; if the disk is full, for a tenth of it.
        pub lag: Duration = Duration::from_secs(5),
    }
}

/// Number of heartbeats after which a gap begins to be forgotten, a second by default. Over a long link a lost packet is a gap of
/// some 300 ms, which comes again within seconds: it must not be forgotten by then, or each loss deposes a leader.
const MEMORY: u32 = 25;

/// Largest number of heartbeat intervals between two pings over a spare link.
const SPARE: u32 = 10;

/// Gaps between the messages of a peer, or between the turns of this server.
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

    /// Excludes the time `lost`, for which this server itself was away, from the peer's silence: it could not have heard
    /// anything.
    pub(super) fn discount_local_pause(&mut self, now: Instant, lost: Duration) {
        self.last = self.last.plus(lost).min(now);
    }

    /// Returns the silence after which the peer is given up.
    ///
    /// The shortest one grows with the distance. TCP needs more than a round trip to send a lost packet again, and some
    /// congestion controls, such as BBR, almost stop for a round trip every few seconds.
    pub(super) fn timeout(&self, timing: &Timing) -> Duration {
        let least = timing.silence_min + self.round_trip * 2;
        (self.gap * timing.silence_factor).max(least).min(timing.silence_max)
    }

    pub(super) fn last_heard(&self) -> Instant {
        self.last
    }

    /// Returns the time since the peer was last heard.
    pub(super) fn silence(&self, now: Instant) -> Duration {
        now.since(self.last)
    }

    /// Returns true if the peer has been silent for too long.
    pub(super) fn is_silent(&self, now: Instant, timing: &Timing) -> bool {
        self.silence(now) > self.timeout(timing)
    }
}

// Disks that are full, or too slow.
//
// A leader whose disk is full steps down as soon as the others can go on without it, and one of them has everything: then nothing
// is lost, and its clients' requests wait for a moment. A server whose disk is full is a candidate only if no other server could
// be elected: reads need a leader, too. If there is no quorum of disks with room, every server keeps its role.
//
// A follower shows committed transactions when it has them. A follower whose own disk lacks them for too long will fall behind,
// if it has not yet: it is [late](super::Zab::is_late), whatever the reason.

/// Returns true if the others can elect one of themselves without this server, whose disk is full.
pub(super) fn is_spared(quorum: &Quorum, id: ServerId, own: &Status, peers: &BTreeMap<ServerId, Status>) -> bool {
    let electorate = Electorate::of(quorum, id, own.rights, peers);
    let seen = |server: ServerId| if server == id { Some(own) } else { peers.get(&server) };
    let votes = |server: ServerId| seen(server).filter(|status| electorate.admits(status.rights));
    let voters = || quorum.voters().filter_map(votes);
    let with_room = || voters().filter(|status| !status.full);
    // A server that leads or follows does not report the end of its history, which may be the longest.
    if with_room().any(|status| !matches!(status.role, RoleStatus::Looking { .. })) {
        return true;
    }
    let supports = |status: &Status, voter| {
        status.reaches.contains(voter) && seen(voter).is_none_or(|voter| electorate.admits(voter.rights))
    };
    let fit = with_room().filter(|status| quorum.is_reached_by(|voter| supports(status, voter)));
    let longest = fit.map(|status| (status.current, status.last)).max();
    // A voter with a longer history than the leader's would end its epoch at once.
    longest.is_some_and(|longest| voters().all(|status| (status.current, status.last) <= longest))
}

impl Leading {
    /// Returns true if a quorum of other servers follows this leader and has room on its disks.
    fn is_dispensable(&self, shared: &Shared) -> bool {
        shared.quorum.is_reached_by(|id| id != shared.id && self.can_write(shared, id))
    }

    fn can_write(&self, shared: &Shared, follower: ServerId) -> bool {
        let peer = shared.peers.get(&follower).filter(|peer| !peer.liveness.is_silent(shared.now, &shared.timing));
        let status = peer.and_then(|peer| peer.status.as_ref());
        self.learners.contains_key(&follower) && status.is_some_and(|status| status.rights.member && !status.full)
    }

    /// Returns true if this leader's disk is full and it is about to step down: until then nothing more is proposed. If that
    /// takes longer than `disk_stall`, returns false, so that waiting clients get an error.
    fn hands_over(&self, shared: &Shared) -> bool {
        let full = shared.full_since.filter(|since| shared.now.since(*since) <= shared.timing.disk_stall);
        full.is_some() && self.broadcast.is_some() && self.is_dispensable(shared)
    }

    /// Makes a leader whose disk is full step down when a server that can write has everything that was proposed.
    pub(super) fn make_way(&self, shared: &Shared) -> Result<(), StepDown> {
        let Some(broadcast) = self.broadcast.as_ref().filter(|_| shared.full_since.is_some()) else { return Ok(()) };
        let last = shared.history.last();
        let has_all = |id: ServerId| self.learners.get(&id).is_some_and(|learner| learner.acked >= last);
        let could_lead = |id: ServerId| has_all(id) && self.can_write(shared, id);
        let settled = broadcast.committed() >= last && shared.quorum.voters().any(could_lead);
        if settled && self.is_dispensable(shared) { Err(StepDown::DiskFull) } else { Ok(()) }
    }

    /// Returns a follower that should lead instead, if nothing has been committed for too long because disks of followers hang: one with
    /// links to a quorum that does without them.
    pub(super) fn better_placed(&mut self, shared: &Shared) -> Option<ServerId> {
        self.commit_waits = match self.commit_waits {
            _ if self.broadcast.is_none() || shared.durable <= shared.committed => None,
            Some(waits) if waits.1 == shared.committed => Some(waits),
            _ => Some((shared.now, shared.committed)),
        };
        let (_, committed) =
            self.commit_waits.filter(|(since, _)| shared.now.since(*since) > shared.timing.disk_stall)?;
        let hangs = |id: ServerId| self.learners.get(&id).is_some_and(|learner| learner.acked <= committed);
        let could_lead = |id: &ServerId| {
            let has_more = self.learners.get(id).is_some_and(|learner| learner.acked > committed);
            let status = shared.seen(*id).filter(|status| has_more && status.rights.member && !status.full);
            let supports = |status: &Status, voter| status.reaches.contains(voter) && !hangs(voter);
            status.is_some_and(|status| status.quorum(&shared.quorum).is_reached_by(|voter| supports(status, voter)))
        };
        shared.quorum.voters().filter(|id| shared.quorum.list().has_weight(*id)).find(could_lead)
    }

    /// Makes a leader whose disk makes no progress step down, if another server can lead.
    pub(super) fn watch_log(&mut self, shared: &Shared) -> Result<(), StepDown> {
        let established = self.broadcast.is_some();
        if shared.is_alone() || established && !self.is_dispensable(shared) {
            self.log_waits = None;
            return Ok(());
        }
        let stalled = |since: Instant| shared.now.since(since) > shared.timing.disk_stall;
        self.log_waits = match self.log_waits {
            _ if shared.has_durable(shared.history.last()) => None,
            Some((since, durable)) if durable == shared.durable => {
                if stalled(since) {
                    return Err(StepDown::DiskStalled);
                }
                Some((since, durable))
            }
            _ => Some((shared.now, shared.durable)),
        };
        Ok(())
    }
}

/// Committed transactions that a follower's own disk lacks, and for how long.
#[derive(Clone, Hash, Debug, Default)]
pub(super) struct Lag {
    /// Everything through this transaction was committed at this time, and is not all on this disk.
    mark: Option<(Zxid, Instant)>,
    late: bool,
}

impl Lag {
    pub(super) fn extend_timeout(&mut self, by: Duration) {
        self.mark = self.mark.map(|(mark, since)| (mark, since.plus(by)));
    }

    /// Returns true if committed transactions have not even been received for half of the time after which this server is late.
    pub(super) fn is_of_source(&self, shared: &Shared) -> bool {
        let patience = shared.timing.lag / 2;
        self.mark.is_some_and(|(mark, since)| shared.history.last() < mark && shared.now.since(since) > patience)
    }

    /// Updates the lag. `committed` is the newest commit that the leader has reported.
    pub(super) fn watch(&mut self, shared: &Shared, committed: Zxid) {
        // A full disk will not have the transactions soon.
        let patience = if shared.full_since.is_some() { shared.timing.lag / 10 } else { shared.timing.lag };
        let took = self.mark.map_or(Duration::ZERO, |(_, since)| shared.now.since(since));
        if self.mark.is_some_and(|(mark, _)| shared.durable < mark) {
            self.late |= took > patience;
            return;
        }
        // Transactions that were committed since then are at most as old as that.
        self.late &= took > patience;
        self.mark = (shared.durable < committed).then_some((committed, shared.now));
    }
}

impl Zab {
    /// Notes the time that a message takes to a peer and back.
    pub fn round_trip(&mut self, peer: ServerId, takes: Duration) {
        if let Some(peer) = self.shared.peers.get_mut(&peer) {
            peer.liveness.round_trip = takes;
        }
    }

    pub fn log_room(&mut self, room: bool) {
        self.shared.full_since = if room { None } else { self.shared.full_since.or(Some(self.shared.now)) };
    }

    /// Sends a ping over every link that has been idle for a heartbeat interval, whatever this server's role. Links that no server
    /// depends on get fewer.
    pub(super) fn heartbeat(&mut self) {
        let (now, every) = (self.shared.now, self.shared.timing.heartbeat);
        let is_due = |(_, peer): &(&ServerId, &super::shared::Peer)| now.since(peer.sent) >= every * peer.pace;
        let due = self.shared.peers.iter().filter(is_due).map(|(id, _)| (*id, self.is_spare_link(*id)));
        for (id, is_spare) in due.collect::<Vec<(ServerId, bool)>>() {
            if let Some(peer) = self.shared.peers.get_mut(&id) {
                // A peer tolerates silences that are longer than the last ones, but not at once ten times as long.
                peer.pace = if is_spare { SPARE.min(peer.pace * 2) } else { 1 };
            }
            self.shared.send(id, Message::Ping);
        }
    }

    /// Returns true if proposals can reach enough disks, as far as is known: this server's disk has room, and so have those of a
    /// quorum.
    pub fn can_write(&self) -> bool {
        let full = |peer: &super::shared::Peer| peer.status.as_ref().is_some_and(|status| status.full);
        let with_room = |id: ServerId| !self.shared.peers.get(&id).is_some_and(full);
        let all_have_room = !self.shared.peers.values().any(full);
        self.shared.full_since.is_none() && (all_have_room || self.shared.quorum.is_reached_by(with_room))
    }

    /// Returns true if this server leads, and is about to step down for another one: requests should wait for that.
    pub fn hands_over(&self) -> bool {
        let Role::Leading(leading) = &self.role else { return false };
        leading.handover.is_some() || leading.hands_over(&self.shared) || leading.is_succeeded(&self.shared)
    }

    /// Returns true if this server follows, but its clients are better off elsewhere. Either its own disk has lacked committed
    /// transactions for too long, and they would read older and older states; or the leader does not hear it, and their writes would
    /// wait for ever.
    pub fn is_late(&self) -> bool {
        let Role::Following(following) = &self.role else { return false };
        following.active_epoch().is_some() && (following.lag.late || following.is_unheard(&self.shared))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(n: u64) -> Instant {
        Instant(n * 1_000_000)
    }

    #[test]
    fn patience_follows_the_gaps_within_bounds() {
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
    fn a_gap_is_forgotten_in_the_same_time_whether_much_or_little_is_heard() {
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
        for (round_trip, borne) in [(80, 410), (400, 1_050), (2_000, 1_500), (0, 250)] {
            liveness.round_trip = Duration::from_millis(round_trip);
            assert_eq!(liveness.timeout(&timing), Duration::from_millis(borne));
        }
    }

    /// BBR, as measured with servers 400 ms apart: every ten seconds hardly anything passes for 310 ms.
    #[test]
    fn a_far_peer_is_not_given_up_when_congestion_control_measures_the_way() {
        let timing = Timing { silence_min: Duration::from_millis(170), ..Timing::default() };
        let mut liveness = PeerLiveness::new(ms(0));
        liveness.round_trip = Duration::from_millis(400);
        for start in (0..100_000).step_by(10_000) {
            for heard in (start..start + 9_700).step_by(40) {
                assert!(!liveness.is_silent(ms(heard), &timing), "after {heard} ms");
                liveness.heard(ms(heard), &timing);
            }
        }
    }

    #[test]
    fn own_absence_is_no_silence() {
        let timing = Timing::default();
        let mut liveness = PeerLiveness::new(ms(0));
        assert!(liveness.is_silent(ms(1000), &timing));
        liveness.discount_local_pause(ms(1000), Duration::from_millis(900));
        assert!(!liveness.is_silent(ms(1000), &timing));
    }
}
