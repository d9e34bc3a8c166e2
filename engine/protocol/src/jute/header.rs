//! The headers that precede every message after the connect exchange.

use super::primitive::{ReadError, Reader, Writer};

/// Header of every request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RequestHeader {
    /// The client's number of the request, echoed in the reply.
    pub xid: i32,
    /// Opcode, perhaps an unknown one: see [`super::OpCode`].
    pub op: i32,
}

impl RequestHeader {
    /// Splits a payload into header and body.
    ///
    /// # Errors
    /// [`ReadError::Truncated`] below 8 bytes: the connection is to be closed.
    pub fn decode(payload: &[u8]) -> Result<(RequestHeader, &[u8]), ReadError> {
        let mut r = Reader::new(payload);
        Ok((RequestHeader { xid: r.i32()?, op: r.i32()? }, r.rest()))
    }

    pub fn encode(&self, w: &mut Writer<'_>) {
        w.i32(self.xid);
        w.i32(self.op);
    }
}

/// Header of every reply and notification.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplyHeader {
    /// The request's number, or one of the reserved xids below.
    pub xid: i32,
    /// The zxid of a write, or else usually the last one that the server has applied.
    pub zxid: i64,
    /// 0 or an error code. A body follows only on 0, with few exceptions.
    pub err: i32,
}

impl ReplyHeader {
    /// Xid of watch events.
    pub const NOTIFICATION: i32 = -1;
    /// Xid of pings. The reply carries it even if the request did not.
    pub const PING: i32 = -2;
    /// Xid that clients use for auth packets.
    pub const AUTH: i32 = -4;
    /// Xid that clients use for setWatches.
    pub const SET_WATCHES: i32 = -8;

    /// Size of the encoded header, in bytes.
    pub const LEN: usize = 16;

    /// Splits a payload into header and body.
    pub fn decode(payload: &[u8]) -> Result<(ReplyHeader, &[u8]), ReadError> {
        let mut r = Reader::new(payload);
        Ok((ReplyHeader { xid: r.i32()?, zxid: r.i64()?, err: r.i32()? }, r.rest()))
    }

    #[inline]
    pub fn encode(&self, w: &mut Writer<'_>) {
        let mut bytes = [0; ReplyHeader::LEN];
        bytes[..4].copy_from_slice(&self.xid.to_be_bytes());
        bytes[4..12].copy_from_slice(&self.zxid.to_be_bytes());
        bytes[12..].copy_from_slice(&self.err.to_be_bytes());
        w.raw(&bytes);
    }
}
