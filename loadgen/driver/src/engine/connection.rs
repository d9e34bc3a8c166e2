//! Connection of one session: buffers, handshake, operations in flight.

use super::authentication::Authentication;
use super::clock::{Clock, MILLISECOND, Nanos, SECOND};
use super::connect_options::ConnectOptions;
use super::stream::Stream;
use super::{Failure, Result};
use crate::op_kind::OpKind;
use mio::net::TcpStream;
use mio::{Interest, Registry, Token};
use ringkeeper_protocol::error_code::ErrorCode;
use ringkeeper_protocol::jute::{
    ConnectRequest, ConnectResponse, ReplyHeader, Request, WatcherEvent, append_connect_request, append_request,
};
use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;

/// Maximum length of a reply. Servers have no limit; this only detects a peer that speaks another protocol.
const MAX_FRAME_BYTES: usize = 1 << 30;
const LENGTH_PREFIX_BYTES: usize = 4;
/// The password that a client sends when it requests a new session.
const NO_PASSWORD: [u8; 16] = [0; 16];
const SESSION_EXPIRED: i32 = ErrorCode::SessionExpired as i32;
const AUTHENTICATION_REQUIRED: i32 = ErrorCode::SessionClosedRequireSaslAuth as i32;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum State {
    Connecting,
    /// The connect request, or the authentication that follows it, awaits its response.
    Handshaking,
    Ready,
    /// The request to close the session awaits its response.
    Closing,
    Closed,
}

/// An operation that awaits its reply.
#[derive(Clone, Copy, Debug)]
pub struct InFlight {
    /// Time for which the operation was scheduled. Latency counts from it, to avoid coordinated omission.
    pub intended: Nanos,
    /// Time at which the request was appended to the output.
    pub sent: Nanos,
    /// Number by which the job recognises the operation.
    pub tag: u32,
    pub kind: OpKind,
}

/// A decoded frame from the server. A zxid is that of the transaction, or the newest one that the server had applied.
#[derive(Debug)]
pub enum ConnectionEvent<'a> {
    /// The session was established or resumed, and accepts requests.
    Session,
    /// The reply to an operation. It has a body only if `err` is 0.
    Reply {
        op: InFlight,
        zxid: i64,
        err: i32,
        body: &'a [u8],
    },
    /// A watch event. The zxid is -1 if the server does not send it.
    Event {
        zxid: i64,
        event: WatcherEvent<'a>,
    },
    Pong {
        sent: Nanos,
    },
    SessionClosed {
        zxid: i64,
    },
}

/// Identity with which a client continues its session on another connection. The default is that of a client without a
/// session.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Identity {
    /// Session ID; 0 requests a new session.
    pub(super) session: i64,
    pub(super) passwd: Vec<u8>,
    /// Newest zxid that the client has seen: a server that is behind it must not serve the client.
    pub(super) last_zxid: i64,
}

/// A non-blocking connection to one server, with pipelined requests.
#[derive(Debug)]
pub struct Connection {
    pub stream: Stream,
    pub state: State,
    pub server: SocketAddr,
    /// Operations that await a reply, in the order of their xids.
    pub in_flight: VecDeque<InFlight>,
    pub started_at: Nanos,
    identity: Identity,
    /// `None` without credentials, and after the handshake.
    authentication: Option<Box<Authentication>>,
    /// Session timeout: the requested one, then the granted one.
    session_timeout: Nanos,
    /// Encoded requests that have not been written completely.
    out: Vec<u8>,
    /// Bytes of `out` that have been written to the stream.
    written: usize,
    /// Start of a frame whose remainder has not arrived yet.
    partial: Vec<u8>,
    /// Length to which a reply that spans several reads is truncated.
    reply_limit: Option<usize>,
    /// Bytes of a truncated reply that have yet to arrive.
    to_discard: usize,
    next_xid: i32,
    /// Xid that the next reply must have.
    awaited_xid: i32,
    last_sent_at: Nanos,
    last_received_at: Nanos,
    /// `None` unless a ping awaits its reply.
    ping_sent_at: Option<Nanos>,
}

impl Connection {
    /// Starts to connect, for a new session or to continue one. The connection's events come with `token`.
    pub fn connect(
        server: SocketAddr,
        connect_options: &ConnectOptions,
        identity: Identity,
        registry: &Registry,
        token: Token,
        now: Nanos,
    ) -> Result<Connection> {
        let connect_failure = |cause| Failure::Connect { server: server.to_string(), cause };
        let tls = connect_options.security.begin_tls(server).map_err(connect_failure)?;
        let mut socket = TcpStream::connect(server).map_err(connect_failure)?;
        let registered = registry.register(&mut socket, token, Interest::READABLE | Interest::WRITABLE);
        registered.map_err(|cause| Failure::Local { resource: "epoll", cause })?;
        Ok(Connection {
            stream: Stream::new(socket, tls),
            state: State::Connecting,
            server,
            in_flight: VecDeque::new(),
            started_at: now,
            identity,
            authentication: Authentication::new(server, &connect_options.security),
            session_timeout: connect_options.session_timeout,
            out: Vec::new(),
            written: 0,
            partial: Vec::new(),
            reply_limit: None,
            to_discard: 0,
            next_xid: 1,
            awaited_xid: 1,
            last_sent_at: now,
            last_received_at: now,
            ping_sent_at: None,
        })
    }

    /// Sends the connect request, if TCP is established by now.
    fn send_connect_request(&mut self, now: Nanos) -> io::Result<()> {
        if let Some(error) = self.stream.socket.take_error()? {
            return Err(error);
        }
        match self.stream.socket.peer_addr() {
            Ok(_) => {}
            Err(e) if e.kind() == io::ErrorKind::NotConnected => return Ok(()),
            Err(e) => return Err(e),
        }
        self.stream.socket.set_nodelay(true)?;
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: self.identity.last_zxid,
            timeout_ms: i32::try_from(self.session_timeout / MILLISECOND).unwrap_or(i32::MAX),
            session_id: self.identity.session,
            passwd: Some(if self.identity.session == 0 { &NO_PASSWORD } else { &self.identity.passwd }),
            read_only: Some(false),
        };
        append_connect_request(&mut self.out, &request);
        self.state = State::Handshaking;
        self.last_sent_at = now;
        self.last_received_at = now;
        self.flush()
    }

    /// Returns the identity that continues this session on another connection.
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// Returns the buffer to which the next request is to be appended, and its xid. Follow up with
    /// [`Connection::mark_sent`].
    pub fn request_buffer(&mut self) -> (&mut Vec<u8>, i32) {
        (&mut self.out, self.next_xid)
    }

    /// Allows replies to be truncated to `limit` bytes, so that long ones are not copied. A reply still counts as
    /// received only when its last byte has arrived.
    pub fn truncate_replies(&mut self, limit: usize) {
        self.reply_limit = Some(limit);
    }

    /// Appends a request to the output, and records it.
    pub fn send(&mut self, request: &Request<'_>, op: InFlight) {
        append_request(&mut self.out, self.next_xid, request);
        self.mark_sent(op);
    }

    /// Records a request that was appended to the output.
    pub fn mark_sent(&mut self, op: InFlight) {
        self.next_xid = xid_after(self.next_xid);
        self.last_sent_at = op.sent;
        self.in_flight.push_back(op);
    }

    /// Writes the output until the socket would block. The rest follows when it becomes writable.
    pub fn flush(&mut self) -> io::Result<()> {
        while self.written < self.out.len() {
            match self.stream.write(&self.out[self.written..]) {
                Ok(n) => {
                    self.written += n;
                    if self.written < self.out.len() {
                        // The socket's buffer is full. Wait for the next writable event.
                        return Ok(());
                    }
                }
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(e) => return Err(e),
            }
        }
        self.out.clear();
        self.written = 0;
        self.stream.flush()
    }

    /// Handles readiness of the socket: reads all replies, then writes the output. `handle` is called with each frame,
    /// and with `None` after each read, so that it can refill the pipeline. The frames of the handshake yield a single
    /// `Session` event, and no `None` is passed before it or after the session was closed.
    pub fn handle_io(
        &mut self,
        scratch: &mut [u8],
        clock: Clock,
        is_read_closed: bool,
        mut handle: impl FnMut(&mut Connection, Option<ConnectionEvent<'_>>, Nanos) -> Result<()>,
    ) -> Result<()> {
        if self.state == State::Connecting {
            return self.send_connect_request(clock.now()).map_err(|cause| self.disconnect_failure(Some(cause)));
        }
        loop {
            let n = match self.stream.read(scratch) {
                Ok(0) => return Err(self.disconnect_failure(None)),
                Ok(n) => n,
                Err(e) if e.kind() == io::ErrorKind::Interrupted => continue,
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => break,
                Err(e) => return Err(self.disconnect_failure(Some(e))),
            };
            let now = clock.now();
            self.receive(&scratch[..n], now, |connection, event| handle(connection, Some(event), now))?;
            match self.state {
                State::Closed => return Ok(()),
                // No request may overtake the authentication.
                State::Handshaking => {}
                _ => handle(self, None, now)?,
            }
            // A short read emptied the socket; only the end of the stream could still follow.
            if n < scratch.len() && !is_read_closed {
                break;
            }
        }
        self.flush().map_err(|cause| self.disconnect_failure(Some(cause)))
    }

    /// Takes bytes that were read at `now`, and passes on all complete replies in them.
    fn receive(
        &mut self,
        bytes: &[u8],
        now: Nanos,
        mut handle: impl FnMut(&mut Connection, ConnectionEvent<'_>) -> Result<()>,
    ) -> Result<()> {
        self.last_received_at = now;
        let (discarded, bytes) = bytes.split_at(self.to_discard.min(bytes.len()));
        self.to_discard -= discarded.len();
        if self.to_discard > 0 {
            return Ok(());
        }
        if self.partial.is_empty() {
            let used = self.dispatch_frames(bytes, &mut handle)?;
            self.partial.extend_from_slice(&bytes[used..]);
        } else {
            let mut buffered = std::mem::take(&mut self.partial);
            buffered.extend_from_slice(bytes);
            let used = self.dispatch_frames(&buffered, &mut handle)?;
            buffered.drain(..used);
            self.partial = buffered;
        }
        self.truncate_partial();
        Ok(())
    }

    /// Turns an incomplete frame that exceeds the limit into a complete, shorter one.
    fn truncate_partial(&mut self) {
        if let Some(limit) = self.reply_limit
            && let Some((len, payload)) = self.partial.split_first_chunk_mut::<LENGTH_PREFIX_BYTES>()
            && payload.len() >= limit
        {
            self.to_discard = u32::from_be_bytes(*len) as usize - payload.len();
            *len = (limit as u32).to_be_bytes();
            self.partial.truncate(LENGTH_PREFIX_BYTES + limit);
        }
    }

    /// Passes on the frames at the front of `bytes`. Returns the number of bytes they took.
    fn dispatch_frames(
        &mut self,
        bytes: &[u8],
        handle: &mut impl FnMut(&mut Connection, ConnectionEvent<'_>) -> Result<()>,
    ) -> Result<usize> {
        let mut rest = bytes;
        while let Some((prefix, tail)) = rest.split_first_chunk::<LENGTH_PREFIX_BYTES>() {
            let stated_len = i32::from_be_bytes(*prefix);
            let len = usize::try_from(stated_len).ok().filter(|&len| len <= MAX_FRAME_BYTES);
            let len = len.ok_or_else(|| self.protocol_violation(format!("frame of {stated_len} bytes")))?;
            let Some((payload, tail)) = tail.split_at_checked(len) else { break };
            rest = tail;
            let event = if self.state != State::Handshaking {
                self.decode_frame(payload)?
            } else if self.continue_handshake(payload)? {
                ConnectionEvent::Session
            } else {
                continue;
            };
            handle(self, event)?;
        }
        Ok(bytes.len() - rest.len())
    }

    fn decode_frame<'a>(&mut self, payload: &'a [u8]) -> Result<ConnectionEvent<'a>> {
        let (header, body) = ReplyHeader::decode(payload)
            .map_err(|_| self.protocol_violation(format!("reply of {} bytes", payload.len())))?;
        // A ping that was rejected for lack of authentication is reported by `check_session` below.
        if header.xid == ReplyHeader::PING && header.err != AUTHENTICATION_REQUIRED {
            let sent = self
                .ping_sent_at
                .take()
                .ok_or_else(|| self.protocol_violation("reply to a ping that was not sent".into()))?;
            return Ok(ConnectionEvent::Pong { sent });
        }
        if header.xid == ReplyHeader::NOTIFICATION {
            let event = WatcherEvent::decode(body);
            let event = event.map_err(|_| self.protocol_violation(format!("event of {} bytes", body.len())))?;
            return Ok(ConnectionEvent::Event { zxid: header.zxid, event });
        }
        if header.err != 0 {
            self.check_session(header.err)?;
        }
        if header.xid != self.awaited_xid {
            let server = self.server.to_string();
            return Err(Failure::SkippedReply { server, received: header.xid, expected: self.awaited_xid });
        }
        self.identity.last_zxid = self.identity.last_zxid.max(header.zxid);
        if let Some(op) = self.in_flight.pop_front() {
            self.awaited_xid = xid_after(self.awaited_xid);
            Ok(ConnectionEvent::Reply { op, zxid: header.zxid, err: header.err, body })
        } else if self.state == State::Closing {
            Ok(ConnectionEvent::SessionClosed { zxid: header.zxid })
        } else {
            Err(self.protocol_violation(format!("reply to xid {}, which was not sent", header.xid)))
        }
    }

    /// Fails if an error code concerns the session, and not one request.
    fn check_session(&self, err: i32) -> Result<()> {
        match err {
            SESSION_EXPIRED => {
                Err(Failure::SessionExpired { server: self.server.to_string(), session: self.identity.session })
            }
            AUTHENTICATION_REQUIRED => Err(Failure::Unauthenticated { server: self.server.to_string() }),
            _ => Ok(()),
        }
    }

    /// Takes a frame of the handshake. Returns true if the session can take requests now.
    #[cold]
    fn continue_handshake(&mut self, payload: &[u8]) -> Result<bool> {
        let is_ready = match &mut self.authentication {
            Some(authentication) if authentication.is_started() => match ReplyHeader::decode(payload) {
                Ok((header, body)) => authentication.on_reply(&header, body, &mut self.out)?,
                Err(_) => return Err(self.protocol_violation(format!("reply of {} bytes", payload.len()))),
            },
            _ => {
                self.on_connect_response(payload)?;
                self.authentication
                    .as_mut()
                    .map_or(Ok(true), |authentication| authentication.send_next(&mut self.out))?
            }
        };
        if is_ready {
            self.state = State::Ready;
            self.authentication = None;
        }
        Ok(is_ready)
    }

    fn on_connect_response(&mut self, payload: &[u8]) -> Result<()> {
        let response = ConnectResponse::decode(payload)
            .map_err(|_| self.protocol_violation(format!("connect response of {} bytes", payload.len())))?;
        if response.timeout_ms <= 0 || response.session_id == 0 {
            return Err(Failure::SessionExpired { server: self.server.to_string(), session: self.identity.session });
        }
        self.identity.session = response.session_id;
        self.identity.passwd = response.passwd.to_vec();
        self.session_timeout = response.timeout_ms as Nanos * MILLISECOND;
        Ok(())
    }

    /// Pings if the session is idle, and fails if the handshake or the server has timed out. `all_read` is false if
    /// replies may be waiting unread, in which case the read timeout is not checked.
    pub fn check_liveness(&mut self, now: Nanos, connect_timeout: Nanos, all_read: bool) -> Result<()> {
        let failure = match self.state {
            State::Connecting | State::Handshaking => self.handshake_timeout_failure(now, connect_timeout),
            State::Ready => match self.keep_alive(now) {
                Err(cause) => Some(self.disconnect_failure(Some(cause))),
                Ok(()) if all_read => self.read_timeout_failure(now),
                Ok(()) => None,
            },
            State::Closing | State::Closed => None,
        };
        failure.map_or(Ok(()), Err)
    }

    /// Sends a ping if nothing was sent for a third of the session timeout, as client libraries do. At most one is in
    /// flight.
    fn keep_alive(&mut self, now: Nanos) -> io::Result<()> {
        if self.ping_sent_at.is_some() || now.saturating_sub(self.last_sent_at) < self.session_timeout / 3 {
            return Ok(());
        }
        self.ping(now);
        self.flush()
    }

    /// Appends a ping to the output, unless one is in flight.
    pub fn ping(&mut self, now: Nanos) {
        if self.ping_sent_at.is_none() {
            append_request(&mut self.out, ReplyHeader::PING, &Request::Ping);
            self.ping_sent_at = Some(now);
            self.last_sent_at = now;
        }
    }

    /// Returns a failure if nothing was received for two thirds of the session timeout.
    fn read_timeout_failure(&self, now: Nanos) -> Option<Failure> {
        let idle = now.saturating_sub(self.last_received_at);
        (idle > self.session_timeout / 3 * 2).then(|| Failure::Unresponsive {
            server: self.server.to_string(),
            in_flight: self.in_flight.len(),
            millis: idle / MILLISECOND,
        })
    }

    pub fn session(&self) -> i64 {
        self.identity.session
    }

    /// Returns the session timeout; after the handshake, the negotiated one.
    pub fn timeout(&self) -> Nanos {
        self.session_timeout
    }

    /// Sends the request to close the session. Its response arrives as a `SessionClosed` event.
    pub fn close_session(&mut self) -> io::Result<()> {
        append_request(&mut self.out, self.next_xid, &Request::CloseSession);
        self.state = State::Closing;
        self.flush()
    }

    /// Returns the failure of a connection that ended with `cause`, or was closed by the server if there is none.
    pub fn disconnect_failure(&self, cause: Option<io::Error>) -> Failure {
        let server = self.server.to_string();
        match (self.state, cause) {
            // A connection that is accepted and then reset before the first request was ended by the server, not by the
            // network.
            (State::Connecting, Some(cause)) if !is_reset(&cause) => Failure::Connect { server, cause },
            // `Stream::read` reports a TLS error as `InvalidData`.
            (State::Handshaking, Some(cause)) if cause.kind() == io::ErrorKind::InvalidData => {
                Failure::Connect { server, cause }
            }
            // The pool fills in the number of established sessions.
            (State::Connecting | State::Handshaking, _) => Failure::Rejected { server, established: 0 },
            (_, cause) => Failure::Lost {
                server,
                in_flight: self.in_flight.len(),
                cause: cause.map_or_else(|| "the server closed it".into(), |e| e.to_string()),
            },
        }
    }

    /// Returns the failure of a handshake that has lasted longer than `limit`.
    fn handshake_timeout_failure(&self, now: Nanos, limit: Nanos) -> Option<Failure> {
        (now.saturating_sub(self.started_at) > limit)
            .then(|| Failure::ConnectTimeout { server: self.server.to_string(), seconds: limit.div_ceil(SECOND) })
    }

    pub fn protocol_violation(&self, violation: String) -> Failure {
        Failure::Protocol { server: self.server.to_string(), violation }
    }
}

fn is_reset(cause: &io::Error) -> bool {
    matches!(cause.kind(), io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset)
}

/// Returns the next xid. It wraps around to 1, because the others are reserved for pings, events and authentication.
fn xid_after(xid: i32) -> i32 {
    xid.checked_add(1).unwrap_or(1)
}
