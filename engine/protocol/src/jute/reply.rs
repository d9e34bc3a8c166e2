//! Appends replies and notifications to a server's output, and requests to a client's.

use super::clickhouse::Listing;
use super::connect::{ConnectRequest, ConnectResponse, ReplyHeader, RequestHeader, WatcherEvent};
use super::multi::{self, AclList, ClientInfo, Item, List, MultiResult, StrList};
use super::opcode::OpCode;
use super::primitive::{ReadError, Reader, Writer};
use super::request::{DecodeError, Request};
use crate::error_code::ErrorCode;
use crate::ids::Stat;
use std::borrow::Cow;

/// Size of most results of a multi: a header, and a stat or a path.
const MULTI_RESULT: usize = 9 + 68;

/// One reply under construction at the end of a connection's output. Dropped unfinished, it leaves no trace.
///
/// ```
/// # use ringkeeper_protocol::{error_code::ErrorCode, jute::{ReplyFrame, Response}, ids::Stat};
/// let mut out = Vec::new();
/// let mut reply = ReplyFrame::begin(&mut out, 7);
/// reply.body(&Response::Stat(Stat::default()));
/// reply.finish(42, ErrorCode::Ok);
/// assert_eq!(out.len(), 4 + 16 + 68);
/// ```
#[derive(Debug)]
pub struct ReplyFrame<'o> {
    writer: Writer<'o>,
    start: usize,
    finished: bool,
}

/// Place of a part in a reply.
#[derive(Debug)]
pub struct Part {
    body: usize,
}

/// A vector of a reply whose elements are still being appended.
#[derive(Clone, Copy, Debug, Default)]
pub struct Vector {
    /// Offset of its count in the reply.
    at: usize,
    pub len: usize,
}

impl<'o> ReplyFrame<'o> {
    #[inline]
    pub fn begin(out: &'o mut Vec<u8>, xid: i32) -> ReplyFrame<'o> {
        let start = out.len();
        let mut writer = Writer::new(out);
        writer.i32(0);
        ReplyHeader { xid, zxid: 0, err: 0 }.encode(&mut writer);
        ReplyFrame { writer, start, finished: false }
    }

    /// Continues a suspended reply, which is all that `out` holds.
    #[inline]
    pub fn resume(out: &'o mut Vec<u8>) -> ReplyFrame<'o> {
        ReplyFrame { writer: Writer::new(out), start: 0, finished: false }
    }

    /// Leaves the unfinished reply in its buffer. Offsets within it stay valid if it is moved to another one.
    #[inline]
    pub fn suspend(mut self) {
        self.finished = true;
    }

    /// Returns bytes of the reply, by their offsets.
    #[inline]
    pub fn written(&self, range: core::ops::Range<usize>) -> &[u8] {
        &self.writer.written()[self.start..][range]
    }

    /// Removes everything behind the first `len` bytes of the reply.
    #[inline]
    pub fn truncate(&mut self, len: usize) {
        self.writer.truncate(self.start + len);
    }

    /// Appends bytes that are encoded already.
    #[inline]
    pub fn raw(&mut self, bytes: &[u8]) {
        self.writer.raw(bytes);
    }

    #[inline]
    pub fn begin_vector(&mut self) -> Vector {
        let at = self.len();
        self.writer.i32(0);
        Vector { at, len: 0 }
    }

    pub fn push<'s, T: Item<'s>>(&mut self, vector: &mut Vector, item: &T) {
        item.write(&mut self.writer);
        vector.len += 1;
    }

    /// Writes the vector's count.
    #[inline]
    pub fn end_vector(&mut self, vector: Vector) {
        self.writer.patch_i32(self.start + vector.at, vector.len as i32);
    }

    /// Returns the bytes of the reply so far, with the length before it.
    #[allow(clippy::len_without_is_empty, reason = "a reply is never empty")]
    #[inline]
    pub fn len(&self) -> usize {
        self.writer.position() - self.start
    }

    #[inline]
    pub fn body(&mut self, body: &Response<'_>) {
        body.encode(&mut self.writer);
    }

    #[inline]
    pub fn string(&mut self, value: &str) {
        self.writer.string(value);
    }

    #[inline]
    pub fn stat(&mut self, stat: &Stat) {
        self.writer.stat(stat);
    }

    /// Appends data and stat: the body of getData.
    #[inline]
    pub fn data(&mut self, data: Option<&[u8]>, stat: &Stat) {
        self.writer.buffer(data);
        self.writer.stat(stat);
    }

    /// Appends a vector of strings (children) of not yet known number.
    pub fn strings<'s>(&mut self, strings: impl IntoIterator<Item = &'s str>) {
        self.vector(strings.into_iter().map(Cow::Borrowed));
    }

    /// Appends a vector (an ACL, identities) of not yet known number.
    pub fn vector<'s, T: Item<'s>>(&mut self, items: impl IntoIterator<Item = T>) {
        let mut vector = self.begin_vector();
        for item in items {
            self.push(&mut vector, &item);
        }
        self.end_vector(vector);
    }

    /// Makes room for the results of a multi of `count` operations.
    #[inline]
    pub fn reserve_results(&mut self, count: usize) {
        self.writer.reserve(count * MULTI_RESULT);
    }

    /// Appends one result of a multi; after the last one comes [`ReplyFrame::multi_end`].
    #[inline]
    pub fn multi_result(&mut self, result: &MultiResult<'_>) {
        result.write(&mut self.writer);
    }

    /// Begins a part of the dialect's multiRead; its body follows.
    #[inline]
    pub fn begin_part(&mut self, op: OpCode) -> Part {
        multi::write_header(&mut self.writer, op, 0);
        Part { body: self.len() }
    }

    /// Replaces the body of the last part by an error.
    pub fn fail_part(&mut self, part: Part, error: impl Into<i32>) {
        self.truncate(part.body);
        self.writer.patch_i32(self.start + part.body - 4, error.into());
    }

    /// Removes the last part, with its header.
    #[inline]
    pub fn remove_part(&mut self, part: Part) {
        self.truncate(part.body - multi::HEADER_LEN);
    }

    #[inline]
    pub fn multi_end(&mut self) {
        multi::write_end(&mut self.writer);
    }

    /// Appends the results of a multi that failed at operation `failed` of `count`.
    pub fn multi_failed(&mut self, count: usize, failed: usize, code: impl Into<i32>) {
        let code = code.into();
        for i in 0..count {
            let code = match i.cmp(&failed) {
                core::cmp::Ordering::Less => ErrorCode::Ok.wire(),
                core::cmp::Ordering::Equal => code,
                core::cmp::Ordering::Greater => ErrorCode::RuntimeInconsistency.wire(),
            };
            self.multi_result(&MultiResult::Error(code));
        }
        self.multi_end();
    }

    /// Completes length and header. A reply above 2 GiB, the most that a length can state, turns into the bare error
    /// `SystemError`.
    pub fn finish(mut self, zxid: i64, err: impl Into<i32>) {
        self.finished = true;
        let ReplyFrame { writer, start, .. } = &mut self;
        let start = *start;
        let mut err = err.into();
        let mut len = writer.position() - start - PREFIX_LEN;
        if i32::try_from(len).is_err() {
            len = ReplyHeader::LEN;
            err = ErrorCode::SystemError.wire();
            writer.truncate(start + PREFIX_LEN + len);
        }
        writer.patch_i32(start, len as i32);
        writer.patch_i64(start + 8, zxid);
        writer.patch_i32(start + 16, err);
    }

    /// Appends a whole reply that is only a header: an error, or success without a body.
    pub fn bare(out: &mut Vec<u8>, xid: i32, zxid: i64, err: impl Into<i32>) {
        append_payload(out, |w| ReplyHeader { xid, zxid, err: err.into() }.encode(w));
    }
}

impl Drop for ReplyFrame<'_> {
    #[inline]
    fn drop(&mut self) {
        if !self.finished {
            self.writer.truncate(self.start);
        }
    }
}

/// Appends a notification. `kind` is a constant of [`WatcherEvent`]; `zxid` that of the transaction that caused it, or
/// -1 for an event that answers setWatches.
#[inline]
pub fn append_notification(out: &mut Vec<u8>, zxid: i64, kind: i32, path: &str) {
    append_payload(out, |w| {
        ReplyHeader { xid: ReplyHeader::NOTIFICATION, zxid, err: 0 }.encode(w);
        WatcherEvent { kind, state: WatcherEvent::SYNC_CONNECTED, path: Cow::Borrowed(path) }.encode(w);
    });
}

#[inline]
pub fn append_connect_response(out: &mut Vec<u8>, response: &ConnectResponse<'_>) {
    append_payload(out, |w| response.encode(w));
}

// ZooKeeper's answers to requests that cannot be decoded.

/// Answer to a request that cannot be decoded.
///
/// Source: observed on ZooKeeper 3.9.4.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Refusal {
    /// Error of the reply; `None` if there is no reply.
    pub error: Option<ErrorCode>,
    /// True if the reply carries the closing header of a multiRead although it is an error.
    pub multi_end: bool,
    pub close: bool,
}

impl DecodeError {
    /// Returns the answer to a request of opcode `op` that failed to decode with this error. The reply to an opcode
    /// that is not implemented carries zxid -1.
    pub fn refusal(self, op: i32) -> Refusal {
        let op = OpCode::from_wire(op);
        let DecodeError::Malformed(error) = self else {
            return Refusal { error: Some(ErrorCode::Unimplemented), multi_end: false, close: true };
        };
        if matches!(op, Some(OpCode::Auth | OpCode::Sasl)) {
            return Refusal { error: None, multi_end: false, close: true };
        }
        let code = match (op, error) {
            (Some(OpCode::SetData | OpCode::SetAcl), ReadError::Null) => ErrorCode::BadArguments,
            (Some(OpCode::RemoveWatches), ReadError::Null) => ErrorCode::NoWatcher,
            _ => ErrorCode::MarshallingError,
        };
        let multi_end = matches!((op, error), (Some(OpCode::MultiRead), ReadError::Null | ReadError::BadOp(_)));
        Refusal { error: Some(code), multi_end, close: false }
    }
}

// Bodies of replies.

/// Body of a reply.
#[derive(Clone, PartialEq, Debug)]
pub enum Response<'a> {
    /// delete, ping, closeSession, auth, setWatches, setWatches2, removeWatches, checkWatches; ClickHouse Keeper's checks and
    /// removals.
    Empty,
    /// create, createIfNotExists: the final path; sync: the request's path, null included.
    Path(Option<Cow<'a, str>>),
    /// create2, createContainer, createTTL: the final path.
    Created { path: Cow<'a, str>, stat: Stat },
    /// exists, setData, setACL.
    Stat(Stat),
    /// getData; reconfig, with the text of the new configuration.
    Data { data: Option<&'a [u8]>, stat: Stat },
    /// getACL.
    Acl { acl: AclList<'a>, stat: Stat },
    /// getChildren: names; getEphemerals, listRecursive: paths.
    Strings(StrList<'a>),
    /// getChildren2, filteredList: names.
    Children2 { children: StrList<'a>, stat: Stat },
    /// listWithStatsAndData.
    Listing(Listing<'a>),
    /// multi, multiRead.
    Multi(List<'a, MultiResult<'a>>),
    /// getAllChildrenNumber: all descendants.
    Count(i32),
    /// addWatch: an error code, always 0.
    AddWatch(i32),
    /// whoAmI.
    WhoAmI(List<'a, ClientInfo<'a>>),
    /// sasl.
    Token(Option<&'a [u8]>),
}

impl<'a> Response<'a> {
    /// Reads the body of a successful reply to a request of this opcode.
    pub fn decode(op: OpCode, body: &'a [u8]) -> Result<Response<'a>, ReadError> {
        let r = &mut Reader::new(body);
        Ok(match op {
            OpCode::Delete
            | OpCode::Ping
            | OpCode::CloseSession
            | OpCode::Auth
            | OpCode::SetWatches
            | OpCode::SetWatches2
            | OpCode::RemoveWatches
            | OpCode::CheckWatches
            | OpCode::CheckNotExists
            | OpCode::CheckStat
            | OpCode::RemoveRecursive
            | OpCode::TryRemove => Response::Empty,
            OpCode::Create | OpCode::Sync | OpCode::CreateIfNotExists => Response::Path(r.string()?),
            OpCode::Create2 | OpCode::CreateContainer | OpCode::CreateTtl => {
                Response::Created { path: r.required_string()?, stat: r.stat()? }
            }
            OpCode::Exists | OpCode::SetData | OpCode::SetAcl => Response::Stat(r.stat()?),
            OpCode::GetData | OpCode::Reconfig => Response::Data { data: r.buffer()?, stat: r.stat()? },
            OpCode::GetAcl => Response::Acl { acl: List::read_required(r)?, stat: r.stat()? },
            OpCode::GetChildren | OpCode::GetEphemerals | OpCode::ListRecursive => {
                Response::Strings(List::read_required(r)?)
            }
            OpCode::GetChildren2 | OpCode::FilteredList => {
                Response::Children2 { children: List::read_required(r)?, stat: r.stat()? }
            }
            OpCode::ListWithStatsAndData => Response::Listing(Listing::read(r)?),
            OpCode::Multi | OpCode::MultiRead => Response::Multi(multi::read(r)?),
            OpCode::GetAllChildrenNumber => Response::Count(r.i32()?),
            OpCode::AddWatch => Response::AddWatch(r.i32()?),
            OpCode::WhoAmI => Response::WhoAmI(List::read_required(r)?),
            OpCode::Sasl => Response::Token(r.buffer()?),
            OpCode::Notification | OpCode::Check | OpCode::DeleteContainer | OpCode::CreateSession | OpCode::Error => {
                return Err(ReadError::BadOp(op.wire()));
            }
        })
    }

    pub fn encode(&self, w: &mut Writer<'_>) {
        match self {
            Response::Empty => {}
            Response::Path(path) => w.nullable_string(path.as_deref()),
            Response::Created { path, stat } => {
                w.string(path);
                w.stat(stat);
            }
            Response::Stat(stat) => w.stat(stat),
            Response::Data { data, stat } => {
                w.buffer(*data);
                w.stat(stat);
            }
            Response::Acl { acl, stat } => {
                acl.write(w);
                w.stat(stat);
            }
            Response::Strings(strings) => strings.write(w),
            Response::Children2 { children, stat } => {
                children.write(w);
                w.stat(stat);
            }
            Response::Listing(listing) => listing.write(w),
            Response::Multi(results) => multi::write(results, w),
            Response::Count(number) | Response::AddWatch(number) => w.i32(*number),
            Response::WhoAmI(infos) => infos.write(w),
            Response::Token(token) => w.buffer(*token),
        }
    }
}

// Payloads on the byte stream: an `i32` length before each.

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

/// Returns the first payload of received bytes, or `None` if it is not complete yet; it takes [`PREFIX_LEN`] bytes more
/// than its own. The length is checked as soon as it has arrived.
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

// Requests that a client appends to its output.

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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jute::Request;

    fn refusal(op: OpCode, body: &[u8]) -> Refusal {
        Request::decode(op.wire(), body).expect_err("the body is malformed").refusal(op.wire())
    }

    fn stays_open(code: ErrorCode, multi_end: bool) -> Refusal {
        Refusal { error: Some(code), multi_end, close: false }
    }

    #[test]
    fn null_paths_get_an_error_and_keep_the_connection() {
        let body = [0xFF; 64];
        assert_eq!(refusal(OpCode::GetData, &body), stays_open(ErrorCode::MarshallingError, false));
        assert_eq!(refusal(OpCode::SetData, &body), stays_open(ErrorCode::BadArguments, false));
        assert_eq!(refusal(OpCode::SetAcl, &body), stays_open(ErrorCode::BadArguments, false));
        assert_eq!(refusal(OpCode::RemoveWatches, &body), stays_open(ErrorCode::NoWatcher, false));
        assert_eq!(refusal(OpCode::CheckWatches, &body), stays_open(ErrorCode::MarshallingError, false));
    }

    #[test]
    fn malformed_multis_get_a_marshalling_error() {
        let delete_of_null = [0, 0, 0, 2, 0, 0, 0, 0, 0, 0xFF, 0xFF, 0xFF, 0xFF, 0, 0, 0, 0];
        let end = [0xFF, 0xFF, 0xFF, 0xFF, 1, 0xFF, 0xFF, 0xFF, 0xFF];
        let whole = [&delete_of_null[..], &end].concat();
        assert_eq!(refusal(OpCode::Multi, &whole), stays_open(ErrorCode::MarshallingError, false));
        assert_eq!(refusal(OpCode::Multi, &delete_of_null), stays_open(ErrorCode::MarshallingError, false));
        assert_eq!(refusal(OpCode::MultiRead, &delete_of_null), stays_open(ErrorCode::MarshallingError, true));
        assert_eq!(refusal(OpCode::Multi, &[0; 9]), stays_open(ErrorCode::MarshallingError, false));
        assert_eq!(refusal(OpCode::MultiRead, &[0; 8]), stays_open(ErrorCode::MarshallingError, false));
    }

    #[test]
    fn malformed_auth_and_unknown_opcodes_close_the_connection() {
        let silent = Refusal { error: None, multi_end: false, close: true };
        assert_eq!(refusal(OpCode::Auth, &[0; 7]), silent);
        assert_eq!(refusal(OpCode::Sasl, &[]), silent);
        for op in [0, 10, 13, 20, 23, 99, 108, -1, -2, -10, i32::MAX, i32::MIN] {
            let error = Request::decode(op, &[0; 64]).expect_err("no client may send it");
            assert_eq!(error, DecodeError::Unimplemented(op));
            let expected = Refusal { error: Some(ErrorCode::Unimplemented), multi_end: false, close: true };
            assert_eq!(error.refusal(op), expected);
        }
    }
}
