//! `ringkeeper snapshot`: the commands that inspect stored state.

use super::diff::print_diff;
use super::flags::{JSON_HELP, LOG_DIR_HELP};
use super::output::{print_fields, print_findings, print_result};
use super::snapshot_check::check;
use super::stats::{RankedNode, TreeStats};
use super::tree::tree_summary;
use crate::cli::progress::with_progress;
use clap::{Args, Subcommand};
use ringkeeper_core::text::escape_controls;
use ringkeeper_core::tree::Tree;
use ringkeeper_offline::describe;
use ringkeeper_offline::source::Source;
use ringkeeper_zookeeper::nodes;
use serde_json::json;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

const EXAMPLES: &str = "\
Examples:
  Show which subtrees hold the most znodes and bytes:
    ringkeeper snapshot summary /var/lib/ringkeeper
  Print all znodes below a path, one per line, as text or as JSON for jq:
    ringkeeper snapshot dump /var/lib/ringkeeper --path /app
    ringkeeper snapshot dump /var/lib/ringkeeper --json | jq 'select(.length > 100000).path'
  Verify all snapshots of a server (for a nightly job: exit status 1 if one is corrupt):
    ringkeeper snapshot check /var/lib/ringkeeper
  Compare two snapshots, or two servers:
    ringkeeper snapshot diff snap.00000002000000a1 snap.0000000300000042

For a directory, the command reads the newest snapshot and the transaction log after it. The server may be running,
in which case its latest writes may be missing. A snapshot file is read by itself. ZooKeeper directories and
snapshots are also supported, and get the same warnings as from `import`.
Exit status: 0 success, 1 failed, or a file is corrupt or missing, 2 invalid command line, 3 (diff) the states differ.";

/// Inspect stored state: summary, dump, check, diff
#[derive(Subcommand)]
#[command(after_help = EXAMPLES)]
pub(in crate::cli) enum Action {
    /// Count znodes by type, and list the largest subtrees and znodes
    Summary {
        #[command(flatten)]
        input: Input,
        /// Maximum depth of the subtrees to list
        #[arg(long, value_name = "N", default_value_t = 2)]
        depth: u16,
        /// Number of entries in each list
        #[arg(long, value_name = "N", default_value_t = 10)]
        top: u16,
    },
    /// Print all znodes and sessions, one per line
    Dump {
        #[command(flatten)]
        input: Input,
        /// Print only this znode and its descendants
        #[arg(long, default_value = "/")]
        path: String,
        /// Omit znode data
        #[arg(long)]
        no_data: bool,
    },
    /// Verify a snapshot, or all snapshots in a directory
    Check(Input),
    /// Compare two states by path
    Diff {
        #[arg(long, value_name = "DIR", help = LOG_DIR_HELP)]
        log_dir: Option<PathBuf>,
        #[arg(long, help = JSON_HELP)]
        json: bool,
        /// Data directory, zoo.cfg or snapshot file
        #[arg(value_name = "FILE|DIR")]
        left: PathBuf,
        /// Data directory, zoo.cfg or snapshot file to compare it with
        #[arg(value_name = "FILE|DIR")]
        right: PathBuf,
    },
}

#[derive(Args)]
pub(in crate::cli) struct Input {
    #[arg(long, value_name = "DIR", help = LOG_DIR_HELP)]
    log_dir: Option<PathBuf>,
    #[arg(long, help = JSON_HELP)]
    json: bool,
    /// Data directory, zoo.cfg or snapshot file
    #[arg(value_name = "FILE|DIR")]
    source: PathBuf,
}

pub(in crate::cli) fn run(action: &Action) -> anyhow::Result<ExitCode> {
    match action {
        Action::Summary { input, depth, top } => print_summary(input, usize::from(*depth), usize::from(*top)),
        Action::Dump { input, path, no_data } => dump(input, path, !no_data),
        Action::Check(input) => {
            check(&find_source(&input.source, input.log_dir.as_deref())?, &input.source, input.json)
        }
        Action::Diff { log_dir, json, left, right } => {
            print_diff(&read_tree(left, log_dir.as_deref())?, &read_tree(right, log_dir.as_deref())?, *json)
        }
    }
}

fn read_tree(path: &Path, log: Option<&Path>) -> anyhow::Result<Tree> {
    let source = find_source(path, log)?;
    let (tree, findings) = with_progress("reading:", |step| source.read(step))?;
    print_findings(&findings);
    Ok(tree)
}

fn find_source(path: &Path, log: Option<&Path>) -> anyhow::Result<Source> {
    anyhow::ensure!(
        !(path.is_file() && path.file_stem().is_some_and(|stem| stem == "segment")),
        "{} is a log segment: pass its directory or the server's zoo.cfg, here or to `ringkeeper log dump`",
        path.display()
    );
    if !super::locate::is_configuration(path) {
        return Source::find(path, log);
    }
    let directories = super::locate::ringkeeper_dirs(path, log)?;
    Source::find(&directories.data, directories.separate_log())
}

fn print_summary(input: &Input, depth: usize, top: usize) -> anyhow::Result<ExitCode> {
    let tree = read_tree(&input.source, input.log_dir.as_deref())?;
    let stats = TreeStats::collect(&tree, depth, top);
    if input.json {
        return print_result([tree_summary(&tree), stats.to_json(top)], true);
    }
    print_fields(describe::object(tree_summary(&tree)), false)?;
    print_stats(&stats, top)?;
    Ok(ExitCode::SUCCESS)
}

fn print_stats(stats: &TreeStats, top: usize) -> io::Result<()> {
    let mut out = io::stdout().lock();
    writeln!(out, "\nlargest subtrees\n{:>12}  {:>12}  path", "bytes", "nodes")?;
    for (path, size) in stats.largest_subtrees(top) {
        writeln!(out, "{:>12}  {:>12}  {}", size.bytes, size.nodes, escape_controls(path))?;
    }
    for (title, list) in
        [("largest znodes (bytes of data)", &stats.largest), ("widest znodes (children)", &stats.widest)]
    {
        writeln!(out, "\n{title}")?;
        for RankedNode { value, path } in list {
            writeln!(out, "{value:>12}  {}", escape_controls(path))?;
        }
    }
    writeln!(out, "\ndeepest znode\n{:>12}  {}", stats.deepest.value, escape_controls(&stats.deepest.path))
}

fn dump(input: &Input, root: &str, with_data: bool) -> anyhow::Result<ExitCode> {
    let tree = read_tree(&input.source, input.log_dir.as_deref())?;
    let json = input.json;
    anyhow::ensure!(tree.get(root).is_some(), "znode {root} does not exist");
    // `nodes` gives the root an empty path.
    let root = if root == "/" { "" } else { root };
    let mut out = BufWriter::new(io::stdout().lock());
    // Sessions belong to no subtree, so only a full dump has them.
    if root.is_empty() {
        for (id, entry) in tree.sessions() {
            let session = json!({"session": id.to_string(), "timeout_ms": entry.timeout_ms});
            match json {
                true => writeln!(out, "{session}")?,
                false => writeln!(out, "session {id} timeout_ms={}", entry.timeout_ms)?,
            }
        }
    }
    for (path, node) in nodes(&tree) {
        if path.strip_prefix(root).is_some_and(|rest| rest.is_empty() || rest.starts_with('/')) {
            describe::write(&mut out, describe::node(&path, &node, with_data), json)?;
        }
    }
    out.flush()?;
    Ok(ExitCode::SUCCESS)
}
