//! Parses the command line, and prints the help and usage errors. Each command defines its flags in its module.

use crate::arguments::credentials::Variables;
use crate::commands::AnyCommand;
use crate::commands::command::Command;
use crate::results::output::print_unless_closed;
use anyhow::Result;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{CommandFactory, FromArgMatches, Parser};
use ringkeeper_config::secret::redact_embedded;
use ringkeeper_connect::{with_short_help, without_secrets};
use std::ffi::OsString;

/// Load generator and benchmark tool for ZooKeeper-compatible servers.
///
/// Start with `loadgen check`. loadgen uses only the ZooKeeper client protocol, so it measures Ringkeeper and ZooKeeper
/// in the same way. Every command prints a summary to standard output, and progress to standard error.
///
/// Exit status: 0 success; 1 failure (no server, a lost connection, a protocol violation); 2 invalid command line;
/// 3 completed, but some operations returned an error code; 4 a --fail-if threshold was violated; 130 interrupted
/// (partial results are reported).
#[derive(Debug, Parser)]
#[command(name = "loadgen", version, max_term_width = 110)]
pub struct Cli {
    /// Command to run.
    #[command(subcommand)]
    pub command: AnyCommand,
}

/// Suggests `-s` for an unexpected positional argument, which is how `ringkeeper status` takes its servers.
fn with_server_tip(mut error: clap::Error) -> clap::Error {
    let is_positional =
        matches!(error.get(ContextKind::InvalidArg), Some(ContextValue::String(arg)) if !arg.starts_with('-'));
    let command = std::env::args_os().nth(1).and_then(|name| Cli::command().find_subcommand(name).cloned());
    let has_option = command.is_some_and(|command| {
        command.get_arguments().any(|option| option.get_id() == "servers" && option.get_short() == Some('s'))
    });
    if error.kind() == ErrorKind::UnknownArgument && is_positional && has_option {
        let tip = "to name a server, use '-s HOST'";
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    error
}

impl Cli {
    /// Returns the command to run. Exits the process if the command line is invalid or requests help.
    pub fn parse_or_exit() -> Box<dyn Command> {
        let arguments: Vec<_> = std::env::args_os().collect();
        let mut command = Cli::command();
        if arguments.iter().any(|argument| argument == "-h") {
            command = with_short_help(command);
        }
        // clap would wrap the examples to the terminal, in the middle of commands, so they are printed here.
        let without_examples = command.mut_subcommands(|command| command.after_long_help(""));
        let parsed = without_examples.try_get_matches().and_then(|matches| Cli::from_arg_matches(&matches));
        let cli = parsed.unwrap_or_else(|error| match examples(&arguments) {
            Some(examples) if error.kind() == ErrorKind::DisplayHelp => {
                // The reader may have closed the pipe, as `head` does.
                let _ = error.print();
                print_unless_closed(&format!("\n{examples}"));
                std::process::exit(0)
            }
            _ => without_secrets(with_server_tip(error), &arguments).exit(),
        });
        cli.into_checked_command(Variables::Read).unwrap_or_else(|message| {
            Cli::command().error(ErrorKind::ArgumentConflict, redact_embedded(&message)).exit()
        })
    }

    fn into_checked_command(self, variables: Variables) -> Result<Box<dyn Command>, String> {
        let mut command = self.command.into_command();
        command.resolve_connection(variables)?;
        command.check()?;
        Ok(command)
    }
}

/// Returns the examples of a command, if the command line asks for its long help.
fn examples(line: &[OsString]) -> Option<String> {
    let name = match line {
        [_, help, name, ..] if help == "help" => name,
        [_, name, options @ ..] if options.iter().any(|option| option == "--help") => name,
        _ => return None,
    };
    Cli::command().find_subcommand(name)?.get_after_long_help().map(ToString::to_string)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn every_example_in_the_help_parses_as_a_shell_would_pass_it() {
        let mut commands = 0;
        for command in Cli::command().get_subcommands().filter(|command| !command.is_hide_set()) {
            let help = examples(&["loadgen", command.get_name(), "--help"].map(OsString::from)).unwrap();
            assert_eq!(help.lines().find(|line| line.chars().count() > 110), None, "too long for a terminal");
            let (section, _) = help.split_once("\nThe file:").unwrap_or((&help, ""));
            let section =
                section.split("\n\n").take_while(|part| part.starts_with(' ') || part.starts_with("Examples:"));
            let joined =
                section.collect::<Vec<_>>().join("\n").replace("\\\n", "").replace("$(pgrep -d, ringkeeper)", "7,8");
            // The parser resolves host names.
            let joined = joined.replace("zk1", "127.0.0.1").replace("zk2", "127.0.0.2").replace("zk3", "127.0.0.3");
            // Descriptions are indented by two spaces, commands by six.
            for example in joined.lines().filter(|line| line.starts_with("   ")).flat_map(|line| line.split("&&")) {
                let words = shlex::split(example.trim().trim_start_matches("sudo ")).expect(example);
                assert_eq!(words[0], "loadgen", "{example}");
                let words = words
                    .iter()
                    .map(|word| word.replace("loadgen/workloads", concat!(env!("CARGO_MANIFEST_DIR"), "/workloads")));
                let cli = Cli::try_parse_from(words).unwrap_or_else(|error| panic!("{example}: {error}"));
                assert_eq!(cli.into_checked_command(Variables::Ignore).map(drop), Ok(()), "{example}");
                commands += 1;
            }
        }
        assert!(commands >= 50, "{commands}");
    }
}
