//! The ensemble and the sequence of actions that a seed stands for.

use crate::plan::draw_weighted;
use ringkeeper_core::defect::{Defect, Defects};
use ringkeeper_core::link_rules::{ClaimDefect, TrustDefect};
use ringkeeper_txnlog::bug::{Bug as LogBug, InjectedBug};
use ringkeeper_txnlog::sim::Rng;

#[derive(Clone, Debug)]
#[allow(clippy::struct_excessive_bools, reason = "independent settings")]
pub struct Plan {
    pub(super) seed: u64,
    /// One voter grows to three before the actions. Two have an oracle.
    pub(super) voters: u8,
    pub(super) observers: u8,
    /// `reconfigEnabled` at first.
    pub(super) reconfig: bool,
    /// The members get groups and weights before the actions.
    pub(super) groups: bool,
    pub(super) local_sessions: bool,
    pub(super) uses_observer_master: bool,
    /// Each server's own entry has the host 0.0.0.0.
    pub(super) wildcard: bool,
    /// Servers cannot write the replicated members to their files.
    pub(super) read_only_files: bool,
    pub(super) actions: Vec<Action>,
    pub(super) first_start: FirstStart,
    pub(super) defects: Defects,
    pub(super) log_bug: InjectedBug,
    pub(super) claim_defect: Option<ClaimDefect>,
    pub(super) trust_defect: Option<TrustDefect>,
}

/// How an ensemble of several voters begins.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum FirstStart {
    AllEmpty,
    /// All servers have run standalone, and have had sessions.
    AfterStandalone,
    /// One server has run standalone, and has had writes.
    FromStandalone,
    /// A majority begins, with `ensemble.bootstrap` on one server.
    Majority,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Action {
    Clone,
    RestoreElsewhere,
    Wipe,
    ReuseNumber,
    MoveOne,
    MoveSeveral,
    MoveAll,
    OldCopy,
    DuplicateId,
    Outsider,
    ForgottenClone,
    Evict,
    Upgrade,
    LoseMounts,
    StaleFile,
    EmptyFile,
    ToggleReconfig,
    Resize,
    LoseQuorum,
    Oracle,
    AddFullDisk,
    UnreadableMembers,
    HangFeeder,
    CloneStandalone,
    RevertMajority,
    LoseUnsynced,
    ApplyWrongly,
    FlipBit,
    DeferFsync,
}

/// Each action with its weight, and the name under which it is counted.
pub(super) const ACTIONS: [(Action, u64, &str); 29] = [
    (Action::Clone, 12, "volumes cloned"),
    (Action::RestoreElsewhere, 6, "restored elsewhere"),
    (Action::Wipe, 12, "disk wiped"),
    (Action::ReuseNumber, 12, "server ID reused"),
    (Action::MoveOne, 8, "one address changed"),
    (Action::MoveSeveral, 8, "several addresses changed"),
    (Action::MoveAll, 8, "all addresses changed"),
    (Action::OldCopy, 6, "old copy started with the original's peers"),
    (Action::DuplicateId, 5, "two processes with one ID"),
    (Action::Outsider, 6, "outsider started"),
    (Action::ForgottenClone, 6, "clone with unchanged files forgotten"),
    (Action::Evict, 6, "server moved while DNS is cached"),
    (Action::Upgrade, 3, "started without keys"),
    (Action::LoseMounts, 3, "majority started without its disks"),
    (Action::StaleFile, 8, "stale file"),
    (Action::EmptyFile, 4, "empty file"),
    (Action::ToggleReconfig, 10, "reconfig switched on or off"),
    (Action::Resize, 10, "member added or removed"),
    (Action::LoseQuorum, 8, "quorum lost permanently"),
    (Action::Oracle, 20, "oracle used"),
    (Action::AddFullDisk, 6, "server with a full disk added"),
    (Action::UnreadableMembers, 2, "unreadable members requested"),
    // It writes megabytes.
    (Action::HangFeeder, 2, "disk of an observer's follower hung"),
    (Action::CloneStandalone, 3, "standalone server cloned"),
    (Action::RevertMajority, 4, "majority reverted"),
    (Action::LoseUnsynced, 4, "writes without fsync lost"),
    (Action::ApplyWrongly, 4, "transaction applied wrongly"),
    (Action::FlipBit, 6, "bit flipped in a tree"),
    // It has plans of its own.
    (Action::DeferFsync, 0, "fsync deferred"),
];

impl Action {
    pub(super) fn name(self) -> &'static str {
        let (_, _, name) = ACTIONS.into_iter().find(|(action, ..)| *action == self).expect("every action is listed");
        name
    }

    pub(super) fn diverges(self) -> bool {
        matches!(
            self,
            Action::CloneStandalone
                | Action::RevertMajority
                | Action::LoseUnsynced
                | Action::ApplyWrongly
                | Action::FlipBit
                | Action::DeferFsync
        )
    }

    fn draw(rng: &mut Rng) -> Action {
        ACTIONS[draw_weighted(rng, &ACTIONS.map(|(_, weight, _)| weight))].0
    }
}

impl Plan {
    pub(super) fn has_frequent_snapshots(&self) -> bool {
        (self.seed / 2).is_multiple_of(2)
    }

    pub fn of(seed: u64) -> Plan {
        let mut rng = Rng::new(seed ^ 0x09E2_A702);
        let voters = rng.pick(&[1, 2, 2, 3, 3, 3, 3, 5]);
        let reconfig = voters == 1 || rng.percent(60);
        Plan {
            seed,
            voters,
            observers: u8::from(voters > 1 && rng.percent(35)),
            reconfig,
            groups: voters != 2 && rng.percent(20),
            local_sessions: rng.percent(25),
            uses_observer_master: rng.percent(50),
            wildcard: rng.percent(20),
            read_only_files: rng.percent(35),
            actions: (0..2 + rng.below(3)).map(|_| Action::draw(&mut rng)).collect(),
            first_start: rng.pick(&[
                FirstStart::AllEmpty,
                FirstStart::AllEmpty,
                FirstStart::AfterStandalone,
                FirstStart::FromStandalone,
                FirstStart::Majority,
            ]),
            defects: Defects::default(),
            log_bug: InjectedBug::default(),
            claim_defect: None,
            trust_defect: None,
        }
    }

    /// Returns the plan of a seed in which servers defer their fsyncs, crash and lose power.
    pub fn for_durability(seed: u64) -> Plan {
        Plan { actions: vec![Action::DeferFsync], ..Plan::of(seed) }
    }
}

/// A mistake, and the action that shows it.
pub struct Bug {
    pub name: &'static str,
    defect: BugDefect,
    action: Action,
}

enum BugDefect {
    Core(Defect),
    LinkRules(ClaimDefect),
    Trust(TrustDefect),
    Log(LogBug),
}

impl Bug {
    /// Returns the plan of a seed, with servers that make the mistake.
    pub fn plan(&self, seed: u64) -> Plan {
        let plan = Plan { actions: vec![self.action], ..Plan::of(seed) };
        match self.defect {
            BugDefect::Core(defect) => Plan { defects: Defects::injected(defect), ..plan },
            BugDefect::LinkRules(defect) => Plan { claim_defect: Some(defect), ..plan },
            BugDefect::Trust(defect) => Plan { trust_defect: Some(defect), ..plan },
            BugDefect::Log(bug) => Plan { log_bug: InjectedBug::new(bug), ..plan },
        }
    }
}

const fn bug(name: &'static str, defect: Defect, action: Action) -> Bug {
    Bug { name, defect: BugDefect::Core(defect), action }
}

const fn link_bug(name: &'static str, defect: ClaimDefect, action: Action) -> Bug {
    Bug { name, defect: BugDefect::LinkRules(defect), action }
}

const fn trust_bug(name: &'static str, defect: TrustDefect, action: Action) -> Bug {
    Bug { name, defect: BugDefect::Trust(defect), action }
}

pub const BUGS: &[Bug] = &[
    bug("copy dials its original", Defect::CopyDialsOriginal, Action::Clone),
    bug("moved server votes", Defect::MovedServerVotes, Action::OldCopy),
    link_bug("duplicate ID takes a working link", ClaimDefect::WorkingLinkReplaced, Action::DuplicateId),
    link_bug("duplicate ID blocks the original", ClaimDefect::ListedAddressIgnored, Action::DuplicateId),
    trust_bug("claimed ID believed", TrustDefect::ClaimedIdBelieved, Action::Outsider),
    trust_bug("unlisted server admitted", TrustDefect::UnlistedServerAdmitted, Action::Outsider),
    trust_bug("holder of the key votes", TrustDefect::KeyHolderVotes, Action::ForgottenClone),
    trust_bug("key ignored", TrustDefect::KeyIgnored, Action::Evict),
    trust_bug("voucher ignored", TrustDefect::VoucherIgnored, Action::Evict),
    bug("nobody invited", Defect::NobodyInvited, Action::Resize),
    bug("majority bootstraps by itself", Defect::MajorityBootstraps, Action::LoseMounts),
    bug("restore keeps foreign members", Defect::ForeignMembersKept, Action::RestoreElsewhere),
    bug("new disk bootstraps", Defect::NewDiskBootstraps, Action::Wipe),
    bug("follower hides its lag", Defect::FollowerHidesLag, Action::HangFeeder),
    bug("leads without the oracle", Defect::LeadsWithoutOracle, Action::Oracle),
    bug("new disk blocks the oracle", Defect::NewDiskBlocksOracle, Action::Oracle),
    bug("superseded disk votes", Defect::SupersededDiskVotes, Action::ReuseNumber),
    bug("bootstrap has no effect", Defect::BootstrapIgnored, Action::LoseQuorum),
    bug("replaced majority votes", Defect::ReplacedMajorityVotes, Action::LoseQuorum),
    bug("survivor's answer not awaited", Defect::AnswerNotAwaited, Action::LoseQuorum),
    bug("voter with a full disk counts", Defect::StuckVoterCounts, Action::AddFullDisk),
    bug("unreadable members accepted", Defect::UnreadableMembers, Action::UnreadableMembers),
    bug("wildcard replicated", Defect::WildcardReplicated, Action::StaleFile),
    bug("empty file leaves the ensemble", Defect::LeavesWithoutRequest, Action::EmptyFile),
    bug("clones not compared", Defect::ClonesNotCompared, Action::CloneStandalone),
    bug("equal zxids trusted", Defect::FingerprintsNotCompared, Action::RevertMajority),
    bug("snapshot replaces commits", Defect::SnapshotReplacesCommits, Action::RevertMajority),
    bug("epoch starts not stored", Defect::EpochStartsNotStored, Action::RevertMajority),
    bug("quarantine forgotten", Defect::QuarantineForgotten, Action::RevertMajority),
    bug("any loss accepted", Defect::AnyLossAccepted, Action::RevertMajority),
    bug("digests compared once", Defect::DigestsComparedOnce, Action::ApplyWrongly),
    bug("serves before the comparison", Defect::ServesBeforeComparison, Action::ApplyWrongly),
    bug("leader is always right", Defect::LeaderIsAlwaysRight, Action::ApplyWrongly),
    bug("serves while disputed", Defect::ServesWhileDisputed, Action::ApplyWrongly),
    bug("own snapshot not verified", Defect::OwnSnapshotNotVerified, Action::FlipBit),
    bug("received snapshot not verified", Defect::ReceivedSnapshotNotVerified, Action::FlipBit),
    Bug {
        name: "epoch record before the log",
        defect: BugDefect::Log(LogBug::EpochsBeforeLog),
        action: Action::DeferFsync,
    },
];
