//! Reasons why a reachable server does not serve, as far as a client can find them out.

use crate::four_letter;
use ringkeeper_protocol::text::Notice;
use std::fmt;
use std::io::{ErrorKind, Read};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// A server at its connection limit closes a new connection within this time.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(300);

/// Reason why a reachable server does not serve.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ProbeError {
    /// The server is running but not serving, for example without a leader, during startup or with a full disk. The
    /// text is its own reason; empty if it gives none.
    NotServing(String),
    /// The server closes each connection at once.
    TooManyConnections,
    /// The server speaks TLS on this port.
    Tls,
    /// The server does not allow `srvr`.
    NotAllowed,
    /// The response is not recognized: probably another program listens on this port.
    Foreign,
}

impl ProbeError {
    /// Evaluates the response to `srvr`. `None`: the server is serving.
    pub fn from_srvr(srvr: &str) -> Option<ProbeError> {
        if four_letter::is_not_serving(srvr) {
            return Some(ProbeError::NotServing(Notice::reason(srvr).unwrap_or_default().to_owned()));
        }
        match srvr.chars().next() {
            // First byte of a TLS alert.
            Some('\u{15}') => Some(ProbeError::Tls),
            _ if four_letter::is_not_allowed(srvr) => Some(ProbeError::NotAllowed),
            _ if srvr.starts_with("Zookeeper version") => None,
            _ => Some(ProbeError::Foreign),
        }
    }

    /// Sends `srvr` in plaintext to find out why a server does not serve. Returns `None` if it serves, cannot be
    /// reached or does not respond in time. It may connect twice, each time with the full `timeout`.
    pub fn probe(server: SocketAddr, timeout: Duration) -> Option<ProbeError> {
        match four_letter::send_command(server, "srvr", timeout) {
            Ok(response) if response.is_empty() => ProbeError::probe_without_request(server, timeout),
            Ok(response) => ProbeError::from_srvr(&response),
            Err(error) => ProbeError::from_io_error(&error, server, timeout),
        }
    }

    /// Classifies the error of a four-letter word, which may take another connection. Returns `None` unless the server
    /// had reset the connection, and is still reachable.
    pub fn from_io_error(error: &std::io::Error, server: SocketAddr, timeout: Duration) -> Option<ProbeError> {
        // The kernel resets a connection that is closed with unread input.
        match error.kind() {
            ErrorKind::ConnectionReset | ErrorKind::BrokenPipe => ProbeError::probe_without_request(server, timeout),
            _ => None,
        }
    }

    /// Connects again to find out why there was no response: `TooManyConnections` if the server closes that connection
    /// at once, and otherwise `Foreign`. Use [`ProbeError::probe`] to distinguish a server that has stopped meanwhile.
    pub fn from_empty_response(server: SocketAddr, timeout: Duration) -> ProbeError {
        ProbeError::probe_without_request(server, timeout).unwrap_or(ProbeError::Foreign)
    }

    /// Connects and sends nothing. A server with too many connections closes a new one before any request; other
    /// programs wait for one. Returns `None` if the connection cannot be opened.
    fn probe_without_request(server: SocketAddr, timeout: Duration) -> Option<ProbeError> {
        let mut stream = match TcpStream::connect_timeout(&server, timeout) {
            Ok(stream) => stream,
            Err(error) if error.kind() == ErrorKind::ConnectionReset => return Some(ProbeError::TooManyConnections),
            Err(_) => return None,
        };
        stream.set_read_timeout(Some(CLOSE_TIMEOUT)).ok()?;
        // Unlike `read`, this continues after a signal.
        Some(match stream.read_exact(&mut [0]).map_err(|error| error.kind()) {
            Err(ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) => ProbeError::TooManyConnections,
            _ => ProbeError::Foreign,
        })
    }

    /// Returns the reason in a few words, for a table.
    pub fn summary(&self) -> &str {
        match self {
            ProbeError::NotServing(reason) if reason.is_empty() => "no leader",
            ProbeError::NotServing(reason) => reason.split(':').next().unwrap_or(reason),
            ProbeError::TooManyConnections => "too many connections",
            ProbeError::Tls => "requires TLS",
            ProbeError::NotAllowed => "srvr is not allowed (4lw.commands.whitelist)",
            ProbeError::Foreign => "not a ZooKeeper port",
        }
    }
}

impl std::error::Error for ProbeError {}

impl fmt::Display for ProbeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ProbeError::NotServing(reason) if reason.is_empty() => {
                "server has no leader or is still starting: a majority of the voters must be running and connected"
            }
            ProbeError::NotServing(reason) => return write!(f, "server is running but not serving: {reason}"),
            ProbeError::TooManyConnections => {
                "server closes new connections: too many connections from this address (maxClientCnxns) or in total"
            }
            ProbeError::Tls => "server requires TLS on this port",
            ProbeError::NotAllowed => "server does not report its status: srvr is not in 4lw.commands.whitelist",
            ProbeError::Foreign => "not a plaintext ZooKeeper client port",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;
    use std::net::{Ipv4Addr, TcpListener};
    use std::thread;

    #[test]
    fn srvr_responses_map_to_probe_errors() {
        let not_serving = "This ZooKeeper instance is not currently serving requests\n";
        let reason = "disk full: the log takes no more";
        for (response, expected) in [
            (not_serving.to_owned(), Some(ProbeError::NotServing(String::new()))),
            (format!("{not_serving}Reason: {reason}\n"), Some(ProbeError::NotServing(reason.to_owned()))),
            ("srvr is not executed because it is not in the whitelist.\n".to_owned(), Some(ProbeError::NotAllowed)),
            ("\u{15}\u{3}\u{3}".to_owned(), Some(ProbeError::Tls)),
            ("HTTP/1.1 400 Bad Request\r\n".to_owned(), Some(ProbeError::Foreign)),
            ("Zookeeper version: 3.9.5\n".to_owned(), None),
        ] {
            assert_eq!(ProbeError::from_srvr(&response), expected, "{response}");
        }
        assert_eq!(ProbeError::NotServing(reason.to_owned()).summary(), "disk full");
    }

    #[test]
    fn immediate_close_is_reported_as_too_many_connections() {
        let probe_mock = |sends_banner: bool| {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
            let server = listener.local_addr().unwrap();
            thread::spawn(move || {
                for stream in listener.incoming() {
                    if sends_banner {
                        let _ = stream.unwrap().write_all(b"220 hello\r\n");
                    }
                }
            });
            ProbeError::probe(server, Duration::from_secs(5))
        };
        assert_eq!(probe_mock(false), Some(ProbeError::TooManyConnections));
        assert_eq!(probe_mock(true), Some(ProbeError::Foreign));
    }

    #[test]
    fn stopped_server_is_not_reported_as_another_program() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        // The local end of this connection reserves a port on which nothing listens.
        let connection = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let stopped = connection.local_addr().unwrap();
        let reset = ErrorKind::ConnectionReset.into();
        assert_eq!(ProbeError::from_io_error(&reset, stopped, Duration::from_secs(5)), None);
    }
}
