//! Single situations: a disk that hangs or is full, a learner that starts again, a server that finds no leader.

use super::*;

/// The leader tells the follower once which transactions are committed as soon as its own disk has them. If that disk
/// hangs, the follower needs the commits of the others, too.
#[test]
fn follower_with_a_hung_disk_delivers_what_the_others_committed() {
    for seed in 0..20 {
        let mut world = World::at_work(seed);
        if world.last_counter < u32::MAX {
            // A server whose disk hangs does not get into the next epoch.
            continue;
        }
        let leader = world.leader().expect("somebody has proposed that");
        let hung = (leader + 1) % world.nodes.len();
        for time in 0..600 {
            world.idle = time >= 100;
            world.step();
            for (done, _) in &mut world.nodes[hung].disk.writes {
                *done = u64::MAX;
            }
        }
        assert_eq!(world.nodes[hung].delivered, world.committed.len(), "seed {seed}: server {hung} shows less");
    }
}

/// An up-to-date learner submits the requests again that it does not see proposed, whether its link was lost or not. So
/// the loss must be reported after the requests that it had sent, and those still waiting can be dropped.
#[test]
fn restarted_learner_is_reported_lost_after_its_earlier_payloads() {
    let mut world = World::at_work(1);
    let leader = world.leader().expect("somebody has proposed that");
    let learner = World::id((leader + 1) % world.nodes.len());
    let zab = world.zab(leader);
    let (mut out, epoch) = (Vec::new(), zab.status().current);
    let mut told = |zab: &mut Zab| {
        zab.take_output(&mut out);
        let told: Vec<&str> = out
            .iter()
            .filter_map(|output| match output {
                Output::Payload { from, .. } if *from == learner => Some("payload"),
                Output::LearnerLost(lost) if *lost == learner => Some("lost"),
                _ => None,
            })
            .collect();
        out.clear();
        told
    };
    told(zab);
    let payload = || Message::Payload { epoch, bytes: [1][..].into() };
    zab.message(learner, payload());
    zab.message(learner, Message::FollowerInfo { accepted: epoch });
    zab.message(learner, payload());
    assert_eq!(told(zab), ["payload", "lost"], "what comes before it is up to date again is nobody's");
    zab.link_down(learner);
    assert_eq!(told(zab), ["lost"]);
    zab.link_down(learner);
    assert!(told(zab).is_empty());
}

/// The link and the leader's status may come in one iteration. A leader without the status of the new learner takes a
/// member for a new server.
#[test]
fn learner_sends_its_status_before_follower_info() {
    let mut world = World::at_work(1);
    let leader = world.leader().expect("somebody has proposed that");
    let learner = (leader + 1) % world.nodes.len();
    world.crash(learner);
    world.start(learner);
    let (status, now) = (world.zab(leader).status(), Instant(world.now * 1_000_000));
    let zab = world.zab(learner);
    zab.advance_clock(now);
    zab.link_up(World::id(leader), LinkTraits::CURRENT);
    zab.message(World::id(leader), Message::Status(status.into()));
    zab.settle();
    let mut out = Vec::new();
    zab.take_output(&mut out);
    let sent = |wanted: fn(&Message) -> bool| {
        out.iter().position(|output| matches!(output, Output::Effect(Effect::Send(_, message)) if wanted(message)))
    };
    let says = sent(|message| matches!(message, Message::Status(status) if status.voters != Voters::Pending));
    let asks = sent(|message| matches!(message, Message::FollowerInfo { .. }));
    assert!(says.is_some() && asks.is_some() && says < asks, "{out:?}");
}

/// The others do not hear the leader and depose it. One of them loses its disk, and with it the promise of the new
/// epoch, before the old leader has noticed anything. Returns true if the two have met then.
fn meet_a_deposed_leader(seed: u64, defects: Defects) -> bool {
    let mut world = World::at_work_with(seed, defects);
    if world.nodes.len() > 3 || world.last_counter < u32::MAX {
        return false;
    }
    let old = world.leader().expect("somebody has proposed that");
    let (lost, third) = ((old + 1) % 3, (old + 2) % 3);
    world.cut.extend([(old, lost), (old, third)]);
    (0..200).for_each(|_| world.step());
    world.cut.extend([(lost, old), (third, old)]);
    world.until("another leader", |world| [lost, third].iter().any(|at| world.zab(*at).broadcast().is_some()));
    (0..20).for_each(|_| world.step());
    world.crash(lost);
    world.nodes[lost] = Node::default();
    world.start(lost);
    world.cut = [(lost, third), (third, lost), (old, third), (third, old)].into();
    let deceived = world.zab(old).broadcast().is_some();
    (0..1_000).for_each(|_| world.step());
    world.heal();
    deceived
}

#[test]
fn a_new_disk_does_not_help_a_deposed_leader() {
    let met = (0..40).filter(|seed| meet_a_deposed_leader(*seed, Defects::default())).count();
    assert!(met > 5, "only {met} have met one");
    let defects = Defects::injected(Defect::LostEpochIgnored);
    let wrong = (0..40).filter(|seed| std::panic::catch_unwind(|| meet_a_deposed_leader(*seed, defects)).is_err());
    assert!(wrong.count() > 5, "it would not be noticed");
}

/// Configuration of a server in an ensemble with the voters 1, 2 and 3.
pub(super) fn one_of_three(id: u8) -> ZabConfig {
    ZabConfig {
        id: ServerId(id),
        quorum: Quorum::majority([1, 2, 3].map(ServerId)),
        replicated: false,
        reconfigurable: false,
        uses_observer_master: false,
        timing: Timing::default(),
        last_counter: u32::MAX,
        history_bytes: 0,
        new_ensemble_id: 1,
        bootstrap: false,
        copies: false,
        defects: Defects::default(),
    }
}

pub(super) fn status_of(role: RoleStatus, epochs: &Epochs, last: Zxid) -> Status {
    Status {
        role,
        current: epochs.current,
        last,
        rights: VotingRights::from(epochs),
        candidacy: Candidacy::withdrawn(),
        full: false,
        voters: Voters::Known { configured: one_of_three(1).quorum.voter_set(), active: epochs.voter_sets },
    }
}

/// A member of an ensemble whose history ends with `last`, in the epoch 1.
struct Member {
    zab: Zab,
    now: Instant,
    other: ServerId,
    /// The oldest snapshot that it has allowed for the other server.
    oldest_snapshot: Option<Zxid>,
}

pub(super) fn member() -> Epochs {
    let (accepted, current) = (Epoch(1), Epoch(1));
    Epochs { accepted, current, ensemble: 7, standing: Standing::Member, shared: true, ..Epochs::default() }
}

impl Member {
    /// Creates a server that has a link to one other.
    fn new(id: u8, last: Zxid, other: ServerId) -> Member {
        Member::with_epochs(id, member(), last, other)
    }

    fn with_epochs(id: u8, epochs: Epochs, last: Zxid, other: ServerId) -> Member {
        let (mut zab, now) = (Zab::new(one_of_three(id), epochs, last, &[]), Instant(1_000_000_000_000));
        zab.advance_clock(now);
        zab.link_up(other, LinkTraits::CURRENT);
        Member { zab, now, other, oldest_snapshot: None }
    }

    /// Lets some time pass, gives the server a message of the other one, and does what it asks of its disk. Returns its
    /// answers.
    fn answer(&mut self, message: Message) -> Vec<Message> {
        self.now = self.now.plus(Duration::from_millis(200));
        self.zab.advance_clock(self.now);
        self.zab.message(self.other, message);
        self.zab.tick();
        let (mut out, mut sent) = (Vec::new(), Vec::new());
        for _ in 0..5 {
            self.zab.settle();
            self.zab.take_output(&mut out);
            for output in out.drain(..) {
                match output {
                    Output::Effect(Effect::Send(_, message)) => sent.push(message),
                    Output::Effect(Effect::SaveEpochs(epochs)) => self.zab.epochs_saved(*epochs),
                    Output::Effect(Effect::ReadLog(read)) => self.zab.log_read(&read, LogOutcome::Gone),
                    Output::Effect(Effect::SendSnapshot { to, at_least }) => {
                        self.oldest_snapshot = Some(at_least);
                        let head = StateHead { zxid: self.zab.last(), ..StateHead::default() };
                        assert!(self.zab.begin_snapshot_transfer(to, head), "it needs the state");
                    }
                    _ => {}
                }
            }
        }
        sent
    }
}

/// The only other reachable server lacks so much that it needs a full snapshot, and takes longer for it than a leader
/// waits for silent servers.
#[test]
fn leader_waits_for_a_slow_snapshot_transfer_while_it_progresses() {
    let (other, epoch) = (ServerId(2), Epoch(2));
    let mut leader = Member::new(1, Zxid::new(Epoch(1), 100), other);
    let votes = RoleStatus::Looking { vote: Some(ServerId(1)) };
    let reaches = [1, 2].map(ServerId).into_iter().collect();
    let last = Zxid::new(Epoch(1), 5);
    leader.answer(Message::Status(
        Status { candidacy: Candidacy::reaching(reaches), ..status_of(votes, &member(), last) }.into(),
    ));
    leader.answer(Message::FollowerInfo { accepted: Epoch(1) });
    leader.answer(Message::AckEpoch { epoch, fresh: true, current: Epoch(1), last });
    assert!(leader.oldest_snapshot > Some(last), "an older snapshot would replace acknowledged transactions");
    assert_eq!(leader.zab.log_needed_after().collect::<Vec<_>>(), [leader.zab.last()]);
    for taken in 1..600 {
        assert!(leader.zab.snapshot_window(other).is_some(), "the state is on its way");
        leader.zab.send_snapshot_chunk(other, SnapshotChunk::state([0; 10].into(), false));
        leader.answer(Message::SnapTaken { epoch, bytes: taken * 10 });
    }
    assert!(!leader.zab.is_looking(), "it goes on as long as something arrives");
    // The timeout takes 500 steps: the server counts most of each as a pause of its own.
    let gives_up = (0..600).any(|_| {
        leader.answer(Message::Ping);
        leader.zab.is_looking()
    });
    assert!(gives_up, "nothing arrives any more");
}

/// The pieces that the disk has not taken yet are in memory.
#[test]
fn learner_acknowledges_only_snapshot_bytes_that_are_stored() {
    let epoch = Epoch(2);
    let mut learner = Member::new(2, Zxid::new(Epoch(1), 5), ServerId(1));
    let head = StateHead { zxid: Zxid::new(Epoch(1), 100), ..StateHead::default() };
    learner.answer(Message::Status(status_of(RoleStatus::Leading, &member(), head.zxid).into()));
    learner.answer(Message::LeaderInfo { epoch });
    learner.answer(Message::Sync { epoch, ensemble: 7, start: SyncStart::Snap(head) });
    let mut taken = |written: u64| {
        if written > 0 {
            learner.zab.snapshot_chunk_stored(written);
        }
        let sent = learner.answer(Message::SnapChunk { epoch, chunk: SnapshotChunk::state([0; 10].into(), false) });
        let taken = |message| if let Message::SnapTaken { bytes, .. } = message { Some(bytes) } else { None };
        sent.into_iter().rev().find_map(taken)
    };
    assert_eq!([taken(0), taken(0), taken(10), taken(20)], [None, None, Some(10), Some(30)]);
}

/// Returns a server that was joining another ensemble, and has now installed the snapshot of a leader. That leader's
/// epoch has the same number as the server's own, and its history is shorter.
fn learner_from_another_ensemble(snapshot: Zxid) -> Member {
    let own = Epochs { ensemble: 9, standing: Standing::Joining, ..member() };
    let (epoch, head) = (own.current, StateHead { zxid: snapshot, ..StateHead::default() });
    let mut learner = Member::with_epochs(2, own, Zxid::new(epoch, 100), ServerId(1));
    learner.answer(Message::Status(status_of(RoleStatus::Leading, &member(), snapshot).into()));
    learner.answer(Message::LeaderInfo { epoch });
    learner.answer(Message::Sync { epoch, ensemble: 7, start: SyncStart::Snap(head) });
    learner.zab.installed();
    learner
}

/// Otherwise the server would not apply the leader's transactions until their zxids had passed its own old ones.
#[test]
fn snapshot_resets_the_committed_zxid_from_another_ensemble() {
    let snapshot = Zxid::new(Epoch(1), 5);
    let learner = learner_from_another_ensemble(snapshot);
    assert_eq!(learner.zab.shared.storage.committed(), snapshot);
    assert_eq!(learner.zab.invariants(), Ok(()));
}

#[test]
fn an_epoch_of_another_ensemble_does_not_count_as_recorded() {
    let (epoch, through) = (Epoch(1), Zxid::new(Epoch(1), 5));
    let mut learner = learner_from_another_ensemble(through);
    learner.zab.message(learner.other, Message::NewLeader { epoch, through });
    learner.zab.settle();
    let mut out = Vec::new();
    learner.zab.take_output(&mut out);
    let is_ack = |message: &Message| matches!(message, Message::AckNewLeader { .. });
    assert!(!out.iter().any(|output| matches!(output, Output::Effect(Effect::Send(_, sent)) if is_ack(sent))));
    let Output::Effect(Effect::SaveEpochs(epochs)) = &out[0] else { panic!("the record is not saved: {out:?}") };
    learner.zab.epochs_saved(**epochs);
    assert!(learner.answer(Message::Ping).iter().any(is_ack));
}

#[test]
fn server_without_a_leader_explains_why() {
    let member = Epochs { ensemble: 7, standing: Standing::Member, ..Epochs::default() };
    let looking = RoleStatus::Looking { vote: None };
    let explain = |id: u8, own: Epochs, other: Option<(RoleStatus, Epochs)>| {
        let mut zab = Zab::new(one_of_three(id), own, Zxid::ZERO, &[]);
        if let Some((role, epochs)) = other {
            zab.link_up(ServerId(2), LinkTraits::CURRENT);
            zab.message(ServerId(2), Message::Status(status_of(role, &epochs, Zxid::ZERO).into()));
        }
        let known = zab.explain_no_leader(&["two servers have the same id".to_owned()]);
        assert!(known.contains("; two servers have the same id") && !known.contains("bootstrapping"), "{known}");
        zab.explain_no_leader(&[])
    };
    let why_no_leader = |own, other: Option<Epochs>| explain(1, own, other.map(|epochs| (looking, epochs)));
    assert!(
        why_no_leader(Epochs::default(), None)
            .starts_with("reachable voters: 1 of 3 (server 1); unreachable: servers 2, 3; bootstrapping a new")
    );
    assert!(
        why_no_leader(member, None).ends_with("a majority of the voters must be running and able to reach each other")
    );
    let barred = why_no_leader(member, Some(Epochs::default()));
    assert!(barred.contains("(servers 1, 2)") && barred.contains("admitted them: server 2"), "{barred}");
    let lapsed = why_no_leader(member, Some(Epochs { standing: Standing::LostData, ..member }));
    assert!(lapsed.contains("discarded on server 2: such a server cannot vote"), "{lapsed}");
    assert!(!lapsed.contains("empty or replaced"), "{lapsed}");
    assert!(barred.contains("standalone until now"), "{barred}");
    let grown = why_no_leader(Epochs { shared: true, ..member }, Some(Epochs::default()));
    assert!(grown.ends_with("admitted them: server 2"), "{grown}");
    let stray = Epochs { accepted: Epoch(3), ensemble: 8, standing: Standing::LostData, ..Epochs::default() };
    let leader_of = |epoch| Some((RoleStatus::Leading, Epochs { current: Epoch(epoch), ..member }));
    let left_out = explain(4, stray, leader_of(2));
    assert!(left_out.contains("cannot follow server 2") && left_out.contains("to a safe place"), "{left_out}");
    // That leader gives way to a voter, and one of a newer epoch can be followed.
    for (id, epoch) in [(1, 2), (4, 3)] {
        let follows = explain(id, stray, leader_of(epoch));
        assert!(!follows.contains("cannot follow"), "{follows}");
    }
}

// Disks that are full, or do not keep up.

#[test]
fn servers_with_low_space_commit_only_what_their_own_disks_have() {
    for seed in 0..10 {
        let mut world = World::at_work(seed);
        world.until("a leader", |world| world.leader().is_some());
        for at in 0..3 {
            world.zab(at).set_space_low(true);
            let (before, writes) = (world.zab(at).shared.storage.committed(), world.committed.len());
            for _ in 0..2_000 {
                world.step();
                let storage = &world.zab(at).shared.storage;
                assert!(storage.committed() <= storage.durable().max(before), "seed {seed}");
            }
            assert!(world.committed.len() > writes, "seed {seed}: writes continue");
            world.zab(at).set_space_low(false);
        }
    }
}

#[test]
fn leader_with_a_full_disk_steps_down_and_is_not_reelected_while_it_is_full() {
    for seed in 0..10 {
        let mut world = World::at_work(seed);
        world.until("a leader", |world| world.leader().is_some());
        let full = world.leader().expect("just seen");
        world.zab(full).set_disk_space(false);
        world.until("another leader", |world| world.leader().is_some_and(|leader| leader != full));
        for _ in 0..1_000 {
            world.step();
            assert_ne!(world.leader(), Some(full), "seed {seed}: elected again");
        }
        for _ in 0..3 {
            // If only a full server has some transactions, it leads once more, but not for longer than others need to
            // get them.
            world.until("one with room leads", |world| world.leader().is_some_and(|leader| leader != full));
            let before = world.committed.len();
            world.until("writes", |world| world.committed.len() > before + 10);
            if let Some(leader) = world.leader().filter(|leader| *leader != full) {
                world.crash(leader);
                (0..100).for_each(|_| world.step());
                world.start(leader);
            }
        }
        world.zab(full).set_disk_space(true);
        world.heal();
    }
}

#[test]
fn full_disks_on_a_majority_do_not_cause_elections_or_prevent_them() {
    for seed in 0..10 {
        let mut world = World::at_work(seed);
        world.idle = true;
        (0..500).for_each(|_| world.step());
        world.until("a leader", |world| world.leader().is_some());
        let leader = world.leader().expect("just seen");
        let others: Vec<usize> = (0..world.nodes.len()).filter(|at| *at != leader).collect();
        assert!(world.zab(leader).can_write());
        // The servers with room are no quorum.
        for at in &others[..others.len() / 2 + 1] {
            world.zab(*at).set_disk_space(false);
        }
        world.until("the leader hears of it", |world| !world.zab(leader).can_write());
        world.zab(leader).set_disk_space(false);
        let epoch = world.nodes[leader].established;
        (0..3_000).for_each(|_| world.step());
        assert_eq!(world.nodes[leader].established, epoch, "seed {seed}: the leader changes to no avail");
        world.crash(leader);
        world.until("a leader for those who read", |world| world.leader().is_some());
        world.start(leader);
        (0..world.nodes.len()).for_each(|at| world.zab(at).set_disk_space(true));
        world.idle = false;
        world.heal();
    }
}

#[test]
fn server_without_a_link_to_the_leader_learns_from_a_follower_that_the_others_serve() {
    let is_usual = |world: &World| world.nodes.len() > 2 && world.observers.is_empty();
    for mut world in (0..).map(World::at_work).filter(is_usual).take(4) {
        let leader = world.leader().expect("nobody is disturbed");
        let cut_off = (leader + 1) % world.nodes.len();
        world.zab(cut_off).link_down(World::id(leader));
        assert!(world.zab(cut_off).is_looking() && world.zab(cut_off).others_serve());
        world.crash(leader);
        world.until("the election is noticed", |world| !world.zab(cut_off).others_serve());
    }
}

#[test]
fn follower_whose_messages_do_not_reach_the_leader_is_lagging() {
    for seed in 0..8 {
        let mut world = World::at_work(seed);
        let leader = world.leader().expect("nobody is disturbed");
        let mute = (leader + 1) % world.nodes.len();
        if world.last_counter < u32::MAX || world.observers.contains(&mute) {
            continue;
        }
        let (lag, since) = (Timing::default().lag.as_millis() as u64, world.now);
        let others: Vec<usize> = (0..world.nodes.len()).filter(|to| *to != mute).collect();
        // Later messages wait behind this one.
        for to in &others {
            world.wires.entry((mute, *to)).or_default().push_back((u64::MAX, Message::Ping));
        }
        while world.now < since + lag {
            world.step();
            assert!((0..world.nodes.len()).all(|at| !world.zab(at).is_lagging()));
        }
        world.until("clients are sent elsewhere", |world| world.zab(mute).is_lagging());
        assert!(world.zab(mute).explain_no_leader(&[]).contains("receives none from this server"));
        assert!((0..world.nodes.len()).all(|at| at == mute || !world.zab(at).is_lagging()));
        let now = world.now;
        for to in others {
            world.wires.entry((mute, to)).or_default().iter_mut().for_each(|(when, _)| *when = now);
        }
        world.until("clients are served again", |world| !world.zab(mute).is_lagging());
        assert_eq!(world.leader(), Some(leader));
        world.heal();
    }
}

#[test]
fn follower_with_a_hung_disk_is_lagging_only_if_it_cannot_apply_the_commits() {
    for (seed, full) in (0..8).zip([false, true].into_iter().cycle()) {
        let mut world = World::at_work(seed);
        if world.last_counter < u32::MAX {
            // A server whose disk hangs does not get into the next epoch.
            continue;
        }
        let slow = (world.leader().expect("nobody is disturbed") + 1) % world.nodes.len();
        let lag = Timing::default().lag.as_millis() as u64;
        for _ in 0..if full { 0 } else { 2 * lag } {
            world.step();
            world.nodes[slow].disk.writes.iter_mut().for_each(|(done, _)| *done = u64::MAX);
            assert!(!world.zab(slow).is_lagging(), "seed {seed}: it applies what the others commit");
        }
        world.zab(slow).set_space_low(true);
        world.zab(slow).set_disk_space(!full);
        let (since, mut late) = (world.now, None);
        while world.now < since + 2 * lag {
            world.step();
            world.nodes[slow].disk.writes.iter_mut().for_each(|(done, _)| *done = u64::MAX);
            if world.zab(slow).is_lagging() {
                late.get_or_insert(world.now - since);
            }
        }
        let borne = if full { lag / 10 } else { lag };
        assert!(late.is_some_and(|after| (borne..=borne + 200).contains(&after)), "seed {seed}: late after {late:?}");
        assert!(world.zab(slow).explain_no_leader(&[]).contains(if full { "is full" } else { "slow or stalled" }));
        assert!((0..world.nodes.len()).all(|at| at == slow || !world.zab(at).is_lagging()));
        let now = world.now;
        world.nodes[slow].disk.writes.iter_mut().for_each(|(done, _)| *done = now);
        world.zab(slow).set_disk_space(true);
        world.until("it keeps up again", |world| !world.zab(slow).is_lagging());
        world.heal();
    }
}
