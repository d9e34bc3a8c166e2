//! Requests that a server accepts only on connections that it makes to itself. ZooKeeper does not have these opcodes,
//! and for all other clients they are unimplemented.

use super::{RequestHeader, Writer, append_payload};
use crate::identity::Id;
use core::net::SocketAddr;

/// Replaces the tree with the snapshot that is stored in the children of a znode. The body is that znode's path.
pub const RESTORE: i32 = -13;

/// Stops the ensemble from serving permanently, because its data is handed back to ZooKeeper. It has no body.
pub const END_SERVICE: i32 = -14;

/// Makes the connection act on behalf of another client. The body is that client's address, and a vector of its
/// identities, each a scheme and an ID.
pub const ACT_FOR: i32 = -15;

/// Names the operator for whom the connection works, in the audit log only: it keeps the server's rights. The body is
/// that of [`ACT_FOR`].
pub const AUDIT_AS: i32 = -17;

/// Recreates or reverts znodes, as a part of a subtree restore. The body begins with the path of the subtree.
pub const RESTORE_ZNODES: i32 = -16;

/// Appends a [`RESTORE_ZNODES`] request, whose body `write` encodes.
pub fn append_restore_znodes_request(out: &mut Vec<u8>, xid: i32, write: impl FnOnce(&mut Writer<'_>)) {
    append_payload(out, |w| {
        RequestHeader { xid, op: RESTORE_ZNODES }.encode(w);
        write(w);
    });
}

/// Appends the request to end the ensemble's service, see [`END_SERVICE`].
pub fn append_end_request(out: &mut Vec<u8>, xid: i32) {
    append_payload(out, |w| RequestHeader { xid, op: END_SERVICE }.encode(w));
}

/// Appends the request to act for the client at this address with these identities, see [`ACT_FOR`].
pub fn append_act_for_request(out: &mut Vec<u8>, xid: i32, peer: SocketAddr, identities: &[Id]) {
    append_user(out, RequestHeader { xid, op: ACT_FOR }, peer, identities);
}

/// Appends the request to name this operator in the audit log, see [`AUDIT_AS`].
pub fn append_audit_as_request(out: &mut Vec<u8>, xid: i32, peer: SocketAddr, identities: &[Id]) {
    append_user(out, RequestHeader { xid, op: AUDIT_AS }, peer, identities);
}

fn append_user(out: &mut Vec<u8>, header: RequestHeader, peer: SocketAddr, identities: &[Id]) {
    append_payload(out, |w| {
        header.encode(w);
        w.string(&peer.to_string());
        w.len(identities.len());
        for id in identities {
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
