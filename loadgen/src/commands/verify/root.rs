//! Setup and cleanup of a run's root znode: what to delete, and which error replies matter.

use super::history::{ANY_VERSION, Entry, Op, OpRequest};
use crate::measurement::error_codes::{NO_NODE, NODE_EXISTS, error_name};
use anyhow::{Error, Result, anyhow, bail};
use std::collections::BTreeSet;

/// Fails if the server rejected one of `creates`: a load without its znodes would check nothing. An unknown outcome is
/// tolerated, like any lost connection. `prefix_entries` record the creates of the root's ancestors.
pub fn check_created(creates: &[OpRequest], entries: &[Entry], prefix_entries: &[Entry]) -> Result<()> {
    for create in creates {
        let Some(op) = ops(entries).find(|op| op.request == *create) else {
            // A client records every request but a throttled one.
            bail!("cannot {}: the server throttled the request", describe(create));
        };
        if op.err == NO_NODE {
            // Even an ancestor that exists can be rejected with `NoAuth`, so the deepest rejected one is the cause.
            let ancestor = ops(prefix_entries).rfind(|op| op.is_error() && ![NO_NODE, NODE_EXISTS].contains(&op.err));
            return Err(failure(ancestor.unwrap_or(op)));
        }
        if op.is_error() {
            return Err(failure(op));
        }
    }
    Ok(())
}

/// Returns the deletes of the root and of all nodes whose data a client read or may have read, children before their
/// parents.
pub fn cleanup_requests(entries: &[Entry], root: &str) -> Vec<OpRequest> {
    let mut paths = BTreeSet::from([root.to_owned()]);
    for op in ops(entries).filter(|op| op.err == 0) {
        if let OpRequest::Get { path, .. } = &op.request {
            paths.insert(path.clone());
        }
    }
    paths.into_iter().rev().map(|path| OpRequest::Delete { path, version: ANY_VERSION }).collect()
}

/// Fails unless the recorded deletes show that `root` is gone. The error names the first delete that failed.
pub fn check_deleted(root: &str, entries: &[Entry]) -> Result<()> {
    let is_gone = |op: &Op| op.is_ok() || op.err == NO_NODE;
    let is_root = |op: &&Op| matches!(&op.request, OpRequest::Delete { path, .. } if path == root);
    match ops(entries).find(is_root) {
        Some(op) if is_gone(op) => Ok(()),
        Some(op) => Err(failure(ops(entries).find(|op| !is_gone(op)).unwrap_or(op))),
        None => bail!("cannot delete {root}: the server throttled the request"),
    }
}

fn ops(entries: &[Entry]) -> impl DoubleEndedIterator<Item = &Op> {
    entries.iter().filter_map(|entry| if let Entry::Op(op) = entry { Some(op) } else { None })
}

/// Returns the error for an operation that was rejected or got no response.
fn failure(op: &Op) -> Error {
    let reason = if op.is_error() { error_name(op.err) } else { "the connection was lost".into() };
    anyhow!("cannot {}: {reason}", describe(&op.request))
}

/// Names a request, without the data of a create.
fn describe(request: &OpRequest) -> String {
    match request {
        OpRequest::Create { path, .. } => format!("create {path}"),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::verify::history::OpResponse;
    use crate::measurement::error_codes::NOT_EMPTY;

    const NO_AUTH: i32 = -102;

    fn reply(request: OpRequest, err: i32) -> Entry {
        let response = OpResponse::Nothing;
        Entry::Op(Op { client: 0, session: 1, called: 0, returned: Some(1), zxid: 1, err, request, response })
    }

    #[test]
    fn a_rejected_ancestor_matters_only_if_the_root_cannot_be_created() {
        let create = |path: &str| OpRequest::create(path.into(), String::new());
        let prefix = [reply(create("/a"), NO_AUTH), reply(create("/a/b"), NO_AUTH)];
        let check = |err| check_created(&[create("/a/b/r")], &[reply(create("/a/b/r"), err)], &prefix);
        check(0).unwrap();
        assert_eq!(check(NO_NODE).unwrap_err().to_string(), "cannot create /a/b: NoAuth (-102)");
        assert_eq!(check(NO_AUTH).unwrap_err().to_string(), "cannot create /a/b/r: NoAuth (-102)");
    }

    #[test]
    fn cleanup_fails_only_if_the_root_remains() {
        let delete = |path: &str, err| reply(OpRequest::Delete { path: path.into(), version: ANY_VERSION }, err);
        check_deleted("/a/r", &[delete("/a/r/k", NO_NODE), delete("/a/r", 0), delete("/a", NOT_EMPTY)]).unwrap();
        let error = check_deleted("/a/r", &[delete("/a/r/k", NO_AUTH), delete("/a/r", NOT_EMPTY)]).unwrap_err();
        assert_eq!(error.to_string(), "cannot delete /a/r/k: NoAuth (-102)");
    }
}
