//! The servers that this one has links to: their newest statuses, whether they are reachable, and what they were sent.

use super::failure_detection::PeerLiveness;
use super::status::LastSentStatus;
use super::{Effect, LinkTraits, Message, Output, Shared, Status, Timing, Voters};
use crate::defect::inject_bug;
use crate::ids::{Instant, ServerId};
use core::time::Duration;
use std::collections::BTreeMap;

/// Largest number of heartbeat intervals between two pings over a spare link.
const MAX_SPARE_PACE: u32 = 10;
/// Time by which a ping may be early, so that a server that is awake anyway need not wake up again for it.
pub const PING_SLACK: Duration = Duration::from_millis(10);

#[derive(Clone, Hash, Debug, Default)]
pub(super) struct Peers {
    links: BTreeMap<ServerId, Peer>,
    /// What all peers know of this server; `None` if one of them may need another status.
    last_sent: Option<LastSentStatus>,
}

#[derive(Clone, Hash, Debug)]
struct Peer {
    liveness: PeerLiveness,
    /// The peer's newest status.
    status: Option<Status>,
    /// The status of this server that the peer has.
    sent_status: Option<Status>,
    /// Time of the last message to the peer.
    sent_at: Instant,
    /// Number of heartbeat intervals after which an idle link gets a ping.
    pace: u32,
    /// Time of the last [`Message::Unheard`], unless that was a withdrawal.
    silence_reported_at: Option<Instant>,
    traits: LinkTraits,
}

impl Peer {
    fn ping_at(&self, heartbeat: Duration) -> Instant {
        self.sent_at.plus(heartbeat * self.pace)
    }
}

impl Peers {
    pub(super) fn add(&mut self, id: ServerId, traits: LinkTraits, now: Instant) {
        let liveness = PeerLiveness::new(now);
        self.links.insert(
            id,
            Peer {
                liveness,
                status: None,
                sent_status: None,
                sent_at: now,
                pace: 1,
                silence_reported_at: None,
                traits,
            },
        );
        self.last_sent = None;
    }

    /// Returns false if there was no link to this server.
    pub(super) fn remove(&mut self, id: ServerId) -> bool {
        self.links.remove(&id).is_some()
    }

    pub(super) fn is_linked(&self, id: ServerId) -> bool {
        self.links.contains_key(&id)
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = ServerId> {
        self.links.keys().copied()
    }

    /// Returns the newest status of a linked server, however old it is. See also [`Shared::reachable`].
    pub(super) fn status(&self, id: ServerId) -> Option<&Status> {
        self.links.get(&id)?.status.as_ref()
    }

    /// Returns all linked servers, with their statuses if they have sent one.
    pub(super) fn statuses(&self) -> impl Iterator<Item = (ServerId, Option<&Status>)> {
        self.links.iter().map(|(id, peer)| (*id, peer.status.as_ref()))
    }

    /// Stores a server's new status, and returns its previous one.
    pub(super) fn set_status(&mut self, id: ServerId, status: Status) -> Option<Status> {
        self.last_sent = None;
        let peer = self.links.get_mut(&id)?;
        peer.pace = 1;
        peer.status.replace(status)
    }

    pub(super) fn liveness(&self, id: ServerId) -> Option<&PeerLiveness> {
        self.links.get(&id).map(|peer| &peer.liveness)
    }

    pub(super) fn liveness_mut(&mut self, id: ServerId) -> Option<&mut PeerLiveness> {
        self.links.get_mut(&id).map(|peer| &mut peer.liveness)
    }

    /// Excludes a pause of this server from the failure detection of all peers.
    pub(super) fn discount_local_pause(&mut self, now: Instant, pause: Duration) {
        self.links.values_mut().for_each(|peer| peer.liveness.discount_local_pause(now, pause));
    }

    pub(super) fn traits(&self, id: ServerId) -> Option<LinkTraits> {
        self.links.get(&id).map(|peer| peer.traits)
    }

    pub(super) fn set_may_vote(&mut self, id: ServerId, may_vote: bool) {
        if let Some(peer) = self.links.get_mut(&id) {
            peer.traits.may_vote = may_vote;
        }
    }

    /// Returns the servers whose links need a ping. Once one does, those that would soon follow are included, so that
    /// an idle server wakes up once for all of them.
    pub(super) fn due_for_ping(&self, now: Instant, heartbeat: Duration) -> Vec<ServerId> {
        let due_within = |time| self.links.iter().filter(move |(_, peer)| peer.ping_at(heartbeat) <= now.plus(time));
        if due_within(PING_SLACK.min(heartbeat / 4)).next().is_none() {
            return Vec::new();
        }
        due_within(heartbeat / 2).map(|(id, _)| *id).collect()
    }

    /// Returns the peers that are due a [`Message::Unheard`], each with its silence.
    pub(super) fn due_for_silence_report(
        &self,
        now: Instant,
        timing: &Timing,
        is_spare: impl Fn(ServerId) -> bool,
    ) -> Vec<(ServerId, Duration)> {
        let due = self.links.iter().filter_map(|(&id, peer)| {
            let silence = peer.liveness.silence(now);
            // The failure-detection timeout can grow beyond the margin that a short session leaves.
            let excess = silence.saturating_sub(timing.silence_min);
            if excess.is_zero() || excess <= timing.heartbeat * MAX_SPARE_PACE && is_spare(id) {
                return peer.silence_reported_at.map(|_| (id, Duration::ZERO));
            }
            peer.silence_reported_at.is_none_or(|at| now.since(at) >= timing.heartbeat).then_some((id, silence))
        });
        due.collect()
    }

    pub(super) fn set_silence_reported(&mut self, id: ServerId, at: Option<Instant>) {
        if let Some(peer) = self.links.get_mut(&id) {
            peer.silence_reported_at = at;
        }
    }

    /// Returns the first time at which a link needs a ping or a peer times out, which may have passed.
    pub(super) fn next_deadline(&self, timing: &Timing) -> Option<Instant> {
        let timeout_at = |peer: &Peer| peer.liveness.last_heard().plus(peer.liveness.timeout(timing));
        self.links.values().map(|peer| peer.ping_at(timing.heartbeat).min(timeout_at(peer))).min()
    }

    /// Sets the time until the next ping. It grows in steps on a spare link: a peer tolerates a gap that is longer than
    /// the last ones, but not one that is suddenly ten times as long.
    pub(super) fn pace_pings(&mut self, id: ServerId, is_spare: bool) {
        if let Some(peer) = self.links.get_mut(&id) {
            peer.pace = if is_spare { MAX_SPARE_PACE.min(peer.pace * 2) } else { 1 };
        }
    }

    /// Returns to one ping per heartbeat interval on all links: an election needs them all.
    pub(super) fn reset_pace(&mut self) {
        self.links.values_mut().for_each(|peer| peer.pace = 1);
    }
}

impl Shared {
    /// Sends a message if there is a link to the server, and drops it otherwise.
    pub(super) fn send(&mut self, to: ServerId, message: Message) {
        if let Some(peer) = self.peers.links.get_mut(&to) {
            peer.sent_at = self.now;
            self.emit(Effect::Send(to, message));
        }
    }

    /// Sends this server's status to every peer that has an older one.
    pub(super) fn publish_status(&mut self, own: &Status, successor: Option<ServerId>) {
        // Most iterations change nothing: their cost must not grow with the number of observers.
        let latest = LastSentStatus::new(own, successor);
        if self.peers.last_sent.as_ref() == Some(&latest) {
            return;
        }
        self.peers.last_sent = Some(latest);
        let defects = self.defects();
        for (&to, peer) in &mut self.peers.links {
            inject_bug!(defects, StatusSentOnce => if peer.sent_status.is_some() { continue });
            let status = own.as_sent_to(peer.status.as_ref(), peer.sent_status.as_ref(), successor == Some(to));
            if peer.sent_status != Some(status) {
                (peer.sent_status, peer.sent_at) = (Some(status), self.now);
                self.out.push(Output::Effect(Effect::Send(to, Message::Status(status.into()))));
            }
        }
    }

    /// Returns true if there is a link to the server, and its failure-detection timeout has not expired.
    pub(super) fn is_alive(&self, id: ServerId) -> bool {
        self.peers.liveness(id).is_some_and(|liveness| !liveness.has_timed_out(self.now, &self.timing))
    }

    /// Returns the status of a server that is reachable: it is alive, and has sent its complete status.
    pub(super) fn reachable(&self, id: ServerId) -> Option<&Status> {
        let peer = self.peers.links.get(&id).filter(|peer| !peer.liveness.has_timed_out(self.now, &self.timing))?;
        peer.status.as_ref().filter(|status| !matches!(status.voters, Voters::Pending))
    }

    /// Returns the statuses of all reachable servers as elections see them: a superseded disk has no voting rights,
    /// and an unverified server without a leader is left out.
    pub(super) fn reachable_peers(&self) -> BTreeMap<ServerId, Status> {
        let reachable = self.peers.ids().filter_map(|id| Some((id, self.reachable(id)?)));
        let reachable = reachable.filter(|(id, status)| !self.is_unverified_candidate(*id, status));
        reachable.map(|(id, status)| (id, Status { rights: self.effective_rights(id, status), ..*status })).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(n: u64) -> Instant {
        Instant(n * 1_000_000)
    }

    /// Returns links to the servers 1, 2 and 3, which were last used at 0, 10 and 25 ms.
    fn peers() -> Peers {
        let mut peers = Peers::default();
        [(1, 0), (2, 10), (3, 25)]
            .into_iter()
            .for_each(|(id, at)| peers.add(ServerId(id), LinkTraits::CURRENT, ms(at)));
        peers
    }

    #[test]
    fn pings_that_are_nearly_due_are_sent_together() {
        let due = |now| peers().due_for_ping(ms(now), Duration::from_millis(40));
        assert_eq!(due(29), []);
        assert_eq!(due(30), [ServerId(1), ServerId(2)]);
    }

    #[test]
    fn an_idle_server_wakes_up_for_the_first_ping_or_timeout() {
        let timing = Timing { silence_min: Duration::from_millis(170), ..Timing::default() };
        let mut peers = peers();
        assert_eq!(peers.next_deadline(&timing), Some(ms(40)));
        peers.links.values_mut().for_each(|peer| peer.sent_at = ms(160));
        assert_eq!(peers.next_deadline(&timing), Some(ms(170)));
    }
}
