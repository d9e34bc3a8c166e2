//! Formats the output of `help` from the table of commands.

use crate::flags::Flag;
use crate::table::{COMMANDS, Spec};

/// Returns the text of `help`: all commands, or one in detail.
pub(crate) fn render(command: Option<&'static Spec>) -> String {
    command.map_or_else(render_overview, render_command)
}

fn render_overview() -> String {
    let width = COMMANDS.iter().map(|spec| spec.name.len()).max().unwrap_or(0);
    let lines = COMMANDS.iter().map(|spec| format!("  {:width$}  {}\n", spec.name, spec.about));
    format!(
        "{}`help COMMAND` shows details. An argument that begins with a quote extends to the matching quote.",
        lines.collect::<String>()
    )
}

fn render_command(spec: &Spec) -> String {
    let mut text = format!("{}\n  {}", spec.usage(), spec.about);
    let label =
        |flag: &Flag| flag.value.map_or_else(|| format!("-{}", flag.name), |value| format!("-{} {value}", flag.name));
    let width = spec.flags.iter().map(|flag| label(flag).len()).max().unwrap_or(0);
    for flag in spec.flags {
        text += &format!("\n    {:width$}  {}", label(flag), flag.about);
    }
    for example in spec.examples {
        text += &format!("\n  e.g. {example}");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn help_names_every_flag() {
        for spec in COMMANDS {
            let help = render(Some(spec));
            assert!(spec.flags.iter().all(|flag| help.contains(&format!("    -{}", flag.name))), "{help}");
            assert!(help.lines().all(|line| line.chars().count() <= 130), "{help}");
        }
        assert_eq!(render(None).lines().count(), COMMANDS.len() + 1);
    }
}
