//! Accepts connections and answers them. One thread accepts. Each connection has a thread of its own for its single request, and
//! the number of connections is limited.

use super::commands::{self, Site};
use super::context::{AdminContext, Caller};
use super::http::{self, MAX_HEAD, Method, Response, Upload, status};
use crate::config::Address;
use ringkeeper_net::{TlsEndpoint, begins_tls};
use rustls::{ServerConnection, StreamOwned};
use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Maximum number of simultaneous connections; further ones are answered with 503.
const MAX_CONNECTIONS: usize = 32;
/// Time in which the whole head of a request must arrive, counted from the end of the TLS handshake.
const HEAD_TIME: Duration = Duration::from_secs(10);
/// Pause after a failure to accept: descriptors may have run out.
const PAUSE: Duration = Duration::from_millis(100);

/// Binds the first of the addresses that can be bound.
/// Errors: none of them can be bound.
pub(crate) fn listen(address: &Address) -> io::Result<TcpListener> {
    TcpListener::bind(&*address.resolve()?)
}

/// Serves a site on a thread of its own until the process ends.
/// Errors: the thread cannot be started.
pub(crate) fn serve(
    listener: TcpListener,
    site: Site,
    context: Arc<AdminContext>,
    secure: Option<Secure>,
) -> io::Result<()> {
    // Each connection holds a clone of `places`, whose reference count thus limits their number.
    let (places, secure) = (Arc::new(()), Arc::new(secure));
    std::thread::Builder::new().name("admin".into()).spawn(move || {
        loop {
            match listener.accept() {
                Ok((stream, peer)) => admit(stream, peer, site, &context, &secure, &places),
                Err(error) => {
                    tracing::debug!(%error, "cannot accept a connection to the admin server");
                    std::thread::sleep(PAUSE);
                }
            }
        }
    })?;
    Ok(())
}

fn admit(
    stream: TcpStream,
    peer: SocketAddr,
    site: Site,
    context: &Arc<AdminContext>,
    secure: &Arc<Option<Secure>>,
    places: &Arc<()>,
) {
    if Arc::strong_count(places) > MAX_CONNECTIONS {
        let _ = stream.set_write_timeout(Some(PAUSE));
        let response = Response::text(status::SERVICE_UNAVAILABLE, "too many connections to the admin server\n");
        let _ = response.write(Method::Get, &mut &stream);
        return;
    }
    let (context, secure, place) = (Arc::clone(context), Arc::clone(secure), Arc::clone(places));
    let started = std::thread::Builder::new().name("admin-connection".into()).spawn(move || {
        let _place = place;
        if let Err(error) = answer(stream, peer, site, &context, secure.as_ref().as_ref()) {
            tracing::debug!(%peer, %error, "admin server connection failed");
        }
    });
    if let Err(error) = started {
        tracing::warn!(%error, "cannot start a thread for an admin server connection");
    }
}

/// A request, with the part of its body that arrived with the head.
type Begun = (http::Request, Vec<u8>);

/// Reads one request, answers it, and closes the connection.
fn answer(
    stream: TcpStream,
    addr: SocketAddr,
    site: Site,
    context: &AdminContext,
    secure: Option<&Secure>,
) -> io::Result<()> {
    let mut wire = Wire::new(stream, context.settings.idle)?;
    wire.set_deadline(Some(Instant::now() + HEAD_TIME));
    if let Some(secure) = secure {
        match wire.begins_tls()? {
            Some(true) => wire = wire.over_tls(&secure.endpoint)?,
            Some(false) if !secure.or_plain => {
                let response = Response::text(status::BAD_REQUEST, "this port requires TLS: use https://\n");
                response.write(Method::Get, &mut wire)?;
                return wire.close(PAUSE);
            }
            Some(false) => context.status.live.count_admin(|measures| measures.without_tls += 1),
            None => return Ok(()),
        }
        if let Err(error) = wire.shake_hands() {
            tracing::info!(%addr, %error, "TLS handshake failed on the admin server");
            return wire.close(PAUSE);
        }
        wire.set_deadline(Some(Instant::now() + HEAD_TIME));
    }
    let (method, response) = match request(&mut wire)? {
        Some(Ok((request, begun))) => {
            let identities = context.access.certificate_names.identities(wire.certificate());
            let caller = Caller { addr, identities, secure: matches!(wire, Wire::Tls(_)) };
            let mut upload = Upload::new(&mut wire, &request, begun);
            (request.method, commands::route(site, &request, &mut upload, &caller, context))
        }
        Some(Err((status, why))) => (Method::Get, Response::text(status, why)),
        None => return Ok(()),
    };
    response.write(method, &mut wire)?;
    wire.close(PAUSE)
}

/// Reads the head of a request, with the part of the body that arrived with it; `None` if the connection was closed before it
/// sent anything.
fn request(wire: &mut Wire) -> io::Result<Option<Result<Begun, http::BadRequest>>> {
    let mut head = Vec::new();
    let mut piece = [0; 4096];
    loop {
        let read = wire.read(&mut piece)?;
        if read == 0 {
            return if head.is_empty() { Ok(None) } else { Err(io::ErrorKind::UnexpectedEof.into()) };
        }
        head.extend_from_slice(&piece[..read]);
        match http::parse(&head) {
            Ok(None) if head.len() >= MAX_HEAD => return Ok(Some(Err(http::TOO_LONG))),
            Ok(None) => {}
            Ok(Some(request)) => {
                // The body has no deadline: each read may take up to the idle time.
                wire.set_deadline(None);
                let body = head.split_off(request.head);
                return Ok(Some(Ok((request, body))));
            }
            Err(bad) => return Ok(Some(Err(bad))),
        }
    }
}

/// TLS of the admin server.
#[derive(Debug, Clone)]
pub(crate) struct Secure {
    pub(crate) endpoint: TlsEndpoint,
    /// Connections without TLS are accepted, too.
    pub(crate) or_plain: bool,
}

impl Secure {
    /// Returns the protocols of the port, for messages.
    pub(crate) const fn speaks(&self) -> &'static str {
        if self.or_plain { "HTTP and HTTPS" } else { "HTTPS" }
    }
}

/// A connection to the admin server, with or without TLS. A single thread reads and writes it.
pub(super) enum Wire {
    Plain(Socket),
    Tls(Box<StreamOwned<ServerConnection, Socket>>),
}

/// A socket whose reads fail after the idle time without data, and at the deadline, if there is one.
pub(super) struct Socket {
    stream: TcpStream,
    idle: Duration,
    deadline: Option<Instant>,
}

impl Socket {
    /// Returns the timeout of the next read.
    fn patience(&self) -> io::Result<Duration> {
        let left = self.deadline.map_or(self.idle, |at| at.saturating_duration_since(Instant::now()).min(self.idle));
        if left.is_zero() { Err(io::ErrorKind::TimedOut.into()) } else { Ok(left) }
    }
}

impl Read for Socket {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.stream.set_read_timeout(Some(self.patience()?))?;
        self.stream.read(into)
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.stream.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}

impl Wire {
    /// Wraps a connection that has not sent anything yet.
    pub(super) fn new(stream: TcpStream, idle: Duration) -> io::Result<Wire> {
        stream.set_nodelay(true)?;
        stream.set_write_timeout(Some(idle))?;
        Ok(Wire::Plain(Socket { stream, idle, deadline: None }))
    }

    fn socket(&mut self) -> &mut Socket {
        match self {
            Wire::Plain(socket) => socket,
            Wire::Tls(tls) => &mut tls.sock,
        }
    }

    /// Sets the time by which all reads must be done. Without one, each read may take up to the idle time.
    pub(super) fn set_deadline(&mut self, at: Option<Instant>) {
        self.socket().deadline = at;
    }

    /// Waits for the first byte without consuming it. Returns true if it begins a TLS handshake, `None` if the connection ends
    /// first.
    pub(super) fn begins_tls(&mut self) -> io::Result<Option<bool>> {
        let socket = self.socket();
        socket.stream.set_read_timeout(Some(socket.patience()?))?;
        let mut first = [0];
        Ok((socket.stream.peek(&mut first)? > 0).then(|| begins_tls(first[0])))
    }

    /// Puts TLS on the connection; the handshake follows.
    pub(super) fn over_tls(self, endpoint: &TlsEndpoint) -> io::Result<Wire> {
        let Wire::Plain(mut socket) = self else { return Ok(self) };
        let (config, time) = endpoint.accepting();
        socket.deadline = Some(Instant::now() + time);
        let conn = ServerConnection::new(config).map_err(io::Error::other)?;
        Ok(Wire::Tls(Box::new(StreamOwned::new(conn, socket))))
    }

    pub(super) fn shake_hands(&mut self) -> io::Result<()> {
        let Wire::Tls(tls) = self else { return Ok(()) };
        while tls.conn.is_handshaking() {
            tls.conn.complete_io(&mut tls.sock).map_err(|error| match error.kind() {
                // The read timed out, or the deadline has passed.
                io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => {
                    io::Error::new(io::ErrorKind::TimedOut, "the TLS handshake timed out")
                }
                _ => error,
            })?;
        }
        Ok(())
    }

    /// Returns the certificate that the client presented, in DER.
    pub(super) fn certificate(&self) -> Option<&[u8]> {
        match self {
            Wire::Plain(_) => None,
            Wire::Tls(tls) => tls.conn.peer_certificates()?.first().map(|der| &**der),
        }
    }

    /// Closes the sending side, then discards incoming data (the body of a request that should have none) for a moment. Closing
    /// at once would reset the connection, and the client could lose the answer.
    pub(super) fn close(&mut self, linger: Duration) -> io::Result<()> {
        const BYTES: usize = 1 << 20;
        if let Wire::Tls(tls) = self {
            tls.conn.send_close_notify();
            while tls.conn.wants_write() {
                tls.conn.write_tls(&mut tls.sock)?;
            }
        }
        let socket = self.socket();
        socket.stream.shutdown(Shutdown::Write)?;
        (socket.idle, socket.deadline) = (linger, None);
        let (mut piece, mut swallowed) = ([0; 4096], 0);
        while swallowed < BYTES {
            match socket.read(&mut piece) {
                Ok(0) | Err(_) => break,
                Ok(read) => swallowed += read,
            }
        }
        Ok(())
    }
}

impl Read for Wire {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        match self {
            Wire::Plain(socket) => socket.read(into),
            Wire::Tls(tls) => tls.read(into),
        }
    }
}

impl Write for Wire {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Wire::Plain(socket) => socket.write(bytes),
            Wire::Tls(tls) => tls.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Wire::Plain(socket) => socket.flush(),
            Wire::Tls(tls) => tls.flush(),
        }
    }
}
