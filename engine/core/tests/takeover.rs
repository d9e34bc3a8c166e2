//! Explores the decision of a takeover: racing and repeated commands, which may stall or die at any step, lost messages, and an
//! emptied directory. Three new servers take over from two fenced ones.
//!
//! Safety: no server takes over with a fence that is removed. Liveness: from every state, commands that run to their end either
//! remove all fences, or make a majority take over.

use hashbrown::HashSet;
use ringkeeper_core::takeover::{Acceptor, Disks, FenceId, Fences, Goal, Proposal, Reply, Round, committed};

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

const SERVERS: usize = 3;

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Bug {
    AcceptedEpochNotDurable,
    EmptiedDiskVotes,
    MinorityDecides,
    AcceptedCompletionIgnored,
    UndoIgnored,
    HalfUndoneFenceKept,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct Server {
    disk: u64,
    votes: Acceptor,
    /// The fence of each machine whose receipt it has.
    receipts: [Option<FenceId>; 2],
}

/// The machine of a ZooKeeper server.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Machine {
    fence: Option<FenceId>,
    disks: Disks,
    is_undoing: bool,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Command {
    /// The machine that it locks, if it undoes.
    machine: Option<usize>,
    round: Round,
    ballot: u64,
    proposal: Option<Proposal>,
    /// The server that gets the next message.
    next: usize,
    replies: Vec<Reply>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct World {
    bug: Option<Bug>,
    servers: [Server; SERVERS],
    machines: [Machine; 2],
    commands: Vec<Command>,
    /// The completions that commands have found chosen. Their messages may arrive at any later time.
    chosen: Vec<Fences>,
    removed: Fences,
    ballots: u64,
    fences: u64,
    is_emptied: bool,
}

impl World {
    fn new(bug: Option<Bug>) -> World {
        let machines = [1, 2].map(|fence| Machine { fence: Some(fence), disks: Disks::new(), is_undoing: false });
        let (servers, commands, chosen, removed) = Default::default();
        let mut world =
            World { bug, servers, machines, commands, chosen, removed, ballots: 0, fences: 2, is_emptied: false };
        for (machine, server) in [(0, 0), (0, 1), (0, 2), (1, 0), (1, 1)] {
            world.deliver(machine, server);
        }
        world
    }

    fn record_disk(&mut self, machine: usize, at: usize) -> bool {
        let (disks, disk) = (&mut self.machines[machine].disks, self.servers[at].disk);
        if self.bug == Some(Bug::EmptiedDiskVotes) {
            disks.insert(at as u8, disk);
        }
        *disks.entry(at as u8).or_insert(disk) == disk
    }

    fn deliver(&mut self, machine: usize, at: usize) {
        if self.machines[machine].fence.is_some() && self.record_disk(machine, at) {
            self.servers[at].receipts[machine] = self.machines[machine].fence;
        }
    }

    fn reply(&self, at: usize) -> Reply {
        let Server { disk, mut votes, receipts } = self.servers[at].clone();
        let held: Fences = receipts.into_iter().flatten().collect();
        let ready = Some(held.clone()).filter(|held| held.len() == 2 && held.iter().all(|fence| votes.counts(*fence)));
        match self.bug {
            Some(Bug::AcceptedCompletionIgnored) => votes.completion = None,
            Some(Bug::UndoIgnored) => {
                let votes = Acceptor { undone: Default::default(), ..votes };
                return Reply { server: at as u8, disk, votes, ready: Some(held.clone()), held };
            }
            _ => {}
        }
        Reply { server: at as u8, disk, votes, held, ready }
    }

    /// Begins an undo on a machine, or else a completion.
    fn begin(&mut self, machine: Option<usize>) {
        let goal = match machine {
            Some(machine) => {
                (0..SERVERS).for_each(|at| _ = self.record_disk(machine, at));
                let Machine { fence: Some(fence), disks, .. } = self.machines[machine].clone() else { return };
                // Some undos have --force, while all servers answer.
                let only = (machine == 1 && self.ballots % 2 == 1).then(|| (0..SERVERS as u8).collect());
                Goal::Undo { fence, disks, only }
            }
            None => Goal::Complete,
        };
        let round = Round { voters: if self.bug == Some(Bug::MinorityDecides) { 1 } else { SERVERS }, goal };
        self.ballots += 1;
        self.commands.push(Command { machine, round, ballot: self.ballots, proposal: None, next: 0, replies: vec![] });
    }

    /// Lets a command send its next message, and go on if that was the last one of its phase.
    fn step(&mut self, number: usize, is_lost: bool) {
        let mut command = self.commands.remove(number);
        let (at, ballot) = (command.next, command.ballot);
        let votes = &mut self.servers[at].votes;
        if self.bug == Some(Bug::AcceptedEpochNotDurable) {
            votes.promised = 0;
        }
        let is_granted = !is_lost
            && match &command.proposal {
                Some(proposal) => votes.accept(ballot, proposal),
                None => votes.prepare(ballot),
            };
        command.replies.extend(is_granted.then(|| self.reply(at)));
        command.next += 1;
        if command.next < SERVERS {
            return self.commands.insert(number, command);
        }
        let replies = std::mem::take(&mut command.replies);
        match command.proposal {
            None => {
                let Ok(proposal) = command.round.propose(&replies) else { return };
                command.machine.iter().for_each(|machine| self.machines[*machine].is_undoing = true);
                self.commands.insert(number, Command { proposal: Some(proposal), next: 0, ..command });
            }
            Some(proposal) if !command.round.is_chosen(&proposal, &replies) => {}
            Some(Proposal::Complete(fences)) => self.chosen.push(fences),
            Some(Proposal::Undo(fence)) => {
                self.removed.insert(fence);
                self.machines[command.machine.unwrap()] =
                    Machine { fence: None, disks: Disks::new(), is_undoing: false };
            }
        }
    }

    fn make_fence(&mut self, machine: usize) {
        if self.machines[machine].fence.is_none() {
            self.fences += 1;
            self.machines[machine].fence = Some(self.fences);
            (0..SERVERS).for_each(|at| self.deliver(machine, at));
        }
    }

    /// Returns the states that can follow, with at most this many commands in all.
    fn successors(&self, commands: u64) -> Vec<World> {
        let mut all = Vec::new();
        let mut add = |change: &dyn Fn(&mut World)| {
            let mut next = self.clone();
            change(&mut next);
            all.extend((next != *self).then_some(next));
        };
        for number in 0..self.commands.len() {
            [false, true].into_iter().for_each(|is_lost| add(&|world| world.step(number, is_lost)));
        }
        for machine in [None, Some(0), Some(1)] {
            let is_locked = machine.is_some() && self.commands.iter().any(|command| command.machine == machine);
            if self.ballots < commands && !is_locked {
                add(&|world| world.begin(machine));
            }
        }
        for at in 0..SERVERS {
            (0..2).for_each(|machine| add(&|world| world.deliver(machine, at)));
            self.chosen.iter().for_each(|fences| add(&|world| world.servers[at].votes.learn(fences)));
            if !self.is_emptied {
                add(&|world| (world.servers[at], world.is_emptied) = (Server { disk: 1, ..Server::default() }, true));
            }
        }
        (0..2).for_each(|machine| add(&|world| world.make_fence(machine)));
        all
    }

    fn run(&mut self, machine: Option<usize>) {
        self.begin(machine);
        while !self.commands.is_empty() {
            self.step(0, false);
        }
    }

    /// Runs `takeover fence` on both machines, without a fault. Returns true if a majority then takes over.
    fn completes(mut self) -> bool {
        for machine in 0..2 {
            if self.machines[machine].is_undoing && self.bug != Some(Bug::HalfUndoneFenceKept) {
                self.run(Some(machine));
            }
            self.make_fence(machine);
            (0..SERVERS).for_each(|at| self.deliver(machine, at));
        }
        self.chosen = self.servers.iter().filter_map(|server| server.votes.decided.clone()).collect();
        self.run(None);
        let Some(fences) = self.chosen.first() else { return false };
        (0..SERVERS).filter(|at| self.reply(*at).held == *fences).count() * 2 > SERVERS
    }

    fn undoes(mut self) -> bool {
        (0..2).for_each(|machine| self.run(Some(machine)));
        self.machines.iter().all(|machine| machine.fence.is_none())
    }

    fn check(&self) -> Result<(), &'static str> {
        if self.chosen.iter().any(|fences| !fences.is_disjoint(&self.removed) || *fences != self.chosen[0]) {
            return Err("both sides can serve");
        }
        // Every command may be dead by now.
        let stopped = World { commands: Vec::new(), ..self.clone() };
        let replies: Vec<Reply> = (0..SERVERS).map(|at| self.reply(at)).collect();
        if committed(&replies).is_none() && !stopped.clone().undoes() {
            return Err("the takeover is not decided, and cannot be undone");
        }
        if stopped.completes() { Ok(()) } else { Err("the takeover cannot be completed") }
    }
}

/// Visits every state with up to two commands. Returns their number.
fn explore(bug: Option<Bug>) -> Result<usize, String> {
    let (mut seen, mut open) = (HashSet::new(), vec![World::new(bug)]);
    let hasher = BuildHasherDefault::<DefaultHasher>::default();
    while let Some(world) = open.pop() {
        world.check().map_err(|wrong| format!("{wrong}: {world:?}"))?;
        open.extend(world.successors(2).into_iter().filter(|next| seen.insert(hasher.hash_one(next))));
    }
    Ok(seen.len())
}

/// Takes seeded random paths with up to eight commands.
fn walk(bug: Option<Bug>) -> Result<(), String> {
    for seed in 1..=2_000_u64 {
        let (mut world, mut state) = (World::new(bug), seed);
        while let mut next = world.successors(8)
            && !next.is_empty()
        {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            world = next.swap_remove((state >> 33) as usize % next.len());
            world.check().map_err(|wrong| format!("seed {seed}: {wrong}: {world:?}"))?;
        }
    }
    Ok(())
}

#[test]
fn only_one_ensemble_serves_after_any_two_commands() {
    let states = explore(None).unwrap();
    println!("{states} states");
    assert!(states > 10_000, "{states}");
}

#[test]
fn only_one_ensemble_serves_after_many_random_commands() {
    walk(None).unwrap();
}

#[test]
fn injected_bugs_are_found() {
    use Bug::{
        AcceptedCompletionIgnored, AcceptedEpochNotDurable, EmptiedDiskVotes, HalfUndoneFenceKept, MinorityDecides,
        UndoIgnored,
    };
    for bug in [
        AcceptedEpochNotDurable,
        EmptiedDiskVotes,
        MinorityDecides,
        AcceptedCompletionIgnored,
        UndoIgnored,
        HalfUndoneFenceKept,
    ] {
        assert!(walk(Some(bug)).and_then(|()| explore(Some(bug))).is_err(), "{bug:?}");
    }
}
