//! Rejects the ZooKeeper server and session IDs that Ringkeeper cannot represent.
//!
//! A session ID begins with the low byte of its server's ID. In the owner field of a znode, 255 there marks a TTL.
//! Up to ZooKeeper 3.4.5, a sign error has put 255 into every session ID since April 2022 (ZOOKEEPER-1622).

use crate::error::FileError;
use ringkeeper_core::text::ErrorPhrase;

const TTL_MARKER: u8 = 0xff;

fn renumbering_advice() -> String {
    format!(
        "{} (its server.N entry on all servers, and its myid), restart the clients that had connected to it, and wait \
         until their sessions have expired",
        ErrorPhrase::UnusableServerId
    )
}

/// Fails if the session IDs of this server would look like TTL markers.
pub fn check_server_id(id: i64) -> Result<(), FileError> {
    if id.to_le_bytes()[0] != TTL_MARKER {
        return Ok(());
    }
    Err(FileError::Incomplete(format!(
        "the session IDs of ZooKeeper server {id} cannot be told from the marker of TTL znodes: {}",
        renumbering_advice()
    )))
}

pub(crate) fn check_session_id(id: i64) -> Result<(), FileError> {
    if id.to_be_bytes()[0] != TTL_MARKER {
        return Ok(());
    }
    Err(FileError::Incomplete(format!(
        "session 0x{id:x} looks like the marker of a TTL znode. ZooKeeper 3.4.5 and older create only such IDs: stop all \
         clients, or upgrade ZooKeeper and restart them, and let ZooKeeper run until their sessions have expired. In a \
         newer version, the cause is the server ID 255, 511, 767, 1023 or so on: {}",
        renumbering_advice()
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{DataTree, Entry, append_frame, into_tree};
    use ringkeeper_core::frame::FrameBuf;
    use ringkeeper_core::ids::Zxid;

    #[test]
    fn servers_and_sessions_with_the_marker_of_a_ttl_are_rejected() {
        for (server, is_accepted) in [(1_i64, true), (254, true), (255, false), (1001, true), (1023, false)] {
            let session = server << 56 | 0x3_f813_1c00_0000;
            let fields = [&session.to_be_bytes()[..], &1_i32.to_be_bytes(), &1_i64.to_be_bytes(), &1_i64.to_be_bytes()];
            let payload = [&fields.concat()[..], &(-10_i32).to_be_bytes(), &4000_i32.to_be_bytes()].concat();
            let copied = append_frame(&mut FrameBuf::new(), &Entry::read("a test", &payload).unwrap(), Zxid::ZERO);
            let mut state = DataTree::default();
            state.sessions.insert(session, 4000);
            // This state has no root, which is reported later.
            let is_loaded = into_tree(state).err().is_none_or(|error| !error.to_string().contains("renumber"));
            let accepted = [check_server_id(server).is_ok(), copied.is_ok(), is_loaded];
            assert_eq!(accepted, [is_accepted; 3], "server {server}");
        }
    }
}
