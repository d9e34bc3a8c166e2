//! Who may vote. Normally these are the members of the ensemble; the other cases start one, or recover one whose
//! servers have lost data.

use super::{Statuses, VotingRights};
use crate::ids::ServerId;
use crate::zab::{Quorum, Status, Voters};

/// The servers that may vote, as one server sees it. The numbers are ensemble IDs.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(in crate::zab) enum Electorate {
    /// The members of this ensemble, and the servers that were about to become members: they have everything that they
    /// acknowledged.
    Members(u64),
    /// All voters, to bootstrap an ensemble. None is a member, so nothing can have been committed.
    Bootstrap,
    /// A seed server and the servers without data, to bootstrap this ensemble from the seed's data.
    Seeded(u64),
    /// All voters together, including new ones and those that have lost the end of their history, because too few are
    /// intact members. If all take part, the longest history among them is that of the ensemble.
    AllVoters(u64),
    /// No server may vote. Either no member is reachable, and voters are missing, have lost data, or differ in their
    /// voter sets; or a seed server's data conflicts with that of another server; or all voters are empty, but
    /// another server shows that their ensemble exists.
    Nobody,
}

impl Electorate {
    /// Returns the first electorate that applies to the voters of `quorum`.
    pub(in crate::zab) fn of(quorum: &Quorum, statuses: &Statuses) -> Electorate {
        let voters = VoterRights { quorum, statuses };
        voters
            .seeded()
            .or_else(|| voters.all_voters())
            .or_else(|| voters.members())
            .or_else(|| voters.bootstrap())
            .unwrap_or(Electorate::Nobody)
    }

    /// Returns true if a server with these rights may vote.
    pub(in crate::zab) fn admits(self, rights: VotingRights) -> bool {
        let is_intact = !rights.has_lost_data();
        match self {
            Electorate::Members(ensemble) => is_intact && ensemble != 0 && rights.ensemble() == ensemble,
            Electorate::Bootstrap => is_intact,
            Electorate::Seeded(ensemble) => is_intact && !rights.has_data_of_other_than(ensemble),
            Electorate::AllVoters(ensemble) => {
                !matches!(rights, VotingRights::LostData { .. }) && !rights.has_data_of_other_than(ensemble)
            }
            Electorate::Nobody => false,
        }
    }
}

/// The rights of the voters, as far as they are reachable. Each method returns its electorate if that applies.
struct VoterRights<'a> {
    quorum: &'a Quorum,
    statuses: &'a Statuses,
}

impl VoterRights<'_> {
    /// Applies if a seed server is reachable, except to a server of another ensemble, which a seed must not disturb.
    /// Nobody votes if there is a second seed, or other data that the bootstrap would replace.
    fn seeded(&self) -> Option<Electorate> {
        let mut seeds = self.reachable().filter(|rights| rights.is_seed());
        let ensemble = seeds.next()?.ensemble();
        let own = self.statuses.own.rights;
        if own.has_data_of_other_than(ensemble) && !own.is_seed() {
            return None;
        }
        let has_conflict =
            seeds.next().is_some() || self.reachable().any(|rights| rights.has_data_of_other_than(ensemble));
        Some(if has_conflict { Electorate::Nobody } else { Electorate::Seeded(ensemble) })
    }

    /// Applies if voters have lost the end of their history or are new, the intact members are no quorum, and all voters
    /// are reachable.
    fn all_voters(&self) -> Option<Electorate> {
        let lost_tail = self.reachable().find_map(|rights| match rights {
            VotingRights::LostTail { ensemble } if ensemble != 0 => Some(ensemble),
            _ => None,
        });
        let ensemble = lost_tail.or_else(|| self.growing_ensemble())?;
        // Servers that were about to become members vote only if a member is reachable.
        let intact_voters_suffice = self.reachable().any(VotingRights::is_member)
            && self.quorum.is_reached_by(|id| {
                self.statuses.rights(id).is_some_and(|rights| Electorate::Members(ensemble).admits(rights))
            });
        self.if_all_take_part(Electorate::AllVoters(ensemble)).filter(|_| !intact_voters_suffice)
    }

    /// Returns the ensemble of the members if no empty voter is in the voter set that was last established. Such servers
    /// are being added, and have forgotten nothing.
    fn growing_ensemble(&self) -> Option<u64> {
        let members =
            self.quorum.voters().filter_map(|id| self.statuses.get(id)).filter(|voter| voter.rights.is_member());
        let is_empty = |id: ServerId| self.statuses.rights(id) == Some(VotingRights::EMPTY);
        let lacks_empty_voters = |member: &Status| match member.voters {
            Voters::Known { active, .. } => {
                active.iter().next().is_some_and(|established| !established.iter().any(is_empty))
            }
            Voters::Pending => false,
        };
        let members: Vec<&Status> = members.collect();
        members
            .first()
            .filter(|_| members.iter().all(|member| lacks_empty_voters(member)))
            .map(|member| member.rights.ensemble())
    }

    /// Applies if this server or a reachable voter is a member. This server's own ensemble comes first, since a
    /// formerly standalone server, which is a member of another one, may be among the voters.
    fn members(&self) -> Option<Electorate> {
        let own = self.statuses.own.rights;
        let is_own_ensemble = own.is_member() || self.reachable().any(|rights| rights.is_member_of(own.ensemble()));
        let member = if is_own_ensemble { own } else { self.reachable().find(|rights| rights.is_member())? };
        Some(Electorate::Members(member.ensemble()))
    }

    /// Applies if all voters are reachable, and none has lost data.
    fn bootstrap(&self) -> Option<Electorate> {
        self.if_all_take_part(Electorate::Bootstrap)
    }

    /// Returns `electorate` if every voter is reachable, may vote in it, and has the same voter set as this server.
    fn if_all_take_part(&self, electorate: Electorate) -> Option<Electorate> {
        let all_may_vote =
            self.quorum.voters().all(|id| self.statuses.rights(id).is_some_and(|rights| electorate.admits(rights)));
        let other_voters = self.statuses.peers.iter().filter(|(id, _)| self.quorum.is_voter(**id));
        let all_agree =
            other_voters.filter_map(|(_, voter)| voter.configured()).all(|set| set == self.quorum.voter_set());
        (all_may_vote && all_agree).then_some(electorate)
    }

    fn reachable(&self) -> impl Iterator<Item = VotingRights> {
        self.quorum.voters().filter_map(|id| self.statuses.rights(id))
    }
}
