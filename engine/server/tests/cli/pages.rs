//! Tests the manual pages and completions that the program generates from its command line.

use crate::support::program::{command, run, stdout_of};
use crate::support::server::scratch;
use crate::support::skipped;
use std::process::Command;

#[test]
fn every_command_has_a_page_that_man_accepts() {
    let dir = scratch();
    let pages = dir.path().join("man1");
    stdout_of(&mut command(&[&"man", &pages]));
    for name in ["ringkeeper", "ringkeeper-serve", "ringkeeper-cli", "ringkeeper-snapshot-check"] {
        assert!(pages.join(format!("{name}.1")).is_file(), "{name}");
    }
    let text = std::fs::read_to_string(pages.join("ringkeeper-cli.1")).unwrap();
    for part in [".SH EXAMPLES\n", "\\-\\-waitforconnection", "\n.SH EXIT STATUS\n"] {
        assert!(text.contains(part), "{part}");
    }
    if Command::new("lexgrog").arg("--version").output().is_err() {
        return skipped("what man says of the manual pages", "man-db is not installed");
    }
    for page in std::fs::read_dir(&pages).unwrap() {
        let page = page.unwrap().path();
        let output = run(Command::new("lexgrog").arg(&page));
        assert!(output.status == Some(0) && output.out.contains(": \"ringkeeper"), "{output:?}");
        let output =
            run(Command::new("man").args(["--warnings=all", "--local-file"]).arg(&page).env("MANWIDTH", "100"));
        assert!(output.status == Some(0) && output.err.is_empty() && output.out.contains("SYNOPSIS"), "{}", output.err);
    }
}

#[test]
fn a_shell_completes_commands_and_flags() {
    let dir = scratch();
    let script = dir.path().join("ringkeeper.bash");
    std::fs::write(&script, stdout_of(&mut command(&[&"completions", &"bash"]))).unwrap();
    let complete = |words: &str| {
        let driver = "source \"$0\"; read -ra COMP_WORDS <<<\"$1\"; COMP_CWORD=$((${#COMP_WORDS[@]} - 1)); \
                   _ringkeeper ringkeeper \"${COMP_WORDS[-1]}\" \"${COMP_WORDS[-2]}\"; echo \"${COMPREPLY[@]}\"";
        stdout_of(Command::new("bash").args(["-c", driver]).arg(&script).arg(words))
    };
    assert_eq!(complete("ringkeeper do"), "doctor\n");
    assert_eq!(complete("ringkeeper cli --wait"), "--waitforconnection\n");
    assert_eq!(complete("ringkeeper snapshot ch"), "check\n");
    for (shell, mark) in [("zsh", "#compdef ringkeeper"), ("fish", "complete -c ringkeeper")] {
        assert!(stdout_of(&mut command(&[&"completions", &shell])).contains(mark), "{shell}");
    }
}
