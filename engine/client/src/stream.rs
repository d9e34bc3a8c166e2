//! A plaintext or TLS stream, which the session's reading thread shares with the callers that write.

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection};
use std::fmt;
use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// TLS settings of a client: its trusted CAs and its certificate. The configuration's verifier checks the server's
/// certificate against the host in the connect string.
#[derive(Clone)]
pub struct Tls(Arc<ClientConfig>);

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Tls(..)")
    }
}

impl Tls {
    /// Creates the settings from this configuration.
    pub fn new(config: Arc<ClientConfig>) -> Tls {
        Tls(config)
    }
}

#[derive(Debug, thiserror::Error)]
#[error("TLS: {0}")]
struct TlsError(#[source] rustls::Error);

/// Plain or TLS stream of a connection, shared by its reader and its writers.
#[derive(Clone)]
pub(crate) enum Stream {
    Plain(Arc<TcpStream>),
    Tls(Arc<TlsStream>),
}

/// A TLS connection.
pub(crate) struct TlsStream {
    tcp: TcpStream,
    tls_state: Mutex<ClientConnection>,
    /// Held from encryption until the records are sent, so that they stay in order; never held while waiting to
    /// receive.
    sending: Mutex<()>,
}

impl Stream {
    /// Wraps a connection to `host`, and completes the TLS handshake by `deadline` if `tls` is given. Writes use the
    /// write timeout of `tcp`.
    pub(crate) fn establish(tcp: TcpStream, tls: Option<&Tls>, host: &str, deadline: Instant) -> io::Result<Stream> {
        let Some(Tls(config)) = tls else { return Ok(Stream::Plain(Arc::new(tcp))) };
        let name = ServerName::try_from(host.to_owned())
            .map_err(|_| io::Error::new(ErrorKind::InvalidInput, format!("{host} is not a valid TLS server name")))?;
        let mut tls_state = ClientConnection::new(Arc::clone(config), name).map_err(io::Error::other)?;
        tls_state.complete_io(&mut HandshakeSocket { tcp: &tcp, deadline }).map_err(|error| match error.kind() {
            ErrorKind::WouldBlock | ErrorKind::TimedOut => io::Error::new(
                ErrorKind::TimedOut,
                "server accepts connections but does not respond to the TLS handshake",
            ),
            kind => match error.downcast::<rustls::Error>() {
                Ok(error) => io::Error::new(kind, TlsError(error)),
                Err(error) => io::Error::new(kind, format!("TLS: {error}")),
            },
        })?;
        // `send` encrypts a whole request, which may exceed rustls' default limit, and then drains the buffer.
        tls_state.set_buffer_limit(None);
        Ok(Stream::Tls(Arc::new(TlsStream { tcp, tls_state: Mutex::new(tls_state), sending: Mutex::new(()) })))
    }

    pub(crate) fn set_read_timeout(&self, timeout: Duration) -> io::Result<()> {
        self.tcp().set_read_timeout(Some(timeout))
    }

    /// Ends the connection in both directions.
    pub(crate) fn shutdown(&self) {
        // An error means that the connection is closed already.
        let _ = self.tcp().shutdown(Shutdown::Both);
    }

    pub(crate) fn write_all(&self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Stream::Plain(tcp) => (&**tcp).write_all(bytes),
            Stream::Tls(stream) => stream.send(bytes),
        }
    }

    /// As [`Read::read`]. With TLS, an incomplete record causes `WouldBlock` even before the read timeout.
    pub(crate) fn read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Stream::Plain(tcp) => (&**tcp).read(buffer),
            Stream::Tls(stream) => stream.receive(buffer),
        }
    }

    fn tcp(&self) -> &TcpStream {
        match self {
            Stream::Plain(tcp) => tcp,
            Stream::Tls(stream) => &stream.tcp,
        }
    }
}

/// A socket with one deadline for all reads, so that a slow server cannot prolong the TLS handshake.
struct HandshakeSocket<'a> {
    tcp: &'a TcpStream,
    deadline: Instant,
}

impl Read for HandshakeSocket<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let remaining = self.deadline.saturating_duration_since(Instant::now());
        if remaining.is_zero() {
            return Err(ErrorKind::TimedOut.into());
        }
        self.tcp.set_read_timeout(Some(remaining))?;
        match self.tcp.read(buffer) {
            // Linux reports a read timeout as `WouldBlock`, which to rustls means a non-blocking socket.
            Err(error) if error.kind() == ErrorKind::WouldBlock => Err(ErrorKind::TimedOut.into()),
            result => result,
        }
    }
}

impl Write for HandshakeSocket<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.tcp.write(bytes)
    }

    // The default writes only the first record, which could lose the alert of a failed handshake.
    fn write_vectored(&mut self, records: &[IoSlice<'_>]) -> io::Result<usize> {
        self.tcp.write_vectored(records)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.tcp.flush()
    }
}

impl TlsStream {
    fn send(&self, bytes: &[u8]) -> io::Result<()> {
        let _sending = self.sending.lock().unwrap_or_else(PoisonError::into_inner);
        let mut records = Vec::new();
        {
            let mut tls_state = self.tls_state.lock().unwrap_or_else(PoisonError::into_inner);
            tls_state.writer().write_all(bytes)?;
            while tls_state.wants_write() {
                tls_state.write_tls(&mut records)?;
            }
        }
        (&self.tcp).write_all(&records)
    }

    fn receive(&self, buffer: &mut [u8]) -> io::Result<usize> {
        let lock = || self.tls_state.lock().unwrap_or_else(PoisonError::into_inner);
        match lock().reader().read(buffer) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            result => return result,
        }
        // This is smaller than rustls' plaintext buffer, so one read cannot overflow that.
        let mut records = [0; 8 << 10];
        let received = (&self.tcp).read(&mut records)?;
        let mut tls_state = lock();
        let mut records = &records[..received];
        if received == 0 {
            return Ok(0);
        }
        while !records.is_empty() && tls_state.read_tls(&mut records)? > 0 {
            tls_state.process_new_packets().map_err(|error| io::Error::new(ErrorKind::InvalidData, TlsError(error)))?;
        }
        let read = tls_state.reader().read(buffer);
        let wants_write = tls_state.wants_write();
        drop(tls_state);
        if wants_write {
            // Flush the records that TLS itself has queued, such as a key update.
            self.send(&[])?;
        }
        read
    }
}
