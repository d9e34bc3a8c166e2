//! Iterations and ticks of processes; their beginning and end.

use super::clients::Carried;
use super::server::Server;
use super::{Event, World};
use crate::check::check_invariants;
use crate::plan::{Mode, Permanent};
use crate::server::{Executor, Process};
use crate::trace::{MS, SECOND, Time, US};
use ringkeeper_core::ids::Zxid;
use ringkeeper_core::zab::RoleChange;
use ringkeeper_event_loop::{Clock as _, EventLoop, REPLICA};
use ringkeeper_txnlog::disk::is_full;
use ringkeeper_txnlog::error::OpenError;
use ringkeeper_txnlog::sim::{CrashStyle, SimDisk, Waiting};

pub(super) const TICK: Time = ringkeeper_event_loop::TICK.as_nanos() as Time;
/// A process that has ended by itself is started again after this.
const RESTART: Time = 40 * MS;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum End {
    /// The process alone.
    Process,
    /// The process and its machine.
    Power(CrashStyle),
}

impl World {
    /// Schedules an iteration of this server's replica.
    pub(super) fn wake(&mut self, at: usize) {
        self.wake_executor(at, REPLICA);
    }

    /// Schedules an iteration of this executor.
    pub(super) fn wake_executor(&mut self, at: usize, executor: usize) {
        let cost = US + self.rng.below(20 * US);
        let Server { process, life, .. } = &mut self.servers[at];
        let Some(process) = process else { return };
        if !std::mem::replace(&mut process.executors[executor].iteration_scheduled, true) {
            self.queue.at(self.now + cost, Event::Iteration(at, executor, *life));
        }
    }

    pub(super) fn iterate(&mut self, at: usize, executor: usize, life: u32) {
        let server = &mut self.servers[at];
        let clock = server.clock.read(self.now);
        if server.paused_until > self.now {
            self.queue.at(server.paused_until, Event::Iteration(at, executor, life));
            return;
        }
        let Some(process) = server.process(life) else { return };
        if process.executors[executor].hung_until > self.now {
            return self.queue.at(process.executors[executor].hung_until, Event::Iteration(at, executor, life));
        }
        process.executors[executor].iteration_scheduled = false;
        process.executors[executor].held = None;
        if executor == REPLICA {
            let busy = process.state.watchdog.begin_iteration(clock.now());
            process.replica_loop_mut().io.set_busy_period(busy);
        }
        let outputs = match process.begin_iteration(executor, &clock) {
            Ok(outputs) => outputs,
            Err(halted) => return self.halted(at, &halted.0),
        };
        if executor == REPLICA {
            self.observe(at);
        }
        let has_replied = !outputs.is_empty();
        self.send_replies(at, life, outputs);
        if executor == REPLICA {
            self.carry(at);
        }
        let Some(process) = self.servers[at].process(life) else { return };
        let due = process.end_iteration(executor, &clock);
        if let Executor { event_loop: EventLoop::Clients(clients), held, hung_until, .. } =
            &mut process.executors[executor]
        {
            if self.rng.below(16) == 0 {
                clients.await_link_input();
            }
            // A slow reader. Now and then it is so slow that the others get the tree back.
            if self.rng.below(16) == 0 {
                let longest = if self.rng.below(64) == 0 { 15 * MS } else { 200 * US };
                (*held, *hung_until) = (clients.hold_tree(), self.now + self.rng.below(longest));
                self.seen.note("tree held by a slow reader");
                self.wake_executor(at, executor);
            }
        }
        if due {
            self.wake_executor(at, executor);
        }
        self.pass_on_wake_ups(at);
        if executor == REPLICA {
            self.schedule_deadline(at, life);
        }
        self.schedule_tick(at, executor, has_replied);
        self.schedule_disk(at, life);
    }

    /// Schedules the iterations of the executors that others have woken.
    pub(super) fn pass_on_wake_ups(&mut self, at: usize) {
        for executor in self.servers[at].process.as_ref().map(Process::take_woken).unwrap_or_default() {
            self.wake_executor(at, executor);
        }
    }

    /// Notes that the sockets have called an executor.
    pub(super) fn note_activity(&mut self, at: usize, executor: usize) {
        self.wake_executor(at, executor);
        self.pass_on_wake_ups(at);
        self.schedule_tick(at, executor, true);
    }

    /// Schedules the iteration that the log or the lock on the tree needs.
    fn schedule_deadline(&mut self, at: usize, life: u32) {
        let server = &mut self.servers[at];
        let now = server.clock.read(self.now).now();
        let Some(process) = server.process(life) else { return };
        let deadline = process.replica_loop_mut().deadline().map(|at| self.now + at.since(now).as_nanos() as Time + US);
        let state = &mut process.state;
        if let Some(deadline) = deadline
            && (self.plan.limits.paces_writes || self.plan.client_loops > 0)
            && deadline < self.now + TICK
            && !(self.now + 1..=deadline).contains(&state.log_deadline_at)
        {
            state.log_deadline_at = deadline;
            self.queue.at(deadline, Event::LogDeadline(at));
        }
    }

    fn schedule_tick(&mut self, at: usize, executor: usize, is_active: bool) {
        let server = &mut self.servers[at];
        let (now, life) = (server.clock.read(self.now).now(), server.life);
        let Some(process) = &mut server.process else { return };
        let Executor { event_loop, ticks, tick_at, .. } = &mut process.executors[executor];
        if ticks.update(now, || if is_active { None } else { event_loop.idle_until() }) {
            *tick_at = self.now + ticks.next_tick_at().since(now).as_nanos() as Time + US;
            self.queue.at(*tick_at, Event::Tick(at, executor, life));
        }
        if executor == REPLICA {
            process.state.watchdog.expect_tick_at(ticks.next_tick_at());
        }
    }

    pub(super) fn tick(&mut self, at: usize, executor: usize, life: u32) {
        let server = &mut self.servers[at];
        let (now, paused_until) = (server.clock.read(self.now).now(), server.paused_until);
        let Some(process) = server.process(life) else { return };
        let Executor { event_loop, ticks, tick_at, hung_until, held, .. } = &mut process.executors[executor];
        if *tick_at != self.now {
            return;
        }
        *tick_at = paused_until.max(*hung_until);
        if *tick_at > self.now {
            return self.queue.at(*tick_at, Event::Tick(at, executor, life));
        }
        *held = None;
        event_loop.tick(now);
        ticks.on_tick(now);
        *tick_at = self.now + ticks.next_tick_at().since(now).as_nanos() as Time;
        self.queue.at(*tick_at, Event::Tick(at, executor, life));
        self.wake_executor(at, executor);
        if executor == REPLICA {
            self.measure_memory(at);
        }
    }

    /// Ends a server whose power failed in the middle of an operation.
    pub(super) fn crashed(&mut self, at: usize) {
        let (style, down) = self.servers[at].crashes.take().expect("a crash was planned");
        self.restart(at, End::Power(style), down);
    }

    /// Ends a process that has found that it must end.
    fn halted(&mut self, at: usize, reason: &str) {
        let server = &self.servers[at];
        self.trace.say(self.now, || format!("server {at} halts: {reason}"));
        if server.disk.has_crashed() {
            return self.crashed(at);
        }
        if reason.contains("cannot truncate the transaction log") {
            self.seen.note("truncation rejected during a snapshot install");
            self.restart(at, End::Process, RESTART);
        } else {
            assert!(server.disk_faults, "server {at} halts without a disk fault: {reason}");
            self.seen.note("transaction log failed");
            // A failed sync has lost data that was not stable, as a power failure would have.
            self.restart(at, End::Power(CrashStyle::None), RESTART);
        }
    }

    /// Ends the process, and schedules the next start.
    pub(super) fn restart(&mut self, at: usize, end: End, down: Time) {
        self.end(at, end);
        self.queue.at(self.now + down, Event::Start(at));
    }

    pub(super) fn end(&mut self, at: usize, end: End) {
        let now = self.now;
        let server = &mut self.servers[at];
        if server.process.as_ref().is_some_and(|process| process.replica().is_loading()) {
            self.seen.note("crash while a snapshot is loaded");
        }
        let is_write = |waiting: &Waiting| matches!(waiting, Waiting::Write { .. });
        let writes = server.process.iter().flat_map(|process| process.device.waiting()).filter(is_write).count();
        if writes > 1 && self.plan.limits.paces_writes && end != End::Process {
            self.seen.note("power loss during overlapping writes");
        }
        let Some(role) = server.process.take().map(|process| process.state.role) else { return };
        if matches!(role, RoleChange::Leading { .. }) {
            self.leaders_ended = [self.leaders_ended[1], now];
        }
        self.trace.note(now, &[2, at as u64]);
        self.trace.say(now, || format!("server {at} stops: {end:?}"));
        let life = server.life;
        server.disk.heal();
        server.disk_faults = false;
        server.crashes = None;
        (server.paused_until, server.stopped_until) = (0, 0);
        match end {
            End::Process => server.disk.restart(),
            End::Power(style) => server.disk.power_loss(self.plan.crash_style(style)),
        }
        self.check.ended(at);
        let told = end == End::Process;
        self.break_links_of(at, told);
        for wire in self.wires.at(at, life) {
            // A machine that is gone closes no connection; a client finds out by itself.
            let delay = if told { MS } else { 50 * MS };
            self.push_to_client(wire, delay, Carried::Closed);
        }
    }

    pub(super) fn start(&mut self, at: usize) {
        if self.is_running(at) || self.is_down_for_good(at) || self.is_absent(at) {
            return;
        }
        let World { plan, rng, now, servers, alone, .. } = self;
        match servers[at].start(plan, *alone, *now, rng) {
            Ok((summary, epochs)) => {
                let life = servers[at].life;
                if summary.torn.is_some() {
                    self.seen.note("torn tail");
                }
                if epochs.has_lost_data() {
                    self.seen.note("corrupt data discarded");
                    assert!(!self.servers[at].sound, "server {at} discards data that was not corrupted");
                }
                self.trace.note(self.now, &[3, at as u64, summary.last.0]);
                let last = summary.last;
                self.trace.say(self.now, || format!("server {at} starts with {last}, {epochs:?}"));
                let server = &mut self.servers[at];
                let (accepted, promised) = (epochs.accepted, server.promised);
                // The record of a server that may have lost something may be lost, too: its promises count for nothing.
                let kept = accepted >= promised || !server.sound && !epochs.is_member();
                assert!(kept, "server {at} has forgotten that it accepted {promised:?}");
                server.promised = accepted;
                for (index, executor) in
                    server.process(life).expect("it has just started").executors.iter_mut().enumerate()
                {
                    executor.tick_at = self.now + self.rng.below(TICK);
                    self.queue.at(executor.tick_at, Event::Tick(at, index, life));
                }
                self.wake(at);
            }
            Err(_) if self.servers[at].disk.has_crashed() => {
                self.seen.note("crash during recovery");
                let (style, down) = self.servers[at].crashes.take().unwrap_or((CrashStyle::Half, RESTART));
                self.servers[at].disk.power_loss(self.plan.crash_style(style));
                self.queue.at(self.now + down, Event::Start(at));
            }
            Err(error) => self.cannot_start(at, &error),
        }
    }

    /// Returns true for a server that has never been started, and is not to be yet.
    fn is_absent(&self, at: usize) -> bool {
        self.servers[at].voters == 0
            || self.plan.founding.is_some_and(|founding| {
                self.alone && at != founding.founder || !self.fault_free && founding.absent == Some(at)
            })
    }

    /// Starts the founder again, with the others in its configuration.
    pub(super) fn found(&mut self) {
        let founder = self.plan.founding.expect("somebody founds").founder;
        self.end(founder, End::Process);
        let disk = self.servers[founder].disk.clone();
        self.learn_log(founder, &disk);
        self.alone = false;
        self.seen.note("bootstrapped with data");
        for at in 0..self.servers.len() {
            let when = self.now + self.rng.below(40) * MS;
            self.queue.at(when, Event::Start(at));
        }
    }

    /// Learns the transactions of a standalone server from its log: it sends them to no other server.
    fn learn_log(&mut self, at: usize, disk: &SimDisk) {
        if !self.servers[at].disk.has_crashed() {
            Server::read_log(&self.plan, disk, |frame| self.check.order.proposed_one(frame));
        }
    }

    fn cannot_start(&mut self, at: usize, error: &OpenError) {
        self.trace.say(self.now, || format!("server {at} cannot start: {error}"));
        let server = &mut self.servers[at];
        if let OpenError::Io { source, .. } = error
            && is_full(source)
        {
            // File systems that never write in place need room to wipe the end of the log.
            self.seen.note("no disk space at startup");
        } else if server.disk_faults {
            server.disk.heal();
            server.disk_faults = false;
            server.disk.power_loss(self.plan.crash_style(CrashStyle::None));
        } else {
            assert!(!server.sound, "server {at} cannot start although its disk had no fault: {error}");
            self.seen.note("corruption detected");
            self.replace_disk(at);
        }
        self.queue.at(self.now + RESTART, Event::Start(at));
    }

    /// Gives the server a new disk.
    pub(super) fn replace_disk(&mut self, at: usize) {
        let seed = self.rng.next_u64();
        let server = &mut self.servers[at];
        server.disk = ringkeeper_txnlog::sim::SimDisk::new(seed);
        server.sound = false;
        server.promised = ringkeeper_core::ids::Epoch(0);
        self.seen.note("disk replaced");
    }

    /// Compares the state that the server shows after its iteration with the states that it may show.
    fn observe(&mut self, at: usize) {
        if let Some(process) = &self.servers[at].process {
            check_invariants(self.plan.defects, at, || process.replica().invariants());
            let alarm = process.replica().explain_divergence();
            assert_eq!(
                process.replica().measures().digest_mismatches,
                0,
                "server {at} reports a difference: {alarm:?}"
            );
        }
        let before = self.check.order.last();
        let last = self.servers[at].process.as_ref().map(|process| process.tree().last_zxid());
        // A leader without followers that vote may show what it has sent to no other server.
        let is_unsent = |last: Zxid| self.plan.members.is_some() && !self.check.order.is_known(last);
        if last.is_some_and(|last| last > before && (self.alone || is_unsent(last))) {
            let disk = self.servers[at].acknowledged_disk(&self.plan);
            self.learn_log(at, &disk);
        }
        if let Some(process) = &self.servers[at].process
            && !self.servers[at].strayed
            && !process.replica().is_loading()
        {
            self.check.shows(self.now, at, process.tree());
        }
        let replica = self.servers[at].process.as_ref().map(|process| process.replica());
        if let Some((RoleChange::Leading { epoch }, voters)) = replica.map(|replica| (replica.role(), replica.voters()))
        {
            self.check.voters.entry(epoch).or_insert(voters);
        }
        let shown = self.check.order.last();
        if shown > before {
            self.shown_first(at, shown);
        }
        let has_hung_disk = self.servers.iter().any(|server| server.hung_until > self.now);
        let server = &mut self.servers[at];
        let Some(process) = &mut server.process else { return };
        let durable = process.replica_loop().io.durable();
        if durable > std::mem::replace(&mut process.state.durable, durable) {
            self.trace.say(self.now, || format!("server {at} has everything through {durable} on disk"));
        }
        let replica = process.replica();
        let role = replica.role();
        let has_leader = role != RoleChange::Looking;
        assert!(!has_leader || !replica.is_read_only(), "server {at} is read-only although it is {role:?}");
        if replica.is_loading() {
            assert!(!has_leader && !replica.is_read_only(), "server {at} serves while it has no tree");
            let (snapshot, had) = (process.replica_loop().io.newest_snapshot(), server.reported_last);
            let loses_nothing = snapshot >= Some(had) || !server.sound || server.strayed;
            assert!(loses_nothing, "server {at} replaces its history through {had} by a snapshot of {snapshot:?}");
            // Without an ensemble ID, its zxids cannot be compared with the leader's, so any snapshot replaces them.
            if !server.sound && replica.ensemble_id() == 0 {
                self.check.ended(at);
            }
        }
        if matches!(role, RoleChange::Leading { .. }) {
            server.led = self.now;
        }
        if role == process.state.role {
            return;
        }
        process.state.role = role;
        if server.runs_alone {
            return;
        }
        self.role_changed = self.now;
        if self.seen.times("slow iteration") > 0 {
            self.seen.note("role changed after a slow iteration");
        }
        let tree = process.tree();
        let what = match role {
            RoleChange::Looking => 0,
            RoleChange::Leading { epoch } => u64::from(epoch.0) << 1 | 1,
            RoleChange::Following { epoch, .. } => u64::from(epoch.0) << 1,
        };
        self.trace.note(self.now, &[4, at as u64, what]);
        let last = tree.last_zxid();
        self.trace.say(self.now, || {
            let part = match role {
                RoleChange::Looking => "has no leader".to_owned(),
                RoleChange::Leading { epoch } => format!("leads epoch {}", epoch.0),
                RoleChange::Following { leader, epoch } => format!("follows server {} in epoch {}", leader.0, epoch.0),
            };
            format!("server {at} {part}; it has applied everything through {last}")
        });
        if let RoleChange::Leading { epoch } = role {
            if last.epoch().0 + 1 == epoch.0 && last.counter() >= self.plan.limits.last_counter {
                self.seen.note("epoch rolled over");
            }
            self.seen.note("leader established");
            self.check.leads(at, epoch, tree);
        }
        if role != RoleChange::Looking {
            (server.sound, server.joined, server.strayed) = (true, true, false);
        }
        if matches!(role, RoleChange::Leading { .. }) && has_hung_disk {
            self.seen.note("election during a disk hang");
        }
    }
}

// A run: faults until they stop, then consensus within a bound.

/// Once everything that can be healed is, a leader must be there, and every client must have had an answer to a write,
/// within this time. It is much longer than usual, so that chance alone does not exceed it.
const SETTLES_WITHIN: Time = 30 * SECOND;
/// The last answers, and the last transactions, get everywhere within this time.
const ENDS_WITHIN: Time = 15 * SECOND;
/// Most messages, one after the other, that an attempt to elect a leader and a write take.
const MESSAGES: Time = 16;
/// Most syncs that they take.
const SYNCS: Time = 12;
/// Number of attempts that may fail by chance.
const ATTEMPTS: Time = 5;
/// Time between two looks at the servers.
const LOOK: Time = 10 * MS;

impl World {
    /// Runs the plan to its end.
    pub fn run(&mut self) {
        if let Some(script) = self.plan.script {
            self.run_script(script);
        }
        match self.plan.degradation {
            Some(degradation) => self.run_degraded(degradation),
            None => self.run_until(self.plan.faults_end),
        }
        self.mend();
        if self.has_lost_a_voter_while_growing() {
            self.finish_growth();
        }
        self.settle("after all faults had stopped");
        if self.finish_growth() {
            self.settle("after all servers had the new voter set");
        }
        self.grown = true;
        if self.plan.members.is_some() {
            self.leave_to_successors();
        }
        if self.plan.mode == Mode::Liveness {
            self.went_wrong = true;
            self.go_wrong_for_good();
            self.settle("although a quorum was healthy");
            // By now the leader has written: one whose disk is full or whose followers' disks hang is replaced in this
            // time.
            let timing = self.plan.limits.timing();
            let found_out = timing.disk_stall.max(timing.silence_max).as_nanos() as Time + 10 * LOOK;
            self.run_until(self.now + found_out);
            self.settle("although a quorum was healthy");
            let leader = self.stable_leader();
            let full = |at: usize| self.plan.permanent.contains(&Permanent::FullDisk(at));
            assert!(
                !leader.is_some_and(|(at, _)| full(at)),
                "the leader's disk is full, although other servers have free space"
            );
            self.run_until(self.now + found_out);
            // One whose own disk is slow or hung stays until that does harm, which may be at any time.
            let leads = |at: usize| leader.is_some_and(|(leader, _)| leader == at);
            let slows_leader = |fault: &Permanent| matches!(fault, Permanent::SlowSyncs(at, _) | Permanent::HungDisk(at) if leads(*at));
            if !self.plan.permanent.iter().any(slows_leader) {
                assert_eq!(self.stable_leader(), leader, "the leader changes although a quorum is healthy");
            }
        }
        self.finish();
    }

    pub fn run_until(&mut self, time: Time) {
        while self.now < time {
            self.step();
        }
    }

    /// Time that far servers and slow disks add to reaching consensus.
    pub(super) fn delays(&self) -> Time {
        let limits = &self.plan.limits;
        ATTEMPTS * (MESSAGES * limits.longest_message() + SYNCS * limits.sync_delay)
    }

    /// Runs until there is a leader and all clients have been served by it.
    pub(super) fn settle(&mut self, when: &str) {
        let (since, until) = (self.now, self.now + SETTLES_WITHIN + self.delays());
        self.clients.iter_mut().flatten().for_each(|client| client.wants_an_answer(since));
        loop {
            self.run_until(self.now + LOOK);
            let led = self.leader().is_some_and(|leader| self.are_all_behind(leader));
            let served = self.clients.iter().flatten().all(|client| client.answered);
            if led && served {
                break;
            }
            assert!(self.now < until, "no consensus {when}:\n{}", self.describe());
        }
        self.seen.add("milliseconds to consensus", (self.now - since) / MS);
    }

    /// Returns the leader and its epoch, unless epochs are short: those change without an outage.
    fn stable_leader(&self) -> Option<(usize, RoleChange)> {
        let long = self.plan.limits.last_counter == u32::MAX;
        self.leader().filter(|_| long).map(|at| (at, self.role(at)))
    }

    /// Returns true if every server that is well and has a link to the leader follows it, and no other server leads.
    fn are_all_behind(&self, leader: usize) -> bool {
        let RoleChange::Leading { epoch } = self.role(leader) else { return false };
        (0..self.servers.len()).all(|at| match self.role(at) {
            _ if at == leader => true,
            RoleChange::Following { epoch: followed, .. } if followed == epoch => true,
            RoleChange::Leading { .. } => !self.is_well(at) && self.is_frozen(at),
            _ => !self.is_well(at) || !self.net.is_open(at, leader, self.now) || !self.know_each_other(at, leader),
        })
    }

    /// Returns true if a server does nothing, so that it cannot know what happens.
    fn is_frozen(&self, at: usize) -> bool {
        !self.is_running(at) || self.is_paused(at)
    }

    /// Stops the clients, and runs until all requests have ended and all servers have the same state.
    pub(super) fn finish(&mut self) {
        self.clients.iter_mut().flatten().for_each(|client| client.stopped = true);
        let until = self.now + ENDS_WITHIN + self.delays();
        loop {
            self.run_until(self.now + LOOK);
            let idle = self.clients.iter().flatten().all(crate::client::Client::is_idle);
            if idle && self.are_equal() {
                break;
            }
            assert!(self.now < until, "some operations never complete:\n{}", self.describe());
        }
        let trees: Vec<_> = self.servers.iter().filter_map(|server| Some(server.process.as_ref()?.tree())).collect();
        self.check.end(trees.into_iter());
        self.seen.add("transactions", self.check.order.count());
    }

    /// Returns true if every server that is well and has a link to the leader has the leader's last transaction.
    /// Servers with the same last transaction have the same state: that is checked all the time.
    fn are_equal(&self) -> bool {
        let Some(leader) = self.leader().filter(|leader| self.are_all_behind(*leader)) else { return false };
        let last = |at: usize| self.servers[at].process.as_ref().map(|process| process.tree().last_zxid());
        (0..self.servers.len())
            .filter(|at| self.is_well(*at) && self.net.is_open(*at, leader, self.now))
            .filter(|at| self.know_each_other(*at, leader))
            .all(|at| last(at) == last(leader))
    }

    pub(super) fn describe(&self) -> String {
        let mut text = String::new();
        for at in 0..self.servers.len() {
            let server = &self.servers[at];
            let state = server.process.as_ref().map(|process| {
                let why_no_leader = process.replica().why_no_leader();
                let status = process.status();
                let disk = process.device.waiting();
                format!("{:?}, {status:?}, {why_no_leader}; its disk is asked for {disk:?}", process.state.role)
            });
            let links: Vec<usize> = (0..self.servers.len()).filter(|peer| self.net.is_linked(at, *peer)).collect();
            let state = state.unwrap_or_else(|| "down".to_owned());
            text += &format!("  server {at} (sound: {}, links {links:?}): {state}\n", server.sound);
        }
        for client in self.clients.iter().flatten() {
            text += &format!("  {}\n", client.describe());
        }
        text
    }
}
