//! The connect exchange, which opens or resumes a session.

use super::clickhouse::{Handshake, handshake_flag_bytes};
use super::primitive::{ReadError, Reader, Writer};

/// First payload of a client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ConnectRequest<'a> {
    /// 0, or the version of a [`Handshake`] of ClickHouse's client. Any other value is treated as 0.
    pub protocol_version: i32,
    /// Newest zxid that the client has seen. A server that is behind it must not serve the client.
    pub last_zxid_seen: i64,
    /// Session timeout that the client asks for, milliseconds.
    pub timeout_ms: i32,
    /// Session to resume; 0 asks for a new one.
    pub session_id: i64,
    /// Password of that session: servers issue 16 bytes, but any length is decoded.
    pub passwd: Option<&'a [u8]>,
    /// True if the client accepts a read-only server. `None`: the client left the byte out, and expects none in the
    /// response.
    pub read_only: Option<bool>,
}

impl<'a> ConnectRequest<'a> {
    /// Returns the options of ClickHouse's client in a connect request.
    pub fn handshake(payload: &[u8]) -> Result<Handshake, ReadError> {
        let mut r = Reader::new(payload);
        Handshake::read(r.i32()?, &mut r)
    }

    pub fn decode(payload: &'a [u8]) -> Result<ConnectRequest<'a>, ReadError> {
        let mut r = Reader::new(payload);
        let protocol_version = r.i32()?;
        // Skips the options of ClickHouse's client, which `handshake` returns.
        Handshake::read(protocol_version, &mut r)?;
        Ok(ConnectRequest {
            protocol_version,
            last_zxid_seen: r.i64()?,
            timeout_ms: r.i32()?,
            session_id: r.i64()?,
            passwd: r.buffer()?,
            // The byte is optional, and its absence is the only possible error.
            read_only: r.bool().ok(),
        })
    }

    pub fn encode(&self, w: &mut Writer<'_>) {
        w.i32(self.protocol_version);
        // The option flags of ClickHouse's handshake, if this version has any, are all off.
        w.raw(&[0; 2][..handshake_flag_bytes(self.protocol_version)]);
        w.i64(self.last_zxid_seen);
        w.i32(self.timeout_ms);
        w.i64(self.session_id);
        w.buffer(self.passwd);
        if let Some(read_only) = self.read_only {
            w.bool(read_only);
        }
    }
}

/// First payload of a server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ConnectResponse<'a> {
    /// 0, or the client's if that is the version of a [`Handshake`] that the server accepts.
    pub protocol_version: i32,
    /// Session timeout granted, milliseconds; 0 if the session to resume has expired.
    pub timeout_ms: i32,
    /// The session; 0 if it is gone.
    pub session_id: i64,
    /// 16 bytes: the C client accepts no other length. All 0 if the session is gone.
    pub passwd: &'a [u8],
    /// True if the server is read-only. `None` leaves the byte out, for a client that left it out.
    pub read_only: Option<bool>,
}

impl<'a> ConnectResponse<'a> {
    /// Returns the response to a client whose session is gone, or whose password is wrong.
    pub const fn expired(read_only: Option<bool>) -> ConnectResponse<'static> {
        ConnectResponse { protocol_version: 0, timeout_ms: 0, session_id: 0, passwd: &[0; 16], read_only }
    }

    pub fn decode(payload: &'a [u8]) -> Result<ConnectResponse<'a>, ReadError> {
        let mut r = Reader::new(payload);
        Ok(ConnectResponse {
            protocol_version: r.i32()?,
            timeout_ms: r.i32()?,
            session_id: r.i64()?,
            passwd: r.buffer()?.ok_or(ReadError::Null)?,
            // The byte is optional, and its absence is the only possible error.
            read_only: r.bool().ok(),
        })
    }

    pub fn encode(&self, w: &mut Writer<'_>) {
        w.i32(self.protocol_version);
        w.i32(self.timeout_ms);
        w.i64(self.session_id);
        w.buffer(Some(self.passwd));
        if let Some(read_only) = self.read_only {
            w.bool(read_only);
        }
    }
}
