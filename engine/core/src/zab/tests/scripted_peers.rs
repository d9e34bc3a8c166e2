//! One server of three, whose peers' messages the test supplies.

use super::situations::{member, one_of_three, status_of};
use super::*;
use crate::frame::Fingerprint;
use crate::tree::Admissions;

const PEER: ServerId = ServerId(2);
const THIRD: ServerId = ServerId(3);
const LOOKING: RoleStatus = RoleStatus::Looking { vote: None };
/// The epoch after that of the server's history.
const NEXT: Epoch = Epoch(2);

fn zxid(counter: u32) -> Zxid {
    Zxid::new(Epoch(1), counter)
}

fn set(ids: &[u8]) -> ServerSet {
    ids.iter().copied().map(ServerId).collect()
}

/// Returns the status of a member with the same history as the server, which hears these voters.
fn peer_status(role: RoleStatus, reaches: &[u8]) -> Status {
    Status { candidacy: Candidacy::reaching(set(reaches)), ..status_of(role, &member(), zxid(100)) }
}

/// Server 1, with a history that is committed through `zxid(100)`, and a link to [`PEER`].
struct Server {
    zab: Zab,
}

impl Server {
    fn new() -> Server {
        Server::with(one_of_three(1), member())
    }

    fn with(config: ZabConfig, epochs: Epochs) -> Server {
        let mut zab = Zab::new(config, epochs, zxid(100), &[]);
        zab.advance_clock(Instant(1_000_000_000));
        zab.link_up(PEER, LinkTraits::CURRENT);
        Server { zab }
    }

    /// Returns a learner that has accepted `epoch` from the peer, and waits for `Sync`.
    fn learner(epoch: Epoch) -> Server {
        let mut learner = Server::new();
        learner.receive_status(peer_status(RoleStatus::Leading, &[1, 2, 3]));
        learner.receive(Message::LeaderInfo { epoch });
        learner
    }

    fn learner_receiving_a_snapshot() -> Server {
        let mut learner = Server::learner(NEXT);
        let head = StateHead { zxid: zxid(200), ..StateHead::default() };
        learner.receive(Message::Sync { epoch: NEXT, ensemble: 7, start: SyncStart::Snap(head) });
        learner
    }

    /// Returns a candidate that has sent its epoch to the peer, which hears these voters.
    fn candidate(peer_reaches: &[u8]) -> Server {
        let mut candidate = Server::new();
        let votes = RoleStatus::Looking { vote: Some(ServerId(1)) };
        candidate.receive_status(Status { last: zxid(99), ..peer_status(votes, peer_reaches) });
        candidate.receive(Message::FollowerInfo { accepted: Epoch(1) });
        assert_eq!(candidate.zab.epochs().accepted, NEXT);
        candidate
    }

    /// Lets the server do all that it can, saves its epochs, and returns its other effects.
    fn settle(&mut self) -> Vec<Effect> {
        let (mut output, mut effects) = (Vec::new(), Vec::new());
        for _ in 0..5 {
            self.zab.settle();
            self.zab.take_output(&mut output);
            for output in output.drain(..) {
                match output {
                    Output::Effect(Effect::SaveEpochs(epochs)) => self.zab.epochs_saved(*epochs),
                    Output::Effect(effect) => effects.push(effect),
                    _ => {}
                }
            }
        }
        effects
    }

    fn receive(&mut self, message: Message) -> Vec<Effect> {
        self.zab.message(PEER, message);
        self.settle()
    }

    fn receive_status(&mut self, status: Status) -> Vec<Effect> {
        self.receive(Message::Status(status.into()))
    }

    /// Advances the clock in steps that are too short to count as a pause of the server.
    fn wait(&mut self, ms: u64) {
        for _ in 0..ms / 10 {
            self.zab.advance_clock(self.zab.shared.now.plus(Duration::from_millis(10)));
        }
    }
}

// Leaders.

#[test]
fn a_candidate_yields_to_a_longer_history_only_if_it_has_no_quorum_without_it() {
    for third_is_reachable in [false, true] {
        let mut candidate = Server::candidate(&[1, 2]);
        if third_is_reachable {
            candidate.zab.link_up(THIRD, LinkTraits::CURRENT);
            candidate.zab.message(THIRD, Message::Status(peer_status(LOOKING, &[1, 3]).into()));
        }
        candidate.zab.message(PEER, Message::AckEpoch { epoch: NEXT, fresh: true, current: Epoch(1), last: zxid(101) });
        assert_eq!(candidate.zab.is_looking(), !third_is_reachable);
    }
}

#[test]
fn a_candidate_waits_longest_for_a_disk_that_every_quorum_needs() {
    for (peer_reaches, is_short) in [(&[1, 2][..], false), (&[1, 2, 3], true)] {
        let Server { zab } = Server::candidate(peer_reaches);
        assert_eq!(zab.leading().unwrap().has_short_timeout(&zab.shared), is_short, "running: {peer_reaches:?}");
    }
}

#[test]
fn a_candidate_waits_longer_for_a_learner_to_catch_up_than_for_its_own_disk() {
    let mut candidate = Server::candidate(&[1, 2, 3]);
    candidate.receive(Message::AckEpoch { epoch: NEXT, fresh: true, current: Epoch(1), last: zxid(100) });
    let steps_down = |_: &u64| {
        candidate.wait(100);
        candidate.receive(Message::Ping);
        candidate.zab.tick();
        candidate.zab.is_looking()
    };
    let waited = (100..30_000).step_by(100).find(steps_down).map(Duration::from_millis);
    assert_eq!(waited, Some(Timing::default().sync + Duration::from_millis(100)));
}

// Learners.

#[test]
fn a_learner_passes_snapshot_chunks_to_its_disk_and_ignores_those_of_an_earlier_attempt() {
    let installs = |learner: &mut Server| {
        let chunk = SnapshotChunk::state([0; 10].into(), false);
        let effects = learner.receive(Message::SnapChunk { epoch: NEXT, chunk });
        assert!(learner.zab.following().is_some(), "{effects:?}");
        effects.iter().any(|effect| matches!(effect, Effect::InstallChunk(_)))
    };
    assert!(installs(&mut Server::learner_receiving_a_snapshot()));
    assert!(!installs(&mut Server::learner(NEXT)));
}

#[test]
fn a_learner_is_no_candidate_while_a_snapshot_may_replace_its_history() {
    assert!(!Server::learner(NEXT).zab.candidacy().is_withdrawn());
    assert!(Server::learner_receiving_a_snapshot().zab.candidacy().is_withdrawn());
}

#[test]
fn a_learner_that_cannot_install_a_snapshot_avoids_its_leader_for_the_disk_stall_time() {
    let mut learner = Server::learner_receiving_a_snapshot();
    learner.zab.install_failed();
    learner.wait(Timing::default().disk_stall.as_millis() as u64 - 10);
    assert!(learner.zab.avoids(PEER));
    learner.wait(10);
    assert!(!learner.zab.avoids(PEER));
}

#[test]
fn a_learner_with_an_idle_disk_reports_that_it_waits_for_transactions() {
    let mut learner = Server::learner(NEXT);
    learner.receive(Message::Sync { epoch: NEXT, ensemble: 7, start: SyncStart::Diff });
    let why = learner.zab.explain_no_leader(&[]);
    assert!(why.starts_with("receiving the transaction log of server 2"), "{why}");
}

/// The learner would submit a request again that is among those proposals, and it would be executed twice.
#[test]
fn a_learner_does_not_serve_before_the_leaders_earlier_proposals_are_committed() {
    for (proposed, serves) in [(zxid(100), true), (Zxid::new(NEXT, 1), false)] {
        let mut learner = Server::learner(NEXT);
        learner.receive(Message::Sync { epoch: NEXT, ensemble: 7, start: SyncStart::Diff });
        learner.receive(Message::NewLeader { epoch: NEXT, through: zxid(100) });
        learner.receive(Message::UpToDate { epoch: NEXT, committed: zxid(100), proposed });
        assert_eq!(learner.zab.role() != RoleChange::Looking, serves, "proposed {proposed}");
    }
}

#[test]
fn a_learner_that_is_its_own_leader_or_source_violates_an_invariant() {
    let Server { mut zab } = Server::new();
    let own = zab.shared.id();
    for (leader, source) in [(own, PEER), (PEER, own)] {
        let following = follower::Following::join(&mut zab.shared, leader, source);
        let violation = following.invariants(&zab.shared).unwrap_err().to_string();
        assert!(violation.ends_with("a server does not follow itself"), "{violation}");
    }
}

// Servers without a leader.

#[test]
fn a_follower_shows_that_the_others_serve_only_while_it_hears_its_leader() {
    for (reaches, others_serve) in [(&[1, 2, 3][..], true), (&[1, 2], false)] {
        let mut server = Server::new();
        server.receive_status(peer_status(RoleStatus::Following { leader: THIRD }, reaches));
        assert_eq!(server.zab.others_serve(), others_serve, "it hears {reaches:?}");
    }
}

#[test]
fn a_different_voter_set_is_reported_unless_the_voters_are_replicated() {
    for replicated in [false, true] {
        let mut server = Server::with(ZabConfig { replicated, ..one_of_three(1) }, member());
        let voters = Voters::Known { configured: set(&[1, 2, 4]).into(), active: member().voter_sets };
        let effects = server.receive_status(Status { voters, ..peer_status(LOOKING, &[1, 2]) });
        let is_reported = effects.iter().any(|effect| matches!(effect, Effect::Notice(Notice::VotersDiffer { .. })));
        assert_eq!(is_reported, !replicated);
    }
}

#[test]
fn missed_heartbeats_are_reported_only_beyond_the_shortest_timeout() {
    for excess in [0, 10] {
        let mut server = Server::new();
        server.wait(Timing::default().silence_min.as_millis() as u64 + excess);
        let is_report = |effect: &Effect| matches!(effect, Effect::Notice(Notice::MissedHeartbeats { .. }));
        assert_eq!(server.receive(Message::Ping).iter().any(is_report), excess > 0);
    }
}

// Identity of disks and histories.

#[test]
fn a_peer_is_rejected_only_if_its_disk_is_superseded_and_its_address_is_not_listed() {
    for (is_superseded, is_at_listed_address) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut server = Server::new();
        server.zab.proposed_admission(PEER, zxid(50));
        server.zab.link_up(PEER, LinkTraits { is_at_listed_address, ..LinkTraits::CURRENT });
        let last = zxid(if is_superseded { 49 } else { 50 });
        let effects = server.receive_status(Status { last, ..peer_status(LOOKING, &[1, 2]) });
        let is_rejected = effects.iter().any(|effect| matches!(effect, Effect::Notice(Notice::Superseded { .. })));
        assert_eq!(is_rejected, is_superseded && !is_at_listed_address);
    }
}

#[test]
fn a_member_would_leave_its_ensemble_only_as_the_single_voter_of_its_configuration() {
    assert!(!Server::new().zab.would_leave());
    let single = ZabConfig { quorum: Quorum::majority([ServerId(1)]), ..one_of_three(1) };
    assert!(Server::with(single.clone(), member()).zab.would_leave());
    assert!(!Server::with(single, Epochs { shared: false, ..member() }).zab.would_leave(), "it was standalone");
}

#[test]
fn a_moved_server_dials_its_former_peers_only_after_they_had_time_to_connect() {
    let (mut server, mut admissions) = (Server::new(), Admissions::default());
    admissions.finalize(1);
    server.zab.set_history_summary(admissions, false);
    server.zab.await_peers(set(&[2, 3]));
    server.settle();
    server.wait(2 * Timing::default().join.as_millis() as u64 - 10);
    assert_eq!(server.zab.peers_not_to_dial(), set(&[2, 3]));
    server.wait(10);
    assert_eq!(server.zab.peers_not_to_dial(), set(&[]));
}

#[test]
fn standalone_clones_conflict_if_the_one_with_the_newer_epoch_has_fewer_transactions() {
    for (last, conflicts) in [(99, true), (100, false), (101, false)] {
        let mut server = Server::with(one_of_three(1), Epochs { shared: false, ..member() });
        server.zab.set_fingerprints(&Fingerprints::default());
        let clone = StandaloneHistory { ensemble: 7, current: NEXT, last: zxid(last), fingerprints: Vec::new() };
        server.receive(Message::Standalone(clone.into()));
        assert_eq!(server.zab.has_history_conflict(), conflicts, "the clone has {last} transactions");
    }
}

#[test]
fn recovered_epoch_starts_are_returned_through_the_given_zxid() {
    let starts = [(Zxid::ZERO, zxid(1)), (zxid(100), Zxid::new(NEXT, 1))];
    let starts = starts.map(|(prev, zxid)| Fingerprint { prev, zxid, origin: 5 });
    let mut recovered = Fingerprints::default();
    starts.into_iter().for_each(|start| recovered.add_if_epoch_start(start));
    let epochs = Epochs { accepted: NEXT, current: NEXT, ..member() };
    let mut zab = Zab::new(one_of_three(1), epochs, Zxid::new(NEXT, 9), &[]);
    zab.set_fingerprints(&recovered);
    assert_eq!(zab.epoch_starts(zxid(100)), &starts[..1]);
    assert_eq!(zab.epoch_starts(zab.last()), starts);
}

#[test]
fn only_the_final_chunk_of_a_copied_snapshot_is_marked_as_the_last() {
    let mut server = Server::with(ZabConfig { copies: true, ..one_of_three(1) }, Epochs::default());
    let head = StateHead { zxid: zxid(200), ..StateHead::default() };
    server.zab.copy(CopyStep::State { head, pieces: vec![[1].into(), [2].into(), [3].into()] });
    let is_last = |effect| if let Effect::InstallChunk(chunk) = effect { Some(chunk.last) } else { None };
    assert_eq!(server.settle().into_iter().filter_map(is_last).collect::<Vec<_>>(), [false, false, true]);
}
