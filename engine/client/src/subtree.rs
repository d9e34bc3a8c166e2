//! Lists and deletes whole subtrees, with pipelined requests.

use crate::client::Client;
use crate::error::{Error, code};
use crate::path;
use crate::pending::PendingReply;
use ringkeeper_protocol::jute::{List, MultiOp, MultiResult, Request, Response};
use std::collections::VecDeque;

/// Number of requests in flight at once: few enough for every server's limit, enough to hide the round trip.
pub(crate) const MAX_IN_FLIGHT: usize = 64;

/// Bytes of one multi. Servers close the connection on requests above their `jute.maxbuffer`, which is 1 MiB by
/// default.
const MAX_MULTI_BYTES: usize = 128 << 10;
/// Encoded size of a delete in a multi, without its path: type, done flag, error, path length and version.
const DELETE_OVERHEAD_BYTES: usize = 4 + 1 + 4 + 4 + 4;
const MAX_MULTIS_IN_FLIGHT: usize = 8;

/// Result of deleting a subtree.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Deletion {
    /// Nodes that were found.
    pub found: usize,
    /// The first rejection, if any: then some nodes may be left. It has the root's path, not that of the rejected node.
    pub refused: Option<Error>,
}

impl Client {
    /// Returns a node and everything below it, level by level, parents before their children.
    ///
    /// # Errors
    /// [`Error`]; a descendant that is deleted during the walk causes none, and may still be in the result.
    pub fn subtree(&self, root: &str) -> Result<Vec<String>, Error> {
        let mut found = vec![root.to_owned()];
        let (mut in_flight, mut next) = (VecDeque::<(usize, PendingReply)>::new(), 0);
        while next < found.len() || !in_flight.is_empty() {
            while next < found.len() && in_flight.len() < MAX_IN_FLIGHT {
                let path = &found[next];
                path::validate(path)?;
                let request = Request::GetChildren { path: self.to_server(path).into(), watch: false };
                in_flight.push_back((next, self.send(&request, Some(path), None)?));
                next += 1;
            }
            let Some((parent_index, pending_reply)) = in_flight.pop_front() else { continue };
            let reply = match pending_reply.wait() {
                // A descendant was deleted during the walk. Only a missing root, at index 0, is an error.
                Err(Error::Refused { code: code::NO_NODE, .. }) if parent_index > 0 => continue,
                other => other?,
            };
            let Response::Strings(names) = reply.response()? else { return Err(Error::Mismatch) };
            let children: Vec<String> = names.iter().map(|name| path::child(&found[parent_index], &name)).collect();
            found.extend(children);
        }
        Ok(found)
    }

    /// Deletes a node and everything below it, in multis of at most `batch` nodes, fewer if their paths are long. After
    /// a rejection no further multi is sent, but those in flight may still succeed. If the listing fails with
    /// `SystemError`, it tries `delete_recursive` instead, which ignores `batch`.
    ///
    /// # Errors
    /// [`Error`] if the subtree cannot be listed, a request is rejected as a whole, or the connection is lost. Some
    /// nodes may have been deleted by then.
    pub fn delete_subtree(&self, root: &str, batch: usize) -> Result<Deletion, Error> {
        let mut remaining = match self.subtree(root) {
            // The server has too little memory for a listing, but may be able to delete the subtree itself.
            Err(list_error @ Error::Refused { code: code::SYSTEM_ERROR, .. }) => {
                let found = 1 + usize::try_from(self.all_children_number(root)?).unwrap_or(0);
                return match self.delete_recursive(root, u32::MAX) {
                    Err(Error::Refused { code: code::UNIMPLEMENTED, .. }) => Err(list_error),
                    deleted => deleted.map(|()| Deletion { found, refused: None }),
                };
            }
            listed => listed?,
        };
        let found = remaining.len();
        let chroot_len = self.to_server("/").len();
        let mut in_flight = VecDeque::<PendingReply>::new();
        let mut first_error = None;
        while !in_flight.is_empty() || (!remaining.is_empty() && first_error.is_none()) {
            while !remaining.is_empty() && first_error.is_none() && in_flight.len() < MAX_MULTIS_IN_FLIGHT {
                // Parents come before their children, so the list is deleted from its end.
                let paths = remaining.split_off(remaining.len() - batch_len(&remaining, chroot_len, batch));
                let operations: Vec<MultiOp<'_>> = paths
                    .iter()
                    .rev()
                    .map(|path| MultiOp::Delete { path: self.to_server(path).into(), version: -1 })
                    .collect();
                in_flight.push_back(self.send(&Request::Multi(List::new(&operations)), Some(root), None)?);
            }
            let Some(pending_reply) = in_flight.pop_front() else { continue };
            let reply = pending_reply.wait()?;
            let Response::Multi(results) = reply.response()? else { return Err(Error::Mismatch) };
            // Operations before the rejected one have the code `OK`, and those after it `RUNTIME_INCONSISTENCY`.
            let codes = results.iter().filter_map(|result| match result {
                MultiResult::Error(code) if code != code::OK && code != code::RUNTIME_INCONSISTENCY => Some(code),
                _ => None,
            });
            first_error = first_error.or(codes.map(|code| Error::refused(code, Some(root))).next());
        }
        Ok(Deletion { found, refused: first_error })
    }
}

/// Returns how many of the last paths fit into one multi, at least one. Each path is at most `chroot_len` bytes
/// longer on the server.
fn batch_len(paths: &[String], chroot_len: usize, max_nodes: usize) -> usize {
    let mut bytes = 0;
    let fits = |path: &&String| {
        bytes += path.len() + chroot_len + DELETE_OVERHEAD_BYTES;
        bytes <= MAX_MULTI_BYTES
    };
    paths.iter().rev().take(max_nodes).take_while(fits).count().clamp(1, paths.len().max(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_multi_is_bounded_in_nodes_and_in_bytes() {
        let paths = |len: usize, count: usize| vec!["n".repeat(len); count];
        assert_eq!(batch_len(&paths(10, 5000), 1, 1000), 1000);
        assert_eq!(batch_len(&paths(10, 3), 1, 1000), 3);
        assert_eq!(batch_len(&paths(10, 3), 1, 0), 1);
        let long = batch_len(&paths(1200, 5000), 1, 1000);
        assert!(long * (1200 + 1 + DELETE_OVERHEAD_BYTES) <= MAX_MULTI_BYTES && long > 100, "{long}");
        assert_eq!(batch_len(&paths(MAX_MULTI_BYTES, 2), 1, 1000), 1, "an oversized path gets its own multi");
    }
}
