//! Asks running servers whether they acknowledge writes before their fsync.

use super::four_letter::send_command;
use itertools::Itertools;
use loadgen_driver::security::Security;
use ringkeeper_client::four_letter::Fields;
use ringkeeper_protocol::text::{Notice, PRODUCT};
use std::net::SocketAddr;

pub const ALWAYS: &str = "always";
/// The mode of a ZooKeeper server that logged writes without an fsync.
pub const NO_FSYNC: &str = "no fsync";
/// The first version of Ringkeeper whose `srvr` has a note unless writes are durable.
const FIRST_VERSION_WITH_NOTE: [u32; 2] = [0, 6];

/// Returns `log.durability` of a server with this response to `srvr`; `None` if it does not tell, as ZooKeeper.
pub fn query(server: SocketAddr, security: &Security, srvr: &str) -> Option<String> {
    let (_, version) = Fields::from_srvr(srvr).version()?.split_once(&format!("-{PRODUCT}-"))?;
    if version.split('.').map_while(|number| number.parse::<u32>().ok()).ge(FIRST_VERSION_WITH_NOTE) {
        let mode = |notice| match notice {
            Notice::Note(text) => text.strip_prefix("log.durability is ")?.split(',').next(),
            _ => None,
        };
        return Some(Notice::all(srvr).find_map(mode).unwrap_or(ALWAYS).into());
    }
    Fields::from_envi(&send_command(server, security, "conf").ok()?).get("log.durability").map(str::to_owned)
}

/// Queries the servers, and returns the [`warning`] for those that respond.
pub fn query_warning(servers: &[SocketAddr], security: &Security) -> Option<String> {
    let mode = |server: &SocketAddr| query(*server, security, &send_command(*server, security, "srvr").ok()?);
    warning(servers.iter().unique().filter_map(|server| Some((server.to_string(), mode(server)?))))
}

/// Takes servers with their modes. Returns `None` if all are durable.
pub fn warning(modes: impl Iterator<Item = (String, String)>) -> Option<String> {
    let weak = modes.filter(|(_, mode)| mode != ALWAYS).map(|(server, mode)| format!("{server} ({mode})")).join(", ");
    (!weak.is_empty()).then(|| {
        format!(
            "Not durable: {weak}. A power failure can lose acknowledged writes. Unless you can rebuild the data, remove \
             log.durability and forceSync from the configuration."
        )
    })
}
