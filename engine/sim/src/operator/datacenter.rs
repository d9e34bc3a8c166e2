//! All machines, the checks on what they serve, and time, which passes in equal steps.

use super::client::{Operation, path_of};
use super::deployment::Deployment;
use super::machine::{Machine, Process};
use super::plan::Plan;
use crate::check::check_invariants;
use crate::trace::{MS, SECOND, Seen, Time, Trace};
use ringkeeper_core::ids::{ServerId, Zxid};
use ringkeeper_core::replica::Input;
use ringkeeper_core::zab::RoleChange;
use ringkeeper_txnlog::sim::{CrashStyle, Rng};
use std::collections::BTreeMap;

pub(super) const STEP: Time = 2 * MS;
/// Steps between two ticks of a process. It dials at each tick, and may write.
const TICK_STEPS: u64 = 10;
/// Longest time for anything that an operator waits for. It is much longer than usual, so that chance does not exceed it.
pub(super) const TIMEOUT: Time = 20 * SECOND;
/// Number of the newest acknowledged writes that each acknowledgement checks.
const RECENT: usize = 8;
/// Time within which one of two servers with different digests stops serving, as the manual states it.
const DETECTION: Time = 2 * SECOND;

pub(super) struct Datacenter {
    pub(super) plan: Plan,
    pub(super) rng: Rng,
    pub(super) now: Time,
    pub(super) seen: Seen,
    trace: Trace,
    pub(super) machines: Vec<Machine>,
    pub(super) deployments: Vec<Deployment>,
    /// The deployment that the operator works on.
    pub(super) production: usize,
    /// For each write that was sent, the deployment of its client.
    pub(super) writers: Vec<usize>,
    /// The transaction of each acknowledged write.
    pub(super) zxids: BTreeMap<usize, Zxid>,
    pub(super) write_bytes: usize,
    /// Time until which processes crash and links break.
    pub(super) faults_until: Time,
    /// True during an accident that gives servers different data.
    pub(super) may_diverge: bool,
    /// The operator's request, until a client of the production deployment has sent it.
    request: Option<Operation>,
    /// Error code of the operator's last request.
    answer: Option<i32>,
}

impl Datacenter {
    pub(super) fn new(plan: Plan, printed: bool) -> Datacenter {
        let trace = Trace { printed, ..Trace::default() };
        trace.say(0, || format!("{plan:?}"));
        Datacenter {
            rng: Rng::new(plan.seed),
            plan,
            now: 0,
            seen: Seen::default(),
            trace,
            machines: Vec::new(),
            deployments: Vec::new(),
            production: 0,
            writers: Vec::new(),
            zxids: BTreeMap::new(),
            write_bytes: 4,
            faults_until: 0,
            may_diverge: false,
            request: None,
            answer: None,
        }
    }

    pub(super) fn say(&self, text: impl FnOnce() -> String) {
        self.trace.say(self.now, text);
    }

    pub(super) fn process(&self, at: usize) -> Option<&Process> {
        self.machines[at].process.as_ref()
    }

    pub(super) fn is_serving(&self, at: usize) -> bool {
        self.process(at).is_some_and(Process::is_serving)
    }

    pub(super) fn run_for(&mut self, time: Time) {
        self.happens_within(time, |_| false);
    }

    pub(super) fn happens_within(&mut self, time: Time, condition: impl Fn(&Datacenter) -> bool) -> bool {
        let until = self.now + time;
        while !condition(self) {
            if self.now >= until {
                return false;
            }
            self.step();
        }
        true
    }

    pub(super) fn wait_until(&mut self, what: &str, condition: impl Fn(&Datacenter) -> bool) {
        let has_happened = self.happens_within(TIMEOUT, condition);
        assert!(has_happened, "timeout while waiting until {what}:\n{}", self.describe());
    }

    /// Sends an operator's request, and returns the error code; `None` if the connection was lost.
    pub(super) fn request(&mut self, operation: Operation) -> Option<i32> {
        self.say(|| format!("the operator requests {operation:?}"));
        (self.request, self.answer) = (Some(operation), None);
        self.wait_until("a client can send the request", |all| all.request.is_none());
        self.happens_within(SECOND, |all| all.answer.is_some());
        self.answer
    }

    /// Repeats an operator's request until it succeeds.
    pub(super) fn insist(&mut self, operation: &Operation) {
        let until = self.now + TIMEOUT;
        while self.request(operation.clone()) != Some(0) {
            assert!(self.now < until, "{operation:?} keeps failing with {:?}:\n{}", self.answer, self.describe());
            self.run_for(40 * MS);
        }
    }

    /// Waits until every member of a deployment has acknowledged a new write, and checks all their znodes.
    pub(super) fn settle(&mut self, deployment: usize) {
        self.run_for(self.faults_until.saturating_sub(self.now));
        let (since, machines) = (self.now, self.deployments[deployment].machines());
        let earlier = self.deployments[deployment].acknowledged.clone();
        let has_members = |all: &Datacenter, at: usize| {
            let wanted = &all.deployments[deployment];
            let current = all.process(at).and_then(|process| process.replica().membership());
            // Nobody can tell a single server its address.
            current.map_or(!wanted.reconfig, |current| machines.len() == 1 || *current.members == wanted.members(None))
        };
        let is_settled = |all: &Datacenter| {
            machines.iter().all(|at| all.machines[*at].wrote > since && has_members(all, *at) && all.is_serving(*at))
        };
        self.wait_or_correct(deployment, "every member writes, and has the intended members", is_settled);
        let wanted = &self.deployments[deployment];
        let is_foreign = |write: &usize| self.writers[*write] != deployment;
        for (at, process) in machines.iter().filter_map(|at| Some((at, self.process(*at)?))) {
            let lost = Deployment::missing(&earlier, process.tree());
            assert_eq!(lost, None, "machine {at} lacks an acknowledged write");
            let mut foreign = (wanted.first_write..self.writers.len()).filter(is_foreign);
            let foreign = foreign.find(|write| process.tree().get(&path_of(*write)).is_some());
            assert_eq!(foreign, None, "machine {at} has a write of another ensemble");
        }
    }

    /// Ends a process. The machine stays off until [`Datacenter::switch_on`].
    pub(super) fn switch_off(&mut self, at: usize) {
        if self.kill(at) && !self.rng.percent(50) {
            self.machines[at].disk.power_loss(self.rng.pick(&CrashStyle::ALL));
        }
    }

    /// Like [`Datacenter::switch_off`], but never with a power failure. Returns false if no process was running.
    pub(super) fn kill(&mut self, at: usize) -> bool {
        self.machines[at].starts = None;
        let peers: Vec<ServerId> =
            self.process(at).iter().flat_map(|process| process.state.links.keys()).copied().collect();
        peers.into_iter().for_each(|peer| self.unlink(at, peer));
        let was_running = self.machines[at].process.take().is_some();
        if was_running {
            self.say(|| format!("machine {at} is off"));
            self.machines[at].disk.restart();
        }
        was_running
    }

    pub(super) fn switch_on(&mut self, at: usize) {
        self.machines[at].starts = Some(self.now + self.rng.below(60) * MS);
    }

    fn step(&mut self) {
        self.now += STEP;
        if self.now < self.faults_until && self.rng.below(80) == 0 {
            self.inject_fault();
        }
        for at in 0..self.machines.len() {
            let machine = &mut self.machines[at];
            if machine.process.is_none() && machine.starts.is_some_and(|starts| starts <= self.now) {
                machine.start(&self.plan, self.now, &mut self.rng);
                let Machine { id, files, refusal, .. } = &self.machines[at];
                let entries = || files.entries.as_ref().map(|entries| entries.text(Zxid::ZERO).replace('\n', " "));
                self.say(|| format!("machine {at} starts as server {} with {:?}: {refusal:?}", id.0, entries()));
            }
            if self.machines[at].process.is_some() {
                self.run_process(at);
            }
        }
    }

    fn inject_fault(&mut self) {
        let running: Vec<usize> = (0..self.machines.len()).filter(|at| self.process(*at).is_some()).collect();
        if running.is_empty() {
            return;
        }
        let at = self.rng.pick(&running);
        match self.process(at).and_then(|process| process.state.links.keys().next().copied()) {
            Some(peer) if self.rng.percent(30) => self.unlink(at, peer),
            _ => {
                self.seen.note("crash during an action");
                self.switch_off(at);
                self.switch_on(at);
            }
        }
    }

    fn run_process(&mut self, at: usize) {
        let now = self.now;
        if (now / STEP + at as u64).is_multiple_of(TICK_STEPS) {
            self.machines[at].write_files(&self.plan);
            self.dial(at);
            self.exchange_trust(at);
            self.tick(at);
        }
        let machine = &mut self.machines[at];
        let Some(process) = &mut machine.process else { return };
        if !machine.disk_hangs {
            process.use_disk(&mut self.rng);
        }
        let mut arrived = Vec::new();
        for (peer, link) in &mut process.state.links {
            while let Some((_, message)) = link.incoming.pop_front_if(|(arrives, _)| *arrives <= now) {
                arrived.push(Input::Message(*peer, message));
            }
        }
        arrived.into_iter().for_each(|input| process.bring(input));
        if !process.state.is_due {
            return;
        }
        let before = process.replica().role();
        let mismatches = process.replica().measures().digest_mismatches;
        let answer = match process.iterate(now) {
            Ok(answer) => answer,
            Err(halted) => {
                assert!(self.may_diverge, "machine {at} halts: {}", halted.0);
                self.say(|| format!("machine {at} halts: {}", halted.0));
                return self.restart(at);
            }
        };
        let is_false_alarm = !self.may_diverge && process.replica().measures().digest_mismatches > mismatches;
        assert!(!is_false_alarm, "false alarm on machine {at}: {:?}", process.replica().explain_divergence());
        check_invariants(self.plan.defects, at, || process.replica().invariants());
        let (role, requests) = (process.replica().role(), process.cable.take());
        if role != before {
            let is_forbidden = self.deployments[self.machines[at].deployment].is_forbidden;
            assert!(
                !is_forbidden || role == RoleChange::Looking,
                "machine {at} is {role:?} although its ensemble must not serve"
            );
            self.say(|| format!("machine {at} is {role:?}"));
        }
        self.vouch(at);
        requests.into_iter().for_each(|(peer, request)| self.use_link(at, peer, request));
        self.compare_served_state(at);
        match answer {
            Some((Operation::Write { number, floor, .. }, 0)) => self.acknowledged(at, number, floor),
            Some((Operation::Write { .. }, _)) | None => {}
            Some((_, code)) => self.answer = Some(code),
        }
    }

    /// Checks that this server and another one of its ensemble do not serve different states for long.
    fn compare_served_state(&mut self, at: usize) {
        let Some(process) = self.process(at) else { return };
        let (zxid, digest, is_serving) = (process.tree().last_zxid(), process.tree().digest(), process.is_serving());
        let differs = |other: &usize| {
            self.machines[*other].deployment == self.machines[at].deployment
                && self
                    .process(*other)
                    .and_then(|other| other.state.served.get(&zxid))
                    .is_some_and(|theirs| *theirs != digest)
                && *other != at
                && self.is_serving(*other)
        };
        let known = process.state.differs_from.filter(|(other, _)| self.is_serving(*other));
        let differs_from =
            known.or_else(|| Some(((0..self.machines.len()).find(differs)?, self.now))).filter(|_| is_serving);
        if let Some((other, since)) = differs_from {
            assert!(self.now - since <= DETECTION, "machines {at} and {other} keep serving different data");
        }
        let state = &mut self.machines[at].process.as_mut().expect("it runs").state;
        state.differs_from = differs_from;
        state.served.extend(is_serving.then_some((zxid, digest)));
    }

    fn tick(&mut self, at: usize) {
        let machine = &mut self.machines[at];
        let Some(process) = &mut machine.process else { return };
        process.tick_and_connect(self.now);
        let deployment = &self.deployments[machine.deployment];
        if !process.state.client.is_idle() {
            return;
        }
        let is_member = machine.deployment == self.production && deployment.machines().contains(&at);
        if let Some(operation) = self.request.take_if(|_| is_member) {
            process.send(self.now, operation);
        } else if !deployment.is_paused && self.rng.percent(30) {
            let (number, floor) = (self.writers.len(), deployment.acknowledged.len());
            self.writers.push(machine.deployment);
            process.send(self.now, Operation::Write { number, floor, bytes: self.write_bytes });
        }
    }

    /// Checks that a server which acknowledges a write has those that were acknowledged before it was sent.
    fn acknowledged(&mut self, at: usize, write: usize, floor: usize) {
        let machine = &mut self.machines[at];
        let deployment = &mut self.deployments[machine.deployment];
        assert!(!deployment.is_forbidden, "machine {at} acknowledges a write although its ensemble must not serve");
        if write < deployment.first_safe_write {
            return;
        }
        let before = &deployment.acknowledged[floor.saturating_sub(RECENT)..floor];
        let lost = machine.process.as_ref().and_then(|process| Deployment::missing(before, process.tree()));
        assert_eq!(lost, None, "machine {at} acknowledges a write, and lacks an earlier one");
        deployment.acknowledged.push(write);
        let created =
            machine.process.as_ref().and_then(|process| Some(process.tree().get(&path_of(write))?.stat().czxid));
        self.zxids.insert(write, Zxid(created.expect("a server has the write that it acknowledges").cast_unsigned()));
        machine.wrote = self.now;
        self.seen.note("acknowledged writes");
    }

    fn describe(&self) -> String {
        let line = |(at, machine): (usize, &Machine)| {
            let state = machine.process.as_ref().map(|process| {
                let (role, last) = (process.replica().role(), process.tree().last_zxid());
                let links: Vec<usize> = process.state.links.values().map(|link| link.machine).collect();
                let why = if role == RoleChange::Looking { process.replica().why_no_leader() } else { String::new() };
                format!("{role:?} at {last}, links to {links:?} {why}")
            });
            let state = state.or_else(|| machine.refusal.clone())?;
            let members = machine.process.as_ref().and_then(|process| process.replica().members_to_link());
            let members = members.map(|members| members.text(Zxid::ZERO).replace('\n', " ")).unwrap_or_default();
            let (id, deployment) = (machine.id.0, machine.deployment);
            Some(format!("  machine {at}, server {id} of deployment {deployment}: {state} {members}\n"))
        };
        self.machines.iter().enumerate().filter_map(line).collect()
    }
}
