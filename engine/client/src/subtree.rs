//! Lists and deletes whole subtrees, with pipelined requests.

use crate::client::Client;
use crate::error::{Error, code};
use crate::path;
use crate::pending::PendingReply;
use ringkeeper_protocol::jute::clickhouse::Feature;
use ringkeeper_protocol::jute::{List, MultiOp, MultiResult, Request, Response};
use std::borrow::Cow;
use std::collections::VecDeque;

/// Number of requests in flight at once: few enough for every server's limit, enough to hide the round trip.
pub(crate) const MAX_IN_FLIGHT: usize = 64;

/// Bytes of one multi. Servers close the connection on requests above their `jute.maxbuffer`, which is 1 MiB by
/// default.
const MAX_MULTI_BYTES: usize = 128 << 10;
/// Encoded size of a delete in a multi, without its path: type, done flag, error, path length and version.
const DELETE_OVERHEAD_BYTES: usize = 4 + 1 + 4 + 4 + 4;
const MAX_MULTIS_IN_FLIGHT: usize = 8;
/// Number of paths that a deletion lists at once, unless its multis are to be larger.
const PAGE_NODES: usize = 1000;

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
    /// a rejection no further multi is sent, but those in flight may still succeed.
    ///
    /// It lists and deletes in pages, so its memory does not grow with the subtree. Only a server without
    /// `list_recursive`, such as ZooKeeper, has to send all children of a node at once.
    ///
    /// # Errors
    /// [`Error`] if the subtree cannot be listed, a request is rejected as a whole, or the connection is lost. Some
    /// nodes may have been deleted by then.
    pub fn delete_subtree(&self, root: &str, batch: usize) -> Result<Deletion, Error> {
        path::validate(root)?;
        let mut deleter = Deleter {
            client: self,
            root,
            batch,
            page: batch.clamp(PAGE_NODES, MAX_MULTI_BYTES / DELETE_OVERHEAD_BYTES),
            has_pages: self.fetch_features(root)?.has(Feature::ListRecursive),
            tasks: Vec::new(),
            queued: Vec::new(),
            deleted: 0,
            refused: None,
        };
        while let Err(error) = deleter.run() {
            // The server may have enough memory for a shorter listing.
            if error.code() != Some(code::SYSTEM_ERROR) || !deleter.has_pages || deleter.page == 1 {
                return Err(error);
            }
            deleter.page = deleter.page.div_ceil(4);
        }
        match deleter {
            Deleter { deleted: 0, refused: None, .. } => Err(Error::refused(code::NO_NODE, Some(root))),
            Deleter { deleted, refused: None, .. } => Ok(Deletion { found: deleted, refused: None }),
            Deleter { deleted, refused, .. } => {
                // The walk has stopped early, so the server counts the rest.
                let left = self.all_children_number(root).map_or(0, |below| usize::try_from(below).unwrap_or(0));
                Ok(Deletion { found: deleted + 1 + left, refused })
            }
        }
    }

    /// Sends a read for each path, pipelined, and passes on the responses. Skips nodes that do not exist.
    fn read_each(
        &self,
        paths: &[String],
        request: impl Fn(Cow<'_, str>) -> Request<'_>,
        mut take: impl FnMut(&str, Response<'_>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        for paths in paths.chunks(MAX_IN_FLIGHT) {
            let send = |path: &String| {
                path::validate(path)?;
                self.send(&request(self.to_server(path).into()), Some(path), None)
            };
            for (path, pending_reply) in paths.iter().zip(paths.iter().map(send).collect::<Result<Vec<_>, _>>()?) {
                match pending_reply.wait() {
                    Err(Error::Refused { code: code::NO_NODE, .. }) => {}
                    reply => take(path, reply?.response()?)?,
                }
            }
        }
        Ok(())
    }
}

/// A depth-first deletion that holds about one page of paths for each level of the subtree.
struct Deleter<'a> {
    client: &'a Client,
    root: &'a str,
    batch: usize,
    /// Number of paths that are listed at once.
    page: usize,
    /// True if the server can list a part of a node's children.
    has_pages: bool,
    /// The last task runs first.
    tasks: Vec<Task>,
    /// Nodes that are ready to be deleted, children before their parents.
    queued: Vec<String>,
    deleted: usize,
    refused: Option<Error>,
}

enum Task {
    /// Counts the children of these nodes, and plans their deletion.
    Inspect(Vec<String>),
    /// Lists all children of these nodes.
    List(Vec<String>),
    /// Lists the next page of a node's children. `left` ends the deletion if others keep creating children.
    Page { parent: String, left: usize },
    /// Queues these nodes, whose descendants are deleted or queued.
    Delete(Vec<String>),
}

impl Deleter<'_> {
    /// Deletes what is left of the subtree, up to the first rejection.
    fn run(&mut self) -> Result<(), Error> {
        self.queued.clear();
        self.tasks = vec![Task::Inspect(vec![self.root.to_owned()])];
        while self.refused.is_none()
            && let Some(task) = self.tasks.pop()
        {
            match task {
                Task::Inspect(paths) => self.inspect(&paths)?,
                Task::List(parents) => self.list(&parents)?,
                Task::Page { parent, left } => self.list_page(parent, left)?,
                Task::Delete(paths) => self.queued.extend(paths.into_iter().rev()),
            }
            if self.queued.len() >= self.page {
                self.flush()?;
            }
        }
        self.flush()
    }

    fn inspect(&mut self, paths: &[String]) -> Result<(), Error> {
        let mut counted = Vec::new();
        self.client.read_each(
            paths,
            |path| Request::Exists { path, watch: false },
            |path, response| {
                let Response::Stat(stat) = response else { return Err(Error::Mismatch) };
                counted.push((path.to_owned(), usize::try_from(stat.num_children).unwrap_or(0)));
                Ok(())
            },
        )?;
        self.tasks.push(Task::Delete(counted.iter().map(|(path, _)| path.clone()).collect()));
        let (mut parents, mut children) = (Vec::new(), 0);
        for (path, count) in counted {
            if self.has_pages && count > self.page {
                self.tasks.push(Task::Page { parent: path, left: count });
            } else if count > 0 || !self.has_pages {
                // Leaves are listed for the permission check, which the `exists` of older ZooKeeper releases lacks.
                if children + count > self.page {
                    self.tasks.push(Task::List(std::mem::take(&mut parents)));
                    children = 0;
                }
                parents.push(path);
                children += count;
            }
        }
        self.tasks.push(Task::List(parents));
        Ok(())
    }

    fn list(&mut self, parents: &[String]) -> Result<(), Error> {
        self.client.read_each(
            parents,
            |path| Request::GetChildren { path, watch: false },
            |parent, response| {
                let Response::Strings(names) = response else { return Err(Error::Mismatch) };
                for child in names.iter().map(|name| path::child(parent, &name)) {
                    match self.tasks.last_mut() {
                        Some(Task::Inspect(paths)) if paths.len() < self.page => paths.push(child),
                        _ => self.tasks.push(Task::Inspect(vec![child])),
                    }
                }
                Ok(())
            },
        )
    }

    fn list_page(&mut self, parent: String, left: usize) -> Result<(), Error> {
        // A listing always begins with the first child, so the previous page must be gone.
        self.flush()?;
        let count = self.client.exists(&parent, false)?.map_or(0, |stat| stat.num_children);
        if usize::try_from(count).unwrap_or(0) <= self.page {
            self.tasks.push(Task::List(vec![parent]));
        } else if left > 0 && self.refused.is_none() {
            let mut children = self.client.list_recursive(&parent, self.page as u32)?;
            children.retain(|path| path.rfind('/') <= Some(parent.len()));
            // The server omits the children that the client may not read.
            if children.is_empty() {
                return Err(Error::refused(code::NO_AUTH, Some(&parent)));
            }
            self.tasks.push(Task::Page { parent, left: left.saturating_sub(children.len()) });
            self.tasks.push(Task::Inspect(children));
        }
        Ok(())
    }

    /// Deletes the queued nodes, and waits for the responses.
    fn flush(&mut self) -> Result<(), Error> {
        let (client, queued) = (self.client, std::mem::take(&mut self.queued));
        let (mut remaining, chroot_len) = (&queued[..], client.to_server("/").len());
        let mut in_flight = VecDeque::<(usize, PendingReply)>::new();
        loop {
            while !remaining.is_empty() && self.refused.is_none() && in_flight.len() < MAX_MULTIS_IN_FLIGHT {
                let paths;
                (paths, remaining) = remaining.split_at(batch_len(remaining, chroot_len, self.batch));
                let operations: Vec<MultiOp<'_>> = paths
                    .iter()
                    .map(|path| MultiOp::Delete { path: client.to_server(path).into(), version: -1 })
                    .collect();
                let pending_reply = client.send(&Request::Multi(List::new(&operations)), Some(self.root), None)?;
                in_flight.push_back((paths.len(), pending_reply));
            }
            let Some((count, pending_reply)) = in_flight.pop_front() else { return Ok(()) };
            let reply = pending_reply.wait()?;
            let Response::Multi(results) = reply.response()? else { return Err(Error::Mismatch) };
            // Operations before the rejected one have the code `OK`, and those after it `RUNTIME_INCONSISTENCY`.
            let rejected = results.iter().find_map(|result| match result {
                MultiResult::Error(code) if code != code::OK && code != code::RUNTIME_INCONSISTENCY => Some(code),
                _ => None,
            });
            match rejected {
                Some(code) => _ = self.refused.get_or_insert(Error::refused(code, Some(self.root))),
                None => self.deleted += count,
            }
        }
    }
}

/// Returns how many of the first paths fit into one multi, at least one. Each path is at most `chroot_len` bytes
/// longer on the server.
fn batch_len(paths: &[String], chroot_len: usize, max_nodes: usize) -> usize {
    let mut bytes = 0;
    let fits = |path: &&String| {
        bytes += path.len() + chroot_len + DELETE_OVERHEAD_BYTES;
        bytes <= MAX_MULTI_BYTES
    };
    paths.iter().take(max_nodes).take_while(fits).count().clamp(1, paths.len().max(1))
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
