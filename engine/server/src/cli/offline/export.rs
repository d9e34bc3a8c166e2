//! `ringkeeper export`: converts a Ringkeeper data directory to one that ZooKeeper starts from.

use super::flags::{JSON_HELP, LOG_DIR_HELP, TARGET_HELP};
use super::output::{print_findings, print_result, written_directories};
use super::tree::tree_summary;
use super::{locate, target};
use crate::cli::progress::StatusLine;
use crate::cli::zookeeper_limits::{oversized_znode, unsupported_znode_types, values_with_units};
use anyhow::Context as _;
use clap::Args;
use ringkeeper_core::ids::Zxid;
use ringkeeper_offline::{source, zookeeper};
use serde_json::json;
use std::path::PathBuf;
use std::process::ExitCode;

const EXAMPLES: &str = "\
Examples:
  Export a stopped server; the two configurations name each dataDir and dataLogDir:
    ringkeeper export /etc/ringkeeper/zoo.cfg /etc/zookeeper/conf/zoo.cfg
  Export a directory to a new dataDir for ZooKeeper, with ZooKeeper's digest:
    ringkeeper export /var/lib/ringkeeper /var/lib/zookeeper
  For a ZooKeeper that runs with digest.enabled=false:
    ringkeeper export /var/lib/ringkeeper /var/lib/zookeeper --no-digest

For an ensemble, stop all servers and export from the one with the highest zxid in `ringkeeper log check`. Its whole
log is exported, so that no acknowledged write is lost after a crash. Copy the new `version-2` to every ZooKeeper
server before you start any: servers without it can elect a leader, and serve a tree without your data.

The output is one snapshot for ZooKeeper 3.4 to 3.10, but 3.4 deletes container and TTL znodes. Sessions keep
their IDs and timeouts, but those with random passwords expire: ZooKeeper derives passwords from IDs. Without
extendedTypesEnabled=true, ZooKeeper treats TTL znodes as ephemeral znodes of expired sessions and deletes them. See
docs/guides/migration.md for the full procedure.
Exit status: 0 exported, 1 failed, 2 invalid command line.";

pub(in crate::cli) const SALVAGE_HINT: &str =
    "export from another server, or save what is left with `ringkeeper restore ZOO_CFG NEW_DIR` and export that";

/// Convert a Ringkeeper data directory to a ZooKeeper data directory
#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub(in crate::cli) struct Arguments {
    /// zoo.cfg or dataDir of the server, which must be stopped
    #[arg(id = "data-dir", value_name = "DATA_DIR")]
    data_dir: PathBuf,
    #[arg(id = "zookeeper-data-dir", value_name = "ZOOKEEPER_DIR", help = TARGET_HELP)]
    zookeeper_dir: PathBuf,
    #[arg(long, value_name = "DIR", help = LOG_DIR_HELP)]
    log_dir: Option<PathBuf>,
    /// Omit ZooKeeper's digest, for servers that do not expect it
    #[arg(long)]
    no_digest: bool,
    #[arg(long, help = JSON_HELP)]
    json: bool,
}

pub(in crate::cli) fn run(arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let from = locate::ringkeeper_dirs(&arguments.data_dir, arguments.log_dir.as_deref())?;
    let target_dirs = locate::zookeeper_dirs(&arguments.zookeeper_dir, None)?;
    from.must_exist()?;
    zookeeper::must_be_empty(&target_dirs)?;
    // If the target is a zoo.cfg, omit the digest: a JVM flag may disable it there, and ZooKeeper can start without it.
    let with_digest = !arguments.no_digest && !arguments.zookeeper_dir.is_file();
    let to = &target_dirs.data;
    let mut progress = StatusLine::new();
    progress.show("reading");
    let mut stored = source::read_whole_log(&from)?;
    drop(progress);
    if let Some(loss) = stored.loss.as_ref().filter(|loss| loss.log.is_some()) {
        anyhow::bail!("{loss}: {SALVAGE_HINT}");
    }
    print_findings(&from.describe_losses(stored.loss.as_ref(), stored.epochs));
    anyhow::ensure!(!stored.epochs.has_lost_data(), "nothing was exported, because acknowledged writes may be missing");
    anyhow::ensure!(
        stored.tree.last_zxid() != Zxid::ZERO,
        "{}: there are no transactions to export; in an ensemble, try another server",
        from.data.display()
    );
    target::remove_stop_marker(&mut stored.tree)?;
    let bytes = target::write(&target_dirs, "zookeeper", || {
        if let Some(log_dir) = target_dirs.separate_log().map(|log| log.join(zookeeper::VERSION)) {
            std::fs::create_dir_all(&log_dir).with_context(|| format!("creating {}", log_dir.display()))?;
        }
        zookeeper::write(to, &stored.tree, with_digest)
    })?;

    if to.ends_with(zookeeper::VERSION) {
        eprintln!(
            "warning: the files are in {}: the target must be the dataDir itself",
            to.join(zookeeper::VERSION).display()
        );
    }
    if let Some(end) = stored.uncommitted {
        eprintln!("warning: {}", end.describe_included());
    }
    let type_warnings = unsupported_znode_types(&stored.tree).map(|kind| kind.advice.to_owned());
    for warning in
        type_warnings.chain(oversized_znode(&stored.tree, None)).chain(values_with_units(&arguments.zookeeper_dir))
    {
        eprintln!("warning: {warning}");
    }
    let expiring = zookeeper::unresumable_sessions(&stored.tree);
    if expiring > 0 {
        eprintln!(
            "warning: {expiring} of {} sessions have random passwords, which ZooKeeper does not accept: their clients \
             need new sessions, and their ephemeral znodes are deleted after the session timeout",
            stored.tree.session_count()
        );
    }
    let summary = json!({"exported": from.data.display().to_string(), "into": to.display().to_string()});
    print_result(
        [
            summary,
            written_directories(target_dirs.each()),
            tree_summary(&stored.tree),
            json!({"sessions_that_expire": expiring, "bytes_written": bytes}),
        ],
        arguments.json,
    )
}
