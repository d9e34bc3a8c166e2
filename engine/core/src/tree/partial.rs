//! A partial tree has one subtree, its ancestors, and all sessions. It takes memory in proportion to those, however
//! large the snapshot and the log are. Its digest is not the server's, nor are the ancestors' `pzxid` and child counts.

use super::loader::{LoadError, Loader};
use super::node::{Directory, ROOT, Slot};
use super::usage::Footprint;
use super::value::Source;
use super::verifier::{Verifier, VisitedNode, Visitor};
use super::{Applied, ApplyError, StateHead, Tree, path};
use crate::frame::Frame;
use crate::subtree::is_within;
use crate::txn::{self, TxnType, v1};
use hashbrown::HashMap;

/// Takes the bytes of a snapshot, in chunks of any size.
pub type Feed<'a> = &'a mut dyn FnMut(&[u8]) -> Result<(), LoadError>;

/// Finds the IDs of the znodes to load. Records name only the ID of their parent, which may come later in the file.
#[derive(Clone, Default)]
struct Selection<'a> {
    /// Components of the subtree's path.
    names: Vec<&'a str>,
    /// Depth of each selected znode.
    depths: HashMap<Slot, u32>,
}

impl Visitor for Selection<'_> {
    fn visit(&mut self, node: &VisitedNode<'_>) {
        if let Some(&depth) = self.depths.get(&node.parent)
            && self.names.get(depth as usize).is_none_or(|name| *name == node.name)
        {
            self.depths.insert(node.id, depth + 1);
        }
    }
}

/// Verifies a whole snapshot against its digest, and loads the partial tree for `root`. Calls `read` up to three times.
///
/// # Errors
/// As for [`Verifier::run`].
pub fn load_partial<E>(
    root: &str,
    mut read: impl FnMut(Feed<'_>) -> Result<(), E>,
) -> Result<Result<(Tree, StateHead), LoadError>, E> {
    let selection =
        Selection { names: root.split('/').filter(|name| !name.is_empty()).collect(), depths: [(ROOT, 0)].into() };
    let (Selection { depths, .. }, head) =
        match Verifier::visit(selection, |verifier| read(&mut |chunk| verifier.feed(chunk)))? {
            Ok(visited) => visited,
            Err(error) => return Ok(Err(error)),
        };
    let mut loader = Loader::selecting(depths.into_keys().collect());
    read(&mut |chunk| loader.feed(chunk))?;
    Ok(loader.finish().map(|tree| (tree, head)))
}

impl Tree {
    /// As [`Tree::apply`], for the partial tree of `root`.
    ///
    /// # Errors
    /// [`ApplyError::PartialTree`] for a restore, whose new tree is stored outside the subtree.
    pub fn apply_partial(&mut self, root: &str, frame: &Frame<'_>, out: &mut Applied) -> Result<(), ApplyError> {
        out.clear();
        self.check_chain(frame)?;
        let (source, body) = (Source { frame: *frame, batch: None }, frame.body());
        match TxnType::from_wire(frame.txn_type()) {
            Some(TxnType::Create) => self.create_partial(root, source, txn::read_create(body)?, out)?,
            Some(TxnType::Delete) if !is_held(&txn::read_delete(body)?.path, root) => {}
            Some(TxnType::SetData) if !is_held(&txn::read_set_data(body)?.path, root) => {}
            Some(TxnType::SetAcl) if !is_held(&txn::read_set_acl(body)?.path, root) => {}
            Some(TxnType::Reconfig) if !is_held(super::CONFIG_PATH, root) => {}
            Some(TxnType::Restore) => return Err(ApplyError::PartialTree),
            Some(TxnType::Multi) => {
                for op in txn::read_multi(body)?.ops.iter() {
                    match op {
                        v1::ArchivedOp::Create { txn, .. } => self.create_partial(root, source, txn, out)?,
                        v1::ArchivedOp::Delete(txn) if is_held(&txn.path, root) => {
                            self.delete(source, &txn.path, None, out)?;
                        }
                        v1::ArchivedOp::SetData(txn) if is_held(&txn.path, root) => {
                            self.set_data(source, txn, None, out)?;
                        }
                        v1::ArchivedOp::Delete(_) | v1::ArchivedOp::SetData(_) | v1::ArchivedOp::Check => {}
                    }
                }
            }
            _ => return self.apply(frame, out),
        }
        self.last_zxid = frame.zxid();
        Ok(())
    }

    fn create_partial(
        &mut self,
        root: &str,
        source: Source<'_>,
        txn: &v1::ArchivedCreate<'_>,
        out: &mut Applied,
    ) -> Result<(), ApplyError> {
        if is_held(&txn.path, root) {
            return self.create(source, txn, false, None, out);
        }
        let parent = path::parent(&txn.path);
        // An ancestor's sequence counter includes its other children.
        if is_held(parent, root) {
            let (at, slot) = self.existing(parent)?;
            let (before, directory) = (Footprint::of(0, &self.slab[slot]), self.slab[slot].directory());
            let create_count = directory.create_count.max(txn.parent_cversion.to_native());
            self.change_children(at.hash, slot, |tree| {
                tree.slab[slot].set_directory(Directory { create_count, ..directory });
            });
            self.count_resize(slot, parent, before);
        }
        Ok(())
    }
}

fn is_held(path: &str, root: &str) -> bool {
    is_within(path, root) || is_within(root, path)
}
