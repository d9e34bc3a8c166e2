//! Makes the loader's checks of a snapshot without building its tree, in about 20 bytes for each znode.

use super::loader::{LoadError, Loader};
use super::node::{Kind, ROOT, Slot};
use super::path::PathHash;
use super::verifier::{Verifier, VisitedNode, Visitor};
use super::{Feed, StateHead};
use crate::ids::SessionId;
use hashbrown::HashSet;
use std::collections::BTreeSet;

/// What `assembly` checks, and the digest does not show.
#[derive(Clone, Default)]
struct Structure {
    ids: Vec<Slot>,
    paths: Vec<PathHash>,
    ephemerals: HashSet<Slot>,
    owners: BTreeSet<SessionId>,
    has_ephemeral_parent: bool,
}

impl Visitor for Structure {
    fn visit(&mut self, node: &VisitedNode<'_>) {
        self.ids.push(node.id);
        self.paths.push(node.path);
        self.has_ephemeral_parent |= self.ephemerals.contains(&node.parent);
        if let Some(Kind::Ephemeral(session)) = Kind::from_owner(node.owner) {
            self.ephemerals.insert(node.id);
            self.owners.insert(session);
        }
    }
}

/// Returns the head of a snapshot that would load; `None` if its znodes seem to form no tree. Only loading decides
/// that, because different paths can have the same hash. Calls `read` up to three times.
///
/// # Errors
/// As for [`Verifier::run`].
pub fn check_structure<E>(
    mut read: impl FnMut(Feed<'_>) -> Result<(), E>,
) -> Result<Result<Option<StateHead>, LoadError>, E> {
    let (found, head) = match Verifier::visit(Structure::default(), |verifier| read(&mut |chunk| verifier.feed(chunk)))?
    {
        Ok(visited) => visited,
        Err(error) => return Ok(Err(error)),
    };
    let is_tree = !found.has_ephemeral_parent && are_distinct(found.ids) && are_distinct(found.paths);
    let mut loader = Loader::selecting([ROOT].into());
    read(&mut |chunk| loader.feed(chunk))?;
    Ok(loader
        .finish()
        .map(|tree| (is_tree && found.owners.iter().all(|owner| tree.session(*owner).is_some())).then_some(head)))
}

fn are_distinct<T: Ord>(mut values: Vec<T>) -> bool {
    values.sort_unstable();
    values.is_sorted_by(|one, next| one < next)
}
