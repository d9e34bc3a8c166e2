//! The commit rule of an established leader: whose acknowledgements count. [`Broadcast`](super::Broadcast) counts them.

use super::{Leading, Phase};
use crate::defect::inject_bug;
use crate::ids::{ServerId, Zxid};
use crate::voters::{ServerSet, VoterSets};
use crate::zab::{Shared, Status, Voters};

impl Leading {
    /// Notes that a learner has everything through `through` on disk.
    pub(super) fn on_ack(&mut self, shared: &Shared, from: ServerId, through: Zxid) {
        let Some(learner) = self.learners.get_mut(&from).filter(|_| through <= shared.storage.last()) else { return };
        learner.acked = learner.acked.max(through);
        if let Some(sync) = &mut learner.sync {
            sync.on_ack(through);
        }
    }

    /// **Commits writes**: those that a quorum has on disk. The leader's own disk is one voter among the others.
    pub(super) fn commit_acknowledged(&mut self, shared: &mut Shared) {
        let Phase::Broadcast(broadcast) = &mut self.phase else { return };
        broadcast.acknowledge(shared.id(), shared.storage.durable().min(broadcast.proposed()));
        // With a full disk, the others commit what is left before this leader hands over.
        let limit = if shared.storage.is_full() { shared.storage.last() } else { shared.storage.commit_limit() };
        for (id, learner) in &self.learners {
            let acked = learner.acked.min(limit);
            let is_new = acked > broadcast.durable_on(*id);
            if is_new && learner.has_history() && counts_towards_commit(shared, *id, self.ensemble) {
                broadcast.acknowledge(*id, acked.min(broadcast.proposed()));
            }
        }
        inject_bug!(shared.defects(), CommitWithoutQuorum => return shared.commit(broadcast.proposed()));
        shared.commit(broadcast.committed());
    }

    /// See [`Quorum::set_exempt`](crate::zab::Quorum::set_exempt).
    pub(in crate::zab) fn set_exempt(&mut self, exempt: ServerSet) {
        self.quorum.set_exempt(exempt);
        if let Phase::Broadcast(broadcast) = &mut self.phase {
            broadcast.quorum.set_exempt(exempt);
        }
    }
}

/// Returns true for a voter whose disk records it as a member. So a majority of the voters are members before anything
/// is committed, and an ensemble that has data is never bootstrapped again by servers of which none is a member.
fn counts_towards_commit(shared: &Shared, id: ServerId, ensemble: u64) -> bool {
    let is_voter = shared.voters.quorum().is_voter(id);
    inject_bug!(shared.defects(), CountedBeforeMember => return is_voter);
    is_voter
        && shared
            .peers
            .status(id)
            .is_some_and(|voter| voter.rights.is_member_of(ensemble) && has_only_own_voters(shared, voter))
}

/// Returns true if a voter has recorded this leader's voter set as the only one. So the voters that have a committed
/// transaction can elect the next leader without those of a former set.
fn has_only_own_voters(shared: &Shared, voter: &Status) -> bool {
    inject_bug!(shared.defects(), FormerVotersNeeded => return true);
    match &voter.voters {
        Voters::Known { active, .. } => *active == VoterSets::only(shared.voters.current()),
        Voters::Pending => true,
    }
}
