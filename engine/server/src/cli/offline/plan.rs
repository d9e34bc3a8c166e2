//! The plan of a restore. It is shown before anything changes, and at a terminal the user must confirm it.

use super::absolute;
use ringkeeper_core::ids::{WallMs, Zxid};
use ringkeeper_core::tree::Tree;
use ringkeeper_offline::describe::moment;
use ringkeeper_zookeeper_files::nodes;
use std::collections::BTreeSet;
use std::fmt;
use std::io::{self, BufRead as _, IsTerminal as _, Write as _};

/// Differences between the present state and the one that replaces it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Difference {
    nodes_back: usize,
    nodes_gone: usize,
    nodes_changed: usize,
    sessions_back: usize,
    sessions_gone: usize,
}

impl Difference {
    pub(super) fn between(present: &Tree, restored: &Tree) -> Difference {
        let mut found = Difference::default();
        for (path, node) in nodes(present) {
            match restored.get(absolute(&path)) {
                None => found.nodes_gone += 1,
                Some(other) => {
                    let (now, then) = (node.stat(), other.stat());
                    let is_same = (now.czxid, now.mzxid, now.aversion) == (then.czxid, then.mzxid, then.aversion);
                    found.nodes_changed += usize::from(!is_same);
                }
            }
        }
        found.nodes_back = nodes(restored).filter(|(path, _)| present.get(absolute(path)).is_none()).count();
        let sessions = |tree: &Tree| tree.sessions().map(|(id, _)| id).collect::<BTreeSet<_>>();
        let (now, then) = (sessions(present), sessions(restored));
        found.sessions_gone = now.difference(&then).count();
        found.sessions_back = then.difference(&now).count();
        found
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Difference { nodes_back, nodes_gone, nodes_changed, sessions_back, sessions_gone } = self;
        write!(f, "znodes: {nodes_gone} deleted, {nodes_back} recreated, {nodes_changed} reverted; ")?;
        write!(f, "sessions: {sessions_gone} closed, {sessions_back} restored")
    }
}

/// The state to restore, compared with the present one.
pub(super) struct Plan {
    pub(super) zxid: Zxid,
    /// Time of its last transaction, if known.
    pub(super) wall: Option<WallMs>,
    /// The newest state, and its differences from the restored one.
    pub(super) newest: Option<(Zxid, Difference)>,
    /// Number of transactions between the two states, if known.
    pub(super) undone: Option<u64>,
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "plan: restore the state after transaction {}", self.zxid)?;
        if let Some(wall) = self.wall {
            write!(f, " of {}", moment(wall))?;
        }
        let Some((newest, difference)) = &self.newest else { return Ok(()) };
        match self.undone {
            Some(undone) => write!(f, "\nplan: {undone} transactions are undone, through {newest}")?,
            None => write!(f, "\nplan: all later transactions are undone, through {newest}")?,
        }
        write!(f, "\nplan: {difference}")
    }
}

/// Shows the plan. At a terminal the user must confirm it, unless `yes` is set.
/// Errors: the user does not confirm.
pub(super) fn agree(plan: &Plan, yes: bool) -> anyhow::Result<()> {
    eprintln!("{plan}");
    if yes || !io::stdin().is_terminal() || !io::stderr().is_terminal() {
        return Ok(());
    }
    eprint!("restore this state? [y/N] ");
    io::stderr().flush()?;
    let mut answer = String::new();
    io::stdin().lock().read_line(&mut answer)?;
    let agreed = ["y", "yes"].contains(&answer.trim().to_lowercase().as_str());
    anyhow::ensure!(agreed, "nothing was changed");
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
        let found = Difference::between(&tree(&[("a", 1), ("b", 1), ("c", 5)]), &tree(&[("a", 1), ("c", 2), ("d", 1)]));
        assert_eq!((found.nodes_gone, found.nodes_back, found.nodes_changed), (1, 1, 1));
        let plan = Plan { zxid: Zxid(7), wall: None, newest: Some((Zxid(9), found)), undone: Some(2) };
        let said = plan.to_string();
        assert!(
            said.contains("2 transactions are undone, through 0x9") && said.contains("1 deleted, 1 recreated"),
            "{said}"
        );
    }
}
