//! Asks running servers whether they acknowledge writes before their fsync.
//!
//! A durability is [`ALWAYS`], the name of a weaker mode, or `None` if it is unknown.

use super::four_letter::send_command;
use super::version::ringkeeper_release;
use itertools::Itertools;
use loadgen_driver::security::Security;
use ringkeeper_client::four_letter::Fields;
use ringkeeper_protocol::text::{NotDurable, Notice};
use std::net::SocketAddr;

pub const ALWAYS: &str = "always";
/// The mode of a ZooKeeper server that logged writes without an fsync.
pub const NO_FSYNC: &str = "no fsync";
/// The role of a server that acknowledges no writes, so that its durability does not matter.
pub const OBSERVER: &str = "observer";

/// Returns `log.durability` of a server with this response to `srvr`; `None` if it does not tell, as ZooKeeper.
pub fn query(server: SocketAddr, security: &Security, srvr: &str) -> Option<String> {
    ringkeeper_release(Fields::from_srvr(srvr).version()?)?;
    from_notes(srvr).map(str::to_owned).or_else(|| {
        let conf = send_command(server, security, "conf").ok()?;
        Fields::from_envi(&conf).get("log.durability").map(str::to_owned)
    })
}

/// Only the absence of all notes proves durability: one that is not recognised may be about it, in other words.
fn from_notes<'s>(srvr: &'s str) -> Option<&'s str> {
    let text = |notice: Notice<'s>| if let Notice::Note(text) = notice { Some(text) } else { None };
    let notes = Notice::all(srvr).filter_map(text).collect_vec();
    let weak = notes.iter().copied().find_map(NotDurable::parse).map(|note| note.0);
    weak.or(notes.is_empty().then_some(ALWAYS))
}

/// Queries the servers, and returns the [`warning`] for the voters that respond.
pub fn query_warning(servers: &[SocketAddr], security: &Security) -> Option<String> {
    let mode = |server: &SocketAddr| {
        let srvr = send_command(*server, security, "srvr").ok()?;
        if Fields::from_srvr(&srvr).mode() == Some(OBSERVER) { None } else { query(*server, security, &srvr) }
    };
    warning(servers.iter().unique().filter_map(|server| Some((server.to_string(), mode(server)?))))
}

/// Takes voters with their modes. Returns `None` if none is weak.
pub fn warning(modes: impl Iterator<Item = (String, String)>) -> Option<String> {
    let weak = modes.filter(|(_, mode)| mode != ALWAYS).map(|(server, mode)| format!("{server} ({mode})")).join(", ");
    (!weak.is_empty()).then(|| {
        format!(
            "Not durable: {weak}. A power failure can lose acknowledged writes. Unless you can rebuild the data, remove \
             log.durability and forceSync from the configuration."
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_is_durable_only_if_it_has_no_note() {
        let weak = format!("Note: other\n{}\n", Notice::Note(&NotDurable("os").to_string()));
        assert_eq!(from_notes(&weak), Some("os"));
        assert_eq!(from_notes("Mode: leader\n"), Some(ALWAYS));
        assert_eq!(from_notes("Note: writes are not fsynced\n"), None);
    }
}
