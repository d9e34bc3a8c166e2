//! Bugs that tests inject on purpose, to show that the simulator finds them. Each is a statement `inject_bug!` in the
//! function whose rule it breaks. Builds without debug assertions, such as releases, contain none.

/// A bug that the implementation could have.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Defect {
    /// The leader commits its proposals without a quorum.
    CommitWithoutQuorum,
    /// A learner acknowledges transactions that its disk has not confirmed.
    AckBeforeDurable,
    /// A learner counts transactions that its disk has not confirmed when it concludes what is committed.
    CountedBeforeDurable,
    /// A learner acknowledges an epoch before it is durable: a crash makes it forget.
    AcceptedEpochNotDurable,
    /// A learner with a replaced disk is admitted by a leader that may be deposed, perhaps by an epoch that the learner
    /// accepted on its old disk.
    LostEpochIgnored,
    /// A learner keeps transactions that the leader's history does not have.
    NoTruncation,
    /// The leader takes a learner with a longer history.
    ElectionIgnoresZxid,
    /// NEWLEADER is acknowledged before the history is durable.
    NewLeaderBeforeHistory,
    /// A leader counts every server that it has a link to as a supporter.
    StaleSupport,
    /// A connection that the session has left for another one still speaks for it.
    MovedWithoutFencing,
    /// Requests made before a change of leaders are submitted to the new one before it is known which of them had been
    /// committed.
    ResubmittedTooEarly,
    /// A watch event is sent after the reply to the change that it announces.
    WatchAfterData,
    /// With client executors, a read between two writes shows the end of their batch.
    ReadShowsLaterWrite,
    /// A read at the leader skips the wait although a proposal creates a child of its znode.
    NewChildNotMarked,
    /// The same, although a proposal changes its ACL.
    AclNotMarked,
    /// The same, although the proposed end of a session deletes its znode or a child.
    SessionEndNotMarked,
    /// The tree is replaced, and writes of others are prepared, while earlier proposals have not been applied.
    RestoreWithoutBarrier,
    /// A server appends to a history that was truncated, before the truncation is durable.
    TruncationNotDurable,
    /// A server that has discarded a part of its history votes as if it had not.
    VotesAfterDataLoss,
    /// Servers without data elect one of themselves while the seed server, whose data all are to have, does not reach
    /// them yet.
    SeedServerIgnored,
    /// A leader needs only a majority of the voters in its configuration, whatever voter set was active before.
    VotersAsConfigured,
    /// A member that is started standalone keeps the ID of its ensemble.
    StandaloneKeepsId,
    /// A candidate always times out after the same time, however far away the others are, and however slow the disks
    /// that are about to store the epoch.
    FixedJoinTimeout,
    /// A server with a longer history ends an attempt to lead that has a majority without it.
    LongerHistoryDeposes,
    /// A learner that becomes up to date is not asked whether the leader still leads.
    LateLearnersNotAsked,
    /// A server that has discarded data is admitted without a confirmation by a quorum, although its accepted epoch may
    /// be lost, too.
    RecoveringNotConfirmed,
    /// A server that has discarded data counts again when it has only the transactions that the leader knows to be
    /// committed.
    RecoveryEndsEarly,
    /// A candidate counts acknowledgements of its epoch that may have been lost with a disk since they were sent.
    StaleEpochAckCounted,
    /// Acknowledgements of servers that are no members yet count towards a commit.
    CountedBeforeMember,
    /// Observers, and other servers that do not count, accept epochs of leaders that are not established.
    ObserversAcceptEarly,
    /// The response to an earlier round confirms the leader for the newest round, too.
    OldConfirmationCounts,
    /// A majority decides instead of all voters although too few servers have lost nothing.
    MajorityAfterDataLoss,
    /// A leader that leads the next epoch at once does not notify its learners that the old one is over.
    EpochEndNotSent,
    /// Peers get only the first status, and no later one.
    StatusSentOnce,
    /// A leader counts by the voters of a new membership before its epoch has ended.
    VotersChangeWithinEpoch,
    /// Servers keep looking for a leader with new voters that are gone.
    NoFallbackVoters,
    /// A client that has changed the members gets its response before the new voters decide.
    MembersAnsweredEarly,
    /// A server still needs the voters of a former membership although a leader of the new one was established.
    FormerVotersNeeded,
    /// A server continues alone with the permission of an oracle although the other voter may have done so while this
    /// one was down.
    OracleAfterRestart,
    /// A follower truncates transactions of the present epoch that an observer has, and it has not yet.
    ObserverAheadTruncated,
    /// An observer that replicates from a follower accepts what the leader sent it during an earlier attempt to follow.
    FormerAttemptCounts,
    /// A candidate counts majorities of the active voter sets, whatever groups and weights they have.
    GroupsForgotten,
    /// A server with a complete copy of another ensemble becomes a member before its disk has the end of the copy.
    CopyNotDurable,
    /// A disk votes although another one has been admitted under its number.
    SupersededDiskVotes,
    /// A server whose data last ran at another address dials its former peers.
    CopyDialsOriginal,
    /// A server at another address votes with former peers that it has dialled itself.
    MovedServerVotes,
    /// A starting member votes although it has found the successor of its ensemble.
    ReplacedMajorityVotes,
    /// A starting member votes before the address of a missing voter has answered.
    AnswerNotAwaited,
    /// A change of the members that needs new servers does not let them catch up.
    NobodyInvited,
    /// A majority of empty servers bootstraps an ensemble without the operator's word.
    MajorityBootstraps,
    /// Restored data keeps the members of the ensemble that it came from.
    ForeignMembersKept,
    /// A server with a new disk bootstraps an ensemble although its own is running.
    NewDiskBootstraps,
    /// A follower sends its observers its own commit point, so that they do not see how far they lag.
    FollowerHidesLag,
    /// A server that has continued alone elects itself without the oracle.
    LeadsWithoutOracle,
    /// A server with a new disk, which may not vote, keeps the other one from continuing alone.
    NewDiskBlocksOracle,
    /// `ensemble.bootstrap` has no effect on replicated members.
    BootstrapIgnored,
    /// A voter whose disk is full or stalled counts towards the quorum of new members.
    StuckVoterCounts,
    /// A list of members is accepted that cannot be read back from its own text.
    UnreadableMembers,
    /// The first leader replicates the host 0.0.0.0 of its own entry.
    WildcardReplicated,
    /// A member whose configuration has no server entries leaves its ensemble without having been told to.
    LeavesWithoutRequest,
    /// Clones of a standalone server elect a leader without comparing their histories.
    ClonesNotCompared,
    /// A learner takes equal zxids for equal transactions.
    FingerprintsNotCompared,
    /// A learner accepts a snapshot from a leader that lacks its committed transactions.
    SnapshotReplacesCommits,
    /// A server knows the epochs of its history only as far as its log has them.
    EpochStartsNotStored,
    /// Missed heartbeats end a role even if no other leader is possible.
    InterruptionEndsRole,
    /// Session timeouts run on while the leader cannot hear the clients.
    InterruptionNotExcused,
    /// Every leader restarts all session timeouts.
    ElectionRestartsSessions,
    /// Every leader restarts the reaper's interval.
    ElectionRestartsReaper,
    /// A leader steps down for its disk although the others are as slow.
    EqualDiskDeposes,
    /// A candidate times out on disks that every other one would need, too.
    SlowDiskEndsCandidacy,
    /// A follower disconnects its clients for its slow disk although their reads are current.
    LagMeasuredOnDisk,
    /// A new leader shortens a timeout although the former one may have just answered a ping.
    LatePingIgnored,
    /// A candidate takes its wait for an absent voter for the time that a disk needs.
    AbsenceTakenForSlowDisk,
    /// Waiting for a client to read renews its session.
    FrozenClientRenewed,
    /// A session expires while the server does not read its pings.
    DelayedClientExpires,
    /// A setWatches sets its watches after later transactions than its reply shows.
    WatchesRestoredLate,
    /// A long multiRead does the same.
    MultiReadWatchesLate,
    /// A restart ends a quarantine.
    QuarantineForgotten,
    /// Digests are compared only when a learner joins.
    DigestsComparedOnce,
    /// A learner serves before it has compared its digest with the leader's.
    ServesBeforeComparison,
    /// A leader takes its own digest for the right one, whatever the others have.
    LeaderIsAlwaysRight,
    /// Servers whose digests differ continue while no quorum agrees on one.
    ServesWhileDisputed,
    /// Every loss of committed transactions is taken for a power failure.
    AnyLossAccepted,
    /// A server does not recompute the digest of its own snapshots.
    OwnSnapshotNotVerified,
    /// A learner does not recompute the digest of its leader's snapshot before it gives up its data.
    ReceivedSnapshotNotVerified,
    /// Under memory pressure, the first change of a znode is free although it enlarges the record.
    FirstChangeNotCharged,
    /// So is an ACL that is not stored yet, unless it is longer than the one that it replaces.
    NewAclNotCharged,
    /// Temporary memory gets even a connection's first watch rejected.
    PeakRejectsWatches,
    /// Pressure from a peak ends only well below the threshold.
    PeakLatchesPressure,
    /// The last memory for watches goes to the connection that asks first.
    WatchLeakTakesAllRoom,
}

/// The injected defect, if any.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Defects(Option<Defect>);

impl Defects {
    pub fn injected(defect: Defect) -> Defects {
        Defects(Some(defect))
    }

    /// Only for `inject_bug!`: a defect must not be a term of a real condition.
    pub fn is_injected(self, defect: Defect) -> bool {
        cfg!(any(test, debug_assertions)) && self.0 == Some(defect)
    }
}

/// Runs the code after the arrow if this [`Defect`] is injected. It is a statement of its own, so the code around it
/// reads as it runs in a release.
#[macro_export]
#[doc(hidden)]
macro_rules! inject_bug {
    ($defects:expr, $defect:ident => $wrong:expr) => {
        if $defects.is_injected($crate::defect::Defect::$defect) {
            $wrong;
        }
    };
}
pub use inject_bug;
