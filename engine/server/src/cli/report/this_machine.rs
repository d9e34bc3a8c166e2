//! Collects the part of a report that comes from the machine on which the command runs.

use super::collected::Collected;
use std::path::{Path, PathBuf};
use std::process;

/// Runs the commands that an operator would run on this machine. Without a configuration file only the journal is read.
pub(super) fn collect_from_this_machine(config_file: Option<&Path>) -> Collected {
    // If the path of this program is unknown, it is looked up in PATH.
    let program = std::env::current_exe().unwrap_or_else(|_| PathBuf::from("ringkeeper")).display().to_string();
    let journal = "journalctl --unit ringkeeper --lines 5000 --no-pager --output short-iso".split(' ');
    let mut commands = vec![("journal", journal.map(str::to_owned).collect::<Vec<_>>())];
    if let Some(file) = config_file.map(|file| file.display().to_string()) {
        commands.push(("settings", vec![program.clone(), "config".to_owned(), file.clone()]));
        commands.push(("doctor", vec![program, "doctor".to_owned(), "--writes".to_owned(), "0".to_owned(), file]));
    }
    let mut collected = Collected::default();
    for (name, command) in commands {
        match process::Command::new(&command[0]).args(&command[1..]).output() {
            // The journal is empty if the server does not run under systemd here.
            Ok(output) if output.stdout.starts_with(b"-- No entries") => {}
            Ok(output) => {
                let text = [output.stdout, output.stderr].concat();
                collected.add(&format!("this-machine/{name}.txt"), String::from_utf8_lossy(&text).into_owned());
            }
            Err(error) => {
                collected.record_missing(format!("{name} of this machine"), format!("{}: {error}", command[0]))
            }
        }
    }
    collected
}
