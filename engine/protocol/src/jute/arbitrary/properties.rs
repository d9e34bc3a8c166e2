//! [`fuzz_one`] checks the properties that must hold for any bytes. The package `fuzz` calls it with bytes
//! that it generates, the tests call it with a committed corpus.
//!
//! The first byte names the kind of the others:
//!
//! ```text
//! 0..=40        a body of the opcode of that index in `OpCode::ALL`, as request and as response
//! REQUEST       the payload of a request, header included
//! CONNECT       the payload of a connect request and of a connect response
//! EVENT         the body of a notification
//! STREAM        payloads of requests with their lengths, as on a socket
//! RECORD        choices from which records are made, encoded, decoded, and corrupted
//! ```

use super::{Parts, Source};
use crate::jute::clickhouse::{read_parts, write_parts};
use crate::jute::{
    ConnectRequest, ConnectResponse, OpCode, PREFIX_LEN, ReplyHeader, Request, RequestHeader, Response, WatcherEvent,
    Writer, first_payload,
};

pub const REQUEST: u8 = 0x40;
pub const CONNECT: u8 = 0x41;
pub const EVENT: u8 = 0x42;
pub const STREAM: u8 = 0x43;
pub const RECORD: u8 = 0x80;

const MAX_PAYLOAD: usize = 1 << 20;

/// Decodes the bytes as their first byte says. A record that decodes must survive encoding and decoding unchanged.
pub fn fuzz_one(bytes: &[u8]) {
    let Some((&kind, rest)) = bytes.split_first() else {
        return;
    };
    match kind {
        REQUEST => check_payload(rest),
        CONNECT => check_connect(rest),
        EVENT => check_event(rest),
        STREAM => check_stream(rest),
        RECORD => check_records(rest),
        index => {
            if let Some(op) = OpCode::ALL.get(usize::from(index)) {
                check_request(op.wire(), rest);
                check_response(*op, rest);
            }
        }
    }
}

fn encoded(write: impl FnOnce(&mut Writer<'_>)) -> Vec<u8> {
    let mut out = Vec::new();
    write(&mut Writer::new(&mut out));
    out
}

fn check_payload(bytes: &[u8]) {
    match RequestHeader::decode(bytes) {
        Err(_) => assert!(bytes.len() < 8, "a header is 8 bytes"),
        Ok((header, body)) => {
            assert_eq!(encoded(|w| header.encode(w)), bytes[..8]);
            check_request(header.op, body);
        }
    }
}

fn check_request(op: i32, body: &[u8]) {
    if op == OpCode::MultiRead.wire()
        && let Ok(parts) = read_parts(body)
    {
        assert_eq!(read_parts(&encoded(|w| write_parts(&parts, w))), Ok(parts));
    }
    match Request::decode(op, body) {
        Err(error) => {
            let refusal = error.refusal(op);
            assert!(refusal.error.is_some() || refusal.close, "a client is never left without an answer");
        }
        Ok(request) => {
            assert_eq!(request.op().wire(), op);
            let reencoded = encoded(|w| request.encode(w));
            let second = Request::decode(op, &reencoded).expect("an encoded request decodes");
            assert_eq!(second, request);
            assert_eq!(encoded(|w| second.encode(w)), reencoded);
        }
    }
}

fn check_response(op: OpCode, body: &[u8]) {
    if let Ok(response) = Response::decode(op, body) {
        let reencoded = encoded(|w| response.encode(w));
        assert_eq!(Response::decode(op, &reencoded).as_ref(), Ok(&response));
    }
}

fn check_connect(bytes: &[u8]) {
    if let Ok(request) = ConnectRequest::decode(bytes) {
        assert_eq!(ConnectRequest::decode(&encoded(|w| request.encode(w))), Ok(request));
    }
    if let Ok(response) = ConnectResponse::decode(bytes) {
        assert_eq!(ConnectResponse::decode(&encoded(|w| response.encode(w))), Ok(response));
    }
}

fn check_event(bytes: &[u8]) {
    if let Ok((header, body)) = ReplyHeader::decode(bytes) {
        assert_eq!(encoded(|w| header.encode(w)), bytes[..ReplyHeader::LEN]);
        assert_eq!(body.len(), bytes.len() - ReplyHeader::LEN);
    }
    if let Ok(event) = WatcherEvent::decode(bytes) {
        assert_eq!(WatcherEvent::decode(&encoded(|w| event.encode(w))).as_ref(), Ok(&event));
    }
}

fn check_stream(mut bytes: &[u8]) {
    while let Ok(Some(first)) = first_payload(bytes, MAX_PAYLOAD) {
        check_payload(first);
        bytes = &bytes[PREFIX_LEN + first.len()..];
    }
}

fn check_records(bytes: &[u8]) {
    let mut source = Source::new(bytes);
    let op = OpCode::ALL[source.below(OpCode::ALL.len())];
    let corruption: [usize; 3] = core::array::from_fn(|_| source.below(256) << 8 | source.below(256));
    let parts = Parts::take(&mut source);
    let request_body = parts.with_request(op, |generated| {
        let body = encoded(|w| generated.encode(w));
        assert_eq!(Request::decode(op.wire(), &body).as_ref(), Ok(generated));
        body
    });
    let response_body = parts.with_response(op, |generated| {
        let body = encoded(|w| generated.encode(w));
        assert_eq!(Response::decode(op, &body).as_ref(), Ok(generated));
        body
    });
    for body in [request_body, response_body].into_iter().flatten() {
        check_corrupted(op, body, corruption);
    }
}

/// Decodes a valid body after a few of its bytes were overwritten, and once more after it was cut short.
fn check_corrupted(op: OpCode, mut body: Vec<u8>, [at, value_seed, kept_len]: [usize; 3]) {
    if body.is_empty() {
        return;
    }
    // Invalid lengths and counts are the likeliest to break a decoder, so one is written at an arbitrary offset.
    let value = [-1, -2, i32::MAX, i32::MIN, 0, 1, 0x00FF_FFFF, value_seed as i32][value_seed % 8];
    let at = at % body.len();
    for (byte, new) in body[at..].iter_mut().zip(value.to_be_bytes()) {
        *byte = new;
    }
    check_request(op.wire(), &body);
    check_response(op, &body);
    body.truncate(kept_len % body.len());
    check_request(op.wire(), &body);
    check_response(op, &body);
}
