//! `ringkeeper config`: prints the effective settings with their sources, or checks whether a server would start with
//! them.

use super::{file, load, machine, print, refused, switch};
use crate::config::{Config, Setting, keeper, page};
use crate::exit::{self, Status};
use clap::{Arg, ArgMatches, Command, value_parser};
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
    ringkeeper config --from-keeper /etc/clickhouse-keeper/keeper_config.xml >zoo.cfg";

/// The command's own arguments, and the flags of all settings.
pub(super) fn command() -> Command {
    let check = "Only validate the configuration, its directories and its host names on this machine, and print any \
        problems";
    let keeper = Arg::new("from-keeper")
        .long("from-keeper")
        .value_name("XML")
        .value_parser(value_parser!(PathBuf))
        .num_args(1..)
        .exclusive(true)
        .help(
            "Convert a ClickHouse Keeper configuration to zoo.cfg, and list the settings that have no equivalent; \
             later files override earlier ones",
        );
    let strict = switch("strict", "Treat warnings as errors").requires("check");
    Command::new("config")
        .about("Print each effective setting and its source")
        .args([file(), switch("check", check), strict, keeper, switch("docs", "").hide(true)])
        .args(super::all())
        .after_help(super::MORE_HELP)
        .after_long_help(format!("{EXAMPLES}\n\n{}", exit::help()))
}

pub(super) fn run(arguments: &ArgMatches) -> ExitCode {
    if arguments.get_flag("docs") {
        return print(&page::text());
    }
    if let Some(files) = arguments.get_many::<PathBuf>("from-keeper") {
        return from_keeper(files);
    }
    let (config, problems) = match load(arguments) {
        Ok(loaded) => loaded,
        Err(refusal) => return refused(&refusal),
    };
    eprint!("{problems}");
    if !arguments.get_flag("check") {
        return print(&table(&config));
    }
    let findings = machine::check(&config);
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

fn from_keeper<'a>(files: impl Iterator<Item = &'a PathBuf>) -> ExitCode {
    let read = |path: &'a PathBuf| match fs::read(path) {
        Ok(bytes) => Ok((path.display().to_string(), bytes)),
        Err(error) => Err(format!("{}: cannot be read: {error}", path.display())),
    };
    let files: Result<Vec<_>, String> = files.map(read).collect();
    match files.and_then(|files| keeper::translate(&files).map_err(|error| error.to_string())) {
        Ok(translated) => {
            for (path, instead) in &translated.left_out {
                eprintln!("warning: {path} is not converted: {instead}");
            }
            print(&translated.text)
        }
        Err(error) => {
            eprintln!("error: {error}");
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
