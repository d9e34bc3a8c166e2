//! What a client's connect request and its first reads show about the protocol that it speaks.

use crate::frontend::protocol::{Dialect, WideXids};
use crate::ids::Instant;
use crate::jute::{ConnectRequest, ConnectResponse, OpCode, append_connect_response, clickhouse};

#[derive(Debug, Default)]
pub struct Handshake {
    requested_at: Instant,
    /// The client has asked for a new session, instead of resuming one.
    opens_session: bool,
    /// The zxid with which the client has resumed its session, until a request whose reply may show a newer state.
    resumed_at: Option<i64>,
    /// The readOnly byte. A client that sends it expects it in the response.
    read_only: Option<bool>,
    /// Version that the response repeats.
    version: i32,
    wide_xids: Option<WideXids>,
    dialect: Dialect,
}

impl Handshake {
    pub fn new(now: Instant, request: &ConnectRequest<'_>, form: clickhouse::Handshake, opens_session: bool) -> Self {
        Handshake {
            requested_at: now,
            opens_session,
            resumed_at: (request.session_id != 0).then_some(request.last_zxid_seen),
            read_only: request.read_only,
            version: if form == clickhouse::Handshake::default() { 0 } else { request.protocol_version },
            wide_xids: form.wide_xids.then(WideXids::default),
            ..Handshake::default()
        }
    }

    pub fn requested_at(&self) -> Instant {
        self.requested_at
    }

    pub fn opens_session(&self) -> bool {
        self.opens_session
    }

    pub fn resumed_at(&self) -> Option<i64> {
        self.resumed_at
    }

    pub fn wide_xids(&mut self) -> Option<&mut WideXids> {
        self.wide_xids.as_mut()
    }

    pub fn dialect(&self) -> Dialect {
        self.dialect
    }

    /// Appends the connect response, with only the fields that the client knows. `None`: the session has expired.
    pub fn respond(&self, out: &mut Vec<u8>, session: Option<(i64, i32, &[u8; 16])>, read_only: bool) {
        let (read_only, protocol_version) = (self.read_only.map(|_| read_only), self.version);
        let response = session.map_or(ConnectResponse::expired(read_only), |(session_id, timeout_ms, passwd)| {
            ConnectResponse { protocol_version, timeout_ms, session_id, passwd, read_only }
        });
        append_connect_response(out, &response);
    }

    /// Notes that the client has asked for the extensions of ClickHouse Keeper.
    pub fn asked_for_extensions(&mut self) {
        self.dialect = Dialect::ClickHouse;
    }

    /// Notes the opcode of each request.
    pub fn note_request(&mut self, op: Option<OpCode>) {
        if !matches!(op, Some(OpCode::SetWatches | OpCode::SetWatches2 | OpCode::Auth | OpCode::Sasl)) {
            self.resumed_at = None;
        }
    }
}
