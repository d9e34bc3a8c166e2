//! ZooKeeper's basic operations, each of which takes a single request.

use crate::acl::{Acl, acl_items};
use crate::client::Client;
use crate::create_mode::{CreateEncoding, CreateMode};
use crate::error::{Error, code};
use crate::event::Event;
use crate::path;
use crate::pending::{Registration, Reply};
use crate::watches::{Removal, Watch};
use ringkeeper_protocol::ids::Stat;
use ringkeeper_protocol::jute::{AclList, Create, Request, Response, SetData};
use std::borrow::Cow;

impl Client {
    /// Converts a path of this client to the server's path.
    pub(crate) fn to_server(&self, path: &str) -> String {
        path::to_server(self.session.options.servers.chroot(), path)
    }

    pub(crate) fn to_client(&self, path: &str) -> String {
        path::to_client(self.session.options.servers.chroot(), path).to_owned()
    }

    /// Creates a node and returns its path.
    pub fn create(&self, path: &str, data: Option<&[u8]>, acl: &[Acl], mode: CreateMode) -> Result<String, Error> {
        if mode.is_sequential() {
            path::validate_sequential(path)?
        } else {
            path::validate(path)?
        }
        let CreateEncoding { op, flags, ttl } = mode.encoding();
        let items = acl_items(acl);
        let acl = Some(AclList::new(&items));
        let server_path = Some(Cow::Owned(self.to_server(path)));
        let request = Request::Create(Create { op, path: server_path, data, acl, flags, ttl });
        match self.call(&request, Some(path), None)?.response()? {
            Response::Created { path, .. } | Response::Path(Some(path)) => Ok(self.to_client(&path)),
            _ => Err(Error::Mismatch),
        }
    }

    /// Deletes a node if it has this version; -1 for any.
    pub fn delete(&self, path: &str, version: i32) -> Result<(), Error> {
        path::validate(path)?;
        self.call(&Request::Delete { path: self.to_server(path).into(), version }, Some(path), None).map(drop)
    }

    /// Returns the stat of a node, or `None` if it does not exist. `watch` leaves a watch in either case.
    pub fn exists(&self, path: &str, watch: bool) -> Result<Option<Stat>, Error> {
        path::validate(path)?;
        let (server_path, registration) = self.prepare_watch(path, Watch::Data, watch);
        let registration = registration.map(|registration| Registration { watches_missing_node: true, ..registration });
        match self.call(&Request::Exists { path: server_path.into(), watch }, Some(path), registration) {
            Ok(reply) => decode_stat(&reply).map(Some),
            Err(Error::Refused { code: code::NO_NODE, .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns data and stat of a node.
    pub fn get_data(&self, path: &str, watch: bool) -> Result<(Option<Vec<u8>>, Stat), Error> {
        path::validate(path)?;
        let (server_path, registration) = self.prepare_watch(path, Watch::Data, watch);
        decode_data(&self.call(&Request::GetData { path: server_path.into(), watch }, Some(path), registration)?)
    }

    /// Replaces the data of a node if it has this version; -1 for any.
    pub fn set_data(&self, path: &str, data: &[u8], version: i32) -> Result<Stat, Error> {
        path::validate(path)?;
        let set = SetData { path: self.to_server(path).into(), data: Some(data), version };
        decode_stat(&self.call(&Request::SetData(set), Some(path), None)?)
    }

    /// Returns the names of a node's children, sorted, and its stat.
    pub fn children(&self, path: &str, watch: bool) -> Result<(Vec<String>, Stat), Error> {
        path::validate(path)?;
        let (server_path, registration) = self.prepare_watch(path, Watch::Children, watch);
        let reply = self.call(&Request::GetChildren2 { path: server_path.into(), watch }, Some(path), registration)?;
        let Response::Children2 { children, stat } = reply.response()? else { return Err(Error::Mismatch) };
        let mut names: Vec<String> = children.iter().map(Cow::into_owned).collect();
        names.sort_unstable();
        Ok((names, stat))
    }

    /// Returns ACL and stat of a node.
    pub fn acl(&self, path: &str) -> Result<(Vec<Acl>, Stat), Error> {
        path::validate(path)?;
        let reply = self.call(&Request::GetAcl { path: self.to_server(path).into() }, Some(path), None)?;
        let Response::Acl { acl, stat } = reply.response()? else { return Err(Error::Mismatch) };
        let or_empty = |text: Option<Cow<'_, str>>| text.unwrap_or_default().into_owned();
        let acl =
            acl.iter().map(|item| Acl { perms: item.perms, scheme: or_empty(item.scheme), id: or_empty(item.id) });
        Ok((acl.collect(), stat))
    }

    /// Replaces the ACL of a node if the ACL has this version; -1 for any.
    pub fn set_acl(&self, path: &str, acl: &[Acl], version: i32) -> Result<Stat, Error> {
        path::validate(path)?;
        let items = acl_items(acl);
        let request = Request::SetAcl { path: self.to_server(path).into(), acl: Some(AclList::new(&items)), version };
        decode_stat(&self.call(&request, Some(path), None)?)
    }

    /// Waits until the server has everything that any server had acknowledged before.
    pub fn sync(&self, path: &str) -> Result<(), Error> {
        path::validate(path)?;
        self.call(&Request::Sync { path: Some(self.to_server(path).into()) }, Some(path), None).map(drop)
    }

    /// Returns the number of all nodes below a node.
    pub fn all_children_number(&self, path: &str) -> Result<i32, Error> {
        path::validate(path)?;
        let request = Request::GetAllChildrenNumber { path: self.to_server(path).into() };
        match self.call(&request, Some(path), None)?.response()? {
            Response::Count(count) => Ok(count),
            _ => Err(Error::Mismatch),
        }
    }

    /// Returns the session's ephemeral nodes whose paths begin with `prefix`.
    pub fn ephemerals(&self, prefix: &str) -> Result<Vec<String>, Error> {
        path::validate(prefix)?;
        let request = Request::GetEphemerals { prefix: Some(self.to_server(prefix).into()) };
        match self.call(&request, Some(prefix), None)?.response()? {
            Response::Strings(paths) => Ok(paths.iter().map(|path| self.to_client(&path)).collect()),
            _ => Err(Error::Mismatch),
        }
    }

    /// Returns the identities of the connection: scheme and user of each.
    pub fn who_am_i(&self) -> Result<Vec<(String, String)>, Error> {
        match self.call(&Request::WhoAmI, None, None)?.response()? {
            Response::WhoAmI(infos) => {
                Ok(infos.iter().map(|info| (info.scheme.into_owned(), info.user.into_owned())).collect())
            }
            _ => Err(Error::Mismatch),
        }
    }

    /// Leaves a persistent watch on a node, and if `recursive` also on everything below it.
    pub fn add_watch(&self, path: &str, recursive: bool) -> Result<(), Error> {
        path::validate(path)?;
        let kind = if recursive { Watch::PersistentRecursive } else { Watch::Persistent };
        let (server_path, registration) = self.prepare_watch(path, kind, true);
        let request = Request::AddWatch { path: server_path.into(), mode: i32::from(recursive) };
        self.call(&request, Some(path), registration).map(drop)
    }

    /// Removes watches; with `local` also if no server confirms it. The listener receives an event for each kind that
    /// was removed, in the calling thread. A watch that was removed only locally can still fire until the next
    /// reconnect.
    ///
    /// # Errors
    /// `NoWatcher` if there is no watch to remove, or another [`Error`].
    pub fn remove_watches(&self, path: &str, removal: Removal, local: bool) -> Result<(), Error> {
        path::validate(path)?;
        let server_path = self.to_server(path);
        if !self.session.lock().watches.has(removal, &server_path) {
            return Err(Error::refused(code::NO_WATCHER, Some(path)));
        }
        let request = Request::RemoveWatches { path: server_path.as_str().into(), kind: removal as i32 };
        match self.call(&request, Some(path), None) {
            Err(error) if !local => return Err(error),
            // With `local`, the watches are removed here even if the request failed.
            _ => {}
        }
        let (kinds, state) = {
            let mut shared = self.session.lock();
            (shared.watches.remove(removal, &server_path), shared.state)
        };
        for kind in kinds {
            self.session.notify(Event { kind, state, path: Some(path.to_owned()), zxid: -1 });
        }
        Ok(())
    }

    /// Returns the server's path, and the watch to register if the request succeeds.
    fn prepare_watch(&self, path: &str, kind: Watch, is_requested: bool) -> (String, Option<Registration>) {
        let path = self.to_server(path);
        let registration =
            is_requested.then(|| Registration { path: path.clone(), watch: kind, watches_missing_node: false });
        (path, registration)
    }
}

fn decode_stat(reply: &Reply) -> Result<Stat, Error> {
    match reply.response()? {
        Response::Stat(stat) => Ok(stat),
        _ => Err(Error::Mismatch),
    }
}

pub(crate) fn decode_data(reply: &Reply) -> Result<(Option<Vec<u8>>, Stat), Error> {
    match reply.response()? {
        Response::Data { data, stat } => Ok((data.map(<[u8]>::to_vec), stat)),
        _ => Err(Error::Mismatch),
    }
}
