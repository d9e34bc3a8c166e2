//! Estimates whether a write makes the tree larger than memory pressure permits.

use crate::acl::{Acl, Checker, Id, allows, perms};
use crate::allowances::{Allowances, acl_bytes, acl_entry_bytes, frees_memory};
use crate::jute::{MultiOp, RESTORE_ZNODES, Request, SetData};
use crate::subtree::{Batch, Znode};
use crate::tree::Tree;

/// Returns true if a write would add data without an allowance, as far as this server's copy shows. A client that may
/// not write a znode is rejected for that reason, and learns nothing about the length of data that it may not read.
pub fn exceeds_allowance(
    (op, body): (i32, &[u8]),
    auth: &[Id],
    skip_acl: bool,
    tree: &Tree,
    allowances: &mut Allowances,
) -> bool {
    let is_full =
        |allowances: &mut Allowances, path: Option<&str>| !allowances.admits(tree, path.unwrap_or_default(), 0);
    if op == RESTORE_ZNODES {
        let grows = |znode: &Znode| {
            tree.get(&znode.path).is_none_or(|node| node.data().map_or(0, <[u8]>::len) < znode.data_len())
        };
        return Batch::decode(body).is_ok_and(|batch| {
            batch.znodes.iter().any(|znode| grows(znode) && is_full(allowances, Some(&znode.path)))
        });
    }
    let mut checker = Checker::new(auth);
    let mut rejects_set = |allowances: &mut Allowances, set: &SetData<'_>| {
        let len = set.data.map_or(0, <[u8]>::len);
        let Some(node) = tree.get(&set.path) else { return len > 0 && is_full(allowances, Some(&set.path)) };
        let mut may = |perm| skip_acl || checker.allows(node.acl(), perm);
        let before = if may(perms::READ) { node.data().map_or(0, <[u8]>::len) } else { 0 };
        may(perms::WRITE)
            && match len > before {
                true => is_full(allowances, Some(&set.path)),
                false => node.grows_by_set(len) && !allowances.admits_first_change(tree, &set.path),
            }
    };
    match Request::decode(op, body) {
        Ok(Request::SetAcl { path, acl: Some(acl), .. }) => {
            let node = tree.get(&path);
            let before = node.and_then(|node| node.acl().clone());
            let may = skip_acl || allows(&before, perms::ADMIN, auth);
            let bytes = |entry: &Acl| acl_entry_bytes(&entry.scheme, &entry.id);
            // Allowances do not count ACLs.
            let is_longer = acl_bytes(&acl, auth) > before.map_or(0, |entries| entries.iter().map(bytes).sum());
            let grows = node.is_some_and(|node| node.grows_by_set_acl());
            may && (is_longer || grows && !allowances.admits_first_change(tree, &path))
        }
        Ok(Request::Create(create)) => {
            let exists = create.path.as_deref().is_some_and(|path| tree.get(path).is_some());
            // Applications create their root at each start, and expect "node exists".
            (!exists || matches!(create.flags, 2 | 3 | 6)) && is_full(allowances, create.path.as_deref())
        }
        Ok(Request::SetData(set)) => rejects_set(allowances, &set),
        Ok(Request::Multi(ops)) if frees_memory(&ops, tree, auth, skip_acl) => false,
        Ok(Request::Multi(ops)) => ops.iter().any(|op| match op {
            MultiOp::Create(create) => is_full(allowances, create.path.as_deref()),
            MultiOp::SetData(set) => rejects_set(allowances, &set),
            _ => false,
        }),
        _ => false,
    }
}
