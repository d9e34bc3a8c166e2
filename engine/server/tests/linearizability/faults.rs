//! Faults of the servers under load, drawn from a seed: several faults may overlap.

use crate::support::Rng;
use crate::support::disk_and_clock::DiskAndClock;
use crate::support::ensemble::Ensemble;
use crate::support::network::Network;
use ringkeeper_client::four_letter::{Fields, send_command};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::thread;
use std::time::{Duration, Instant};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Kind {
    /// SIGKILL for one server; it is started again later.
    Kill,
    /// SIGKILL for all servers at once; one is started again after the others, who may have elected a leader by then.
    KillAll,
    /// SIGSTOP, and SIGCONT later.
    Pause,
    /// Packets from one server to another one are lost; those in the other direction arrive.
    OneWayPartition,
    /// One server neither reaches the others nor hears them.
    Isolate,
    /// Each sync of one server takes much longer.
    SlowDisk,
    /// Each sync of all servers but one takes much longer: those are a quorum.
    SlowDisks,
    /// The wall clock of one server jumps, and jumps back later.
    Clock,
}

impl Kind {
    const ALL: [Kind; 8] = [
        Kind::Kill,
        Kind::KillAll,
        Kind::Pause,
        Kind::OneWayPartition,
        Kind::Isolate,
        Kind::SlowDisk,
        Kind::SlowDisks,
        Kind::Clock,
    ];
}

/// A planned fault. Its server is chosen when it begins.
#[derive(Clone, Copy, Debug)]
struct Fault {
    at: Duration,
    lasts: Duration,
    kind: Kind,
    /// True if the fault hits the leader, if there is one.
    leader: bool,
    random: u64,
}

/// The faults of a history, in the order in which they begin.
#[derive(Debug)]
pub struct Plan {
    faults: Vec<Fault>,
    /// All faults have ended by then.
    length: Duration,
}

impl Plan {
    /// Draws faults of random kinds for any servers. If kinds are given, draws only those, for the leader.
    pub fn draw(rng: &mut Rng, given: &[Kind], length: Duration) -> Plan {
        let mut kinds = given.to_vec();
        while kinds.is_empty() {
            kinds = Kind::ALL.into_iter().filter(|_| rng.percent(60)).collect();
        }
        let ms = |ms: u64| Duration::from_millis(ms);
        let gap = rng.range(500..2_500);
        let (mut at, mut faults) = (ms(rng.range(200..1_500)), Vec::new());
        while at < length {
            let leader = !given.is_empty() || rng.percent(50);
            let lasts = ms(rng.range(100..5_000));
            faults.push(Fault { at, lasts, kind: *rng.pick(&kinds), leader, random: rng.next() });
            at += ms(gap / 2 + rng.below(gap));
        }
        Plan { faults, length }
    }

    /// Returns a plan of known faults for the leader: start and duration in milliseconds, and kind.
    pub fn of(rng: &mut Rng, known: &[(u64, u64, Kind)], length: Duration) -> Plan {
        let ms = Duration::from_millis;
        let fault = |&(at, lasts, kind)| Fault { at: ms(at), lasts: ms(lasts), kind, leader: true, random: rng.next() };
        Plan { faults: known.iter().map(fault).collect(), length }
    }

    pub fn slows_disks(&self) -> bool {
        self.faults.iter().any(|fault| matches!(fault.kind, Kind::SlowDisk | Kind::SlowDisks))
    }
}

/// A fault in progress.
struct Active {
    until: Instant,
    kind: Kind,
    server: usize,
    peer: usize,
}

/// An ensemble under test, with its faults.
pub struct FaultInjector<'a> {
    ensemble: &'a mut Ensemble,
    network: &'a Network,
    devices: &'a [DiskAndClock],
    began: Instant,
    active: Vec<Active>,
    lost: BTreeSet<(usize, usize)>,
    /// Log of the faults with their times.
    pub log: String,
    pub counts: BTreeMap<Kind, u64>,
    /// Number of times that a server has ended by itself; it was started again.
    pub crashes: u64,
}

impl<'a> FaultInjector<'a> {
    pub fn new(ensemble: &'a mut Ensemble, network: &'a Network, devices: &'a [DiskAndClock]) -> FaultInjector<'a> {
        let (active, lost, log, counts) = (Vec::new(), BTreeSet::new(), String::new(), BTreeMap::new());
        FaultInjector { ensemble, network, devices, began: Instant::now(), active, lost, log, counts, crashes: 0 }
    }

    /// Runs all faults of a plan, and undoes them.
    pub fn inject(&mut self, plan: &Plan) {
        let mut faults = plan.faults.iter().peekable();
        let end = self.began + plan.length;
        loop {
            let begins = faults.peek().map(|fault| self.began + fault.at);
            let ends = self.active.iter().map(|active| active.until).min();
            let Some(next) = begins.into_iter().chain(ends).min() else { return };
            thread::sleep(next.saturating_duration_since(Instant::now()));
            self.restart_crashed();
            if Some(next) == begins {
                let fault = faults.next().expect("it was looked at");
                // On busy cores a fault may come too late.
                if Instant::now() < end {
                    self.begin(*fault, end);
                }
            } else {
                let at = self.active.iter().position(|active| active.until == next).expect("it is the first to end");
                let active = self.active.swap_remove(at);
                self.end(&active);
            }
        }
    }

    fn restart_crashed(&mut self) {
        for at in 0..self.ensemble.len() {
            if self.ensemble[at].has_exited() {
                self.crashes += 1;
                self.note(&format!("server {} has ended by itself", at + 1));
                self.ensemble[at].wait_for_exit();
                self.ensemble[at].launch();
            }
        }
    }

    fn note(&mut self, what: &str) {
        let _ = writeln!(self.log, "{:7.3} s: {what}", self.began.elapsed().as_secs_f64());
    }

    fn leader(&self) -> Option<usize> {
        let paused = |at: usize| self.active.iter().any(|active| active.kind == Kind::Pause && active.server == at);
        // A server that does not respond soon is skipped: other faults are due.
        let role = |at: usize| send_command(self.ensemble[at].addr(), "srvr", Duration::from_millis(200));
        let leads = |at: &usize| {
            self.ensemble[*at].is_running()
                && !paused(*at)
                && role(*at).is_ok_and(|response| Fields::from_srvr(&response).mode() == Some("leader"))
        };
        (0..self.ensemble.len()).find(leads)
    }

    fn begin(&mut self, Fault { lasts, kind, leader, random, .. }: Fault, end: Instant) {
        let (mut rng, servers) = (Rng::new(random), self.ensemble.len());
        let drawn = rng.below(servers as u64) as usize;
        let server = if leader { self.leader().unwrap_or(drawn) } else { drawn };
        let peer = (server + 1 + rng.below(servers as u64 - 1) as usize) % servers;
        let until = (Instant::now() + lasts).min(end);
        let what = match kind {
            Kind::Kill | Kind::Pause if !self.ensemble[server].is_running() => return,
            Kind::Kill => {
                self.ensemble[server].kill();
                "is killed".to_owned()
            }
            Kind::KillAll => {
                self.ensemble.kill_all();
                for at in (0..servers).filter(|at| *at != server) {
                    let until = Instant::now() + lasts.mul_f64(rng.below(30) as f64 / 100.0);
                    self.active.push(Active { until, kind: Kind::Kill, server: at, peer });
                }
                "is killed, and so are all others".to_owned()
            }
            Kind::Pause => {
                self.ensemble[server].signal(libc::SIGSTOP);
                "stands still".to_owned()
            }
            Kind::OneWayPartition | Kind::Isolate => {
                for (from, to) in links(kind, server, peer, servers) {
                    if self.lost.insert((from, to)) {
                        self.network.lose_packets(from, to);
                    }
                }
                if kind == Kind::Isolate {
                    "is cut off".to_owned()
                } else {
                    format!("does not reach server {}", peer + 1)
                }
            }
            Kind::SlowDisk | Kind::SlowDisks => {
                let range = match kind {
                    Kind::SlowDisks => 500..1_000,
                    _ if rng.percent(50) => 10..100,
                    _ => 100..1_000,
                };
                let delay = Duration::from_millis(rng.range(range));
                self.delay_syncs(kind, server, delay);
                let who = if kind == Kind::SlowDisks { "is the only one that does not sync" } else { "syncs" };
                format!("{who} {} ms slower", delay.as_millis())
            }
            Kind::Clock => {
                let hours = rng.range(1..49) as i64 * if rng.percent(50) { 1 } else { -1 };
                self.devices[server].shift_clock(hours * 3600);
                format!("has its clock {hours} h ahead")
            }
        };
        *self.counts.entry(kind).or_default() += 1;
        self.note(&format!("server {} {what} for {} ms", server + 1, lasts.as_millis()));
        self.active.push(Active { until, kind, server, peer });
    }

    fn delay_syncs(&self, kind: Kind, server: usize, by: Duration) {
        let disks = self.devices.iter().enumerate().filter(|(at, _)| (kind == Kind::SlowDisk) == (*at == server));
        disks.for_each(|(_, devices)| devices.delay_syncs(by));
    }

    fn end(&mut self, &Active { kind, server, peer, .. }: &Active) {
        match kind {
            Kind::Kill | Kind::KillAll if self.ensemble[server].is_running() => {}
            Kind::Kill | Kind::KillAll => self.ensemble[server].launch(),
            Kind::Pause if self.ensemble[server].is_running() => self.ensemble[server].signal(libc::SIGCONT),
            Kind::Pause => {}
            Kind::OneWayPartition | Kind::Isolate => {
                for (from, to) in links(kind, server, peer, self.ensemble.len()) {
                    if self.lost.remove(&(from, to)) {
                        self.network.deliver_packets(from, to);
                    }
                }
            }
            Kind::SlowDisk | Kind::SlowDisks => self.delay_syncs(kind, server, Duration::ZERO),
            Kind::Clock => self.devices[server].shift_clock(0),
        }
        self.note(&format!("server {}: end of {kind:?}", server + 1));
    }
}

/// Returns the directions in which packets are lost.
fn links(kind: Kind, server: usize, peer: usize, servers: usize) -> Vec<(usize, usize)> {
    if kind == Kind::OneWayPartition {
        return vec![(server, peer)];
    }
    (0..servers).filter(|other| *other != server).flat_map(|other| [(server, other), (other, server)]).collect()
}
