//! `ringkeeper import`: converts a ZooKeeper data directory to one of Ringkeeper's.

use super::flags::{JSON_HELP, TARGET_HELP, TARGET_LOG_HELP, parse_zxid};
use super::lockout::Lockout;
use super::output::{print_findings, print_result, written_directories};
use super::tree::tree_summary;
use super::{locate, target};
use crate::cli::progress::Progress;
use clap::Args;
use ringkeeper_core::ids::{Epoch, WallMs, Zxid};
use ringkeeper_core::jute::clickhouse;
use ringkeeper_core::tree::Tree;
use ringkeeper_offline::describe::utc_time;
use ringkeeper_offline::unfinished::Unfinished;
use ringkeeper_offline::zookeeper::{Converted, ZooKeeperDirs};
use ringkeeper_offline::{Directories, stop_marker};
use ringkeeper_zookeeper::{DigestCheck, Report, advance_to_epoch};
use serde_json::{Value, json};
use std::path::PathBuf;
use std::process::ExitCode;

const EXAMPLES: &str = "\
Examples:
  Import a stopped ZooKeeper server; the two configurations name each dataDir and dataLogDir:
    ringkeeper import /etc/zookeeper/conf/zoo.cfg /etc/ringkeeper/zoo.cfg
  Import a directory that has both the snapshots and the transaction logs:
    ringkeeper import /var/lib/zookeeper /var/lib/ringkeeper
  Import the state after a specific transaction:
    ringkeeper import /var/lib/zookeeper /var/lib/ringkeeper --through 0x40000a1b2

For an ensemble, stop all servers and import from the one with the highest zxid in `ringkeeper log check`. Start one
server on the new directory, either standalone, or once with `--bootstrap true` together with servers that have empty
directories and replicate everything from it.

Everything is imported: znodes with their complete stat, ACLs, ephemeral znodes with their sessions (which stay alive
for their timeout after startup), containers, TTL znodes and quotas. Snapshots and logs of ZooKeeper 3.4 to 3.10 are
supported, including compressed ones, and every checksum is verified. An incomplete transaction at the end of a log
is skipped, as in ZooKeeper; a gap or corruption in the needed logs is an error. So are missing transactions or
parents, unless `--through` accepts that. A znode whose ACL is missing is closed to all but the super user. Read the
warnings at the end of the output. ZooKeeper's directory is not modified. After a failure, a server on the new directory
begins no empty tree: repeat the command, or let it follow another server's import.
See docs/guides/migration.md for the full procedure.
Exit status: 0 imported, 1 failed, 2 invalid command line.";

/// Convert a ZooKeeper data directory to a Ringkeeper data directory
#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub(in crate::cli) struct Arguments {
    /// zoo.cfg or dataDir of the ZooKeeper server
    #[arg(id = "zookeeper-data-dir", value_name = "ZOOKEEPER_DIR")]
    zookeeper_dir: PathBuf,
    #[arg(id = "data-dir", value_name = "DATA_DIR", help = TARGET_HELP)]
    data_dir: PathBuf,
    /// dataLogDir of the ZooKeeper server [default: its dataDir]
    #[arg(long, value_name = "DIR")]
    zookeeper_log_dir: Option<PathBuf>,
    #[arg(long, value_name = "DIR", help = TARGET_LOG_HELP)]
    log_dir: Option<PathBuf>,
    /// Ignore the transactions after this one, and accept that data is missing
    #[arg(long, value_name = "ZXID", value_parser = parse_zxid)]
    through: Option<u64>,
    #[arg(long, help = JSON_HELP)]
    json: bool,
}

pub(in crate::cli) fn run(arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let to = locate::ringkeeper_dirs(&arguments.data_dir, arguments.log_dir.as_deref())?;
    target::fill(&to, |unfinished| import(arguments, &to, unfinished))
}

fn import(arguments: &Arguments, to: &Directories, unfinished: Unfinished) -> anyhow::Result<ExitCode> {
    let from = locate::zookeeper_dirs(&arguments.zookeeper_dir, arguments.zookeeper_log_dir.as_deref())?;
    let from = ZooKeeperDirs::find(&from.data, from.separate_log())?;
    let through = arguments.through.map(Zxid);

    let mut progress = Progress::new("reading znodes and transactions:");
    let converted = from.convert(through.map(Zxid::wire), &mut || progress.step())?;
    let unaccepted_loss = converted.zxid_to_accept_loss().filter(|_| through.is_none());
    let Converted { mut tree, report, repairs, findings } = converted;
    let last_zxid = tree.last_zxid();
    if last_zxid == Zxid::ZERO {
        drop(progress);
        print_findings(&findings);
        anyhow::bail!("{}: there are no transactions to import", from.describe());
    }
    if let Some(accepting) = unaccepted_loss {
        drop(progress);
        print_findings(&findings);
        anyhow::bail!(
            "{}: data is missing, so nothing was imported: copy the files again, or import from another server. To \
             accept the loss, add --through {accepting}",
            from.describe()
        );
    }
    let lockout = Lockout::scan(&tree);
    let mut warnings: Vec<String> = lockout.warning().into_iter().chain(shadowed_znodes_warning(&tree)).collect();
    if let Some(through) = through.filter(|through| *through > last_zxid) {
        warnings.push(format!("there is no transaction {through}: the last one is {last_zxid}"));
    }
    // A full disk leaves these files empty. That only warns: the new ensemble is not bound by the old one's epochs.
    let [accepted_epoch, current_epoch] = ["acceptedEpoch", "currentEpoch"]
        .map(|name| from.read_epoch(name).inspect_err(|error| warnings.push(format!("{error:#}"))).unwrap_or(Epoch(0)));
    // The summary must not count the marker.
    if stop_marker::remove(&mut tree)? {
        warnings.push(stop_marker::WARNING.to_owned());
    }
    let imported = tree_summary(&tree);
    // With `--through`, keep the old zxid: clients that have seen the current epoch really are ahead of this state.
    if through.is_none() {
        advance_to_epoch(&mut tree, current_epoch);
    }
    drop(progress);
    target::bootstrap(unfinished, &mut tree, accepted_epoch.max(current_epoch).max(last_zxid.epoch()))?;

    let source = json!({
        "imported": from.describe(),
        "into": to.data.display().to_string(),
        "snapshot": report.snapshot,
        "log_files": report.logs,
        "transactions_after_the_snapshot": report.transactions,
        "last_change_at": report.last_change.map(|at| utc_time(WallMs(at))),
    });
    let checks = json!({
        "agrees_with_zookeepers_digest": digest_result(&report, arguments.json),
        "ephemeral_nodes_without_a_session": repairs.orphans.len(),
        "nodes_with_a_missing_acl": repairs.lost_acls,
    });
    let status =
        print_result([source, written_directories(to.each()), imported, checks, lockout.summary()], arguments.json);
    // Warnings are printed last, so that they do not scroll away.
    warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
    print_findings(&findings);
    status
}

fn digest_result(report: &Report, json: bool) -> Value {
    match report.digest {
        DigestCheck::Absent => Value::Null,
        DigestCheck::Agrees(_) if report.snapshot_only && !json => "checked for the snapshot only".into(),
        DigestCheck::Agrees(_) => true.into(),
        DigestCheck::Differs { .. } => false.into(),
    }
}

/// Returns a warning if imported znodes are shadowed by those that the server provides for ClickHouse.
fn shadowed_znodes_warning(tree: &Tree) -> Option<String> {
    let paths: Vec<&str> = clickhouse::SERVED.into_iter().filter(|path| tree.get(path).is_some()).collect();
    (!paths.is_empty()).then(|| {
        let paths = paths.join(", ");
        format!(
            "clients will not see the imported data of {paths}: the server provides these znodes itself, unless \
             keeper.extensions=false"
        )
    })
}
