//! Runs the terminal sessions of the README and of `docs/guides/getting-started.md` as they are printed, and compares their output.
//!
//! They use ZooKeeper's usual ports, so each runs in a network namespace of its own.

use crate::commands::Dev;
use crate::support::network::Network;
use crate::support::program::{run, stdout_of};
use crate::support::server::{ringkeeper_binary, scratch};
use crate::support::skipped;
use std::process::Command;

/// Returns the commands in the `console` blocks of a page, each with the lines that follow it.
fn session(page: &str) -> Vec<(&str, Vec<&str>)> {
    let mut commands: Vec<(&str, Vec<&str>)> = Vec::new();
    for line in page.split("```").filter_map(|block| block.strip_prefix("console\n")).flat_map(str::lines) {
        match line.strip_prefix("$ ") {
            Some(command) => commands.push((command.split(" # ").next().unwrap().trim_end(), Vec::new())),
            None => commands.last_mut().expect("a block begins with a command").1.push(line),
        }
    }
    commands
}

/// Removes what differs between runs: numbers, roles and the temporary directory.
fn general(line: &str) -> String {
    let line = line.split(" in /").next().unwrap().replace("leader", "follower").replace("localhost", "...");
    line.chars().filter(|c| !c.is_ascii_digit()).collect()
}

fn follow(page: &str) {
    let Ok(_network) = Network::new(0).inspect_err(|why| skipped("the commands of the manual", why)) else { return };
    let (dir, binary) = (scratch(), ringkeeper_binary());
    let path = format!("{}:{}", binary.parent().unwrap().display(), std::env::var("PATH").unwrap());
    let mut commands = session(page).into_iter().skip_while(|(command, _)| command.starts_with("export PATH="));
    let (first, shown) = commands.next().unwrap();
    let arguments: Vec<&str> = first.strip_prefix("ringkeeper dev ").expect("it starts servers").split(' ').collect();
    let mut dev = Dev::start(dir.path(), &arguments);
    let mut started = vec![dev.wait_for("")];
    while !started.last().unwrap().starts_with("Kill leader:") {
        started.push(dev.wait_for(""));
    }
    for line in shown.into_iter().filter(|line| *line != "...") {
        assert!(started.iter().any(|found| general(found) == general(line)), "{line}: {started:#?}");
    }
    let kill = started.last().unwrap().trim_start_matches("Kill leader:");
    for (command, shown) in commands {
        let command = if command.starts_with("kill ") { kill } else { command };
        let mut shell = Command::new("sh");
        shell.arg("-c").env("PATH", &path).current_dir(dir.path());
        if command.starts_with("loadgen check ") {
            // Its verdict depends on the machine's load, and a minute of saturation would disturb the other tests.
            let checked = run(shell.arg(format!("{command} --duration 3s")));
            assert!(matches!(checked.status, Some(0 | 4)), "{checked:?}");
            assert!(checked.out.contains("PASS  acknowledged writes lost"), "{checked:?}");
            continue;
        }
        let output = stdout_of(shell.arg(command));
        // The pages leave out loadgen's reports.
        if !command.starts_with("loadgen ") {
            let [found, shown] = [output.lines().collect(), shown].map(|lines: Vec<&str>| general(&lines.join("\n")));
            assert_eq!(found, shown, "{command}");
        }
    }
    dev.stop();
}

#[test]
fn the_getting_started_page_works_as_printed() {
    follow(include_str!("../../../docs/guides/getting-started.md"));
}

#[test]
fn the_quick_start_of_the_readme_works_as_printed() {
    if !ringkeeper_binary().with_file_name("loadgen").exists() {
        return skipped("the README's quick start", "loadgen is not built: cargo build -p loadgen");
    }
    follow(include_str!("../../../README.md"));
}
