//! Accepts the connections of a port, performs their TLS handshakes, and hands them to hyper.

use super::connections::{Connections, Slot};
use super::exchange;
use super::http_version::AlwaysHttp11;
use super::origin::HostPolicy;
use super::pace::PacedSocket;
use super::workers::Workers;
use crate::admin::authorization::Caller;
use crate::admin::context::AdminContext;
use crate::admin::routes::Site;
use hyper::http::Extensions;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use ringkeeper_net::{TlsEndpoint, begins_tls};
use socket2::SockRef;
use std::cell::RefCell;
use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tracing::{debug, info};

/// Maximum length of a request's head in bytes.
const MAX_HEAD_BYTES: usize = 16 << 10;
const MAX_HEADERS: usize = 64;
/// Time for the head of a request, and again for the first byte on a TLS port. It is also the `Pace` timeout of a
/// console request's body. A shorter configured idle timeout replaces it.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for which the rest of a request is discarded after the response.
const LINGER_TIMEOUT: Duration = Duration::from_secs(2);
/// Limit of the kernel's unsent bytes per socket, which would otherwise grow to megabytes for a slow reader.
const MAX_UNSENT_BYTES: u32 = 128 << 10;
/// Pause after a failure to accept: file descriptors may have run out.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// A request with the headers that are not written in title case.
const TEMPLATE: &[u8] = b"GET / HTTP/1.0\r\nlast_zxid:\r\nsnapshot_size:\r\nensemble:\r\nWWW-Authenticate:\r\n\r\n";

/// TLS settings of a port.
#[derive(Debug, Clone)]
pub(crate) struct PortTls {
    pub(crate) endpoint: TlsEndpoint,
    /// Connections without TLS are accepted, too.
    pub(crate) or_plain: bool,
}

impl PortTls {
    /// Returns the protocols of the port, for messages.
    pub(crate) const fn protocols(&self) -> &'static str {
        if self.or_plain { "HTTP and HTTPS" } else { "HTTPS" }
    }
}

/// What the connections of one port share.
pub(super) struct Port {
    pub(super) site: Site,
    pub(super) context: Arc<AdminContext>,
    pub(super) hosts: HostPolicy,
    pub(super) workers: Workers,
    /// Letter case of the response headers; see [`record_spellings`].
    pub(super) header_spellings: Extensions,
    tls: Option<PortTls>,
}

impl Port {
    pub(super) fn requires_tls(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| !tls.or_plain)
    }

    pub(super) fn request_timeout(&self) -> Duration {
        REQUEST_TIMEOUT.min(self.context.settings.idle)
    }
}

/// Serves a site on a thread of its own until the process exits.
///
/// # Errors
/// The thread or its event loop cannot be created.
pub(crate) fn serve(
    listener: std::net::TcpListener,
    site: Site,
    context: Arc<AdminContext>,
    tls: Option<PortTls>,
) -> io::Result<()> {
    let hostname = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let bound_name = context.settings.listen.as_ref().and_then(|address| address.host.clone());
    let local_names = [hostname].into_iter().chain(bound_name);
    let hosts = HostPolicy::new(&context.settings.allowed_hosts, local_names, listener.local_addr()?.ip());
    let runtime = tokio::runtime::Builder::new_current_thread().thread_name("admin-worker").enable_all().build()?;
    listener.set_nonblocking(true)?;
    let listener = runtime.block_on(async { TcpListener::from_std(listener) })?;
    let header_spellings = runtime.block_on(record_spellings());
    let port = Arc::new(Port { site, context, hosts, workers: Workers::new(), header_spellings, tls });
    std::thread::Builder::new().name("admin".into()).spawn(move || runtime.block_on(accept(listener, port)))?;
    Ok(())
}

async fn accept(listener: TcpListener, port: Arc<Port>) {
    let connections = Connections::default();
    loop {
        let (socket, peer) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                debug!(%error, "cannot accept a connection to the admin server");
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                continue;
            }
        };
        let (slot, evicted) = connections.admit(peer);
        let port = Arc::clone(&port);
        tokio::spawn(async move {
            tokio::select! {
                biased;
                _ = evicted => {}
                served = serve_socket(socket, peer, &port, Arc::new(slot)) => if let Err(error) = served {
                    debug!(%peer, %error, "admin server connection failed");
                }
            }
        });
        // A flood of new connections must not evict requests that the event loop has had no time to read.
        tokio::task::yield_now().await;
    }
}

async fn serve_socket(socket: TcpStream, addr: SocketAddr, port: &Port, slot: Arc<Slot>) -> io::Result<()> {
    socket.set_nodelay(true)?;
    SockRef::from(&socket).set_tcp_notsent_lowat(MAX_UNSENT_BYTES)?;
    let tls = match &port.tls {
        Some(tls) => {
            let Some(first_byte) = peek_byte(&socket, port.request_timeout()).await? else { return Ok(()) };
            begins_tls(first_byte).then_some(tls)
        }
        None => None,
    };
    let context = &port.context;
    let socket = PacedSocket::new(socket, context.settings.idle);
    let caller = |certificate: Option<&[u8]>, is_tls| {
        let identities = context.server.certificate_names.identities(certificate);
        Caller { addr, identities, secure: is_tls }
    };
    let Some(tls) = tls else {
        if port.tls.as_ref().is_some_and(|tls| tls.or_plain) {
            context.server.live.update_admin_metrics(|metrics| metrics.without_tls += 1);
        }
        // On a port that requires TLS, the response is an error that says so.
        return serve_request(socket, caller(None, false), port, &slot).await;
    };
    let (config, handshake_timeout) = tls.endpoint.server_config();
    match timeout(handshake_timeout, TlsAcceptor::from(config).accept(socket).into_fallible()).await {
        Ok(Ok(stream)) => {
            let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
            let caller = caller(certificate.map(|der| &**der), true);
            serve_request(stream, caller, port, &slot).await
        }
        Ok(Err((error, socket))) => {
            info!(%addr, %error, "TLS handshake failed on the admin server");
            close(socket).await
        }
        Err(_elapsed) => {
            info!(%addr, error = %"the TLS handshake timed out", "TLS handshake failed on the admin server");
            Ok(())
        }
    }
}

/// Returns the next byte without consuming it; `None` if the client has closed the connection.
async fn peek_byte(socket: &TcpStream, time_limit: Duration) -> io::Result<Option<u8>> {
    let mut byte = [0];
    let length = timeout(time_limit, socket.peek(&mut byte)).await??;
    Ok((length > 0).then_some(byte[0]))
}

/// Serves one request, and closes the connection.
async fn serve_request(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    caller: Caller,
    port: &Port,
    slot: &Arc<Slot>,
) -> io::Result<()> {
    let peer = caller.addr;
    let service = service_fn(|request| exchange::respond(port, slot, caller.clone(), request));
    let connection = http1::Builder::new()
        .keep_alive(false)
        // `nc` closes its sending side after the request.
        .half_close(true)
        .max_buf_size(MAX_HEAD_BYTES)
        .max_headers(MAX_HEADERS)
        .timer(TokioTimer::new())
        .header_read_timeout(port.request_timeout())
        .title_case_headers(true)
        .serve_connection(TokioIo::new(AlwaysHttp11::new(&mut stream)), service);
    let served = connection.await;
    // The connection holds no body any more, so it releases its share of the memory limit.
    slot.reserve_or_evict(0);
    match served {
        // hyper's message omits its causes; anyhow's alternate format appends them.
        Err(error) if !error.is_parse() => return Err(io::Error::other(format!("{:#}", anyhow::Error::new(error)))),
        // After a parse error, hyper has sent a response.
        Err(error) => debug!(%peer, %error, "malformed HTTP request"),
        Ok(()) => {}
    }
    close(stream).await
}

/// Closes the sending side, then discards incoming data for a moment. Closing with unread data would reset the
/// connection, and the client could lose the response.
async fn close(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<()> {
    let discard = async {
        // hyper may have done this already.
        let _ = stream.shutdown().await;
        let mut buffer = vec![0; MAX_HEAD_BYTES];
        // After a read error the connection is gone, so there is nothing left to discard.
        while stream.read(&mut buffer).await.is_ok_and(|read| read > 0) {}
    };
    Ok(timeout(LINGER_TIMEOUT, discard).await?)
}

/// Returns the extensions that make a response spell its headers as `TEMPLATE` does. hyper writes all names in
/// lowercase or all in title case, unless a response carries the spellings that hyper recorded in a request.
async fn record_spellings() -> Extensions {
    let recorded = RefCell::new(Extensions::new());
    let record = service_fn(|request: hyper::Request<_>| {
        recorded.replace(request.into_parts().0.extensions);
        std::future::ready(Ok::<_, Infallible>(hyper::Response::new(String::new())))
    });
    let connection = TokioIo::new(tokio::io::join(TEMPLATE, tokio::io::sink()));
    let served = http1::Builder::new().preserve_header_case(true).half_close(true).serve_connection(connection, record);
    served.await.expect("the template is a valid request");
    recorded.into_inner()
}
