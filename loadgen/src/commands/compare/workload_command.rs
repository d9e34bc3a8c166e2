//! Inspects the command line of a workload without running it.

use crate::arguments::credentials::Variables;
use crate::commands::command::Command;
use crate::commands::failover::args::FailoverArgs;
use crate::commands::neighbours::args::NeighboursArgs;
use crate::commands::run::args::RunArgs;
use crate::commands::sessions::SessionsArgs;
use crate::commands::verify::args::VerifyArgs;
use crate::commands::watch::WatchArgs;
use anyhow::{Result, bail};
use clap::Parser;
use serde::Serialize;
use std::fmt;
use std::time::Duration;

/// Estimated time to prepare a run.
pub const SETUP_TIME: Duration = Duration::from_millis(100);
/// Estimated time for the election and the restart in a round of `failover`.
const ROUND_OVERHEAD: Duration = Duration::from_millis(500);

/// The commands that can be a workload. Their options are parsed in advance, to find mistakes before a server starts.
#[derive(Parser)]
#[command(name = "loadgen", max_term_width = 110)]
pub enum WorkloadCommand {
    Run(Box<RunArgs>),
    Failover(Box<FailoverArgs>),
    Watch(Box<WatchArgs>),
    Sessions(Box<SessionsArgs>),
    Verify(Box<VerifyArgs>),
    Neighbours(Box<NeighboursArgs>),
}

impl WorkloadCommand {
    /// Loads the servers and credentials. Environment variables are ignored, because the comparison supplies both.
    pub fn resolve_connection(&mut self) -> Result<(), String> {
        match self {
            WorkloadCommand::Run(args) => args.resolve_connection(Variables::Ignore),
            WorkloadCommand::Failover(args) => args.resolve_connection(Variables::Ignore),
            WorkloadCommand::Watch(args) => args.resolve_connection(Variables::Ignore),
            WorkloadCommand::Sessions(args) => args.resolve_connection(Variables::Ignore),
            WorkloadCommand::Verify(args) => args.resolve_connection(Variables::Ignore),
            WorkloadCommand::Neighbours(args) => args.resolve_connection(Variables::Ignore),
        }
    }
}

/// A `WorkloadCommand` without its options.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum CommandKind {
    Run,
    Failover,
    Watch,
    Sessions,
    Verify,
    Neighbours,
}

impl CommandKind {
    const ALL: [Self; 6] = [Self::Run, Self::Failover, Self::Watch, Self::Sessions, Self::Verify, Self::Neighbours];

    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }

    /// Returns the name on the command line, which is also the key in a `[[workload]]` table.
    pub fn name(self) -> &'static str {
        match self {
            Self::Run => "run",
            Self::Failover => "failover",
            Self::Watch => "watch",
            Self::Sessions => "sessions",
            Self::Verify => "verify",
            Self::Neighbours => "neighbours",
        }
    }

    pub fn takes_server_pids(self) -> bool {
        matches!(self, Self::Run | Self::Watch | Self::Sessions)
    }

    pub fn takes_seed(self) -> bool {
        matches!(self, Self::Run | Self::Failover | Self::Verify)
    }
}

impl fmt::Display for CommandKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

pub const EXPECTED_ONE_COMMAND: &str =
    "either `run`, `failover`, `watch`, `sessions`, `verify` or `neighbours` is needed, with options";

/// What a comparison must know about a command before it runs.
pub struct Requirements {
    /// Number of servers on the command line.
    pub server_count: usize,
    pub estimated_duration: Duration,
    pub injects_faults: bool,
}

/// Validates the options of a command, and returns its requirements. Its connection must have been resolved.
pub fn requirements(command: &WorkloadCommand) -> Result<Requirements> {
    Ok(match command {
        WorkloadCommand::Run(args) => {
            let plan = args.plan().map_err(anyhow::Error::msg)?;
            Requirements {
                server_count: plan.target.servers.len(),
                estimated_duration: plan.warmup + plan.duration,
                injects_faults: false,
            }
        }
        WorkloadCommand::Failover(args) => {
            args.faults.check(&args.servers).map_err(anyhow::Error::msg)?;
            // The load before a fault lasts 1.5 times `--lead` on average.
            let round = args.lead.mul_f64(1.5) + args.faults.downtime + args.settle + ROUND_OVERHEAD;
            Requirements {
                server_count: args.servers.len(),
                estimated_duration: round * args.rounds,
                injects_faults: true,
            }
        }
        WorkloadCommand::Watch(args) => Requirements {
            server_count: args.target.servers.len(),
            estimated_duration: SETUP_TIME,
            injects_faults: false,
        },
        WorkloadCommand::Sessions(args) => {
            args.faults.check_if_chosen(&args.servers).map_err(anyhow::Error::msg)?;
            Requirements {
                server_count: args.servers.len(),
                estimated_duration: args.duration + args.faults.downtime,
                injects_faults: args.faults.chosen().is_some(),
            }
        }
        WorkloadCommand::Verify(args) => {
            args.faults.check_if_chosen(&args.servers).map_err(anyhow::Error::msg)?;
            Requirements {
                server_count: args.servers.len(),
                estimated_duration: args.duration,
                injects_faults: args.faults.chosen().is_some(),
            }
        }
        WorkloadCommand::Neighbours(args) if args.loads().len() == 1 => Requirements {
            server_count: args.servers.len(),
            estimated_duration: args.estimated_duration(),
            injects_faults: false,
        },
        WorkloadCommand::Neighbours(_) => {
            bail!("each load of neighbours is a workload of its own: select one with --load")
        }
    })
}
