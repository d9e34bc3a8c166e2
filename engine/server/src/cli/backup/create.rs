//! `ringkeeper backup`: makes an incremental backup of a local or remote server, or downloads a single snapshot.

use super::download::RemoteSource;
use super::server_flags::Remote;
use super::snapshot_file::save_snapshot;
use crate::cli::admin_client::Address;
use crate::cli::destination_parser;
use crate::cli::offline::flags::{JSON_HELP, LOG_DIR_HELP};
use crate::cli::offline::locate;
use crate::cli::offline::output::{print_result, written_directories};
use crate::cli::offline::target::{give_to_owner, non_root_owner};
use crate::cli::progress::with_progress;
use anyhow::Context as _;
use clap::Args;
use ringkeeper_config::units;
use ringkeeper_core::ids::WallMs;
use ringkeeper_offline::Directories;
use ringkeeper_offline::backup::{self, BackupDir, BackupResult, LocalSource, Source, StaleBackup};
use ringkeeper_offline::files::names;
use ringkeeper_offline::ownership::is_root;
use ringkeeper_txnlog::snapshot::snapshot_name;
use serde_json::json;
use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

const EXAMPLES: &str = "\
Examples:
  Back up a server, which may be running; repeat the command to add new transactions:
    ringkeeper backup /etc/ringkeeper/zoo.cfg /backup/ringkeeper
  Keep the states of the last week, as the package's ringkeeper-backup.timer does every minute:
    ringkeeper backup /etc/ringkeeper/zoo.cfg /var/backups/ringkeeper --keep 7d
  Save a remote server's current state as one file, through its admin server (admin.enableServer):
    ringkeeper backup --server http://zk1:8080 --auth digest:super:secret --to /backup/today.snap
  Make an incremental backup of a remote server:
    ringkeeper backup --server http://zk1:8080 --auth digest:super:secret --into /backup/ringkeeper
  Use TLS (admin.forceHttps), and authenticate with a client certificate:
    ringkeeper backup --server https://zk1:8443 --tls-ca ca.pem --tls-cert me.pem --auth x509 --into /backup/ringkeeper

The first run copies the newest snapshot and the transaction log after it. Later runs copy only new transactions, and
add a snapshot when these have outgrown the last one. Only committed transactions are included. Any member of an
ensemble has all data, but the run fails if that member is stopped, has no leader, or is behind the backup. Without
`--keep`, a member that was shut down in the last ten minutes gives only a warning. Run it
often enough that the log still goes back to the previous run (autopurge.snapRetainCount snapshots). Otherwise a new
snapshot is taken, and the states in between cannot be restored. On the server's own file system, a backup leaves
the server a reserve: with `--keep` it deletes its oldest states early and warns, and otherwise it fails.

`ringkeeper restore BACKUP_DIR --verify` checks all files of a backup. `--to` writes only the current state, as one
file that cannot be extended and has no earlier states. Set RINGKEEPER_AUTH instead of `--auth` to keep the password
out of the process list.
Exit status: 0 the backup is current or that of such a member, 1 failed, 2 invalid command line.";

/// Make an incremental backup of a server's state and transactions
#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub(in crate::cli) struct Arguments {
    /// zoo.cfg or dataDir of the server, which may be running
    #[arg(id = "data-dir", value_name = "DATA_DIR", required_unless_present = "server", conflicts_with = "server")]
    data_dir: Option<PathBuf>,
    /// Backup directory to create or add to
    #[arg(value_name = "BACKUP_DIR", required_unless_present = "server", conflicts_with = "server")]
    #[arg(value_parser = destination_parser())]
    backup: Option<PathBuf>,
    #[arg(long, value_name = "DIR", conflicts_with = "server", help = LOG_DIR_HELP)]
    log_dir: Option<PathBuf>,
    #[command(flatten)]
    remote: Remote,
    /// Write the current state to this file; if it is a directory, to a file in it with a snapshot name
    #[arg(long, value_name = "FILE", requires = "server")]
    #[arg(value_parser = destination_parser())]
    to: Option<PathBuf>,
    /// With `--server`: backup directory to create or add to
    #[arg(long, value_name = "BACKUP_DIR", requires = "server", conflicts_with = "to")]
    #[arg(value_parser = destination_parser())]
    into: Option<PathBuf>,
    /// Delete the files that only states older than this need, such as 7d [default: keep all]
    #[arg(long, value_name = "AGE", value_parser = parse_age, conflicts_with = "to")]
    keep: Option<i64>,
    #[arg(long, help = JSON_HELP)]
    json: bool,
}

/// Parses a duration into milliseconds. It needs a unit: a misread number, or `m` for months, would delete backups.
fn parse_age(text: &str) -> Result<i64, String> {
    let has_unit = text.ends_with(char::is_alphabetic) && !text.ends_with(['m', 'M']);
    // A hexadecimal number can end in a letter too.
    let is_hexadecimal = text.contains(['x', 'X', '#']);
    match units::parse(text, "ms") {
        Ok(millis) if has_unit && !is_hexadecimal => Ok(millis),
        _ => Err("expected a number with one of the units d, h, min or s, such as 7d".to_owned()),
    }
}

pub(in crate::cli) fn run(arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let now_ms = jiff::Timestamp::now().as_millisecond();
    let keep_from = arguments.keep.map(|age_ms| WallMs(now_ms.saturating_sub(age_ms)));
    let (to, outcome, snapshot_field) = match (arguments.remote.address()?, &arguments.into) {
        (Some(server), None) => return download_snapshot(&server, arguments),
        (Some(server), Some(to)) => (to, take_backup(&mut RemoteSource(&server), to, keep_from), "snapshot_received"),
        (None, _) => {
            let (from, to) = arguments.data_dir.as_ref().zip(arguments.backup.as_ref()).expect("clap requires them");
            let from = locate::ringkeeper_dirs(from, arguments.log_dir.as_deref())?;
            (to, take_local_backup(&from, to, keep_from), "snapshot_copied")
        }
    };
    let stale = outcome.as_ref().err().and_then(anyhow::Error::downcast_ref::<StaleBackup>);
    // With `--json`, the result of a stale backup is printed before the command fails.
    let (result, stale_error) = match stale {
        Some(stale) if arguments.json => (stale.result.clone(), outcome.err()),
        _ => (outcome?, None),
    };
    let summary = json!({
        "backup": to.display().to_string(),
        snapshot_field: result.snapshot.map(|zxid| zxid.to_string()),
        "new_transactions": result.transactions,
        "bytes": result.bytes,
        "reaches_zxid": result.last.to_string(),
        "deleted_files": keep_from.is_some().then_some(result.deleted),
    });
    let status = print_result([summary, written_directories([to])], arguments.json)?;
    stale_error.map_or(Ok(status), Err)
}

fn take_local_backup(from: &Directories, to: &Path, keep_from: Option<WallMs>) -> anyhow::Result<BackupResult> {
    let (result, omitted) = with_progress("transactions:", |progress| {
        let mut source = LocalSource { from, progress, omitted: None };
        let is_servers = non_root_owner(to) == non_root_owner(&from.data);
        (keeping_owner(to, is_servers, || take_backup(&mut source, to, keep_from)), source.omitted)
    });
    if let Some(end) = omitted {
        eprintln!("warning: {}", end.describe_omitted());
    }
    // The backup has reported any error that affects it.
    for gap in from.log_gaps(false).into_iter().flatten().filter(|gap| gap.is_corruption && result.is_ok()) {
        eprintln!("warning: skipped a corrupt log file, which a later snapshot covers: {}", gap.description);
    }
    result
}

/// Calls `run`, and gives its new files to the owner of the backup, if that user `may_read` the data. A run by root
/// must not leave files that the next scheduled run cannot read.
pub(super) fn keeping_owner(
    to: &Path,
    may_read: bool,
    run: impl FnOnce() -> anyhow::Result<BackupResult>,
) -> anyhow::Result<BackupResult> {
    let needs_chown = may_read && is_root() && non_root_owner(to).is_some();
    let existing: Option<HashSet<String>> = needs_chown.then(|| names(to)).transpose()?.map(HashSet::from_iter);
    let result = run();
    if let Some(existing) = existing
        && to.exists()
    {
        give_to_owner(to, &|name| !existing.contains(name));
    }
    result
}

/// Creates or extends a backup, and prints its warnings. States from before `keep_from` may be deleted.
pub(super) fn take_backup(
    source: &mut dyn Source,
    to: &Path,
    keep_from: Option<WallMs>,
) -> anyhow::Result<BackupResult> {
    backup::take(source, to, keep_from, &mut |warning| eprintln!("warning: {warning}"))
}

/// Writes the current state to a file.
fn download_snapshot(server: &Address, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let to = arguments.to.as_deref().context("no destination: pass --into BACKUP_DIR or --to FILE")?;
    anyhow::ensure!(
        !BackupDir::is_backup(to),
        "{} is an incremental backup directory: use --into instead of --to, or pass a file name",
        to.display()
    );
    let mut response = server.get("snapshot")?.error_for_status()?;
    let zxid = response.last_zxid()?;
    let to = if to.is_dir() { to.join(snapshot_name(zxid)) } else { to.to_owned() };
    let directories = RemoteSource(server).directories();
    let bytes = save_snapshot(&to, directories.as_ref(), |file| super::download::receive(&mut response, file))?;
    let summary = json!({"backup": to.display().to_string(), "zxid": zxid.to_string(), "bytes": bytes});
    print_result([summary, written_directories(to.parent())], arguments.json)
}

#[cfg(test)]
mod tests {
    use super::parse_age;

    #[test]
    fn an_age_needs_a_unit_that_cannot_be_misread() {
        assert_eq!(["7d", "36h", "0s"].map(parse_age), [Ok(604_800_000), Ok(129_600_000), Ok(0)]);
        for invalid in ["7", "", "-1d", "0x7d", "1M", "3m", "2w", "week"] {
            assert!(parse_age(invalid).is_err(), "{invalid}");
        }
    }
}
