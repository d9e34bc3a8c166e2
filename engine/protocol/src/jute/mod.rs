//! The client protocol: ZooKeeper's record encoding ("jute"), requests, replies, notifications, both ways.
//!
//! A connection carries frames: a big-endian `i32` payload length, then the payload. The first payload each way is the
//! connect exchange (`connect.rs`); after that a client sends a [`RequestHeader`] and a body that its opcode names
//! ([`Request`]), and a server responds with a [`ReplyHeader`] and a body ([`Response`]).
//!
//! Decoding borrows from the receive buffer and allocates only to replace invalid UTF-8. A [`List`] of a decoded
//! request stays encoded, checked once, and is read again when it is iterated: no count that a client sends can make
//! the server allocate. Encoding appends to one `Vec<u8>` per connection.
//!
//! This module knows layouts only. The server validates flags, modes and watch types.

#[doc(hidden)]
pub mod arbitrary;
pub mod clickhouse;
mod connect;
mod framing;
mod header;
mod internal;
mod list;
mod multi;
mod opcode;
mod operator;
mod primitive;
mod refusal;
mod reply;
mod request;
mod response;
mod utf8;
mod watcher_event;

pub use connect::{ConnectRequest, ConnectResponse};
pub use framing::{PREFIX_LEN, append_connect_request, append_payload, append_request, first_payload};
pub use header::{ReplyHeader, RequestHeader};
pub use internal::{
    ACT_FOR, AUDIT_AS, END_SERVICE, RESTORE, RESTORE_ZNODES, append_act_for_request, append_audit_as_request,
    append_end_request, append_restore_request, append_restore_znodes_request,
};
pub use list::{AclItem, AclList, ClientInfo, Item, List, OPEN_ACL, StrList};
pub use multi::{MultiOp, MultiRead, MultiResult};
pub use opcode::OpCode;
pub use primitive::{ReadError, Reader, STAT_LEN, Writer};
pub use refusal::Refusal;
pub use reply::{ReplyFrame, ReplyPart, Vector, append_connect_response, append_notification};
pub use request::{AuthPacket, Create, DecodeError, Reconfig, Request, SetData, SetWatches};
pub use response::Response;
pub use watcher_event::WatcherEvent;

#[cfg(test)]
mod tests;
