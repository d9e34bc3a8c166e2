//! Changes of the voters while the ensemble works.
//!
//! The history has the ensemble's membership. A leader that has applied a new one goes on with the voters of its epoch. As soon as
//! a quorum of the new voters follows it, it takes no more proposals, waits until everything is committed and on the disks of such
//! a quorum, and steps down. The next leader needs a majority of the former voters and one of the new, as after any change of
//! the lists in configuration files. Once it is established, the new voters alone decide.

use super::leader::{Leading, Learner};
use super::{Defect, Quorum, Role, Shared, StepDown, Voters, Zab};
use crate::ids::{Epoch, Epochs, ServerId, Zxid};
use crate::voters::{ServerSet, VoterList, VoterLists};

impl Zab {
    /// Takes the voters of the newest membership that has been applied.
    pub fn set_voters(&mut self, voters: VoterList) {
        self.unsettled.0 = true;
        self.shared.replicated = true;
        let next = (voters != self.shared.quorum.list()).then(|| Quorum::of(voters));
        // Commits and promises of an epoch are counted by one rule, from its beginning to its end.
        if matches!(self.role, Role::Leading(_)) && !self.shared.has(Defect::VotersChangeWithinEpoch) {
            self.shared.next_quorum = next;
        } else if let Some(next) = next {
            self.shared.quorum = next;
        }
    }

    /// Returns the voters by whose quorum this server leads or looks for a leader.
    pub fn voters(&self) -> VoterList {
        self.shared.quorum.list()
    }

    /// Returns true if a quorum of these voters has recorded that they alone decide. So they can go on without all others.
    /// `committed` is an epoch with a committed transaction: its leader has counted only such voters.
    pub fn is_decided_by(&self, voters: VoterList, committed: Epoch) -> bool {
        let only = VoterLists::only(voters);
        let Epochs { current, lists, .. } = self.shared.epochs;
        if (current, lists) == (committed, only) {
            return true;
        }
        Quorum::of(voters).is_reached_by(|id| match self.shared.seen(id).map(|status| status.voters) {
            _ if id == self.shared.id => self.shared.epochs.lists == only,
            Some(Voters::Known { active, .. }) => active == only,
            _ => false,
        })
    }

    /// Returns true if a quorum of `voters` follows this leader and keeps up with it. This server counts if it is one of
    /// them; `excluded` servers do not.
    pub fn is_followed_by(&self, voters: VoterList, excluded: ServerSet) -> bool {
        let Role::Leading(leading) = &self.role else { return false };
        let follows = |id: ServerId| id == self.shared.id || leading.keeps_up(&self.shared, id);
        Quorum::of(voters).is_reached_by(|id| !excluded.contains(id) && follows(id))
    }

    /// Returns true if this is the configured voter set of every reachable voter.
    pub fn is_list_of_all(&self, voters: VoterList) -> bool {
        let mut peers = voters.iter().filter_map(|id| self.shared.seen(id));
        self.shared.quorum.list() == voters && peers.all(|status| status.configured() == Some(voters))
    }

    /// Returns true if all reachable servers can count voters by groups and weights.
    pub fn all_count_groups(&self) -> bool {
        let mut peers = self.shared.peers.values();
        peers.all(|peer| peer.status.as_ref().is_some_and(|status| status.counts_groups))
    }

    /// Returns the reachable servers that cannot apply a change of the membership, being of an older release.
    pub fn without_membership(&self) -> Vec<ServerId> {
        let peers = self.shared.peers.iter();
        let older = peers.filter(|(_, peer)| peer.status.as_ref().is_none_or(|status| !status.applies_membership));
        older.map(|(id, _)| *id).collect()
    }
}

impl Shared {
    /// Chooses the voters with which this server looks for a leader: those of the newest membership or, before there is one, of
    /// the configuration. A joining server lists itself there, and is no voter before a leader has said so.
    pub(super) fn choose_voters(&mut self) {
        if let Some(next) = self.next_quorum.take() {
            self.quorum = next;
        } else if self.reconfigurable && !self.replicated {
            let lists = self.epochs.lists;
            let joins = !lists.iter().any(|voters| voters.contains(self.id));
            let others = lists.iter().last().filter(|_| joins).map(Quorum::of);
            self.quorum = others.unwrap_or_else(|| self.configured.clone());
        }
    }

    /// Looks for a leader with another voter set that is active, one with this server. Those of a new membership may be
    /// gone, not know of it yet, or have shorter histories. The next leader tries it again.
    pub(super) fn try_other_voters(&mut self) {
        let other =
            |voters: &VoterList| voters.contains(self.id) && *voters != self.quorum.list() && !self.is_oracles(*voters);
        let may_try = self.replicated && !self.has(Defect::NewVotersInsisted);
        if let Some(voters) = self.epochs.lists.iter().find(other).filter(|_| may_try) {
            self.quorum = Quorum::of(voters);
        }
    }

    /// Drops former voter sets from the epoch record if another server of the same epoch has only one: that epoch's leader was
    /// established, and this server has not heard of it. Otherwise it could not lead without the former voters, which may be gone.
    pub(super) fn drop_former_lists(&mut self) {
        let Epochs { current, ensemble, lists, .. } = self.epochs;
        if self.epochs != self.pending_epochs || lists.iter().count() < 2 || self.has(Defect::FormerVotersNeeded) {
            return;
        }
        let only = |id: &ServerId| {
            let status = self.seen(*id)?;
            let Voters::Known { active, .. } = status.voters else { return None };
            let same_epoch = status.current == current && status.rights.ensemble == ensemble;
            (same_epoch && active.iter().count() == 1).then_some(active)
        };
        if let Some(lists) = self.peers.keys().find_map(only) {
            self.save(|epochs| epochs.lists = lists);
        }
    }
}

impl Leading {
    pub(super) fn is_up_to_date(&self, shared: &Shared, follower: ServerId) -> bool {
        let is_silent =
            || shared.peers.get(&follower).is_none_or(|peer| peer.liveness.is_silent(shared.now, &shared.timing));
        self.learners.get(&follower).is_some_and(Learner::is_up_to_date) && !is_silent()
    }

    /// Notes since when each learner has lacked a committed transaction.
    pub(super) fn watch_learners(&mut self, shared: &Shared) {
        if !shared.reconfigurable && shared.next_quorum.is_none() {
            return;
        }
        // An observer that a follower feeds acknowledges to that follower.
        for learner in self.learners.values_mut().filter(|learner| learner.fed_by.is_none()) {
            let lacks = |zxid: Zxid| learner.is_up_to_date() && learner.acked < zxid;
            let now_behind = lacks(shared.committed).then_some((shared.committed, shared.now));
            learner.behind = learner.behind.filter(|(zxid, _)| lacks(*zxid)).or(now_behind);
        }
    }

    /// Returns true if a follower is up to date, and its disk is neither full nor stalled. Writes must not wait for any other.
    fn keeps_up(&self, shared: &Shared, follower: ServerId) -> bool {
        let behind = self.learners.get(&follower).and_then(|learner| learner.behind);
        let is_stalled = behind.is_some_and(|(_, since)| shared.now.since(since) > shared.timing.disk_stall);
        let is_stuck = is_stalled || shared.seen(follower).is_some_and(|status| status.full);
        self.is_up_to_date(shared, follower) && (!is_stuck || shared.has(Defect::StuckVoterCounts))
    }

    /// Returns true if a quorum of the next voters follows this leader: it is about to step down, and proposes nothing more.
    pub(super) fn is_succeeded(&self, shared: &Shared) -> bool {
        let Some(next) = shared.next_quorum.as_ref().filter(|_| self.broadcast.is_some()) else { return false };
        // A new voter that a follower still feeds comes to this leader as soon as it knows that it votes.
        let is_fed = |id: ServerId| self.learners.get(&id).is_some_and(|learner| learner.fed_by.is_some());
        next.is_reached_by(|id| id == shared.id || self.keeps_up(shared, id) && !is_fed(id))
    }

    /// Makes a leader step down when the next voters are known, and a quorum of them has everything that was proposed.
    pub(super) fn make_way_for_voters(&self, shared: &Shared) -> Result<(), StepDown> {
        let Some(next) = shared.next_quorum.as_ref().filter(|_| self.is_succeeded(shared)) else { return Ok(()) };
        let last = shared.history.last();
        let acked = |id: ServerId| self.learners.get(&id).map_or(Zxid::ZERO, |learner| learner.acked);
        let has_all = |id: ServerId| if id == shared.id { shared.has_durable(last) } else { acked(id) >= last };
        let settled = shared.committed >= last && next.is_reached_by(has_all);
        if settled { Err(StepDown::VotersChanged) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Defects, Effect, Message, Output, RoleStatus, Status, Timing, VotingRights, ZabConfig};
    use super::*;

    const OWN: ServerId = ServerId(3);
    const OTHER: ServerId = ServerId(4);

    fn set(ids: &[u8]) -> ServerSet {
        ids.iter().copied().map(ServerId).collect()
    }

    /// A server that has the history of epoch 5, and has not heard that its leader was established.
    fn looking(defects: Defects) -> Zab {
        let lists = VoterLists::only(set(&[1, 2, 3])).and(set(&[3, 4, 5])).unwrap();
        let epochs = Epochs {
            accepted: Epoch(5),
            current: Epoch(5),
            ensemble: 7,
            member: true,
            shared: true,
            lists,
            ..Epochs::default()
        };
        let config = ZabConfig {
            id: OWN,
            quorum: Quorum::majority(set(&[3, 4, 5]).iter()),
            replicated: true,
            reconfigurable: true,
            follows_followers: false,
            timing: Timing::default(),
            last_counter: u32::MAX,
            history_bytes: 1 << 20,
            ensemble_seed: 1,
            bootstrap: false,
            copies: false,
            defects,
        };
        Zab::new(config, epochs, Zxid::ZERO, &[])
    }

    /// Returns the lists that the server saves when it sees another one of the same epoch with only the new list.
    fn saved_lists(defects: Defects) -> Option<VoterLists> {
        let mut zab = looking(defects);
        let rights = VotingRights { ensemble: 7, member: true, ..VotingRights::default() };
        let new = set(&[3, 4, 5]);
        let status = Status {
            role: RoleStatus::Looking { vote: None },
            takes_local_sessions: true,
            knows_keeper: true,
            current: Epoch(5),
            last: Zxid::ZERO,
            rights,
            reaches: set(&[3, 4]),
            full: false,
            applies_membership: true,
            counts_groups: true,
            voters: Voters::Known { configured: new.into(), active: VoterLists::only(new) },
        };
        zab.link_up(OTHER);
        zab.message(OTHER, Message::Status(status.into()));
        zab.settle();
        let mut output = Vec::new();
        zab.take_output(&mut output);
        output.into_iter().find_map(|output| match output {
            Output::Effect(Effect::SaveEpochs(epochs)) if epochs.accepted == Epoch(5) => Some(epochs.lists),
            _ => None,
        })
    }

    #[test]
    fn former_voters_are_not_needed_once_another_server_goes_without_them() {
        assert_eq!(saved_lists(Defects::default()), Some(VoterLists::only(set(&[3, 4, 5]))));
        assert_eq!(saved_lists(Defects::injected(Defect::FormerVotersNeeded)), None);
    }
}
