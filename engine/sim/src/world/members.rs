//! Members that clients change by requests, and what must hold then.

use super::World;
use super::iterations::End;
use super::server::{Server, id};
use crate::client::any_members;
use crate::plan::Permanent;
use crate::trace::{MS, SECOND, Time};
use ringkeeper_core::ids::Zxid;
use ringkeeper_core::voters::{ServerSet, VoterSet};
use ringkeeper_core::zab::Quorum;
use ringkeeper_txnlog::sim::CrashStyle;

/// A change of the members is answered within this time once all faults have ended.
const CHANGED_WITHIN: Time = 60 * SECOND;

impl World {
    /// Checks that a transaction that is shown for the first time is on the disks of a quorum: of the voters with which its epoch
    /// began, or a later one, whose leader has committed it.
    pub(super) fn shown_by_members(&self, at: usize, zxid: Zxid, has_it: impl Fn(&Server) -> bool) {
        let having: ServerSet =
            self.servers.iter().filter(|server| has_it(server)).map(|server| id(server.at)).collect();
        let mut voter_sets = self.check.voters.range(zxid.epoch()..);
        let decided = voter_sets.any(|(_, voters)| Quorum::of(*voters).is_reached_by(|id| having.contains(id)));
        let all = &self.check.voters;
        assert!(
            decided,
            "server {at} exposes {zxid}, which no quorum has on disk, only {having}; voters by epoch: {all:?}"
        );
    }

    /// Has the ensemble get other members, which have to go on without all other servers from the moment on at which a client is
    /// told of the change.
    pub(super) fn leave_to_successors(&mut self) {
        let successors = any_members(&mut self.rng, self.servers.len());
        self.successors = Some(successors);
        let until = self.now + CHANGED_WITHIN;
        while self.successors.is_some() {
            self.step();
            assert!(self.now < until, "the members are not changed to {successors:?}: {:?}", self.check.memberships);
        }
        self.settle("with only the new members");
    }

    /// Notes that a client was told of a change. If it was the last one, the servers that are no members any more are switched
    /// off for good, and as many members as a quorum can do without. Sometimes the others lose power.
    pub fn members_changed(&mut self, members: VoterSet) {
        if self.successors != Some(members) || self.check.memberships.last().is_none_or(|(_, last)| *last != members) {
            return;
        }
        self.successors = None;
        self.went_wrong = true;
        let lose_power = self.rng.percent(50);
        let spares = self.rng.percent(50);
        let mut left = *members;
        for at in 0..self.servers.len() {
            let others = left.without(id(at));
            let is_spared = spares && others != left && Quorum::of(members).is_reached_by(|id| others.contains(id));
            let is_spared = is_spared && self.rng.percent(50);
            left = if is_spared { others } else { left };
            if !members.contains(id(at)) || is_spared {
                self.plan.permanent.push(Permanent::Down(at));
                self.end(at, End::Process);
            } else if lose_power {
                self.restart(at, End::Power(CrashStyle::None), 10 * MS);
            }
        }
    }
}
