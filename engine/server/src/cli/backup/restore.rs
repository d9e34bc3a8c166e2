//! `ringkeeper restore`: chooses the kind of restore from the command line, and restores into a new directory.

use super::history;
use super::inspect::{list, list_changes, list_server, verify, warn_of_corrupt_files};
use super::plan::{Difference, Origin, Plan, can_ask, print_and_confirm};
use super::remote;
use super::salvage::salvage;
use super::server_flags::Remote;
use super::subtree;
use super::subtree_source::{open_log, open_server_history};
use super::time::{self, ParsedTime};
use crate::cli::offline::flags::{JSON_HELP, TARGET_HELP, TARGET_LOG_HELP, parse_zxid};
use crate::cli::offline::locate;
use crate::cli::offline::output::{print_result, written_directories};
use crate::cli::offline::target::{bootstrap, fill};
use crate::cli::offline::tree::tree_summary;
use crate::cli::progress::with_progress;
use clap::{ArgGroup, Args};
use ringkeeper_core::ids::Zxid;
use ringkeeper_core::tree::Tree;
use ringkeeper_offline::Directories;
use ringkeeper_offline::backup::{self, BackupDir, LogSource, Restored, Target};
use ringkeeper_offline::describe::utc_time;
use ringkeeper_offline::source::{epoch_after_restore, read_snapshot};
use ringkeeper_offline::subtree_file::is_subtree_file;
use ringkeeper_offline::unfinished::Unfinished;
use serde_json::json;
use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

const EXAMPLES: &str = "\
Examples:
  Undo one application's mistake from a server's history: find the zxid before it, and restore that state:
    ringkeeper restore --server zk1:8080 --list --path /app
    ringkeeper restore --server zk1:8080 --to-zxid 0x100000a17 --path /app
  List the states that can be restored from a backup, or with --path from a server's own files:
    ringkeeper restore /backup/ringkeeper --list
    ringkeeper restore /etc/ringkeeper/zoo.cfg --list
  Prove that the backup can be restored:
    ringkeeper restore /backup/ringkeeper --verify
  Restore the newest state into the empty directories of a server's configuration, or a snapshot into a directory:
    ringkeeper restore /backup/ringkeeper /etc/ringkeeper/zoo.cfg
    ringkeeper restore /backup/today.snap /var/lib/ringkeeper
  Recover what is left of a server that does not start because of corrupt or missing files:
    ringkeeper restore /etc/ringkeeper/zoo.cfg /var/lib/ringkeeper-new
  Restore the state after a specific transaction (`ringkeeper log dump` lists them):
    ringkeeper restore /backup/ringkeeper /var/lib/ringkeeper --to-zxid 0x300000a17
  Restore the state at noon, according to the leader's clock:
    ringkeeper restore /backup/ringkeeper /var/lib/ringkeeper --to-time 2026-11-26T12:00:00+01:00
  Replace the state of a running ensemble, on all its servers, from a snapshot or a backup:
    ringkeeper restore --server http://zk1:8080 --auth digest:super:secret --from /backup/today.snap
    ringkeeper restore --server http://zk1:8080 --from /backup/ringkeeper --to-time 2026-11-26T12:00:00Z
  Undo one application's mistake, from a server's own files:
    ringkeeper restore /etc/ringkeeper/zoo.cfg --list --path /app
    ringkeeper restore --server zk1:8080 --from /etc/ringkeeper/zoo.cfg --to-time 2026-11-26T12:00:00Z --path /app

Before it changes anything, the command prints a plan to standard error: the target state, the transactions that are
undone, and the znodes and sessions that are removed or recreated. At a terminal it asks for confirmation. Without
one, a running ensemble is changed only with `--yes`. Its current state is saved next to the `--from` path, so that
you can undo a mistake.

`--to-time` chooses the point that agrees with the most transaction timestamps, so one wrong clock does not mislead
it. For a time or zxid after the end of the backup, the newer transactions are fetched from the server; a restore into
a directory fails in that case.

Without `--path`, a running ensemble can only be rolled back: the snapshot must have no later zxid. Sessions created
after the snapshot are closed, and watches notify clients of the differences.

With `--path`, missing znodes are recreated and changed ones reverted. Nothing is deleted, no session is changed, and
the current subtree is saved in the working directory. The source may belong to another ensemble or to ZooKeeper.
Without `--from`, it is the history of `--server`, which `--path` and `--list` copy to a directory `restore-history.*`
in the working directory. Later commands add only new transactions. The copy has all data: delete it afterwards.

A restored directory belongs to a new ensemble. Start one server on it, either standalone, or once with `--bootstrap
true` together with servers that have empty directories. Servers of the old ensemble reject it because its ensemble
ID differs.
Exit status: 0 restored or verified, 1 failed, 2 invalid command line.";

/// Restore a backup to a point in time, into a new data directory or a running ensemble
#[derive(Args)]
#[command(after_help = EXAMPLES, group = ArgGroup::new("files").multiple(true))]
#[command(group = ArgGroup::new("use-of-path").multiple(true), mut_arg("server", |it| it.group("use-of-path")))]
#[command(group = ArgGroup::new("state-of-path").multiple(true))]
#[command(group = ArgGroup::new("source").multiple(true))]
pub(in crate::cli) struct Arguments {
    /// Backup directory, snapshot file, or zoo.cfg or dataDir of a server that does not start
    #[arg(value_name = "BACKUP_DIR|SNAPSHOT|DATA_DIR", required_unless_present = "server", conflicts_with = "server")]
    #[arg(groups = ["files", "source"])]
    backup: Option<PathBuf>,
    #[arg(id = "data-dir", value_name = "DATA_DIR", conflicts_with = "server", help = TARGET_HELP)]
    #[arg(required_unless_present_any = ["list", "verify", "server"])]
    data_dir: Option<PathBuf>,
    #[arg(long, value_name = "DIR", conflicts_with = "server", help = TARGET_LOG_HELP)]
    log_dir: Option<PathBuf>,
    /// dataLogDir of the server whose dataDir is the source [default: that dataDir]
    #[arg(long, value_name = "DIR", requires = "files", requires = "source")]
    pub(super) from_log_dir: Option<PathBuf>,
    #[command(flatten)]
    remote: Remote,
    /// Snapshot or backup directory to restore into the running ensemble; with `--path`, also a server's zoo.cfg or
    /// dataDir [default with `--path` or `--list`: the history of `--server`]
    #[arg(long, value_name = "SNAPSHOT|BACKUP_DIR", requires = "server", groups = ["state-of-path", "source"])]
    pub(super) from: Option<PathBuf>,
    /// With `--server`: restore only this znode and those below it; with `--list`: show their last deletions and
    /// overwrites
    #[arg(long, value_name = "ZNODE", value_parser = subtree::parse_path, requires = "use-of-path")]
    #[arg(conflicts_with_all = ["data-dir", "verify"], group = "files", requires = "state-of-path")]
    path: Option<String>,
    /// With `--server`: do not save the current state first
    #[arg(long, requires = "server")]
    pub(super) no_safety_copy: bool,
    /// Restore the state after this transaction [default: the newest]
    #[arg(long, value_name = "ZXID", value_parser = parse_zxid, conflicts_with = "to_time", group = "state-of-path")]
    to_zxid: Option<u64>,
    /// Restore the state at this time: 2026-11-26T12:00:00Z, or 2026-11-26T12:00:00+01:00 with a UTC offset, or as
    /// `cli stat` prints it [default zone: local time]
    #[arg(long, value_name = "TIME", value_parser = time::parse, group = "state-of-path")]
    to_time: Option<ParsedTime>,
    /// Only list the states that can be restored
    #[arg(long, groups = ["use-of-path", "state-of-path"])]
    list: bool,
    /// Only check every checksum, replay all transactions, and compare the digests
    #[arg(long, conflicts_with_all = ["data-dir", "server", "list", "to_zxid", "to_time"])]
    verify: bool,
    /// Do not ask for confirmation; without a terminal, `--server` requires it
    #[arg(long)]
    pub(super) yes: bool,
    #[arg(long, help = JSON_HELP)]
    pub(super) json: bool,
}

pub(in crate::cli) fn run(arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let Some(data_dir) = arguments.data_dir.as_ref().filter(|_| !arguments.list) else {
        return choose(arguments, None);
    };
    fill(&locate::ringkeeper_dirs(data_dir, arguments.log_dir.as_deref())?, |to| choose(arguments, Some(to)))
}

/// `to` has the directories to restore into, if the command line names them.
fn choose(arguments: &Arguments, to: Option<Unfinished>) -> anyhow::Result<ExitCode> {
    let to = || to.expect("clap requires it");
    let source = arguments.from.as_ref().or(arguments.backup.as_ref());
    if arguments.list && source.is_none() {
        let server = arguments.remote.address()?.expect("clap requires a source or a server");
        let copy = BackupDir::open(&history::copy(&server, Target::Newest)?)?;
        return match &arguments.path {
            Some(path) => list_changes(&LogSource::Backup(copy), path, arguments.json),
            None => list(&copy, arguments.json),
        };
    }
    if let Some(file) = source.filter(|file| arguments.path.is_none() && is_subtree_file(file)) {
        anyhow::bail!("{} has only one subtree: restore it with --server, --from and --path", file.display());
    }
    let from_log = arguments.from_log_dir.as_deref();
    if let Some(from) = source.filter(|_| arguments.list) {
        if let Some(path) = &arguments.path {
            let has_log = from.is_dir() || locate::is_configuration(from) || !from.exists();
            anyhow::ensure!(
                has_log,
                "{} has only one state: pass a backup directory or a server's files",
                from.display()
            );
            return list_changes(&open_log(from, from_log)?, path, arguments.json);
        }
        let is_data_dir = || !BackupDir::is_backup(from) && Directories::new(from, None).must_exist().is_ok();
        if locate::is_configuration(from) || is_data_dir() {
            return list_server(&open_server_history(from, from_log)?, arguments.json);
        }
        if arguments.from.is_some() {
            return list(&BackupDir::open(from)?, arguments.json);
        }
    }
    if let Some(server) = arguments.remote.address()? {
        return match &arguments.path {
            Some(path) => subtree::restore(&server, arguments, requested_target(arguments), path),
            None => remote::restore(&server, arguments, requested_target(arguments)),
        };
    }
    let from = arguments.backup.as_deref().expect("clap requires it");
    let target = requested_target(arguments);
    let needs_history = arguments.list || target != Target::Newest;
    let json = arguments.json;
    // A source that is not a backup may be a corrupt data directory, of which only the newest state can be restored.
    let may_salvage = !needs_history && !arguments.verify && !BackupDir::is_backup(from);
    if may_salvage && locate::is_configuration(from) {
        return salvage(&locate::ringkeeper_dirs(from, from_log)?, to(), json);
    }
    anyhow::ensure!(!locate::is_configuration(from), "{} is a configuration: pass a backup directory", from.display());
    if from.is_file() {
        anyhow::ensure!(
            !needs_history,
            "{} is a single snapshot: --list, --to-zxid and --to-time require a backup directory",
            from.display()
        );
        let tree = with_progress("reading:", |step| read_snapshot(from, step))?;
        if arguments.verify {
            return print_result([json!({"verified": from.display().to_string()}), tree_summary(&tree)], json);
        }
        return restore_snapshot(from, tree, to(), json);
    }
    // Anything but a data directory is opened as a backup below, which reports the error.
    if may_salvage && Directories::new(from, None).must_exist().is_ok() {
        return salvage(&Directories::new(from, from_log), to(), json);
    }
    let from = BackupDir::open(from)?;
    if arguments.list {
        return list(&from, json);
    }
    if arguments.verify {
        return verify(&from, json);
    }
    restore_backup(&from, target, to(), arguments)
}

fn restore_backup(
    from: &BackupDir,
    target: Target,
    unfinished: Unfinished,
    arguments: &Arguments,
) -> anyhow::Result<ExitCode> {
    let to = unfinished.directories().clone();
    let mut restored = with_progress("reading:", |step| backup::rebuild(from, target, step))?;
    print_restore_warnings(&restored);
    if target != Target::Newest {
        // Nothing is overwritten, so a script needs no `--yes`.
        let is_watched = can_ask() && std::io::stderr().is_terminal();
        print_and_confirm(&build_plan(from, &restored), arguments.yes || !is_watched)?;
    }
    bootstrap(unfinished, &mut restored.tree, epoch_after_restore(restored.reached.epoch()))?;
    let summary = json!({
        "restored": from.path.display().to_string(),
        "into": to.data.display().to_string(),
        "transactions_after_the_snapshot": restored.transactions,
        "last_transaction_at": restored.wall.map(utc_time),
    });
    print_result([summary, written_directories(to.each()), tree_summary(&restored.tree)], arguments.json)
}

/// Restores the tree of a single snapshot, as `backup --to` writes it.
fn restore_snapshot(from: &Path, mut tree: Tree, unfinished: Unfinished, json: bool) -> anyhow::Result<ExitCode> {
    let (to, epoch) = (unfinished.directories().clone(), epoch_after_restore(tree.last_zxid().epoch()));
    bootstrap(unfinished, &mut tree, epoch)?;
    let summary = json!({"restored": from.display().to_string(), "into": to.data.display().to_string()});
    print_result([summary, written_directories(to.each()), tree_summary(&tree)], json)
}

/// Returns the state to restore. Prints a note if the time zone had to be assumed.
fn requested_target(arguments: &Arguments) -> Target {
    let zxid = arguments.to_zxid.map(|zxid| Target::Zxid(Zxid(zxid)));
    let to_time = arguments.to_time.as_ref();
    if let Some(zone_note) = to_time.and_then(|to_time| to_time.zone_note.as_ref()) {
        eprintln!("note: --to-time {zone_note}");
    }
    zxid.or(to_time.map(|to_time| Target::Time(to_time.at))).unwrap_or(Target::Newest)
}

/// Warns about corrupt backup files, and about clock skew that makes the restore point uncertain.
pub(super) fn print_restore_warnings(restored: &Restored) {
    warn_of_corrupt_files(&restored.damaged);
    if let contradicting @ 1.. = restored.contradicting {
        eprintln!(
            "warning: the timestamps of {contradicting} transactions contradict this restore point, because the \
             servers' clocks differed: if the exact transaction matters, find it with `ringkeeper log dump` and pass \
             --to-zxid"
        );
    }
}

/// Compares a restored state with the newest one of its backup. The comparison is omitted if it fails: corruption in
/// later files must not prevent the restore of an earlier state.
fn build_plan(from: &BackupDir, restored: &Restored) -> Plan {
    let newest = with_progress("comparing:", |step| backup::rebuild(from, Target::Newest, step))
        .inspect_err(|error| eprintln!("note: the plan omits the comparison with the newest state: {error:#}"))
        .ok();
    let undone = backup::count_after(from, restored.tree.last_zxid())
        .inspect_err(|error| eprintln!("note: the plan omits the number of later transactions: {error:#}"));
    Plan {
        zxid: restored.tree.last_zxid(),
        written_at: restored.wall,
        origin: Origin::Own,
        undone: undone.ok().flatten(),
        newest: newest.map(|newest| (newest.tree.last_zxid(), Difference::between(&newest.tree, &restored.tree))),
    }
}
