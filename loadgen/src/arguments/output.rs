//! Flags that choose the result files and the progress output.

use clap::Args;
use serde::Serialize;
use std::path::PathBuf;

/// Files for the results.
#[derive(Clone, Debug, Args)]
pub struct FileArgs {
    /// Write settings, environment and results to this file as JSON; `-` writes to standard output instead of the
    /// summary.
    #[arg(long, value_name = "FILE")]
    pub json: Option<PathBuf>,
    /// Write the latencies to this file as an HdrHistogram log, in nanoseconds
    ///
    /// Each series has a tag, which you can select with `HistogramLogProcessor -tag`. run, fill and failover write one
    /// interval per second; the untagged lines are the total. The other commands write a single interval; the untagged
    /// line is the total for verify, and the first series for the rest.
    #[arg(long, value_name = "FILE")]
    pub hdr_log: Option<PathBuf>,
}

/// Output of a command that has no periodic progress report.
#[derive(Clone, Debug, Args)]
pub struct SummaryArgs {
    #[command(flatten)]
    pub files: FileArgs,
    /// Print only the summary, without progress.
    #[arg(short, long)]
    pub quiet: bool,
}

/// Reports and their files.
#[derive(Clone, Debug, Args, Serialize)]
pub struct OutputArgs {
    /// Process IDs of servers on this machine, to report their CPU time per operation and their memory.
    #[arg(long, value_name = "PID,...", value_delimiter = ',')]
    pub server_pid: Vec<u32>,
    #[command(flatten)]
    #[serde(skip)]
    pub files: FileArgs,
    /// Seconds between progress lines. [default: 1 on a terminal, 5 elsewhere]
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..))]
    #[serde(skip)]
    pub report_every: Option<u64>,
    /// Print only the summary, without progress.
    #[arg(short, long)]
    #[serde(skip)]
    pub quiet: bool,
}
