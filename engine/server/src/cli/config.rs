//! `ringkeeper config`: prints, checks or converts a server's configuration.

use super::config_loading::{ConfigFile, available_cores, load_config, read_inputs};
use super::machine::{self, Findings};
use super::{Failure, other_machine, print};
use clap::builder::PossibleValue;
use clap::{Arg, ArgAction, Args};
use ringkeeper_config::clickhouse::{self, ClickHouseConfigError, Loss};
use ringkeeper_config::exit::{self, Status};
use ringkeeper_config::values::parse_purge_interval;
use ringkeeper_config::{Config, Setting, SettingFlag, keys, page, user_file};
use ringkeeper_core::text::escape_controls_in_lines;
use ringkeeper_daemon::start;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

/// Limit on the padding of a column, so that one long value does not widen every line.
const MAX_COLUMN_WIDTH: usize = 60;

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

/// Print each effective setting and its source
#[derive(Args)]
#[command(args = super::setting_flags::definitions(), mut_args = exclude_conversion)]
#[command(after_help = format!("{EXAMPLES}\n\n{}", exit::help()))]
pub(super) struct Arguments {
    #[command(flatten)]
    file: ConfigFile,
    /// Only validate the configuration, and its directories, files and addresses on this machine, and print any
    /// problems; on a machine that is none of its servers, validate the file alone
    #[arg(long)]
    check: bool,
    /// Treat warnings as errors
    #[arg(long, requires = "check")]
    strict: bool,
    // Prints the reference page of the settings.
    #[arg(long, hide = true)]
    docs: bool,
    /// Convert a ClickHouse Keeper configuration (XML or YAML, with its .d directories and includes) to zoo.cfg, and
    /// list the settings that have no equivalent; later files override earlier ones
    #[arg(long, value_name = "FILE", num_args = 1.., action = ArgAction::Set)]
    from_keeper: Vec<PathBuf>,
    /// With --from-keeper, convert even though this protection is lost; can be repeated
    #[arg(long, value_name = "NAME", value_delimiter = ',', requires = "from_keeper")]
    #[arg(value_parser = Loss::ALL.map(|loss| PossibleValue::new(loss.name()).help(loss.effect())))]
    accept_loss: Vec<String>,
}

/// Makes an argument conflict with `--from-keeper`. The conflict is declared on this side because shell completions
/// omit hidden arguments, so a visible argument must not refer to one.
fn exclude_conversion(argument: Arg) -> Arg {
    const CONVERSION: [&str; 2] = ["from_keeper", "accept_loss"];
    if CONVERSION.contains(&argument.get_id().as_str()) { argument } else { argument.conflicts_with_all(CONVERSION) }
}

pub(super) fn run(arguments: &Arguments, flags: &[SettingFlag]) -> Result<ExitCode, Failure> {
    if arguments.docs {
        return Ok(print(&page::text()));
    }
    if !arguments.from_keeper.is_empty() {
        let is_accepted = |loss: &Loss| arguments.accept_loss.iter().any(|name| name == loss.name());
        return convert_keeper_config(
            &arguments.from_keeper,
            &Loss::ALL.into_iter().filter(is_accepted).collect::<Vec<_>>(),
        );
    }
    if arguments.check {
        return check(arguments, flags);
    }
    let (config, problems) = load_config(&read_inputs(&arguments.file, flags)?)?;
    eprint!("{problems}");
    if let Some(failure) = &config.access.sasl_failure {
        eprintln!("warning: the server would not start: {failure}");
    }
    Ok(print(&escape_controls_in_lines(&format_settings(&config))))
}

fn check(arguments: &Arguments, flags: &[SettingFlag]) -> Result<ExitCode, Failure> {
    let inputs = read_inputs(&arguments.file, flags)?;
    // The local checks fork and set environment variables, so they must run before `other_machine::check` starts
    // threads, even if their result is discarded.
    let mut advice = None;
    let local = match Config::load(&inputs, available_cores()) {
        Ok((config, problems)) => {
            // This is not part of `machine::check`, because `doctor` has a separate rule for the runtime.
            let runtime_error = start::check_runtime(&config).err().map(|error| (error.status(), error.to_string()));
            let mut findings = machine::check(&config);
            findings.errors.extend(runtime_error);
            advice = unlimited_history(&config);
            (problems, findings)
        }
        Err(problems) => (problems, Findings::default()),
    };
    let (problems, mut findings) = other_machine::check(&inputs).unwrap_or(local);
    if !problems.errors.is_empty() {
        return Err(problems.into());
    }
    eprint!("{problems}");
    advice.inspect(|advice| eprintln!("warning: {}", escape_controls_in_lines(advice)));
    findings.warnings.extend(findings.certificates.rejected.into_iter().chain(findings.certificates.expiring));
    findings.warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
    if let Some(&(status, _)) = findings.errors.first() {
        let mut lines: Vec<String> = findings.errors.iter().map(|(_, error)| format!("error: {error}")).collect();
        // Ports that share a key store report the same error.
        lines.dedup();
        return Err(Failure { status, lines });
    }
    if arguments.strict && !(problems.warnings.is_empty() && findings.warnings.is_empty()) {
        return Err(Failure::new(Status::Configuration, "there are warnings, and --strict treats them as errors"));
    }
    Ok(print("the configuration is valid\n"))
}

/// Warns of a purge interval of 0. `--strict` ignores this: many templates have that value, and pass the checks of
/// earlier releases.
fn unlimited_history(config: &Config) -> Option<String> {
    let interval = config.settings.text(&keys::PURGE_INTERVAL).and_then(parse_purge_interval);
    let reason = "keeps old snapshots and transaction logs until they fill half of the disk";
    let hint = "remove it to keep at most 24 hours and 4 GiB";
    let problem = config.settings.problem(&keys::PURGE_INTERVAL, reason, hint)?;
    (interval == Some(Duration::MAX)).then(|| problem.to_string())
}

fn convert_keeper_config(files: &[PathBuf], accepted: &[Loss]) -> Result<ExitCode, Failure> {
    let read = |path: &PathBuf| match (path.display().to_string(), user_file::read(path)) {
        (file, Ok(bytes)) => Ok((file, bytes)),
        (file, Err(error)) => Err(ClickHouseConfigError::Unreadable { file, reason: error.to_string() }),
    };
    let files: Result<Vec<_>, ClickHouseConfigError> = files.iter().map(read).collect();
    let translated = files.and_then(|files| clickhouse::translate(&files, accepted)).map_err(|error| Failure {
        status: Status::Configuration,
        lines: error.to_string().lines().map(|line| format!("error: {line}")).collect(),
    })?;
    translated.warnings().for_each(|warning| eprintln!("warning: {warning}"));
    Ok(print(&translated.text))
}

/// Formats the name, value and source of each setting in aligned columns.
fn format_settings(config: &Config) -> String {
    let mut settings = config.settings.effective();
    // A server that accepts only TLS does not listen on the default client port.
    if !config.clients.plain
        && let Some(port) = settings.iter_mut().find(|setting| setting.name == keys::CLIENT_PORT.name)
    {
        "(none)".clone_into(&mut port.value);
    }
    let width = |column: fn(&Setting) -> &str| {
        settings.iter().map(|setting| column(setting).chars().count()).max().unwrap_or(0).min(MAX_COLUMN_WIDTH)
    };
    let (name_width, value_width) = (width(|setting| &setting.name), width(|setting| &setting.value));
    settings
        .iter()
        .map(|setting| format!("{:name_width$}  {:value_width$}  {}\n", setting.name, setting.value, setting.source))
        .collect()
}
