//! `loadgen distance`: measures client latencies with servers in several regions, and the effect of cutting a region off.
//!
//! [`network`] delays bytes as distances do, [`packets`] IP packets. [`map`] has the distances, [`clients`] write and read,
//! [`course`] is one run of a system. Pure, and tested alone: [`findings`], the results over several runs of several systems.

mod clients;
mod course;
mod findings;
mod map;
mod network;
mod packets;

use crate::cli::{FileArgs, rate, seconds};
use crate::compare::{Settings, Variant, VariantFile, check_settings, expand, rotation};
use crate::engine::{Failure, Stop};
use crate::results::Document;
use crate::run::Exit;
use crate::threshold::Limits;
use crate::units::parse_duration;
use anyhow::{Context, Result, bail};
use clap::Args;
pub use findings::Findings;
use findings::System;
use map::{Jitter, Map, Places, RoundTrips};
use serde::Serialize;
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

pub fn distance(args: &DistanceArgs, stop: &Stop) -> Result<Exit> {
    let started = SystemTime::now();
    let map = args.map().map_err(anyhow::Error::msg)?;
    let variants = args.variants()?;
    check_settings(&variants, &Settings::default(), map.places.len())?;
    for dir in [Some(&args.dir), args.logs.as_ref()].into_iter().flatten() {
        fs::create_dir_all(dir).with_context(|| format!("cannot make {}", dir.display()))?;
    }
    let mut systems: Vec<System> = variants.iter().map(|variant| System::new(&variant.name)).collect();
    let mut failures = Vec::new();
    'all: for repetition in 1..=args.repetitions {
        for at in rotation(variants.len(), repetition, args.repetitions) {
            let (variant, system) = (&variants[at], &mut systems[at]);
            if !args.quiet {
                eprintln!("run {repetition}/{} of {}", args.repetitions, variant.name);
            }
            match course::run(args, &map, variant, repetition, stop) {
                Ok((course, version)) => {
                    let failure = course.failure.iter().map(|why| format!("{}: {why}", variant.name));
                    failures.extend(failure);
                    system.add(course, version);
                }
                Err(_) if stop.is_set() => break 'all,
                Err(error) => failures.push(format!("{}: {error:#}", variant.name)),
            }
            if stop.is_set() {
                break 'all;
            }
        }
    }
    if systems.iter().all(System::is_empty) {
        if stop.is_set() {
            return Err(Failure::Interrupted.into());
        }
        bail!("{}", failures.join("\n"));
    }
    let found = Findings::new(systems, failures, stop.is_set());
    let document = Document::new("distance", started, args, found).on_disk_of(&args.dir);
    let found = &document.result;
    let latencies = found.latencies();
    let latencies: Vec<_> = latencies.iter().map(|(name, times)| (name.clone(), times)).collect();
    document.publish(&args.files, &findings::summary(args, found), started, &latencies)?;
    Ok(args.limits.check(found.status, found))
}

// The command line of `distance`.

const EXAMPLES: &str = "\
Examples:
  Three servers, 80 ms from each other and back, that is about Frankfurt to New York:
      loadgen distance --rtt 80ms

  Three regions with different distances, of which some packets take a quarter longer, Ringkeeper beside Debian's ZooKeeper:
      loadgen distance --rtt eu-us=80ms,eu-asia=200ms,us-asia=150ms --jitter 25% --variant ringkeeper --variant zookeeper -n 3

  The same with the leader in Europe: of servers with the same history the last one named is elected:
      loadgen distance --rtt eu-us=80ms,eu-asia=200ms,us-asia=150ms --places asia,us,eu

  Whether another setting bears more jitter:
      loadgen distance --rtt 200ms --jitter 100% --variant 'a=ringkeeper' --variant 'b=ringkeeper ensemble.silence.min.ms=2000'

  With the real TCP of this machine, and more writes:
      sudo loadgen distance --packets --rtt 200ms --rate 500

  In continuous integration: exit status 4 if a write takes more than one round trip and a half, or if a leader was deposed:
      loadgen distance --rtt 80ms --cut 0 --fail-if 'round-trips > 1.5' --fail-if 'leader-changes > 0' --json distance.json

What is done: a server is started for each place, all on this machine, with fresh data. Whatever one server sends to another is held
back for half of their round trip, and for a part of the jitter that is drawn anew each time, and what --loss takes is sent again a
round trip later, or 200 ms if that is longer. Order is kept, as TCP keeps it, and throughput is not limited. A new connection costs
a round trip more. With --packets the kernel's TCP does all that itself, through a network namespace and a TUN device: losses and
--rate then tell on its congestion window, which depends on net.ipv4.tcp_congestion_control. At each place a client writes and
another one reads, both at their own server and on a schedule that waits for nobody. Then the leader's place is cut off from all
others, and after it the one that is nearest to the leader: connections stay and nothing passes, as when a cable is cut. A cut lasts
until all others have written again, and at least as long as --cut says. At last the place is joined to the others again.

What is measured: writes and reads of each place, from the time at which they were meant to be sent. A write's round trips are its
median divided by the round trip to the leader, and at the leader's place by that to the nearest quorum: no write can take less
than one. `without a write` is the longest time in which no client of the other places had a write answered; `back` is the time from
the end of a cut until a client of that place had a write answered, for which its server must have caught up.

Figures for --fail-if are those of the first system, the worst of all places and runs: writes and reads with .mean, .p50, .p90, .p99,
.p99.9, .p99.99 or .max; without-leader and without-follower (nobody else writes while that place is cut off) and back, which are times;
round-trips, leader-changes (while nothing was cut off), lost (connections) and expired (sessions).";

/// Measures servers in places that are far from each other, and the effect of cutting one place off
///
/// It starts the servers itself, all on this machine, and delays the data between them.
#[derive(Clone, Debug, Args, Serialize)]
#[command(after_long_help = EXAMPLES, after_help = "See `loadgen distance --help` for examples.")]
pub struct DistanceArgs {
    /// Round trip between any two places, or between each two: eu-us=80ms,eu-asia=200ms,us-asia=150ms.
    #[arg(long, default_value = "80ms", value_parser = RoundTrips::parse, value_name = "TIME|PLACE-PLACE=TIME,...")]
    pub rtt: RoundTrips,
    /// Random delay added to each way: a share of the way (25%), or a time for each round trip (20ms).
    #[arg(long, default_value = "0", value_parser = Jitter::parse, value_name = "SHARE%|TIME")]
    pub jitter: Jitter,
    /// Share of the data that is lost, and sent again a round trip later.
    #[arg(long, default_value = "0", value_parser = map::loss, value_name = "SHARE%")]
    pub loss: f64,
    /// Delay IP packets instead of data, so that the kernel's TCP works as over the real distance. Needs root.
    #[arg(long)]
    pub packets: bool,
    /// Places with a server each: their number, or their names. The last one leads at first. [default: those of --rtt, or 3]
    #[arg(long, value_parser = Places::parse, value_name = "N|NAME,...")]
    pub places: Option<Places>,
    /// A system: KIND, KIND:PROGRAM, NAME=KIND or NAME=KIND:PROGRAM, and settings. The kinds are ringkeeper and zookeeper. May
    /// be given several times: the systems are measured in turn. [default: ringkeeper]
    #[arg(long, value_name = "[NAME=]KIND [KEY=VALUE ...]")]
    pub variant: Vec<String>,
    /// Runs of each system.
    #[arg(short = 'n', long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1_000), value_name = "N")]
    pub repetitions: u32,
    /// Length of the measured load, before a place is cut off.
    #[arg(short = 't', long, default_value = "10s", value_parser = parse_duration, value_name = "TIME")]
    #[serde(serialize_with = "seconds")]
    pub duration: Duration,
    /// Load before the measured one.
    #[arg(short, long, default_value = "3s", value_parser = parse_duration, value_name = "TIME")]
    #[serde(serialize_with = "seconds")]
    pub warmup: Duration,
    /// Writes per second at each place, and as many reads.
    #[arg(long, default_value = "50", value_name = "PER_SECOND", value_parser = rate)]
    pub rate: f64,
    /// Minimum time for which a place is cut off; 0 for no cuts.
    #[arg(long, default_value = "3s", value_parser = parse_duration, value_name = "TIME")]
    #[serde(serialize_with = "seconds")]
    pub cut: Duration,
    /// Session timeout to ask for; the server may grant another.
    #[arg(long, default_value = "10s", value_parser = parse_duration, value_name = "TIME")]
    #[serde(serialize_with = "seconds")]
    pub session_timeout: Duration,
    /// Limit for each step, such as an election or the return of a place. The run fails if a step takes longer.
    #[arg(long, default_value = "60s", value_parser = parse_duration, value_name = "TIME")]
    #[serde(serialize_with = "seconds")]
    pub patience: Duration,
    /// Directory under which servers keep their data while they run.
    #[arg(long, default_value = "target/distance", value_name = "DIR")]
    #[serde(skip)]
    pub dir: PathBuf,
    /// Keep the logs of the servers in this directory.
    #[arg(long, value_name = "DIR")]
    #[serde(skip)]
    pub logs: Option<PathBuf>,
    #[command(flatten)]
    #[serde(flatten)]
    pub limits: Limits<Findings>,
    #[command(flatten)]
    #[serde(skip)]
    pub files: FileArgs,
    /// No progress, only the summary.
    #[arg(short, long)]
    #[serde(skip)]
    pub quiet: bool,
}

impl DistanceArgs {
    fn map(&self) -> Result<Map, String> {
        Map::new(&self.rtt, self.places.as_ref())
    }

    /// Checks the flags that depend on each other.
    pub fn check(&self) -> Result<(), String> {
        self.map()?;
        if self.cut >= self.patience {
            return Err("--cut must be shorter than --patience".into());
        }
        if self.duration.is_zero() {
            return Err("--duration must be above 0".into());
        }
        Ok(())
    }

    fn variants(&self) -> Result<Vec<Variant>> {
        let own = ["ringkeeper".to_owned()];
        let named = if self.variant.is_empty() { &own } else { self.variant.as_slice() };
        let mut variants: Vec<Variant> = Vec::new();
        for text in named {
            let file = VariantFile::of_flag(text).with_context(|| format!("--variant {text:?}"))?;
            for variant in expand(file, &Settings::default())? {
                variant.check()?;
                if variants.iter().any(|other| other.name == variant.name) {
                    bail!("two systems are called {:?}: name them, as in a=ringkeeper", variant.name);
                }
                variants.push(variant);
            }
        }
        Ok(variants)
    }
}
