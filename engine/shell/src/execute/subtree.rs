//! Commands that apply to every znode of a subtree.

use super::{Sink, require_stat};
use crate::failure::{self, Failure};
use crate::output::Output;
use ringkeeper_client::{Acl, Client, Error, code, path};

/// Receives the path of each node of a subtree.
type Visitor<'t> = &'t mut dyn FnMut(&str) -> Result<(), Failure>;

/// Deletes a subtree in transactions of at most `batch` znodes, so a failure can leave it partly deleted.
pub(super) fn delete_all(client: &Client, path: &str, batch: usize, emit: Sink<'_>) -> Result<(), Failure> {
    path::validate(path).map_err(Error::from)?;
    let deletion = client.delete_subtree(path, batch)?;
    let Some(error) = deletion.refused else {
        return emit(Output::Deleted { path: path.to_owned(), nodes: deletion.found });
    };
    let cause = Failure::from(error);
    let hint = format!(
        "{}: a znode was created concurrently or is protected; `ls -R {path}` shows what is left",
        cause.message
    );
    Err(Failure { message: "Failed to delete some node(s) in the subtree!".to_owned(), hint: Some(hint), ..cause })
}

/// Visits a node and everything below it, in the order of zkCli.sh: the children of a node, then everything below each
/// of them. `watch` sets a data watch on the root, and a child watch on every node.
pub(super) fn walk(client: &Client, root: &str, watch: bool, visit: Visitor<'_>) -> Result<(), Failure> {
    if watch {
        client.get_data(root, true)?;
    } else {
        require_stat(client, root, false)?;
    }
    visit(root)?;
    let mut stack = vec![root.to_owned()];
    while let Some(path) = stack.pop() {
        let names = match client.children(&path, watch) {
            // The node was deleted after it was listed.
            Err(Error::Refused { code: code::NO_NODE, .. }) => continue,
            other => other.map_err(|error| failure::for_listing(&path, error))?.0,
        };
        let children: Vec<String> = names.iter().map(|name| path::child(&path, name)).collect();
        children.iter().try_for_each(|child| visit(child))?;
        stack.extend(children.into_iter().rev());
    }
    Ok(())
}

/// Sets the ACL of each znode of a subtree, parents first. Continues after a rejected change, and reports the first one
/// at the end. Stops at a znode that cannot be listed, as when the new ACL denies this session READ.
pub(super) fn set_acls(client: &Client, root: &str, acl: &[Acl], version: i32) -> Result<(), Failure> {
    let (mut first_error, mut rejected) = (None, 0);
    walk(client, root, false, &mut |path| {
        match client.set_acl(path, acl, version) {
            Ok(_) | Err(Error::Refused { code: code::NO_NODE, .. }) => {}
            Err(error @ Error::Refused { .. }) => {
                rejected += 1;
                first_error.get_or_insert(error);
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    })?;
    let Some(error) = first_error else { return Ok(()) };
    let mut failure = Failure::from(error);
    failure.message += &format!(" (ACL unchanged on {rejected} znodes)");
    Err(failure)
}
