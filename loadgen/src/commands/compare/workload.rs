//! A workload: a command of loadgen itself, which every variant gets.

use crate::arguments::credentials::Variables;
use crate::arguments::values::error_message;
use crate::commands::command::Command;
use crate::commands::failover::args::FailoverArgs;
use crate::commands::neighbours::args::NeighboursArgs;
use crate::commands::run::args::RunArgs;
use crate::commands::sessions::args::SessionsArgs;
use crate::commands::verify::args::VerifyArgs;
use crate::commands::watch::args::WatchArgs;
use crate::reports::curve_position::CurvePosition;
use crate::results::metric::{Unit, of_command};
use crate::servers::metrics::Source;
use crate::units::exact;
use anyhow::{Context, Result, bail, ensure};
use clap::Parser;
use itertools::Itertools;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// Estimated time to prepare a run.
const SETUP_TIME: Duration = Duration::from_millis(100);
/// Estimated time for the election and the restart in a round of `failover`.
const ROUND_OVERHEAD: Duration = Duration::from_millis(500);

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

    /// Returns the workloads of this entry, whose loads are sent by `generators` if there are any.
    pub fn expand(self, generators: &[String]) -> Result<Vec<Workload>> {
        // The message omits the name, which may be the options.
        let mut options = self.commands.values().filter_map(|options| shlex::split(options)).flatten();
        ensure!(
            options.all(|option| option.split('=').next() != Some("--auth")),
            "the options of a workload are recorded in the results: pass --auth to `loadgen compare` itself"
        );
        let named = || format!("workload {:?}", self.name);
        let generators: Vec<String> = generators.iter().map(|command| format!("--generator={command}")).collect();
        let Some(rates) = &self.rates else {
            return Ok(vec![Workload::new(self.clone(), &generators).with_context(named)?]);
        };
        if rates.is_empty() || !self.commands.contains_key("run") {
            bail!("{}: rates needs `run`, and at least one rate", named());
        }
        let at_rate = |rate: &f64| {
            let file = WorkloadFile { name: format!("{}, {}/s offered", self.name, exact(*rate)), ..self.clone() };
            Workload::new(file, &[&generators[..], &[format!("--rate={rate}")]].concat()).with_context(named)
        };
        rates.iter().map(at_rate).collect()
    }
}

impl Workload {
    /// `run_options` are further options if the command is `run`.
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
        parsed.load().map_err(anyhow::Error::msg)?;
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
        let suffix = format!(", {}", added_to_fsync(sync_delay_us));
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

fn added_to_fsync(us: u64) -> String {
    format!("fsync +{}", if us == 0 { "0 ms".into() } else { Unit::MICROS.short(us as f64) })
}

/// Names the disk whose fsyncs take this many microseconds longer.
pub fn disk_name(sync_delay_us: Option<u64>) -> String {
    match sync_delay_us {
        None | Some(0) => "Real disk".into(),
        Some(us) => format!("Slower disk ({})", added_to_fsync(us)),
    }
}

/// The commands that can be a workload. Their options are parsed in advance, to find mistakes before a server starts.
#[derive(Parser)]
#[command(name = "loadgen", max_term_width = 110)]
enum WorkloadCommand {
    Run(Box<RunArgs>),
    Failover(Box<FailoverArgs>),
    Watch(Box<WatchArgs>),
    Sessions(Box<SessionsArgs>),
    Verify(Box<VerifyArgs>),
    Neighbours(Box<NeighboursArgs>),
}

impl WorkloadCommand {
    fn load(&mut self) -> Result<(), String> {
        match self {
            WorkloadCommand::Run(args) => args.load(Variables::Ignore),
            WorkloadCommand::Failover(args) => args.load(Variables::Ignore),
            WorkloadCommand::Watch(args) => args.load(Variables::Ignore),
            WorkloadCommand::Sessions(args) => args.load(Variables::Ignore),
            WorkloadCommand::Verify(args) => args.load(Variables::Ignore),
            WorkloadCommand::Neighbours(args) => args.load(Variables::Ignore),
        }
    }
}

const COMMANDS: [&str; 6] = ["run", "failover", "watch", "sessions", "verify", "neighbours"];
const EXPECTED_ONE_COMMAND: &str =
    "either `run`, `failover`, `watch`, `sessions`, `verify` or `neighbours` is needed, with options";

/// What a comparison must know about a command before it runs.
struct Requirements {
    /// Number of servers on the command line.
    servers: usize,
    /// Estimated duration.
    estimated_duration: Duration,
    injects_faults: bool,
}

fn requirements(command: &WorkloadCommand) -> Result<Requirements> {
    Ok(match command {
        WorkloadCommand::Run(args) => {
            let plan = args.plan().map_err(anyhow::Error::msg)?;
            Requirements {
                servers: plan.target.servers.len(),
                estimated_duration: plan.warmup + plan.duration,
                injects_faults: false,
            }
        }
        WorkloadCommand::Failover(args) => {
            args.faults.check(&args.servers).map_err(anyhow::Error::msg)?;
            // The load before a fault lasts 1.5 times `--lead` on average.
            let round = args.lead.mul_f64(1.5) + args.faults.downtime + args.settle + ROUND_OVERHEAD;
            Requirements { servers: args.servers.len(), estimated_duration: round * args.rounds, injects_faults: true }
        }
        WorkloadCommand::Watch(args) => {
            Requirements { servers: args.target.servers.len(), estimated_duration: SETUP_TIME, injects_faults: false }
        }
        WorkloadCommand::Sessions(args) => {
            args.faults.check_if_chosen(&args.servers).map_err(anyhow::Error::msg)?;
            Requirements {
                servers: args.servers.len(),
                estimated_duration: args.duration + args.faults.downtime,
                injects_faults: args.faults.chosen().is_some(),
            }
        }
        WorkloadCommand::Verify(args) => {
            args.faults.check_if_chosen(&args.servers).map_err(anyhow::Error::msg)?;
            Requirements {
                servers: args.servers.len(),
                estimated_duration: args.duration,
                injects_faults: args.faults.chosen().is_some(),
            }
        }
        WorkloadCommand::Neighbours(args) if args.loads().len() == 1 => Requirements {
            servers: args.servers.len(),
            estimated_duration: args.estimated_duration(),
            injects_faults: false,
        },
        WorkloadCommand::Neighbours(_) => {
            bail!("each load of neighbours is a workload of its own: select one with --load")
        }
    })
}
