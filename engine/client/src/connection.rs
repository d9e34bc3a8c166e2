//! One connection to one server: the session handshake, and the frames that follow it.

use crate::options::Options;
use crate::stream::Stream;
use ringkeeper_protocol::jute::{ConnectRequest, ConnectResponse, append_connect_request, first_payload};
use std::fmt;
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

/// Longest payload that is accepted, in bytes: far above what servers send (a list of all children can be long), far
/// below a length that could exhaust the memory of a tool's machine.
const MAX_PAYLOAD: usize = 512 << 20;
const READ_CHUNK_BYTES: usize = 64 << 10;

/// A connection, which the session's thread reads. Other threads write through [`Connection::writer`].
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

impl Connection {
    /// Connects and requests the session of `request`. The response must arrive within `timeout` of the call. A failure
    /// can take longer, because each write gets the full `timeout`.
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
        let stream = Stream::establish(stream, options.tls.as_ref(), host, deadline)?;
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
            let mut chunk = [0; READ_CHUNK_BYTES];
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

pub(crate) fn protocol_error(error: impl fmt::Display) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, format!("not the ZooKeeper protocol: {error}"))
}
