//! Injects the faults of a plan.

use super::iterations::End;
use super::server::Server;
use super::{Event, World};
use crate::plan::{Fault, Forgets, Permanent, Who};
use crate::trace::{MS, Time};
use ringkeeper_core::replica::Input;
use ringkeeper_core::zab::RoleChange;
use ringkeeper_txnlog::epochs::{COPY, EPOCHS};
use ringkeeper_txnlog::format::segment_sequence;
use ringkeeper_txnlog::inventory::SEGMENTS;
use ringkeeper_txnlog::sim::{self, CrashStyle};

/// An operator looks this often why a server that ran alone has no leader.
const ADVICE: Time = 100 * MS;
/// Time until a standalone server leads, apart from the delays of its disk.
const STARTS_WITHIN: Time = 100 * MS;
/// An operator who cannot add voters yet tries again after this.
const LATER: Time = 50 * MS;
/// Time that an orderly stop may take.
const STOP: Time = 120 * MS;

impl World {
    pub(super) fn inject(&mut self, index: usize) {
        if self.fault_free {
            return;
        }
        let fault = self.plan.faults[index].fault;
        if let Fault::Reconfigure(at) = fault
            && !self.is_ready_to_grow(at)
        {
            return self.queue.at(self.now + LATER, Event::Inject(index));
        }
        self.trace.say(self.now, || format!("[{index}] {fault:?}"));
        self.trace.note(self.now, &[8, index as u64]);
        match fault {
            Fault::Kill(who, down) => self.bring_down(who, "kill", down, End::Process),
            Fault::PowerLoss(who, style, down) => self.bring_down(who, "power loss", down, End::Power(style)),
            Fault::Blackout(style, down) => self.black_out(style, down),
            Fault::CrashDuring(who, operations, style, down) => self.on(who, |world, at| {
                world.servers[at].crashes = Some((style, down));
                world.servers[at].disk.crash_after(operations);
            }),
            Fault::Stop(who, down) => self.on(who, |world, at| world.stop(at, down)),
            Fault::Pause(who, time) => self.on(who, |world, at| world.pause(at, time)),
            Fault::SlowIteration(who, time) => self.on(who, |world, at| world.slow_iteration(at, time)),
            Fault::HangClientLoop(who, holds_tree, time) => {
                self.on(who, |world, at| world.hang_client_loop(at, holds_tree, time));
            }
            Fault::Reset(a, b) => self.between(a, b, "link reset", |world, a, b| world.reset(a, b)),
            Fault::CutOneWay(a, b, time) => {
                self.between(a, b, "one-way partition", |world, a, b| world.cut(a, b, time))
            }
            Fault::Cut(a, b, time) => self.between(a, b, "partition", |world, a, b| world.cut_both_ways(a, b, time)),
            Fault::Isolate(who, time) => self.on(who, |world, at| {
                world.seen.note("partition");
                world.cut_off(at, time, true, true);
            }),
            Fault::Mute(who, time) => self.on(who, |world, at| {
                world.seen.note("one-way partition");
                world.cut_off(at, time, true, false);
            }),
            Fault::Clog(a, b, longer, time) => self.between(a, b, "clog", |world, a, b| {
                world.net.lane(a, b).clog = (longer, world.now + time);
            }),
            Fault::SlowDisk(who, factor, time) => self.on(who, |world, at| {
                world.servers[at].slow = (factor, world.now + time);
            }),
            Fault::SlowSyncs(who, longer, time) => self.on(who, |world, at| {
                world.seen.note("slow fsyncs");
                world.servers[at].slow_syncs = (longer, world.now + time);
            }),
            Fault::HungDisk(who, time) => self.on(who, |world, at| {
                world.servers[at].hung_until = world.now + time;
            }),
            Fault::FailSync(who, skip) => self.fail(who, sim::Fault::Sync, skip),
            Fault::FailWrite(who, skip) => self.fail(who, sim::Fault::Write, skip),
            Fault::FailSyncDir(who, skip) => self.fail(who, sim::Fault::SyncDir, skip),
            Fault::FailRead(who, skip) => self.on(who, |world, at| {
                world.seen.note("read error at startup");
                world.restart(at, End::Process, MS);
                let server = &mut world.servers[at];
                server.disk_faults = true;
                server.disk.inject(sim::Fault::Read, skip);
            }),
            Fault::FullDisk(who, room, time) => self.on(who, |world, at| {
                world.seen.note("full disk");
                let disk = &world.servers[at].disk;
                // Some file systems never write in place.
                disk.copy_on_write(room >> 10 & 1 != 0);
                disk.set_capacity(disk.used() + room);
                world.queue.at(world.now + time, Event::Room(at));
            }),
            Fault::Rot(who, choice) => self.on(who, |world, at| world.rot(at, choice)),
            Fault::LoseLogEnd(who) => self.on(who, |world, at| {
                if world.may_forget(at) && world.seen.times("leader established") > 0 {
                    world.restart(at, End::Process, MS);
                    world.lose_log_end(at);
                }
            }),
            Fault::LoseLogEnds(who) => self.on(who, World::lose_log_ends_but),
            Fault::RotEpochs(who, choice) => self.on(who, |world, at| world.rot_epochs(at, choice)),
            Fault::Reconfigure(at) => self.reconfigure(at),
            Fault::RunAlone(who, time) => self.on(who, |world, at| world.run_alone(at, time)),
            Fault::ReplaceDisk(who, down) => self.on(who, |world, at| {
                if world.may_forget(at) || world.is_spared_by_founder(at) {
                    world.restart(at, End::Process, down);
                    world.replace_disk(at);
                }
            }),
            Fault::MeetDeposed(forgets, time) => self.meet_deposed(forgets, time),
            Fault::SetWallClock(who, ms) => self.on(who, |world, at| world.servers[at].clock.wall_offset = ms),
            Fault::MoveClient(n) => {
                let name = n % self.clients.len();
                self.with_client(name, |client, world| client.move_away(world));
            }
            Fault::SilenceClient(n, time) => {
                let name = n % self.clients.len();
                self.with_client(name, |client, world| client.silent_until = world.now + time);
            }
            Fault::MoveLeadership(n, who) => self.on(who, |world, at| {
                let name = n % world.clients.len();
                world.with_client(name, |client, world| client.ask_to_lead(world, at));
            }),
        }
    }

    /// Does something to a server that runs.
    fn on(&mut self, who: Who, what: impl FnOnce(&mut World, usize)) {
        if let Some(at) = self.whom(who).filter(|at| self.is_running(*at)) {
            what(self, at);
        }
    }

    fn between(&mut self, a: Who, b: Who, name: &'static str, what: impl FnOnce(&mut World, usize, usize)) {
        if let (Some(a), Some(b)) = (self.whom(a), self.whom(b))
            && a != b
        {
            self.seen.note(name);
            what(self, a, b);
        }
    }

    fn bring_down(&mut self, who: Who, name: &'static str, down: Time, end: End) {
        self.on(who, |world, at| {
            world.seen.note(name);
            world.restart(at, end, down);
        });
    }

    fn stop(&mut self, at: usize, down: Time) {
        self.seen.note("graceful shutdown");
        let life = self.servers[at].life;
        let Some(process) = self.servers[at].process(life) else { return };
        process.state.stopping = true;
        process.replica_loop_mut().io.inputs.push(Input::StepDown);
        self.wake(at);
        self.queue.at(self.now + STOP, Event::Stopped(at, life));
        self.queue.at(self.now + STOP + down, Event::Start(at));
    }

    pub(super) fn stopped(&mut self, at: usize, life: u32) {
        if self.servers[at].process(life).is_some() {
            // The start that was scheduled with the stop may have come while it still ran.
            self.restart(at, End::Process, MS);
        }
    }

    fn cut_both_ways(&mut self, a: usize, b: usize, time: Time) {
        self.cut(a, b, time);
        self.cut(b, a, time);
    }

    /// Cuts a server off from all others: what it says, what it hears, or both.
    pub(super) fn cut_off(&mut self, at: usize, time: Time, says: bool, hears: bool) {
        for other in 0..self.servers.len() {
            if says {
                self.cut(at, other, time);
            }
            if hears {
                self.cut(other, at, time);
            }
        }
    }

    fn fail(&mut self, who: Who, fault: sim::Fault, skip: u64) {
        self.on(who, |world, at| {
            world.servers[at].disk_faults = true;
            world.servers[at].disk.inject(fault, skip);
        });
    }

    /// A bit changes, and the server is started again, so that it is read.
    fn rot(&mut self, at: usize, choice: u64) {
        // Before an ensemble is founded, no peer can bring up a server again that has lost data.
        let founded = self.seen.times("leader established") > 0;
        if !self.may_forget(at) || !founded {
            return;
        }
        self.restart(at, End::Process, MS);
        let disk = &self.servers[at].disk;
        let names: Vec<String> = disk.names().into_iter().filter(|name| !name.contains("damaged")).collect();
        let Some(name) = names.get((choice % names.len().max(1) as u64) as usize) else { return };
        let len = disk.content(name).map_or(0, |content| content.len() as u64);
        if len == 0 {
            return;
        }
        let (offset, bit) = ((choice >> 8) % len, (choice >> 5) as u8 & 7);
        if !self.flip_bit(at, name, offset, bit) {
            return;
        }
        self.seen.note("bit rot");
        self.trace.say(self.now, || format!("server {at}: bit rot in {name} at {offset}"));
        self.servers[at].sound = false;
    }

    /// Returns true for a new voter, and for the others when all of them have everything: then those that have the new
    /// list need none of the new voters' data. If one of them was lost meanwhile, a majority of the new list must have
    /// everything.
    fn is_ready_to_grow(&self, at: usize) -> bool {
        let old = self.plan.grows_from.unwrap_or(0);
        // One that lost power while the ensemble was founded has lost nothing, and has no vote yet.
        let may_vote = |server: &Server| {
            let stored = Server::stored_epochs(&server.disk.copy());
            server.has_everything() && stored.is_some_and(|epochs| epochs.is_member())
        };
        at >= old || self.servers[..old].iter().all(may_vote) || self.has_lost_a_voter_while_growing()
    }

    /// Returns true if servers with the old list have no leader without the new voters, whom they do not know: the
    /// operator gives them the new list.
    pub(super) fn has_lost_a_voter_while_growing(&self) -> bool {
        let (old, all) = (self.plan.grows_from.unwrap_or(0), self.plan.limits.voters);
        let is_lost = |server: &Server| server.voters == all && !server.has_everything();
        self.servers[..old].iter().any(is_lost)
            && self.servers[..all].iter().filter(|server| server.has_everything()).count() > all / 2
    }

    /// Gives the list of all voters to the servers that do not have it yet. Returns false if there are none.
    pub(super) fn finish_growth(&mut self) -> bool {
        let voters = self.plan.limits.voters;
        let is_unfinished = self.servers.iter().any(|server| server.voters < voters);
        (0..self.servers.len()).for_each(|at| self.reconfigure(at));
        is_unfinished
    }

    /// Gives the server the list of all voters, and starts it again.
    fn reconfigure(&mut self, at: usize) {
        let voters = self.plan.limits.voters;
        if self.servers[at].voters < voters {
            self.seen.note("voters added");
            self.servers[at].voters = voters;
            self.restart(at, End::Process, 10 * MS);
        }
    }

    /// An operator starts the server with a configuration that lists no other one. The server is then an ensemble of
    /// its own.
    fn run_alone(&mut self, at: usize, time: Time) {
        // Until it is taken up again it would show clients the transactions that it has written alone.
        let shows_it = self.plan.limits.read_only_after.is_some();
        if shows_it || !self.may_forget(at) || !self.servers[at].joined {
            return;
        }
        self.seen.note("server that ran standalone");
        self.restart(at, End::Process, MS);
        let server = &mut self.servers[at];
        (server.runs_alone, server.strayed, server.sound) = (true, true, false);
        server.alone_since = self.now;
        self.queue.at(self.now + time, Event::Rejoin(at));
    }

    /// Returns true if a standalone server does not lead yet, although no other fault can keep it from that.
    fn is_starting_alone(&self, at: usize) -> bool {
        let role = self.servers[at].process.as_ref().map(|process| process.state.role);
        self.servers[at].runs_alone
            && !matches!(role, Some(RoleChange::Leading { .. }))
            && self.plan.faults.iter().all(|planned| matches!(planned.fault, Fault::RunAlone(..)))
    }

    pub(super) fn rejoin(&mut self, at: usize) {
        if self.servers[at].runs_alone {
            if self.is_starting_alone(at) {
                let limit = self.servers[at].alone_since + STARTS_WITHIN + self.delays();
                assert!(self.now < limit, "server {at} runs standalone, and serves no clients");
                return self.queue.at(self.now + MS, Event::Rejoin(at));
            }
            self.restart(at, End::Process, MS);
            self.servers[at].runs_alone = false;
            self.queue.at(self.now + ADVICE, Event::Advice(at));
        }
    }

    /// Follows the advice of a server that has strayed, as an operator would.
    pub(super) fn follow_advice(&mut self, at: usize) {
        if !self.servers[at].strayed {
            return;
        }
        self.queue.at(self.now + ADVICE, Event::Advice(at));
        let Some(process) = &self.servers[at].process else { return };
        let advice = process.replica().why_no_leader();
        if advice.contains("move this server's files") {
            self.restart(at, End::Process, MS);
            self.replace_disk(at);
        }
    }

    /// Returns true if the founder has everything that `at` may have acknowledged, since nothing was committed without
    /// it: of three voters one was never started.
    fn is_spared_by_founder(&self, at: usize) -> bool {
        let founding = self.plan.founding.filter(|founding| founding.absent.is_some() && self.plan.limits.voters == 3);
        !self.fault_free
            && founding.is_some_and(|founding| at != founding.founder && self.servers[founding.founder].sound)
    }

    /// Removes the server's newest log file that has transactions, and those behind it: as in a copy of the log that is
    /// older than the data, or after a job that removes files.
    fn lose_log_end(&mut self, at: usize) {
        let disk = &self.servers[at].disk;
        let known = disk.content(SEGMENTS).unwrap_or_default();
        let known = String::from_utf8_lossy(&known);
        let known: Vec<&str> =
            known.lines().filter_map(|line| line.split(' ').next()).filter(|name| !name.is_empty()).collect();
        let names = disk.names();
        // Without an older one it is a log that is lost as a whole.
        if let [.., before, newest] = known[..]
            && names.iter().any(|name| name == before)
        {
            names
                .iter()
                .filter(|name| segment_sequence(name).is_some() && name.as_str() >= newest)
                .for_each(|name| disk.lose_file(name));
            self.servers[at].sound = false;
            self.seen.note("end of a log lost");
        }
    }

    /// All servers are started on copies, of which only this one's has everything.
    fn lose_log_ends_but(&mut self, whole: usize) {
        let everybody = 0..self.servers.len();
        if everybody.clone().any(|at| !self.is_running(at) || !self.servers[at].has_everything()) {
            return;
        }
        everybody.clone().for_each(|at| self.end(at, End::Process));
        everybody.clone().filter(|at| *at != whole).for_each(|at| self.lose_log_end(at));
        everybody.for_each(|at| self.queue.at(self.now + MS, Event::Start(at)));
    }

    /// A bit of the epoch record changes, and the server is started again.
    fn rot_epochs(&mut self, at: usize, choice: u64) {
        if !self.may_forget(at) || self.seen.times("leader established") == 0 {
            return;
        }
        self.restart(at, End::Process, MS);
        let server = &mut self.servers[at];
        let len = server.disk.content(EPOCHS).map_or(0, |content| content.len() as u64);
        if len > 0 {
            server.disk.flip(EPOCHS, (choice >> 8) % len, choice as u8 & 7);
            server.sound = false;
            self.seen.note("epoch record corrupted");
        }
    }

    fn meet_deposed(&mut self, forgets: Forgets, time: Time) {
        let (Some(leader), Some(deposed)) = (self.leader(), self.whom(Who::Deposed)) else { return };
        let follows = |at: &usize| matches!(self.role(*at), RoleChange::Following { .. }) && self.may_forget(*at);
        let Some(at) = (0..self.plan.limits.voters).find(follows) else { return };
        self.seen.note("deposed leader encountered");
        match forgets {
            Forgets::Epochs => {
                self.rot_epochs(at, 0);
                let disk = &mut self.servers[at].disk;
                if disk.content(COPY).is_some_and(|content| !content.is_empty()) {
                    disk.flip(COPY, 0, 0);
                }
            }
            Forgets::All => {
                self.restart(at, End::Process, MS);
                self.replace_disk(at);
            }
        }
        self.cut_both_ways(leader, at, time);
        for (from, to) in [(deposed, at), (at, deposed)] {
            self.net.lane(from, to).cut_until = 0;
            self.queue.at(self.now, Event::Healed(from, to));
        }
    }
}

// The end of all faults: everything is healed, or left as it is to stay for good.

impl World {
    /// Heals all faults, and starts the servers that are down. Pauses run out by themselves.
    pub(super) fn mend(&mut self) {
        self.fault_free = true;
        for at in 0..self.servers.len() {
            self.rejoin(at);
            let now = self.now;
            let server = &mut self.servers[at];
            server.slow = (1, 0);
            server.slow_syncs = (0, 0);
            server.disk.set_capacity(u64::MAX);
            if server.process.is_some() && !server.disk.has_crashed() {
                server.disk.heal();
                server.crashes = None;
            }
            for other in 0..self.servers.len() {
                let lane = self.net.lane(at, other);
                lane.cut_until = 0;
                lane.clog = (0, 0);
                self.queue.at(now, Event::Healed(at, other));
            }
            self.queue.at(now + self.rng.below(10 * MS), Event::Start(at));
        }
        self.trace.say(self.now, || "all faults are healed".to_owned());
    }

    pub(super) fn go_wrong_for_good(&mut self) {
        if let Some(after) = self.plan.late_blackout {
            self.queue.at(self.now + after, Event::LateBlackout);
        }
        for permanent in self.plan.permanent.clone() {
            self.trace.say(self.now, || format!("permanent: {permanent:?}"));
            match permanent {
                Permanent::Down(at) => self.end(at, End::Process),
                Permanent::Paused(at) => self.servers[at].stop_until(Time::MAX),
                Permanent::Mute(at) => self.cut_off(at, Time::MAX, true, false),
                Permanent::Deaf(at) => self.cut_off(at, Time::MAX, false, true),
                Permanent::Cut(a, b) => self.cut_both_ways(a, b, Time::MAX),
                Permanent::OneWay(a, b) => self.cut(a, b, Time::MAX),
                Permanent::SlowSyncs(at, longer) => self.servers[at].slow_syncs = (longer, Time::MAX),
                Permanent::HungDisk(at) => self.servers[at].hung_until = Time::MAX,
                Permanent::FullDisk(at) => {
                    self.seen.note("full disk");
                    self.servers[at].disk.fill_permanently();
                }
            }
        }
    }

    pub(super) fn black_out(&mut self, style: CrashStyle, down: Time) {
        self.seen.note("blackout");
        for at in 0..self.servers.len() {
            self.bring_down(Who::Server(at), "power loss", down, End::Power(style));
        }
    }

    pub(super) fn is_down_for_good(&self, at: usize) -> bool {
        self.fault_free && self.went_wrong && self.plan.permanent.contains(&Permanent::Down(at))
    }

    /// Returns true if no permanent fault affects this server itself. (Its links may be cut.)
    pub(super) fn is_well(&self, at: usize) -> bool {
        let is_of_link = |permanent: &Permanent| matches!(permanent, Permanent::Cut(..) | Permanent::OneWay(..));
        !self.went_wrong
            || self.plan.permanent.iter().all(|permanent| is_of_link(permanent) || permanent.server() != at)
    }
}
