//! Requests that a server accepts only on connections that it makes to itself.

use super::{RequestHeader, append_payload};
use crate::identity::Id;
use core::net::SocketAddr;

/// Opcode of a request to replace the tree by the snapshot in the children of a node; its body is the node's path. ZooKeeper has
/// no such opcode. Only connections that the server makes to itself may use it; other clients are told that it does not exist.
pub const RESTORE: i32 = -13;

/// Opcode of a request to end the ensemble's service for good, as a ZooKeeper ensemble goes on with its state. Without a body; as
/// [`RESTORE`] otherwise.
pub const END_SERVICE: i32 = -14;

/// Opcode of a request to act for somebody else on this connection from now on. Its body is that one's address, and the number of
/// identities with their schemes and names. As [`RESTORE`] otherwise.
pub const ACT_FOR: i32 = -15;

/// Appends the request to end the ensemble's service, see [`END_SERVICE`].
pub fn append_end_request(out: &mut Vec<u8>, xid: i32) {
    append_payload(out, |w| RequestHeader { xid, op: END_SERVICE }.encode(w));
}

/// Appends the request to act for the client at this address with these identities, see [`ACT_FOR`].
pub fn append_act_for_request(out: &mut Vec<u8>, xid: i32, peer: SocketAddr, who: &[Id]) {
    append_payload(out, |w| {
        RequestHeader { xid, op: ACT_FOR }.encode(w);
        w.string(&peer.to_string());
        w.len(who.len());
        for id in who {
            w.string(&id.scheme);
            w.string(&id.id);
        }
    });
}

/// Appends the request to replace the tree by the snapshot stored in the children of a node, see [`RESTORE`].
pub fn append_restore_request(out: &mut Vec<u8>, xid: i32, path: &str) {
    append_payload(out, |w| {
        RequestHeader { xid, op: RESTORE }.encode(w);
        w.string(path);
    });
}
