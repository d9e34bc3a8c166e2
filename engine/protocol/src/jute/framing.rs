//! Frames payloads on the byte stream, each after its `i32` length, and appends a client's requests in that form.

use super::connect::ConnectRequest;
use super::header::RequestHeader;
use super::primitive::{ReadError, Writer};
use super::request::Request;

pub const PREFIX_LEN: usize = 4;

/// Appends the payload that `write` makes, with its length before it.
pub fn append_payload(out: &mut Vec<u8>, write: impl FnOnce(&mut Writer<'_>)) {
    let start = out.len();
    let mut w = Writer::new(out);
    w.i32(0);
    write(&mut w);
    let len = i32::try_from(w.position() - start - PREFIX_LEN).expect("a payload is below 2 GiB");
    w.patch_i32(start, len);
}

/// Returns the first payload of received bytes, or `None` if it is not complete yet; the caller must consume its length
/// plus [`PREFIX_LEN`] bytes. The length is checked as soon as it has arrived.
///
/// # Errors
/// [`ReadError::BadLength`] if the payload's length is negative or above `max`: the connection is to be closed.
#[inline]
pub fn first_payload(bytes: &[u8], max: usize) -> Result<Option<&[u8]>, ReadError> {
    let Some((prefix, rest)) = bytes.split_first_chunk::<PREFIX_LEN>() else {
        return Ok(None);
    };
    let len = i32::from_be_bytes(*prefix);
    match usize::try_from(len) {
        Ok(len) if len <= max => Ok(rest.get(..len)),
        _ => Err(ReadError::BadLength(len)),
    }
}

#[inline]
pub fn append_connect_request(out: &mut Vec<u8>, request: &ConnectRequest<'_>) {
    append_payload(out, |w| request.encode(w));
}

#[inline]
pub fn append_request(out: &mut Vec<u8>, xid: i32, request: &Request<'_>) {
    append_payload(out, |w| {
        RequestHeader { xid, op: request.op().wire() }.encode(w);
        request.encode(w);
    });
}
