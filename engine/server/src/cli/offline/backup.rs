//! `ringkeeper backup` and `ringkeeper restore`.

use super::log::{self, When};
use super::plan::{Difference, Plan, agree};
use super::{Progress, counted, remote, tell, tree_facts};
use crate::cli::{option, switch};
use anyhow::Context as _;
use clap::{Arg, ArgMatches, Command};
use ringkeeper_core::acl::{Acl, perms};
use ringkeeper_core::ids::Zxid;
use ringkeeper_core::tree::Tree;
use ringkeeper_offline::Directories;
use ringkeeper_offline::backup::{self, BackupDir, BackupResult, Contents, Restored, Target};
use ringkeeper_offline::describe::{self, moment};
use ringkeeper_offline::source::{self, Stored, read_snapshot};
use ringkeeper_zookeeper_files::nodes;
use serde_json::{Value, json};
use std::path::Path;
use std::process::ExitCode;

const BACKUP_EXAMPLES: &str = "\
Examples:
  Back up a server, which may be running; repeat the command to add new transactions:
    ringkeeper backup /var/lib/ringkeeper /backup/ringkeeper
  Save a remote server's current state as one file, through its admin server (admin.enableServer):
    ringkeeper backup --server http://zk1:8080 --auth digest:super:secret --to /backup/today.snap
  Make an incremental backup of a remote server:
    ringkeeper backup --server http://zk1:8080 --auth digest:super:secret --into /backup/ringkeeper
  Use TLS (admin.forceHttps), and authenticate with a client certificate:
    ringkeeper backup --server https://zk1:8443 --tls-ca ca.pem --tls-cert me.pem --auth x509 --into /backup/ringkeeper
  Run every minute from cron:
    * * * * *  ringkeeper  ringkeeper backup /var/lib/ringkeeper /backup >/dev/null

The first run copies the newest snapshot and the transaction log after it; later runs copy only new transactions.
Only committed transactions are included. One server of an ensemble is enough, because each has all data. Run it
often enough that the log still goes back to the previous run (autopurge.snapRetainCount snapshots). Otherwise a new
snapshot is taken, and the states in between cannot be restored.

The backup directory is safe to copy: files are only added, never modified (except that the marker of the newest zxid
is replaced). `--to` writes only the current state, as one file that cannot be extended and has no earlier states.
Set RINGKEEPER_AUTH instead of `--auth` to keep the password out of the process list.
Exit status: 0 success, 1 failed, 2 invalid command line.";

const RESTORE_EXAMPLES: &str = "\
Examples:
  List the states that can be restored:
    ringkeeper restore /backup/ringkeeper --list
  Restore the newest state, or a snapshot:
    ringkeeper restore /backup/ringkeeper /var/lib/ringkeeper
    ringkeeper restore /backup/today.snap /var/lib/ringkeeper
  Recover what is left of a server that does not start because of corrupt or missing files:
    ringkeeper restore /var/lib/ringkeeper /var/lib/ringkeeper-new
  Restore the state after a specific transaction (`ringkeeper log dump` lists them):
    ringkeeper restore /backup/ringkeeper /var/lib/ringkeeper --to-zxid 0x300000a17
  Restore the state at noon, according to the leader's clock:
    ringkeeper restore /backup/ringkeeper /var/lib/ringkeeper --to-time 2026-11-26T12:00:00+01:00
  Replace the state of a running ensemble, on all its servers, from a snapshot or a backup:
    ringkeeper restore --server http://zk1:8080 --auth digest:super:secret --from /backup/today.snap
    ringkeeper restore --server http://zk1:8080 --from /backup/ringkeeper --to-time 2026-11-26T12:00:00Z

Before it changes anything, the command prints a plan to standard error: the target state, the transactions that are
undone, and the znodes and sessions that are removed or recreated. At a terminal it asks for confirmation. The
current state of a running ensemble is saved next to the `--from` path, so that you can undo a mistake.

`--to-time` chooses the point that agrees with the most transaction timestamps, so one wrong clock does not mislead
it. For a time after the end of the backup, the newer transactions are fetched from the server; a restore into a
directory fails in that case.

A running ensemble can only be rolled back: the snapshot must be from one of its past transactions (or have no later
zxid). Sessions created after the snapshot are closed, and watches notify clients of the differences.

A restored directory belongs to a new ensemble. Start one server on it, either standalone, or once with `--bootstrap
true` together with servers that have empty directories. Servers of the old ensemble reject it because its ensemble
ID differs.
Exit status: 0 restored, 1 failed, 2 invalid command line.";

pub(super) fn command() -> Command {
    Command::new("backup")
        .about("Make an incremental backup of a server's state and transactions")
        .arg(unless_server(super::dir("data-dir", "DATA_DIR", "dataDir of the server, which may be running")))
        .arg(unless_server(super::dir("backup", "BACKUP_DIR", "Backup directory to create or add to")))
        .arg(super::other_dir("log-dir", "dataLogDir of the server [default: its dataDir]").conflicts_with("server"))
        .args(remote::arguments())
        .arg(
            super::other_dir(
                "to",
                "Write the current state to this file; if it is a directory, to a file in it with a snapshot name",
            )
            .value_name("FILE")
            .requires("server"),
        )
        .arg(
            super::other_dir("into", "With `--server`: backup directory to create or add to")
                .value_name("BACKUP_DIR")
                .requires("server")
                .conflicts_with("to"),
        )
        .arg(super::json())
        .after_help(BACKUP_EXAMPLES)
}

pub(super) fn run(arguments: &ArgMatches) -> anyhow::Result<ExitCode> {
    if let Some(server) = remote::server(arguments) {
        return remote::backup(&server?, arguments);
    }
    let (from, to) = (super::directories(arguments), super::path(arguments, "backup"));
    let taken = counted("transactions:", |step| backup::take(&from, to, step))?;
    report(&taken, to, "snapshot_copied", arguments.get_flag("json"))
}

/// Reports the additions to a backup; `snapshot` is the name of the snapshot among the facts.
pub(super) fn report(taken: &BackupResult, to: &Path, snapshot: &str, json: bool) -> anyhow::Result<ExitCode> {
    warn_of_damage(&taken.damaged);
    if let Some(after) = taken.gap_after() {
        eprintln!(
            "warning: the transaction log no longer goes back to {after}: a new snapshot was taken, and states \
             between the two cannot be restored; run backups more often"
        );
    }
    let facts = json!({
        "backup": to.display().to_string(),
        snapshot: taken.snapshot.map(|zxid| zxid.to_string()),
        "new_transactions": taken.piece.frames,
        "bytes": taken.piece.bytes,
        "reaches_zxid": taken.piece.last.to_string(),
    });
    tell([facts], json)
}

/// Warns about damaged files in a backup, and about clocks that make the moment uncertain.
pub(super) fn warn_of(restored: &Restored) {
    warn_of_damage(&restored.damaged);
    if let contradicting @ 1.. = restored.contradicting {
        eprintln!(
            "warning: the timestamps of {contradicting} transactions contradict this restore point, because the \
             servers' clocks differed: if the exact transaction matters, find it with `ringkeeper log dump` and pass \
             --to-zxid"
        );
    }
}

/// Compares a restored state with the newest one of its backup.
fn planned(from: &BackupDir, restored: &Restored) -> Plan {
    let newest = counted("comparing:", |step| backup::rebuild(from, Target::Newest, step)).ok();
    let undone = newest.as_ref().filter(|newest| newest.base == restored.base);
    Plan {
        zxid: restored.tree.last_zxid(),
        wall: restored.wall,
        undone: undone.map(|newest| newest.transactions - restored.transactions),
        newest: newest.map(|newest| (newest.tree.last_zxid(), Difference::between(&newest.tree, &restored.tree))),
    }
}

fn warn_of_damage(damaged: &[String]) {
    for what in damaged {
        eprintln!("warning: skipped a corrupt backup file: {what}");
    }
}

pub(super) fn restore_command() -> Command {
    let list = switch("list", "Only list the states that can be restored");
    let yes = switch("yes", "Do not ask for confirmation (the prompt appears only at a terminal)");
    let zxid = option("to-zxid", "ZXID", "Restore the state after this transaction [default: the newest]")
        .value_parser(super::zxid)
        .conflicts_with("to-time");
    let help = "Restore the state at this time: 2026-11-26T12:00:00Z, or 2026-11-26T12:00:00+01:00 with a UTC offset \
        [default zone: local time]";
    let time = option("to-time", "TIME", help).value_parser(log::parse);
    Command::new("restore")
        .about("Restore a backup to a point in time, into a new data directory or a running ensemble")
        .arg(unless_server(super::dir(
            "backup",
            "BACKUP_DIR|SNAPSHOT|DATA_DIR",
            "Backup directory, snapshot file, or dataDir of a server that does not start",
        )))
        .arg(
            super::dir("data-dir", "DATA_DIR", "Target directory; must be empty or not exist")
                .required(false)
                .conflicts_with("server")
                .required_unless_present_any(["list", "server"]),
        )
        .arg(
            super::other_dir("log-dir", "Target directory for the transaction log [default: the data directory]")
                .conflicts_with("server"),
        )
        .arg(
            super::other_dir("from-log-dir", "dataLogDir of the server that does not start [default: its dataDir]")
                .conflicts_with("server"),
        )
        .args(remote::arguments())
        .arg(
            super::other_dir("from", "Snapshot or backup directory to restore into the running ensemble")
                .value_name("SNAPSHOT|BACKUP_DIR")
                .requires("server"),
        )
        .arg(switch("no-safety-copy", "With `--server`: do not save the current state first").requires("server"))
        .args([zxid, time, list, yes, super::json()])
        .after_help(RESTORE_EXAMPLES)
}

/// Makes the argument required, unless a server is given.
fn unless_server(argument: Arg) -> Arg {
    argument.required(false).required_unless_present("server").conflicts_with("server")
}

pub(super) fn run_restore(arguments: &ArgMatches) -> anyhow::Result<ExitCode> {
    if let Some(server) = remote::server(arguments) {
        return remote::restore(&server?, arguments, target(arguments));
    }
    let (from, target) = (super::path(arguments, "backup"), target(arguments));
    let is_choosing = arguments.get_flag("list") || target != Target::Newest;
    if from.is_file() {
        anyhow::ensure!(
            !is_choosing,
            "{} is a single snapshot: --list, --to-zxid and --to-time require a backup directory",
            from.display()
        );
        return restore_snapshot(from, arguments);
    }
    if !is_choosing && !BackupDir::is_one(from) {
        let damaged = Directories::new(from, super::other_path(arguments, "from-log-dir"));
        if damaged.must_exist().is_ok() {
            return save_damaged(&damaged, arguments);
        }
    }
    let from = BackupDir::open(from)?;
    let json = arguments.get_flag("json");
    if arguments.get_flag("list") {
        return list(&from, json);
    }
    let to = super::directories(arguments);
    to.must_be_empty()?;
    let mut restored = counted("reading:", |step| backup::rebuild(&from, target, step))?;
    warn_of(&restored);
    if target != Target::Newest {
        agree(&planned(&from, &restored), arguments.get_flag("yes"))?;
    }
    let epoch = restored.tree.last_zxid().epoch();
    source::found(&to, &mut restored.tree, epoch)?;
    let facts = json!({
        "restored": from.path.display().to_string(),
        "into": to.data.display().to_string(),
        "transactions_after_the_snapshot": restored.transactions,
        "last_transaction_at": restored.wall.map(moment),
    });
    tell([facts, tree_facts(&restored.tree)], json)
}

/// Takes the last good state out of the directories of a server that does not start.
fn save_damaged(from: &Directories, arguments: &ArgMatches) -> anyhow::Result<ExitCode> {
    let to = super::directories(arguments);
    to.must_be_empty()?;
    let data = from.data.display().to_string();
    anyhow::ensure!(!from.in_use(), "a server is running on {data}: back it up with `ringkeeper backup` instead");
    let mut progress = Progress::new("reading");
    progress.say("reading");
    let Stored { mut tree, loss, .. } = source::read_damaged(from).with_context(|| data.clone())?;
    anyhow::ensure!(tree.last_zxid() != Zxid::ZERO, "{data}: no transaction could be recovered");
    progress.say("writing");
    let epoch = tree.last_zxid().epoch();
    source::found(&to, &mut tree, epoch)?;
    drop(progress);
    if let Some(loss) = &loss {
        eprintln!("warning: transactions after {} are missing: {loss}", tree.last_zxid());
    }
    let facts =
        json!({"restored": data, "into": to.data.display().to_string(), "lost": loss.map(|loss| loss.to_string())});
    tell([facts, tree_facts(&tree)], arguments.get_flag("json"))
}

/// Restores a single snapshot, as `backup --to` writes it.
fn restore_snapshot(from: &Path, arguments: &ArgMatches) -> anyhow::Result<ExitCode> {
    let to = super::directories(arguments);
    to.must_be_empty()?;
    let mut tree = counted("reading:", |step| read_snapshot(from, step))?;
    let epoch = tree.last_zxid().epoch();
    source::found(&to, &mut tree, epoch)?;
    let facts = json!({"restored": from.display().to_string(), "into": to.data.display().to_string()});
    tell([facts, tree_facts(&tree)], arguments.get_flag("json"))
}

fn target(arguments: &ArgMatches) -> Target {
    let zxid = arguments.get_one::<u64>("to-zxid").map(|zxid| Target::Zxid(Zxid(*zxid)));
    let when = arguments.get_one::<When>("to-time");
    if let Some(assumed) = when.and_then(|when| when.assumed.as_ref()) {
        eprintln!("note: --to-time {assumed}");
    }
    zxid.or(when.map(|when| Target::Time(when.at))).unwrap_or(Target::Newest)
}

fn list(from: &BackupDir, json: bool) -> anyhow::Result<ExitCode> {
    let (Contents { chains, damaged }, reached) = (from.contents()?, from.reached()?);
    warn_of_damage(&damaged);
    for (n, chain) in chains.iter().enumerate() {
        let missing = n + 1 == chains.len() && chain.last() < reached;
        let facts = json!({
            "from_zxid": chain.first().to_string(),
            "through_zxid": chain.last().to_string(),
            "snapshot_at": chain.base.map(|base| moment(base.wall)),
            "last_transaction_at": moment(chain.last_wall()),
            "transactions": chain.pieces.iter().map(|piece| piece.frames).sum::<u64>(),
            "missing_through_zxid": missing.then(|| reached.to_string()),
        });
        tell([facts], json)?;
    }
    Ok(ExitCode::SUCCESS)
}

// Finds permissions of SASL users. They have no effect until this server knows those users, too.

/// Schemes by which a client can authenticate with any server.
const PROVABLE: [&str; 4] = ["world", "digest", "ip", "x509"];
/// Maximum number of nodes that are named.
const NAMED: usize = 20;

/// Nodes whose ACLs give permissions to SASL users.
#[derive(Default)]
pub(in crate::cli) struct Lockout {
    /// Number of nodes on which only the super user has any permission.
    closed: usize,
    /// Number of nodes on which other users have some permissions, but not all that the list gives.
    narrowed: usize,
    /// The first nodes of each kind, with their ACLs.
    named: [Vec<String>; 2],
}

impl Lockout {
    pub(in crate::cli) fn of(tree: &Tree) -> Lockout {
        let mut lockout = Lockout::default();
        for (path, node) in nodes(tree) {
            let list = node.acl();
            let (mut usable, mut lost) = (0, 0);
            for entry in list.as_deref().unwrap_or_default() {
                *(if is_provable(entry) { &mut usable } else { &mut lost }) |= entry.perms & perms::ALL;
            }
            if lost & !usable != 0 {
                let count = if usable == 0 { &mut lockout.closed } else { &mut lockout.narrowed };
                *count += 1;
                let named = &mut lockout.named[usize::from(usable != 0)];
                if named.len() < NAMED {
                    let path = if path.is_empty() { "/" } else { &path };
                    named.push(format!("{path} {}", describe::acl_of(list.as_deref()).as_str().unwrap_or_default()));
                }
            }
        }
        lockout
    }

    pub(in crate::cli) fn warning(&self) -> Option<String> {
        let count = self.closed + self.narrowed;
        (count > 0).then(|| {
            format!(
                "{count} znodes grant permissions to SASL users, {} of them to nobody else: define these users for \
                 Ringkeeper too, in the JAAS file that java.security.auth.login.config names",
                self.closed
            )
        })
    }

    pub(super) fn facts(&self) -> Value {
        json!({
            "nodes_only_for_sasl": self.closed,
            "nodes_partly_for_sasl": self.narrowed,
            "sasl_nodes": self.names(),
        })
    }

    /// Returns the first paths and ACLs, and the number of further ones.
    fn names(&self) -> Vec<String> {
        let mut names: Vec<String> = self.named.iter().flatten().take(NAMED).cloned().collect();
        if let more @ 1.. = self.closed + self.narrowed - names.len() {
            names.push(format!("and {more} more"));
        }
        names
    }
}

fn is_provable(entry: &Acl) -> bool {
    PROVABLE.contains(&&*entry.scheme)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_core::tree::{Builder, NodeState};
    use std::slice;

    fn lockout(lists: &[&[Acl]]) -> Lockout {
        let state = |name, acl| NodeState { name, acl, ..NodeState::default() };
        let mut builder = Builder::default();
        let root = builder.node(0, &state("", 0)).unwrap();
        for (at, list) in lists.iter().enumerate() {
            let list = builder.list(list);
            builder.node(root, &NodeState { name: &format!("n{at:02}"), ..state("", list) }).unwrap();
        }
        Lockout::of(&builder.finish(Zxid(1)).unwrap())
    }

    #[test]
    fn what_only_an_identity_of_sasl_may_do_is_counted_and_named() {
        let sasl = Acl::new(perms::ALL, "sasl", "kafka");
        let reader = Acl::new(perms::READ, "world", "anyone");
        let all = Acl::new(perms::ALL, "digest", "a:b");
        let one = slice::from_ref;
        let found = lockout(&[one(&reader), &[sasl.clone(), reader.clone()], one(&sasl), &[sasl.clone(), all]]);
        assert_eq!((found.closed, found.narrowed), (1, 1), "the last one can be used in full by somebody else");
        assert_eq!(found.named, [vec!["/n02 sasl:kafka:cdrwa"], vec!["/n01 sasl:kafka:cdrwa,world:anyone:r"]]);
        assert!(found.warning().unwrap().starts_with("2 znodes"));
        assert!(lockout(&[]).warning().is_none());
    }

    #[test]
    fn no_more_are_named_than_can_be_read() {
        let list = [Acl::new(perms::ALL, "sasl", "kafka")];
        let names = lockout(&[&list[..]; 50]).names();
        assert_eq!((names.len(), names[20].as_str()), (21, "and 30 more"));
    }
}
