//! The flags that choose a fault and its target, and their form in a result file.

use super::choice::{Kind, Target};
use crate::arguments::serialize::{redacted, seconds};
use crate::arguments::server_list::{Server, check_distinct};
use crate::units::parse_duration;
use clap::Args;
use serde::Serialize;
use std::time::Duration;

const NO_EFFECT_HINT: &str =
    "; if it takes effect late, raise --downtime; if it is not meant to interrupt the server, add --allow-no-effect";

/// Flags that describe a fault.
#[derive(Clone, Debug, Args, Serialize)]
pub struct FaultArgs {
    /// Fault to inject into the server.
    #[arg(long, value_enum)]
    #[serde(skip)]
    pub fault: Option<Kind>,
    /// Command that injects the fault, instead of a signal to a process on this machine.
    #[arg(long, conflicts_with = "fault", value_name = "COMMAND")]
    #[serde(serialize_with = "redacted")]
    pub fault_command: Option<String>,
    /// Command that starts the server, or undoes the fault command. It may exit, or run the server in the foreground;
    /// its output is not shown. Without it, a killed process is restarted with its original command line, environment
    /// and working directory, and keeps running after loadgen exits. For a child of `ringkeeper dev`, loadgen first
    /// waits 15 s for `dev` to restart it.
    #[arg(long, value_name = "COMMAND")]
    #[serde(serialize_with = "redacted")]
    pub start_command: Option<String>,
    /// Another program (systemd, Kubernetes) restarts the server: loadgen only waits for it.
    #[arg(long, conflicts_with = "start_command")]
    pub restarts_itself: bool,
    /// Accept a fault command without a visible effect, such as one that only adds latency. Otherwise that is a
    /// failure.
    #[arg(long, requires = "fault_command")]
    pub allow_no_effect: bool,
    /// End of the messages about a fault without an effect. A command that lacks the options in it clears it.
    #[arg(skip = NO_EFFECT_HINT)]
    #[serde(skip)]
    pub no_effect_hint: &'static str,
    /// Server to inject the fault into.
    #[arg(long, value_enum, default_value_t = Target::Leader)]
    pub target: Target,
    /// Minimum time before the server is restarted (another program may restart it earlier, as `ringkeeper dev` does
    /// after a second).
    #[arg(long, default_value = "1s", value_parser = parse_duration, value_name = "TIME")]
    #[serde(serialize_with = "seconds")]
    pub downtime: Duration,
    /// Timeout for each step, such as a failover or the start of a server. The run fails if a step takes longer.
    #[arg(long, default_value = "60s")]
    #[arg(value_parser = parse_duration, value_name = "TIME")]
    #[serde(rename = "patience", serialize_with = "seconds")]
    pub timeout: Duration,
}

impl FaultArgs {
    /// Returns the kind of fault, if the user asked for one.
    pub fn chosen(&self) -> Option<Kind> {
        if self.fault_command.is_some() { Some(Kind::Command) } else { self.fault }
    }

    /// Returns the kind of fault, for a command that always needs one. The default is `Kill`.
    pub fn kind(&self) -> Kind {
        self.chosen().unwrap_or(Kind::Kill)
    }

    /// Returns true if the target must be watched for an effect. A signal always has one.
    pub fn needs_effect_watch(&self) -> bool {
        self.fault_command.is_some() && !self.allow_no_effect
    }

    /// Checks the flags of a command that can run without a fault.
    pub fn check_if_chosen(&self, servers: &[Server]) -> Result<(), String> {
        if self.chosen().is_some() { self.check(servers) } else { Ok(()) }
    }

    /// Checks the flags that depend on each other.
    pub fn check(&self, servers: &[Server]) -> Result<(), String> {
        if servers.len() < 3 {
            let count = servers.len();
            return Err(format!(
                "--servers lists {count}: an ensemble needs at least three servers to survive a fault; list all of them"
            ));
        }
        check_distinct(servers)?;
        if self.fault_command.is_some() && self.start_command.is_none() && !self.restarts_itself {
            return Err("--fault-command needs a --start-command that undoes it, or --restarts-itself".into());
        }
        if self.fault == Some(Kind::Pause) && (self.start_command.is_some() || self.restarts_itself) {
            return Err("--fault pause is undone with SIGCONT: there is no server to restart".into());
        }
        if self.downtime >= self.timeout {
            return Err("--downtime must be shorter than --timeout".into());
        }
        Ok(())
    }
}

/// Settings of a command with faults, as its JSON document has them.
#[derive(Serialize)]
pub struct Settings<'a, CommandArgs> {
    #[serde(flatten)]
    pub args: &'a CommandArgs,
    pub fault: Option<Kind>,
    pub seed: u64,
}
