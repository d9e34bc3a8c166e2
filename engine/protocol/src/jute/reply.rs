//! Appends replies and notifications to a server's output.

use super::connect::ConnectResponse;
use super::framing::{PREFIX_LEN, append_payload};
use super::header::ReplyHeader;
use super::list::Item;
use super::multi::{self, MultiResult};
use super::opcode::OpCode;
use super::primitive::{STAT_LEN, Writer};
use super::response::Response;
use super::watcher_event::WatcherEvent;
use crate::error_code::ErrorCode;
use crate::ids::Stat;
use std::borrow::Cow;

/// Size of most results of a multi: a header, and a stat or a path.
const TYPICAL_RESULT_BYTES: usize = multi::HEADER_LEN + STAT_LEN;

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
    /// Offset of the reply's length prefix in the output.
    start: usize,
    /// The reply is complete or suspended, so dropping this value does not remove it.
    keep_on_drop: bool,
}

/// The position of one result in the reply to ClickHouse Keeper's multiRead.
#[derive(Debug)]
pub struct ReplyPart {
    /// Offset of the result's body in the reply.
    body_offset: usize,
}

/// A vector of a reply whose elements are still being appended.
#[derive(Clone, Copy, Debug, Default)]
pub struct Vector {
    /// Offset of its count in the reply.
    count_offset: usize,
    /// Number of elements so far.
    pub len: usize,
}

impl<'o> ReplyFrame<'o> {
    #[inline]
    pub fn begin(out: &'o mut Vec<u8>, xid: i32) -> ReplyFrame<'o> {
        let start = out.len();
        let mut writer = Writer::new(out);
        // `finish` fills in the length, the zxid and the error.
        writer.i32(0);
        ReplyHeader { xid, zxid: 0, err: 0 }.encode(&mut writer);
        ReplyFrame { writer, start, keep_on_drop: false }
    }

    /// Continues a suspended reply, which is all that `out` holds.
    #[inline]
    pub fn resume(out: &'o mut Vec<u8>) -> ReplyFrame<'o> {
        ReplyFrame { writer: Writer::new(out), start: 0, keep_on_drop: false }
    }

    /// Leaves the unfinished reply in its buffer. Offsets within it stay valid if it is moved to another one.
    #[inline]
    pub fn suspend(mut self) {
        self.keep_on_drop = true;
    }

    /// Returns bytes of the reply, by their offsets.
    #[inline]
    pub fn written(&self, range: core::ops::Range<usize>) -> &[u8] {
        &self.writer.written()[self.start..][range]
    }

    /// Removes everything after the first `len` bytes of the reply.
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
        let count_offset = self.len();
        self.writer.i32(0);
        Vector { count_offset, len: 0 }
    }

    pub fn push<'s, T: Item<'s>>(&mut self, vector: &mut Vector, item: &T) {
        item.write(&mut self.writer);
        vector.len += 1;
    }

    /// Writes the vector's count.
    #[inline]
    pub fn end_vector(&mut self, vector: Vector) {
        self.writer.patch_i32(self.start + vector.count_offset, vector.len as i32);
    }

    /// Returns the length of the reply so far, including its length prefix.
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

    /// Appends a vector of strings (children) whose length is not known in advance.
    pub fn strings<'s>(&mut self, strings: impl IntoIterator<Item = &'s str>) {
        self.vector(strings.into_iter().map(Cow::Borrowed));
    }

    /// Appends a vector (an ACL, identities) whose length is not known in advance.
    pub fn vector<'s, T: Item<'s>>(&mut self, items: impl IntoIterator<Item = T>) {
        let mut vector = self.begin_vector();
        for item in items {
            self.push(&mut vector, &item);
        }
        self.end_vector(vector);
    }

    /// Reserves capacity for the results of a multi of `count` operations.
    #[inline]
    pub fn reserve_results(&mut self, count: usize) {
        self.writer.reserve(count * TYPICAL_RESULT_BYTES);
    }

    /// Appends one result of a multi; after the last one comes [`ReplyFrame::multi_end`].
    #[inline]
    pub fn multi_result(&mut self, result: &MultiResult<'_>) {
        result.write(&mut self.writer);
    }

    /// Begins a part of ClickHouse Keeper's multiRead; its body follows.
    #[inline]
    pub fn begin_part(&mut self, op: OpCode) -> ReplyPart {
        multi::write_header(&mut self.writer, op, 0);
        ReplyPart { body_offset: self.len() }
    }

    /// Replaces the body of the last part by an error.
    pub fn fail_part(&mut self, part: ReplyPart, error: impl Into<i32>) {
        self.truncate(part.body_offset);
        // The error code is the last field of the part's header.
        self.writer.patch_i32(self.start + part.body_offset - size_of::<i32>(), error.into());
    }

    /// Removes the last part, with its header.
    #[inline]
    pub fn remove_part(&mut self, part: ReplyPart) {
        self.truncate(part.body_offset - multi::HEADER_LEN);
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
        self.keep_on_drop = true;
        let ReplyFrame { writer, start, .. } = &mut self;
        let start = *start;
        let mut err = err.into();
        let mut len = writer.position() - start - PREFIX_LEN;
        if i32::try_from(len).is_err() {
            len = ReplyHeader::LEN;
            err = ErrorCode::SystemError.wire();
            writer.truncate(start + PREFIX_LEN + len);
        }
        // The layout is length (4 bytes), xid (4), zxid (8), error (4).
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
        if !self.keep_on_drop {
            self.writer.truncate(self.start);
        }
    }
}

/// Appends a notification. `kind` is a constant of [`WatcherEvent`]; `zxid` that of the transaction that caused it, or
/// -1 for an event that setWatches has triggered.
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
