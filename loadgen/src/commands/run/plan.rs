//! The plan of a run: the effective settings, from the flags, the workload file and the defaults. A plan can be
//! formatted as a title, and as the command line of a worker.

use super::args::{RunArgs, RunOptions};
use super::workload_settings::WorkloadSettings;
use crate::arguments::credentials::{DEFAULT_SERVER, Variables};
use crate::arguments::output::OutputArgs;
use crate::arguments::serialize::seconds;
use crate::arguments::target::TargetArgs;
use crate::measurement::load::{LoadSpec, Span};
use crate::units::exact;
use anyhow::Result;
use loadgen_driver::engine::Arrival;
use loadgen_driver::workload::{Distribution, Mix, Sizes};
use serde::{Serialize, Serializer};
use std::fmt::Display;
use std::time::Duration;

const DEFAULT_SESSION_TIMEOUT: Duration = Duration::from_secs(30);
const DEFAULT_CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const DEFAULT_CONNECTIONS: usize = 16;
const DEFAULT_VALUE_BYTES: usize = 100;
const DEFAULT_READ_RATIO: f64 = 0.5;
const DEFAULT_KEYS: u64 = 10_000;
const DEFAULT_KEYS_PER_PARENT: u64 = 100;
const DEFAULT_DURATION: Duration = Duration::from_secs(10);
const DEFAULT_WARMUP: Duration = Duration::from_secs(3);
const DEFAULT_SEARCH_STEP_DURATION: Duration = Duration::from_secs(5);
const DEFAULT_SEARCH_STEP_WARMUP: Duration = Duration::from_secs(2);
/// Default depth of an open loop, which must not wait for replies: deep enough that the limit is rarely reached.
const OPEN_LOOP_DEPTH: usize = 256;

/// The effective settings. [`WorkloadSettings`] documents the fields and their defaults.
#[derive(Clone, Debug, Serialize)]
pub struct Plan {
    #[serde(flatten)]
    pub target: TargetArgs,
    pub connections: usize,
    pub depth: usize,
    pub value_size: Sizes,
    #[serde(serialize_with = "serialize_display")]
    pub mix: Mix,
    pub keys: u64,
    #[serde(serialize_with = "serialize_display")]
    pub key_distribution: Distribution,
    pub keys_per_parent: u64,
    pub prefix: String,
    pub rate: Option<f64>,
    pub arrival: Arrival,
    #[serde(serialize_with = "seconds")]
    pub duration: Duration,
    pub ops: Option<u64>,
    #[serde(serialize_with = "seconds")]
    pub warmup: Duration,
    pub threads: usize,
    #[serde(skip)]
    pub seed: Option<u64>,
    #[serde(flatten)]
    pub run_options: RunOptions,
    #[serde(flatten)]
    pub output: OutputArgs,
}

impl RunArgs {
    /// Completes the flags from the workload file, then loads the credentials: see `Credentials::load_with_servers`.
    /// The servers of the file override `RINGKEEPER_SERVERS`. Only this method reads the file, so it may be a pipe.
    pub fn load_workload_and_credentials(&mut self, variables: Variables) -> Result<(), String> {
        if let Some(path) = &self.run_options.workload {
            let file = WorkloadSettings::read(path).map_err(|error| format!("{error:#}"))?;
            self.settings = std::mem::take(&mut self.settings).or(file);
        }
        let servers = self.settings.servers.as_deref().unwrap_or_default();
        self.settings.servers = Some(self.credentials.load_with_servers(servers, Some(DEFAULT_SERVER), variables)?);
        Ok(())
    }

    /// Applies the defaults, and validates the result. Call [`RunArgs::load_workload_and_credentials`] first.
    pub fn plan(&self) -> Result<Plan, String> {
        let plan = Plan::new(self.clone())?;
        let (threads, connections) = (plan.all_threads(), plan.connections);
        if threads > connections {
            return Err(format!(
                "{threads} threads for {connections} connections: each thread needs at least one connection"
            ));
        }
        if plan.run_options.generator.iter().any(|command| command.trim().is_empty()) {
            return Err("--generator needs a command that starts loadgen, such as 'ssh load1 loadgen'".into());
        }
        Ok(plan)
    }
}

impl Plan {
    fn new(args: RunArgs) -> Result<Plan, String> {
        let RunArgs { settings, credentials, run_options, output } = args;
        let searching = run_options.until_saturated.is_some();
        if settings.arrival.is_some() && settings.rate.is_none() && !searching {
            return Err("--arrival applies only to an open loop: it needs --rate".into());
        }
        if settings.ops.is_some() && searching {
            return Err(
                "--until-saturated measures for a fixed duration: it cannot be combined with a number of operations"
                    .into(),
            );
        }
        let default_duration = if searching { DEFAULT_SEARCH_STEP_DURATION } else { DEFAULT_DURATION };
        let default_warmup = if searching { DEFAULT_SEARCH_STEP_WARMUP } else { DEFAULT_WARMUP };
        Ok(Plan {
            target: TargetArgs {
                servers: settings.servers.unwrap_or_else(|| vec![DEFAULT_SERVER.into()]),
                session_timeout: settings.session_timeout.unwrap_or(DEFAULT_SESSION_TIMEOUT),
                connect_timeout: settings.connect_timeout.unwrap_or(DEFAULT_CONNECT_TIMEOUT),
                credentials,
            },
            connections: settings.connections.unwrap_or(DEFAULT_CONNECTIONS),
            depth: settings.depth.unwrap_or(if searching || settings.rate.is_some() { OPEN_LOOP_DEPTH } else { 1 }),
            value_size: settings.value_size.unwrap_or_else(|| Sizes::fixed(DEFAULT_VALUE_BYTES)),
            mix: settings.mix.unwrap_or_else(|| Mix::reads(settings.read_ratio.unwrap_or(DEFAULT_READ_RATIO))),
            keys: settings.keys.unwrap_or(DEFAULT_KEYS),
            key_distribution: settings.key_distribution.unwrap_or_default(),
            keys_per_parent: settings.keys_per_parent.unwrap_or(DEFAULT_KEYS_PER_PARENT),
            prefix: settings.prefix.unwrap_or_else(|| "/loadgen".into()),
            rate: settings.rate,
            arrival: settings.arrival.unwrap_or(Arrival::Poisson),
            duration: settings.duration.unwrap_or(default_duration),
            ops: settings.ops,
            warmup: settings.warmup.unwrap_or(default_warmup),
            threads: settings.threads.unwrap_or(1),
            seed: settings.seed,
            run_options,
            output,
        })
    }

    pub fn span(&self) -> Span {
        self.ops.map_or(Span::Time(self.duration), Span::Operations)
    }

    /// Returns the number of load threads on all machines together.
    pub fn all_threads(&self) -> usize {
        self.threads * self.run_options.generator.len().max(1)
    }

    /// Returns the options of `loadgen run` that send the load of this measurement. They may contain a password.
    pub fn worker_options(&self, load_spec: &LoadSpec) -> Vec<String> {
        let time = |time: Duration| format!("{}s", time.as_secs_f64());
        let mut options = vec![
            format!("--session-timeout={}", time(self.target.session_timeout)),
            format!("--connect-timeout={}", time(self.target.connect_timeout)),
            format!("--connections={}", self.connections),
            format!("--depth={}", self.depth),
            format!("--value-size={}", self.value_size),
            format!("--mix={}", self.mix),
            format!("--keys={}", self.keys),
            format!("--key-distribution={}", self.key_distribution),
            format!("--keys-per-parent={}", self.keys_per_parent),
            format!("--prefix={}", self.prefix),
            format!("--seed={}", load_spec.seed),
            format!("--warmup={}", time(load_spec.warmup)),
            match load_spec.span {
                Span::Time(length) => format!("--duration={}", time(length)),
                Span::Operations(count) => format!("--ops={count}"),
            },
        ];
        if let Some((rate, arrival)) = load_spec.rate {
            options.extend([format!("--rate={rate}"), format!("--arrival={arrival:?}").to_lowercase()]);
        }
        options.extend(self.target.credentials.worker_options(&self.target.servers));
        options
    }

    pub fn title(&self) -> String {
        let noun = if self.connections == 1 { "connection" } else { "connections" };
        let arrival = format!("{:?}", self.arrival).to_lowercase();
        let schedule = match (&self.run_options.until_saturated, self.rate) {
            (Some(bound), _) => format!("open loop ({arrival}) at the highest rate with {bound}"),
            (None, Some(rate)) => format!("open loop of {}/s offered ({arrival})", exact(rate)),
            (None, None) => "closed loop".into(),
        };
        let keys = match self.key_distribution {
            Distribution::Uniform => String::new(),
            other => format!("; keys {other}"),
        };
        let Plan { connections, depth, mix, value_size, .. } = self;
        let servers = self.target.servers.join(",");
        format!(
            "{connections} {noun} x depth {depth} to {servers}; {mix}; values of {value_size} bytes{keys}; {schedule}"
        )
    }
}

fn serialize_display<S: Serializer>(value: &impl Display, s: S) -> Result<S::Ok, S::Error> {
    s.collect_str(value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::{Args, FromArgMatches};

    #[test]
    fn the_workload_file_is_read_only_once() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "connections = 7\ndepth = 9\n").unwrap();
        let line = ["run", "--depth", "3", "--workload", file.path().to_str().unwrap()];
        let matches = RunArgs::augment_args(clap::Command::new("run")).try_get_matches_from(line).unwrap();
        let mut args = RunArgs::from_arg_matches(&matches).unwrap();
        args.load_workload_and_credentials(Variables::Ignore).unwrap();
        file.close().unwrap();
        let plan = args.plan().unwrap();
        assert_eq!((plan.connections, plan.depth), (7, 3));
    }
}
