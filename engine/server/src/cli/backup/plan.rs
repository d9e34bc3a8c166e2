//! The plan of a restore into a running ensemble or to a point in time. It is shown before the state is replaced, and
//! the user must confirm it, unless `--yes` is given.

use crate::cli::admin_client::Address;
use crate::cli::offline::tree::client_path;
use ringkeeper_core::ids::{WallMs, Zxid};
use ringkeeper_core::tree::Tree;
use ringkeeper_offline::describe::utc_time;
use ringkeeper_zookeeper::nodes;
use std::collections::BTreeSet;
use std::fmt;
use std::io::{self, BufRead as _, IsTerminal as _, Write as _};

/// Differences between the current state and the one that replaces it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Difference {
    nodes_recreated: usize,
    nodes_deleted: usize,
    nodes_changed: usize,
    sessions_restored: usize,
    sessions_closed: usize,
    /// True if a znode was created by the same transaction in both states, so that they have a history in common.
    is_related: bool,
}

impl Difference {
    pub(super) fn between(current: &Tree, restored: &Tree) -> Difference {
        let mut counts = Difference::default();
        for (path, node) in nodes(current) {
            match restored.get(client_path(&path)) {
                None => counts.nodes_deleted += 1,
                Some(other) => {
                    let (before, after) = (node.stat(), other.stat());
                    // These fields reveal a new creation, new data and a new ACL. Children are counted separately.
                    // The times tell equal zxids of two ensembles apart.
                    let is_same_znode = (before.czxid, before.ctime) == (after.czxid, after.ctime);
                    let is_same = is_same_znode
                        && (before.mzxid, before.mtime, before.aversion) == (after.mzxid, after.mtime, after.aversion);
                    counts.is_related |= is_same_znode && before.czxid != 0;
                    counts.nodes_changed += usize::from(!is_same);
                }
            }
        }
        counts.nodes_recreated = nodes(restored).filter(|(path, _)| current.get(client_path(path)).is_none()).count();
        let sessions = |tree: &Tree| tree.sessions().map(|(id, _)| id).collect::<BTreeSet<_>>();
        let (before, after) = (sessions(current), sessions(restored));
        counts.sessions_closed = before.difference(&after).count();
        counts.sessions_restored = after.difference(&before).count();
        counts
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Difference { nodes_recreated, nodes_deleted, nodes_changed, sessions_restored, sessions_closed, .. } = self;
        write!(f, "znodes: {nodes_deleted} deleted, {nodes_recreated} recreated, {nodes_changed} reverted; ")?;
        write!(f, "sessions: {sessions_closed} closed, {sessions_restored} restored")
    }
}

/// Whether the source belongs to the ensemble that it is restored into.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Origin {
    Own,
    Other {
        source: u64,
        server: u64,
    },
    /// A single snapshot or subtree does not record its ensemble.
    Unknown,
}

impl Origin {
    /// `source` is the source's ensemble ID, if it has one.
    pub(super) fn find(server: &Address, source: Option<u64>) -> Origin {
        // A proxy may not allow this command.
        let of_server = || server.get("takeover").ok()?.json().ok()?["ensemble_id"].as_u64();
        match source.filter(|id| *id != 0).and_then(|source| Some((source, of_server()?))) {
            Some((source, server)) if source != server => Origin::Other { source, server },
            Some(_) => Origin::Own,
            None => Origin::Unknown,
        }
    }
}

/// Writes a further line of a plan, or nothing.
impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Origin::Other { source, server } = self else { return Ok(()) };
        write!(
            f,
            "\nplan: the source is another ensemble's: its ID is {source:016x}, and this ensemble's is {server:016x}"
        )
    }
}

/// The state to restore, compared with the current one.
pub(super) struct Plan {
    /// Last transaction of the state to restore.
    pub(super) zxid: Zxid,
    /// Time of that transaction, if known.
    pub(super) written_at: Option<WallMs>,
    pub(super) origin: Origin,
    /// The newest state, and its differences from the restored one.
    pub(super) newest: Option<(Zxid, Difference)>,
    /// Number of transactions between the two states, if known.
    pub(super) undone: Option<u64>,
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "plan: restore the state after transaction {}", self.zxid)?;
        if let Some(written_at) = self.written_at {
            write!(f, " of {}", utc_time(written_at))?;
        }
        self.origin.fmt(f)?;
        let Some((newest, difference)) = &self.newest else { return Ok(()) };
        if self.origin == Origin::Unknown
            && !difference.is_related
            && difference.nodes_deleted + difference.nodes_changed > 0
        {
            write!(f, "\nplan: the source may be another ensemble's: it has no znode in common with this one")?;
        }
        match self.undone {
            Some(undone) => write!(f, "\nplan: {undone} transactions are undone, through {newest}")?,
            None => write!(f, "\nplan: all later transactions are undone, through {newest}")?,
        }
        write!(f, "\nplan: {difference}")
    }
}

/// Returns true if a user can answer. Other input may be the rest of a script, or never end.
pub(super) fn can_ask() -> bool {
    io::stdin().is_terminal()
}

/// Prints the plan, and fails unless it `is_confirmed` already, or the user confirms it.
pub(super) fn print_and_confirm(plan: &dyn fmt::Display, is_confirmed: bool) -> anyhow::Result<()> {
    eprintln!("{plan}");
    if is_confirmed {
        return Ok(());
    }
    anyhow::ensure!(
        can_ask(),
        "nothing was changed: there is no terminal to ask at; to carry out this plan, add --yes"
    );
    eprint!("restore this state? [y/N] ");
    io::stderr().flush()?;
    let mut reply = String::new();
    io::stdin().lock().read_line(&mut reply)?;
    let is_confirmed = ["y", "yes"].contains(&reply.trim().to_lowercase().as_str());
    anyhow::ensure!(is_confirmed, "nothing was changed");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_core::tree::{Builder, NodeState};

    fn tree(names: &[(&str, u64)]) -> Tree {
        let mut builder = Builder::default();
        let root = builder.node(0, &NodeState::default()).unwrap();
        for (name, mzxid) in names {
            let state = NodeState { name, mzxid: *mzxid, ..NodeState::default() };
            builder.node(root, &state).unwrap();
        }
        builder.finish(Zxid(9)).unwrap()
    }

    #[test]
    fn plan_counts_deleted_recreated_and_changed_znodes() {
        let counts =
            Difference::between(&tree(&[("a", 1), ("b", 1), ("c", 5)]), &tree(&[("a", 1), ("c", 2), ("d", 1)]));
        assert_eq!((counts.nodes_deleted, counts.nodes_recreated, counts.nodes_changed), (1, 1, 1));
        let plan = Plan {
            zxid: Zxid(7),
            written_at: None,
            origin: Origin::Own,
            newest: Some((Zxid(9), counts)),
            undone: Some(2),
        };
        let message = plan.to_string();
        assert!(
            message.contains("2 transactions are undone, through 0x9") && message.contains("1 deleted, 1 recreated"),
            "{message}"
        );
    }
}
