//! Small worlds, exhaustively: the consensus code that ships, driven through every order of messages, lost links, crashes, damaged
//! disks and timeouts that bounds allow.
//!
//! ```text
//!   clock       time that stands still, and fingerprints in which only distances of times count
//!   server      one server: consensus, a disk, and the past that the rules depend on
//!   store       each distinct server, message and line once, and the outcome of each input at a server
//!   world       some numbers of these, and the actions that may come next
//!   rules       rules that must hold
//!   fault_free  the outcome of a world when faults stop
//!   search      breadth first, so that the first violation has the shortest path
//!   injected    bugs that must be found
//! ```
//!
//! The search is this project's own: `stateright` keeps complete states in its queue and runs a server again for each of them,
//! while here a state of three servers is 64 bytes and almost every step a look into a table.
//!
//! Reductions of the space that lose nothing: a server settles after each input, and what it sends waits in order; a
//! crash loses all that was not durable (see `server`), and is followed by the start at once, for a server without
//! links is not noticed; both ends of a new link are up at the same moment. Servers are not exchanged for each other:
//! their numbers decide elections.

mod clock;
mod fault_free;
mod injected;
mod rules;
mod search;
mod server;
mod store;
mod world;

pub use injected::{InjectedBug, injected_bugs};
pub use rules::{Rule, Violation};
pub use search::{End, Report, search};

use clap::{Args, ValueEnum};
use ringkeeper_core::zab::Defects;
use std::io::IsTerminal as _;

/// State with which a search begins.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Start {
    /// An established leader that all servers follow
    Working,
    /// Members that have just started, with empty transaction logs
    Restarted,
    /// Servers with empty disks, which bootstrap an ensemble
    Blank,
    /// A standalone server bootstraps an ensemble together with two empty servers
    Founder,
    /// The first server has another transaction than the others at the same zxid, as after a reverted disk
    Diverged,
    /// The first server has applied a transaction that the others have lost, and needs their snapshot
    LostWrite,
    /// Clones of a standalone server, of which the first has a transaction that the others lack
    Clones,
}

/// Bounds of a search.
#[derive(Clone, Debug, Args)]
pub struct Bounds {
    /// Initial state
    #[arg(long, value_enum, default_value = "working")]
    pub start: Start,
    /// Number of servers, at most 5
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=5))]
    pub servers: u8,
    /// Maximum number of epochs, including the first leader's
    #[arg(long, default_value_t = 2)]
    pub epochs: u8,
    /// Maximum number of transactions, at most 8
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(0..=8))]
    pub transactions: u8,
    /// Maximum number of crashes
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u8).range(..=31))]
    pub crashes: u8,
    /// Maximum number of link failures, not counting the links of crashed servers
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(..=31))]
    pub cuts: u8,
    /// Maximum number of crashes after which the disk is empty or corrupt
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u8).range(..=31))]
    pub losses: u8,
    /// Maximum number of times that a server's timeouts expire
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u8).range(..=31))]
    pub timeouts: u8,
    /// Maximum number of times that a leader asks a quorum to confirm its leadership
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u8).range(..=31))]
    pub questions: u8,
    /// Bound the delays instead of exploring every order of events: disks and links respond promptly and in a fixed
    /// order, except for this many, which are delayed
    #[arg(long, value_parser = clap::value_parser!(u8).range(..=31))]
    pub delays: Option<u8>,
    /// Report only violations of this rule, and prune executions that violate another one
    #[arg(long, value_enum)]
    pub only: Option<Rule>,
    /// Maximum number of states
    #[arg(long, default_value_t = 4_000_000_000)]
    pub states: u64,
    /// Memory limit, in MiB
    #[arg(long, default_value_t = 8 << 10)]
    pub memory: u64,
    /// Also check one in this many states for recovery after faults stop; 0 disables the check
    #[arg(long, default_value_t = 1000)]
    pub recover_every: u64,
}

impl Bounds {
    /// No faults and no requests.
    const FAULT_FREE: Bounds = Bounds {
        start: Start::Working,
        servers: 0,
        epochs: 0,
        transactions: 0,
        crashes: 0,
        cuts: 0,
        losses: 0,
        timeouts: 0,
        questions: 0,
        delays: None,
        only: None,
        states: 0,
        memory: 0,
        recover_every: 0,
    };
}

/// Worlds that are searched to their end within a minute, all together.
pub fn small_worlds() -> Vec<Bounds> {
    let none = Bounds {
        start: Start::Working,
        servers: 3,
        epochs: 2,
        states: 50_000_000,
        memory: 4 << 10,
        recover_every: 1000,
        ..Bounds::FAULT_FREE
    };
    vec![
        Bounds { transactions: 2, ..none.clone() },
        Bounds { transactions: 1, cuts: 1, ..none.clone() },
        Bounds { transactions: 1, losses: 1, delays: Some(0), ..none.clone() },
        Bounds { transactions: 2, crashes: 1, delays: Some(0), ..none.clone() },
        Bounds { start: Start::Diverged, transactions: 1, crashes: 1, delays: Some(0), ..none.clone() },
        Bounds { start: Start::LostWrite, epochs: 3, transactions: 3, crashes: 1, delays: Some(0), ..none.clone() },
        // They elect no leader until an operator has chosen a side.
        Bounds { start: Start::Clones, recover_every: 0, ..none.clone() },
        // A founder that gives up leading once founded another ensemble, by the last words of its followers.
        Bounds { start: Start::Founder, transactions: 2, timeouts: 1, delays: Some(0), ..none },
    ]
}

/// Model-check the consensus protocol: explore every execution of a small ensemble.
///
/// With the default bounds, this takes seconds. Each additional fault makes it about 20 times slower, or less with
/// --delays.
#[derive(Args)]
pub struct Exhaustive {
    #[command(flatten)]
    bounds: Bounds,
    /// Instead, inject known bugs one by one and check that a rule detects each; with --only, the bugs of one rule
    #[arg(long)]
    injected: bool,
}

impl Exhaustive {
    /// Returns true if nothing wrong was found, or all injected bugs were.
    pub fn run(&self) -> bool {
        if self.injected {
            return find_injected_bugs(self.bounds.only);
        }
        let progress = |line| {
            if std::io::stderr().is_terminal() {
                eprintln!("{line}");
            }
        };
        let report = search(&self.bounds, Defects::default(), progress);
        println!("{report}");
        report.violation.is_none()
    }
}

fn find_injected_bugs(only: Option<Rule>) -> bool {
    if !cfg!(debug_assertions) {
        eprintln!("bugs cannot be injected: this program was built without debug assertions");
        return false;
    }
    let mut well = true;
    for bug in injected_bugs().iter().filter(|bug| only.is_none_or(|only| only == bug.rule)) {
        let report = bug.search();
        let (states, depth, seconds) = (report.states, report.depth, report.took.as_secs_f64());
        let found = match &report.violation {
            Some((violation, _)) => violation.rule.text(),
            None => "NOT FOUND",
        };
        let name = format!("{:?}", bug.defect);
        println!("{name:<24} depth {depth:>2}, {states:>8} states, {seconds:>5.1} s: {found}");
        well &= report.violation.is_some();
    }
    well
}
