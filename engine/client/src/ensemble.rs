//! Operations that administer the ensemble.

use crate::client::Client;
use crate::error::Error;
use crate::operations::decode_data;
use crate::pending::Registration;
use crate::watches::Watch;
use ringkeeper_protocol::ids::{ServerId, Stat, Zxid};
use ringkeeper_protocol::jute::{Reconfig, Request};
use std::borrow::Cow;

/// Path of the ensemble's configuration, which does not depend on the client's chroot.
const CONFIG_NODE: &str = "/zookeeper/config";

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

impl Client {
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

    /// Changes the membership of the ensemble, if its configuration has this `version`; -1 for any. Returns the new
    /// configuration.
    pub fn reconfigure(&self, change: &Change<'_>, version: i64) -> Result<(Option<Vec<u8>>, Stat), Error> {
        let to_owned = |text: Option<&str>| text.map(|text| Cow::Owned(text.to_owned()));
        let (joining, leaving, new_members) =
            (to_owned(change.joining), to_owned(change.leaving), to_owned(change.members));
        decode_data(&self.call(
            &Request::Reconfig(Reconfig { joining, leaving, new_members, config_id: version }),
            None,
            None,
        )?)
    }

    /// Lets the servers with these `server.N` entries, separated by commas, copy the data before they are added. Only
    /// Ringkeeper supports this.
    pub fn invite(&self, entries: &str) -> Result<(), Error> {
        self.call(&Request::Reconfig(Reconfig::invite(entries)), None, None).map(drop)
    }

    /// Transfers the leadership to the server with this ID, and returns once it leads. The request carries the highest
    /// zxid that this client has seen, and fails with `BadVersion` if the leader has changed since then. Only
    /// Ringkeeper supports this.
    pub fn transfer_leadership(&self, server: u8) -> Result<(), Error> {
        let seen = Zxid(self.last_zxid().cast_unsigned());
        self.call(&Request::Reconfig(Reconfig::transfer_leadership(ServerId(server), seen)), None, None).map(drop)
    }

    /// Finalizes an upgrade: the servers may write formats that the previous release cannot read. Only Ringkeeper's
    /// servers know the request. It is rejected with `NoNode` while a member is unreachable or runs an older release.
    pub fn finalize_upgrade(&self) -> Result<(), Error> {
        self.call(&Request::Reconfig(Reconfig::finalize_upgrade()), None, None).map(drop)
    }

    /// Makes the connected server close up to `clients` idle connections, so that their clients move to other servers.
    /// Only Ringkeeper supports this.
    pub fn shed_clients(&self, clients: u16) -> Result<(), Error> {
        self.call(&Request::Reconfig(Reconfig::rebalance(clients)), None, None).map(drop)
    }
}
