//! Changes the members of an ensemble, and its leader, while it works: clients write all the time, hold ephemeral nodes, and must
//! not notice more than a reconnection. If only the leader changes, they must not notice even that.
//!
//! `RINGKEEPER_MEMBER_ROUNDS` sets how many rounds follow in which the leader is killed at a random moment of each change.

use crate::support::client::{Client, Fault, Reconfig};
use crate::support::ensemble::{Ensemble, HOLD, Plan};
use crate::support::four_letter::mode;
use crate::support::load::{self, Load};
use crate::support::program::transfer_leadership;
use crate::support::server::{SUPER, Settings};
use crate::support::wire::ConnectRequest;
use crate::support::writers::Writers;
use crate::support::{Rng, TIMEOUT, env_number, seed, wait_for, wait_until};
use serde_json::json;
use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

const CLIENTS: usize = 64;

/// Settings of servers whose members can change.
const CHANGEABLE: Settings<'static> = &[("reconfigEnabled", "true"), SUPER];

/// NewConfigNoQuorum: not enough of the new members follow the leader yet.
const NO_QUORUM: i32 = -13;

/// An ensemble with its writers. Servers join in free places and leave them again, so ids come back with other addresses and
/// empty directories.
struct Trial {
    ensemble: Ensemble,
    writers: Writers,
    settings: Vec<(&'static str, &'static str)>,
    /// Chooses the moments at which leaders are killed; `None` if they live.
    kills: Option<Rng>,
    /// Time that the last change took.
    change_time: Duration,
    /// Longest time that a client waited for a response, for each change.
    pauses: Vec<Duration>,
}

impl Trial {
    fn start() -> Trial {
        let settings = [HOLD, CHANGEABLE].concat();
        let ensemble = Ensemble::of(&Plan { settings: &settings, client_ports: true, ..Plan::default() });
        let writers = Writers::start(&ensemble.addrs(), CLIENTS);
        Trial { ensemble, writers, settings, kills: None, change_time: Duration::ZERO, pauses: Vec::new() }
    }

    fn members(&self) -> Vec<usize> {
        (0..self.ensemble.len()).filter(|at| self.ensemble[*at].is_running()).collect()
    }

    /// Starts servers in free places, makes them members instead of the `leaving` ones, and ends those.
    fn change(&mut self, joining: usize, leaving: &[usize]) {
        self.writers.progress();
        self.writers.take_longest_pause();
        let plan = Plan { settings: &self.settings, client_ports: true, ..Plan::default() };
        let joining: Vec<usize> = (0..joining).map(|_| self.ensemble.launch_another(&plan)).collect();
        let lines: Vec<String> = joining.iter().map(|at| self.ensemble.line(*at)).collect();
        let ids: Vec<String> = leaving.iter().map(|at| (at + 1).to_string()).collect();
        let addrs: Vec<SocketAddr> = self.members().iter().map(|at| self.ensemble[*at].addr()).collect();

        let started = Instant::now();
        let new: Vec<SocketAddr> = joining.iter().map(|at| self.ensemble[*at].addr()).collect();
        let operator = thread::spawn(move || {
            // A majority of the new members would be enough for the change. But if some of it dies then, servers without data are
            // in the majority, and nothing continues until it is back.
            wait_until("the new servers follow", || {
                addrs.iter().find_map(|addr| invite(*addr, &lines.join(",")));
                new.iter().all(|addr| mode(*addr).is_some())
            });
            change_members(&addrs, &lines.join(","), &ids.join(","));
        });
        let killed = self.kills.as_mut().map(|rng| {
            thread::sleep(self.change_time.mul_f64(rng.below(1000) as f64 / 1000.0));
            let leader = self.ensemble.leader();
            self.ensemble[leader].kill();
            println!("{joining:?} join, {leaving:?} leave, {leader} is killed after {:.0?}", started.elapsed());
            leader
        });
        operator.join().expect("the members are changed");
        self.change_time = started.elapsed();

        // From here on the new members need no others.
        leaving.iter().for_each(|at| self.ensemble[*at].kill());
        if let Some(killed) = killed.filter(|at| !leaving.contains(at)) {
            self.ensemble[killed].launch();
        }
        self.writers.use_servers(self.members().iter().map(|at| self.ensemble[*at].addr()).collect());
        self.writers.progress();
        self.members().iter().for_each(|at| self.ensemble[*at].wait_until_serving());
        self.pauses.push(self.writers.take_longest_pause());
    }

    /// Replaces three servers one by one, then makes them five and three again.
    fn round(&mut self) {
        for at in self.members() {
            self.change(1, &[at]);
        }
        self.change(2, &[]);
        let leader = self.ensemble.leader();
        let other = self.members().into_iter().find(|at| *at != leader).unwrap();
        self.change(0, &[leader, other]);
    }

    fn report(&mut self, what: &str) {
        self.pauses.sort();
        let (median, longest) = (self.pauses[self.pauses.len() / 2], self.pauses.last().unwrap());
        println!("{what}: {} changes, longest pause of a client {longest:.0?}, median {median:.0?}", self.pauses.len());
        self.pauses.clear();
    }
}

/// Asks one server after the other for a change of the members, until one confirms it.
fn change_members(addrs: &[SocketAddr], joining: &str, leaving: &str) {
    let mut servers = addrs.iter().cycle();
    wait_for("the members are changed", || {
        let request = ConnectRequest::default();
        let mut client = Client::try_connect(*servers.next().unwrap(), &request, TIMEOUT).ok()?;
        client.auth("digest", b"super:admin").ok()?;
        loop {
            match client.reconfig(&Reconfig { joining: Some(joining), leaving: Some(leaving), ..Reconfig::default() }) {
                Ok(_) => return Some(()),
                Err(Fault::Code(NO_QUORUM)) => thread::sleep(Duration::from_millis(10)),
                Err(Fault::Closed) => return None,
                Err(fault) => panic!("joining {joining:?}, leaving {leaving:?}: {fault:?}"),
            }
        }
    });
}

/// Lets the servers with these entries catch up, if the server at this address has a leader.
pub(super) fn invite(addr: SocketAddr, entries: &str) -> Option<()> {
    let mut client = Client::try_connect(addr, &ConnectRequest::default(), TIMEOUT).ok()?;
    client.auth("digest", b"super:admin").ok()?;
    client.invite(entries).ok()
}

#[test]
fn writes_continue_while_all_servers_are_replaced() {
    let mut trial = Trial::start();
    trial.round();
    trial.report("the members change");
    let rounds = env_number("RINGKEEPER_MEMBER_ROUNDS", 0);
    if rounds > 0 {
        let seed = seed(1);
        println!("seed {seed}");
        trial.kills = Some(Rng::new(seed));
        (0..rounds).for_each(|_| trial.round());
        trial.report("the members change, and the leader is killed");
    }
    let Trial { ensemble, writers, .. } = trial;
    let written = writers.stop();
    println!("{} acknowledged writes", written.count());
    ensemble.wait_until_equal();
    ensemble.iter().filter(|server| server.is_running()).for_each(|server| written.check(server.addr()));
}

#[test]
fn repeated_leadership_transfers_cause_no_client_errors() {
    let ensemble = Ensemble::of(&Plan { settings: &[SUPER], client_ports: true, ..Plan::default() });
    let load = Load::start(&ensemble.addrs(), 16, "moves");
    // One more client at each server measures the pauses.
    let writers = Writers::start(&ensemble.addrs(), ensemble.len());
    let mut pauses: Vec<Duration> = (0..10)
        .map(|n| {
            let from = ensemble.leader();
            let to = (from + 1) % ensemble.len();
            load.progress(100);
            writers.progress();
            writers.take_longest_pause();
            // Each server takes the request, whether it leads, is to lead, or neither.
            let through = ensemble[n % ensemble.len()].addr().to_string();
            let done = transfer_leadership(&through, &(to + 1).to_string());
            assert_eq!(done["undo"], json!([["lead", (from + 1).to_string()]]), "{done}");
            assert_eq!(ensemble.leader(), to);
            load.progress(100);
            writers.progress();
            writers.take_longest_pause()
        })
        .collect();
    pauses.sort();
    println!("the leadership moves: median pause {:.0?}, longest {:.0?}", pauses[5], pauses[9]);
    writers.stop();
    load::check(&ensemble, [load]);
}
