//! Operations that ZooKeeper lacks, and that Ringkeeper and ClickHouse Keeper serve in a single request. Each call
//! first reads the server's feature flags, which costs another round trip.

use crate::client::Client;
use crate::error::{Error, code};
use crate::pending::PendingReply;
use crate::subtree::MAX_IN_FLIGHT;
use crate::{operations, path};
use ringkeeper_protocol::ids::Stat;
use ringkeeper_protocol::jute::clickhouse::{FEATURE_FLAGS, Feature, Features, ListChildren, ListFields};
use ringkeeper_protocol::jute::{Request, Response};
use std::borrow::Cow;
use std::collections::VecDeque;

/// Child of a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Child {
    /// Its name, without the path of its parent.
    pub name: String,
    /// Its stat.
    pub stat: Stat,
    /// Its data; `None` is null.
    pub data: Option<Vec<u8>>,
}

impl Client {
    /// Queries the connected server for its extensions; ZooKeeper has none. Errors name `path`, the caller's znode.
    pub(crate) fn fetch_features(&self, path: &str) -> Result<Features, Error> {
        // Without the watch flag the server would take this client for ClickHouse, and send it Keeper's error codes.
        match self.call(&Request::GetData { path: FEATURE_FLAGS.into(), watch: true }, Some(path), None) {
            Ok(reply) => Ok(Features::read(&operations::decode_data(&reply)?.0.unwrap_or_default())),
            // A server without extensions lacks the znode, or has an application's znode of that name.
            Err(Error::Refused { code: code::NO_NODE | code::NO_AUTH, .. }) => Ok(Features::default()),
            Err(error) => Err(error),
        }
    }

    /// Fails unless `path` is valid and the server has the feature. A server would close the connection on a request
    /// that it does not know.
    fn require_feature(&self, feature: Feature, path: &str) -> Result<(), Error> {
        path::validate(path)?;
        if self.fetch_features(path)?.has(feature) {
            Ok(())
        } else {
            Err(Error::refused(code::UNIMPLEMENTED, Some(path)))
        }
    }

    /// Returns the children of a node with their stats and data, sorted by name. The result is atomic if the server has
    /// the extension. With ZooKeeper, each child is read separately.
    ///
    /// # Errors
    /// `NoAuth` if the client may not read one of them, or another [`Error`].
    pub fn children_with_data(&self, path: &str) -> Result<Vec<Child>, Error> {
        path::validate(path)?;
        let mut children = match self.fetch_features(path)?.has(Feature::ListWithStatsAndData) {
            true => self.list_atomically(path)?,
            false => self.list_one_by_one(path)?,
        };
        children.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        Ok(children)
    }

    fn list_atomically(&self, path: &str) -> Result<Vec<Child>, Error> {
        let with = Some(ListFields { stats: true, data: true });
        // The filter 0 selects both persistent and ephemeral children.
        let list = ListChildren { path: self.to_server(path).into(), watch: false, filter: 0, with };
        let reply = self.call(&Request::ListChildren(list), Some(path), None)?;
        let Response::Listing(listing) = reply.response()? else { return Err(Error::Mismatch) };
        if listing.stats.len() != listing.names.len() || listing.data.len() != listing.names.len() {
            return Err(Error::Mismatch);
        }
        let details = listing.stats.iter().zip(listing.data.iter());
        let child = |(name, (stat, data)): (Cow<'_, str>, (Stat, Option<&[u8]>))| Child {
            name: name.into_owned(),
            stat,
            data: data.map(<[u8]>::to_vec),
        };
        Ok(listing.names.iter().zip(details).map(child).collect())
    }

    fn list_one_by_one(&self, path: &str) -> Result<Vec<Child>, Error> {
        let mut names = VecDeque::from(self.children(path, false)?.0);
        let (mut in_flight, mut children) = (VecDeque::<(String, PendingReply)>::new(), Vec::new());
        while !names.is_empty() || !in_flight.is_empty() {
            while in_flight.len() < MAX_IN_FLIGHT
                && let Some(name) = names.pop_front()
            {
                let child = path::child(path, &name);
                let request = Request::GetData { path: self.to_server(&child).into(), watch: false };
                in_flight.push_back((name, self.send(&request, Some(&child), None)?));
            }
            let Some((name, pending_reply)) = in_flight.pop_front() else { continue };
            match pending_reply.wait() {
                // It was deleted meanwhile.
                Err(Error::Refused { code: code::NO_NODE, .. }) => {}
                reply => {
                    let (data, stat) = operations::decode_data(&reply?)?;
                    children.push(Child { name, stat, data });
                }
            }
        }
        Ok(children)
    }

    /// Returns the paths of at most `limit` nodes below a node, level by level, as they are at one moment. Nodes that
    /// the client may not read are left out, with all below them.
    ///
    /// # Errors
    /// `Unimplemented` if the server does not know the request (use [`Client::subtree`] then), or another [`Error`].
    pub fn list_recursive(&self, path: &str, limit: u32) -> Result<Vec<String>, Error> {
        self.require_feature(Feature::ListRecursive, path)?;
        let request = Request::ListRecursive { path: self.to_server(path).into(), limit };
        match self.call(&request, Some(path), None)?.response()? {
            Response::Strings(paths) => Ok(paths.iter().map(|path| self.to_client(&path)).collect()),
            _ => Err(Error::Mismatch),
        }
    }

    /// Deletes a node and all its descendants, in one transaction unless there are thousands. Succeeds if the node does
    /// not exist.
    ///
    /// # Errors
    /// `NotEmpty` if there are more than `limit` nodes; then none is deleted. `Unimplemented` if the server does not
    /// know the request (use [`Client::delete_subtree`] then), or another [`Error`].
    pub fn delete_recursive(&self, path: &str, limit: u32) -> Result<(), Error> {
        self.require_feature(Feature::RemoveRecursive, path)?;
        let request = Request::RemoveRecursive { path: self.to_server(path).into(), limit };
        self.call(&request, Some(path), None).map(drop)
    }
}
