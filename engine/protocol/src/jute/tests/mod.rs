mod golden;

use crate::jute::arbitrary::{Parts, Source, fuzz_one};
use crate::jute::*;
use ringkeeper_base::rng::SplitMix64;
use std::borrow::Cow;

/// Returns the bytes of hexadecimal text; anything but digits separates.
fn hex(text: &str) -> Vec<u8> {
    let digits: Vec<u8> = text.chars().filter_map(|c| c.to_digit(16)).map(|d| d as u8).collect();
    digits.chunks(2).map(|pair| pair[0] << 4 | pair[1]).collect()
}

// Bytes that no client should send.

const BAD: DecodeError = DecodeError::Malformed(ReadError::Truncated);

#[test]
fn invalid_lengths_and_counts_are_rejected() {
    let get = |len: &str| Request::decode(4, &hex(&format!("{len} 2f61 00"))).map(|_| ());
    assert_eq!(get("00000002"), Ok(()));
    assert_eq!(get("ffffffff"), Err(DecodeError::Malformed(ReadError::Null)));
    assert_eq!(get("fffffffe"), Err(DecodeError::Malformed(ReadError::BadLength(-2))));
    assert_eq!(get("80000000"), Err(DecodeError::Malformed(ReadError::BadLength(i32::MIN))));
    assert_eq!(get("7fffffff"), Err(BAD));
    assert_eq!(get("00000003"), Err(BAD));

    // An ACL: null and any negative count are for the server to refuse, too many are not there.
    let acl = |count: &str| {
        let body = hex(&format!("00000002 2f61 {count} 00000000 00000000 00000000 00000000"));
        match Request::decode(7, &body) {
            Ok(Request::SetAcl { acl, .. }) => Ok(acl.map(|acl| acl.len())),
            Ok(other) => panic!("{other:?}"),
            Err(error) => Err(error),
        }
    };
    assert_eq!(acl("ffffffff"), Ok(None));
    assert_eq!(acl("fffffffe"), Ok(Some(0)));
    assert_eq!(acl("80000000"), Ok(Some(0)));
    assert_eq!(acl("00000000"), Ok(Some(0)));
    assert_eq!(acl("00000001"), Ok(Some(1)));
    assert_eq!(acl("00000002"), Err(BAD));
    assert_eq!(acl("7fffffff"), Err(BAD));
}

#[test]
fn nulls_are_rejected_in_path_lists_and_accepted_in_acls() {
    let list = "00000001 ffffffff";
    let none = "00000000";
    for lists in [[list, none, none], [none, list, none], [none, none, list]] {
        let body = hex(&format!("0000000000000000 {}", lists.concat()));
        assert_eq!(Request::decode(101, &body), Err(DecodeError::Malformed(ReadError::Null)));
    }
    let body = hex("00000002 2f61 00000001 0000001f ffffffff ffffffff 00000000");
    let Ok(Request::SetAcl { acl: Some(acl), .. }) = Request::decode(7, &body) else { panic!("an ACL with nulls") };
    assert_eq!(acl.iter().collect::<Vec<_>>(), [AclItem { perms: 31, scheme: None, id: None }]);
}

#[test]
fn invalid_utf8_is_decoded_with_replacement_characters() {
    let body = hex("00000003 2fff61 00");
    let Ok(Request::GetData { path, .. }) = Request::decode(4, &body) else { panic!("a path") };
    assert_eq!(path, "/\u{fffd}a");
    assert!(matches!(path, Cow::Owned(_)));
}

#[test]
fn multis_are_decoded_and_invalid_operations_rejected() {
    let end = "ffffffff 01 ffffffff";
    let delete = "00000002 00 ffffffff 00000002 2f61 00000001";
    let multi = |op: i32, body: &str| match Request::decode(op, &hex(body)) {
        Ok(Request::Multi(ops)) => Ok(ops.len()),
        Ok(Request::MultiRead(ops)) => Ok(ops.len()),
        Ok(other) => panic!("{other:?}"),
        Err(DecodeError::Malformed(error)) => Err(error),
        Err(error) => panic!("{error}"),
    };
    assert_eq!(multi(14, end), Ok(0));
    assert_eq!(multi(14, "00000063 05 00000000"), Ok(0), "whatever says done is the end");
    assert_eq!(multi(14, &format!("{delete} {delete} {end} 00")), Ok(2));
    assert_eq!(multi(14, &format!("{delete} {delete}")), Err(ReadError::Truncated));
    assert_eq!(multi(14, &format!("ffffffff 00 ffffffff {end}")), Err(ReadError::BadOp(-1)));
    let read = "00000004 00 ffffffff 00000002 2f61 00";
    assert_eq!(multi(14, &format!("{read} {end}")), Err(ReadError::BadOp(4)));
    assert_eq!(multi(22, &format!("{read} {end}")), Ok(1));
    assert_eq!(multi(22, &format!("{delete} {end}")), Err(ReadError::BadOp(2)));
    // A setACL, a nested multi.
    assert_eq!(multi(14, &format!("00000007 00 ffffffff {end}")), Err(ReadError::BadOp(7)));
    assert_eq!(multi(14, &format!("0000000e 00 ffffffff {end} {end}")), Err(ReadError::BadOp(14)));
}

#[test]
fn first_payload_validates_the_frame_length() {
    let max = 1_048_575;
    assert_eq!(first_payload(&[0, 0, 0], max), Ok(None));
    assert_eq!(first_payload(&hex("00000002 aa"), max), Ok(None));
    assert_eq!(first_payload(&hex("00000002 aabbcc"), max), Ok(Some(&[0xaa, 0xbb][..])));
    assert_eq!(first_payload(&hex("00000000"), max), Ok(Some(&[][..])));
    assert_eq!(first_payload(&hex("000fffff"), max), Ok(None));
    assert_eq!(first_payload(&hex("00100000"), max), Err(ReadError::BadLength(1_048_576)));
    assert_eq!(first_payload(&hex("ffffffff"), max), Err(ReadError::BadLength(-1)));
    assert_eq!(first_payload(b"ruok", max), Err(ReadError::BadLength(0x7275_6f6b)));
}

/// Overwrites every int of a record with each nasty value: it decodes to something or it does not, and lists that
/// decode can be read to their end.
#[test]
fn overwriting_any_int_of_a_request_never_panics() {
    for (index, op) in OpCode::ALL.into_iter().enumerate() {
        for seed in 0..20 {
            let bytes = SplitMix64::new(seed << 8 | op.wire() as u64 & 0xFF).bytes(1500);
            Parts::take(&mut Source::new(&bytes)).with_request(op, |request| {
                let body = encoded(|w| request.encode(w));
                for at in 0..body.len().saturating_sub(3) {
                    for value in [-1, -2, i32::MAX, i32::MIN, 0, 1, 16, body.len() as i32] {
                        let mut input = [&[index as u8][..], &body].concat();
                        input[at + 1..at + 5].copy_from_slice(&value.to_be_bytes());
                        fuzz_one(&input);
                    }
                }
            });
        }
    }
}

// Generated records survive encoding and decoding, and no beginning of one passes for a whole.

const RECORDS_PER_OP: u64 = 300;

/// Calls `f` with generated parts, once for every opcode that a client may send and every seed.
fn for_each(mut f: impl FnMut(OpCode, &Parts)) {
    for op in OpCode::ALL {
        for seed in 0..RECORDS_PER_OP {
            let bytes = SplitMix64::new(seed << 8 | op.wire() as u64 & 0xFF).bytes(1500);
            f(op, &Parts::take(&mut Source::new(&bytes)));
        }
    }
}

fn encoded(write: impl FnOnce(&mut Writer<'_>)) -> Vec<u8> {
    let mut out = Vec::new();
    write(&mut Writer::new(&mut out));
    out
}

#[test]
fn requests_round_trip_and_truncation_is_detected() {
    let mut seen = 0;
    for_each(|op, parts| {
        parts.with_request(op, |request| {
            seen += 1;
            assert_eq!(request.op(), op);
            let mut body = encoded(|w| request.encode(w));
            assert_eq!(Request::decode(op.wire(), &body).as_ref(), Ok(request), "{op:?}");
            for len in 0..body.len() {
                let cut = Request::decode(op.wire(), &body[..len]);
                assert_eq!(cut, Err(DecodeError::Malformed(ReadError::Truncated)), "{op:?} {len} of {body:x?}");
            }
            body.extend_from_slice(b"bytes after the last field are ignored");
            assert_eq!(Request::decode(op.wire(), &body).as_ref(), Ok(request), "{op:?}");
        });
    });
    assert_eq!(seen, 36 * RECORDS_PER_OP, "36 opcodes may be sent by clients");
}

#[test]
fn responses_round_trip_and_truncation_is_detected() {
    for_each(|op, parts| {
        parts.with_response(op, |response| {
            let body = encoded(|w| response.encode(w));
            assert_eq!(Response::decode(op, &body).as_ref(), Ok(response), "{op:?}");
            for len in 0..body.len() {
                assert_eq!(Response::decode(op, &body[..len]), Err(ReadError::Truncated), "{op:?} {len}");
            }
        });
    });
}

#[test]
fn truncated_connect_records_and_headers_are_rejected() {
    let passwd = [7; 16];
    for read_only in [None, Some(true)] {
        let request = ConnectRequest {
            protocol_version: 1,
            last_zxid_seen: -2,
            timeout_ms: 3,
            session_id: -4,
            passwd: Some(&passwd),
            read_only,
        };
        let body = encoded(|w| request.encode(w));
        for len in 0..44 {
            assert_eq!(ConnectRequest::decode(&body[..len]), Err(ReadError::Truncated), "{len}");
        }
        assert_eq!(ConnectRequest::decode(&body), Ok(request));
        let response =
            ConnectResponse { protocol_version: 1, timeout_ms: 2, session_id: 3, passwd: &passwd, read_only };
        let body = encoded(|w| response.encode(w));
        for len in 0..36 {
            assert_eq!(ConnectResponse::decode(&body[..len]), Err(ReadError::Truncated), "{len}");
        }
        assert_eq!(ConnectResponse::decode(&body), Ok(response));
    }
    for len in 0..8 {
        assert_eq!(RequestHeader::decode(&[0; 8][..len]), Err(ReadError::Truncated));
    }
    for len in 0..16 {
        assert_eq!(ReplyHeader::decode(&[0; 16][..len]), Err(ReadError::Truncated));
    }
}

#[test]
fn opcodes_round_trip() {
    for op in OpCode::ALL {
        assert_eq!(OpCode::from_wire(op.wire()), Some(op));
        assert!(!op.short_name().is_empty());
    }
    let known = (-300..1000).filter_map(OpCode::from_wire).count();
    assert_eq!(known, OpCode::ALL.len());
}
