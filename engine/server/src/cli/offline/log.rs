//! `ringkeeper log`: prints or checks a transaction log.

use super::flags::{JSON_HELP, parse_zxid};
use super::locate;
use super::log_scan::{Extent, Location, LogScan, read_log};
use super::output::{fail_on_defects, print_result};
use crate::cli::progress::{Progress, with_progress};
use anyhow::Context as _;
use clap::{Args, Subcommand};
use ringkeeper_core::ids::Zxid;
use ringkeeper_offline::Directories;
use ringkeeper_offline::describe;
use ringkeeper_offline::source::{LogPart, verify_history};
use ringkeeper_offline::zookeeper::{self, Unsupported, ZooKeeperDirs};
use ringkeeper_zookeeper::{Files as _, Finding, snapshot_zxid};
use serde_json::json;
use std::io::{self, BufWriter, Write};
use std::path::PathBuf;
use std::process::ExitCode;

/// Remark on a gap in the log if the snapshots were not examined.
const UNCHECKED_GAP_REMARK: &str = "the transactions in between are missing, unless a snapshot has them";

const EXAMPLES: &str = "\
Examples:
  Find out who deleted a znode, and when:
    ringkeeper log dump /var/lib/ringkeeper | grep 'delete /app/config'
  Print the transactions of one epoch as JSON, for jq:
    ringkeeper log dump /var/lib/ringkeeper --from 0x300000001 --through 0x3ffffffff --json
  Verify every transaction, and show the range that the log covers:
    ringkeeper log check /var/lib/ringkeeper
  Print the transactions of a backup, or the writes that a power failure has undone:
    ringkeeper log dump /backup/ringkeeper
    ringkeeper log dump /var/lib/ringkeeper/lost.0000000100000005-0000000100000010
  Read a ZooKeeper log, either one file or a whole directory:
    ringkeeper log dump /var/lib/zookeeper/version-2/log.100000001

DIR is the directory of the transaction log. For a separate dataLogDir, pass zoo.cfg instead, or add `--data-dir`. The
server may be running, in which case its latest writes may be missing. A transaction that is not known to be
committed is marked `committed=false`. `check` also verifies that the log continues a snapshot, and prints the end of
the history as `zxid`. It loads a ZooKeeper directory as `import` does, with as much memory and the same warnings.
Exit status: 0 success, 1 failed, or a file is corrupt or missing, 2 invalid command line.";

/// Inspect a transaction log: dump, check
#[derive(Subcommand)]
#[command(after_help = EXAMPLES)]
pub(in crate::cli) enum Action {
    /// Print all transactions, one per line
    Dump {
        #[command(flatten)]
        input: Input,
        /// First transaction to print
        #[arg(long, value_name = "ZXID", value_parser = parse_zxid)]
        from: Option<u64>,
        /// Last transaction to print
        #[arg(long, value_name = "ZXID", value_parser = parse_zxid)]
        through: Option<u64>,
    },
    /// Verify every transaction
    Check(Input),
}

#[derive(Args)]
pub(in crate::cli) struct Input {
    /// Directory of the transaction log or of a backup, or the server's zoo.cfg
    #[arg(value_name = "DIR")]
    source: PathBuf,
    /// dataDir of the server [default: DIR]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    #[arg(long, help = JSON_HELP)]
    json: bool,
}

pub(in crate::cli) fn run(action: &Action) -> anyhow::Result<ExitCode> {
    match action {
        Action::Dump { input, from, through } => dump(input, from.unwrap_or(0), through.unwrap_or(u64::MAX)),
        Action::Check(input) => check(input),
    }
}

fn dump(input: &Input, from: u64, through: u64) -> anyhow::Result<ExitCode> {
    let mut out = BufWriter::new(io::stdout().lock());
    let read = read_log(&locate_log(input)?, Extent::AllParts, &mut |zxid, to_object| {
        if zxid < from || zxid > through {
            return Ok(());
        }
        describe::write(&mut out, to_object(), input.json)
    });
    // Transactions that were read before an error are printed, too. A broken pipe must not hide that error.
    let flushed = out.flush();
    let scan = read?;
    flushed?;
    for end in scan.torn {
        eprintln!("incomplete (torn) write at the end of the log: {end}");
    }
    scan.earlier_parts.iter().filter_map(LogPart::warning).for_each(|warning| eprintln!("warning: {warning}"));
    if let Some(gap) = scan.earlier_parts.into_iter().filter_map(|part| part.gap).find(|gap| gap.is_corruption) {
        anyhow::bail!("{}", gap.description);
    }
    if let Some(lost_end) = scan.lost_end {
        anyhow::bail!("{lost_end}");
    }
    Ok(ExitCode::SUCCESS)
}

fn check(input: &Input) -> anyhow::Result<ExitCode> {
    let location = locate_log(input)?;
    let mut progress = Progress::new("checking transactions:");
    let scan = read_log(&location, Extent::NewestPart, &mut |_, _| {
        progress.step();
        Ok(())
    });
    drop(progress);
    let scan = scan?;
    let (end, findings) = check_history(&location, &scan)?;
    let summary = json!({
        "intact": !findings.iter().any(|finding| finding.is_defect),
        "transactions": scan.transactions,
        "first": scan.first.map(describe::zxid),
        "last": scan.last.map(describe::zxid),
        "zxid": end.map(|end| end.to_string()),
        "repeated": (scan.repeated > 0).then_some(scan.repeated),
        "committed_through": scan.committed.map(|zxid| zxid.to_string()),
        "torn_end": scan.torn,
    });
    // Print the result even if there is a defect: this server may still have the newest history.
    let status = print_result([summary], input.json)?;
    fail_on_defects(findings).map(|()| status)
}

/// Checks that the log continues a snapshot. Returns the end of the history, and the findings. The end is `None` for a
/// single file, for ZooKeeper logs without their snapshots, and for data that `import` does not support.
fn check_history(location: &Location, scan: &LogScan) -> anyhow::Result<(Option<Zxid>, Vec<Finding>)> {
    let gaps = |remark: &str| -> Vec<Finding> {
        scan.gaps.iter().map(|gap| Finding::warning(format!("{gap}: {remark}"))).collect()
    };
    let Location { log, data } = location;
    if log.is_file() {
        return Ok((None, gaps(UNCHECKED_GAP_REMARK)));
    }
    if ringkeeper_offline::backup::BackupDir::is_backup(log) {
        let unchecked = "only the backup's transactions were checked: `ringkeeper restore --verify` checks all of it";
        return Ok((scan.last.map(Zxid), vec![Finding::warning(unchecked.to_owned())]));
    }
    if !zookeeper::is_zookeeper_dir(log) {
        let (end, findings) = verify_history(&location.directories()).with_context(|| log.display().to_string())?;
        return Ok((Some(end), findings));
    }
    let dirs = ZooKeeperDirs::find(data.as_ref().unwrap_or(log), Some(log))?;
    let names = dirs.names()?;
    // A separate dataLogDir has no snapshots, so their absence is a defect only if the dataDir is known.
    if names.is_empty() || data.is_none() && !names.iter().any(|name| snapshot_zxid(name).is_some()) {
        let mut findings = gaps(UNCHECKED_GAP_REMARK);
        let unchecked =
            "no snapshots were found, so only the logs were checked: pass ZooKeeper's zoo.cfg, or --data-dir";
        findings.push(Finding::warning(unchecked.to_owned()));
        return Ok((None, findings));
    }
    // A gap after the snapshot fails the conversion. One before it is normal after a snapshot from the leader.
    let mut findings = gaps("a snapshot has the transactions in between");
    let end = match with_progress("replaying:", |step| dirs.convert(None, step)) {
        Ok(converted) => {
            findings.extend(converted.findings);
            Some(converted.tree.last_zxid())
        }
        Err(error) => {
            // Unsupported data is not corrupt. Any other error fails the check.
            let unsupported = error.downcast::<Unsupported>()?;
            findings.push(Finding::warning(format!("an import will fail: {unsupported}")));
            None
        }
    };
    Ok((end, findings))
}

fn locate_log(input: &Input) -> anyhow::Result<Location> {
    if !locate::is_configuration(&input.source) {
        return Ok(Location { log: input.source.clone(), data: input.data_dir.clone() });
    }
    let Directories { data, log } = locate::ringkeeper_dirs(&input.source, None)?;
    Ok(Location { log, data: input.data_dir.clone().or(Some(data)) })
}
