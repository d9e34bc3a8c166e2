//! Reflows help texts for terminals of any width. clap wraps long lines, but does not join short ones.

use clap::Command;

/// Width above which a command in the examples is wrapped, if it has a long flag to break at.
const COMMAND_WIDTH: usize = 92;

/// Reflows the text after the options in the help of all commands: joins the lines of each paragraph, and breaks long
/// commands with a backslash.
pub(super) fn reflow_help(mut command: Command) -> Command {
    if let Some(help) = command.get_after_help().map(|help| reflow(&help.to_string())) {
        command = command.after_help(help);
    }
    if let Some(help) = command.get_after_long_help().map(|help| reflow(&help.to_string())) {
        command = command.after_long_help(help);
    }
    command.mut_subcommands(reflow_help)
}

fn reflow(help: &str) -> String {
    let (mut text, mut is_in_paragraph) = (String::new(), false);
    for line in help.lines() {
        let is_prose = !line.is_empty() && !line.starts_with(' ');
        let continues_paragraph = is_in_paragraph && is_prose && !line.starts_with("Exit status");
        text.push(if continues_paragraph { ' ' } else { '\n' });
        text.push_str(&if is_prose { line.to_owned() } else { wrap_command(line) });
        is_in_paragraph = is_prose && !line.ends_with(':');
    }
    text.trim_start().to_owned()
}

/// Breaks a long command into several lines.
fn wrap_command(line: &str) -> String {
    let is_long_command = line.starts_with("    ") && line.len() > COMMAND_WIDTH;
    match line.get(..COMMAND_WIDTH).and_then(|start| start.rfind(" --")) {
        // A break before the line's first word would not shorten it.
        Some(at) if is_long_command && !line[..at].trim().is_empty() => {
            format!("{} \\\n{}", &line[..at], wrap_command(&format!("       {}", &line[at..])))
        }
        _ => line.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn help_reflows_paragraphs_and_wraps_long_commands() {
        let long = "    ringkeeper import /var/lib/zookeeper /var/lib/ringkeeper --zookeeper-log-dir /log/zookeeper --log-dir /log";
        let text = format!("Examples:\n  One:\n{long}\n\nA paragraph\nof two lines.\nExit status: 0 done.");
        let expected = "Examples:\n  One:\n    ringkeeper import /var/lib/zookeeper /var/lib/ringkeeper \\\n        \
            --zookeeper-log-dir /log/zookeeper --log-dir /log\n\nA paragraph of two lines.\nExit status: 0 done.";
        assert_eq!(reflow(&text), expected);
        let commands = crate::cli::command();
        let all = commands.get_subcommands().flat_map(|command| command.get_subcommands().chain([command]));
        let help: Vec<String> = all
            .filter_map(|command| Some(command.get_after_long_help().or(command.get_after_help())?.to_string()))
            .collect();
        let too_long = |line: &&str| line.starts_with("    ") && line.len() > COMMAND_WIDTH + 2;
        let long: Vec<&str> = help.iter().flat_map(|help| help.lines()).filter(too_long).collect();
        assert!(help.len() > 12 && long.is_empty(), "{long:#?}");
    }

    #[test]
    fn flag_wider_than_a_line_is_wrapped_once() {
        let flag = format!("--servers {}", "x".repeat(COMMAND_WIDTH));
        assert_eq!(wrap_command(&format!("    ringkeeper {flag}")), format!("    ringkeeper \\\n        {flag}"));
    }
}
