//! Commands for stored state. Only `backup` and `restore` can talk to a server, and only if one is given.

mod backup;
mod download;
mod export;
mod import;
mod locate;
mod lockout;
mod log;
mod plan;
mod remote;
mod restore;
mod snapshot;
mod survey;
mod target;
mod time;

use super::Failure;
use clap::Subcommand;
pub(super) use lockout::Lockout;
use ringkeeper_core::tree::Tree;
use ringkeeper_offline::describe;
use ringkeeper_txnlog::error::OpenError;
use ringkeeper_zookeeper_files as files;
use ringkeeper_zookeeper_files::{FileError, Finding, nodes};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{self, IsTerminal as _, Write as _, stderr};
use std::process::ExitCode;
use std::time::{Duration, Instant};
pub(super) use target::give_to_owner;

const TARGET_HELP: &str = "Target directory, or a zoo.cfg that names it; must be empty or not exist";
const TARGET_LOG_HELP: &str = "Target directory for the transaction log [default: the data directory]";
const LOG_DIR_HELP: &str = "dataLogDir of the server [default: its dataDir]";
const JSON_HELP: &str = "Print JSON instead of text, one object per line";
const LOG_DIR_HINT: &str =
    "hint: if the server has a dataLogDir, pass its zoo.cfg instead of the directory, or also pass --log-dir";
const CORRUPTION_HINT: &str = "hint: import from another server of the ensemble; if there is none, use --through \
                               ZXID to stop before the corruption";

#[derive(Subcommand)]
pub(super) enum Tool {
    Import(import::Arguments),
    Export(export::Arguments),
    Backup(backup::Arguments),
    Restore(restore::Arguments),
    #[command(subcommand)]
    Snapshot(snapshot::Action),
    #[command(subcommand)]
    Log(log::Action),
}

pub(super) fn run(tool: &Tool) -> Result<ExitCode, Failure> {
    let done = match tool {
        Tool::Import(arguments) => import::run(arguments),
        Tool::Export(arguments) => export::run(arguments),
        Tool::Backup(arguments) => backup::run(arguments),
        Tool::Restore(arguments) => restore::run(arguments),
        Tool::Snapshot(action) => snapshot::run(action),
        Tool::Log(action) => log::run(action),
    };
    let error = match done {
        Ok(code) => return Ok(code),
        Err(error) => error,
    };
    // The reader of a listing has closed the pipe. In the other commands, that is a connection or a target that failed.
    if matches!(tool, Tool::Log(_) | Tool::Snapshot(_)) && is_io_error(&error, io::ErrorKind::BrokenPipe) {
        return Ok(ExitCode::SUCCESS);
    }
    let lacks_log = !matches!(tool, Tool::Log(_)) && matches!(error.downcast_ref(), Some(OpenError::Incomplete(_)));
    let is_corrupt = matches!(tool, Tool::Import(_)) && matches!(error.downcast_ref(), Some(FileError::Damaged { .. }));
    let needs_salvage = matches!(tool, Tool::Export(_)) && matches!(error.downcast_ref(), Some(OpenError::Corrupt(_)));
    let mut failure = Failure::from(error);
    failure.lines.extend(lacks_log.then(|| LOG_DIR_HINT.to_owned()));
    failure.lines.extend(is_corrupt.then(|| CORRUPTION_HINT.to_owned()));
    failure.lines.extend(needs_salvage.then(|| format!("hint: {}", export::SALVAGE)));
    Err(failure)
}

pub(super) fn is_io_error(error: &anyhow::Error, kind: io::ErrorKind) -> bool {
    error.downcast_ref::<io::Error>().is_some_and(|error| error.kind() == kind)
}

fn print_findings(findings: &[Finding]) {
    for finding in findings {
        eprintln!("warning: {}", finding.text);
    }
}

/// Prints the warnings of a check, and fails it if a file is corrupt or missing.
fn fail_on_defects(findings: Vec<Finding>) -> anyhow::Result<()> {
    let (defects, warnings): (Vec<Finding>, Vec<Finding>) = findings.into_iter().partition(|finding| finding.is_defect);
    print_findings(&warnings);
    let defects: Vec<String> = defects.into_iter().map(|defect| defect.text).collect();
    anyhow::ensure!(defects.is_empty(), "{}", defects.join("; "));
    Ok(())
}

/// Returns a path as clients write it: when a tree is traversed, the path of the root is empty.
fn absolute(path: &str) -> &str {
    if path.is_empty() { "/" } else { path }
}

/// Parses a zxid: `0x100000005`, or a decimal number.
fn zxid(text: &str) -> Result<u64, String> {
    let parsed = text.strip_prefix("0x").map_or_else(|| text.parse(), |hex| u64::from_str_radix(hex, 16));
    let parsed = parsed.ok().filter(|zxid| i64::try_from(*zxid).is_ok());
    parsed.ok_or_else(|| "expected a zxid, for example 0x100000005".to_owned())
}

/// Prints the result of a command: facts in their order, as a JSON object or as lines. In lines the names have blanks instead of
/// underscores.
fn tell<const N: usize>(facts: [Value; N], json: bool) -> anyhow::Result<ExitCode> {
    let facts: describe::Object = facts.into_iter().flat_map(describe::object).collect();
    match print(facts, json) {
        // The work is done, whether or not anybody reads this.
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error.into()),
        _ => Ok(ExitCode::SUCCESS),
    }
}

fn print(facts: describe::Object, json: bool) -> io::Result<()> {
    let mut out = io::stdout().lock();
    if json {
        return writeln!(out, "{}", Value::Object(facts));
    }
    let width = facts.keys().map(String::len).max().unwrap_or(0);
    for (name, value) in &facts {
        let text = match value {
            Value::String(text) => text.clone(),
            Value::Array(list) if list.is_empty() => continue,
            Value::Array(list) => {
                let lines: Vec<&str> = list.iter().filter_map(Value::as_str).collect();
                lines.join(&format!("\n{:width$}  ", ""))
            }
            Value::Null => continue,
            other => other.to_string(),
        };
        writeln!(out, "{:width$}  {text}", name.replace('_', " "))?;
    }
    Ok(())
}

pub(super) fn tree_facts(tree: &Tree) -> Value {
    let kinds = kinds(tree);
    let count = |kind| kinds.get(kind).copied().unwrap_or(0);
    json!({
        "zxid": tree.last_zxid().to_string(),
        "nodes": tree.node_count(),
        "bytes_of_paths_and_data": tree.approximate_data_size(),
        "ephemeral_nodes": tree.ephemeral_count(),
        "containers": count("container"),
        "ttl_nodes": count("ttl"),
        "sessions": tree.session_count(),
        "digest": format!("{:016x}", tree.digest()),
        "zookeeper_digest": format!("{:x}", files::of_tree(tree).value),
    })
}

/// Counts the nodes of each kind.
pub(super) fn kinds(tree: &Tree) -> BTreeMap<&'static str, u64> {
    let mut kinds = BTreeMap::new();
    nodes(tree).for_each(|(_, node)| *kinds.entry(describe::kind(Some(node.kind())).0).or_default() += 1);
    kinds
}

// Shows the progress of a command on a terminal; without a terminal nothing is shown.

/// Runs `work`, and shows the number of its steps.
fn counted<T>(what: &'static str, work: impl FnOnce(&mut dyn FnMut()) -> T) -> T {
    let mut progress = Progress::new(what);
    work(&mut || progress.step())
}

/// Number of steps between checks of the clock.
const STEPS: u64 = 1024;
const EVERY: Duration = Duration::from_millis(200);

/// A line on the terminal that is overwritten as work goes on, and removed when the value is dropped.
pub(super) struct Progress {
    what: &'static str,
    shown: bool,
    done: u64,
    last: Option<Instant>,
}

impl Progress {
    /// `what` is shown before the number of steps.
    pub(super) fn new(what: &'static str) -> Progress {
        Progress { what, shown: stderr().is_terminal(), done: 0, last: None }
    }

    fn step(&mut self) {
        self.done += 1;
        if self.shown && self.done.is_multiple_of(STEPS) && self.last.is_none_or(|last| last.elapsed() >= EVERY) {
            self.last = Some(Instant::now());
            let _ = write!(stderr(), "\r\x1b[K{} {}", self.what, self.done);
        }
    }

    /// Shows a text instead of the number of steps.
    pub(super) fn say(&mut self, what: &str) {
        if self.shown {
            self.last = Some(Instant::now());
            let _ = write!(stderr(), "\r\x1b[K{what}");
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.last.is_some() {
            let _ = write!(stderr(), "\r\x1b[K");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::zxid;

    #[test]
    fn zxids_are_read_as_people_write_them() {
        assert_eq!(zxid("0x100000005"), Ok(0x1_0000_0005));
        assert_eq!(zxid("17"), Ok(17));
        for bad in ["", "0x", "x17", "-1", "0x8000000000000000", "1e5"] {
            assert!(zxid(bad).is_err(), "{bad}");
        }
    }
}
