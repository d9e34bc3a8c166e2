//! The operations that take a single request, and the types of their arguments.

use crate::client::Client;
use crate::error::{Error, code};
use crate::event::Event;
use crate::path;
use crate::pending::{Registration, Reply};
use crate::watches::{Removal, Watch};
use ringkeeper_protocol::ids::{ServerId, Stat, Zxid};
use ringkeeper_protocol::jute::{AclItem, AclList, Create, OpCode, Reconfig, Request, Response, SetData};
use std::borrow::Cow;
use std::time::Duration;

/// One entry of an ACL.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Acl {
    /// Permission bits: read 1, write 2, create 4, delete 8, admin 16.
    pub perms: i32,
    /// Authentication scheme.
    pub scheme: String,
    /// Identity within the scheme.
    pub id: String,
}

impl Acl {
    /// The entry that allows everything to everyone.
    pub fn open() -> Acl {
        Acl { perms: 31, scheme: "world".to_owned(), id: "anyone".to_owned() }
    }
}

/// Kind of a node that is to be created.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CreateMode {
    /// Stays until it is deleted.
    Persistent,
    /// Stays until it is deleted; its name gets a sequence number.
    PersistentSequential,
    /// Deleted with the session.
    Ephemeral,
    /// Deleted with the session; its name gets a sequence number.
    EphemeralSequential,
    /// Deleted some time after its last child.
    Container,
    /// Deleted when it has no children and was not changed for this time.
    Ttl(Duration),
    /// As [`CreateMode::Ttl`]; its name gets a sequence number.
    SequentialTtl(Duration),
}

impl CreateMode {
    pub(crate) const fn is_sequential(self) -> bool {
        matches!(
            self,
            CreateMode::PersistentSequential | CreateMode::EphemeralSequential | CreateMode::SequentialTtl(_)
        )
    }

    /// Returns opcode, flags and time to live of the request.
    pub(crate) fn encoding(self) -> (OpCode, i32, Option<i64>) {
        let millis = |ttl: Duration| Some(i64::try_from(ttl.as_millis()).unwrap_or(i64::MAX));
        match self {
            CreateMode::Persistent => (OpCode::Create, 0, None),
            CreateMode::Ephemeral => (OpCode::Create, 1, None),
            CreateMode::PersistentSequential => (OpCode::Create, 2, None),
            CreateMode::EphemeralSequential => (OpCode::Create, 3, None),
            CreateMode::Container => (OpCode::CreateContainer, 4, None),
            CreateMode::Ttl(ttl) => (OpCode::CreateTtl, 5, millis(ttl)),
            CreateMode::SequentialTtl(ttl) => (OpCode::CreateTtl, 6, millis(ttl)),
        }
    }
}

/// Path of the ensemble's configuration, which does not depend on the client's root.
const CONFIG_NODE: &str = "/zookeeper/config";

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
        let (op, flags, ttl) = mode.encoding();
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

    /// Returns the ensemble's configuration: text and stat of `/zookeeper/config`.
    pub fn config(&self, watch: bool) -> Result<(Option<Vec<u8>>, Stat), Error> {
        let registration =
            watch.then(|| Registration { path: CONFIG_NODE.into(), watch: Watch::Data, watches_missing_node: false });
        decode_data(&self.call(
            &Request::GetData { path: CONFIG_NODE.into(), watch },
            Some(CONFIG_NODE),
            registration,
        )?)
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
        let text = |text: Option<Cow<'_, str>>| text.unwrap_or_default().into_owned();
        let acl = acl.iter().map(|item| Acl { perms: item.perms, scheme: text(item.scheme), id: text(item.id) });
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
        let watch = if recursive { Watch::PersistentRecursive } else { Watch::Persistent };
        let (server_path, registration) = self.prepare_watch(path, watch, true);
        let request = Request::AddWatch { path: server_path.into(), mode: i32::from(recursive) };
        self.call(&request, Some(path), registration).map(drop)
    }

    /// Removes watches; with `local` also if no server confirms it. The listener receives an event for each kind that
    /// was removed.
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

    /// Changes the membership of the ensemble, if its configuration has this `version`; -1 for any. Returns the new
    /// configuration.
    pub fn reconfigure(&self, change: &Change<'_>, version: i64) -> Result<(Option<Vec<u8>>, Stat), Error> {
        let text = |text: Option<&str>| text.map(|text| Cow::Owned(text.to_owned()));
        let (joining, leaving, new_members) = (text(change.joining), text(change.leaving), text(change.members));
        decode_data(&self.call(
            &Request::Reconfig(Reconfig { joining, leaving, new_members, config_id: version }),
            None,
            None,
        )?)
    }

    /// Transfers the leadership to the server with this ID, and returns once it leads. Fails with `BadVersion` if the
    /// leader has changed since the last response. Only Ringkeeper supports this.
    pub fn transfer_leadership(&self, server: u8) -> Result<(), Error> {
        let seen = Zxid(self.last_zxid().cast_unsigned());
        self.call(&Request::Reconfig(Reconfig::to_lead(ServerId(server), seen)), None, None).map(drop)
    }

    /// Finalizes an upgrade: the servers may write formats that the previous release cannot read. Only Ringkeeper's
    /// servers know the request. It is rejected with `NoNode` while a member is unreachable or runs an older release.
    pub fn finalize_upgrade(&self) -> Result<(), Error> {
        self.call(&Request::Reconfig(Reconfig::to_finalize()), None, None).map(drop)
    }

    /// Makes the connected server close up to `clients` idle connections, so that their clients move to other servers.
    /// Only Ringkeeper supports this.
    pub fn shed_clients(&self, clients: u16) -> Result<(), Error> {
        self.call(&Request::Reconfig(Reconfig::to_rebalance(clients)), None, None).map(drop)
    }

    /// Former name of [`Client::transfer_leadership`].
    #[deprecated(since = "0.2.0", note = "renamed to `transfer_leadership`")]
    pub fn lead(&self, server: u8) -> Result<(), Error> {
        self.transfer_leadership(server)
    }

    /// Former name of [`Client::shed_clients`].
    #[deprecated(since = "0.2.0", note = "renamed to `shed_clients`")]
    pub fn send_away(&self, clients: u16) -> Result<(), Error> {
        self.shed_clients(clients)
    }

    /// Returns the server's path, and the watch to register if the request succeeds.
    fn prepare_watch(&self, path: &str, watch: Watch, wanted: bool) -> (String, Option<Registration>) {
        let path = self.to_server(path);
        let registration = wanted.then(|| Registration { path: path.clone(), watch, watches_missing_node: false });
        (path, registration)
    }
}

/// A change of an ensemble's membership: servers that join and leave, or all members.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Change<'a> {
    /// Servers to add or change: `server.5=host:port:port;clientport`, separated by commas.
    pub joining: Option<&'a str>,
    /// IDs of the servers to remove, separated by commas.
    pub leaving: Option<&'a str>,
    /// All members, instead of the two above.
    pub members: Option<&'a str>,
}

pub(crate) fn acl_items(acl: &[Acl]) -> Vec<AclItem<'_>> {
    acl.iter().map(|acl| AclItem::new(acl.perms, &acl.scheme, &acl.id)).collect()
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
