//! The command line of `compare`.

use crate::arguments::credentials::Credentials;
use crate::units::parse_duration;
use clap::{Arg, Args};
use serde::Serialize;
use std::path::PathBuf;
use std::time::Duration;

pub const EXAMPLES: &str = "\
Examples:
  fsync and batching settings on your disk and on a slower one, in about four minutes; then open
  fsync/report.html:
      loadgen compare bench-results/fsync.toml -o fsync

  The same for up to ten minutes, if that is needed to decide every comparison:
      loadgen compare bench-results/fsync.toml -o fsync --until-decided 10m

  Two log drivers, three servers each, on a disk whose fsync takes 2 ms longer:
      loadgen compare -o drivers --variant log.driver=uring-dsync --variant log.driver=thread \\
          --sync-delay 2ms --run '-c 64 -d 64 --read-ratio 0' --run '-c 1 --read-ratio 0'

  Ringkeeper vs. Debian's ZooKeeper, with a failover of each:
      loadgen compare -o versus --variant ringkeeper --variant zookeeper \\
          --run '-c 64 --read-ratio 0' --failover '-n 5'

  Two builds of a server, in continuous integration: exit status 4 if the new one is likely worse:
      loadgen compare -o builds --variant old=ringkeeper:/opt/old/ringkeeper \\
          --variant new=ringkeeper:target/release/ringkeeper \\
          --run '-c 64 -d 64' --repetitions 5 --baseline old --fail-if-worse

  Check a file, and show what would be run and for how long:
      loadgen compare bench-results/zookeeper.toml -o results --plan

The file:
      title = \"Log drivers\"
      servers = 3                         # of each ensemble
      repetitions = 3
      baseline = \"zookeeper\"              # compare the others with it; otherwise each pair
      sync_delays = [\"0ms\", \"2ms\"]        # as --sync-delay; only if all variants are Ringkeeper
      generators = [\"ssh load1 loadgen\"]  # as --generator, for every run workload
      steady_warmup = true                # false is --no-steady-warmup
      [settings]                          # of all variants: any key of zoo.cfg
      tickTime = 2000
      [[variant]]
      name = \"ringkeeper\"                 # kind is ringkeeper (default), zookeeper or command
      binary = \"/opt/ringkeeper\"          # default: in loadgen's directory, or on the PATH
      [variant.settings]
      dataLogDir = \"/mnt/nvme\"            # each server gets a temporary directory below it
      [variant.matrix]                    # a variant for each combination
      log.driver = [\"uring-dsync\", \"thread\"]
      log.durability = [\"always\", \"os\"]
      [[variant]]
      name = \"zookeeper\"
      kind = \"zookeeper\"
      class_path = \"/usr/share/java/*\"    # and java = \"/usr/bin/java\"; default: Debian's
      jvm = [\"-Xmx1g\"]
      [[variant]]
      name = \"containers\"
      kind = \"command\"                    # {dir} is a fresh directory
      start = \"docker compose up -d\"
      stop = \"docker compose down\"
      addresses = [\"127.0.0.1:2181\", \"127.0.0.1:2182\", \"127.0.0.1:2183\"]
      pids = \"pgrep -x ringkeeper\"        # default: the processes that listen on the addresses
      [[variant]]
      name = \"hosts\"
      kind = \"command\"                    # *_each runs for every address: {id}, {host}, {port}
      addresses = [\"zk1:2181\", \"zk2:2181\", \"zk3:2181\"]
      start_each = \"ssh {host} ./start-server {id} {settings}\"
      stop_each = \"ssh {host} ./stop-server\"
      metrics = \"http://{host}:7000\"      # CPU time, memory and fsyncs
      software = \"ringkeeper\"             # whose settings: ringkeeper (default), zookeeper, other
      matrix = { log.durability = [\"always\", \"os\"] }
      [[workload]]
      name = \"writes 64 x 64\"
      run = \"-c 64 -d 64 --read-ratio 0\"  # options of `loadgen run`
      [[workload]]
      name = \"writes\"
      run = \"-c 64 --read-ratio 0\"
      rates = [5000, 20000, 80000]        # a workload for each, and a throughput/latency curve
      [[workload]]
      name = \"leader killed\"
      failover = \"--fault kill -n 5\"      # also watch, sessions, verify, neighbours

In a start command, {settings} becomes --set KEY=VALUE for each setting, and {config} the path of a
local zoo.cfg with the settings and loadgen's defaults. Settings that are misspelt or have no effect
are rejected before anything starts.

Method: in each repetition each variant is started with fresh data, gets all workloads, and is
stopped. The order of the variants rotates. Before each run workload the servers are warmed up until
their CPU per operation no longer falls; a JVM first gets at least 30 s of mixed load. A result is
the median of the repetitions with their minimum and maximum; a column with max in its name is the
maximum of all.

Verdicts: variants are compared in pairs of the same repetition, and each ratio has a 95 %
confidence interval. They are different (better or worse) if all of it is more than 5 % away from 1,
and equivalent if all of it is within 10 %. Otherwise the verdict is \"cannot tell\". The primary
metric of a run is its throughput; p50 latency with a single client; p99 latency at an offered rate.

Output: report.html with charts and a verdict, compare.md with the tables, compare.json with every
result, pictures/ with the charts as SVG, runs/ with the JSON, the HdrHistogram log and the output
of every run, logs/ with the server logs.";

/// Compares settings or systems: runs them interleaved under the same load, and separates differences from noise
///
/// Ensembles run on this machine or are started by your commands, each with fresh data. Keep the machines otherwise
/// idle.
#[derive(Clone, Debug, Args, Serialize)]
#[command(after_long_help = EXAMPLES)]
#[command(mut_args(adapt_connection_help))]
pub struct CompareArgs {
    /// TOML file with the variants to compare and their workloads.
    #[arg(value_name = "FILE")]
    pub definition: Option<PathBuf>,
    /// Directory for all results. It is created if it is missing, and must not contain results already.
    #[arg(short, long, value_name = "DIR")]
    pub output: PathBuf,
    /// A variant: KIND, KIND:PROGRAM, NAME=KIND or NAME=KIND:PROGRAM, and settings; or only settings, for Ringkeeper.
    /// Added to those of the file.
    #[arg(long, value_name = "[NAME=]KIND [KEY=VALUE ...]")]
    pub variant: Vec<String>,
    /// A workload of `loadgen run` with these options. Added to those of the file.
    #[arg(long, value_name = "OPTIONS", allow_hyphen_values = true)]
    pub run: Vec<String>,
    /// A workload of `loadgen failover` with these options.
    #[arg(long, value_name = "OPTIONS", allow_hyphen_values = true)]
    pub failover: Vec<String>,
    /// Number of servers in each ensemble. [default: from the file, or 3]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=9))]
    pub servers: Option<u8>,
    /// Repetitions of each variant. [default: from the file, or 3]
    #[arg(short = 'n', long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000))]
    pub repetitions: Option<u32>,
    /// Add repetitions, to ten or more, until the primary metric of every comparison is different or equivalent, or
    /// until this time has passed since the start.
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    #[serde(skip)]
    pub until_decided: Option<Duration>,
    /// The variant that the others are compared with. [default: from the file, or each pair is compared]
    #[arg(long, value_name = "NAME")]
    pub baseline: Option<String>,
    /// Exit with status 4 if a metric of another variant is worse than the baseline's, or undecided and likely worse.
    #[arg(long)]
    pub fail_if_worse: bool,
    /// Emulate slower disks: Ringkeeper adds this time to every fsync. Each workload is measured with each delay.
    /// [default: from the file]
    #[arg(long, value_name = "TIME,...", value_delimiter = ',')]
    pub sync_delay: Vec<String>,
    /// Use only the workloads' own --warmup. That is quicker, and unfair to a JVM.
    #[arg(long)]
    pub no_steady_warmup: bool,
    /// Directory under which servers keep their data while they run. The results depend on its disk.
    #[arg(long, default_value = "target/compare", value_name = "DIR")]
    pub dir: PathBuf,
    /// Show the plan without running anything.
    #[arg(long)]
    #[serde(skip)]
    pub plan: bool,
    /// Print only the verdicts and warnings, without progress and tables.
    #[arg(short, long)]
    #[serde(skip)]
    pub quiet: bool,
    #[command(flatten)]
    #[serde(skip)]
    pub credentials: Credentials,
}

/// Adapts the help of a connection option: `compare` ignores its variable, and applies it only to some variants.
fn adapt_connection_help(option: Arg) -> Arg {
    let help = option.get_help().map(ToString::to_string).unwrap_or_default();
    match help.split_once(" [env: ") {
        Some((text, _)) => option.help(text.to_owned()).help_heading("Connection to variants of kind command"),
        None => option,
    }
}
