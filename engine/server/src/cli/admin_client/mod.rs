//! A blocking HTTP client for admin servers. It opens one connection per request.

mod address;
mod credentials;
mod response;

pub(super) use address::Address;
pub(super) use credentials::AdminCredentials;
pub(super) use response::HttpResponse;

use anyhow::Context as _;
use response::read_head;
use ringkeeper_config::secret::Secret;
use ringkeeper_net::HandshakeFailure;
use rustls::{ClientConnection, StreamOwned};
use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Time limit for each TCP connection attempt. It covers neither the DNS lookup nor the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
const CHUNK_BYTES: usize = 256 << 10;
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
}
