//! Short constructors of the requests that the workloads send.

use super::connection::Packet;
use ringkeeper_protocol::jute::{Create, OPEN_ACL, OpCode, Request, SetData, append_request};

pub const PERSISTENT: i32 = 0;
pub const EPHEMERAL: i32 = 1;
pub const EPHEMERAL_SEQUENTIAL: i32 = 3;

pub fn encode(xid: i32, request: &Request<'_>) -> Packet {
    let mut bytes = Vec::new();
    append_request(&mut bytes, xid, request);
    bytes.into()
}

pub fn creation<'a>(path: &'a str, data: &'a [u8], flags: i32) -> Create<'a> {
    Create { op: OpCode::Create, path: Some(path.into()), data: Some(data), acl: Some(OPEN_ACL), flags, ttl: None }
}

pub fn create(path: &str, flags: i32) -> Request<'_> {
    Request::Create(creation(path, b"", flags))
}

pub fn delete(path: &str) -> Request<'_> {
    Request::Delete { path: path.into(), version: -1 }
}

pub fn update<'a>(path: &'a str, data: &'a [u8], version: i32) -> SetData<'a> {
    SetData { path: path.into(), data: Some(data), version }
}

pub fn set<'a>(path: &'a str, data: &'a [u8]) -> Request<'a> {
    Request::SetData(update(path, data, -1))
}

pub fn get(path: &str) -> Request<'_> {
    Request::GetData { path: path.into(), watch: false }
}

pub fn exists(path: &str) -> Request<'_> {
    Request::Exists { path: path.into(), watch: false }
}

pub fn list(path: &str) -> Request<'_> {
    Request::GetChildren { path: path.into(), watch: false }
}

pub fn sync() -> Request<'static> {
    Request::Sync { path: Some("/".into()) }
}
