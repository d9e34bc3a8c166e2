//! Runs a shell on a single command, on a script, or at a terminal.

use crate::failure::Failure;
use crate::screen::Format;
use crate::settings::Settings;
use crate::shell::{Next, Shell};
use crate::tokenize::is_blank_or_comment;
use crate::{interactive, secrets, status};
use std::io;

/// Source of the commands.
pub enum Source {
    /// A single command from the command line.
    Arguments(Vec<String>),
    /// A file or a pipe: one command a line. Empty lines and lines that begin with `#` are ignored.
    Lines(Box<dyn Iterator<Item = io::Result<String>>>),
    /// An interactive prompt.
    Terminal,
}

/// Runs a shell and returns its exit status.
pub fn run(settings: &Settings, source: Source) -> u8 {
    match source {
        Source::Terminal => {
            // Hints help a user at a terminal more than zkCli.sh's exact output.
            let format = if settings.format == Format::ZkCli { Format::Text } else { settings.format };
            interactive::run(&mut Shell::interactive(&Settings { format, ..settings.clone() }))
        }
        Source::Arguments(arguments) => run_noninteractive(settings, "", |shell| shell.execute_arguments(&arguments)),
        Source::Lines(lines) => {
            run_noninteractive(settings, "Welcome to ZooKeeper!\n", |shell| run_script(shell, lines))
        }
    }
}

/// Runs commands without a line editor. In zkCli mode, `welcome` follows the `Connecting to` line.
fn run_noninteractive(settings: &Settings, welcome: &str, commands: impl FnOnce(&mut Shell) -> u8) -> u8 {
    let mut shell = Shell::new(settings);
    let zkcli = settings.format == Format::ZkCli;
    if zkcli {
        // If the output has no reader, printing the first result detects that.
        let _ = shell.screen.print(format!("Connecting to {}\n{welcome}", settings.servers).as_bytes());
    }
    if let Err(failure) = shell.connect() {
        let (_, status) = shell.report(Err(failure));
        return status;
    }
    let status = commands(&mut shell);
    if zkcli {
        shell.detach_session();
        return status::to_zkcli(status);
    }
    status
}

/// Executes a script. Returns the status of the first command that failed; in zkCli mode, that of the last command
/// before `quit` or the end. If standard output has a broken pipe, the remaining commands are skipped without an error.
fn run_script(shell: &mut Shell, script: impl Iterator<Item = io::Result<String>>) -> u8 {
    let zkcli = shell.settings.format == Format::ZkCli;
    let echoes = zkcli && shell.settings.echo;
    // Write errors of prompts and banners are ignored: printing a result reports them.
    let echo = |shell: &Shell, line: &str| {
        if echoes {
            let _ = shell.screen.print(format!("{}{line}", shell.prompt()).as_bytes());
        }
    };
    if zkcli {
        shell.await_first_connection_attempt();
        let state = if echoes { "enabled" } else { "disabled" };
        let _ = shell.screen.print(format!("JLine support is {state}\n").as_bytes());
    }
    let mut status = 0;
    for (index, line) in script.enumerate() {
        // Invalid bytes were decoded as U+FFFD, and UTF-16 without a byte order mark has NUL.
        let line = line.and_then(|line| match line.contains(['\u{fffd}', '\0']) && !is_blank_or_comment(&line) {
            true => Err(io::Error::other(format!("line {} is not UTF-8 text, or contains NUL or U+FFFD", index + 1))),
            false => Ok(line),
        });
        let line = match line {
            Ok(line) => line,
            Err(error) => {
                let hint = Some("commands must be UTF-8 text, one per line");
                shell.screen.print_failure(&Failure::new(
                    status::FAILED,
                    format!("cannot read the commands: {error}"),
                    hint,
                ));
                return if status == 0 { status::FAILED } else { status };
            }
        };
        echo(shell, &format!("{}\n", secrets::mask(&line)));
        if is_blank_or_comment(&line) {
            continue;
        }
        let (next, line_status) = shell.execute_line(&line);
        if next == Next::Quit {
            return status;
        }
        if status == 0 || zkcli {
            status = line_status;
        }
        if shell.screen.is_closed() || (shell.settings.stop_on_failure && line_status != 0) {
            return status;
        }
    }
    echo(shell, "");
    status
}
