//! A workload is a loadgen command that runs against every variant. This module expands the definition's entries into
//! workloads, and builds their command lines.

use super::disk::format_sync_delay;
use super::workload_command::{
    COMMANDS, EXPECTED_ONE_COMMAND, Requirements, SETUP_TIME, WorkloadCommand, requirements,
};
use crate::arguments::parse_error::error_message;
use crate::reports::curve_position::CurvePosition;
use crate::results::metric::of_command;
use crate::servers::metrics::Source;
use crate::units::exact;
use anyhow::{Context, Result, bail, ensure};
use clap::Parser;
use itertools::Itertools;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

#[derive(Clone, Debug, Default, Serialize)]
pub struct Workload {
    pub name: String,
    /// The command: `run`, `failover`, `watch`, `sessions`, `verify` or `neighbours`.
    pub command: &'static str,
    pub options: Vec<String>,
    /// Time that the servers add to every fsync, if a slower disk is emulated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sync_delay_us: Option<u64>,
    /// The name without the disk.
    #[serde(skip)]
    pub load: String,
    /// Threads that generate the load of `run`.
    #[serde(skip)]
    pub threads: usize,
    /// One client waits for each reply.
    #[serde(skip)]
    pub is_single_client: bool,
    /// Position on a throughput/latency curve; only for `run`.
    #[serde(skip)]
    pub curve: Option<CurvePosition>,
    #[serde(skip)]
    pub is_open_loop: bool,
    #[serde(skip)]
    pub estimated_duration: Duration,
    /// Injects faults, and so needs an ensemble that survives them.
    #[serde(skip)]
    pub injects_faults: bool,
}

/// A workload in a file: a name, and a command with its options.
#[derive(Clone, Debug, Deserialize)]
pub struct WorkloadFile {
    name: String,
    /// Offered rates: a workload for each.
    rates: Option<Vec<f64>>,
    /// Options by command name. Exactly one entry is valid.
    #[serde(flatten)]
    commands: BTreeMap<String, String>,
}

/// Arguments of a run in addition to the workload's own options.
#[derive(Debug, Default)]
pub struct RunContext<'a> {
    pub addresses: &'a [String],
    pub pids: &'a [u32],
    pub metrics: &'a [Source],
    /// Minimum of `--steady-warmup`.
    pub steady_warmup: Option<Duration>,
    /// Path of the result file.
    pub json: &'a str,
    /// Path of the HdrHistogram log.
    pub hdr_log: &'a str,
    /// Seed, the same for all variants of a repetition.
    pub seed: u32,
}

impl WorkloadFile {
    pub fn from_flag(command: &str, options: &str) -> WorkloadFile {
        let commands = BTreeMap::from([(command.to_owned(), options.to_owned())]);
        WorkloadFile { name: format!("{command} {options}"), rates: None, commands }
    }

    /// Returns the workloads of this entry, one for each rate. `generators` apply only to `run`.
    pub fn expand(self, generators: &[String]) -> Result<Vec<Workload>> {
        // The message omits the name, which may be the options.
        let mut options = self.commands.values().filter_map(|options| shlex::split(options)).flatten();
        ensure!(
            options.all(|option| option.split('=').next() != Some("--auth")),
            "the options of a workload are recorded in the results: pass --auth to `loadgen compare` itself"
        );
        let error_context = || format!("workload {:?}", self.name);
        let generators: Vec<String> = generators.iter().map(|command| format!("--generator={command}")).collect();
        let Some(rates) = &self.rates else {
            return Ok(vec![Workload::new(self.clone(), &generators).with_context(error_context)?]);
        };
        if rates.is_empty() || !self.commands.contains_key("run") {
            bail!("{}: rates needs `run`, and at least one rate", error_context());
        }
        let at_rate = |rate: &f64| {
            let file = WorkloadFile { name: format!("{}, {}/s offered", self.name, exact(*rate)), ..self.clone() };
            Workload::new(file, &[&generators[..], &[format!("--rate={rate}")]].concat()).with_context(error_context)
        };
        rates.iter().map(at_rate).collect()
    }
}

impl Workload {
    /// Validates an entry by parsing its command line, which reads any files that it names. `run_options` are added if
    /// the command is `run`.
    fn new(file: WorkloadFile, run_options: &[String]) -> Result<Workload> {
        let known = |command: &String| COMMANDS.into_iter().find(|known| known == command);
        let given = file.commands.iter().map(|(command, options)| Some((known(command)?, options)));
        let [(command, options)] = given.collect::<Option<Vec<_>>>().context(EXPECTED_ONE_COMMAND)?[..] else {
            bail!(EXPECTED_ONE_COMMAND);
        };
        let mut options = shlex::split(options).context("unterminated quote")?;
        if command == "run" {
            options.extend_from_slice(run_options);
        }
        let mut workload =
            Workload { load: file.name.clone(), name: file.name, command, options, ..Workload::default() };
        // The options are only parsed here, so placeholders stand in for the servers and files.
        let addresses = ["127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"].map(str::to_owned);
        let context =
            RunContext { addresses: &addresses, pids: &[1], json: "-", hdr_log: "-", seed: 1, ..RunContext::default() };
        let line = std::iter::once("loadgen".to_owned()).chain(workload.arguments(&context));
        let mut parsed =
            WorkloadCommand::try_parse_from(line).map_err(|error| anyhow::anyhow!("{}", error_message(&error)))?;
        parsed.resolve_connection().map_err(anyhow::Error::msg)?;
        let Requirements { servers, estimated_duration, injects_faults } = requirements(&parsed)?;
        ensure!(servers == addresses.len(), "remove -s: the variants determine the servers");
        workload.estimated_duration = estimated_duration + SETUP_TIME;
        workload.injects_faults = injects_faults;
        if let WorkloadCommand::Run(args) = &parsed {
            let plan = args.plan().map_err(anyhow::Error::msg)?;
            workload.is_open_loop = plan.rate.is_some();
            workload.threads = plan.all_threads();
            workload.is_single_client = !workload.is_open_loop && plan.connections * plan.depth == 1;
            workload.curve = serde_json::to_value(&plan)?.as_object().map(CurvePosition::of);
        }
        Ok(workload)
    }

    /// Returns this workload on a disk whose fsyncs take `delay` longer.
    pub fn with_sync_delay(&self, delay: Duration) -> Workload {
        let sync_delay_us = delay.as_micros() as u64;
        let suffix = format!(", {}", format_sync_delay(sync_delay_us));
        let curve = self.curve.as_ref().map(|curve| curve.with_suffix(&suffix));
        Workload { name: self.name.clone() + &suffix, sync_delay_us: Some(sync_delay_us), curve, ..self.clone() }
    }

    /// Returns the key of the metric by which the verdict is made.
    pub fn primary_metric(&self, all_kept_up: bool) -> &'static str {
        match self.command {
            // At a fixed rate only latency can differ. Under overload, however, latency only reflects the length of the
            // run.
            "run" if self.is_open_loop && all_kept_up => "p99_us",
            "run" if self.is_single_client => "p50_us",
            "neighbours" => "read_p99_us",
            command => &of_command(command)[0].key,
        }
    }

    fn has_option(&self, name: &str) -> bool {
        self.options.iter().any(|option| option.split('=').next() == Some(name))
    }

    /// Returns the command line, without the program.
    pub fn arguments(&self, context: &RunContext<'_>) -> Vec<String> {
        let mut line = vec![self.command.to_owned(), "-s".into(), context.addresses.join(",")];
        line.extend(self.options.iter().cloned());
        if ["run", "watch", "sessions"].contains(&self.command) && !context.pids.is_empty() {
            line.extend(["--server-pid".into(), context.pids.iter().join(",")]);
        }
        if self.command == "run" {
            if !self.has_option("--server-metrics") {
                line.extend(context.metrics.iter().map(|source| format!("--server-metrics={}", source.argument())));
            }
            if !self.has_option("--steady-warmup") {
                line.extend(context.steady_warmup.map(|time| format!("--steady-warmup={}s", time.as_secs_f64())));
            }
        }
        if ["run", "failover", "verify"].contains(&self.command) && !self.has_option("--seed") {
            line.extend(["--seed".into(), context.seed.to_string()]);
        }
        line.extend(["--quiet".into(), "--json".into(), context.json.into()]);
        line.extend(["--hdr-log".into(), context.hdr_log.into()]);
        line
    }
}
