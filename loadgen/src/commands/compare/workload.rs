//! A workload is a loadgen command that runs against every variant. This module expands the definition's entries into
//! workloads, and builds their command lines.

use super::disk::format_sync_delay;
use super::workload_command::{
    CommandKind, EXPECTED_ONE_COMMAND, Requirements, SETUP_TIME, WorkloadCommand, requirements,
};
use crate::arguments::parse_error::error_message;
use crate::arguments::serialize::redacted_list;
use crate::reports::curve_position::CurvePosition;
use crate::results::metric::of_command;
use crate::servers::metrics::Source;
use crate::units::exact;
use anyhow::{Context, Result, bail, ensure};
use clap::Parser;
use itertools::Itertools;
use ringkeeper_config::secret::may_be_secret;
use ringkeeper_connect::{redact, without_secrets};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// A validated command that is measured on every variant.
#[derive(Clone, Debug, Serialize)]
pub struct Workload {
    pub name: String,
    pub command: CommandKind,
    #[serde(serialize_with = "redacted_list")]
    pub options: Vec<String>,
    /// Time that the servers add to every fsync, if a slower disk is emulated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sync_delay_us: Option<u64>,
    /// `name` without the suffix for the emulated disk, such as ", fsync +2 ms".
    #[serde(skip)]
    pub base_name: String,
    /// `None` unless the command is `run`.
    #[serde(skip)]
    pub run_load: Option<RunLoad>,
    /// Position on a throughput/latency curve; only for `run`.
    #[serde(skip)]
    pub curve: Option<CurvePosition>,
    #[serde(skip)]
    pub estimated_duration: Duration,
    /// Injects faults, and so needs an ensemble that survives them.
    #[serde(skip)]
    pub injects_faults: bool,
}

/// How a `run` workload generates its load.
#[derive(Clone, Copy, Debug)]
pub struct RunLoad {
    /// Number of threads of all generators together.
    pub threads: usize,
    pub pacing: Pacing,
}

/// What determines when a request is sent.
#[derive(Clone, Copy, Debug)]
pub enum Pacing {
    /// Requests are sent at an offered rate.
    OpenLoop,
    /// A closed loop with one request in flight.
    SingleClient,
    /// A closed loop with several requests in flight.
    Concurrent,
}

/// A `[[workload]]` table of the file, or a `--run` or `--failover` flag, before validation.
#[derive(Clone, Debug, Deserialize)]
// Sets the text of the parse error for an entry that is not a table.
#[serde(expecting = "struct WorkloadFile")]
pub struct WorkloadEntry {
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

impl WorkloadEntry {
    pub fn from_flag(command: CommandKind, options: &str) -> WorkloadEntry {
        let commands = BTreeMap::from([(command.to_string(), options.to_owned())]);
        // Each word is masked separately, so that the options after a secret still distinguish the names.
        let shown = match shlex::split(options) {
            Some(words) if redact(options) != options => redact_options(&words),
            _ => redact(options).into_owned(),
        };
        WorkloadEntry { name: format!("{command} {shown}"), rates: None, commands }
    }

    /// Returns the workloads of this entry, one for each rate. `generators` apply only to `run`.
    pub fn expand(self, generators: &[String]) -> Result<Vec<Workload>> {
        // The message omits the name, which for a flag contains the options, and so the password.
        let mut options = self.commands.values().filter_map(|options| shlex::split(options)).flatten();
        ensure!(
            options.all(|option| option.split('=').next() != Some("--auth")),
            "the options of a workload are recorded in the results: pass --auth to `loadgen compare` itself"
        );
        let error_context = || {
            let name = redact(&self.name);
            let mut words = name.split(' ').map(|word| if may_be_secret(word) { "***" } else { word });
            format!("workload {:?}", words.join(" "))
        };
        let generators: Vec<String> = generators.iter().map(|command| format!("--generator={command}")).collect();
        let Some(rates) = &self.rates else {
            return Ok(vec![Workload::new(self.clone(), &generators).with_context(error_context)?]);
        };
        if rates.is_empty() || !self.commands.contains_key(CommandKind::Run.name()) {
            bail!("{}: rates needs `run`, and at least one rate", error_context());
        }
        let at_rate = |rate: &f64| {
            let entry = WorkloadEntry { name: format!("{}, {}/s offered", self.name, exact(*rate)), ..self.clone() };
            Workload::new(entry, &[&generators[..], &[format!("--rate={rate}")]].concat()).with_context(error_context)
        };
        rates.iter().map(at_rate).collect()
    }
}

impl Workload {
    /// Validates an entry by parsing its command line, which reads any files that it names. `run_options` are added if
    /// the command is `run`.
    fn new(entry: WorkloadEntry, run_options: &[String]) -> Result<Workload> {
        let given = entry.commands.iter().map(|(name, options)| Some((CommandKind::from_name(name)?, options)));
        let [(command, options)] = given.collect::<Option<Vec<_>>>().context(EXPECTED_ONE_COMMAND)?[..] else {
            bail!(EXPECTED_ONE_COMMAND);
        };
        let mut options = shlex::split(options).context("unterminated quote")?;
        if command == CommandKind::Run {
            options.extend_from_slice(run_options);
        }
        // The options are only parsed here, so placeholders stand in for the servers and files.
        let addresses = ["127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"].map(str::to_owned);
        let context =
            RunContext { addresses: &addresses, pids: &[1], json: "-", hdr_log: "-", seed: 1, ..RunContext::default() };
        let line = std::iter::once("loadgen".to_owned()).chain(build_arguments(command, &options, &context));
        let mut parsed = WorkloadCommand::try_parse_from(line)
            .map_err(|error| anyhow::anyhow!("{}", error_message(&without_secrets(error, &options))))?;
        parsed.resolve_connection().map_err(anyhow::Error::msg)?;
        let Requirements { server_count, estimated_duration, injects_faults } = requirements(&parsed)?;
        ensure!(server_count == addresses.len(), "remove -s: the variants determine the servers");
        let (run_load, curve) = if let WorkloadCommand::Run(args) = &parsed {
            let plan = args.plan().map_err(anyhow::Error::msg)?;
            let pacing = match plan.rate {
                Some(_) => Pacing::OpenLoop,
                None if plan.connections * plan.depth == 1 => Pacing::SingleClient,
                None => Pacing::Concurrent,
            };
            let curve = serde_json::to_value(&plan)?.as_object().map(CurvePosition::from_settings);
            (Some(RunLoad { threads: plan.all_threads(), pacing }), curve)
        } else {
            (None, None)
        };
        Ok(Workload {
            name: entry.name.clone(),
            command,
            options,
            sync_delay_us: None,
            base_name: entry.name,
            run_load,
            curve,
            estimated_duration: estimated_duration + SETUP_TIME,
            injects_faults,
        })
    }

    /// Returns a `run` workload without options.
    #[cfg(test)]
    pub fn for_test(name: &str, threads: usize, pacing: Pacing) -> Workload {
        Workload {
            name: name.into(),
            command: CommandKind::Run,
            options: Vec::new(),
            sync_delay_us: None,
            base_name: name.into(),
            run_load: Some(RunLoad { threads, pacing }),
            curve: None,
            estimated_duration: Duration::ZERO,
            injects_faults: false,
        }
    }

    /// Returns this workload on a disk whose fsyncs take `delay` longer.
    pub fn with_sync_delay(&self, delay: Duration) -> Workload {
        let sync_delay_us = delay.as_micros() as u64;
        let suffix = format!(", {}", format_sync_delay(sync_delay_us));
        let curve = self.curve.as_ref().map(|curve| curve.with_suffix(&suffix));
        Workload { name: self.name.clone() + &suffix, sync_delay_us: Some(sync_delay_us), curve, ..self.clone() }
    }

    /// Returns the key of the metric by which the verdict is made. `all_kept_up`: no variant missed the offered rate.
    pub fn primary_metric(&self, all_kept_up: bool) -> &'static str {
        match (self.command, self.run_load.map(|load| load.pacing)) {
            // At a fixed rate only latency can differ. Under overload, however, latency only reflects the length of the
            // run.
            (_, Some(Pacing::OpenLoop)) if all_kept_up => "p99_us",
            (_, Some(Pacing::SingleClient)) => "p50_us",
            (CommandKind::Neighbours, _) => "read_p99_us",
            (command, _) => &of_command(command.name())[0].key,
        }
    }

    /// Returns the command line, without the program.
    pub fn arguments(&self, context: &RunContext<'_>) -> Vec<String> {
        build_arguments(self.command, &self.options, context)
    }
}

/// Joins options for display, with their secrets masked.
pub fn redact_options(options: &[String]) -> String {
    options.iter().map(|option| redact(option)).join(" ")
}

/// Joins a workload's own options with the arguments from `context` that its command takes.
fn build_arguments(command: CommandKind, options: &[String], context: &RunContext<'_>) -> Vec<String> {
    let has_option = |name: &str| options.iter().any(|option| option.split('=').next() == Some(name));
    let mut line = vec![command.to_string(), "-s".into(), context.addresses.join(",")];
    line.extend_from_slice(options);
    if command.takes_server_pids() && !context.pids.is_empty() {
        line.extend(["--server-pid".into(), context.pids.iter().join(",")]);
    }
    if command == CommandKind::Run {
        if !has_option("--server-metrics") {
            line.extend(context.metrics.iter().map(|source| format!("--server-metrics={}", source.argument())));
        }
        if !has_option("--steady-warmup") {
            line.extend(context.steady_warmup.map(|time| format!("--steady-warmup={}s", time.as_secs_f64())));
        }
    }
    if command.takes_seed() && !has_option("--seed") {
        line.extend(["--seed".into(), context.seed.to_string()]);
    }
    line.extend(["--quiet".into(), "--json".into(), context.json.into()]);
    line.extend(["--hdr-log".into(), context.hdr_log.into()]);
    line
}
