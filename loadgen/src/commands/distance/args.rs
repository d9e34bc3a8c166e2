//! The command line of `distance`.

use super::flag_values::{Jitter, Regions, RoundTrips, parse_loss};
use super::results::DistanceResults;
use super::topology::Topology;
use crate::arguments::output::SummaryArgs;
use crate::arguments::serialize::seconds;
use crate::arguments::values::rate;
use crate::results::threshold::Thresholds;
use crate::servers::settings::Settings;
use crate::servers::variant::{Variant, VariantEntry, expand};
use crate::units::parse_duration;
use anyhow::{Context, Result, bail};
use clap::Args;
use ringkeeper_connect::redact;
use serde::Serialize;
use std::path::PathBuf;
use std::time::Duration;

const EXAMPLES: &str = "\
Examples:
  Three servers with an 80 ms round-trip time between them, about that of Frankfurt to New York:
      loadgen distance --rtt 80ms

  Three regions with different round-trip times and up to 25% jitter, Ringkeeper vs. Debian's
  ZooKeeper:
      loadgen distance --rtt eu-us=80ms,eu-asia=200ms,us-asia=150ms --jitter 25% \\
          --variant ringkeeper --variant zookeeper -n 3

  The same with the leader in Europe (among equally up-to-date servers, the last one listed is
  elected):
      loadgen distance --rtt eu-us=80ms,eu-asia=200ms,us-asia=150ms --places asia,us,eu

  Test whether another setting tolerates more jitter:
      loadgen distance --rtt 200ms --jitter 100% --variant 'a=ringkeeper' \\
          --variant 'b=ringkeeper ensemble.silence.min.ms=1000'

  Use the kernel's real TCP behaviour, and a higher write rate:
      sudo loadgen distance --packets --rtt 200ms --rate 500

  In continuous integration: exit status 4 if a write takes more than 1.5 round trips, or if the
  leader changes:
      loadgen distance --rtt 80ms --cut 0 --fail-if 'round-trips > 1.5' \\
          --fail-if 'leader-changes > 0' --json distance.json

Network emulation: loadgen starts one server per region, all on this machine, with fresh data.
Traffic between two servers is delayed by half their round-trip time plus a random part of the
jitter. Data lost through --loss is retransmitted after a round trip, or after 200 ms if that is
longer. As in TCP, order is preserved; bandwidth is not limited. A new connection costs an extra
round trip. With --packets, the kernel's TCP does all of this itself, through a network namespace
and a TUN device. Packet loss and --rate then affect its congestion window, which depends on
net.ipv4.tcp_congestion_control.

Load and partitions: in each region, one client writes and another reads, both at the local server
and in an open loop. Then the leader's region is partitioned from all others, and after that the
region nearest to the leader. Connections stay open but no data passes, as when a cable is cut. A
partition lasts until all other regions have written again, and at least as long as --cut. Then it
is healed.

Results: the write and read latency of each region, counted from the scheduled send time. `round
trips` is the median write latency divided by the round-trip time to the leader (in the leader's
region, to the nearest quorum); it cannot be less than one. `write downtime` is the longest time in
which no client of the other regions had a write acknowledged. `recovery time` is the time from the
end of a partition until a client of that region had a write acknowledged, which requires its server
to have caught up.

Metrics for --fail-if are those of the first system, and the worst of all regions and runs: writes
and reads with .mean, .p50, .p90, .p99, .p99.9, .p99.99 or .max; without-leader and without-follower
(write downtime while that region is partitioned); back (recovery time); round-trips; leader-changes
(while there was no partition); lost (connections) and expired (sessions).";

/// Measures a multi-region ensemble with emulated WAN latency and network partitions
///
/// It starts the servers itself, all on this machine, and delays the traffic between them.
#[derive(Clone, Debug, Args, Serialize)]
#[command(after_long_help = EXAMPLES)]
pub struct DistanceArgs {
    /// Round-trip time between any two regions, or for each pair: eu-us=80ms,eu-asia=200ms,us-asia=150ms.
    #[arg(long, default_value = "80ms", value_parser = RoundTrips::parse, value_name = "TIME|REGION-REGION=TIME,...")]
    pub rtt: RoundTrips,
    /// Random delay added in each direction: a percentage of the one-way delay (25%), or a time per round trip (20ms).
    #[arg(long, default_value = "0", value_parser = Jitter::parse, value_name = "PERCENT%|TIME")]
    pub jitter: Jitter,
    /// Percentage of the data that is lost and retransmitted a round trip later.
    #[arg(long, default_value = "0", value_parser = parse_loss, value_name = "PERCENT%")]
    pub loss: f64,
    /// Delay IP packets instead of stream data, so that the kernel's TCP behaves as on a real WAN link. Needs root.
    #[arg(long)]
    pub packets: bool,
    /// Regions, with one server each: their number, or their names. The last one is the initial leader. [default: those
    /// of --rtt, or 3]
    #[arg(long = "places", value_parser = Regions::parse, value_name = "N|NAME,...")]
    #[serde(rename = "places")]
    pub regions: Option<Regions>,
    /// A system to measure: KIND, KIND:PROGRAM, NAME=KIND or NAME=KIND:PROGRAM, followed by settings. The kinds are
    /// ringkeeper and zookeeper. May be given several times: the runs of the systems are interleaved. [default:
    /// ringkeeper]
    #[arg(long, value_name = "[NAME=]KIND [KEY=VALUE ...]")]
    #[serde(serialize_with = "crate::servers::settings::serialize_variant_flags")]
    pub variant: Vec<String>,
    /// Number of runs of each system.
    #[arg(short = 'n', long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1_000), value_name = "N")]
    pub repetitions: u32,
    /// Duration of the measured load, before the first network partition.
    #[arg(short = 't', long, default_value = "10s", value_parser = parse_duration, value_name = "TIME")]
    #[serde(serialize_with = "seconds")]
    pub duration: Duration,
    /// Duration of the load before measuring starts.
    #[arg(short, long, default_value = "3s", value_parser = parse_duration, value_name = "TIME")]
    #[serde(serialize_with = "seconds")]
    pub warmup: Duration,
    /// Writes per second in each region; the read rate is the same.
    #[arg(long, default_value = "50", value_name = "PER_SECOND", value_parser = rate)]
    pub rate: f64,
    /// Minimum duration of each network partition; 0 disables partitions.
    #[arg(long, default_value = "3s", value_parser = parse_duration, value_name = "TIME")]
    #[serde(serialize_with = "seconds")]
    pub cut: Duration,
    /// Session timeout to request; the server may negotiate a different one.
    #[arg(long, default_value = "10s", value_parser = parse_duration, value_name = "TIME")]
    #[serde(serialize_with = "seconds")]
    pub session_timeout: Duration,
    /// Timeout for each step, such as an election or the recovery of a region. The run fails if a step takes longer.
    #[arg(long, default_value = "60s")]
    #[arg(value_parser = parse_duration, value_name = "TIME")]
    #[serde(rename = "patience", serialize_with = "seconds")]
    pub timeout: Duration,
    /// Directory under which servers keep their data while they run.
    #[arg(long, default_value = "target/distance", value_name = "DIR")]
    #[serde(skip)]
    pub dir: PathBuf,
    /// Keep the server logs in this directory.
    #[arg(long, value_name = "DIR")]
    #[serde(skip)]
    pub logs: Option<PathBuf>,
    #[command(flatten)]
    #[serde(flatten)]
    pub limits: Thresholds<DistanceResults>,
    #[command(flatten)]
    #[serde(skip)]
    pub output: SummaryArgs,
}

impl DistanceArgs {
    pub fn topology(&self) -> Result<Topology, String> {
        Topology::new(&self.rtt, self.regions.as_ref())
    }

    /// Parses `--variant`, and checks that the programs exist and that the names are distinct.
    pub fn checked_variants(&self) -> Result<Vec<Variant>> {
        let default = ["ringkeeper".to_owned()];
        let named = if self.variant.is_empty() { &default } else { self.variant.as_slice() };
        let mut variants: Vec<Variant> = Vec::new();
        for text in named {
            let entry = VariantEntry::from_flag(text).with_context(|| format!("--variant {:?}", redact(text)))?;
            for variant in expand(entry, &Settings::default())? {
                variant.check()?;
                if variants.iter().any(|other| other.name == variant.name) {
                    bail!("two systems are named {:?}: give them different names, as in a=ringkeeper", variant.name);
                }
                variants.push(variant);
            }
        }
        Ok(variants)
    }
}
