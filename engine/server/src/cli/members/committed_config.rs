//! Reads an ensemble's membership from `/zookeeper/config`.

use super::errors;
use ringkeeper_client::{Client, Error, code};
use ringkeeper_core::ids::Zxid;
use ringkeeper_core::membership::Membership;

/// Members that an ensemble has agreed on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct CommittedConfig {
    pub(super) members: Membership,
    /// The transaction that set them. As on the wire, 0 means that they come from the configuration files.
    pub(super) version: Zxid,
}

impl CommittedConfig {
    /// Parses the data of `/zookeeper/config`. Returns `None` if it has no valid member list, as on a standalone
    /// server.
    pub(super) fn parse(data: Option<Vec<u8>>) -> Option<CommittedConfig> {
        let data = data.unwrap_or_default();
        let (members, version) = Membership::read(&String::from_utf8_lossy(&data))?;
        Some(CommittedConfig { members, version: version.unwrap_or(Zxid::ZERO) })
    }
}

/// Fetches the configuration. A standalone server has none, and gives the same error as for a `reconfig` request.
pub(super) fn fetch_config(client: &Client) -> Result<CommittedConfig, String> {
    let (data, _) = client.config(false).map_err(|error| errors::describe(&error))?;
    CommittedConfig::parse(data).ok_or_else(|| errors::describe(&Error::refused(code::UNIMPLEMENTED, None)))
}
