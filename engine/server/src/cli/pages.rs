//! `ringkeeper man` and `ringkeeper completions`: generate manual pages and completions from the definition of the
//! command line.

use super::{Failure, print};
use anyhow::Context as _;
use clap::{Args, Command};
use clap_complete::Shell;
use clap_mangen::Man;
use ringkeeper_monitoring::version;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

const MAN_EXAMPLES: &str = "\
Examples:
  Install for the current user:
    ringkeeper man ~/.local/share/man/man1
    man ringkeeper-serve";

const COMPLETIONS_EXAMPLES: &str = "\
Examples:
  For the current user, with bash:
    ringkeeper completions bash >~/.local/share/bash-completion/completions/ringkeeper
  For all users, with zsh:
    ringkeeper completions zsh >/usr/local/share/zsh/site-functions/_ringkeeper";

/// Write manual pages, one for each command
#[derive(Args)]
#[command(after_help = MAN_EXAMPLES)]
pub(super) struct Manual {
    /// Output directory; created if it does not exist
    #[arg(value_name = "DIR")]
    directory: PathBuf,
}

/// Print a shell completion script
#[derive(Args)]
#[command(after_help = COMPLETIONS_EXAMPLES)]
pub(super) struct Completions {
    /// Shell to generate completions for
    #[arg(value_name = "shell")]
    shell: Shell,
}

pub(super) fn print_completions(arguments: &Completions) -> ExitCode {
    let (mut command, mut script) = (without_hidden(&super::command()), Vec::new());
    clap_complete::generate(arguments.shell, &mut command, "ringkeeper", &mut script);
    print(&String::from_utf8_lossy(&script))
}

/// Copies what completions need of a command: its name, description, and visible arguments and subcommands.
fn without_hidden(command: &Command) -> Command {
    let about = command.get_about().cloned().unwrap_or_default();
    Command::new(command.get_name().to_owned())
        .about(about)
        .args(command.get_arguments().filter(|argument| !argument.is_hide_set()).cloned())
        .subcommands(command.get_subcommands().filter(|command| !command.is_hide_set()).map(without_hidden))
}

pub(super) fn write_manual(Manual { directory }: &Manual) -> Result<ExitCode, Failure> {
    let mut command = super::command().disable_help_subcommand(true);
    command.build();
    let written = std::fs::create_dir_all(directory).and_then(|()| write_pages(&command, directory));
    written.with_context(|| format!("cannot write the pages to {}", directory.display()))?;
    Ok(ExitCode::SUCCESS)
}

/// Writes the manual page of a command, and those of its subcommands.
fn write_pages(command: &Command, directory: &Path) -> io::Result<()> {
    let man = Man::new(command.clone())
        .source(format!("ringkeeper {}", version::NUMBER))
        .manual("Ringkeeper")
        .date(version::commit_date());
    let mut page = BufWriter::new(File::create(directory.join(man.get_filename()))?);
    man.render_title(&mut page)?;
    man.render_name_section(&mut page)?;
    man.render_synopsis_section(&mut page)?;
    man.render_description_section(&mut page)?;
    man.render_options_section(&mut page)?;
    if command.has_subcommands() {
        man.render_subcommands_section(&mut page)?;
    }
    if let Some(text) = command.get_after_long_help().or(command.get_after_help()) {
        page.write_all(format_sections(&text.to_string()).as_bytes())?;
    }
    page.flush()?;
    command.get_subcommands().try_for_each(|command| write_pages(command, directory))
}

/// Formats the text after the options as sections of a manual page. A line such as `Examples:` begins a section;
/// indented lines keep their line breaks.
fn format_sections(text: &str) -> String {
    let (mut page, mut verbatim) = (String::new(), false);
    for line in text.lines() {
        let heading = if line.starts_with(' ') { None } else { line.strip_suffix(':') };
        if line.starts_with(' ') != verbatim && !line.is_empty() {
            verbatim = !verbatim;
            page += if verbatim { ".nf\n" } else { ".fi\n" };
        }
        match heading {
            Some(heading) => {
                let (title, remark) = heading.split_once(" (").unwrap_or((heading, ""));
                page += &format!(".SH {}\n", title.to_uppercase());
                if !remark.is_empty() {
                    page += &format!("({}\n", escape_roff(remark));
                }
            }
            None if line.is_empty() => page += ".PP\n",
            None => page += &format!("{}\n", escape_roff(line)),
        }
    }
    if verbatim { page + ".fi\n" } else { page }
}

/// Escapes the characters that the formatter would take for commands.
fn escape_roff(line: &str) -> String {
    let text = line.replace('\\', "\\e").replace('-', "\\-").replace('\'', "\\(aq").replace('`', "\\(ga");
    if text.starts_with('.') { format!("\\&{text}") } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn man_page_examples_keep_their_line_breaks() {
        let page =
            format_sections("Examples:\n  One:\n    rk -x 'a\\b'\n\n.Else\nmore\n\nExit status (of many):\n  0  done");
        let expected = ".SH EXAMPLES\n.nf\n  One:\n    rk \\-x \\(aqa\\eb\\(aq\n.PP\n.fi\n\\&.Else\nmore\n.PP\n\
                        .SH EXIT STATUS\n(of many)\n.nf\n  0  done\n.fi\n";
        assert_eq!(page, expected);
    }

    #[test]
    fn flags_that_help_does_not_show_are_not_completed() {
        let names = |command: &Command| -> Vec<String> {
            let serve = command.find_subcommand("serve").unwrap();
            serve.get_arguments().filter_map(|argument| argument.get_long().map(str::to_owned)).collect()
        };
        let (all, shown) = (names(&super::super::command()), names(&without_hidden(&super::super::command())));
        assert!(shown.contains(&"data-dir".to_owned()) && shown.len() < all.len(), "{shown:?}");
    }
}
