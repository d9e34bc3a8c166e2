//! The tree as the driver lends it to a step. While readers on other threads still hold the copy that is to be written, the
//! replica works with the published one: it prepares, replicates and logs, and applies nothing.

use super::{Input, Replica};
use crate::tree::Tree;
use crate::zab::{Message, RoleChange};

pub enum LentTree<'a> {
    Writable(&'a mut Tree),
    /// Only for a step that [`Replica::needs_writable_tree`] permits.
    ReadOnly(&'a Tree),
}

impl LentTree<'_> {
    pub fn is_writable(&self) -> bool {
        matches!(self, LentTree::Writable(_))
    }

    pub fn writable(&mut self) -> Option<&mut Tree> {
        if let LentTree::Writable(tree) = self { Some(tree) } else { None }
    }

    /// Lends the tree on for a shorter time.
    pub fn reborrow(&mut self) -> LentTree<'_> {
        match self {
            LentTree::Writable(tree) => LentTree::Writable(tree),
            LentTree::ReadOnly(tree) => LentTree::ReadOnly(tree),
        }
    }
}

impl core::ops::Deref for LentTree<'_> {
    type Target = Tree;

    #[inline]
    fn deref(&self) -> &Tree {
        match self {
            LentTree::Writable(tree) => tree,
            LentTree::ReadOnly(tree) => tree,
        }
    }
}

impl<'a> From<&'a mut Tree> for LentTree<'a> {
    fn from(tree: &'a mut Tree) -> LentTree<'a> {
        LentTree::Writable(tree)
    }
}

impl Replica {
    /// Returns true if a step with these inputs cannot put off applying: the tree may have to be replaced, or too much waits.
    pub fn needs_writable_tree(&self, inputs: &[Input]) -> bool {
        let replaces_tree = |input: &Input| matches!(input, Input::Installed | Input::Message(_, Message::Sync { .. }));
        self.role() == RoleChange::Looking
            || self.is_copying()
            || self.backlog.is_overfull()
            || inputs.iter().any(replaces_tree)
    }
}
