//! `ringkeeper config`: prints the effective settings with their sources, or checks whether a server would start with
//! them.

use super::{file, load, machine, print, refused, switch};
use clap::builder::{PossibleValue, PossibleValuesParser};
use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use ringkeeper_config::clickhouse::{self, ClickHouseConfigError, Loss};
use ringkeeper_config::exit::{self, Status};
use ringkeeper_config::{Config, Setting, page};
use ringkeeper_daemon::start;
use std::fs;
use std::path::PathBuf;
use std::process::ExitCode;

const EXAMPLES: &str = "\
Examples:
  Show the effective settings and their sources:
    ringkeeper config zoo.cfg
  Check that the server would start (for CI: prints all problems, changes nothing):
    ringkeeper config --check --id 1 zoo.cfg
  Also fail on warnings:
    ringkeeper config --check --strict --id 1 zoo.cfg
  Preview the effect of a flag:
    ringkeeper config zoo.cfg --profile dedicated
  Convert a ClickHouse Keeper configuration:
    ringkeeper config --from-keeper /etc/clickhouse-keeper/keeper_config.xml >zoo.cfg
  Convert one that has a client password, which Ringkeeper does not check:
    ringkeeper config --from-keeper keeper_config.xml --accept-loss client_password >zoo.cfg";

/// The command's own arguments, and the flags of all settings.
pub(super) fn command() -> Command {
    let check = "Only validate the configuration, and its directories, files and addresses on this machine, and print \
        any problems";
    // Declared on the other arguments: completions leave out the hidden ones, which nothing may then refer to.
    let excludes_conversion = |argument: Arg| argument.conflicts_with_all(["from-keeper", "accept-loss"]);
    let clickhouse = Arg::new("from-keeper")
        .long("from-keeper")
        .value_name("FILE")
        .value_parser(value_parser!(PathBuf))
        .num_args(1..)
        .help(
            "Convert a ClickHouse Keeper configuration (XML or YAML, with its .d directories and includes) to zoo.cfg, \
             and list the settings that have no equivalent; later files override earlier ones",
        );
    let losses = Loss::ALL.map(|loss| PossibleValue::new(loss.name()).help(loss.effect()));
    let accept = Arg::new("accept-loss")
        .long("accept-loss")
        .value_name("NAME")
        .value_parser(PossibleValuesParser::new(losses))
        .value_delimiter(',')
        .action(ArgAction::Append)
        .requires("from-keeper")
        .help("With --from-keeper, convert even though this protection is lost; can be repeated");
    let strict = switch("strict", "Treat warnings as errors").requires("check");
    Command::new("config")
        .about("Print each effective setting and its source")
        .args([file(), switch("check", check), strict, switch("docs", "").hide(true)].map(excludes_conversion))
        .args([clickhouse, accept])
        .args(super::all().into_iter().map(excludes_conversion))
        .after_help(super::MORE_HELP)
        .after_long_help(format!("{EXAMPLES}\n\n{}", exit::help()))
}

pub(super) fn run(arguments: &ArgMatches) -> ExitCode {
    if arguments.get_flag("docs") {
        return print(&page::text());
    }
    if let Some(files) = arguments.get_many::<PathBuf>("from-keeper") {
        let names: Vec<&String> = arguments.get_many("accept-loss").into_iter().flatten().collect();
        let accepted = Loss::ALL.into_iter().filter(|loss| names.iter().any(|name| *name == loss.name()));
        return from_clickhouse(files, &accepted.collect::<Vec<_>>());
    }
    let (config, problems) = match load(arguments) {
        Ok(loaded) => loaded,
        Err(refusal) => return refused(&refusal),
    };
    eprint!("{problems}");
    if !arguments.get_flag("check") {
        config
            .access
            .sasl_failure
            .iter()
            .for_each(|failure| eprintln!("warning: the server would not start: {failure}"));
        return print(&table(&config));
    }
    // `doctor` has its own finding for this. The probe forks, so it comes before any thread.
    let runtime = start::check_runtime(&config).err().map(|error| (error.status(), error.to_string()));
    let mut findings = machine::check(&config);
    findings.errors.extend(runtime);
    findings.warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
    if let Some((status, error)) = findings.errors.into_iter().next() {
        eprintln!("error: {error}");
        return status.into();
    }
    if arguments.get_flag("strict") && !(problems.warnings.is_empty() && findings.warnings.is_empty()) {
        eprintln!("error: there are warnings, and --strict treats them as errors");
        return Status::Configuration.into();
    }
    print("the configuration is valid\n")
}

fn from_clickhouse<'a>(files: impl Iterator<Item = &'a PathBuf>, accepted: &[Loss]) -> ExitCode {
    let read = |path: &'a PathBuf| match fs::read(path) {
        Ok(bytes) => Ok((path.display().to_string(), bytes)),
        Err(error) => {
            Err(ClickHouseConfigError::Unreadable { file: path.display().to_string(), why: error.to_string() })
        }
    };
    let files: Result<Vec<_>, ClickHouseConfigError> = files.map(read).collect();
    match files.and_then(|files| clickhouse::translate(&files, accepted)) {
        Ok(translated) => {
            translated.warnings().for_each(|warning| eprintln!("warning: {warning}"));
            print(&translated.text)
        }
        Err(error) => {
            error.to_string().lines().for_each(|line| eprintln!("error: {line}"));
            Status::Configuration.into()
        }
    }
}

fn table(config: &Config) -> String {
    let settings = config.settings.effective();
    let width = |column: fn(&Setting) -> &str| {
        settings.iter().map(|setting| column(setting).chars().count()).max().unwrap_or(0).min(60)
    };
    let (names, values) = (width(|setting| &setting.name), width(|setting| &setting.value));
    settings
        .iter()
        .map(|setting| format!("{:names$}  {:values$}  {}\n", setting.name, setting.value, setting.source))
        .collect()
}
