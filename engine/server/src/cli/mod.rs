//! The entry point of the command line: parses it and runs the subcommand.

mod admin_client;
mod backup;
mod config;
mod config_loading;
mod data_tools;
mod dev;
mod dns;
mod doctor;
mod ensemble;
mod failure;
mod help;
mod machine;
mod members;
mod offline;
mod other_machine;
mod pages;
mod progress;
mod report;
mod serve;
mod setting_flags;
mod shared_flags;
mod shell;
mod status;
mod takeover;
mod top;
mod zookeeper_limits;

use clap::builder::{PathBufValueParser, TypedValueParser};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{ArgMatches, Command, CommandFactory as _, FromArgMatches as _, Parser};
use config_loading::{ConfigFile, configure_kerberos};
use failure::Failure;
use help::reflow_help;
use ringkeeper_config::exit::{self, Status};
use ringkeeper_connect::without_secrets;
use ringkeeper_core::text::escape_controls_in_lines;
use ringkeeper_monitoring::version;
use setting_flags::with_common_settings;
use std::ffi::OsString;
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;

/// A ZooKeeper-compatible coordination server. Existing clients work unchanged.
#[derive(Parser)]
#[command(name = "ringkeeper", version = version::long(), max_term_width = 110, verbatim_doc_comment)]
enum Invocation {
    /// Run a server
    #[command(args = setting_flags::definitions(), after_help = format!("{}\n\n{}", serve::EXAMPLES, exit::help()))]
    Serve(ConfigFile),
    Config(config::Arguments),
    Doctor(doctor::Arguments),
    Dev(dev::Arguments),
    Cli(shell::Arguments),
    Status(status::Arguments),
    Members(members::Arguments),
    #[command(subcommand)]
    Takeover(takeover::Action),
    Top(top::Arguments),
    Report(report::Arguments),
    #[command(flatten)]
    Data(data_tools::Tool),
    Man(pages::Manual),
    Completions(pages::Completions),
}

/// Runs the command on the command line, prints its error if it fails, and returns the exit status.
pub fn main() -> ExitCode {
    let arguments = shell::with_long_flags(std::env::args_os());
    let matches =
        parse(&arguments).unwrap_or_else(|error| without_secrets(with_tip(error, &arguments), &arguments).exit());
    let (_, subcommand) = matches.subcommand().expect("clap requires a subcommand");
    let outcome = match Invocation::from_arg_matches(&matches).unwrap_or_else(|error| error.exit()) {
        Invocation::Serve(file) => serve::run(file, setting_flags::collect(subcommand)),
        Invocation::Config(arguments) => config::run(&arguments, &setting_flags::collect(subcommand)),
        Invocation::Doctor(arguments) => doctor::run(&arguments, &setting_flags::collect(subcommand)),
        Invocation::Dev(arguments) => dev::run(&arguments),
        Invocation::Cli(arguments) => shell::run(&arguments),
        Invocation::Status(arguments) => status::run(&arguments),
        Invocation::Members(arguments) => members::run(&arguments),
        Invocation::Takeover(action) => takeover::run(&action),
        Invocation::Top(arguments) => top::run(&arguments),
        Invocation::Report(arguments) => report::run(&arguments),
        Invocation::Data(tool) => data_tools::run(&tool),
        Invocation::Man(arguments) => pages::write_manual(&arguments),
        Invocation::Completions(arguments) => Ok(pages::print_completions(&arguments)),
    };
    outcome.unwrap_or_else(|Failure { status, lines }| {
        lines.iter().for_each(|line| eprintln!("{}", escape_controls_in_lines(line)));
        status.into()
    })
}

/// Adds a tip for mistakes that come from habits with other commands.
fn with_tip(mut error: clap::Error, arguments: &[OsString]) -> clap::Error {
    if error.kind() != ErrorKind::InvalidSubcommand {
        return error;
    }
    let command = arguments.get(1).and_then(|name| name.to_str());
    let tip = match command {
        Some("start" | "start-foreground" | "run") => {
            error.remove(ContextKind::SuggestedSubcommand);
            "to run a server, use 'ringkeeper serve'"
        }
        Some("members") if error.get(ContextKind::SuggestedSubcommand).is_none() => "to name a server, use '-s HOST'",
        _ => return error,
    };
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    error
}

/// `ringkeeper help serve` lists the flags of all settings, as the manual pages do; `--help` only the common ones.
fn parse(arguments: &[OsString]) -> Result<ArgMatches, clap::Error> {
    let lists_all = arguments.get(1).is_some_and(|argument| argument == "help");
    let mut command = if lists_all { command() } else { command().mut_subcommands(with_common_settings) };
    if arguments.iter().any(|argument| argument == "-h") {
        command = ringkeeper_connect::with_short_help(command);
    }
    command.try_get_matches_from(arguments)
}

fn command() -> Command {
    reflow_help(Invocation::command())
}

/// Parses the path of a destination. `-` is rejected, because the user probably means standard output.
fn destination_parser() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new().try_map(|path| match path.as_os_str() == "-" {
        true => Err("this command cannot write to standard output; for a file of this name, write ./-"),
        false => Ok(path),
    })
}

/// Prints to standard output. A reader that closes the pipe, as `| head` does, is not a failure.
fn print(text: &str) -> ExitCode {
    match io::stdout().write_all(text.as_bytes()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            // Standard error may be unwritable too, and `eprintln!` would then panic.
            let _ = writeln!(io::stderr(), "error: cannot write to standard output: {error}");
            Status::Failed.into()
        }
        _ => ExitCode::SUCCESS,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_config::key_type::Effect;
    use ringkeeper_config::{common, keys};

    #[test]
    fn the_command_line_is_consistent() {
        command().debug_assert();
    }

    /// A new command must either take the options, or be added to `EXEMPT`.
    #[test]
    fn every_command_that_connects_has_the_shared_options() {
        // `doctor` and `takeover check` connect as a server would, and `dev` only to its own.
        const EXEMPT: &str = "serve,config,doctor,dev,takeover check,import,export,log,snapshot,man,completions";
        fn check(command: &Command, path: &str) {
            if command.get_name() == "help" || EXEMPT.split(',').any(|name| name == path) {
                return;
            }
            command.get_subcommands().for_each(|sub| check(sub, format!("{path} {}", sub.get_name()).trim()));
            // These take the URL of an admin server, so the first shared flag, `--server`, is skipped.
            let has_urls = ["backup", "restore", "takeover"].iter().any(|name| path.starts_with(name));
            let shared = ringkeeper_connect::FLAGS.iter().zip(ringkeeper_connect::VARIABLES).skip(has_urls.into());
            for (flag, variable) in shared.filter(|_| !command.is_subcommand_required_set()) {
                let help =
                    command.get_arguments().find(|arg| arg.get_long() == Some(flag)).and_then(clap::Arg::get_help);
                assert!(help.is_some_and(|help| help.to_string().contains(variable)), "{path} lacks --{flag}");
            }
        }
        let mut all = command();
        all.build();
        check(&all, "");
    }

    #[test]
    fn common_command_line_mistakes_get_a_tip() {
        for (line, tip) in [("ringkeeper start", "'ringkeeper serve'"), ("ringkeeper members zk1", "'-s HOST'")] {
            let arguments: Vec<OsString> = line.split(' ').map(OsString::from).collect();
            let message = with_tip(command().try_get_matches_from(&arguments).unwrap_err(), &arguments).to_string();
            assert!(message.contains(tip) && !message.contains("'status'"), "{message}");
        }
    }

    #[test]
    fn the_help_flag_shows_the_common_settings_and_the_help_command_shows_all() {
        for name in ["serve", "config"] {
            let help = |arguments: [&str; 2]| {
                parse(&["ringkeeper", arguments[0], arguments[1]].map(OsString::from)).unwrap_err().to_string()
            };
            let (short, all) = (help([name, "--help"]), help(["help", name]));
            let shown = keys::all().filter(|key| key.effect == Effect::Supported);
            for (key, flag) in shown.filter_map(|key| Some((key, format!("--{} <", key.flag()?)))) {
                assert!(all.contains(&flag), "help {name} lacks {flag}");
                assert_eq!(short.contains(&flag), common::summary(key).is_some(), "{flag}: {short}");
            }
            assert!(short.lines().count() < 150 && short.contains(&format!("`ringkeeper help {name}`")), "{short}");
            assert!([short, all].iter().all(|help| help.contains("Examples:") && help.contains("Exit status:")));
        }
    }

    #[test]
    fn short_help_fits_one_screen() {
        for subcommand in command().get_subcommands() {
            let nested = subcommand.get_subcommands().map(|nested| vec![subcommand.get_name(), nested.get_name()]);
            for path in nested.chain([vec![subcommand.get_name()]]) {
                let line: Vec<_> = [&["ringkeeper"], &path[..], &["-h"]].concat().iter().map(OsString::from).collect();
                let help = parse(&line).unwrap_err().to_string();
                assert!(help.contains("Usage:") && help.lines().count() <= 40, "{help}");
            }
        }
    }

    #[test]
    fn flags_and_set_reach_the_configuration() {
        let line =
            ["ringkeeper", "config", "--data-dir", "/d", "--min-session-timeout", "-1", "--set", "tickTime = 500"];
        let matches = parse(&line.map(OsString::from)).unwrap();
        let (_, arguments) = matches.subcommand().unwrap();
        let given = setting_flags::collect(arguments);
        for (key, value, written) in [
            ("tickTime", "500", "--set tickTime"),
            ("dataDir", "/d", "--data-dir"),
            ("minSessionTimeout", "-1", "--min-session-timeout"),
        ] {
            assert!(given.contains(&ringkeeper_config::SettingFlag::new(key, value, written)), "{written}");
        }
    }

    #[test]
    fn set_needs_a_key_and_a_value() {
        for bad in ["tickTime", "=5", ""] {
            assert!(command().try_get_matches_from(["ringkeeper", "config", "--set", bad]).is_err(), "{bad:?}");
        }
    }
}
