//! Connections that a starting server accepts before its executors run, in order to see what they ask for.

use super::listen::ListenerProtocol;
use crate::tls::{HandshakeOutcome, RECORD_BYTES, Session, TlsEndpoint, begins_tls};
use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;

/// A connection whose input is all kept for the executor that will own it.
#[derive(Debug)]
pub struct EarlyConnection {
    pub(crate) stream: TcpStream,
    pub(crate) tls: Option<EarlyTls>,
    protocol: ListenerProtocol,
}

/// A TLS session that has been read no further than its first plaintext.
#[derive(Debug)]
pub(crate) struct EarlyTls {
    pub(crate) session: Box<Session>,
    /// The client's certificate, once the session has reported the end of its handshake.
    pub(crate) certificate: Option<Vec<u8>>,
    pub(crate) input: Vec<u8>,
}

impl EarlyConnection {
    pub fn new(stream: TcpStream, protocol: ListenerProtocol) -> io::Result<EarlyConnection> {
        stream.set_nonblocking(true)?;
        stream.set_nodelay(true)?;
        Ok(EarlyConnection { stream, tls: None, protocol })
    }

    /// Returns the socket, unless the connection uses TLS.
    pub fn plain(&self) -> Option<&TcpStream> {
        self.tls.is_none().then_some(&self.stream)
    }

    /// Returns the first bytes of the client's request; `None` if they have not arrived yet. It never blocks. For a
    /// TLS client it continues the handshake, if it is given an `endpoint`.
    ///
    /// # Errors
    /// If the client has left, or is rejected.
    pub fn peek(&mut self, endpoint: Option<&TlsEndpoint>) -> io::Result<Option<[u8; 4]>> {
        match self.try_peek(endpoint) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(None),
            result => result,
        }
    }

    fn try_peek(&mut self, endpoint: Option<&TlsEndpoint>) -> io::Result<Option<[u8; 4]>> {
        if let Some(tls) = &mut self.tls {
            return tls.peek(&self.stream);
        }
        let mut prefix = [0; 4];
        let len = self.stream.peek(&mut prefix)?;
        let is_tls = match self.protocol {
            _ if len == 0 => return Err(ErrorKind::UnexpectedEof.into()),
            ListenerProtocol::Plain => false,
            ListenerProtocol::Tls => true,
            ListenerProtocol::Either => begins_tls(prefix[0]),
        };
        if !is_tls {
            return Ok((len == prefix.len()).then_some(prefix));
        }
        let Some(endpoint) = endpoint else { return Ok(None) };
        let session = Box::new(endpoint.accept().map_err(io::Error::other)?);
        self.tls.insert(EarlyTls { session, certificate: None, input: Vec::new() }).peek(&self.stream)
    }
}

impl EarlyTls {
    fn peek(&mut self, mut stream: &TcpStream) -> io::Result<Option<[u8; 4]>> {
        if let Some(prefix) = self.input.first_chunk() {
            return Ok(Some(*prefix));
        }
        let (mut wire, mut plain, mut output) = ([0; RECORD_BYTES], [0; 2 * RECORD_BYTES], Vec::new());
        let len @ 1.. = stream.read(&mut wire)? else { return Err(ErrorKind::UnexpectedEof.into()) };
        let decrypted = self.session.decrypt(&wire[..len], &mut plain);
        self.session.take_output(&mut output);
        // A handshake fits into the buffer of a new socket, so `WouldBlock` is a failure here.
        stream.write_all(&output).map_err(io::Error::other)?;
        self.input.extend_from_slice(&plain[..decrypted.map_err(io::Error::other)?.len]);
        match self.session.take_completion(stream.peer_addr()?.ip()) {
            Some(HandshakeOutcome::AddressMismatch) => return Err(ErrorKind::PermissionDenied.into()),
            Some(HandshakeOutcome::Accepted { certificate }) => self.certificate = certificate,
            None => {}
        }
        Ok(self.input.first_chunk().copied())
    }
}
