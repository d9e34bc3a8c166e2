//! Definition of a comparison, from a file and from flags.

use super::args::CompareArgs;
use super::disk::{Disk, SYNC_DELAY, parse_sync_delay};
use super::workload::{Workload, WorkloadEntry};
use super::workload_command::CommandKind;
use crate::arguments::credentials::{Credentials, Variables};
use crate::arguments::installed;
use crate::arguments::parse_error::parse_toml;
use crate::servers::settings::Settings;
use crate::servers::variant::{Software, System, Variant, VariantEntry, expand, file_name};
use anyhow::{Context, Result, bail, ensure};
use itertools::Itertools;
use ringkeeper_config::user_file;
use ringkeeper_connect::redact;
use serde::{Deserialize, Serialize};
use std::time::Duration;

const DEFAULT_SERVERS: u8 = 3;
const DEFAULT_REPETITIONS: u32 = 3;

/// A checked definition.
#[derive(Debug, Default, Serialize)]
pub struct Definition {
    /// Title of the tables.
    pub title: String,
    /// Number of servers in each ensemble.
    pub servers: u8,
    pub repetitions: u32,
    /// Index of the variant that the others are compared with; `None` compares each pair.
    pub baseline: Option<usize>,
    pub variants: Vec<Variant>,
    pub workloads: Vec<Workload>,
    /// Servers are warmed up with `--steady-warmup`, in addition to each workload's own warm-up.
    pub steady_warmup: bool,
    /// A message for each common setting that was omitted for a variant.
    pub warnings: Vec<String>,
    /// Settings that the file gives to all variants.
    #[serde(skip)]
    pub common: Settings,
    #[serde(flatten)]
    pub credentials: Credentials,
}

/// The TOML file as written. `loadgen compare --help` describes its keys.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    title: Option<String>,
    servers: Option<u8>,
    repetitions: Option<u32>,
    baseline: Option<String>,
    steady_warmup: Option<bool>,
    #[serde(default)]
    sync_delays: Vec<String>,
    #[serde(default)]
    generators: Vec<String>,
    #[serde(default)]
    settings: toml::Table,
    #[serde(default)]
    variant: Vec<VariantEntry>,
    #[serde(default)]
    workload: Vec<WorkloadEntry>,
}

impl Definition {
    pub fn read(args: &CompareArgs) -> Result<Definition> {
        let text = match &args.definition {
            Some(path) => user_file::read_to_string(installed::find(path))
                .with_context(|| format!("cannot read {}", path.display()))?,
            None => String::new(),
        };
        let source = args.definition.as_ref().map_or_else(|| "the flags".into(), |path| path.display().to_string());
        Definition::load(&text, args).with_context(|| source)
    }

    /// Merges the TOML `text` with the flags, checks that the result can run here, and reads its credentials.
    fn load(text: &str, args: &CompareArgs) -> Result<Definition> {
        let file: File = parse_toml(text)?;
        let common = Settings::from_table(&file.settings).context("[settings]")?;
        let flags = args
            .variant
            .iter()
            .map(|text| VariantEntry::from_flag(text).with_context(|| format!("--variant {:?}", redact(text))));
        let mut variants = Vec::new();
        for variant in file.variant.into_iter().map(Ok).chain(flags) {
            variants.extend(expand(variant?, &common)?);
        }
        shorten_names(&mut variants);
        let flags = args.run.iter().map(|options| WorkloadEntry::from_flag(CommandKind::Run, options));
        let flags =
            flags.chain(args.failover.iter().map(|options| WorkloadEntry::from_flag(CommandKind::Failover, options)));
        let mut workloads = Vec::new();
        for workload in file.workload.into_iter().chain(flags) {
            workloads.extend(workload.expand(&file.generators)?);
        }
        if !file.generators.is_empty() && workloads.iter().all(|workload| workload.command != CommandKind::Run) {
            bail!("generators has no effect: only run workloads use it");
        }
        let delays = if args.sync_delay.is_empty() { &file.sync_delays } else { &args.sync_delay };
        let delays: Vec<Duration> = delays.iter().map(|text| parse_sync_delay(text)).collect::<Result<_>>()?;
        if !delays.is_empty() {
            workloads = delays
                .iter()
                .flat_map(|delay| workloads.iter().map(|workload| workload.with_sync_delay(*delay)))
                .collect();
        }
        let baseline = args.baseline.as_ref().or(file.baseline.as_ref());
        let baseline = baseline.map(|name| baseline_index(&variants, name)).transpose()?;
        ensure!(!args.fail_if_worse || baseline.is_some(), "--fail-if-worse needs a --baseline");
        let mut definition = Definition {
            title: file.title.unwrap_or_else(|| "Comparison".into()),
            servers: args.servers.or(file.servers).unwrap_or(DEFAULT_SERVERS),
            repetitions: args.repetitions.or(file.repetitions).unwrap_or(DEFAULT_REPETITIONS),
            baseline,
            variants,
            workloads,
            steady_warmup: !args.no_steady_warmup && file.steady_warmup.unwrap_or(true),
            warnings: Vec::new(),
            common,
            credentials: args.credentials.clone(),
        };
        definition.check()?;
        definition.load_credentials()?;
        Ok(definition)
    }

    fn load_credentials(&mut self) -> Result<()> {
        if self.credentials.is_empty() {
            return Ok(());
        }
        let mut servers = Vec::new();
        for variant in &self.variants {
            if let System::Command(commands) = &variant.system {
                servers.extend_from_slice(&commands.addresses);
            }
        }
        ensure!(!servers.is_empty(), "the TLS and authentication options apply only to variants of kind command");
        self.credentials.load_with_servers(&servers, None, Variables::Ignore).map_err(anyhow::Error::msg)?;
        Ok(())
    }

    /// Returns the credentials for a variant's servers. They are empty for the servers that loadgen configures itself,
    /// because it uses their plaintext ports.
    pub fn credentials_for(&self, variant: &Variant) -> Credentials {
        if matches!(variant.system, System::Command(_)) { self.credentials.clone() } else { Credentials::default() }
    }

    /// Returns the disks to measure. In each repetition, every variant is started once for each.
    pub fn disks(&self) -> Vec<Disk> {
        self.workloads.iter().map(|workload| workload.sync_delay_us).dedup().collect()
    }

    /// Returns a variant as it is started on one of the [`Definition::disks`].
    pub fn variant_on_disk(&self, variant: usize, disk: Disk) -> Variant {
        let mut variant = self.variants[variant].clone();
        variant.settings.0.extend(disk.map(|us| (SYNC_DELAY.into(), us.to_string())));
        variant
    }

    fn check(&self) -> Result<()> {
        if self.variants.is_empty() {
            bail!("there is nothing to compare: define variants in a file or with --variant");
        }
        if self.workloads.is_empty() {
            bail!("there is no workload: define workloads in a file, or with --run or --failover");
        }
        if self.repetitions == 0 || !(1..=9).contains(&self.servers) {
            bail!("servers must be between 1 and 9, and repetitions at least 1");
        }
        check_distinct("variants", self.variants.iter().map(|variant| variant.name.as_str()))?;
        check_distinct("workloads", self.workloads.iter().map(|workload| workload.name.as_str()))?;
        for variant in &self.variants {
            variant.check()?;
            let can_emulate = variant.system.software() == Software::Ringkeeper && variant.system.takes_settings();
            if self.disks() != [None] && (!can_emulate || variant.settings.0.contains_key(SYNC_DELAY)) {
                bail!(
                    "variant {:?}: a sync delay needs Ringkeeper servers that get their settings from loadgen, without \
                     a {SYNC_DELAY} of their own",
                    variant.name
                );
            }
            let name = &variant.name;
            let servers = variant.server_count(self.servers);
            if let Some(Workload { name: workload, .. }) =
                self.workloads.iter().find(|workload| workload.injects_faults)
            {
                ensure!(servers >= 3, "{workload}: a failover needs at least three servers, but {name} has {servers}");
            }
        }
        Ok(())
    }
}

/// Names variants by the settings in which they differ, if all of them come from one matrix.
fn shorten_names(variants: &mut [Variant]) {
    let Some(first) = variants.first().map(|variant| variant.entry_name.clone()) else { return };
    if variants.iter().all(|variant| variant.entry_name == first && !variant.axes.0.is_empty()) {
        for variant in variants {
            variant.name = variant.axes.to_redacted_line();
        }
    }
}

fn baseline_index(variants: &[Variant], name: &str) -> Result<usize> {
    let names = || variants.iter().map(|variant| &variant.name).join("; ");
    let found = variants.iter().position(|variant| variant.name == name);
    found.with_context(|| format!("the baseline {name:?} is not one of the variants: {}", names()))
}

/// Checks that names stay distinct as parts of file names.
fn check_distinct<'a>(plural_noun: &str, names: impl Iterator<Item = &'a str>) -> Result<()> {
    let Some(name) = names.duplicates_by(|name| file_name(name)).next() else { return Ok(()) };
    bail!("two {plural_noun} are named {name:?}, or nearly so: their file names would collide")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Cli;
    use crate::commands::AnyCommand;
    use crate::commands::compare::args::EXAMPLES;
    use clap::Parser;

    fn read(text: &str, flags: &[&str]) -> Result<Definition> {
        let line = ["loadgen", "compare", "-o", "out"].iter().chain(flags);
        let AnyCommand::Compare(args) = Cli::try_parse_from(line).unwrap().command else { panic!() };
        Definition::load(text, &args)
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
    fn definition_can_come_from_flags_alone() {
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
    fn a_variant_of_settings_alone_is_a_ringkeeper_named_after_them() {
        let flag = VariantEntry::from_flag("log.durability=interval:10 tickTime=500").unwrap();
        let variant = expand(flag, &Settings::default()).unwrap().remove(0);
        assert_eq!(
            (variant.system.software(), variant.settings.to_redacted_line()),
            (Software::Ringkeeper, variant.name)
        );
        assert!(VariantEntry::from_flag("forceSync=no").is_ok());
        assert!(VariantEntry::from_flag("zk=zookeper").unwrap_err().to_string().contains("the kind must be"));
    }

    #[test]
    fn the_sample_file_in_the_help_parses() {
        let (_, sample) = EXAMPLES.split_once("The file:").unwrap();
        let file: File = toml::from_str(sample.split("\n\n").next().unwrap()).unwrap();
        let variants = file.variant.into_iter().flat_map(|variant| expand(variant, &Settings::default()).unwrap());
        let workloads = file.workload.into_iter().flat_map(|workload| workload.expand(&file.generators).unwrap());
        assert_eq!((variants.count(), workloads.count()), (8, 5));
    }

    #[test]
    fn invalid_definitions_are_rejected_with_the_reason() {
        let variant = format!("[[variant]]\nname = 'r'\n{BINARY}\n");
        let workload = "[[workload]]\nname = 'w'\nrun = '-c 2'\n";
        let command = "[[variant]]\nname = 'c'\nkind = 'command'\nstart = 'echo ${settings}'\n\
                       addresses = ['127.0.0.1:1', '127.0.0.1:2']\n";
        for (text, says) in [
            ("", "nothing to compare"),
            (variant.as_str(), "no workload"),
            ("servers = 'three'", "line 1"),
            ("sorvers = 3", "sorvers"),
            (&format!("{workload}[[variant]]\nname = 'r'\nbinary = '/no/such'\n"), "/no/such"),
            (&format!("{workload}[[variant]]\nname = 'r'\nkind = 'keeper'\n"), "keeper"),
            (&format!("{workload}[[variant]]\nname = 'r'\nkind = 'command'\naddresses = []\n"), "start"),
            (&format!("{workload}{variant}jvm = ['-Xmx1g']\n"), "jvm"),
            (&format!("{workload}{variant}{variant}"), "file names would collide"),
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
            (&format!("{workload}{variant}matrix = {{ tickTime = [] }}\n"), "at least one value"),
            (&format!("{workload}{variant}settings = {{ '#tickTime' = 1 }}\n"), "not the name of a setting"),
            (&format!("sync_delays = ['2']\n{workload}{variant}"), "without a unit is seconds"),
            (&format!("sync_delays = ['2ms']\n{workload}{command}"), "a sync delay needs Ringkeeper"),
            (&format!("{workload}{command}matrix = {{ tickTime = [1] }}\n"), "put {settings} or {config} into"),
            (&format!("{workload}{command}metrics = 'http://a:1'\n"), "use {host} or {id}"),
            (&format!("{variant}[[workload]]\nname = 'w'\nfailover = ''\nrates = [1]\n"), "rates needs `run`"),
            (&format!("{workload}{variant}matrix = {{ server.1 = ['a', 'b'] }}\n"), "server.1"),
        ] {
            let error = format!("{:#}", read(text, &[]).unwrap_err());
            assert!(error.contains(says), "{text}: {error}");
        }
    }
}
