//! State of a server that does not depend on its role: settings, durable promises, history, links.

use super::failure_detection::PeerLiveness;
use super::identity::{Identity, LinkTraits};
use super::oracle::Oracle;
use super::status::LastSentStatus;
use super::{
    Defect, Defects, Effect, History, Message, Output, Quorum, RoleStatus, Status, Timing, Voters, VotingRights,
};
use crate::frame::FrameBatch;
use crate::ids::{Epoch, Epochs, Instant, ServerId, Zxid};
use crate::voters::{ServerSet, VoterLists};
use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

const MOST_DOUBLINGS: u32 = 3;

#[derive(Clone, Hash, Debug)]
pub struct ZabConfig {
    pub id: ServerId,
    pub quorum: Quorum,
    /// True if the voters are those of a membership in the history, and not of the server's configuration.
    pub replicated: bool,
    /// True if the voters can change while the ensemble works.
    pub reconfigurable: bool,
    /// True if this server, as long as it does not vote, gets its transactions from a follower.
    pub follows_followers: bool,
    /// Failure detection and bounds.
    pub timing: Timing,
    /// The zxid counter at which an epoch ends; `u32::MAX` but in tests.
    pub last_counter: u32,
    /// Bytes of recent transactions that are kept for learners that must catch up.
    pub history_bytes: u64,
    /// Identity of an ensemble that this server founds; random, not 0.
    pub ensemble_seed: u64,
    /// The ensemble is founded with this server's data, if the server has been standalone until now or is the last one with data.
    pub bootstrap: bool,
    /// A server without an ensemble copies another one first: see [`Zab::copy`](super::Zab::copy).
    pub copies: bool,
    pub defects: Defects,
}

/// A server that this one has a link to.
#[derive(Clone, Hash, Debug)]
pub(super) struct Peer {
    pub(super) liveness: PeerLiveness,
    pub(super) status: Option<Status>,
    pub(super) sent: Instant,
    /// Number of heartbeat intervals after which an idle link gets a ping.
    pub(super) pace: u32,
    pub(super) told: Option<Status>,
    /// `None` if the driver does not report them.
    pub(super) traits: Option<LinkTraits>,
}

#[derive(Clone, Hash, Debug)]
pub(super) struct Shared {
    pub(super) id: ServerId,
    pub(super) quorum: Quorum,
    /// Voters of the server's configuration.
    pub(super) configured: Quorum,
    /// True if the voters are those of a membership in the history.
    pub(super) replicated: bool,
    pub(super) reconfigurable: bool,
    pub(super) follows_followers: bool,
    pub(super) oracle: Oracle,
    pub(super) identity: Identity,
    /// Voters of a membership that was committed while this server leads: they decide from the next epoch on.
    pub(super) next_quorum: Option<Quorum>,
    pub(super) timing: Timing,
    pub(super) last_counter: u32,
    pub(super) ensemble_seed: u64,
    pub(super) bootstrap: bool,
    defects: Defects,
    pub(super) now: Instant,
    /// Epochs on disk.
    pub(super) epochs: Epochs,
    /// Epochs that will be on disk when all requested saves are durable.
    pub(super) pending_epochs: Epochs,
    pub(super) saving: VecDeque<Epochs>,
    pub(super) history: History,
    /// This server's disk has everything through this transaction, and nothing that was cut off.
    pub(super) durable: Zxid,
    /// True until a cut of the log is durable: a crash would bring back the transactions that were cut off.
    pub(super) cutting: bool,
    pub(super) committed: Zxid,
    pub(super) peers: BTreeMap<ServerId, Peer>,
    /// The news that all peers have; `None` if one of them may need another status.
    pub(super) told: Option<LastSentStatus>,
    /// Zxid of the state that is being received. This server keeps its own until the new one is in place.
    pub(super) installing: Option<Zxid>,
    /// Time since which the disk of the log is full; `None` if it has room.
    pub(super) full_since: Option<Instant>,
    /// Number of attempts to lead or to follow, since there was a leader, that ended because others did not answer in time.
    pub(super) unanswered: u32,
    /// Newest promise, of another server, that was newer than this server's own epoch when it led. That server may be so far away
    /// that it joins the next leader only after the choice of an epoch.
    pub(super) newest_promise: Epoch,
    /// Number of log reads requested so far.
    pub(super) reads: u64,
    /// Number of attempts to follow with a follower as the source.
    attempts: u64,
    pub(super) out: Vec<Output>,
}

impl Shared {
    pub(super) fn new(config: ZabConfig, epochs: Epochs, state: Zxid, tail: &[Arc<FrameBatch>]) -> Shared {
        assert!(epochs.current <= epochs.accepted, "the current epoch has been accepted: {epochs:?}");
        assert!(config.ensemble_seed != 0, "an ensemble has an identity");
        let remembered = !config.defects.has(Defect::LapseForgotten);
        let (lapsed, lost_tail) = (epochs.lapsed && remembered, epochs.lost_tail && remembered);
        let epochs = Epochs { lapsed, lost_tail, ..epochs };
        let mut history = History::new(state, config.history_bytes);
        for batch in tail {
            history.append(Arc::clone(batch));
        }
        let mut shared = Shared {
            id: config.id,
            quorum: config.quorum.clone(),
            configured: config.quorum,
            replicated: config.replicated,
            reconfigurable: config.reconfigurable,
            follows_followers: config.follows_followers,
            oracle: Oracle::default(),
            identity: Identity::default(),
            next_quorum: None,
            timing: config.timing,
            last_counter: config.last_counter,
            ensemble_seed: config.ensemble_seed,
            bootstrap: config.bootstrap,
            defects: config.defects,
            now: Instant::default(),
            epochs,
            pending_epochs: epochs,
            saving: VecDeque::new(),
            durable: history.last(),
            cutting: false,
            history,
            committed: state,
            peers: BTreeMap::new(),
            told: None,
            installing: None,
            full_since: None,
            unanswered: 0,
            newest_promise: Epoch(0),
            reads: 0,
            attempts: 0,
            out: Vec::new(),
        };
        shared.choose_voters();
        shared
    }

    pub(super) fn has(&self, defect: Defect) -> bool {
        self.defects.has(defect)
    }

    pub(super) fn defects(&self) -> Defects {
        self.defects
    }

    /// Returns a number that no other attempt to follow has, not even one of a former process of this server.
    pub(super) fn next_attempt(&mut self) -> u64 {
        self.attempts += 1;
        self.ensemble_seed.wrapping_add(self.attempts)
    }

    /// Leaves work to the driver.
    pub(super) fn emit(&mut self, effect: Effect) {
        self.out.push(Output::Effect(effect));
    }

    /// Sends a message, if there is a link to the server; drops it otherwise.
    pub(super) fn send(&mut self, to: ServerId, message: Message) {
        if let Some(peer) = self.peers.get_mut(&to) {
            peer.sent = self.now;
            self.emit(Effect::Send(to, message));
        }
    }

    /// Requests that the changed epochs be made durable, if anything changed.
    pub(super) fn save(&mut self, change: impl FnOnce(&mut Epochs)) {
        let mut next = self.pending_epochs;
        change(&mut next);
        if next == self.pending_epochs {
            return;
        }
        assert!(next.current <= next.accepted, "a server follows only whom it has accepted: {next:?}");
        assert!(!(next.member && next.lapsed), "a member has lost nothing: {next:?}");
        assert!(
            next.accepted >= self.pending_epochs.accepted && next.current >= self.pending_epochs.current,
            "epochs never fall"
        );
        self.pending_epochs = next;
        self.saving.push_back(next);
        self.emit(Effect::SaveEpochs(next));
    }

    pub(super) fn append(&mut self, batch: Arc<FrameBatch>) {
        self.history.append(Arc::clone(&batch));
        self.emit(Effect::Append(batch));
    }

    /// Returns true if this server's disk has everything through `zxid`, and no transaction that was cut off. `zxid` may be zero:
    /// a history can be cut back to nothing.
    pub(super) fn has_durable(&self, zxid: Zxid) -> bool {
        !self.cutting && self.durable >= zxid
    }

    /// Returns what this server's disk has, if it lacks something that it was asked to store.
    pub(super) fn awaited_disk(&self) -> Option<(Epochs, Zxid)> {
        let is_awaited = self.epochs != self.pending_epochs || !self.has_durable(self.history.last());
        is_awaited.then_some((self.epochs, self.durable))
    }

    /// Cuts off the history after `to`.
    pub(super) fn truncate(&mut self, to: Zxid) {
        assert!(
            to >= self.committed,
            "{to} is before {}, which is committed: nothing committed is cut off",
            self.committed
        );
        self.history.truncate(to);
        // Until the cut itself is durable, a crash brings back the transactions that were cut off: nothing may rely on their
        // absence.
        self.cutting = !self.has(Defect::CutNotDurable);
        self.durable = if self.cutting { Zxid::ZERO } else { self.durable.min(to) };
        self.emit(Effect::Truncate(to));
    }

    /// Replaces the history by that of a full snapshot as of `zxid`.
    pub(super) fn restart_at(&mut self, zxid: Zxid) {
        self.history.restart(zxid);
        (self.durable, self.cutting) = (zxid, false);
        self.committed = self.committed.max(zxid);
    }

    pub(super) fn commit(&mut self, zxid: Zxid) {
        if zxid > self.committed {
            assert!(zxid <= self.history.last(), "{zxid} is committed but is not in the history");
            self.committed = zxid;
            self.history.commit(zxid);
            self.out.push(Output::Committed(zxid));
        }
    }

    /// Returns the statuses of the reachable servers.
    pub(super) fn reachable_peers(&self) -> BTreeMap<ServerId, Status> {
        self.peers.keys().filter_map(|id| Some((*id, self.with_effective_rights(*id, self.seen(*id)?)))).collect()
    }

    /// Returns the status of a server that is reachable: it was heard from lately, and has sent its complete status.
    pub(super) fn seen(&self, id: ServerId) -> Option<&Status> {
        let peer = self.peers.get(&id).filter(|peer| !peer.liveness.is_silent(self.now, &self.timing))?;
        peer.status.as_ref().filter(|status| status.voters != Voters::Pending)
    }

    pub(super) fn rights(&self) -> VotingRights {
        VotingRights { founder: self.is_seed(), ..VotingRights::from(&self.epochs) }
    }

    /// Returns true if no other server has had a part in this server's data.
    pub(super) fn stood_alone(&self) -> bool {
        self.epochs.member && !self.epochs.shared
    }

    /// Returns true if no other server votes.
    pub(super) fn is_alone(&self) -> bool {
        self.quorum.voters().all(|id| id == self.id)
    }

    /// Returns the voters of all active lists that this server has links to, and itself.
    pub(super) fn reaches(&self) -> ServerSet {
        let voters = self.quorum.list().union(self.lists_in_force().voters());
        let counts = |id: ServerId| self.seen(id).is_some_and(|status| !self.is_superseded_candidate(id, status));
        voters.iter().filter(|id| *id == self.id || counts(*id)).collect()
    }

    /// Quorum that this server needs in order to lead: a majority of the configured voters, and of each list that was active in
    /// the epoch whose history this server has. So each quorum of that epoch shares a server with each quorum that decides now.
    pub(super) fn quorum_to_lead(&self) -> Quorum {
        self.quorum.and_of(self.lists_in_force())
    }

    /// Time that this server waits for others to join it, or for a leader's answer. Each attempt in vain doubles it, at most
    /// `MOST_DOUBLINGS` times: the others may be so far away that two round trips take longer.
    pub(super) fn patience_to_join(&self) -> Duration {
        let doublings = if self.has(Defect::ImpatientCandidate) { 0 } else { self.unanswered.min(MOST_DOUBLINGS) };
        self.timing.join * (1 << doublings)
    }

    /// Time that this server, elected, waits for a disk. It may be one that hangs, which another candidate does not need: only after
    /// several attempts in vain does it seem that all are slow.
    pub(super) fn patience_with_disk(&self) -> Duration {
        (self.timing.disk_stall * (1 << self.unanswered.min(16))).min(self.timing.sync)
    }

    /// Time that this server waits for more voters once a quorum has elected it. After an attempt in vain it is longer: a server
    /// that is far away may have the longest history, and hears late that it could lead.
    pub(super) fn patience_with_voters(&self) -> Duration {
        if self.unanswered == 0 { self.timing.finalize } else { self.timing.finalize.max(self.timing.join / 2) }
    }

    fn lists_in_force(&self) -> VoterLists {
        let lists = self.epochs.lists;
        match () {
            () if self.has(Defect::VotersAsConfigured) => VoterLists::default(),
            () if self.has(Defect::GroupsForgotten) => lists.without_groups(),
            () => lists,
        }
    }

    /// Lists that are active while this server tries to lead; `None` if there are too many.
    pub(super) fn lists_to_lead(&self) -> Option<VoterLists> {
        self.lists_in_force().and(self.quorum.list())
    }

    /// Returns the voter sets, for peers that can read them.
    pub(super) fn voters(&self) -> Voters {
        Voters::Known { configured: self.quorum.list(), active: self.lists_in_force() }
    }

    /// Returns true if this server belonged to an ensemble of several and is alone by its configuration now: it must found an
    /// ensemble of its own. The others may go on, too, and neither history may pass for the other. Where members can
    /// change, one entry may be all that a server's configuration has ever had.
    pub(super) fn must_leave(&self) -> bool {
        let Epochs { ensemble, member, shared, lapsed, .. } = self.epochs;
        !self.replicated
            && !self.reconfigurable
            && self.is_alone()
            && ensemble != 0
            && !lapsed
            && (shared || !member)
            && !self.has(Defect::AloneInOldEnsemble)
    }

    /// Returns true for the last server that has the ensemble's data, if it is to found the ensemble again (`ensemble.bootstrap`):
    /// all other voters are reachable, and have no data.
    pub(super) fn is_last_member(&self) -> bool {
        // Servers report their data while they look for a leader. A follower may have received everything since.
        let is_blank = |status: &Status| {
            let looks = matches!(status.role, RoleStatus::Looking { .. });
            looks && status.rights == VotingRights::default() && status.last == Zxid::ZERO
        };
        let others_blank = || self.quorum.voters().all(|id| id == self.id || self.seen(id).is_some_and(is_blank));
        let by_operator = self.bootstrap && !(self.replicated && self.has(Defect::BootstrapIgnored));
        by_operator && self.epochs.member && self.epochs.shared && !self.is_alone() && others_blank()
    }
}
