//! The command line of `neighbours`.

use super::load::Load;
use super::results::NeighboursResults;
use crate::arguments::output::FileArgs;
use crate::arguments::serialize::seconds;
use crate::arguments::server_list::ServerList;
use crate::arguments::values::prefix;
use crate::results::threshold::Thresholds;
use crate::units::parse_duration;
use anyhow::Result;
use clap::{Args, ValueEnum};
use serde::Serialize;
use std::time::Duration;

/// Typical time to create and remove the znodes of one load at scale 1.
const SETUP_TIME: Duration = Duration::from_secs(3);

const EXAMPLES: &str = "\
Examples:
  All loads:
      loadgen neighbours -s 127.0.0.1:2181,127.0.0.1:2182,127.0.0.1:2183

  A million ephemeral znodes expire:
      loadgen neighbours -s zk1,zk2,zk3 --load expire --scale 10 --timeout 5m

  In continuous integration: exit status 4 after an election, a lost connection or a long wait:
      loadgen neighbours -s zk1,zk2,zk3 --fail-if 'elections > 0' --fail-if 'lost > 0' \\
          --fail-if 'read.max > 100ms' --fail-if 'write.max > 100ms'

These loads can make an ensemble unavailable: do not run them in production. The servers must allow
the four-letter command srvr, and 203 connections from one address (maxClientCnxns is 60 unless set;
0 removes the limit).

All clients connect to the leader, and move to another server if they lose their connection. The
light client has a thread of its own and two sessions: one sends 200 reads per second, the other 200
writes. Latency counts from the scheduled time of a request and includes reconnecting, so every
request that was due during a stall shows it. The light client is measured until the last heavy
reply arrives; with close and expire, from the close requests or the session timeout until 200 ms
after the znodes are gone.

Elections are counted as the increase of the epoch. Elections and lost connections during setup and
warm-up are reported separately, and count for --fail-if. A load fails (exit status 1) if none of
its requests succeeds, if a reply has the wrong number of znodes, if ephemeral znodes outlast
--timeout, or if a request of the light client gets no reply.

Metrics for --fail-if: elections, lost (connections) and errors (error replies), summed over the
loads; read and write with .mean, .p50, .p90, .p99, .p99.9, .p99.99 or .max, and gone (time until
the ephemeral znodes are gone), of the worst load.";

/// Measures how heavy clients affect a light client, and whether they cause elections
///
/// Each load creates its znodes, runs once as a warm-up, is measured, and removes its znodes.
#[derive(Clone, Debug, Args, Serialize)]
#[command(after_long_help = EXAMPLES)]
pub struct NeighboursArgs {
    #[command(flatten)]
    #[serde(flatten)]
    pub servers: ServerList,
    /// Heavy loads to run, one after the other. [default: all]
    #[arg(short, long, value_name = "LOAD,...", value_delimiter = ',')]
    pub load: Vec<Load>,
    /// Factor for the numbers of znodes and of writes in flight, from 0.001 to 100. The numbers of clients are fixed.
    #[arg(long, default_value = "1", value_parser = scale, value_name = "FACTOR")]
    pub scale: f64,
    /// Time for which the loads none, count, list and write are measured.
    #[arg(short = 't', long, default_value = "6s", value_parser = positive_duration, value_name = "TIME")]
    #[serde(serialize_with = "seconds")]
    pub duration: Duration,
    /// Time for which each load runs before it is measured; a JVM needs 10s or more. The load expire warms up with
    /// close.
    #[arg(short, long, default_value = "2s", value_parser = parse_duration, value_name = "TIME")]
    #[serde(serialize_with = "seconds")]
    pub warmup: Duration,
    /// Session timeout to request; the server may negotiate a different one.
    #[arg(long, default_value = "30s", value_parser = positive_duration, value_name = "TIME")]
    #[serde(serialize_with = "seconds")]
    pub session_timeout: Duration,
    /// Session timeout to ask for in the load expire. Times count from the one that the server grants.
    #[arg(long, default_value = "6s", value_parser = positive_duration, value_name = "TIME")]
    #[serde(serialize_with = "seconds")]
    pub expire_timeout: Duration,
    /// Timeout for each wait: for a leader, for the next reply, for ephemeral znodes to be removed.
    #[arg(long, default_value = "60s", value_parser = positive_duration, value_name = "TIME")]
    #[serde(serialize_with = "seconds")]
    pub timeout: Duration,
    /// Path under which all znodes are created.
    #[arg(long, default_value = "/loadgen", value_parser = prefix, value_name = "PATH")]
    pub prefix: String,
    #[command(flatten)]
    #[serde(flatten)]
    pub limits: Thresholds<NeighboursResults>,
    #[command(flatten)]
    #[serde(skip)]
    pub files: FileArgs,
    /// Print only the summary, without progress.
    #[arg(short, long)]
    #[serde(skip)]
    pub quiet: bool,
}

impl NeighboursArgs {
    /// Returns the selected loads, each once, in the order of `Load` and not that of the command line.
    pub fn loads(&self) -> Vec<Load> {
        let selected = |load: &Load| self.load.is_empty() || self.load.contains(load);
        Load::value_variants().iter().copied().filter(selected).collect()
    }

    /// Estimates the duration of the run.
    pub fn estimated_duration(&self) -> Duration {
        let measured = |load| match load {
            Load::Close => Duration::ZERO,
            Load::Expire => self.expire_timeout,
            _ => self.duration,
        };
        let setup = SETUP_TIME.mul_f64(self.scale);
        self.loads().into_iter().map(|load| setup + self.warmup + measured(load)).sum()
    }
}

fn scale(text: &str) -> Result<f64, String> {
    let scale: f64 = text.parse().map_err(|_| format!("{text:?} is not a number"))?;
    if (0.001..=100.0).contains(&scale) { Ok(scale) } else { Err("it must be between 0.001 and 100".into()) }
}

fn positive_duration(text: &str) -> Result<Duration, String> {
    let duration = parse_duration(text)?;
    let allowed = Duration::from_millis(1)..=Duration::from_secs(24 * 3600);
    if allowed.contains(&duration) { Ok(duration) } else { Err("it must be between 1ms and 24h".into()) }
}
