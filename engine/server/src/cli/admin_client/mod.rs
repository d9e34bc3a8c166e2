//! A blocking HTTP client for admin servers. It opens one connection per request.

mod address;

pub(super) use address::{Address, AdminCredentials};
use anyhow::Context as _;
use ringkeeper_config::secret::Secret;
use ringkeeper_core::ids::Zxid;
use ringkeeper_core::text::ErrorPhrase;
use ringkeeper_net::HandshakeFailure;
use rustls::{ClientConnection, StreamOwned};
use serde_json::Value;
use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Time limit for connecting.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// Limit on the status line and headers of a response.
const MAX_HEAD_BYTES: usize = 16 << 10;
const MAX_HEADERS: usize = 64;
const CHUNK_BYTES: usize = 256 << 10;
/// Commands that need credentials, or show more with them. No other request carries them.
const AUTHENTICATED_COMMANDS: [&str; 7] =
    ["hot_paths", "log", "restore", "slow_requests", "snapshot", "takeover", "transactions"];
/// A command that no server has. Ringkeeper and ZooKeeper reject it at once and in the same form, even while they are
/// starting or overloaded.
const PROBE_COMMAND: &str = "identify";

/// A response whose head has been read. The body is read on demand.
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
/// see [`HttpResponse::error_for_status`].
pub(super) fn request(
    to: &Address,
    method: &str,
    command: &str,
    body: Option<Body>,
    progress: &mut dyn FnMut(u64),
) -> anyhow::Result<HttpResponse> {
    let needs_credentials = AUTHENTICATED_COMMANDS.contains(&command.split('?').next().unwrap_or_default());
    let authorization = if needs_credentials { to.authorization.as_ref().map(Secret::expose) } else { None };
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
    let sent = stream.write_all(head.as_bytes());
    let sent = sent.and_then(|()| body.map_or(Ok(()), |body| send_body(body.reader, &mut stream, progress)));
    let sent = sent.and_then(|()| stream.flush());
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

fn send_body(mut file: impl Read, to: &mut dyn Write, progress: &mut dyn FnMut(u64)) -> io::Result<()> {
    let (mut chunk, mut transferred) = (vec![0; CHUNK_BYTES], 0);
    loop {
        let read = file.read(&mut chunk)?;
        if read == 0 {
            return Ok(());
        }
        to.write_all(&chunk[..read])?;
        transferred += read as u64;
        progress(transferred);
    }
}

fn read_head(mut stream: Box<dyn Stream>) -> anyhow::Result<HttpResponse> {
    let (mut bytes, mut chunk) = (Vec::new(), [0; 4096]);
    loop {
        let read = stream.read(&mut chunk)?;
        anyhow::ensure!(read > 0, "the connection was closed without a response");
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
        self.headers.iter().find(|header| header.name == name).map(|header| header.value.as_str())
    }

    /// Returns the zxid of the last transaction in the body, from the `last_zxid` header.
    pub(super) fn last_zxid(&self) -> anyhow::Result<Zxid> {
        let parsed = self.header("last_zxid").map(|text| u64::from_str_radix(text.trim_start_matches("0x"), 16));
        parsed.and_then(Result::ok).map(Zxid).context("the response has no valid last_zxid header")
    }

    /// Writes the body to `to` and returns its length.
    /// Fails if the connection fails or closes too early, or `to` fails.
    pub(super) fn save(&mut self, to: &mut impl Write, progress: &mut dyn FnMut(u64)) -> anyhow::Result<u64> {
        let length: u64 = self
            .header("content-length")
            .and_then(|text| text.parse().ok())
            .context("the response has no valid Content-Length header")?;
        let mut transferred = self.buffered_body.len() as u64;
        to.write_all(&self.buffered_body)?;
        let mut chunk = vec![0; CHUNK_BYTES];
        while transferred < length {
            let read = self.stream.read(&mut chunk)?;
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

    /// Turns any status but 200 into an error with the server's message.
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
    const AUTHORIZED_CALLERS: &str = "the super user (DigestAuthenticationProvider.superDigest, or superUser), or a \
        user that the ACL of / names with all permissions (cdrwa)";
    match status {
        401 => format!(
            "authentication required (401; the server expects {}): pass --auth digest:user:password, --auth ip, or \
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
    fn authorization_errors_name_the_auth_flag() {
        let unknown = describe_rejection(401, Some("digest"), "Authorization: …");
        assert!(unknown.contains("--auth digest:user:password") && unknown.contains("expects digest"), "{unknown}");
        assert!(!unknown.contains("Authorization") && unknown.contains("superDigest"), "{unknown}");
        let not_granted = describe_rejection(403, None, "…");
        assert!(not_granted.contains("--auth") && not_granted.contains("cdrwa"), "{not_granted}");
        assert!(describe_rejection(403, None, "add the name to admin.allowedHosts").ends_with("admin.allowedHosts"));
        assert_eq!(describe_rejection(409, None, "busy"), "the server rejected the request (409): busy");
    }
}
