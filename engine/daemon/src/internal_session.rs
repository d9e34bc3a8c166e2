//! An internal client session, through which admin commands and the console write to the tree.

use crate::executor::StartProgress;
use ringkeeper_core::acl::Id;
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::ids::SessionId;
use ringkeeper_core::jute::{
    self, ConnectRequest, ConnectResponse, OpCode, ReplyHeader, append_act_for_request, append_audit_as_request,
    append_connect_request, append_end_request, append_request, append_restore_request, append_restore_znodes_request,
};
use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::os::unix::net::UnixStream;
use std::time::Duration;
use thiserror::Error;

/// Timeout for each socket read and write of a session from `open`. It is long enough for many elections.
const REPLY_TIMEOUT: Duration = Duration::from_secs(600);
/// Session timeout to ask for; the server applies its bounds.
const SESSION_TIMEOUT_MS: i32 = 60_000;
/// Maximum length of a reply.
const MAX_REPLY_BYTES: usize = 32 << 20;
/// What a client sends if it has no session password.
pub(crate) const NO_PASSWORD: [u8; 16] = [0; 16];

#[derive(Debug, Error)]
pub(crate) enum InternalSessionError {
    /// The server rejected the request.
    #[error("{operation}: {}", .code.map_or_else(|| "request rejected".to_owned(), |code| format!("{code:?}")))]
    Rejected {
        /// Description of the request.
        operation: String,
        /// Error code; `None` if the number is unknown.
        code: Option<ErrorCode>,
    },
    /// The session could not be opened, or no valid reply arrived, so the outcome is unknown.
    #[error("{}: {}", describe_loss(.0), .0)]
    Lost(#[from] io::Error),
}

fn describe_loss(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::UnexpectedEof | io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset => {
            "the server closed the internal session, possibly because it lost its leader"
        }
        io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => "a request of the internal session timed out",
        _ => "the internal session failed",
    }
}

/// Reply to a successful request.
pub(crate) struct Reply {
    pub(crate) zxid: i64,
    pub(crate) body: Vec<u8>,
}

/// Session of the server with itself, in the usual client protocol. It uses a socket pair, one end of which is handed
/// to an executor like the connection of a client.
pub(crate) struct InternalSession {
    stream: UnixStream,
    pub(crate) id: i64,
    /// Xid of the last request.
    xid: i32,
}

impl InternalSession {
    /// Opens a session with the permissions of the server itself.
    pub(crate) fn open(progress: &StartProgress) -> Result<InternalSession, InternalSessionError> {
        InternalSession::open_with_timeout(progress, REPLY_TIMEOUT)
    }

    /// As [`InternalSession::open`], but the audit log names the operator with this address and these identities.
    pub(crate) fn open_audited_as(
        progress: &StartProgress,
        operator: SocketAddr,
        identities: &[Id],
    ) -> Result<InternalSession, InternalSessionError> {
        let mut session = InternalSession::open(progress)?;
        session.send_with(|bytes, xid| append_audit_as_request(bytes, xid, operator, identities))?;
        session.reply(|| "naming the operator".to_owned())?;
        Ok(session)
    }

    fn open_with_timeout(progress: &StartProgress, timeout: Duration) -> Result<InternalSession, InternalSessionError> {
        let session = InternalSession::open_or_resume(progress, timeout, SessionId::NONE, &NO_PASSWORD)?;
        session.ok_or_else(|| io::Error::other("cannot open an internal session").into())
    }

    /// Opens a session in which the server acts for a client with this address and these identities, and has no other
    /// rights.
    pub(crate) fn open_for(
        progress: &StartProgress,
        timeout: Duration,
        client: SocketAddr,
        identities: &[Id],
    ) -> Result<InternalSession, InternalSessionError> {
        let mut session = InternalSession::open_with_timeout(progress, timeout)?;
        session.send_with(|bytes, xid| append_act_for_request(bytes, xid, client, identities))?;
        session.reply(|| "acting on behalf of a client".to_owned())?;
        Ok(session)
    }

    /// Closes the session, and waits for the confirmation.
    pub(crate) fn close(mut self) -> Result<(), InternalSessionError> {
        self.send(&jute::Request::CloseSession)?;
        self.reply(|| "closing the session".to_owned()).map(drop)
    }

    /// Takes over a client's session, or opens a new one for [`SessionId::NONE`]; `None` if the session has ended or
    /// the password is wrong. `timeout` applies to each socket read and write. Dropping the result closes the session,
    /// even a client's.
    pub(crate) fn open_or_resume(
        progress: &StartProgress,
        timeout: Duration,
        session: SessionId,
        password: &[u8; 16],
    ) -> Result<Option<InternalSession>, InternalSessionError> {
        let handover = progress.handover().ok_or_else(|| io::Error::other("the server is starting"))?;
        let (stream, server_end) = UnixStream::pair()?;
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;
        handover.push_internal(server_end.into());
        let mut opened = InternalSession { stream, id: 0, xid: 0 };
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: 0,
            timeout_ms: SESSION_TIMEOUT_MS,
            session_id: session.0,
            passwd: Some(password),
            read_only: Some(false),
        };
        let mut bytes = Vec::new();
        append_connect_request(&mut bytes, &request);
        opened.stream.write_all(&bytes)?;
        let payload = opened.read_payload()?;
        opened.id = ConnectResponse::decode(&payload).map_err(io::Error::other)?.session_id;
        // The server responds with session ID 0 if the session is closed or expired.
        Ok((opened.id != 0).then_some(opened))
    }

    #[cfg(test)]
    pub(crate) fn over(stream: UnixStream, id: i64) -> InternalSession {
        InternalSession { stream, id, xid: 0 }
    }

    /// Sends a request; [`InternalSession::reply`] returns the reply to the oldest one.
    pub(crate) fn send(&mut self, request: &jute::Request<'_>) -> Result<(), InternalSessionError> {
        self.send_with(|bytes, xid| append_request(bytes, xid, request))
    }

    /// Sends what `append` encodes with the next xid.
    fn send_with(&mut self, append: impl FnOnce(&mut Vec<u8>, i32)) -> Result<(), InternalSessionError> {
        let mut bytes = Vec::new();
        self.xid += 1;
        append(&mut bytes, self.xid);
        Ok(self.stream.write_all(&bytes)?)
    }

    /// Replaces the tree by the snapshot whose chunks are below `path`.
    pub(crate) fn restore(&mut self, path: &str) -> Result<Reply, InternalSessionError> {
        self.send_with(|bytes, xid| append_restore_request(bytes, xid, path))?;
        self.reply(|| "replacing the tree".to_owned())
    }

    /// Sends an encoded batch of a subtree restore.
    pub(crate) fn send_restored_znodes(&mut self, batch: &[u8]) -> Result<(), InternalSessionError> {
        self.send_with(|bytes, xid| append_restore_znodes_request(bytes, xid, |writer| writer.raw(batch)))
    }

    /// Permanently stops the ensemble's service.
    pub(crate) fn end_service(&mut self) -> Result<Reply, InternalSessionError> {
        self.send_with(append_end_request)?;
        self.reply(|| "permanently stopping the service".to_owned())
    }

    /// Waits for the reply to the oldest unanswered request. `operation` describes it in the error if it was rejected.
    pub(crate) fn reply(&mut self, operation: impl FnOnce() -> String) -> Result<Reply, InternalSessionError> {
        let payload = self.read_payload()?;
        let (header, body) = ReplyHeader::decode(&payload).map_err(io::Error::other)?;
        match header.err {
            0 => Ok(Reply { zxid: header.zxid, body: body.to_vec() }),
            err => Err(InternalSessionError::Rejected { operation: operation(), code: ErrorCode::from_wire(err) }),
        }
    }

    /// Returns the names of a znode's children; none if there is no such znode.
    pub(crate) fn children(&mut self, path: &str) -> Result<Vec<String>, InternalSessionError> {
        self.send(&jute::Request::GetChildren { path: path.into(), watch: false })?;
        let reply = match self.reply(|| path.to_owned()) {
            Err(InternalSessionError::Rejected { code: Some(ErrorCode::NoNode), .. }) => return Ok(Vec::new()),
            reply => reply?,
        };
        match jute::Response::decode(OpCode::GetChildren, &reply.body) {
            Ok(jute::Response::Strings(names)) => Ok(names.iter().map(std::borrow::Cow::into_owned).collect()),
            other => Err(io::Error::other(format!("unexpected response to getChildren: {other:?}")).into()),
        }
    }

    fn read_payload(&mut self) -> io::Result<Vec<u8>> {
        let mut length = [0; 4];
        self.stream.read_exact(&mut length)?;
        let length = u32::from_be_bytes(length) as usize;
        if length > MAX_REPLY_BYTES {
            return Err(io::Error::other(format!("a reply has {length} bytes, but the limit is {MAX_REPLY_BYTES}")));
        }
        let mut payload = vec![0; length];
        self.stream.read_exact(&mut payload)?;
        Ok(payload)
    }
}

impl Drop for InternalSession {
    /// Sends a close request without waiting, so that the session does not live until its timeout. This has no effect
    /// if a restore has already closed the session, or if the server has stopped.
    fn drop(&mut self) {
        let _ = self.send(&jute::Request::CloseSession);
    }
}
