//! Servers that run consensus alone, with simulated disks and links.

use super::*;

/// Disk of a server: durable data, and writes under way.
#[derive(Default)]
pub(super) struct Disk {
    pub(super) epochs: Epochs,
    pub(super) saving: VecDeque<(u64, Epochs)>,
    /// Zxid and unique number of each transaction.
    pub(super) log: Vec<(Zxid, i32)>,
    pub(super) durable: usize,
    pub(super) writes: VecDeque<(u64, usize)>,
    /// The log was cut back, and its new durable end has not been reported yet.
    pub(super) cut: bool,
    /// Reads of the log that are under way; true if the log was cut back meanwhile.
    pub(super) reads: VecDeque<(u64, LogRead, bool)>,
}

impl Disk {
    pub(super) fn last(&self) -> Zxid {
        self.log.last().map_or(Zxid::ZERO, |(zxid, _)| *zxid)
    }

    pub(super) fn durable_zxid(&self) -> Zxid {
        self.durable.checked_sub(1).map_or(Zxid::ZERO, |at| self.log[at].0)
    }
}

#[derive(Default)]
pub(super) struct Node {
    pub(super) zab: Option<Zab>,
    pub(super) disk: Disk,
    pub(super) delivered: usize,
    pub(super) paused_until: u64,
    pub(super) slow_disk: bool,
    pub(super) established: Option<Epoch>,
    /// Batches of the history, for the next start of the server.
    pub(super) frames: Vec<Arc<FrameBatch>>,
}

#[derive(Default)]
pub(super) struct World {
    pub(super) rng: Rng,
    pub(super) now: u64,
    pub(super) nodes: Vec<Node>,
    /// Messages in flight, each with its time of arrival.
    pub(super) wires: BTreeMap<(usize, usize), VecDeque<(u64, Message)>>,
    pub(super) up: BTreeSet<(usize, usize)>,
    pub(super) cut: BTreeSet<(usize, usize)>,
    /// Transactions that any server has delivered, in order.
    pub(super) committed: Vec<(Zxid, i32)>,
    pub(super) leaders: BTreeMap<Epoch, usize>,
    pub(super) next_number: i32,
    pub(super) defects: Defects,
    pub(super) last_counter: u32,
    pub(super) seen: BTreeMap<&'static str, u64>,
    pub(super) trace: bool,
    /// Bits of the kinds of fault that this run has.
    pub(super) swarm: u64,
    /// Bytes of recent transactions that servers keep in memory.
    pub(super) history_bytes: u64,
    /// A formerly standalone server, and is to found the ensemble.
    pub(super) founder: Option<usize>,
    /// True while nothing is proposed.
    pub(super) idle: bool,
    /// Additional milliseconds for messages to and from the first server.
    pub(super) far: u64,
    /// Additional milliseconds for all messages.
    pub(super) everywhere: u64,
    /// Milliseconds that an operation of a slow disk takes.
    pub(super) slow_ms: u64,
    /// Voters in a server's configuration, unless these are all servers.
    pub(super) voter_sets: BTreeMap<usize, Vec<usize>>,
    pub(super) observers: BTreeSet<usize>,
    /// `None` without an oracle; otherwise the server that may go on alone, if one may.
    pub(super) oracle: Option<Option<usize>>,
    /// A server that cannot read the newest format level.
    pub(super) old_format: Option<usize>,
    /// The last round in which each server was confirmed as the leader.
    pub(super) confirmed: BTreeMap<usize, u64>,
    /// True if servers without data copy another ensemble first.
    pub(super) copies: bool,
    /// False if an injected bug must be found without the invariants of a single server.
    pub(super) always_checks_invariants: bool,
}

pub(super) const DISK_MS: u64 = 2;

impl World {
    pub(super) fn new(seed: u64, defects: Defects) -> World {
        let mut rng = Rng(seed);
        let count = if rng.permille(250) { 5 } else { 3 };
        let last_counter = if rng.permille(200) { 30 } else { u32::MAX };
        let mut world = World {
            rng,
            now: 1_000,
            nodes: (0..count).map(|_| Node::default()).collect(),
            defects,
            last_counter,
            slow_ms: 60,
            trace: std::env::var("ZAB_SEED").is_ok(),
            ..World::default()
        };
        world.swarm = world.rng.below(512);
        world.history_bytes = if world.rng.permille(500) { 1 + world.rng.below(2_000) } else { 1 << 20 };
        // A separate generator, so that the draws of the first one stay as they are.
        let mut others = Rng(seed ^ 0x01D);
        if others.permille(250) {
            world.add_observers(2);
        }
        if world.rng.permille(200) {
            let founder = world.rng.below(count as u64) as usize;
            world.stand_alone(founder);
        }
        for at in 0..world.nodes.len() {
            world.start(at);
        }
        world
    }

    /// Adds servers that do not vote, and follow followers.
    pub(super) fn add_observers(&mut self, count: usize) {
        let voters: Vec<usize> = (0..self.nodes.len()).collect();
        for _ in 0..count {
            self.observers.insert(self.nodes.len());
            self.nodes.push(Node::default());
        }
        self.voter_sets = (0..self.nodes.len()).map(|at| (at, voters.clone())).collect();
    }

    /// One server has been an ensemble of its own, and has data.
    pub(super) fn stand_alone(&mut self, at: usize) {
        self.founder = Some(at);
        let node = &mut self.nodes[at];
        node.disk.epochs = Epochs {
            accepted: Epoch(1),
            current: Epoch(1),
            ensemble: 77,
            standing: Standing::Member,
            ..Epochs::default()
        };
        for counter in 1..=20 {
            self.next_number += 1;
            let (zxid, cxid) = (Zxid::new(Epoch(1), counter), self.next_number);
            node.frames.push(one(&FrameHeader { cxid, ..header(node.disk.last(), zxid) }));
            node.disk.log.push((zxid, cxid));
        }
        node.disk.durable = node.disk.log.len();
        self.committed = node.disk.log.clone();
        self.note("bootstrapped by one");
    }

    /// Returns a world in which every server has a leader, and has delivered something.
    pub(super) fn at_work(seed: u64) -> World {
        World::at_work_with(seed, Defects::default())
    }

    pub(super) fn at_work_with(seed: u64, defects: Defects) -> World {
        let mut world = World::new(seed, defects);
        let has_leader = |node: &Node| node.zab.as_ref().is_some_and(|zab| zab.role() != RoleChange::Looking);
        while world.nodes.iter().any(|node| node.delivered < 10 || !has_leader(node)) {
            world.step();
        }
        world
    }

    pub(super) fn zab(&mut self, at: usize) -> &mut Zab {
        self.nodes[at].zab.as_mut().expect("it runs")
    }

    pub(super) fn leader(&self) -> Option<usize> {
        (0..self.nodes.len()).find(|at| self.nodes[*at].zab.as_ref().is_some_and(|zab| zab.broadcast().is_some()))
    }

    pub(super) fn id(at: usize) -> ServerId {
        ServerId(at as u8 + 1)
    }

    pub(super) fn note(&mut self, what: &'static str) {
        *self.seen.entry(what).or_default() += 1;
        if self.trace {
            println!("{:6} {what}", self.now);
        }
    }

    pub(super) fn voters(&self, at: usize) -> Vec<usize> {
        self.voter_sets.get(&at).cloned().unwrap_or_else(|| (0..self.nodes.len()).collect())
    }

    pub(super) fn start(&mut self, at: usize) {
        let config = ZabConfig {
            id: World::id(at),
            quorum: Quorum::majority(self.voters(at).into_iter().map(World::id)),
            replicated: false,
            reconfigurable: false,
            uses_observer_master: self.observers.contains(&at),
            timing: Timing::default(),
            last_counter: self.last_counter,
            history_bytes: self.history_bytes,
            new_ensemble_id: self.rng.next() | 1,
            bootstrap: self.founder == Some(at),
            copies: self.copies,
            defects: self.defects,
        };
        let node = &mut self.nodes[at];
        node.zab = Some(Zab::new(config, node.disk.epochs, Zxid::ZERO, &node.frames));
        node.delivered = 0;
        if let (Some(permits), Some(zab)) = (self.oracle, &mut node.zab) {
            zab.set_oracle(permits == Some(at));
        }
    }

    pub(super) fn crash(&mut self, at: usize) {
        for other in 0..self.nodes.len() {
            self.unlink(at, other);
        }
        let node = &mut self.nodes[at];
        node.zab = None;
        node.established = None;
        let disk = &mut node.disk;
        // Writes under way may be on disk, from the first on; so may the first save in line.
        let kept = disk.durable + self.rng.below((disk.log.len() - disk.durable) as u64 + 1) as usize;
        disk.log.truncate(kept);
        disk.durable = kept;
        disk.writes.clear();
        if let Some((_, epochs)) = disk.saving.pop_front()
            && self.rng.permille(500)
        {
            disk.epochs = epochs;
        }
        disk.saving.clear();
        disk.reads.clear();
        let last = disk.last();
        self.cut_frames(at, last);
    }

    /// Returns true if the other servers are still a majority that has lost nothing.
    pub(super) fn may_lapse(&self, at: usize) -> bool {
        let whole = |other: &usize| *other != at && self.nodes[*other].disk.epochs.is_member();
        let voters = self.voters(at);
        self.nodes[at].disk.epochs.is_member() && voters.iter().filter(|at| whole(at)).count() * 2 > voters.len()
    }

    /// A stopped server finds its disk damaged, and gives up everything after the damage.
    pub(super) fn lapse(&mut self, at: usize) {
        let disk = &mut self.nodes[at].disk;
        disk.durable = self.rng.below(disk.log.len() as u64 + 1) as usize;
        disk.log.truncate(disk.durable);
        disk.epochs = Epochs { standing: Standing::LostData, ..disk.epochs };
        if disk.log.is_empty() {
            disk.epochs.current = Epoch(0);
        }
        let last = disk.last();
        self.cut_frames(at, last);
        self.note("lost data");
    }

    /// A stopped server finds a log that ends too early.
    pub(super) fn lose_tail(&mut self, at: usize) {
        let disk = &mut self.nodes[at].disk;
        disk.durable = self.rng.below(disk.log.len() as u64) as usize;
        disk.log.truncate(disk.durable);
        let last = disk.last();
        disk.epochs = Epochs { current: last.epoch(), standing: Standing::LostTail, ..disk.epochs };
        self.cut_frames(at, last);
    }

    pub(super) fn unlink(&mut self, a: usize, b: usize) {
        if self.up.remove(&(a.min(b), a.max(b))) {
            for (at, other) in [(a, b), (b, a)] {
                self.wires.remove(&(at, other));
                if let Some(zab) = &mut self.nodes[at].zab {
                    zab.link_down(World::id(other));
                }
            }
        }
    }

    pub(super) fn until(&mut self, what: &str, mut holds: impl FnMut(&mut World) -> bool) {
        for _ in 0..10_000 {
            if holds(self) {
                return;
            }
            self.step();
        }
        panic!("never: {what}");
    }

    pub(super) fn steps(&mut self, count: u64) {
        (0..count).for_each(|_| self.step());
    }

    pub(super) fn running(&self, at: usize) -> bool {
        self.nodes[at].zab.is_some() && self.nodes[at].paused_until <= self.now
    }

    pub(super) fn link_all(&mut self) {
        for a in 0..self.nodes.len() {
            for b in a + 1..self.nodes.len() {
                let observes = |at: usize| self.observers.contains(&at);
                let knows = |one: usize, other: usize| self.voters(one).contains(&other) || observes(other);
                let has_voter = |one: usize, other: usize| !observes(other) || self.voters(one).contains(&other);
                let open = (has_voter(a, b) || has_voter(b, a))
                    && knows(a, b)
                    && knows(b, a)
                    && !self.cut.contains(&(a, b))
                    && !self.cut.contains(&(b, a));
                if self.up.contains(&(a, b)) {
                    // A connection that transfers nothing is given up after a while.
                    if !open && self.rng.permille(2) {
                        self.unlink(a, b);
                    }
                } else if open && self.running(a) && self.running(b) && self.rng.permille(300) {
                    self.up.insert((a, b));
                    for (at, other) in [(a, b), (b, a)] {
                        let traits = LinkTraits {
                            format_level: LinkTraits::CURRENT.format_level - u32::from(self.old_format == Some(other)),
                            is_inbound: at == a,
                            ..LinkTraits::CURRENT
                        };
                        self.zab(at).link_up(World::id(other), traits);
                    }
                }
            }
        }
    }

    pub(super) fn step(&mut self) {
        self.now += 1;
        self.link_all();
        for at in 0..self.nodes.len() {
            if self.running(at) {
                self.iterate(at);
            }
        }
    }

    pub(super) fn iterate(&mut self, at: usize) {
        self.receive(at);
        if self.now % 20 == at as u64 {
            self.zab(at).tick();
        }
        self.zab(at).settle();
        self.propose(at);
        self.zab(at).settle();
        if self.defects == Defects::default() || self.always_checks_invariants {
            self.zab(at).invariants().unwrap_or_else(|violation| panic!("server {at}: {violation}"));
        }
        self.carry_out(at);
    }

    /// Passes the time, and the messages of the disk and the other servers, to a server.
    pub(super) fn receive(&mut self, at: usize) {
        let now = Instant(self.now * 1_000_000);
        self.zab(at).advance_clock(now);
        self.finish_disk(at);
        for from in 0..self.nodes.len() {
            while let Some(message) = self.arrived(from, at) {
                self.zab(at).message(World::id(from), message);
            }
        }
    }

    pub(super) fn arrived(&mut self, from: usize, to: usize) -> Option<Message> {
        if self.cut.contains(&(from, to)) {
            return None;
        }
        let now = self.now;
        self.wires.get_mut(&(from, to))?.pop_front_if(|(when, _)| *when <= now).map(|(_, message)| message)
    }

    pub(super) fn finish_disk(&mut self, at: usize) {
        let (now, node) = (self.now, &mut self.nodes[at]);
        let (disk, zab) = (&mut node.disk, node.zab.as_mut().unwrap());
        while let Some((_, epochs)) = disk.saving.pop_front_if(|(when, _)| *when <= now) {
            disk.epochs = epochs;
            zab.epochs_saved(epochs);
        }
        let mut durable = std::mem::take(&mut disk.cut).then(|| disk.durable_zxid());
        while let Some((_, len)) = disk.writes.pop_front_if(|(when, _)| *when <= now) {
            if len > disk.durable {
                disk.durable = len.min(disk.log.len());
                durable = Some(disk.durable_zxid());
            }
        }
        if let Some(through) = durable {
            zab.log_durable(through);
        }
        self.finish_reads(at);
    }

    pub(super) fn finish_reads(&mut self, at: usize) {
        while let Some((_, read, cut)) = self.nodes[at].disk.reads.pop_front_if(|(when, ..)| *when <= self.now) {
            let outcome = if cut { LogOutcome::Gone } else { self.read_log(at, &read) };
            self.note(match outcome {
                LogOutcome::Frames(..) => "read from the log",
                LogOutcome::Diverged(_) => "joined by the log",
                _ => "not in the log",
            });
            self.zab(at).log_read(&read, outcome);
        }
    }

    /// Reads durable transactions after a given one, in small pieces.
    pub(super) fn read_log(&mut self, at: usize, read: &LogRead) -> LogOutcome {
        let Node { disk, frames, .. } = &self.nodes[at];
        let durable = disk.durable_zxid();
        let mut all = frames.iter().flat_map(|batch| batch.frames()).filter(|frame| frame.zxid() <= durable);
        let Some(first) = all.find(|frame| frame.zxid() > read.after) else { return LogOutcome::Gone };
        if first.prev_zxid() != read.after {
            return LogOutcome::Diverged(first.prev_zxid());
        }
        let mut bytes = FrameBuf::new();
        let more = 1 + read.number as usize % 5;
        for frame in core::iter::once(first).chain(all.take(more)) {
            bytes.extend_from_slice(frame.as_bytes());
        }
        LogOutcome::Frames(Arc::new(FrameBatch::new(bytes)), None)
    }

    pub(super) fn propose(&mut self, at: usize) {
        let zab = self.nodes[at].zab.as_mut().expect("it runs");
        let Some(broadcast) = zab.broadcast() else { return };
        if broadcast.next_zxid().is_none() {
            if broadcast.committed() == broadcast.proposed() {
                zab.renew_epoch();
                self.note("epoch renewed");
            }
            return;
        }
        let is_mark = zab.awaits_transfer_marker();
        if !is_mark && (self.idle || zab.is_handing_over() || !self.rng.permille(150)) {
            return;
        }
        let mut bytes = FrameBuf::new();
        for _ in 0..=if is_mark { 0 } else { self.rng.below(3) } {
            let zab = self.zab(at);
            let Some(zxid) = zab.next_zxid() else { break };
            let prev_zxid = zab.broadcast().unwrap().proposed();
            self.next_number += 1;
            let header = FrameHeader { cxid: self.next_number, ..header(prev_zxid, zxid) };
            encode(&mut bytes, &header, |_| {});
            self.zab(at).proposed_next(zxid);
        }
        self.zab(at).propose(Arc::new(FrameBatch::new(bytes)));
    }

    pub(super) fn carry_out(&mut self, at: usize) {
        let mut output = Vec::new();
        self.zab(at).take_output(&mut output);
        for output in output {
            match output {
                Output::Confirmed(round) => _ = self.confirmed.insert(at, round),
                Output::Effect(Effect::Notice(Notice::MissedHeartbeats { .. })) => self.note("missed heartbeats"),
                Output::Effect(Effect::Notice(Notice::ReleaseTooOld { .. })) => self.note("release too old"),
                // Concerns only those who accept requests; there are none here.
                Output::LearnerJoined | Output::LearnerLost(_) | Output::Effect(Effect::Notice(_)) => {}
                output => self.act(at, output),
            }
        }
    }

    pub(super) fn act(&mut self, at: usize, output: Output) {
        let delay = if self.nodes[at].slow_disk { self.slow_ms } else { DISK_MS } + self.rng.below(DISK_MS);
        let stall = if self.swarm & 128 != 0 && self.rng.permille(300) { 50 } else { 0 };
        let (now, disk) = (self.now, &mut self.nodes[at].disk);
        match output {
            Output::Effect(Effect::Send(to, message)) => self.transmit(at, to.0 as usize - 1, message),
            Output::Effect(Effect::SaveEpochs(epochs)) => {
                let after = disk.saving.back().map_or(0, |(when, _)| *when);
                disk.saving.push_back((after.max(now + delay), *epochs));
            }
            Output::Effect(Effect::Append(batch)) => {
                disk.log.extend(batch.frames().map(|frame| (frame.zxid(), frame.cxid())));
                let after = disk.writes.back().map_or(0, |(when, _)| *when);
                disk.writes.push_back((after.max(now + delay + stall), disk.log.len()));
                self.nodes[at].frames.push(batch);
            }
            Output::Effect(Effect::Truncate(to)) => {
                let len = disk.log.partition_point(|(zxid, _)| *zxid <= to);
                disk.log.truncate(len);
                disk.durable = disk.durable.min(len);
                disk.cut = true;
                for (_, written) in &mut disk.writes {
                    *written = len.min(*written);
                }
                disk.writes.retain(|(_, written)| *written <= len);
                disk.reads.iter_mut().for_each(|(_, _, cut)| *cut = true);
                self.cut_frames(at, to);
                self.note("truncated");
            }
            Output::Committed(through) => self.deliver(at, through),
            Output::Role(role) => self.role(at, role),
            Output::Effect(Effect::Unlink(id)) => self.unlink(at, id.0 as usize - 1),
            Output::Effect(Effect::Synchronised(how)) => self.note(match (how.start, how.from_log) {
                (SyncStart::Diff, false) => "synchronised from memory",
                (SyncStart::Diff, true) => "synchronised from the log",
                (SyncStart::Trunc(_), false) => "truncated and synchronised from memory",
                (SyncStart::Trunc(_), true) => "truncated and synchronised from the log",
                (SyncStart::Snap(_), _) => "synchronised by a state",
            }),
            Output::Effect(Effect::ReadLog(read)) => {
                let after = disk.reads.back().map_or(0, |(when, ..)| *when);
                disk.reads.push_back((after.max(now + delay), read, false));
            }
            Output::Effect(Effect::SendSnapshot { .. }) if self.copies => self.note("snapshot requested for a copy"),
            Output::Effect(Effect::RoleEnded(_)) => self.note("role ended"),
            Output::Effect(Effect::Halt(why) | Effect::Quarantine(why)) => panic!("server {at} halts: {why}"),
            other => panic!("not expected here: {other:?}"),
        }
    }

    pub(super) fn cut_frames(&mut self, at: usize, to: Zxid) {
        let frames = &mut self.nodes[at].frames;
        *frames = frames.iter().filter_map(|batch| batch.through(to)).collect();
    }

    pub(super) fn transmit(&mut self, from: usize, to: usize, message: Message) {
        if !self.up.contains(&(from.min(to), from.max(to))) {
            return;
        }
        if matches!(message, Message::UpToDateFor { .. }) && self.observers.contains(&to) {
            self.note("replicated by a follower");
        }
        let jitter = if self.rng.permille(20) { 30 } else { 2 };
        let far = if from == 0 || to == 0 { self.far } else { 0 };
        let arrives = self.now + self.everywhere + far + self.rng.below(jitter);
        let wire = self.wires.entry((from, to)).or_default();
        let arrives = wire.back().map_or(arrives, |(when, _)| arrives.max(*when));
        wire.push_back((arrives, message));
    }

    pub(super) fn deliver(&mut self, at: usize, through: Zxid) {
        let node = &mut self.nodes[at];
        while let Some(transaction) = node.disk.log.get(node.delivered).filter(|(zxid, _)| *zxid <= through) {
            match self.committed.get(node.delivered) {
                Some(known) => assert_eq!(known, transaction, "server {at} delivers another transaction"),
                None => self.committed.push(*transaction),
            }
            node.delivered += 1;
        }
    }

    pub(super) fn role(&mut self, at: usize, role: RoleChange) {
        match role {
            RoleChange::Leading { epoch } => {
                let other = self.leaders.insert(epoch, at);
                assert!(other.is_none(), "{epoch:?} has two leaders: {other:?} and {at}");
                let log = &self.nodes[at].disk.log;
                assert!(log.starts_with(&self.committed), "the leader {at} of {epoch:?} lacks what was committed");
                self.nodes[at].established = Some(epoch);
                self.note("leader established");
            }
            RoleChange::Following { .. } => self.note("follower up to date"),
            RoleChange::Looking => {
                self.nodes[at].established = None;
                self.note("looking");
            }
        }
    }

    pub(super) fn chaos(&mut self, swarm: u64) {
        let count = self.nodes.len() as u64;
        let at = self.rng.below(count) as usize;
        let leader = (0..self.nodes.len()).find(|at| self.nodes[*at].established.is_some());
        let target = leader.filter(|_| self.rng.permille(500)).unwrap_or(at);
        let other = self.rng.below(count) as usize;
        match self.rng.below(12) {
            0..=1 if swarm & 1 != 0 && self.nodes[target].zab.is_some() => {
                self.note("crash");
                self.crash(target);
                if self.rng.permille(200) && self.may_lapse(target) {
                    self.lapse(target);
                    if self.rng.permille(500) {
                        // Early enough to meet the leader of before.
                        self.start(target);
                    }
                }
            }
            2..=3 if self.nodes[at].zab.is_none() => self.start(at),
            4 if swarm & 2 != 0 => {
                let longest = if swarm & 256 != 0 { 100 } else { 2_000 };
                self.nodes[target].paused_until = self.now + 10 + self.rng.below(longest);
            }
            5 if swarm & 4 != 0 && target != other => {
                self.cut.insert((target, other));
            }
            6 if swarm & 8 != 0 => {
                for to in (0..self.nodes.len()).filter(|to| *to != target) {
                    self.cut.extend([(target, to), (to, target)]);
                }
            }
            7..=8 => self.cut.clear(),
            9 if swarm & 16 != 0 => self.nodes[target].slow_disk = !self.nodes[target].slow_disk,
            10 if swarm & 32 != 0 && target != other => self.unlink(target, other),
            11 if swarm & 64 != 0 => {
                // The power fails everywhere.
                for at in 0..self.nodes.len() {
                    if self.nodes[at].zab.is_some() {
                        self.crash(at);
                    }
                }
                for at in 0..self.nodes.len() {
                    self.start(at);
                }
                self.note("power failure");
            }
            _ => {}
        }
    }

    pub(super) fn run(&mut self) {
        let rate = if self.swarm & 256 != 0 { 25 } else { 4 };
        // In every fourth run operators move the leadership. The other draws do not depend on this.
        let mut moves = Rng(self.swarm);
        for _ in 0..6_000 {
            if self.swarm % 4 == 1 && moves.permille(8) {
                let to = moves.below(self.nodes.len() as u64) as usize;
                self.transfer_leadership(to);
            }
            if self.rng.permille(rate) {
                self.chaos(self.swarm);
            }
            self.step();
        }
        self.heal();
    }

    /// Ends the faults: within bounds there must be a leader, and everything must work.
    pub(super) fn heal(&mut self) {
        self.cut.clear();
        for at in 0..self.nodes.len() {
            self.nodes[at].slow_disk = false;
            self.nodes[at].paused_until = 0;
            if self.nodes[at].zab.is_none() {
                self.start(at);
            }
        }
        let before = self.committed.len();
        for _ in 0..4_000 {
            self.step();
        }
        assert!(self.committed.len() > before + 50, "nothing is committed after the faults have ended");
        for _ in 0..300 {
            self.now += 1;
            self.link_all();
            for at in 0..self.nodes.len() {
                self.receive(at);
                self.zab(at).tick();
                self.zab(at).settle();
                self.carry_out(at);
            }
        }
        for (at, node) in self.nodes.iter().enumerate() {
            if self.trace {
                let zab = node.zab.as_ref().map(|zab| (zab.role(), zab.status(), zab.shared.storage.committed()));
                println!("{at}: {zab:?} delivered {} of {}", node.delivered, self.committed.len());
            }
            assert_eq!(node.delivered, self.committed.len(), "server {at} has not caught up");
        }
    }
}
