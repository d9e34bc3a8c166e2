//! Explanations for the operator of a server that does not serve, each with a remedy.

use super::election::{Electorate, Statuses};
use super::{Quorum, Role, RoleStatus, Status, Voters, VotingRights, Zab};
use crate::ids::{ServerId, Zxid};
use crate::text::{Cause, LAGGING_PREFIX, LEAVE_FLAG, NEEDS_ALL_VOTERS, NO_QUORUM, SLOW_DISK_PREFIX};
use crate::voters::{ServerSet, VoterSets};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Reason for a server that cannot follow, or does not keep up.
const FULL: &str = "this server's transaction log disk is full: free some space";
const OTHER_ALONE: &str = "the oracle permits this server to continue alone, but the other server may have done so \
                           while this one was down: start the other server. If its data is lost, start it with an \
                           empty data directory, and this one with ensemble.bootstrap=true";
const ORACLE_FORBIDS: &str = "this server continues alone if its oracle file begins with 1: write that if the other \
                              server is stopped or has a new disk";
const UNINITIALIZED: &str = "all voters are empty, and db.autocreate=false forbids an empty tree: check that their \
                             volumes are mounted. To begin a new ensemble, create the file `initialize` in each \
                             dataDir, and restart the servers";
const AWAITS_IMPORT: &str = "this server's directory is that of an unfinished import or restore, so it begins no empty \
                             ensemble: stop it and repeat that command, or start a server that has the data. To start \
                             without data, delete the directory's contents except myid";
const MAY_AWAIT_IMPORT: &str = "a server whose import or restore did not finish is reported in the same way, and its \
                                own log says so";

impl Zab {
    /// Explains to the operator why this server has looked for a leader for long, or does not keep up with the one it
    /// has. `contradictions` are known obstacles to links between the servers: starting other servers does not help
    /// then.
    pub fn explain_no_leader(&self, contradictions: &[String]) -> String {
        if self.is_lagging() {
            return self.explain_lag();
        }
        if let Some(following) = self.following().filter(|_| self.is_catching_up()) {
            return following.explain_catch_up(&self.shared);
        }
        if self.shared.awaits_import() {
            return AWAITS_IMPORT.to_owned();
        }
        if let Some(peer) = self.shared.successor() {
            return format!(
                "this server does not vote, because its ensemble was replaced: the server at the address of server {} \
                 has left it to begin a new one. Stop this server. To join the new ensemble, give it that ensemble's \
                 server.N entries, {MOVE_ASIDE}. To continue with this server's data instead, as a separate \
                 ensemble, {}",
                peer.0,
                self.recovery_hint()
            );
        }
        if self.shared.voters.current().iter().any(|voter| self.awaited_peers().contains(voter)) {
            return self.explain_relocation();
        }
        let (quorum, own) = (self.shared.voters.quorum(), self.shared.id());
        let statuses = Statuses::new(&self.shared, self.status());
        let (peers, rights, electorate) = (&statuses.peers, statuses.own.rights, Electorate::of(quorum, &statuses));
        let seen = peers.iter().map(|(id, status)| (*id, status.rights)).chain([(own, rights)]).collect();
        let mut leaders = peers.iter().filter(|(_, status)| status.role == RoleStatus::Leading);
        let foreign_leader =
            leaders.clone().find(|(_, leader)| rights.conflicts_with(leader.rights)).map(|(id, _)| *id);
        // A leader steps down for a voter that has accepted a newer epoch, but not for other servers.
        let is_left_out = !rights.is_member() && !quorum.is_voter(own);
        let accepted = self.shared.storage.epochs().accepted;
        let older_leader = leaders.find(|(_, leader)| is_left_out && leader.current < accepted).map(|(id, _)| *id);
        let witness = statuses.witness_of_an_ensemble(quorum).filter(|_| electorate == Electorate::Bootstrap);
        let is_uninitialized = self.shared.awaits_initialization() && electorate == Electorate::Bootstrap;
        let obstacle = witness.map(no_bootstrap).or_else(|| is_uninitialized.then(|| UNINITIALIZED.to_owned()));
        let unverified = quorum.voters().filter(|id| self.shared.is_unverified(*id)).map(not_at_its_address);
        let contradictions: Vec<String> = contradictions.iter().cloned().chain(obstacle).chain(unverified).collect();
        let contradictions = &contradictions[..];
        let (voter_sets, was_standalone) = (self.shared.voter_sets_to_lead(), self.shared.was_standalone());
        let members = || quorum.voters().filter_map(|id| statuses.get(id)).filter(|voter| voter.rights.is_member());
        let has_no_voters =
            |member: &Status| matches!(member.voters, Voters::Known { active, .. } if active.is_empty());
        let view = View {
            quorum,
            own,
            was_standalone,
            has_standalone_conflict: members().count() > 1 && members().all(has_no_voters),
            seen,
            zxids: peers.iter().map(|(id, status)| (*id, status.last)).chain([(own, statuses.own.last)]).collect(),
            electorate,
            differing: self.differing_peers(),
            foreign_leader,
            older_leader,
            voter_sets,
            contradictions,
            delay: self.explain_delay(&statuses),
        };
        let mut said = view.say();
        if self.shared.storage.is_full() {
            said = format!("{said}; {FULL}");
        }
        if self.shared.is_permitted_but_may_lack_commits() {
            said = format!("{said}; {OTHER_ALONE}");
        }
        if self.shared.awaits_oracle() {
            said = format!("{said}; {ORACLE_FORBIDS}");
        }
        if let Some(edited) = self.edited_voters() {
            said = format!("{said}; {edited}");
        }
        let others: Vec<ServerId> = peers.iter().filter(|(_, status)| status.full).map(|(id, _)| *id).collect();
        match others[..] {
            [] => said,
            _ => format!("{said}; the disk is full on {}: free some space there", list(&others)),
        }
    }

    /// Names the link or the disk for which this server waits, if it reaches a quorum.
    fn explain_delay(&self, statuses: &Statuses) -> Option<String> {
        let (shared, quorum) = (&self.shared, self.shared.voters.quorum());
        if !quorum.is_reached_by(|id| statuses.get(id).is_some()) {
            return None;
        }
        let leader = statuses.all().find_map(|(id, status)| match status.role {
            RoleStatus::Following { leader } => Some(leader),
            role => (role == RoleStatus::Leading).then_some(id),
        });
        // A voter that no server hears is probably stopped.
        let is_running = |id: &ServerId| statuses.all().any(|(_, status)| status.candidacy.reaches(*id));
        let broken_link = statuses.all().find_map(|(id, status)| {
            let missed: Vec<ServerId> =
                quorum.voters().filter(|voter| status.misses(*voter)).filter(is_running).collect();
            (!missed.is_empty()).then(|| {
                format!("server {} receives nothing from {}: check the network between them", id.0, list(&missed))
            })
        });
        let disks = match self.leading() {
            _ if self.interruption.is_some() => Vec::new(),
            Some(leading) => leading.awaited_disks(shared),
            None => shared.storage.progress_if_busy().map(|_| shared.id()).into_iter().collect(),
        };
        Some(match (broken_link, leader) {
            _ if !disks.is_empty() => format!("{SLOW_DISK_PREFIX} {}: check its fsync latency", list(&disks)),
            (Some(link), _) => link,
            (None, Some(leader)) if leader != shared.id() => {
                format!("waiting for server {}, which is elected: its log has the reason", leader.0)
            }
            (None, _) => "an election is in progress: if that lasts, check the other servers' logs".to_owned(),
        })
    }

    /// Returns the way to begin a new ensemble with this server's data.
    fn recovery_hint(&self) -> String {
        let (ensemble, last) = (self.shared.storage.epochs().ensemble, self.shared.storage.last());
        if self.shared.storage.epochs().has_lost_data() {
            return "recover what is left of this server's data with `ringkeeper restore DATA_DIR NEW_DIR`, start this \
                    server once on NEW_DIR with --bootstrap true, and start the others with empty data directories, \
                    after you have moved their files to a safe place"
                .to_owned();
        }
        format!(
            "give the servers of the new ensemble its server.N entries, start the one with the highest zxid (this one has \
             {last}; among equals, the lowest ID) once with {LEAVE_FLAG} {ensemble:016x}, and the other new ones with \
             empty data directories, after you have moved their files to a safe place"
        )
    }

    /// Returns a warning for a server that serves although it has moved or is a copy.
    pub fn copy_warning(&self) -> Option<String> {
        self.shared.may_be_a_clone().then(|| {
            let ensemble = self.shared.storage.epochs().ensemble;
            format!(
                "its data last ran at another address, so it may be a copy, and accepts no new members: give all \
                 members the new addresses in their server.N entries, and restart them. If it is a copy, restart it \
                 once with {LEAVE_FLAG} {ensemble:016x} to make it an ensemble of its own"
            )
        })
    }

    /// Explains why a server at another address does not vote.
    fn explain_relocation(&self) -> String {
        let waits = match self.shared.relocation.asks_for_admission() {
            true => "it does not vote until a former peer connects to it, or their leader admits it",
            false => "it waits for its former peers to connect, and does not dial them",
        };
        let confirmation = match self.shared.voters.are_replicated() {
            true => "",
            false => "; if they are also waiting, remove the file `addresses` from dataDir and restart",
        };
        let advice = format!(
            "{waits}. If it is the original, write its new address into the server.N entries of the others, and \
             restart them{confirmation}. If it is a copy, or the others are permanently lost, {}",
            self.recovery_hint()
        );
        Cause::Moved(&advice).to_string()
    }

    /// Explains why editing the voters in the configuration has not restored a quorum.
    fn edited_voters(&self) -> Option<String> {
        let shared = &self.shared;
        let (configured, recorded) = (shared.voters.configured(), shared.storage.epochs().voter_sets);
        let is_edited = !recorded.is_empty() && !recorded.iter().any(|voters| *voters == *configured);
        let (peers, electorate) = (shared.reachable_peers(), Electorate::Members(shared.storage.epochs().ensemble));
        let has_quorum = shared
            .quorum_to_lead()
            .is_reached_by(|id| id == shared.id() || peers.get(&id).is_some_and(|peer| electorate.admits(peer.rights)));
        (shared.storage.epochs().is_member() && is_edited && !has_quorum && !shared.has_continued_alone()).then(|| {
            format!(
                "the configuration has the voters {}, but the data has {}, whose majority is still needed: \
                 remove fewer than half of the voters at a time. If the missing servers are permanently lost, {}",
                *configured,
                recorded.voters(),
                self.recovery_hint()
            )
        })
    }

    fn explain_lag(&self) -> String {
        if let Role::Following(following) = &self.role
            && following.is_unheard(&self.shared)
        {
            return format!(
                "this server receives messages from the leader, server {}, but the leader receives none from this \
                 server: check the network path to the leader",
                following.leader().0
            );
        }
        let why = match self.shared.storage.full_since() {
            Some(_) => FULL,
            None => "its transaction log disk is slow or stalled, or it is still catching up",
        };
        format!("{LAGGING_PREFIX}: {why}; it resumes serving automatically when it has caught up")
    }
}

fn not_at_its_address(server: ServerId) -> String {
    format!(
        "the process that is connected as server {} does not vote, because it was not found at that server's address: \
         wait for DNS, correct the server.N entry, or stop that process if it is a copy",
        server.0
    )
}

/// How a server gives up its data. No advice deletes any: it may be the only copy.
const MOVE_ASIDE: &str = "move this server's files, except myid, to a safe place, and restart it";

const MAY_HAVE_MOVED: &str = "a server that has moved is reported in the same way although its data is intact, so check its \
    own log first";

/// The voters, as one server sees them.
struct View<'a> {
    quorum: &'a Quorum,
    own: ServerId,
    was_standalone: bool,
    /// True if several voters have data, and each got it as a standalone server.
    has_standalone_conflict: bool,
    seen: BTreeMap<ServerId, VotingRights>,
    /// Last transaction of each server in `seen`.
    zxids: BTreeMap<ServerId, Zxid>,
    electorate: Electorate,
    /// Servers with different data. A quarantined one sends the rights of a server that has lost data.
    differing: ServerSet,
    /// A member of another ensemble that leads.
    foreign_leader: Option<ServerId>,
    /// A leader whose epoch is older than one that this server has accepted.
    older_leader: Option<ServerId>,
    /// The voter sets that are active; `None` if there are too many.
    voter_sets: Option<VoterSets>,
    contradictions: &'a [String],
    /// Why there is no leader although a quorum is reachable; `None` if none is.
    delay: Option<String>,
}

impl View<'_> {
    fn say(&self) -> String {
        let seen = self.voters(|rights| rights.is_some());
        let missing = self.voters(|rights| rights.is_none());
        let reachable = format!("{} of {} ({})", seen.len(), seen.len() + missing.len(), list(&seen));
        let unreachable = (!missing.is_empty()).then(|| list(&missing));
        Cause::Election { reachable: &reachable, unreachable: unreachable.as_deref(), advice: &self.reason() }
            .to_string()
    }

    /// Returns the voters whose rights are `wanted`; those of an unreachable voter are `None`.
    fn voters(&self, wanted: impl Fn(Option<VotingRights>) -> bool) -> Vec<ServerId> {
        self.quorum.voters().filter(|id| wanted(self.seen.get(id).copied())).collect()
    }

    fn of(&self, wanted: impl Fn(VotingRights) -> bool) -> Vec<ServerId> {
        self.voters(|rights| rights.is_some_and(&wanted))
    }

    fn reason(&self) -> String {
        let mut lost = self.of(|rights| matches!(rights, VotingRights::LostData { .. }));
        lost.retain(|id| !self.differing.contains(*id));
        let short = self.of(|rights| matches!(rights, VotingRights::LostTail { .. }));
        let reasons = [
            lost_data(&lost),
            lost.iter().any(|id| self.seen[id].ensemble() == 0).then(|| MAY_AWAIT_IMPORT.to_owned()),
            // A server that asks for admission at a new address sends the same rights.
            lost.iter().any(|id| *id != self.own && self.zxids[id] != Zxid::ZERO).then(|| MAY_HAVE_MOVED.to_owned()),
            lost_tail(&short),
            self.foreign_leader(),
            self.older_leader(),
            self.seed_conflict(),
            self.barred(),
            self.changing(),
            self.delay.clone().filter(|delay| delay.starts_with(SLOW_DISK_PREFIX)),
        ];
        let reasons: Vec<String> = reasons.into_iter().flatten().collect();
        let reasons: Vec<&str> = self.contradictions.iter().chain(&reasons).map(String::as_str).collect();
        if !reasons.is_empty() {
            return reasons.join("; ");
        }
        match self.electorate {
            Electorate::Nobody => self.missing_voters(),
            _ => self.delay.clone().unwrap_or_else(|| {
                let has_groups = self.quorum.groups().is_some() || self.quorum.voter_set().is_weighted();
                format!("{NO_QUORUM}{}", if has_groups { ", within a majority of the groups (group.N)" } else { "" })
            }),
        }
    }

    /// Explains that empty servers wait for the other voters. All of them name the same server for the way around that.
    fn missing_voters(&self) -> String {
        if self.voters(|rights| rights.is_none()).is_empty() {
            return "bootstrapping a new ensemble requires the same server.N entries on all of its voters".to_owned();
        }
        match self.of(|_| true).first().filter(|_| self.quorum.is_reached_by(|id| self.seen.contains_key(&id))) {
            Some(first) => format!(
                "{NEEDS_ALL_VOTERS}. If the ensemble is new, so that they have no data, restart server {} once with \
                 --bootstrap true to begin without them",
                first.0
            ),
            None => NEEDS_ALL_VOTERS.to_owned(),
        }
    }

    /// Names the leader of another ensemble, which this server does not follow.
    fn foreign_leader(&self) -> Option<String> {
        let leader = self.foreign_leader?.0;
        Some(format!(
            "server {leader} is the leader of a different ensemble than the one this server's data belongs to, so \
             this server may have the only copy of its data. If that ensemble began by mistake (ensemble.bootstrap), \
             stop its servers, and see docs/guides/backup-and-recovery.md#a-majority-is-lost. To join it instead, \
             {MOVE_ASIDE}"
        ))
    }

    /// Names the leader that this server cannot follow because it has accepted a newer epoch.
    fn older_leader(&self) -> Option<String> {
        let leader = self.older_leader?.0;
        Some(format!(
            "this server cannot follow server {leader}, the leader, because this server has accepted a newer epoch, \
             probably in another ensemble. To join this ensemble, {MOVE_ASIDE}"
        ))
    }

    /// Names the voter sets that have to agree while the voter set changes.
    fn changing(&self) -> Option<String> {
        let Some(voter_sets) = self.voter_sets else {
            return Some(
                "the voter set was changed too many times before a leader could be elected: undo the last change"
                    .into(),
            );
        };
        if voter_sets.iter().count() < 2 {
            return None;
        }
        let voter_sets: Vec<String> = voter_sets.iter().map(|list| list.to_string()).collect();
        Some(format!(
            "the voter set is being changed: electing the first leader of the new set requires a majority of each of \
             the sets {}",
            voter_sets.join(" and ")
        ))
    }

    /// Names the data that keeps a server from bootstrapping the ensemble from its own.
    fn seed_conflict(&self) -> Option<String> {
        let seeds = self.of(VotingRights::is_seed);
        let seed = self.seen[seeds.first()?];
        if seeds.len() > 1 {
            return Some(self.several_seeds(&seeds));
        }
        let foreign = self.of(|rights| rights.has_data_of_other_than(seed.ensemble()));
        (!foreign.is_empty()).then(|| {
            let (seed, foreign) = (list(&seeds), list(&foreign));
            format!(
                "{seed} is set to bootstrap the ensemble from its data (ensemble.bootstrap), but there is data of \
                 another ensemble on {foreign}: move those data directories away, or unset ensemble.bootstrap"
            )
        })
    }

    /// Explains that only one server may bootstrap. All of them name the same one to keep.
    fn several_seeds(&self, seeds: &[ServerId]) -> String {
        let kept = seeds.iter().copied().max_by_key(|id| (self.zxids[id], Reverse(*id)));
        let others: Vec<ServerId> = seeds.iter().copied().filter(|id| Some(*id) != kept).collect();
        let (kept, missing) = (list(kept.as_slice()), self.voters(|rights| rights.is_none()));
        let first = match list(&missing) {
            _ if missing.is_empty() => String::new(),
            missing => format!("start {missing}, which may have newer data. Only if there is none to keep there, "),
        };
        let step = match others.iter().any(|id| self.zxids[id] != Zxid::ZERO) {
            true => {
                format!(
                    ", and with empty data directories, to keep the data of {kept}, which has the highest zxid; move \
                     their files to a safe place first"
                )
            }
            false => String::new(),
        };
        format!(
            "ensemble.bootstrap (or --leave) is set on {}, but is only for one server: {first}restart {} without it{step}",
            list(seeds),
            list(&others)
        )
    }

    /// Names the servers that may not vote because their disk is empty or was replaced, or has data of another
    /// ensemble.
    fn barred(&self) -> Option<String> {
        let Electorate::Members(_) = self.electorate else { return None };
        let barred = self.of(|rights| !rights.has_lost_data() && !self.electorate.admits(rights));
        if barred.is_empty() {
            return None;
        }
        let why = format!(
            "servers with an empty or replaced disk, or with data of another ensemble, cannot vote until a leader has \
             admitted them: {}",
            list(&barred)
        );
        let own = self.own.0;
        let is_last = self.seen[&self.own].is_member()
            && self.quorum.voters().all(|id| id == self.own || self.seen.get(&id) == Some(&VotingRights::EMPTY));
        let with_data = self.of(VotingRights::is_member);
        Some(match (self.was_standalone, is_last) {
            _ if self.has_standalone_conflict => format!(
                "{} have data of different ensembles, and only one's can be kept: choose it, move the other servers' \
                 files to a safe place, and start those servers with empty data directories",
                list(&with_data)
            ),
            (true, _) if with_data.len() > 1 => format!(
                "server {own} has been standalone, and the others have data of another ensemble: to join them, move \
                 the files of server {own}, except myid, to a safe place, and restart it"
            ),
            (true, _) => format!(
                "{why}; server {own} has been standalone until now, and bootstraps the ensemble from its data when all \
                 voters are running with the same server.N entries. To begin with a majority, restart server {own} once \
                 with --bootstrap true"
            ),
            (false, true) => format!(
                "{why}; only server {own} has data: if the others' data is permanently lost, including any newer \
                 writes that they had, start server {own} once with --bootstrap true"
            ),
            (false, false) => why,
        })
    }
}

/// Explains why voters without data do not bootstrap an ensemble.
fn no_bootstrap(server: ServerId) -> String {
    format!(
        "no new ensemble is bootstrapped, because server {} has data of an existing one: start its other members. If \
         they are permanently lost, see docs/guides/backup-and-recovery.md to keep that data, or move that server's \
         files to a safe place",
        server.0
    )
}

/// Explains that these servers have discarded corrupt data.
fn lost_data(lost: &[ServerId]) -> Option<String> {
    (!lost.is_empty()).then(|| {
        format!(
            "corrupt data was discarded on {}: such a server cannot vote until it has caught up with a leader, and \
             electing one requires a majority of servers with intact data: start the others. If too few are intact, \
             restore a backup, or recover what is left of their data with `ringkeeper restore DATA_DIR NEW_DIR`",
            list(lost)
        )
    })
}

/// Explains that these servers lack the end of their history.
fn lost_tail(short: &[ServerId]) -> Option<String> {
    (!short.is_empty()).then(|| {
        format!(
            "the end of the transaction log is missing on {}: such a server cannot vote until it has caught up with a \
             leader, or until all voters are reachable: start the others",
            list(short)
        )
    })
}

/// Returns "none", "server 1" or "servers 2, 3": bare IDs would read as a count.
fn list(ids: &[ServerId]) -> String {
    let numbers = ids.iter().map(|id| id.0.to_string()).collect::<Vec<_>>().join(", ");
    match ids.len() {
        0 => "none".to_owned(),
        1 => format!("server {numbers}"),
        _ => format!("servers {numbers}"),
    }
}
