//! Definition of a comparison, from a file and from flags.

use super::variant::{Settings, Variant, VariantFile, expand};
use super::variant::{Workload, WorkloadFile};
use anyhow::{Context, Result, bail};
use clap::Args;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::PathBuf;

const SERVERS: u8 = 3;
const REPETITIONS: u32 = 3;

/// A checked definition.
#[derive(Debug, Serialize)]
pub struct Definition {
    /// Title of the tables.
    pub title: String,
    pub servers: u8,
    pub repetitions: u32,
    /// Index of the variant that the others are compared with; `None` compares each pair.
    pub baseline: Option<usize>,
    pub variants: Vec<Variant>,
    pub workloads: Vec<Workload>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    title: Option<String>,
    servers: Option<u8>,
    repetitions: Option<u32>,
    baseline: Option<String>,
    #[serde(default)]
    settings: toml::Table,
    #[serde(default)]
    variant: Vec<VariantFile>,
    #[serde(default)]
    workload: Vec<WorkloadFile>,
}

impl Definition {
    pub fn read(args: &CompareArgs) -> Result<Definition> {
        let text = match &args.definition {
            Some(path) => std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?,
            None => String::new(),
        };
        let place = args.definition.as_ref().map_or_else(|| "the flags".into(), |path| path.display().to_string());
        Definition::parse(&text, args).with_context(|| place)
    }

    fn parse(text: &str, args: &CompareArgs) -> Result<Definition> {
        let file: File = toml::from_str(text)?;
        let common = Settings::flatten(&file.settings).context("[settings]")?;
        let flags =
            args.variant.iter().map(|text| VariantFile::of_flag(text).with_context(|| format!("--variant {text:?}")));
        let mut variants = Vec::new();
        for variant in file.variant.into_iter().map(Ok).chain(flags) {
            variants.extend(expand(variant?, &common)?);
        }
        shorten(&mut variants);
        let flags = args.run.iter().map(|options| WorkloadFile::of_flag("run", options));
        let flags = flags.chain(args.failover.iter().map(|options| WorkloadFile::of_flag("failover", options)));
        let workloads: Result<Vec<Workload>> = file.workload.into_iter().chain(flags).map(Workload::new).collect();
        let baseline = args.baseline.as_ref().or(file.baseline.as_ref());
        let baseline = baseline.map(|name| position(&variants, name)).transpose()?;
        if args.fail_if_worse && baseline.is_none() {
            bail!("--fail-if-worse needs a --baseline");
        }
        let definition = Definition {
            title: file.title.unwrap_or_else(|| "Comparison".into()),
            servers: args.servers.or(file.servers).unwrap_or(SERVERS),
            repetitions: args.repetitions.or(file.repetitions).unwrap_or(REPETITIONS),
            baseline,
            variants,
            workloads: workloads?,
        };
        definition.check()?;
        Ok(definition)
    }

    fn check(&self) -> Result<()> {
        if self.variants.is_empty() {
            bail!("there is nothing to compare: name variants in a file or by --variant");
        }
        if self.workloads.is_empty() {
            bail!("there is no load: name workloads in a file, or by --run or --failover");
        }
        if self.repetitions == 0 || !(1..=9).contains(&self.servers) {
            bail!("servers must be within 1 and 9, and repetitions 1 at least");
        }
        distinct("variants", self.variants.iter().map(|variant| variant.name.as_str()))?;
        distinct("workloads", self.workloads.iter().map(|workload| workload.name.as_str()))?;
        for variant in &self.variants {
            variant.check()?;
            let servers = variant.servers(self.servers);
            for workload in self.workloads.iter().filter(|workload| workload.breaks) {
                if servers < 3 {
                    bail!(
                        "{}: a failover needs three servers at least, and {} has {servers}",
                        workload.name,
                        variant.name
                    );
                }
            }
        }
        Ok(())
    }
}

/// Names variants by the settings in which they differ, if all of them come from one matrix.
fn shorten(variants: &mut [Variant]) {
    let Some((first, _)) = variants.first().map(|variant| variant.axes.clone()) else { return };
    if variants.iter().all(|variant| variant.axes.0 == first && !variant.axes.1.0.is_empty()) {
        for variant in variants {
            variant.name = variant.axes.1.line();
        }
    }
}

fn position(variants: &[Variant], name: &str) -> Result<usize> {
    let names = || variants.iter().map(|variant| variant.name.as_str()).collect::<Vec<_>>().join("; ");
    let found = variants.iter().position(|variant| variant.name == name);
    found.with_context(|| format!("the baseline {name:?} is none of the variants: {}", names()))
}

/// Checks that names stay distinct as parts of file names.
fn distinct<'a>(what: &str, names: impl Iterator<Item = &'a str>) -> Result<()> {
    let mut seen = BTreeSet::new();
    for name in names {
        if !seen.insert(file_name(name)) {
            bail!("two {what} are called {name:?}, or nearly so: their files would have the same names");
        }
    }
    Ok(())
}

/// Returns a name as a part of a file name.
pub fn file_name(name: &str) -> String {
    let plain = |c: char| if c.is_alphanumeric() || c == '.' || c == '=' { c } else { '-' };
    name.chars().map(plain).collect::<String>().trim_matches(['-', '.']).to_lowercase()
}

// The command line of `compare`.

const EXAMPLES: &str = "\
Examples:
  Two ways to write the log, three servers each, three repetitions in turn (A B A B A B):
      loadgen compare -o drivers --variant 'a=ringkeeper log.driver=uring-dsync' --variant 'b=ringkeeper log.driver=thread' \\
          --run '-c 64 -d 64 --read-ratio 0' --run '-c 1 --read-ratio 0'

  Ringkeeper beside Debian's ZooKeeper, with a failover of each:
      loadgen compare -o beside --variant ringkeeper --variant zookeeper --run '-c 64 --read-ratio 0' --failover '-n 5'

  Two builds of a server, in continuous integration: exit status 4 if the new one is worse by more than the noise:
      loadgen compare -o builds --variant 'old=ringkeeper:/opt/old/ringkeeper' --variant 'new=ringkeeper:target/release/ringkeeper' \\
          --run '-c 64 -d 64' --repetitions 5 --baseline old --fail-if-worse

  From a file, which can say more; --plan only tells what would be done and how long it would take:
      loadgen compare beside-zookeeper.toml -o results --plan

The file:
      title = \"Log drivers\"
      servers = 3                        # of each ensemble
      repetitions = 3
      baseline = \"zookeeper\"             # compare the others with this one; without it, each pair
      [settings]                         # of all variants that are not commands: any key of zoo.cfg
      tickTime = 2000
      [[variant]]
      name = \"ringkeeper\"                # kind is ringkeeper, zookeeper or command; the first unless given
      binary = \"/opt/ringkeeper\"         # unless given, the program ringkeeper beside loadgen, or on the PATH
      [variant.settings]
      snapCount = 500000
      [variant.matrix]                   # a variant for each combination
      log.driver = [\"uring-dsync\", \"thread\"]
      log.durability = [\"always\", \"os\"]
      [[variant]]
      name = \"zookeeper\"
      kind = \"zookeeper\"
      class_path = \"/usr/share/java/*\"   # and java = \"/usr/bin/java\"; unless given, Debian's
      jvm = [\"-Xmx1g\"]
      [[variant]]
      name = \"containers\"
      kind = \"command\"                   # {dir} is a fresh directory
      start = \"docker compose up -d\"
      stop = \"docker compose down\"
      addresses = [\"127.0.0.1:2181\", \"127.0.0.1:2182\", \"127.0.0.1:2183\"]
      pids = \"pgrep -f clickhouse-keeper\" # unless given, whoever listens on the addresses
      [[workload]]
      name = \"writes 64 x 64\"
      run = \"-c 64 -d 64 --read-ratio 0 --warmup 2s --duration 5s\"     # as `loadgen run --help` tells
      [[workload]]
      name = \"leader killed\"
      failover = \"--fault kill --rounds 5\"                            # as `loadgen failover --help` tells
      [[workload]]
      name = \"fan-out\"
      watch = \"--watchers 1000\"                                       # and so are sessions, verify, neighbours

What is done: in each repetition each variant is started with fresh data, gets all workloads in turn, and is stopped. The
repetitions take turns, so that a machine that drifts hurts all alike. A figure is the median of the repetitions with their
least and greatest; a difference counts as noise if these ranges overlap, or if it is smaller than the wider of them or than 2 %.

What is written: compare.md with the tables and what follows from them, compare.json with the same and every result,
report.html and pictures/ to look at, runs/ with the JSON, the latencies (HdrHistogram logs) and the output of
every run, logs/ with what the servers said.";

/// Compares settings or systems: runs them in turn under the same load, and separates differences from noise
///
/// Ensembles run on this machine, each with fresh data. Leave the machine alone meanwhile.
#[derive(Clone, Debug, Args, Serialize)]
#[command(after_long_help = EXAMPLES, after_help = "See `loadgen compare --help` for examples and the form of the file.")]
pub struct CompareArgs {
    /// TOML file with the variants to compare and their workloads.
    #[arg(value_name = "FILE")]
    pub definition: Option<PathBuf>,
    /// Directory for all results. Created if it is missing; one with results is refused.
    #[arg(short, long, value_name = "DIR")]
    pub output: PathBuf,
    /// A variant: KIND, KIND:PROGRAM, NAME=KIND or NAME=KIND:PROGRAM, and settings. Added to those of the file.
    #[arg(long, value_name = "[NAME=]KIND [KEY=VALUE ...]")]
    pub variant: Vec<String>,
    /// A workload of `loadgen run` with these options. Added to those of the file.
    #[arg(long, value_name = "OPTIONS", allow_hyphen_values = true)]
    pub run: Vec<String>,
    /// A workload of `loadgen failover` with these options.
    #[arg(long, value_name = "OPTIONS", allow_hyphen_values = true)]
    pub failover: Vec<String>,
    /// Servers of each ensemble. [default: of the file, or 3]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=9))]
    pub servers: Option<u8>,
    /// Repetitions of each variant. [default: of the file, or 3]
    #[arg(short = 'n', long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000))]
    pub repetitions: Option<u32>,
    /// The variant that the others are compared with. [default: of the file, or each pair is compared]
    #[arg(long, value_name = "NAME")]
    pub baseline: Option<String>,
    /// Exit with status 4 if a figure of another variant is worse than the baseline's by more than the noise.
    #[arg(long)]
    pub fail_if_worse: bool,
    /// Directory under which servers keep their data while they run. The results depend on its disk.
    #[arg(long, default_value = "target/compare", value_name = "DIR")]
    pub dir: PathBuf,
    /// Show the plan, and run nothing.
    #[arg(long)]
    #[serde(skip)]
    pub plan: bool,
    /// No progress, only the tables.
    #[arg(short, long)]
    #[serde(skip)]
    pub quiet: bool,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::{Cli, Command};
    use clap::Parser;

    fn read(text: &str, flags: &[&str]) -> Result<Definition> {
        let line = ["loadgen", "compare", "-o", "out"].iter().chain(flags);
        let Command::Compare(args) = Cli::try_parse_from(line).unwrap().command else { panic!() };
        Definition::parse(text, &args)
    }

    /// An existing program, so that the check of variants passes.
    const BINARY: &str = "binary = '/bin/sh'";

    #[test]
    fn a_matrix_makes_a_variant_of_each_combination_and_settings_are_joined() {
        let text = format!(
            "servers = 1\nrepetitions = 2\n[settings]\ntickTime = 500\nsnapCount = 9\n[[variant]]\nname = 'r'\n{BINARY}\n\
             [variant.settings]\nsnapCount = 7\n[variant.matrix]\nlog.driver = ['thread', 'auto']\nlog.batch.max.bytes = [1, 2]\n\
             [[workload]]\nname = 'w'\nrun = '-c 2'\n"
        );
        let found = read(&text, &["--repetitions", "5"]).unwrap();
        let names: Vec<&str> = found.variants.iter().map(|variant| variant.name.as_str()).collect();
        let name = |bytes, driver| format!("log.batch.max.bytes={bytes} log.driver={driver}");
        assert_eq!(names, [name(1, "thread"), name(1, "auto"), name(2, "thread"), name(2, "auto")]);
        let settings = &found.variants[3].settings.0;
        let all: Vec<String> = settings.iter().map(|(key, value)| format!("{key}={value}")).collect();
        assert_eq!(all, ["log.batch.max.bytes=2", "log.driver=auto", "snapCount=7", "tickTime=500"]);
        assert_eq!((found.servers, found.repetitions), (1, 5), "flags win");
    }

    #[test]
    fn flags_are_enough() {
        let found = read(
            "",
            &[
                "--variant",
                "a=ringkeeper:/bin/sh log.driver=thread",
                "--variant",
                "ringkeeper:/bin/sh",
                "--run",
                "-c 3 -d 2",
                "--failover",
                "-n 2",
            ],
        )
        .unwrap();
        assert_eq!(found.variants[0].name, "a");
        assert_eq!(found.variants[0].settings.0["log.driver"], "thread");
        assert_eq!(found.variants[1].name, "ringkeeper");
        let names: Vec<&str> = found.workloads.iter().map(|workload| workload.name.as_str()).collect();
        assert_eq!(names, ["run -c 3 -d 2", "failover -n 2"]);
    }

    #[test]
    fn what_makes_no_sense_is_refused_with_its_reason() {
        let variant = format!("[[variant]]\nname = 'r'\n{BINARY}\n");
        let workload = "[[workload]]\nname = 'w'\nrun = '-c 2'\n";
        for (text, says) in [
            ("", "nothing to compare"),
            (variant.as_str(), "no load"),
            ("servers = 'three'", "line 1"),
            ("sorvers = 3", "sorvers"),
            (&format!("{workload}[[variant]]\nname = 'r'\nbinary = '/no/such'\n"), "/no/such"),
            (&format!("{workload}[[variant]]\nname = 'r'\nkind = 'keeper'\n"), "keeper"),
            (&format!("{workload}[[variant]]\nname = 'r'\nkind = 'command'\n"), "start"),
            (&format!("{workload}{variant}jvm = ['-Xmx1g']\n"), "jvm"),
            (&format!("{workload}{variant}{variant}"), "same names"),
            (&format!("baseline = 'x'\n{workload}{variant}"), "baseline"),
            (&format!("{variant}[[workload]]\nname = 'w'\nrun = '-c two'\n"), "two"),
            (&format!("{variant}[[workload]]\nname = 'w'\nrun = '--threads 5 -c 4'\n"), "5 threads"),
            (&format!("{variant}[[workload]]\nname = 'w'\nrun = '--json x'\n"), "--json"),
            (&format!("{variant}[[workload]]\nname = 'w'\nrun = '-s host'\n"), "servers"),
            (&format!("{variant}[[workload]]\nname = 'w'\nrun = \"-c '2\"\n"), "quote"),
            (&format!("{variant}[[workload]]\nname = 'w'\n"), "either"),
            (&format!("{variant}[[workload]]\nname = 'w'\nneighbours = ''\n"), "--load"),
            (&format!("servers = 1\n{variant}[[workload]]\nname = 'w'\nfailover = '-n 2'\n"), "three servers"),
            (&format!("{workload}{variant}settings = {{ tickTime = [1] }}\n"), "tickTime"),
            (&format!("{workload}{variant}matrix = {{ tickTime = 1 }}\n"), "tickTime"),
            (&format!("{workload}{variant}settings = {{ clientPort = 2181 }}\n"), "clientPort"),
            (&format!("{workload}{variant}matrix = {{ server.1 = ['a', 'b'] }}\n"), "server.1"),
        ] {
            let error = format!("{:#}", read(text, &[]).unwrap_err());
            assert!(error.contains(says), "{text}: {error}");
        }
    }

    #[test]
    fn names_of_files_are_plain() {
        assert_eq!(file_name("Writes 64 x 64"), "writes-64-x-64");
        assert_eq!(file_name("../a log.driver=thread"), "a-log.driver=thread");
    }
}
