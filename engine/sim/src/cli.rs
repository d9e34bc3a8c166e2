//! The command line.

use clap::{Args, Parser, Subcommand, ValueEnum as _};
use ringkeeper_sim::Outcome;
use ringkeeper_sim::exhaustive::Exhaustive;
use ringkeeper_sim::operator;
use ringkeeper_sim::plan::{Mode, Plan};
use ringkeeper_sim::protocol;
use ringkeeper_sim::scenario::{self, BUGS, SCENARIOS};
use ringkeeper_sim::trace::{MS, Seen};
use ringkeeper_txnlog::bug::{Bug, InjectedBug};
use std::collections::BTreeMap;
use std::io::{IsTerminal as _, Write as _};
use std::ops::Range;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

/// Deterministic simulator: runs complete Ringkeeper ensembles on simulated networks, disks and clocks, injects faults
/// chosen by a seed, and checks all their guarantees.
///
/// The same seed and the same code reproduce a run exactly, message for message. Inspect a failing seed with `replay`,
/// and minimize it with `shrink`.
#[derive(Parser)]
#[command(name = "ringkeeper-sim", version, max_term_width = 110)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run many seeds
    Run(Campaign),
    /// Run one seed, and report the result
    ///
    /// Example: ringkeeper-sim replay 4711 --mode safety --trace | less
    Replay(Replay),
    /// Find the fewest faults with which a seed still fails, and print the command that replays just those
    Shrink(Which),
    /// Inject known bugs one by one, and count the seeds needed to detect each
    Bugs(Bugs),
    /// Run scripted scenarios that random seeds reach too rarely
    Scenarios(Scenarios),
    /// Corrupt, shorten or empty the files of one, two and three servers, then start them
    Damage(Damage),
    /// Copy, restore, wipe and move servers, and edit their files, as operators do
    Operators(Operators),
    /// Crash servers and cut their power in each `log.durability`: nothing that a quorum has fsynced may be lost
    Durability(Operators),
    /// Model-check the consensus protocol: explore every execution of a small ensemble
    Exhaustive(Exhaustive),
    /// Print docs/internals/server-protocol.md: the messages between servers, with example traces
    Protocol,
}

pub(crate) fn main() -> ExitCode {
    let cli = Cli::parse();
    scenario::keep_panics();
    let well = match cli.command {
        Command::Run(campaign) => campaign.run(),
        Command::Replay(replay) => replay.run(),
        Command::Shrink(which) => which.shrink(),
        Command::Bugs(bugs) => bugs.run(),
        Command::Scenarios(scenarios) => scenarios.run(),
        Command::Damage(damage) => damage.run(),
        Command::Operators(seeds) => seeds.run("operators", operator::Plan::of, operator::never_done),
        Command::Durability(seeds) => {
            seeds.run("durability", operator::Plan::for_durability, operator::missing_durability_events)
        }
        Command::Exhaustive(exhaustive) => exhaustive.run(),
        Command::Protocol => {
            print!("{}", protocol::page());
            true
        }
    };
    if well { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

// The proof that the simulator would notice: bugs that are easy to introduce, each injected on its own.

/// Inject known bugs one by one, and count the seeds needed to detect each.
///
/// Requires a build with debug assertions: a development build, or the `sim` profile.
#[derive(Args)]
struct Bugs {
    /// Maximum number of seeds to try per bug
    #[arg(long, default_value_t = 5_000)]
    seeds: u64,
    /// Only bugs whose name contains this
    #[arg(long)]
    only: Option<String>,
    /// Try all seeds, and print for each bug the share of seeds that detect it and the CPU time per detection. Use this
    /// to check whether a change improves the simulator
    #[arg(long)]
    rate: bool,
}

impl Bugs {
    fn run(&self) -> bool {
        if !cfg!(debug_assertions) {
            eprintln!("bugs cannot be injected: this program was built without debug assertions");
            return false;
        }
        let wanted = |name: &str| self.only.as_ref().is_none_or(|only| name.contains(only.as_str()));
        let mut well = true;
        for bug in BUGS.iter().filter(|bug| wanted(bug.name)) {
            well &= self.find(bug.name, |seed| scenario::run(bug.plan(seed), false).err());
        }
        for bug in operator::BUGS.iter().filter(|bug| wanted(bug.name)) {
            well &= self.find(bug.name, |seed| operator::run(bug.plan(seed), false).err());
        }
        let (name, bug) = ("incomplete segment accepted", InjectedBug::new(Bug::IncompleteSegmentAccepted));
        if wanted(name) {
            well &= self.find(name, |seed| scenario::damage(seed, 1, bug).err());
        }
        well
    }

    /// Tries seeds until `failure` returns the message of a check. Returns false if none does.
    fn find(&self, name: &str, failure: impl Fn(u64) -> Option<String> + Sync) -> bool {
        if self.rate {
            self.print_rate(name, failure);
            return true;
        }
        let began = Instant::now();
        let Some((seed, what)) = (0..self.seeds).find_map(|seed| Some((seed, failure(seed)?))) else {
            println!("{name:<34} NOT FOUND in {} seeds", self.seeds);
            return false;
        };
        let line = what.lines().next().unwrap_or_default();
        println!("{name:<34} seed {seed:>5}, {:>6.1} s: {line}", began.elapsed().as_secs_f64());
        true
    }

    fn print_rate(&self, name: &str, failure: impl Fn(u64) -> Option<String> + Sync) {
        let (finds, spent) = (AtomicU64::new(0), AtomicU64::new(0));
        let one = |seed| {
            let began = Instant::now();
            let found = failure(seed).is_some();
            spent.fetch_add(began.elapsed().as_micros() as u64, Ordering::Relaxed);
            finds.fetch_add(found.into(), Ordering::Relaxed);
        };
        for_seeds(0..self.seeds, cores(), || false, one);
        let (finds, spent) = (finds.into_inner(), spent.into_inner() as f64 / 1e6);
        let percent = finds as f64 * 100.0 / self.seeds as f64;
        println!("{name:<34} {percent:>6.2} % of the seeds, {:>8.3} s per detection", spent / finds as f64);
    }
}

fn cores() -> usize {
    thread::available_parallelism().map_or(1, usize::from)
}

/// Calls `work` for each seed on this many threads, until `is_enough` returns true. Returns the number of seeds taken.
fn for_seeds(seeds: Range<u64>, threads: usize, is_enough: impl Fn() -> bool + Sync, work: impl Fn(u64) + Sync) -> u64 {
    let next = AtomicU64::new(seeds.start);
    let take = || Some(next.fetch_add(1, Ordering::Relaxed)).filter(|seed| *seed < seeds.end && !is_enough());
    thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| std::iter::from_fn(take).for_each(&work));
        }
    });
    next.into_inner().min(seeds.end) - seeds.start
}

fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

// Damaged files.

/// Corrupt, shorten or empty the files of one, two and three servers, then start them.
///
/// The ensemble must either continue with every acknowledged write, or elect no leader and report the cause and the fix.
#[derive(Args)]
struct Damage {
    /// Number of ensembles
    #[arg(long, default_value_t = 1_000)]
    count: u64,
    /// The first seed
    #[arg(long, default_value_t = 0)]
    from: u64,
}

impl Damage {
    fn run(&self) -> bool {
        let outcomes = Mutex::new(BTreeMap::<_, u64>::new());
        let one = |seed| {
            let servers = 1 + seed as usize % 3;
            let outcome = scenario::damage(seed, servers, InjectedBug::default());
            if let Err(what) = &outcome {
                println!("seed {seed}, {servers} servers: {what}");
            }
            *lock(&outcomes).entry((servers, outcome.map_err(drop))).or_default() += 1;
        };
        for_seeds(self.from..self.from + self.count, cores(), || false, one);
        let outcomes = lock(&outcomes);
        for ((servers, outcome), times) in outcomes.iter() {
            let what = match outcome {
                Ok(Outcome::Serves) => "is available, with every acknowledged write",
                Ok(Outcome::Refuses) => "elects no leader, and reports why",
                Err(()) => "WRONG",
            };
            println!("{times:>8}  {servers} of 3 servers corrupted: the ensemble {what}");
        }
        outcomes.keys().all(|(_, outcome)| outcome.is_ok())
    }
}

/// Copy, restore, wipe and move servers, and edit their files, as operators do.
///
/// No acknowledged write may be lost, no copy may reach its original, and a server that cannot serve must name a
/// command that fixes the problem.
#[derive(Args)]
struct Operators {
    /// Number of seeds
    #[arg(long, default_value_t = 1_000)]
    seeds: u64,
    /// The first seed
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// Run only the first seed, and print what happens
    #[arg(long)]
    trace: bool,
}

impl Operators {
    fn run(&self, name: &str, plan: fn(u64) -> operator::Plan, missing: fn(&Seen) -> Vec<&'static str>) -> bool {
        let end = self.from + if self.trace { 1 } else { self.seeds };
        let (began, found) = (Instant::now(), Mutex::new(Found::default()));
        let one = |seed| match operator::run(plan(seed), self.trace) {
            Ok(seen) => lock(&found).seen.merge(&seen),
            Err(what) => {
                println!("seed {seed}: {what}\n  replay: ringkeeper-sim {name} --from {seed} --trace");
                lock(&found).failures += 1;
            }
        };
        let seeds = for_seeds(self.from..end, cores(), || lock(&found).failures >= MOST_FAILURES, one);
        let found = lock(&found);
        found.seen.iter().for_each(|(what, times)| println!("  {times:>12} {what}"));
        let missing = if seeds >= ENOUGH { missing(&found.seen) } else { Vec::new() };
        missing.iter().for_each(|what| println!("  never happened: {what}"));
        let (failed, seconds) = (found.failures, began.elapsed().as_secs_f64());
        println!("{name}: {failed} of {seeds} seeds failed, in {seconds:.1} s");
        failed == 0 && missing.is_empty()
    }
}

// Forced situations.

/// Run scripted scenarios that random seeds reach too rarely.
#[derive(Args)]
struct Scenarios {
    /// Only scenarios whose name contains this
    only: Option<String>,
    /// Number of variations of each scenario
    #[arg(long, default_value_t = 20)]
    seeds: u64,
    /// Print a full trace of the first variation, and of a variation in which a forbidden event occurs
    #[arg(long)]
    trace: bool,
}

impl Scenarios {
    fn run(&self) -> bool {
        let mut well = true;
        for scenario in SCENARIOS {
            if self.only.as_ref().is_some_and(|only| !scenario.name.contains(only.as_str())) {
                continue;
            }
            match scenario.run(self.seeds, self.trace) {
                Ok(seen) => {
                    let shown: Vec<String> =
                        scenario.shows.iter().map(|what| format!("{what}: {}", seen.times(what))).collect();
                    println!("{:<58} {}", scenario.name, shown.join(", "));
                }
                Err(what) => {
                    println!("{:<58} FAILED: {what}", scenario.name);
                    well = false;
                }
            }
        }
        well
    }
}

// Many seeds, on all cores.

/// Number of seeds from which on a rare path that was never taken is a failure.
const ENOUGH: u64 = 1_000;
/// More failures than this say nothing new.
const MOST_FAILURES: usize = 10;

/// Run many seeds.
///
/// Example: ringkeeper-sim run --seeds 2000
///
/// For an hour of new seeds: ringkeeper-sim run --from 1000000 --minutes 60
#[derive(Args)]
struct Campaign {
    /// Simulation mode; by default, all modes
    #[arg(long, value_enum)]
    mode: Option<Mode>,
    /// Number of seeds per mode
    #[arg(long, default_value_t = 1_000)]
    seeds: u64,
    /// The first seed
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// Stop after this many minutes, regardless of the number of seeds run
    #[arg(long)]
    minutes: Option<u64>,
    /// Number of threads; by default, one per core
    #[arg(long)]
    jobs: Option<usize>,
    /// Number of client executors, instead of the number that each seed chooses
    #[arg(long)]
    client_loops: Option<u8>,
    /// Run every seed twice, to check that the runs are deterministic
    #[arg(long)]
    twice: bool,
}

#[derive(Default)]
struct Found {
    seen: Seen,
    failures: usize,
    events: u64,
    /// Sum of the hashes of all runs, which does not depend on the order in which they ended.
    hash: u64,
    /// The seed that took longest.
    slowest: (Duration, u64),
}

impl Campaign {
    fn run(&self) -> bool {
        let modes = self.mode.map_or(Mode::value_variants().to_vec(), |mode| vec![mode]);
        // All are run, even if the first one fails.
        modes.into_iter().filter(|mode| !self.run_mode(*mode)).count() == 0
    }

    fn run_mode(&self, mode: Mode) -> bool {
        let (began, found) = (Instant::now(), Mutex::new(Found::default()));
        let end = self.from.saturating_add(if self.minutes.is_some() { u64::MAX } else { self.seeds });
        let late = || self.minutes.is_some_and(|minutes| began.elapsed() >= Duration::from_secs(minutes * 60));
        let is_enough = || late() || lock(&found).failures >= MOST_FAILURES;
        let run = for_seeds(self.from..end, self.jobs.unwrap_or_else(cores), is_enough, |seed| {
            self.one(seed, mode, &found);
            progress(mode, seed - self.from, began);
        });
        report(mode, run, began.elapsed(), &lock(&found))
    }

    fn one(&self, seed: u64, mode: Mode, found: &Mutex<Found>) {
        let began = Instant::now();
        let run = || {
            let plan = Plan::of(seed, mode);
            let client_loops = self.client_loops.unwrap_or(plan.client_loops);
            scenario::run(Plan { client_loops, ..plan }, false)
        };
        let mut result = run();
        if self.twice && result.is_ok() && run() != result {
            result = Err("not deterministic: two runs of this seed differ".into());
        }
        let found = &mut *lock(found);
        found.slowest = found.slowest.max((began.elapsed(), seed));
        match result {
            Ok(ended) => {
                found.seen.merge(&ended.seen);
                found.events += ended.events;
                found.hash = found.hash.wrapping_add(ended.hash);
            }
            Err(what) => {
                println!("seed {seed} ({}): {what}", mode.name());
                println!("  replay:   ringkeeper-sim replay {seed} --mode {} --trace", mode.name());
                println!("  minimize: ringkeeper-sim shrink {seed} --mode {}", mode.name());
                found.failures += 1;
            }
        }
    }
}

fn progress(mode: Mode, done: u64, began: Instant) {
    if done.is_multiple_of(50) && std::io::stdout().is_terminal() {
        print!("\r{}: {done} seeds, {:.0} s ", mode.name(), began.elapsed().as_secs_f64());
        let _ = std::io::stdout().flush();
    }
}

fn report(mode: Mode, seeds: u64, took: Duration, found: &Found) -> bool {
    let seconds = took.as_secs_f64();
    println!("\n{}: {seeds} seeds in {seconds:.1} s, {} events, hash {:016x}", mode.name(), found.events, found.hash);
    for (what, times) in found.seen.iter() {
        println!("  {times:>12} {what}");
    }
    println!("  slowest: seed {} with {:.1} s", found.slowest.1, found.slowest.0.as_secs_f64());
    // In the other modes servers lose no data.
    let expects_all = seeds >= ENOUGH && matches!(mode, Mode::Safety | Mode::Liveness);
    let missing = if expects_all { found.seen.missing() } else { Vec::new() };
    for what in &missing {
        println!("  never happened: {what}");
    }
    let failed = found.failures;
    println!("{}: {failed} of {seeds} seeds failed", mode.name());
    failed == 0 && missing.is_empty()
}

// One seed: as it is, with some of its faults, or with as few as it takes to fail.

/// A seed, and changes to its plan.
#[derive(Args)]
struct Which {
    /// The seed
    seed: u64,
    /// Simulation mode
    #[arg(long, value_enum, default_value = "safety")]
    mode: Mode,
    /// Inject only the faults with these numbers
    #[arg(long, value_delimiter = ',')]
    keep: Option<Vec<usize>>,
    /// Reduce the number of clients to this
    #[arg(long)]
    clients: Option<usize>,
    /// Time at which faults stop, in milliseconds
    #[arg(long)]
    faults_end: Option<u64>,
    /// Number of client executors, instead of the number that the seed chooses
    #[arg(long)]
    client_loops: Option<u8>,
}

#[derive(Args)]
struct Replay {
    #[command(flatten)]
    which: Which,
    /// Print a full trace of events
    #[arg(long)]
    trace: bool,
}

impl Which {
    fn plan(&self) -> Plan {
        let mut plan = Plan::of(self.seed, self.mode);
        if let Some(keep) = &self.keep {
            plan = with_faults(&plan, keep);
        }
        plan.clients = self.clients.unwrap_or(plan.clients);
        plan.client_loops = self.client_loops.unwrap_or(plan.client_loops);
        plan.faults_end = self.faults_end.map_or(plan.faults_end, |ms| ms * MS);
        plan
    }
}

impl Replay {
    fn run(&self) -> bool {
        let plan = self.which.plan();
        print!("{plan}");
        match scenario::run(plan, self.trace) {
            Ok(ended) => {
                for (what, times) in ended.seen.iter() {
                    println!("  {times:>8} {what}");
                }
                println!("passed; {} events, hash {:016x}", ended.events, ended.hash);
                true
            }
            Err(what) => {
                println!("FAILED: {what}");
                false
            }
        }
    }
}

impl Which {
    fn shrink(&self) -> bool {
        let mut plan = self.plan();
        let Err(what) = scenario::run(plan.clone(), false) else {
            println!("seed {} does not fail", self.seed);
            return false;
        };
        println!("failure: {what}");
        let mut keep: Vec<usize> = (0..plan.faults.len()).collect();
        let fails = |plan: &Plan| scenario::run(plan.clone(), false).is_err();
        fewest_faults(&plan, &mut keep, fails);
        while plan.clients > 1 {
            let fewer = Plan { clients: plan.clients - 1, ..plan.clone() };
            if !fails(&with_faults(&fewer, &keep)) {
                break;
            }
            plan = fewer;
        }
        let smallest = with_faults(&plan, &keep);
        println!("{smallest}");
        if let Err(what) = scenario::run(smallest, false) {
            println!("FAILED: {what}");
        }
        let numbers: Vec<String> = keep.iter().map(usize::to_string).collect();
        let (seed, mode) = (self.seed, self.mode.name());
        println!(
            "ringkeeper-sim replay {seed} --mode {mode} --clients {} --keep {} --trace",
            plan.clients,
            numbers.join(",")
        );
        true
    }
}

/// Takes out larger and then smaller groups of faults, as long as what remains still fails.
fn fewest_faults(plan: &Plan, keep: &mut Vec<usize>, fails: impl Fn(&Plan) -> bool) {
    let mut group = keep.len().div_ceil(2);
    while group > 0 {
        let mut at = 0;
        while at < keep.len() {
            let mut fewer = keep.clone();
            fewer.drain(at..(at + group).min(keep.len()));
            if fails(&with_faults(plan, &fewer)) {
                println!("  still fails with {} faults", fewer.len());
                *keep = fewer;
            } else {
                at += group;
            }
        }
        group /= 2;
    }
}

/// The plan with only these faults. They keep their times.
fn with_faults(plan: &Plan, keep: &[usize]) -> Plan {
    let kept = keep.iter().filter_map(|index| plan.faults.get(*index).copied());
    Plan { faults: kept.collect(), ..plan.clone() }
}
