//! Builds a whole tree, or the partial tree of one subtree, from a snapshot file and the transactions after it.

use super::snapshot_file::{read_partial_snapshot, read_snapshot};
use crate::memory::MemoryGuard;
use anyhow::Context as _;
use ringkeeper_core::frame::Frame;
use ringkeeper_core::tree::{Applied, ApplyError, Tree};
use std::path::Path;

pub struct TreeReader<'a> {
    /// `None` for the whole tree.
    pub(crate) subtree: Option<&'a str>,
    guard: MemoryGuard,
    applied: Applied,
}

impl TreeReader<'_> {
    pub(crate) fn new(subtree: Option<&str>) -> TreeReader<'_> {
        let subtree = subtree.filter(|root| *root != "/");
        let guard = if subtree.is_some() { MemoryGuard::default() } else { MemoryGuard::for_whole_tree() };
        TreeReader { subtree, guard, applied: Applied::default() }
    }

    /// Calls `read` with a reader for the subtree. If a transaction needs the whole tree, it calls it again for that.
    pub fn run<T>(
        subtree: Option<&str>,
        mut read: impl FnMut(&mut TreeReader<'_>) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        match read(&mut TreeReader::new(subtree)) {
            Err(error) if error.downcast_ref() == Some(&ApplyError::PartialTree) => read(&mut TreeReader::new(None)),
            result => result,
        }
    }

    pub fn load(&self, snapshot: &Path, progress: &mut dyn FnMut()) -> anyhow::Result<Tree> {
        match self.subtree {
            Some(root) => read_partial_snapshot(snapshot, root, progress),
            None => read_snapshot(snapshot, progress),
        }
    }

    pub(crate) fn apply(&mut self, tree: &mut Tree, frame: &Frame<'_>) -> anyhow::Result<()> {
        self.guard.admit(tree.bytes_to_apply(frame))?;
        let result = match self.subtree {
            Some(root) => tree.apply_partial(root, frame, &mut self.applied),
            None => tree.apply(frame, &mut self.applied),
        };
        result.with_context(|| format!("transaction {}", frame.zxid()))
    }
}
