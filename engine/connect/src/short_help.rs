//! Makes `-h` fit one screen.

use clap::{Arg, Command};

/// The height of a screen.
const LINES: usize = 40;

/// Shortens the `-h` of a command and of its subcommands. It leaves out the examples, and describes as many options as
/// fit. The others are only named, because scripts search `-h` to see whether a version has a flag.
///
/// Call it only for a command line with `-h`: clap would show the same text for `--help`, unless that has one of its own.
pub fn with_short_help(mut command: Command) -> Command {
    // This gives the subcommands their full names, the global options and the terminal's width.
    command.build();
    shorten(command)
}

fn shorten(command: Command) -> Command {
    let mut command = command.mut_subcommands(shorten);
    let Some(examples) = command.get_after_long_help().or(command.get_after_help()).map(ToString::to_string) else {
        return command;
    };
    let name = command.get_bin_name().unwrap_or(command.get_name());
    let pointer = format!("See `{name} --help` for examples and details.");
    let mut described = by_importance(&command, &examples);
    let mut named = Vec::new();
    command = command.after_help(&pointer);
    while command.clone().render_help().to_string().lines().count() > LINES
        && let Some(long) = described.pop()
    {
        named.push(format!("--{long}"));
        named.sort();
        command = command
            .mut_args(|option| if option.get_long() == Some(&long) { option.hide_short_help(true) } else { option })
            .after_help(format!("More options: {}\n\n{pointer}", named.join(", ")));
    }
    command
}

/// Returns the long names of the options: those with a letter, then those in the order of the examples, then the rest.
fn by_importance(command: &Command, examples: &str) -> Vec<String> {
    let first_use = |option: &Arg| {
        let is_option = |word: &str| word.strip_prefix("--").is_some_and(|long| option.get_long() == Some(long));
        examples.split_whitespace().position(is_option).unwrap_or(usize::MAX)
    };
    let mut options: Vec<&Arg> = command.get_arguments().filter(|option| !option.is_hide_set()).collect();
    options.sort_by_key(|option| (option.get_short().is_none(), first_use(option)));
    options.into_iter().filter_map(Arg::get_long).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_help_fits_a_screen_and_names_every_option() {
        let flags = ('a'..='z').flat_map(|first| ['x', 'y'].map(|second| format!("flag-{first}{second}")));
        let flags: Vec<&'static str> = flags.map(|flag| &*flag.leak()).collect();
        let options = flags.iter().map(|&flag| Arg::new(flag).long(flag).help(format!("About {flag}")));
        let run = Command::new("run").args(options).after_help("Examples:\n    tool run --flag-zy 1");
        let tool = with_short_help(Command::new("tool").term_width(100).subcommand(run));
        let short = tool.try_get_matches_from(["tool", "run", "-h"]).unwrap_err().to_string();

        assert_eq!(short.lines().count(), LINES, "{short}");
        assert!(short.contains("About flag-zy") && !short.contains("About flag-zx"), "{short}");
        assert!(short.contains("`tool run --help`") && !short.contains("Examples:"), "{short}");
        assert!(flags.iter().all(|flag| short.contains(&format!("--{flag}"))), "{short}");
    }
}
