//! The client's side of the protocol, for both worlds. A frontend takes payloads without their length prefix, and
//! returns whole frames.

use ringkeeper_core::ids::{SessionId, Zxid};
use ringkeeper_core::jute::{
    ConnectRequest, ConnectResponse, Create, OPEN_ACL, OpCode, PREFIX_LEN, Reconfig, ReplyHeader, Request,
    append_connect_request, append_request, first_payload,
};

const MAX_FRAME: usize = 1 << 20;

/// Returns the payload of the frame that `append` writes.
pub fn payload(append: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut frame = Vec::new();
    append(&mut frame);
    frame.split_off(PREFIX_LEN)
}

/// Returns the handshake that resumes a session with its password, or asks for a new one.
pub fn handshake(session: Option<(SessionId, &[u8])>, last_zxid: Zxid, timeout_ms: i32, read_only: bool) -> Vec<u8> {
    let (session, passwd) = session.unwrap_or((SessionId::NONE, &[0; 16]));
    let request = ConnectRequest {
        protocol_version: 0,
        last_zxid_seen: last_zxid.wire(),
        timeout_ms,
        session_id: session.0,
        passwd: Some(passwd),
        read_only: Some(read_only),
    };
    payload(|frame| append_connect_request(frame, &request))
}

pub fn request(xid: i32, request: &Request<'_>) -> Vec<u8> {
    payload(|frame| append_request(frame, xid, request))
}

pub fn create<'a>(op: OpCode, path: &'a str, data: &'a [u8], flags: i32) -> Create<'a> {
    Create { op, path: Some(path.into()), data: Some(data), acl: Some(OPEN_ACL), flags, ttl: None }
}

pub fn replace_members(lines: String) -> Request<'static> {
    Request::Reconfig(Reconfig { joining: None, leaving: None, new_members: Some(lines.into()), config_id: -1 })
}

/// Splits the output of a server into payloads.
pub fn payloads(mut output: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let payload = first_payload(output, MAX_FRAME).expect("servers send whole frames")?;
        output = &output[PREFIX_LEN + payload.len()..];
        Some(payload)
    })
}

pub fn handshake_reply(payload: &[u8]) -> ConnectResponse<'_> {
    ConnectResponse::decode(payload).expect("servers speak the protocol")
}

/// Returns the header and the body of a response or a watch event.
pub fn reply(payload: &[u8]) -> (ReplyHeader, &[u8]) {
    ReplyHeader::decode(payload).expect("servers speak the protocol")
}
