//! `ringkeeper backup` and `ringkeeper restore`.

use super::log::{self, When};
use super::plan::{Difference, Plan, agree};
use super::{Progress, counted, remote, tell, tree_facts};
use crate::cli::{option, switch};
use crate::offline::Directories;
use crate::offline::backup::{self, BackupDir, Contents, Restored, Taken, Target};
use crate::offline::describe::{self, moment};
use crate::offline::source::{self, Stored, read_snapshot};
use anyhow::Context as _;
use clap::{Arg, ArgMatches, Command};
use ringkeeper_core::acl::{Acl, perms};
use ringkeeper_core::ids::Zxid;
use ringkeeper_core::tree::Tree;
use ringkeeper_zookeeper_files::nodes;
use serde_json::{Value, json};
use std::path::Path;
use std::process::ExitCode;

const BACKUP_EXAMPLES: &str = "\
Examples:
  Begin a backup of a server, which may be running; the same command again adds what is new:
    ringkeeper backup /var/lib/ringkeeper /backup/ringkeeper
  The present state of a server on another machine, as one file, by its admin server (admin.enableServer):
    ringkeeper backup --server http://zk1:8080 --auth digest:super:secret --to /backup/today.snap
  The same of a server on another machine:
    ringkeeper backup --server http://zk1:8080 --auth digest:super:secret --into /backup/ringkeeper
  With TLS (admin.forceHttps), and by the subject of a certificate:
    ringkeeper backup --server https://zk1:8443 --tls-ca ca.pem --tls-cert me.pem --auth x509 --into /backup/ringkeeper
  Every minute, from cron:
    * * * * *  ringkeeper  ringkeeper backup /var/lib/ringkeeper /backup >/dev/null

The first time the newest snapshot and the log after it are copied, later the transactions that are new. Only what is committed
is taken. Run it on one server of an ensemble: each has everything. Run it often enough for the log to reach back to the last
time (autopurge.snapRetainCount snapshots): if it does not, a new snapshot is taken, and states in between cannot be restored.
Copy the backup's directory elsewhere as you like: its files never change, only new ones come (and a new mark of how far it reaches
takes the place of the last one).
--to writes the present state alone, as one file, which is not added to and has no states in between. --auth can be given as RINGKEEPER_AUTH, too, where it is not seen in the list of processes.
Exit status: 0 done, 1 failed, 2 wrong command line.";

const RESTORE_EXAMPLES: &str = "\
Examples:
  What can be restored?
    ringkeeper restore /backup/ringkeeper --list
  The newest state, or that of a snapshot:
    ringkeeper restore /backup/ringkeeper /var/lib/ringkeeper
    ringkeeper restore /backup/today.snap /var/lib/ringkeeper
  What can be saved of a server that does not start, since its files are damaged or missing:
    ringkeeper restore /var/lib/ringkeeper /var/lib/ringkeeper-new
  The state after exactly this transaction (`ringkeeper log dump` shows them):
    ringkeeper restore /backup/ringkeeper /var/lib/ringkeeper --to-zxid 0x300000a17
  As it was at noon, by the clock of the server that led:
    ringkeeper restore /backup/ringkeeper /var/lib/ringkeeper --to-time 2026-11-26T12:00:00+01:00
  Replace the state of a running ensemble, on all its servers, by that of a snapshot, or of a backup:
    ringkeeper restore --server http://zk1:8080 --auth digest:super:secret --from /backup/today.snap
    ringkeeper restore --server http://zk1:8080 --from /backup/ringkeeper --to-time 2026-11-26T12:00:00Z

Before anything changes, a plan goes to standard error: the state, what is undone, nodes and sessions that come and go. At a terminal it
has to be agreed to. The present state of a running ensemble is kept beside the file or directory of --from, to be restored if this was a mistake.
--to-time finds the place in the history that the fewest times contradict: one wrong clock is outvoted. For a time after the end of
the backup, the newer transactions are fetched from the server. Into a directory, such a restore is refused.
A running ensemble can only be taken back: the snapshot must be of one of its past transactions (or of no later zxid).
Sessions that are younger than it end; clients are told of what is different by their watches.
What is restored into a directory is a new ensemble: start one server on it, alone, or once with --bootstrap true beside servers with empty
directories. Servers of the old ensemble take it for a stranger.
Exit status: 0 restored, 1 failed, 2 wrong command line.";

pub(super) fn command() -> Command {
    Command::new("backup")
        .about("Back up a server's state and its transactions, by and by")
        .arg(unless_server(super::dir("data-dir", "DATA_DIR", "dataDir of the server, which may be running")))
        .arg(unless_server(super::dir("backup", "BACKUP_DIR", "Where the backup is, or is to be")))
        .arg(super::other_dir("log-dir", "dataLogDir of the server [default: its dataDir]").conflicts_with("server"))
        .args(remote::arguments())
        .arg(
            super::other_dir("to", "The file to write; in a directory it is named like a snapshot there")
                .value_name("FILE")
                .requires("server"),
        )
        .arg(
            super::other_dir("into", "With --server: where the backup is, or is to be; what is new is added to it")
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
pub(super) fn report(taken: &Taken, to: &Path, snapshot: &str, json: bool) -> anyhow::Result<ExitCode> {
    warn_of_damage(&taken.damaged);
    if let Some(after) = taken.gap_after() {
        eprintln!(
            "warning: the log no longer reached back to {after}: a new snapshot was taken, and no state between the two can \
             be restored; run this more often"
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
            "warning: {contradicting} transactions carry times that contradict this moment, since the clocks of the servers differed: \
             look at `ringkeeper log dump` if the exact transaction matters, and give --to-zxid"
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
        eprintln!("warning: a file of the backup is damaged and left out: {what}");
    }
}

pub(super) fn restore_command() -> Command {
    let list = switch("list", "Only show what can be restored");
    let yes = switch("yes", "Restore without a question; only terminals are asked");
    let zxid = option("to-zxid", "ZXID", "The state after this transaction [default: the newest]")
        .value_parser(super::zxid)
        .conflicts_with("to-time");
    let help = "The state at this time: 2026-11-26T12:00:00Z, or with another zone as 2026-11-26T12:00:00+01:00 [without one: that of this machine]";
    let time = option("to-time", "TIME", help).value_parser(log::parse);
    Command::new("restore")
        .about("Make a data directory from a backup, as it was at some time")
        .arg(unless_server(super::dir(
            "backup",
            "BACKUP_DIR|SNAPSHOT|DATA_DIR",
            "Where the backup is; or a snapshot; or the dataDir of a server that does not start",
        )))
        .arg(
            super::dir("data-dir", "DATA_DIR", "Where to write; must be empty, or not exist")
                .required(false)
                .conflicts_with("server")
                .required_unless_present_any(["list", "server"]),
        )
        .arg(
            super::other_dir("log-dir", "Where to write the log [default: the data directory]")
                .conflicts_with("server"),
        )
        .arg(
            super::other_dir("from-log-dir", "dataLogDir of the server that does not start [default: its dataDir]")
                .conflicts_with("server"),
        )
        .args(remote::arguments())
        .arg(
            super::other_dir("from", "What the state of that ensemble becomes: a snapshot, or a backup's directory")
                .value_name("SNAPSHOT|BACKUP_DIR")
                .requires("server"),
        )
        .arg(switch("no-safety-copy", "With --server: do not save the present state first").requires("server"))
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
            "{} is one state: --list, --to-zxid and --to-time are for backups",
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
    anyhow::ensure!(!from.in_use(), "a server runs on {data}: take a backup of it with `ringkeeper backup`");
    let mut progress = Progress::new("reading");
    progress.say("reading");
    let Stored { mut tree, loss, .. } = source::read_damaged(from).with_context(|| data.clone())?;
    anyhow::ensure!(tree.last_zxid() != Zxid::ZERO, "{data}: there is no transaction that could be saved");
    progress.say("writing");
    let epoch = tree.last_zxid().epoch();
    source::found(&to, &mut tree, epoch)?;
    drop(progress);
    if let Some(loss) = &loss {
        eprintln!("warning: what came after {} is missing: {loss}", tree.last_zxid());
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

/// Nodes whose access lists give permissions to SASL users.
#[derive(Default)]
pub(in crate::cli) struct Lockout {
    /// Number of nodes on which only the super user has any permission.
    closed: usize,
    /// Number of nodes on which other users have some permissions, but not all that the list gives.
    narrowed: usize,
    /// The first nodes of each kind, with their access lists.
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
                "{count} nodes give permissions to users of SASL, {} of them to no others: the server has to know them, too, by the file \
                 that java.security.auth.login.config names",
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

    /// Returns the first paths and access lists, and the number of further ones.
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
        assert!(found.warning().unwrap().starts_with("2 nodes"));
        assert!(lockout(&[]).warning().is_none());
    }

    #[test]
    fn no_more_are_named_than_can_be_read() {
        let list = [Acl::new(perms::ALL, "sasl", "kafka")];
        let names = lockout(&[&list[..]; 50]).names();
        assert_eq!((names.len(), names[20].as_str()), (21, "and 30 more"));
    }
}
