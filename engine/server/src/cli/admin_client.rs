//! A blocking HTTP client for admin servers. It opens one connection per request.

use anyhow::Context as _;
use ringkeeper_config::secret::Secret;
use ringkeeper_connect::{AdminAuth, Connection, CredentialArgs, Sources};
use ringkeeper_core::ids::Zxid;
use ringkeeper_core::text::ErrorPhrase;
use ringkeeper_net::HandshakeFailure;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use serde_json::Value;
use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Time limit for each TCP connection attempt. It covers neither the DNS lookup nor the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
const CHUNK_BYTES: usize = 256 << 10;

/// Maximum time without data from a server, which may be replacing a large tree.
const IO_TIMEOUT: Duration = Duration::from_secs(1800);
/// Default port of ZooKeeper's admin server.
const DEFAULT_PORT: u16 = 8080;
/// Default path of the commands.
const DEFAULT_COMMAND_PATH: &str = "/commands";

/// Reading fails if the status line and headers are still incomplete after this many bytes.
const MAX_HEAD_BYTES: usize = 16 << 10;
const MAX_HEADERS: usize = 64;
const HEAD_CHUNK_BYTES: usize = 4096;

/// Commands that need credentials, or show more with them. No other request carries them.
const AUTHENTICATED_COMMANDS: [&str; 9] = [
    "hot_paths",
    "log",
    "restore",
    "restore_path",
    "slow_requests",
    "snapshot",
    "stored_snapshots",
    "takeover",
    "transactions",
];
/// A command that no server has. Ringkeeper and ZooKeeper reject it at once and in the same form, even while they are
/// starting or overloaded.
const PROBE_COMMAND: &str = "identify";

/// A connection, with TLS or without.
trait Stream: Read + Write {}

impl<T: Read + Write> Stream for T {}

/// Body of a request, and its length.
pub(super) struct Body {
    length: u64,
    reader: Box<dyn Read>,
}

impl Body {
    pub(super) fn bytes(bytes: Vec<u8>) -> Body {
        Body { length: bytes.len() as u64, reader: Box::new(io::Cursor::new(bytes)) }
    }

    pub(super) fn file(file: File) -> io::Result<Body> {
        Ok(Body { length: file.metadata()?.len(), reader: Box::new(file) })
    }
}

/// Sends a command, and reports the number of body bytes sent to `progress`. An HTTP error status is not an error here:
/// see [`HttpResponse::error_for_status`]. The first request with a password is preceded by a probe without one.
pub(super) fn request(
    to: &Address,
    method: &str,
    command: &str,
    body: Option<Body>,
    progress: &mut dyn FnMut(u64),
) -> anyhow::Result<HttpResponse> {
    let needs_credentials = AUTHENTICATED_COMMANDS.contains(&command.split('?').next().unwrap_or_default());
    let authorization = if needs_credentials { to.authorization.as_ref().map(Secret::expose) } else { None };
    // Credentials with a password contain `user:password`.
    let has_password = authorization.is_some_and(|text| text.contains(':'));
    if has_password {
        identify(to)?;
    }
    let name = &to.authority;
    let mut stream = connect(to).with_context(|| format!("connecting to the admin server {name}"))?;
    let mut head = format!("{method} {}/{command} HTTP/1.1\r\nHost: {name}\r\n", to.command_path);
    if let Some(authorization) = authorization {
        head.push_str(&format!("Authorization: {authorization}\r\n"));
    }
    if let Some(body) = &body {
        head.push_str(&format!("Content-Length: {}\r\n", body.length));
    }
    head.push_str("Connection: close\r\n\r\n");
    let sent = match send(&mut stream, &head, body, progress) {
        Ok(()) => Ok(()),
        // No response will come, because the server is still waiting for the rest of the body.
        Err(SendError::Body(error)) => return Err(error).context("reading the file to upload"),
        Err(SendError::Connection(error)) => Err(error),
    };
    match (read_head(stream), sent) {
        // A server that rejects a request may respond before it has received the whole body.
        (Ok(response), _) => Ok(response),
        (Err(error), _) if let Some(hint) = tls_hint(&error) => anyhow::bail!("{name}: TLS: {error}; {hint}"),
        (Err(_), Err(error)) => Err(error).with_context(|| format!("sending to {name}")),
        (Err(error), Ok(())) => Err(error).with_context(|| format!("waiting for the response from {name}")),
    }
}

/// Checks that the address is that of an admin server, before a password is sent to it. This catches a wrong port; only
/// TLS protects against an impostor.
fn identify(to: &Address) -> anyhow::Result<()> {
    if to.is_identified.load(Ordering::Relaxed) {
        return Ok(());
    }
    let not_sent = || {
        let Address { authority, command_path, .. } = to;
        format!("{authority}{command_path} does not respond like an admin server, so the password was not sent")
    };
    let response = to.get(PROBE_COMMAND)?;
    let fields = response.error_for_status().and_then(HttpResponse::json).with_context(not_sent)?;
    anyhow::ensure!(fields["command"] == PROBE_COMMAND, not_sent());
    to.is_identified.store(true, Ordering::Relaxed);
    Ok(())
}

/// Connects to the first of the host's addresses that accepts, and completes the TLS handshake. If none accepts,
/// returns the last error.
fn connect(to: &Address) -> anyhow::Result<Box<dyn Stream>> {
    let mut stream = Err(io::Error::other("the host name resolves to no address"));
    for address in to.authority.to_socket_addrs()? {
        stream = stream.or_else(|_| TcpStream::connect_timeout(&address, to.timeout.min(CONNECT_TIMEOUT)));
    }
    let stream = stream?;
    stream.set_read_timeout(Some(to.timeout))?;
    stream.set_write_timeout(Some(to.timeout))?;
    let Some((config, name)) = &to.tls else { return Ok(Box::new(stream)) };
    let mut secure = StreamOwned::new(ClientConnection::new(Arc::clone(config), name.clone())?, stream);
    while secure.conn.is_handshaking() {
        if let Err(error) = secure.conn.complete_io(&mut secure.sock).context("TLS handshake") {
            let Some(hint) = tls_hint(&error) else { return Err(error) };
            anyhow::bail!("{error:#}; {hint}");
        }
    }
    Ok(Box::new(secure))
}

fn tls_hint(error: &anyhow::Error) -> Option<&'static str> {
    Some(match HandshakeFailure::of(error.downcast_ref()?)? {
        HandshakeFailure::Plaintext => "if this admin server has no TLS, begin its address with http://",
        failure => failure.advice(),
    })
}

/// Prefixes an error with the operation that failed, and keeps its kind.
fn with_operation(operation: &str, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{operation}: {error}"))
}

enum SendError {
    /// The body cannot be read, or is shorter than its announced length.
    Body(io::Error),
    Connection(io::Error),
}

fn send(to: &mut dyn Write, head: &str, body: Option<Body>, progress: &mut dyn FnMut(u64)) -> Result<(), SendError> {
    to.write_all(head.as_bytes()).map_err(SendError::Connection)?;
    if let Some(Body { length, mut reader }) = body {
        let mut buffer = vec![0; CHUNK_BYTES];
        let mut transferred = 0;
        while transferred < length {
            let chunk = &mut buffer[..(length - transferred).min(CHUNK_BYTES as u64) as usize];
            reader.read_exact(chunk).map_err(SendError::Body)?;
            to.write_all(chunk).map_err(SendError::Connection)?;
            transferred += chunk.len() as u64;
            progress(transferred);
        }
    }
    to.flush().map_err(SendError::Connection)
}

/// An admin server.
#[derive(Debug, Clone)]
pub(super) struct Address {
    /// `host:port`.
    pub(super) authority: String,
    /// URL path prefix of the commands.
    pub(super) command_path: String,
    /// Value of the header `Authorization`, if the caller has credentials.
    pub(super) authorization: Option<Secret>,
    /// True once the server has responded like an admin server. Clones share the flag. Relaxed ordering is enough: a
    /// stale value only repeats the probe.
    pub(super) is_identified: Arc<AtomicBool>,
    /// TLS settings, and the name that the server's certificate must have; `None` for plain HTTP.
    pub(super) tls: Option<(Arc<ClientConfig>, ServerName<'static>)>,
    /// Timeout of each socket read and write, not of a whole request. It also caps each connection attempt.
    pub(super) timeout: Duration,
}

impl Address {
    /// Sends a command with the method GET; see [`request`].
    pub(super) fn get(&self, command: &str) -> anyhow::Result<HttpResponse> {
        request(self, "GET", command, None, &mut |_| {})
    }

    /// Parses `http://host:port/commands`, in which only the host is required. The default scheme is HTTPS if there is
    /// a CA.
    pub(super) fn parse(url: &str, credentials: &AdminCredentials) -> anyhow::Result<Address> {
        // This check comes first, because the other errors would print the URL with its password.
        anyhow::ensure!(!url.contains('@'), "the URL of an admin server cannot contain credentials: use --auth");
        let secure = url.strip_prefix("https://");
        let is_secure = secure.is_some() || credentials.tls.is_some() && !url.starts_with("http://");
        anyhow::ensure!(is_secure || !credentials.requires_https, "{url}: --tls-ca requires an https:// URL");
        let rest = secure.or_else(|| url.strip_prefix("http://")).unwrap_or(url).trim_end_matches('/');
        let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
        let is_usable = !authority.is_empty() && !authority.contains([' ', '?', '#']) && !rest.contains("://");
        anyhow::ensure!(is_usable, "{url}: expected an address such as http://host:8080");
        let (host, has_port) = match authority.rsplit_once(':') {
            Some((host, port)) if port.parse::<u16>().is_ok() => (host, true),
            _ => (authority, false),
        };
        let tls = is_secure.then(|| tls_for(url, host, credentials)).transpose()?;
        Ok(Address {
            tls,
            authority: if has_port { authority.to_owned() } else { format!("{authority}:{DEFAULT_PORT}") },
            command_path: if path.is_empty() { DEFAULT_COMMAND_PATH.to_owned() } else { format!("/{path}") },
            authorization: credentials.authorization.clone(),
            is_identified: Arc::default(),
            timeout: IO_TIMEOUT,
        })
    }
}

fn tls_for(
    url: &str,
    host: &str,
    credentials: &AdminCredentials,
) -> anyhow::Result<(Arc<ClientConfig>, ServerName<'static>)> {
    let tls = credentials
        .tls
        .clone()
        .with_context(|| format!("{url}: pass the CA certificates that verify the server with --tls-ca FILE"))?;
    let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned())
        .with_context(|| format!("{url}: {host} is not a valid TLS server name"))?;
    Ok((tls, name))
}

/// Credentials for admin servers.
#[derive(Default)]
pub(super) struct AdminCredentials {
    authorization: Option<Secret>,
    tls: Option<Arc<ClientConfig>>,
    /// True if a flag enables TLS. Environment variables also apply to client ports, so they still allow `http://`.
    requires_https: bool,
}

impl AdminCredentials {
    pub(super) fn from_flags(flags: &CredentialArgs) -> anyhow::Result<AdminCredentials> {
        AdminCredentials::from_connection(
            &Connection::without_servers(flags, Sources::default()).map_err(anyhow::Error::msg)?,
        )
    }

    pub(super) fn from_connection(connection: &Connection) -> anyhow::Result<AdminCredentials> {
        let auth = connection.load_admin_auth().map_err(anyhow::Error::msg)?;
        Ok(AdminCredentials {
            authorization: auth.map(|auth| authorization(auth, connection.auth_source())).transpose()?,
            tls: connection.load_admin_tls().map_err(anyhow::Error::msg)?,
            requires_https: connection.has_tls_ca_flag(),
        })
    }
}

/// Formats the value of the `Authorization` header. `source` names the origin of an [`AdminAuth::Scheme`].
fn authorization(auth: AdminAuth, source: &str) -> anyhow::Result<Secret> {
    let auth = match &auth {
        AdminAuth::Scheme(auth) => auth.expose(),
        AdminAuth::Sasl { user, password } => {
            let header = format!("sasl {user}:{}", password.expose());
            anyhow::ensure!(!header.contains(['\r', '\n']), "--login: HTTP cannot send a password with a line break");
            return Ok(header.into());
        }
    };
    if auth == "ip" || auth == "x509" {
        return Ok(auth.into());
    }
    anyhow::ensure!(!auth.contains(['\r', '\n']), "{source} contains a line break, which HTTP cannot send: remove it");
    let credential =
        auth.strip_prefix("digest:").with_context(|| format!("{source}: expected digest:user:password, ip or x509"))?;
    Ok(format!("digest {credential}").into())
}

/// A response whose status line and headers have been read. The body is read on demand.
pub(super) struct HttpResponse {
    pub(super) status: u16,
    headers: Vec<Header>,
    /// Part of the body that arrived with the head.
    buffered_body: Vec<u8>,
    stream: Box<dyn Stream>,
}

struct Header {
    /// In lowercase.
    name: String,
    value: String,
}

/// Reads the status line and the headers.
fn read_head(mut stream: Box<dyn Stream>) -> anyhow::Result<HttpResponse> {
    let (mut bytes, mut chunk) = (Vec::new(), [0; HEAD_CHUNK_BYTES]);
    loop {
        let read = match stream.read(&mut chunk) {
            // A peer that closes with unread input resets the connection.
            Err(error) if error.kind() == io::ErrorKind::ConnectionReset => 0,
            // A read with a timeout ends when the process is suspended and resumed.
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            read => read?,
        };
        anyhow::ensure!(
            read > 0,
            "the connection was closed without a response; check that this is the admin server's port \
             (admin.serverPort, 8080 by default), not the client port"
        );
        bytes.extend_from_slice(&chunk[..read]);
        let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
        let mut head = httparse::Response::new(&mut headers);
        match head.parse(&bytes)? {
            httparse::Status::Partial => {
                anyhow::ensure!(bytes.len() < MAX_HEAD_BYTES, "the response headers are too long")
            }
            httparse::Status::Complete(length) => {
                let to_owned = |header: &httparse::Header<'_>| Header {
                    name: header.name.to_ascii_lowercase(),
                    value: String::from_utf8_lossy(header.value).trim().to_owned(),
                };
                let status = head.code.expect("a complete head has a status code");
                let headers = head.headers.iter().map(to_owned).collect();
                return Ok(HttpResponse { status, headers, buffered_body: bytes.split_off(length), stream });
            }
        }
    }
}

impl HttpResponse {
    /// Returns the value of a header. `name` must be lowercase.
    pub(super) fn header(&self, name: &str) -> Option<&str> {
        debug_assert_eq!(name, name.to_ascii_lowercase(), "header names are stored in lowercase");
        self.headers.iter().find(|header| header.name == name).map(|header| header.value.as_str())
    }

    /// Returns the zxid of the last transaction in the body, from the `last_zxid` header.
    pub(super) fn last_zxid(&self) -> anyhow::Result<Zxid> {
        let parsed = self.header("last_zxid").map(|text| u64::from_str_radix(text.trim_start_matches("0x"), 16));
        parsed.and_then(Result::ok).map(Zxid).context("the response has no valid last_zxid header")
    }

    /// Writes the body to `to` and returns its length. Call it only once: it consumes the stream. Fails without a
    /// `Content-Length` header (chunked encoding is not supported), if the connection closes early, or on an I/O error.
    pub(super) fn save(&mut self, to: &mut impl Write, progress: &mut dyn FnMut(u64)) -> anyhow::Result<u64> {
        let length: u64 = self
            .header("content-length")
            .and_then(|text| text.parse().ok())
            .context("the response has no valid Content-Length header")?;
        let mut transferred = self.buffered_body.len() as u64;
        to.write_all(&self.buffered_body)?;
        let mut chunk = vec![0; CHUNK_BYTES];
        while transferred < length {
            let read = match self.stream.read(&mut chunk) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                read => read.map_err(|error| with_operation("receiving the response", &error))?,
            };
            anyhow::ensure!(read > 0, "the connection was closed after {transferred} of {length} bytes");
            to.write_all(&chunk[..read])?;
            transferred += read as u64;
            progress(transferred);
        }
        to.flush()?;
        Ok(transferred)
    }

    /// Returns a reader that ignores `Content-Length`, for a self-delimiting body.
    pub(super) fn into_body(self) -> impl Read {
        io::Cursor::new(self.buffered_body).chain(self.stream)
    }

    /// Returns the whole body.
    pub(super) fn bytes(mut self) -> anyhow::Result<Vec<u8>> {
        let mut body = Vec::new();
        self.save(&mut body, &mut |_| {}).map(|_| body)
    }

    /// Returns the body as JSON.
    pub(super) fn json(self) -> anyhow::Result<Value> {
        serde_json::from_slice(&self.bytes()?).context("the response is not valid JSON")
    }

    /// Turns any status but 200 into an error. It has the server's message, or advice if the credentials are the cause.
    pub(super) fn error_for_status(mut self) -> anyhow::Result<HttpResponse> {
        if self.status == 200 {
            return Ok(self);
        }
        let mut body = Vec::new();
        // The status is the error to report, even if the body is truncated or is not JSON.
        let _ = self.save(&mut body, &mut |_| {});
        let json: Value = serde_json::from_slice(&body).unwrap_or_default();
        let text =
            json["error"].as_str().map_or_else(|| String::from_utf8_lossy(&body).trim().to_owned(), str::to_owned);
        anyhow::bail!(describe_rejection(self.status, self.header("www-authenticate"), &text))
    }
}

/// Explains an HTTP error with command-line flags instead of headers. `scheme` is the value of `WWW-Authenticate`.
fn describe_rejection(status: u16, scheme: Option<&str>, text: &str) -> String {
    const AUTHORIZED_CALLERS: &str =
        "a super user (DigestAuthenticationProvider.superDigest, superUser, or X509AuthenticationProvider.superUser)";
    match status {
        401 => format!(
            "authentication required (401; the server expects {}): pass --auth digest:user:password, --auth x509, or \
             --login FILE with a password; the caller must be {AUTHORIZED_CALLERS}",
            scheme.unwrap_or("credentials")
        ),
        // A rejected host name is not a matter of credentials.
        403 if !ErrorPhrase::ForeignHost.is_in(text) => {
            format!("permission denied (403): check --auth or --login; the caller must be {AUTHORIZED_CALLERS}")
        }
        _ => format!("the server rejected the request ({status}): {text}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncated_body_is_not_a_connection_error() {
        let body = |length| Some(Body { length, ..Body::bytes(b"body".to_vec()) });
        let mut sent = Vec::new();
        assert!(send(&mut sent, "head ", body(4), &mut |_| {}).is_ok());
        assert_eq!(sent, b"head body");
        assert!(matches!(send(&mut sent, "", body(5), &mut |_| {}), Err(SendError::Body(_))));
    }

    #[test]
    fn an_interrupted_read_is_repeated() {
        /// Returns one byte at a time, each after an interruption.
        struct Interrupting(&'static [u8], bool);

        impl Read for Interrupting {
            fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
                self.1 = !self.1;
                if self.1 { Err(io::ErrorKind::Interrupted.into()) } else { self.0.read(&mut buffer[..1]) }
            }
        }

        impl Write for Interrupting {
            fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
                Ok(bytes.len())
            }

            fn flush(&mut self) -> io::Result<()> {
                Ok(())
            }
        }

        let stream = Interrupting(b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nbody", false);
        let mut body = Vec::new();
        read_head(Box::new(stream)).unwrap().save(&mut body, &mut |_| {}).unwrap();
        assert_eq!(body, b"body");
    }

    #[test]
    fn omitted_port_and_path_get_their_defaults() {
        let parsed = |url| {
            Address::parse(url, &AdminCredentials::default())
                .map(|address| (address.authority, address.command_path))
                .ok()
        };
        let expected = |authority: &str, command_path: &str| Some((authority.to_owned(), command_path.to_owned()));
        assert_eq!(parsed("http://zk1:9000/zk/"), expected("zk1:9000", "/zk"));
        assert_eq!(parsed("zk1"), expected("zk1:8080", "/commands"));
        assert_eq!(parsed("http://[::1]"), expected("[::1]:8080", "/commands"));
        for bad in ["", "http://", "https://zk1", "http://a@b"] {
            assert_eq!(parsed(bad), None, "{bad}");
        }
    }

    #[test]
    fn https_needs_a_readable_ca_file() {
        let error = |url, credentials| Address::parse(url, &credentials).unwrap_err().to_string();
        assert!(error("https://zk1", AdminCredentials::default()).contains("--tls-ca FILE"));
        assert!(
            error("http://zk1", AdminCredentials { requires_https: true, ..Default::default() }).contains("https://")
        );
        let nowhere = CredentialArgs { tls_ca: Some("/nowhere/ca.pem".into()), ..CredentialArgs::default() };
        let unreadable = AdminCredentials::from_flags(&nowhere).err().unwrap().to_string();
        assert!(unreadable.contains("--tls-ca /nowhere/ca.pem cannot be read"), "{unreadable}");
    }

    #[test]
    fn auth_flag_becomes_the_authorization_header() {
        let header = |auth: &str| {
            authorization(AdminAuth::Scheme(auth.into()), "--auth").map(|header| header.expose().to_owned()).ok()
        };
        assert_eq!(header("digest:super:se:cret").as_deref(), Some("digest super:se:cret"));
        assert_eq!((header("ip").as_deref(), header("x509").as_deref()), (Some("ip"), Some("x509")));
        assert_eq!((header("super:secret"), header("digest:a\r\nb")), (None, None));
    }

    #[test]
    fn authorization_errors_name_the_auth_flag() {
        let unknown = describe_rejection(401, Some("digest"), "Authorization: …");
        assert!(unknown.contains("--auth digest:user:password") && unknown.contains("expects digest"), "{unknown}");
        assert!(!unknown.contains("Authorization") && unknown.contains("superDigest"), "{unknown}");
        let not_granted = describe_rejection(403, None, "…");
        assert!(not_granted.contains("--auth") && not_granted.contains("super user"), "{not_granted}");
        assert!(describe_rejection(403, None, "add the name to admin.allowedHosts").ends_with("admin.allowedHosts"));
        assert_eq!(describe_rejection(409, None, "busy"), "the server rejected the request (409): busy");
    }
}
