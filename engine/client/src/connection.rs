//! One connection to one server: framing, the session handshake and SASL authentication.

use crate::client::Options;
use crate::stream::Stream;
use ringkeeper_protocol::jute::{
    ConnectRequest, ConnectResponse, Reader, ReplyHeader, Request, append_connect_request, append_request,
    first_payload,
};
use ringkeeper_protocol::sasl::Initiator;
use std::fmt;
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Longest payload that is accepted, in bytes: far above what servers send (a list of all children can be long), far
/// below a length that could exhaust the memory of a tool's machine.
const MAX_PAYLOAD: usize = 512 << 20;

/// Reading half of a connection.
pub(crate) struct Connection {
    stream: Stream,
    /// Received bytes that were not yet returned as a frame.
    buffer: Vec<u8>,
}

/// Session that a server has granted.
pub(crate) struct Granted {
    pub timeout: Duration,
    pub session_id: i64,
    /// The session's password, which is needed to resume it.
    pub passwd: Vec<u8>,
    pub read_only: bool,
}

/// Result of opening a connection.
pub(crate) enum Opened {
    Granted(Connection, Granted),
    /// The session has expired.
    Expired,
}

/// Result of a SASL exchange on a working connection.
pub(crate) enum SaslOutcome {
    Authenticated,
    /// The credentials are unusable or rejected, or the server did not prove its identity. Holds the reason.
    Failed(String),
}

impl Connection {
    /// Connects and requests the session of `request`. The response must arrive within `timeout` of the call. A failure
    /// can take longer, because the TCP connect, each read of the TLS handshake and each write get the full `timeout`.
    pub(crate) fn open(
        (host, address): (&str, SocketAddr),
        request: &ConnectRequest<'_>,
        options: &Options,
        timeout: Duration,
    ) -> io::Result<Opened> {
        let deadline = Instant::now() + timeout;
        let stream = TcpStream::connect_timeout(&address, timeout)?;
        stream.set_nodelay(true)?;
        stream.set_write_timeout(Some(timeout))?;
        let stream = Stream::establish(stream, options.tls.as_ref(), host, timeout)?;
        let mut connection = Connection { stream, buffer: Vec::new() };
        let mut out = Vec::new();
        append_connect_request(&mut out, request);
        connection.stream.write_all(&out)?;
        let frame = connection
            .read_frame_until(deadline)?
            .ok_or_else(|| io::Error::new(ErrorKind::TimedOut, "server accepts connections but does not respond"))?;
        let response = ConnectResponse::decode(&frame).map_err(protocol_error)?;
        // A server reports an expired session as a timeout of 0 or less.
        let Ok(timeout @ 1..) = u64::try_from(response.timeout_ms) else { return Ok(Opened::Expired) };
        let granted = Granted {
            timeout: Duration::from_millis(timeout),
            session_id: response.session_id,
            passwd: response.passwd.to_vec(),
            read_only: response.read_only == Some(true),
        };
        Ok(Opened::Granted(connection, granted))
    }

    /// Authenticates the client by SASL, before any other request.
    ///
    /// # Errors
    /// The connection has failed or timed out, so another server may be tried.
    pub(crate) fn authenticate_sasl(
        &mut self,
        host: &str,
        login: &Login,
        timeout: Duration,
    ) -> io::Result<SaslOutcome> {
        let deadline = Instant::now() + timeout;
        let mut initiator = match (login.0)(host) {
            Ok(initiator) => initiator,
            Err(reason) => return Ok(SaslOutcome::Failed(reason)),
        };
        let mut challenge = Vec::new();
        loop {
            let response = match initiator.answer(&challenge) {
                Ok(response) => response,
                Err(reason) => return Ok(SaslOutcome::Failed(reason)),
            };
            let mut out = Vec::new();
            append_request(&mut out, 0, &Request::Sasl { token: Some(&response) });
            self.stream.write_all(&out)?;
            let frame = self.read_frame_until(deadline)?;
            let frame = frame
                .ok_or_else(|| io::Error::new(ErrorKind::TimedOut, "server does not respond to SASL authentication"))?;
            let (header, body) = ReplyHeader::decode(&frame).map_err(protocol_error)?;
            if header.err != 0 {
                return Ok(SaslOutcome::Failed("wrong user name, password or ticket".to_owned()));
            }
            let token = Reader::new(body).buffer().map_err(protocol_error)?;
            if initiator.has_said_all() {
                return Ok(match initiator.finish(token.unwrap_or_default()) {
                    Ok(()) => SaslOutcome::Authenticated,
                    Err(reason) => SaslOutcome::Failed(reason),
                });
            }
            let Some(token) = token else {
                return Ok(SaslOutcome::Failed("SASL authentication is not enabled on the server".to_owned()));
            };
            challenge = token.to_vec();
        }
    }

    /// Returns a handle for writing.
    pub(crate) fn writer(&self) -> Stream {
        self.stream.clone()
    }

    /// Returns the next frame without its length, or `None` if there is none before the deadline.
    pub(crate) fn read_frame_until(&mut self, deadline: Instant) -> io::Result<Option<Vec<u8>>> {
        loop {
            let payload = first_payload(&self.buffer, MAX_PAYLOAD).map_err(protocol_error)?;
            if let Some(payload) = payload {
                let frame = payload.to_vec();
                self.buffer.drain(..frame.len() + ringkeeper_protocol::jute::PREFIX_LEN);
                return Ok(Some(frame));
            }
            let remaining = deadline.saturating_duration_since(Instant::now());
            if remaining.is_zero() {
                return Ok(None);
            }
            self.stream.set_read_timeout(remaining)?;
            let mut chunk = [0; 64 << 10];
            match self.stream.read(&mut chunk) {
                Ok(0) => return Err(io::Error::new(ErrorKind::UnexpectedEof, "the server closed the connection")),
                Ok(n) => self.buffer.extend_from_slice(&chunk[..n]),
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {}
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }
}

fn protocol_error(error: impl fmt::Display) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, format!("not the ZooKeeper protocol: {error}"))
}

type InitiatorFactory = dyn Fn(&str) -> Result<Box<dyn Initiator>, String> + Send + Sync;

/// SASL credentials of a client, in the form of a function that starts an authentication exchange.
#[derive(Clone)]
pub struct Login(Arc<InitiatorFactory>);

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Login(..)")
    }
}

impl Login {
    /// Creates the credentials. `begin` is called for each connection, with the host of the server.
    pub fn new(begin: impl Fn(&str) -> Result<Box<dyn Initiator>, String> + Send + Sync + 'static) -> Login {
        Login(Arc::new(begin))
    }
}
