//! A variant: a system and its settings.

use crate::cli::{Cli, Command, resolve};
use anyhow::{Context, Result, bail};
use clap::Parser;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use toml::{Table, Value};

/// Class path of Debian's packages, unless the environment sets another.
const CLASS_PATH: &str = "/usr/share/java/slf4j-simple.jar:/usr/share/java/zookeeper.jar:/usr/share/java/*";
const CLASS_PATH_VARIABLE: &str = "ZOOKEEPER_CLASS_PATH";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Settings(pub BTreeMap<String, String>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase", deny_unknown_fields)]
pub enum System {
    Ringkeeper {
        #[serde(default = "own_build")]
        binary: PathBuf,
    },
    ZooKeeper {
        #[serde(default = "java")]
        java: PathBuf,
        #[serde(default = "class_path")]
        class_path: String,
        #[serde(default)]
        jvm: Vec<String>,
    },
    Command {
        /// Command that starts the servers. It may end when they are started, or stay.
        start: String,
        /// Command that undoes `start`. Not needed if ending the started processes is enough.
        stop: Option<String>,
        addresses: Vec<String>,
        /// Command that prints the process ids of the servers.
        pids: Option<String>,
    },
}

#[derive(Clone, Debug, Serialize)]
pub struct Variant {
    pub name: String,
    #[serde(flatten)]
    pub system: System,
    pub settings: Settings,
    /// Name of the variant with the matrix, and the settings that come from it.
    #[serde(skip)]
    pub axes: (String, Settings),
}

/// A variant in a file.
#[derive(Debug, Default, Deserialize)]
pub struct VariantFile {
    name: String,
    #[serde(default)]
    settings: Table,
    #[serde(default)]
    matrix: Table,
    /// The [`System`]; its kind may be missing.
    #[serde(flatten)]
    system: Table,
}

impl Settings {
    /// Reads a table, in which `log.driver` and `"log.driver"` are the same.
    pub fn flatten(table: &Table) -> Result<Settings> {
        let mut settings = Settings::default();
        for (key, value) in leaves(table) {
            settings.0.insert(key.clone(), scalar(value).with_context(|| key)?);
        }
        Ok(settings)
    }

    fn with(&self, others: &Settings) -> Settings {
        Settings(self.0.iter().chain(&others.0).map(|(key, value)| (key.clone(), value.clone())).collect())
    }

    pub fn line(&self) -> String {
        self.0.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(" ")
    }
}

fn leaves(table: &Table) -> Vec<(String, &Value)> {
    let mut found = Vec::new();
    for (key, value) in table {
        match value {
            Value::Table(inner) => {
                found.extend(leaves(inner).into_iter().map(|(rest, value)| (format!("{key}.{rest}"), value)));
            }
            value => found.push((key.clone(), value)),
        }
    }
    found
}

fn scalar(value: &Value) -> Result<String> {
    match value {
        Value::String(text) if text.contains('\n') => bail!("a value of one line is needed"),
        Value::String(text) => Ok(text.clone()),
        Value::Integer(_) | Value::Float(_) | Value::Boolean(_) => Ok(value.to_string()),
        _ => bail!("a text, a number, true or false is needed, not {}", value.type_str()),
    }
}

/// Returns the variants of an entry: one, or one for each combination of its matrix.
pub fn expand(file: VariantFile, common: &Settings) -> Result<Vec<Variant>> {
    let name = file.name.clone();
    expand_named(file, common).with_context(|| format!("variant {name:?}"))
}

fn expand_named(file: VariantFile, common: &Settings) -> Result<Vec<Variant>> {
    if file.name.trim().is_empty() {
        bail!("it needs a name");
    }
    let own = Settings::flatten(&file.settings).context("settings")?;
    let mut combinations = vec![Settings::default()];
    for (key, value) in leaves(&file.matrix) {
        let Value::Array(values) = value else { bail!("matrix: {key}: a list is needed") };
        let values: Result<Vec<String>> = values.iter().map(scalar).collect();
        let values = values.with_context(|| format!("matrix: {key}"))?;
        let one = |value: &String| Settings(BTreeMap::from([(key.clone(), value.clone())]));
        combinations =
            combinations.iter().flat_map(|so_far| values.iter().map(|value| so_far.with(&one(value)))).collect();
    }
    let VariantFile { name, matrix, mut system, .. } = file;
    system.entry("kind").or_insert_with(|| "ringkeeper".into());
    let system: System = system.try_into()?;
    let is_command = matches!(system, System::Command { .. });
    if is_command && !(matrix.is_empty() && own.0.is_empty()) {
        bail!("a command has no settings: put them into the command");
    }
    let axes = combinations.first().map(|one| one.0.keys()).into_iter().flatten();
    if let Some(key) = own.0.keys().chain(common.0.keys()).chain(axes).find(|key| is_ours(key)) {
        bail!("{key} differs from server to server: it is chosen for each");
    }
    let common = if is_command { &Settings::default() } else { common };
    let variant = |axes: Settings| Variant {
        name: format!("{name} {}", axes.line()).trim_end().to_owned(),
        system: system.clone(),
        settings: common.with(&own).with(&axes),
        axes: (name.clone(), axes),
    };
    Ok(combinations.into_iter().map(variant).collect())
}

/// Returns true for keys that differ between servers: loadgen sets them itself.
fn is_ours(key: &str) -> bool {
    ["dataDir", "clientPort", "clientPortAddress"].contains(&key) || key.starts_with("server.")
}

impl VariantFile {
    /// Reads a flag, `[NAME=]KIND[:PROGRAM] [KEY=VALUE ...]`.
    pub fn of_flag(text: &str) -> Result<VariantFile> {
        let mut words = text.split_ascii_whitespace();
        let head = words.next().unwrap_or_default();
        let (name, what) = head.split_once('=').unwrap_or(("", head));
        let (kind, program) = what.split_once(':').map_or((what, None), |(kind, program)| (kind, Some(program)));
        let mut file = VariantFile { name: if name.is_empty() { kind } else { name }.to_owned(), ..Default::default() };
        let key = match kind {
            "ringkeeper" => "binary",
            "zookeeper" => "java",
            "command" => bail!("a command needs a file: see `loadgen compare --help`"),
            _ => bail!("the kinds are ringkeeper and zookeeper, not {kind:?}"),
        };
        file.system.insert("kind".into(), kind.into());
        file.system.extend(program.map(|program| (key.to_owned(), program.into())));
        for word in words {
            let (key, value) = word.split_once('=').with_context(|| format!("{word:?} is no KEY=VALUE"))?;
            file.settings.insert(key.into(), Value::String(value.into()));
        }
        Ok(file)
    }
}

fn java() -> PathBuf {
    "java".into()
}

fn class_path() -> String {
    std::env::var(CLASS_PATH_VARIABLE).unwrap_or_else(|_| CLASS_PATH.into())
}

/// Returns the server program of the same build as this one, or else the one on the PATH.
fn own_build() -> PathBuf {
    let beside = std::env::current_exe().map(|own| own.with_file_name("ringkeeper"));
    beside.ok().filter(|program| program.exists()).unwrap_or_else(|| "ringkeeper".into())
}

impl Variant {
    /// Returns the number of servers: `usual`, unless a command's addresses determine it.
    pub fn servers(&self, usual: u8) -> usize {
        match &self.system {
            System::Command { addresses, .. } => addresses.len(),
            _ => usize::from(usual),
        }
    }

    pub fn check(&self) -> Result<()> {
        let named = || format!("variant {:?}", self.name);
        match &self.system {
            System::Ringkeeper { binary } => find(binary).with_context(named),
            System::ZooKeeper { java, class_path, .. } => {
                find(java).with_context(named)?;
                let there = |part: &str| Path::new(part.trim_end_matches('*')).exists();
                match class_path.split(':').find(|part| !there(part)) {
                    Some(part) => Err(anyhow::anyhow!(
                        "{part} of the class path is not there: install Debian's libzookeeper-java, or set class_path or \
                         {CLASS_PATH_VARIABLE}"
                    ))
                    .with_context(named),
                    None => Ok(()),
                }
            }
            System::Command { addresses, .. } if addresses.is_empty() => bail!("{}: addresses are missing", named()),
            System::Command { addresses, .. } => resolve(addresses).map(drop).with_context(named),
        }
    }
}

/// Checks that the program exists, by its path or on the PATH.
fn find(program: &Path) -> Result<()> {
    let by_path = program.components().count() > 1;
    let path = std::env::var_os("PATH").unwrap_or_default();
    let found =
        if by_path { program.is_file() } else { std::env::split_paths(&path).any(|dir| dir.join(program).is_file()) };
    match found {
        true => Ok(()),
        false if by_path => bail!("there is no program {}", program.display()),
        false => bail!("there is no program {} on the PATH", program.display()),
    }
}

// A workload for each variant: a command of loadgen itself.

/// Estimated time to prepare a run.
const PREPARING: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Serialize)]
pub struct Workload {
    pub name: String,
    /// The command: `run`, `failover`, `watch`, `sessions`, `verify` or `neighbours`.
    pub command: &'static str,
    pub options: Vec<String>,
    #[serde(skip)]
    pub planned: Duration,
    /// Injects faults, and so needs an ensemble that survives them.
    #[serde(skip)]
    pub breaks: bool,
}

/// A workload in a file: a name, and a command with its options.
#[derive(Debug, Deserialize)]
pub struct WorkloadFile {
    name: String,
    #[serde(flatten)]
    commands: BTreeMap<String, String>,
}

/// Arguments of a run beside the workload's own options.
#[derive(Debug)]
pub struct Setting<'a> {
    pub addresses: &'a [String],
    pub pids: &'a [u32],
    pub json: &'a str,
    pub hdr_log: &'a str,
    /// Seed, the same for all variants of a repetition.
    pub seed: u32,
}

impl WorkloadFile {
    pub fn of_flag(command: &str, options: &str) -> WorkloadFile {
        let commands = BTreeMap::from([(command.to_owned(), options.to_owned())]);
        WorkloadFile { name: format!("{command} {options}"), commands }
    }
}

impl Workload {
    pub fn new(file: WorkloadFile) -> Result<Workload> {
        let named = format!("workload {:?}", file.name);
        Workload::of(file).context(named)
    }

    fn of(file: WorkloadFile) -> Result<Workload> {
        let name = file.name.clone();
        let known = |command: &String| COMMANDS.into_iter().find(|known| known == command);
        let given = file.commands.iter().map(|(command, options)| Some((known(command)?, options)));
        let [(command, options)] = given.collect::<Option<Vec<_>>>().context(ONE_COMMAND)?[..] else {
            bail!(ONE_COMMAND);
        };
        let options = shlex::split(options).context("a quote is not closed")?;
        let mut workload = Workload { name, command, options, planned: Duration::ZERO, breaks: false };
        let addresses = ["127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"].map(str::to_owned);
        let setting = Setting { addresses: &addresses, pids: &[1], json: "-", hdr_log: "-", seed: 1 };
        let line = std::iter::once("loadgen".to_owned()).chain(workload.arguments(&setting));
        let cli = Cli::try_parse_from(line).map_err(|error| anyhow::anyhow!("{}", complaint(&error)))?;
        let (servers, planned, breaks) = scope(&cli.command)?;
        if servers != addresses.len() {
            bail!("the servers are those of the variants: leave -s away");
        }
        (workload.planned, workload.breaks) = (planned + PREPARING, breaks);
        Ok(workload)
    }

    /// Returns the command line, without the program.
    pub fn arguments(&self, setting: &Setting<'_>) -> Vec<String> {
        let mut line = vec![self.command.to_owned(), "-s".into(), setting.addresses.join(",")];
        line.extend(self.options.iter().cloned());
        if ["run", "watch", "sessions"].contains(&self.command) && !setting.pids.is_empty() {
            let pids: Vec<String> = setting.pids.iter().map(ToString::to_string).collect();
            line.extend(["--server-pid".into(), pids.join(",")]);
        }
        let seeded = self.options.iter().any(|option| option == "--seed" || option.starts_with("--seed="));
        if ["run", "failover", "verify"].contains(&self.command) && !seeded {
            line.extend(["--seed".into(), setting.seed.to_string()]);
        }
        line.extend(["--quiet".into(), "--json".into(), setting.json.into()]);
        line.extend(["--hdr-log".into(), setting.hdr_log.into()]);
        line
    }
}

const COMMANDS: [&str; 6] = ["run", "failover", "watch", "sessions", "verify", "neighbours"];
const ONE_COMMAND: &str =
    "either `run`, `failover`, `watch`, `sessions`, `verify` or `neighbours` is needed, with options";

/// Returns the number of servers that a command names, its estimated duration, and whether it injects faults.
fn scope(command: &Command) -> Result<(usize, Duration, bool)> {
    Ok(match command {
        Command::Run(args) => {
            let plan = args.plan().map_err(anyhow::Error::msg)?;
            (plan.target.servers.len(), plan.warmup + plan.duration, false)
        }
        Command::Failover(args) => {
            args.faults.check(&args.servers).map_err(anyhow::Error::msg)?;
            let round = args.lead.mul_f64(1.5) + args.faults.downtime + args.settle + PREPARING;
            (args.servers.len(), round * args.rounds, true)
        }
        Command::Watch(args) => (args.target.servers.len(), PREPARING, false),
        Command::Sessions(args) => {
            args.faults.check_chosen(&args.servers).map_err(anyhow::Error::msg)?;
            (args.servers.len(), args.duration + args.faults.downtime, args.faults.chosen().is_some())
        }
        Command::Verify(args) => {
            args.faults.check_chosen(&args.servers).map_err(anyhow::Error::msg)?;
            (args.servers.len(), args.duration, args.faults.chosen().is_some())
        }
        Command::Neighbours(args) if args.loads().len() == 1 => (args.servers.len(), args.planned(), false),
        Command::Neighbours(_) => bail!("each load of neighbours is a workload of its own: select one with --load"),
        _ => bail!(ONE_COMMAND),
    })
}

/// Returns clap's message without its hints on the command line.
fn complaint(error: &clap::Error) -> String {
    let text = error.to_string();
    let text = text.strip_prefix("error: ").unwrap_or(&text);
    let end = text.find("\n\nUsage").or_else(|| text.find("\n\nFor more")).unwrap_or(text.len());
    text[..end].trim_end().to_owned()
}
