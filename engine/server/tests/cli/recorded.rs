//! Replays scripts recorded with zkCli.sh of ZooKeeper 3.9.4: ours must print the same lines on the same channels, with
//! the same exit statuses.
//!
//! `RINGKEEPER_ZKCLI=/path/to/zkCli.sh` records the responses again, for the commands that are in the recording.

use crate::support::program::run_with;
use crate::support::server::{Server, Target, ringkeeper_binary};
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

const RECORDING: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cli/zkcli.txt");

/// Event of the new connection. A command that needs no server may end before this is printed, so it is ignored.
const CONNECTED: &str = "\nWATCHER::\n\nWatchedEvent state:SyncConnected type:None path:null zxid: -1\n";

/// One run: `$` arguments, `<` input, `|` standard output, `!` standard error, `*` events, `=` exit status.
#[derive(Default)]
struct Run {
    arguments: String,
    input: Vec<String>,
    /// All lines of the run.
    text: String,
}

/// The runs of the recording, and the lines before the first one.
fn recorded(text: &str) -> (String, Vec<Run>) {
    let (mut before, mut runs) = (String::new(), Vec::<Run>::new());
    for line in text.lines() {
        let content = || line[1..].strip_prefix(' ').unwrap_or_default().to_owned();
        if line.starts_with('$') {
            runs.push(Run { arguments: content(), ..Run::default() });
        }
        match runs.last_mut() {
            Some(run) => {
                run.text += &format!("{line}\n");
                run.input.extend(line.starts_with('<').then(content));
            }
            None => before += &format!("{line}\n"),
        }
    }
    (before, runs)
}

/// Runs the shell. Returns the run in the form of the recording, without values that differ from run to run.
fn play(shell: &Path, server: &Server, run: &Run) -> String {
    let address = server.addr().to_string();
    let mut command = Command::new(shell);
    command.env("RINGKEEPER", ringkeeper_binary()).env("TZ", "UTC").args(["-server", &address]);
    let input: String = run.input.iter().map(|line| format!("{line}\n")).collect();
    let output = run_with(command.args(shlex::split(&run.arguments).unwrap()), &input);
    let mut text = format!("{}\n", format!("$ {}", run.arguments).trim_end());
    let mut write = |mark: char, line: &str| {
        writeln!(text, "{}", format!("{mark} {}", normalize(line, &address)).trim_end()).unwrap();
    };
    run.input.iter().for_each(|line| write('<', line));
    let (out, events) = match run.input.is_empty() {
        true => (output.out.strip_suffix(CONNECTED).unwrap_or(&output.out).to_owned(), Vec::new()),
        false => without_events(&output.out),
    };
    out.lines().for_each(|line| write('|', line));
    // SLF4J complains there that it has no logger.
    output.err.lines().filter(|line| !line.starts_with("SLF4J")).for_each(|line| write('!', line));
    events.iter().for_each(|event| write('*', event));
    write('=', &output.status.unwrap().to_string());
    text
}

/// Separates events from the other output: they may arrive between any two lines.
fn without_events(out: &str) -> (String, Vec<&str>) {
    let mut parts = out.split("\nWATCHER::\n\n");
    let mut rest = parts.next().unwrap_or_default().to_owned();
    let events = parts.map(|part| {
        let (event, after) = part.split_once('\n').unwrap_or((part, ""));
        rest += after;
        event
    });
    let events = events.collect();
    (rest, events)
}

fn normalize(line: &str, address: &str) -> String {
    let line = line.replace(address, "SERVER");
    match line.split_once(" = ") {
        Some((name @ ("cZxid" | "mZxid" | "pZxid" | "ctime" | "mtime"), _)) => format!("{name} = ..."),
        Some(("ephemeralOwner", owner)) if owner != "0x0" => "ephemeralOwner = a session".to_owned(),
        _ => match line.split_once(" zxid: ") {
            Some((event, zxid)) if zxid != "-1" => format!("{event} zxid: ..."),
            _ => line,
        },
    }
}

#[test]
fn kafkas_shell_prints_neither_prompts_nor_its_input() {
    let server = Server::start(Target::Ringkeeper, &[]);
    let deploy = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy");
    let mut command = Command::new(deploy.join("container/confluent/zookeeper-shell"));
    let path = format!("{}:{}", deploy.join("bin").display(), std::env::var("PATH").unwrap());
    command.env("RINGKEEPER", ringkeeper_binary()).env("PATH", path).arg(server.addr().to_string());
    let (out, _) = without_events(&run_with(&mut command, "addauth digest u:p\nls /\n").out);
    let banner = format!("Connecting to {}\nWelcome to ZooKeeper!\nJLine support is disabled\n", server.addr());
    assert_eq!(out, banner + "[zookeeper]\n");
}

#[test]
fn zkcli_script_output_matches_the_recording() {
    let (before, runs) = recorded(&std::fs::read_to_string(RECORDING).unwrap());
    let server = Server::start(Target::Ringkeeper, &[]);
    let namesake = std::env::var_os("RINGKEEPER_ZKCLI").map(PathBuf::from);
    let ours = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy/bin/zkCli.sh");
    let shell = namesake.as_ref().unwrap_or(&ours);
    let mut now = runs.iter().map(|run| play(shell, &server, run));
    if namesake.is_some() {
        // Not a skip: this run makes a new recording.
        return std::fs::write(RECORDING, before + &now.collect::<String>()).unwrap();
    }
    let wrong: String = runs
        .iter()
        .zip(now.by_ref())
        // zkCli.sh echoes the password.
        .filter(|(run, now)| run.text.replace("] addauth digest user:password", "] addauth digest ***") != *now)
        .map(|(run, now)| format!("zkCli.sh:\n{}ours:\n{now}\n", run.text))
        .collect();
    assert!(wrong.is_empty(), "{wrong}");
}
