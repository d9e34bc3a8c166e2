//! The replica's access to the tree. It has one copy if its readers are on the replica's executor, and two if they are
//! on others (`published_tree.rs`).

use crate::Halted;
use crate::published_tree::{PublishedGuard, PublishedTree, Publisher, UnpublishedGuard};
use crate::queues::Queues;
use ringkeeper_core::tree::Tree;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

/// The writing side, with one copy or two.
#[allow(clippy::large_enum_variant, reason = "there is one in a server")]
pub(crate) enum Trees {
    One(Tree),
    Two(Publisher),
}

/// A tree to be read. Hold it for one batch of requests, never across an await: committed transactions may be waiting.
pub enum TreeRef<'a> {
    Only(&'a Tree),
    Published(PublishedGuard<'a>),
}

/// A tree to be written.
pub(crate) enum TreeMut<'a> {
    Only(&'a mut Tree),
    Unpublished(UnpublishedGuard<'a>),
}

impl Deref for TreeRef<'_> {
    type Target = Tree;

    fn deref(&self) -> &Tree {
        match self {
            TreeRef::Only(tree) => tree,
            TreeRef::Published(guard) => guard,
        }
    }
}

impl TreeRef<'_> {
    /// Returns the version of this copy, which rises with each published change; 0 if there is only one copy.
    pub(crate) fn version(&self) -> u64 {
        match self {
            TreeRef::Only(_) => 0,
            TreeRef::Published(guard) => guard.version(),
        }
    }
}

impl Deref for TreeMut<'_> {
    type Target = Tree;

    fn deref(&self) -> &Tree {
        match self {
            TreeMut::Only(tree) => tree,
            TreeMut::Unpublished(tree) => tree,
        }
    }
}

impl DerefMut for TreeMut<'_> {
    fn deref_mut(&mut self) -> &mut Tree {
        match self {
            TreeMut::Only(tree) => tree,
            TreeMut::Unpublished(tree) => tree,
        }
    }
}

/// A tree that is ready to replace all copies at once.
pub(crate) struct NewTree {
    pub(crate) tree: Tree,
    /// The second copy, if the server has two.
    pub(crate) twin: Option<Box<Tree>>,
}

impl NewTree {
    /// Makes the second copy if the server has two `copies`, which takes time in proportion to the tree.
    pub(crate) fn with_copies(mut tree: Tree, copies: usize) -> NewTree {
        let twin = (copies > 1).then(|| {
            tree.begin_journal();
            Box::new(tree.twin())
        });
        NewTree { tree, twin }
    }
}

impl Trees {
    pub(crate) fn new(tree: Tree, queues: &Arc<Queues>) -> Trees {
        if queues.client_loop_count() > 0 {
            Trees::Two(Publisher::new(tree, Arc::clone(queues)))
        } else {
            Trees::One(tree)
        }
    }

    pub(crate) fn copies(&self) -> usize {
        if matches!(self, Trees::One(_)) { 1 } else { 2 }
    }

    /// Takes the second copy of a tree that was replaced. Freeing a large one takes too long for an event loop.
    pub(crate) fn take_replaced(&mut self) -> Option<Box<Tree>> {
        if let Trees::Two(publisher) = self { publisher.take_replaced() } else { None }
    }

    /// Returns the tree as clients see it.
    pub(crate) fn read(&self) -> TreeRef<'_> {
        match self {
            Trees::One(tree) => TreeRef::Only(tree),
            Trees::Two(publisher) => TreeRef::Published(publisher.published().read()),
        }
    }

    /// Returns the tree to write to, with everything that was written before, and the index of its copy. Returns `None`
    /// while readers hold that copy; the replica's executor is woken when they have left.
    pub(crate) fn write(&mut self) -> Result<Option<(TreeMut<'_>, usize)>, Halted> {
        match self {
            Trees::One(tree) => Ok(Some((TreeMut::Only(tree), 0))),
            Trees::Two(publisher) => {
                let index = publisher.write_index();
                Ok(publisher.write()?.map(|tree| (TreeMut::Unpublished(tree), index)))
            }
        }
    }

    /// Returns the tree as [`Trees::write`] does, but of the wanted copy. If that is the published one, the
    /// copies swap roles.
    pub(crate) fn write_copy(&mut self, wanted: usize) -> Result<Option<(TreeMut<'_>, usize)>, Halted> {
        if let Trees::Two(publisher) = self
            && wanted != publisher.write_index()
        {
            // `write` catches the other copy up, which must happen before it is published.
            if publisher.write()?.is_none() {
                return Ok(None);
            }
            publisher.swap();
        }
        self.write()
    }

    /// Returns the writing side of the two copies.
    pub(crate) fn publisher(&mut self) -> &mut Publisher {
        let Trees::Two(publisher) = self else { unreachable!("client loops come with two copies") };
        publisher
    }

    /// Returns the reading side, for a client loop.
    pub(crate) fn published(&self) -> PublishedTree {
        let Trees::Two(publisher) = self else { unreachable!("client loops come with two copies") };
        publisher.published().clone()
    }
}
