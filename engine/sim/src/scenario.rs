//! Situations that chance meets too rarely, forced: a plan made by hand, run with many seeds so that what happens at
//! the same time differs.

use crate::plan::{Fault, Forgets, Founding, Limits, Mode, Permanent, Plan, Planned, Script, Who, depose};
use crate::trace::{MS, Seen, Time};
use crate::world::{Outcome, World};
use ringkeeper_core::defect::{Defect, Defects};
use ringkeeper_txnlog::bug::InjectedBug;
use ringkeeper_txnlog::sim::CrashStyle;
use std::cell::RefCell;
use std::panic::{self, AssertUnwindSafe};

pub struct Scenario {
    pub name: &'static str,
    /// Events that must have happened in the runs of all its seeds together.
    pub shows: &'static [&'static str],
    /// Events that must never have happened.
    pub spares: &'static [&'static str],
    make: fn(&mut Plan),
}

impl Scenario {
    pub fn run(&self, seeds: u64, trace: bool) -> Result<Seen, String> {
        let mut seen = Seen::default();
        for seed in 0..seeds {
            let plan = || scripted(seed, self.make);
            let ended = run(plan(), trace && seed == 0).map_err(|what| format!("variation {seed}: {what}"))?;
            if let Some(what) = self.spares.iter().find(|what| ended.seen.times(what) > 0) {
                if trace && seed > 0 {
                    run(plan(), true)?;
                }
                return Err(format!("variation {seed}: {what}"));
            }
            seen.merge(&ended.seen);
        }
        match self.shows.iter().find(|what| seen.times(what) == 0) {
            Some(what) => Err(format!("never happened in {seeds} variations: {what}")),
            None => Ok(seen),
        }
    }
}

/// Returns the quiet plan of a seed, with the changes of `make`.
fn scripted(seed: u64, make: fn(&mut Plan)) -> Plan {
    let mut plan = quiet(seed);
    make(&mut plan);
    plan
}

/// Three servers of usual sizes to which nothing happens.
pub fn quiet(seed: u64) -> Plan {
    let mut plan = Plan::of(seed, Mode::Safety);
    plan.limits = Limits {
        voters: 3,
        observers: 0,
        last_counter: u32::MAX,
        snap_count: 1_000,
        history_bytes: 8 << 20,
        silence: 120 * MS,
        read_only_after: None,
        far: None,
        sync_delay: 0,
        drift_ppm: 0,
        client_pause: 8 * MS,
        ..plan.limits
    };
    plan.faults.clear();
    plan.permanent.clear();
    plan.durabilities.clear();
    plan.late_blackout = None;
    plan.founding = None;
    plan.grows_from = None;
    plan.local_sessions = false;
    plan.clients = 4;
    plan.faults_end = 1_500 * MS;
    plan
}

pub fn at(plan: &mut Plan, ms: Time, fault: Fault) {
    plan.faults.push(Planned { at: ms * MS, fault });
}

/// Gives one of three servers, chosen by the seed, a permanent fault.
fn for_good(plan: &mut Plan, fault: fn(usize) -> Permanent) {
    plan.mode = Mode::Liveness;
    plan.permanent = vec![fault((plan.seed % 3) as usize)];
}

const SOON: Time = 40 * MS;

const fn force(name: &'static str, shows: &'static [&'static str], make: fn(&mut Plan)) -> Scenario {
    Scenario { name, shows, spares: &[], make }
}

pub const SCENARIOS: &[Scenario] = &[
    Scenario {
        name: "a leader dies again and again",
        shows: &["kill", "leader established", "session resumed"],
        spares: &["connection closed by a running server"],
        make: |plan| (0..12).for_each(|n| at(plan, 200 + n * 100, Fault::Kill(Who::Leader, SOON))),
    },
    force("all lose power again and again, in the middle of writes", &["blackout", "torn tail"], |plan| {
        plan.limits.disk_delay = MS;
        plan.limits.client_pause = 3 * MS;
        for n in 0..8 {
            at(plan, 200 + n * 150, Fault::Blackout(CrashStyle::ALL[n as usize % CrashStyle::ALL.len()], SOON));
        }
    }),
    force("subtrees are restored while the leader changes", &["subtree restored", "kill"], |plan| {
        (plan.restores_subtrees, plan.finalizes) = (true, true);
        (1..4).for_each(|n| at(plan, n * 350, Fault::Kill(Who::Leader, SOON)));
    }),
    force("a follower syncs by DIFF and all lose power", &["synchronised by DIFF", "blackout"], |plan| {
        for n in 0..4 {
            at(plan, 200 + n * 300, Fault::Kill(Who::Other(0), 20 * MS));
            at(plan, 222 + n * 300, Fault::Blackout(CrashStyle::None, SOON));
        }
    }),
    force(
        "an uncommitted tail is cut, and the power fails meanwhile",
        &["synchronised by TRUNC", "crash during a disk operation"],
        |plan| {
            plan.limits.disk_delay = 300_000;
            for n in 0..4 {
                // The leader writes transactions that no other server receives, and dies; when it is back it must
                // forget them.
                at(plan, 200 + n * 320, Fault::Mute(Who::Leader, 150 * MS));
                at(plan, 300 + n * 320, Fault::Kill(Who::Leader, 10 * MS));
                at(plan, 420 + n * 320, Fault::CrashDuring(Who::Other(0), 3 + n, CrashStyle::None, SOON));
                at(plan, 421 + n * 320, Fault::CrashDuring(Who::Other(1), 3 + n, CrashStyle::None, SOON));
            }
        },
    ),
    force("the power fails while writes overlap", &["power loss during overlapping writes", "torn tail"], |plan| {
        plan.limits.use_network_volumes(true);
        plan.limits.disk_delay = 20_000;
        plan.limits.fit();
        for n in 0..3 {
            let style = CrashStyle::ALL[(plan.seed + n) as usize % CrashStyle::ALL.len()];
            at(plan, 450 + n * 450, Fault::Blackout(style, SOON));
        }
    }),
    force("a state that is sent whole is interrupted", &["synchronised by SNAP", "kill"], |plan| {
        // Neither memory nor the log reaches back.
        plan.limits.history_bytes = 1 << 10;
        plan.limits.snap_count = 5;
        plan.limits.disk_delay = 300_000;
        for n in 0..5 {
            at(plan, 200 + n * 240, Fault::PowerLoss(Who::Other(0), CrashStyle::Half, 100 * MS));
            at(plan, 316 + n * 240, Fault::Kill(Who::Leader, SOON));
        }
    }),
    force(
        "a learner fails at each step of a snapshot transfer",
        &["synchronised by SNAP", "crash while a snapshot is loaded"],
        |plan| {
            plan.limits.history_bytes = 1 << 10;
            plan.limits.snap_count = 5;
            plan.limits.disk_delay = 300_000;
            for n in 0..8 {
                let returns = 300 + n * 200;
                at(plan, returns - 100, Fault::PowerLoss(Who::Other(0), CrashStyle::Half, 100 * MS));
                let fault = match n % 4 {
                    3 => Fault::Kill(Who::Leader, SOON),
                    _ => Fault::PowerLoss(Who::Other(0), CrashStyle::None, SOON),
                };
                at(plan, returns + 10 + (plan.seed + n * 7) % 50, fault);
            }
        },
    ),
    force("the leader is cut off with its clients", &["partition", "connection lost"], |plan| {
        (0..3).for_each(|n| at(plan, 200 + n * 400, Fault::Isolate(Who::Leader, 350 * MS)))
    }),
    force("the leader is not heard, for good", &["leader established"], |plan| for_good(plan, Permanent::Mute)),
    force("two servers do not see each other, for good", &["leader established"], |plan| {
        for_good(plan, |server| Permanent::Cut(server, (server + 1) % 3))
    }),
    force("five servers in a ring of majorities", &["leader established"], |plan| {
        plan.mode = Mode::Liveness;
        plan.limits.voters = 5;
        plan.permanent = vec![Permanent::Cut(0, 2), Permanent::Cut(1, 3)];
    }),
    force("the leader sleeps and wakes", &["pause", "leader established"], |plan| {
        (0..3).for_each(|n| at(plan, 200 + n * 420, Fault::Pause(Who::Leader, 400 * MS)))
    }),
    Scenario {
        name: "slow iterations below the limit cause no election",
        shows: &["slow iteration", "acknowledged writes"],
        spares: &["role changed after a slow iteration", "event loop hung"],
        make: |plan| {
            // These take longer than the timeouts for peers and for disks.
            (plan.limits.disk_delay, plan.limits.net_delay) = (20_000, 50_000);
            let time = plan.limits.hung_after() - 30 * MS;
            let servers = [(400, Who::Leader), (1_100, Who::Other(0)), (1_200, Who::Other(1)), (1_500, Who::Leader)];
            servers.into_iter().for_each(|(ms, who)| at(plan, ms, Fault::SlowIteration(who, time)));
            plan.faults_end = 2_200 * MS;
        },
    },
    Scenario {
        name: "a hung leader is replaced",
        shows: &["event loop hung", "stalled leader replaced"],
        spares: &["stalled leader kept"],
        make: |plan| at(plan, 400, Fault::SlowIteration(Who::Leader, plan.limits.hung_after() + 800 * MS)),
    },
    force("a leader that stalls again and again is replaced", &["role changed after a slow iteration"], |plan| {
        // Each stall alone is far from the watchdog's limit.
        (plan.limits.silence, plan.limits.client_pause) = (1_000 * MS, 100 * MS);
        (plan.limits.disk_delay, plan.limits.net_delay) = (20_000, 50_000);
        (0..8).for_each(|n| at(plan, 1_000 + n * 1_010, Fault::SlowIteration(Who::Leader, 1_000 * MS)));
        plan.faults_end = 9_500 * MS;
    }),
    Scenario {
        name: "a leader with a hung client loop is replaced",
        shows: &["stalled leader replaced"],
        spares: &["stalled leader kept"],
        make: |plan| {
            // An idle loop gets its deadline with the next write, so writes must be frequent.
            (plan.client_loops, plan.limits.client_pause) = (2, 20 * MS);
            at(plan, 400, Fault::HangClientLoop(Who::Leader, plan.seed % 2 == 0, 6_000 * MS));
            plan.faults_end = 6_500 * MS;
        },
    },
    Scenario {
        name: "a leader is stopped during a slow iteration",
        shows: &["stalled leader replaced"],
        spares: &["stalled leader kept", "event loop hung"],
        make: |plan| {
            at(plan, 400, Fault::SlowIteration(Who::Leader, 550 * MS));
            at(plan, 410, Fault::Pause(Who::Leader, 450 * MS));
        },
    },
    force("orderly stops, one after the other, under load", &["graceful shutdown"], |plan| {
        (0..6).for_each(|n| at(plan, 200 + n * 200, Fault::Stop(Who::Server(n as usize % 3), SOON)))
    }),
    force("the leadership moves round and round, and successors die", &["leadership transferred"], |plan| {
        for n in 0..12 {
            at(plan, 200 + n * 100, Fault::MoveLeadership(n as usize, Who::Other(n as usize / 2)));
        }
        (0..4).for_each(|n| at(plan, 602 + n * 200, Fault::Kill(Who::Other((4 + 2 * n as usize) / 2), SOON)));
    }),
    force("the epoch's counter runs out again and again", &["epoch rolled over"], |plan| plan.limits.last_counter = 12),
    force("a disk is replaced while another server is down", &["disk replaced"], |plan| {
        at(plan, 300, Fault::ReplaceDisk(Who::Other(0), 300 * MS));
        at(plan, 500, Fault::Kill(Who::Leader, 200 * MS));
        at(plan, 900, Fault::ReplaceDisk(Who::Leader, 100 * MS));
    }),
    force("a sync fails once", &["transaction log failed"], |plan| {
        for n in 0..4 {
            at(plan, 200 + n * 300, Fault::FailSync(Who::Leader, n % 3));
            at(plan, 350 + n * 300, Fault::FailSync(Who::Other(0), n % 3));
        }
    }),
    force("a bit of the log rots", &["bit rot", "corrupt data discarded"], |plan| {
        // Most bits belong to nothing that a start needs.
        for n in 0..20 {
            let choice = 0x1234_5678_9ABC_DEF1_u64.wrapping_mul(2 * (n + plan.seed) + 1);
            at(plan, 250 + n * 60, Fault::Rot(Who::Other(n as usize % 2), choice));
        }
    }),
    force("the end of a log is lost", &["end of a log lost", "corrupt data discarded"], |plan| {
        plan.limits.segment_bytes = 16 << 10;
        (0..6).for_each(|n| at(plan, 250 + n * 200, Fault::LoseLogEnd(Who::Other(n as usize % 2))));
    }),
    force(
        "all logs but that of the leader have lost their end",
        &["end of a log lost", "corrupt data discarded"],
        |plan| {
            plan.limits.segment_bytes = 16 << 10;
            (0..3).for_each(|n| at(plan, 400 + n * 350, Fault::LoseLogEnds(Who::Leader)));
        },
    ),
    force("a voter is lost while three become five", &["voters added", "server that ran standalone"], |plan| {
        plan.limits.voters = 5;
        plan.grows_from = Some(3);
        for (n, server) in [3, 4, 2].into_iter().enumerate() {
            at(plan, 200 + 200 * n as Time, Fault::Reconfigure(server));
        }
        // Only a leader that has the new list gives the new voters their data.
        at(plan, 750, Fault::Kill(Who::Leader, SOON));
        at(plan, 1_100, Fault::RunAlone(Who::Server(2), 300 * MS));
    }),
    force("a read fails while each server starts", &["read error at startup"], |plan| {
        for n in 0..6 {
            at(plan, 250 + n * 200, Fault::FailRead(Who::Server(n as usize % 3), (n * 7 + plan.seed) % 25));
        }
    }),
    force("the disk of the leader hangs", &["leader established"], |plan| for_good(plan, Permanent::HungDisk)),
    force("a follower needs the log of a leader whose disk hangs", &["election during a disk hang"], |plan| {
        (plan.limits.history_bytes, plan.faults_end) = (16 << 10, 12_000 * MS);
        at(plan, 300, Fault::Kill(Who::Other(0), 5_000 * MS));
        at(plan, 5_200, Fault::HungDisk(Who::Leader, 6_800 * MS));
    }),
    force("a disk is full for good", &["full disk", "leader established"], |plan| for_good(plan, Permanent::FullDisk)),
    force("disks are full for a while", &["full disk"], |plan| {
        for n in 0..3 {
            at(plan, 200 + n * 350, Fault::FullDisk(Who::Leader, n << 13, 250 * MS));
            at(plan, 300 + n * 350, Fault::FullDisk(Who::Other(0), n << 13, 250 * MS));
            at(plan, 400 + n * 350, Fault::Kill(Who::Leader, SOON));
        }
    }),
    force(
        "clients come back elsewhere while what they sent is under way",
        &["client moved", "session resumed"],
        |plan| {
            for n in 0..10 {
                at(plan, 200 + n * 120, Fault::Clog(Who::Other(n as usize % 2), Who::Leader, 40 * MS, 80 * MS));
                (0..4).for_each(|client| at(plan, 210 + n * 120, Fault::MoveClient(client)));
            }
        },
    ),
    force("silent clients expire, and not before their time", &["session expired"], |plan| {
        plan.limits.session_timeout = 300 * MS;
        at(plan, 300, Fault::SilenceClient(0, 900 * MS));
        at(plan, 320, Fault::SilenceClient(1, 250 * MS));
        at(plan, 400, Fault::Kill(Who::Leader, SOON));
    }),
    force("local sessions are upgraded while leaders die", &["local session lost", "session resumed"], |plan| {
        plan.local_sessions = true;
        for n in 0..5 {
            at(plan, 200 + n * 240, Fault::Kill(Who::Leader, SOON));
            (0..4).for_each(|client| at(plan, 190 + n * 240 + client * 3, Fault::MoveClient(client as usize)));
        }
    }),
    force(
        "the last of three servers is read-only",
        &["reads of a read-only server", "writes rejected by a read-only server", "read-only session closed"],
        |plan| {
            plan.limits.read_only_after = Some(100 * MS);
            for n in 0..3 {
                at(plan, 300 + n * 400, Fault::Kill(Who::Server(n as usize), 300 * MS));
                at(plan, 310 + n * 400, Fault::Kill(Who::Server((n as usize + 1) % 3), 300 * MS));
            }
        },
    ),
    force(
        "a read-only server gets a snapshot from the others",
        &["read-only session", "synchronised by SNAP", "read-only session closed"],
        |plan| {
            plan.limits.read_only_after = Some(80 * MS);
            plan.limits.history_bytes = 1 << 10;
            plan.limits.snap_count = 5;
            for n in 0..3 {
                at(plan, 200 + n * 450, Fault::Isolate(Who::Other(n as usize), 400 * MS));
                // Often enough for one of them to come to the server that is alone.
                (0..16).for_each(|move_| at(plan, 320 + n * 450 + move_ * 15, Fault::MoveClient(move_ as usize % 4)));
            }
        },
    ),
    force("a server with data founds the ensemble from far away", &["bootstrapped with data"], far_founder),
    force(
        "the founder's companion loses its disk before the third server ever ran",
        &["bootstrapped with data", "disk replaced"],
        |plan| {
            let founder = (plan.seed % 3) as usize;
            let [companion, absent] = [1, 2].map(|n| (founder + n) % 3);
            plan.founding = Some(Founding { founder, alone: 200 * MS, absent: Some(absent) });
            at(plan, 700, Fault::ReplaceDisk(Who::Server(companion), SOON));
        },
    ),
    force("each sync takes half a second, on all disks", &["leader established"], slow_syncs),
    force("a disk that syncs slowly for good", &["leader established"], |plan| {
        for_good(plan, |server| Permanent::SlowSyncs(server, 1_000 * MS))
    }),
    force(
        "a server with a new disk meets the leader that it had deposed",
        &["deposed leader encountered", "disk replaced"],
        new_disk_meets_deposed,
    ),
    force(
        "a server with a damaged epoch record meets the leader that it had deposed",
        &["deposed leader encountered", "epoch record corrupted"],
        damaged_epochs_meet_deposed,
    ),
    force("three voters become five", &["voters added"], five_of_three),
    force("the leader is started alone for a while", &["server that ran standalone"], run_alone),
    force("few servers reach the one with the longest history", &["leader established"], longest_history_reaches_few),
    force("a lock holder is delayed, reads slowly, and then freezes", &["frozen client expired"], blocked_client),
    force("znodes change during a long setWatches", &["watch events of a long request"], long_set_watches),
    force("znodes change during a long multiRead", &["watch events of a long request"], long_multi_read),
    force("the leader is read during each kind of write", &["read passed pending proposals"], reads_during_writes),
    force("the leader restarts while a disk hangs", &["leader elected despite a hung disk"], restart_with_hung_disk),
    force("wall clocks jump by an hour", &["acknowledged writes"], |plan| {
        for n in 0..4 {
            at(plan, 200 + n * 200, Fault::SetWallClock(Who::Leader, 3_600_000 * (1 - 2 * (n as i64 % 2))));
        }
    }),
];

// Situations that are scenarios of their own, and in which a mistake shows that chance would hardly find.

/// Damages the files of this many servers of an ensemble, and returns how the ensemble behaves after that.
pub fn damage(seed: u64, servers: usize, bug: InjectedBug) -> Result<Outcome, String> {
    let mut plan = quiet(seed);
    plan.limits.log_bug = bug;
    plan.clients = 2;
    plan.limits.segment_bytes = 16 << 10;
    plan.limits.snap_count = 60;
    plan.limits.client_pause = MS;
    plan.faults_end = 200 * MS;
    let mut world = World::new(plan);
    catch(|| world.run_damaged(servers))
}

/// Runs a script on healthy servers with the default timeouts.
fn run_script(plan: &mut Plan, script: Script) {
    *plan = Plan { mode: Mode::Safety, degradation: None, script: Some(script), ..Plan::of(plan.seed, Mode::Degraded) };
    plan.limits = Limits { voters: 3, session_timeout: 4_000 * MS, net_delay: 50_000, ..plan.limits };
    plan.clients = 2;
}

fn blocked_client(plan: &mut Plan) {
    run_script(plan, Script::BlockedClient);
}

fn long_set_watches(plan: &mut Plan) {
    run_script(plan, Script::LongSetWatches);
    plan.budgets.frontend = 100;
}

fn reads_during_writes(plan: &mut Plan) {
    run_script(plan, Script::ReadsDuringWrites);
    plan.client_loops = plan.client_loops.max(1);
}

fn long_multi_read(plan: &mut Plan) {
    run_script(plan, Script::LongMultiRead);
    plan.budgets.frontend = 100;
}

fn restart_with_hung_disk(plan: &mut Plan) {
    run_script(plan, Script::RestartWithHungDisk);
}

fn far_founder(plan: &mut Plan) {
    let founder = (plan.seed % 3) as usize;
    plan.founding = Some(Founding { founder, alone: 200 * MS, absent: None });
    plan.limits.far = Some((founder, 25 * MS));
    plan.limits.fit();
}

fn slow_syncs(plan: &mut Plan) {
    plan.limits.sync_delay = 600 * MS;
    plan.limits.fit();
    at(plan, 1_000, Fault::Kill(Who::Leader, SOON));
}

fn new_disk_meets_deposed(plan: &mut Plan) {
    meet_deposed(plan, Forgets::All);
}

fn damaged_epochs_meet_deposed(plan: &mut Plan) {
    meet_deposed(plan, Forgets::Epochs);
}

fn meet_deposed(plan: &mut Plan, forgets: Forgets) {
    plan.limits.client_pause = 3 * MS;
    let silence = plan.limits.silence;
    plan.faults = (0..3).flat_map(|n| depose((300 + n * 700) * MS, silence, forgets)).collect();
    plan.faults_end = 2_600 * MS;
}

/// One has the new voter set and leads, two have the old one and can no longer reach it.
fn five_of_three(plan: &mut Plan) {
    plan.limits.voters = 5;
    plan.grows_from = Some(3);
    for (n, server) in [2, 3, 4].into_iter().enumerate() {
        at(plan, 300 + 100 * n as Time, Fault::Reconfigure(server));
    }
    // A server with the old list may lead: then it loses that.
    (0..3).for_each(|n| at(plan, 600 + 150 * n, Fault::Kill(Who::Leader, SOON)));
    for (old, new) in [0, 1].into_iter().flat_map(|old| [2, 3, 4].map(|new| (old, new))) {
        at(plan, 1_100, Fault::Cut(Who::Server(old), Who::Server(new), 900 * MS));
    }
    plan.faults_end = 2_000 * MS;
}

/// One of five voters reaches another one only. It led until then, so that it has proposed transactions that no other
/// server has.
fn longest_history_reaches_few(plan: &mut Plan) {
    plan.mode = Mode::Liveness;
    plan.limits.voters = 5;
    plan.limits.net_delay = 3 * MS;
    // The highest number leads while all have the same.
    let (longest, only) = (4, 3);
    plan.late_blackout = Some((5 + plan.seed % 40) * MS);
    let others = (0..5).filter(|at| *at != longest);
    plan.permanent = others.clone().filter(|at| *at != only).map(|at| Permanent::Cut(longest, at)).collect();
    plan.permanent.extend(others.map(|at| Permanent::SlowSyncs(at, 60 * MS)));
}

/// Syncs take longer than a candidate waits at first.
fn very_slow_syncs(plan: &mut Plan) {
    plan.limits.sync_delay = 2_000 * MS;
    plan.limits.session_timeout = 20_000 * MS;
}

/// Candidates die while the voters' disks are slow, and an observer's is quick.
fn candidates_die(plan: &mut Plan) {
    plan.limits.observers = 1;
    for voter in 0..3 {
        at(plan, 300, Fault::SlowSyncs(Who::Server(voter), 400 * MS, 1_200 * MS));
    }
    at(plan, 400, Fault::Kill(Who::Leader, 100 * MS));
    (0..8).for_each(|n| at(plan, 600 + n * 100, Fault::Kill(Who::Server(n as usize % 3), SOON)));
}

/// Observers change from a near follower to one that is far from the leader.
fn observers_change_followers(plan: &mut Plan) {
    (plan.limits.observers, plan.uses_observer_master) = (3, true);
    plan.limits.far = Some((plan.seed as usize % 3, 25 * MS));
    plan.limits.fit();
    for n in 0..8 {
        at(plan, 300 + n * 150, Fault::Reset(Who::Server(n as usize % 3), Who::Server(3 + n as usize % 2)));
    }
}

/// The leader is started alone, long enough for sessions to expire there: then it writes transactions that the others
/// do not have.
fn run_alone(plan: &mut Plan) {
    plan.limits.session_timeout = 300 * MS;
    (0..2).for_each(|n| at(plan, 200 + n * 700, Fault::RunAlone(Who::Leader, 500 * MS)));
}

// Mistakes that are easily made, and that runs must find.

pub struct Bug {
    pub name: &'static str,
    defect: Defect,
    mode: Mode,
    /// Situation in which the mistake shows; without one, the plans of random seeds are enough.
    force: Option<fn(&mut Plan)>,
}

impl Bug {
    /// The plan of a seed, with servers that make the mistake.
    pub fn plan(&self, seed: u64) -> Plan {
        let plan = self.force.map_or_else(|| Plan::of(seed, self.mode), |force| scripted(seed, force));
        Plan { defects: Defects::injected(self.defect), ..plan }
    }
}

const fn bug(name: &'static str, defect: Defect, mode: Mode) -> Bug {
    Bug { name, defect, mode, force: None }
}

const fn forced(name: &'static str, defect: Defect, force: fn(&mut Plan)) -> Bug {
    Bug { name, defect, mode: Mode::Safety, force: Some(force) }
}

pub const BUGS: &[Bug] = &[
    bug("commit without a quorum", Defect::CommitWithoutQuorum, Mode::Safety),
    bug("acknowledge before durable", Defect::AckBeforeDurable, Mode::Safety),
    bug("counted before durable", Defect::CountedBeforeDurable, Mode::Safety),
    bug("promise of an epoch forgotten", Defect::AcceptedEpochNotDurable, Mode::Safety),
    bug("no truncation", Defect::NoTruncation, Mode::Safety),
    bug("election ignores the zxid", Defect::ElectionIgnoresZxid, Mode::Safety),
    bug("NEWLEADER before the history", Defect::NewLeaderBeforeHistory, Mode::Safety),
    bug("stale follower counts as support", Defect::StaleSupport, Mode::Liveness),
    bug("session moved without fencing", Defect::MovedWithoutFencing, Mode::Safety),
    bug("committed request submitted again", Defect::ResubmittedTooEarly, Mode::Safety),
    bug("watch event after the data", Defect::WatchAfterData, Mode::Safety),
    bug("read shows a later write", Defect::ReadShowsLaterWrite, Mode::Safety),
    forced("read passes a new child", Defect::NewChildNotMarked, reads_during_writes),
    forced("read passes a new ACL", Defect::AclNotMarked, reads_during_writes),
    forced("read passes the end of a session", Defect::SessionEndNotMarked, reads_during_writes),
    bug("tree replaced before all is applied", Defect::RestoreWithoutBarrier, Mode::Safety),
    bug("built on a cut that is not durable", Defect::TruncationNotDurable, Mode::Safety),
    forced("promise lost with the disk", Defect::LostEpochIgnored, new_disk_meets_deposed),
    forced("promise lost with the epoch record", Defect::RecoveringNotConfirmed, damaged_epochs_meet_deposed),
    forced("founder passed over", Defect::SeedServerIgnored, far_founder),
    forced("voters as configured", Defect::VotersAsConfigured, five_of_three),
    forced("candidate times out too early", Defect::FixedJoinTimeout, very_slow_syncs),
    forced("longer history deposes", Defect::LongerHistoryDeposes, longest_history_reaches_few),
    forced("alone in the old ensemble", Defect::StandaloneKeepsId, run_alone),
    forced("observers promise early", Defect::ObserversAcceptEarly, candidates_die),
    forced("observers cut back by followers", Defect::ObserverAheadTruncated, observers_change_followers),
    forced("frozen client renewed", Defect::FrozenClientRenewed, blocked_client),
    forced("delayed client expires", Defect::DelayedClientExpires, blocked_client),
    forced("watches restored late", Defect::WatchesRestoredLate, long_set_watches),
    forced("multiRead sets watches late", Defect::MultiReadWatchesLate, long_multi_read),
    forced("absence taken for a slow disk", Defect::AbsenceTakenForSlowDisk, restart_with_hung_disk),
    bug("voters change within an epoch", Defect::VotersChangeWithinEpoch, Mode::Membership),
    bug("new voters insisted on", Defect::NoFallbackVoters, Mode::Membership),
    bug("members answered early", Defect::MembersAnsweredEarly, Mode::Membership),
    bug("groups forgotten", Defect::GroupsForgotten, Mode::Membership),
    bug("voters of the configuration alone", Defect::VotersAsConfigured, Mode::Membership),
    bug("interruption ends a role", Defect::InterruptionEndsRole, Mode::Degraded),
    bug("interruption expires sessions", Defect::InterruptionNotExcused, Mode::Degraded),
    bug("election restarts sessions", Defect::ElectionRestartsSessions, Mode::Degraded),
    bug("election restarts the reaper", Defect::ElectionRestartsReaper, Mode::Degraded),
    bug("equally slow disk deposes", Defect::EqualDiskDeposes, Mode::Degraded),
    bug("slow disk ends a candidacy", Defect::SlowDiskEndsCandidacy, Mode::Degraded),
    bug("late ping ignored", Defect::LatePingIgnored, Mode::Degraded),
    bug("lag measured on the disk", Defect::LagMeasuredOnDisk, Mode::Degraded),
    bug("first change not charged", Defect::FirstChangeNotCharged, Mode::Memory),
    bug("new ACL not charged", Defect::NewAclNotCharged, Mode::Memory),
    bug("peak rejects watches", Defect::PeakRejectsWatches, Mode::Memory),
    bug("peak latches memory pressure", Defect::PeakLatchesPressure, Mode::Memory),
    bug("watch leak takes all room", Defect::WatchLeakTakesAllRoom, Mode::Memory),
];

// Runs plans, and tells how they ended.

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ended {
    /// Equal for equal seeds and equal code.
    pub hash: u64,
    pub events: u64,
    pub seen: Seen,
}

thread_local! {
    /// Message and place of the last panic of this thread.
    static PANIC: RefCell<String> = const { RefCell::new(String::new()) };
}

pub fn run(plan: Plan, printed: bool) -> Result<Ended, String> {
    catch(|| {
        let mut world = World::new(plan);
        world.trace.printed = printed;
        world.run();
        Ended { hash: world.trace.hash, events: world.trace.events, seen: world.seen }
    })
}

/// Returns the result of a run, or the message of the check that has failed.
pub(crate) fn catch<T>(run: impl FnOnce() -> T) -> Result<T, String> {
    panic::catch_unwind(AssertUnwindSafe(run)).map_err(|_| PANIC.with_borrow(Clone::clone))
}

/// Runs a plan and returns the trace as text, with the time of each line.
pub fn trace_of(plan: Plan) -> Vec<(Time, String)> {
    let mut world = World::new(plan);
    world.trace.kept = Some(RefCell::default());
    world.run();
    world.trace.kept.take().map(RefCell::into_inner).unwrap_or_default()
}

/// Panics are reports from now on: they are kept for [`run`], and not printed.
pub fn keep_panics() {
    panic::set_hook(Box::new(|info| {
        let place = info.location().map(|at| format!("{}:{}", at.file(), at.line())).unwrap_or_default();
        let what = info.payload_as_str().unwrap_or("panic without a message");
        PANIC.set(format!("{what}\n  ({place})"));
    }));
}

pub fn run_seed(seed: u64, mode: Mode) -> Result<Ended, String> {
    run(Plan::of(seed, mode), false)
}
