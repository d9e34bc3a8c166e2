//! Reasons why a reachable server does not serve, as far as a client can find them out.

use crate::four_letter::{self, Fields};
use std::fmt;
use std::io::{ErrorKind, Read};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// Time within which a server that has enough connections closes a new one.
const CLOSES_WITHIN: Duration = Duration::from_millis(300);

/// Reason why a reachable server does not serve.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Trouble {
    /// The server runs and has no leader, or is still starting. The text is its own reason; empty if it gives none.
    NotServing(String),
    /// The server closes each connection at once.
    TooManyConnections,
    /// The server speaks TLS on this port.
    Tls,
    /// The server does not allow `srvr`.
    NotAllowed,
    /// Another program listens on this port.
    Foreign,
}

impl Trouble {
    /// Evaluates the answer to `srvr`. `None`: the server is serving.
    pub fn of(srvr: &str) -> Option<Trouble> {
        if four_letter::is_not_serving(srvr) {
            let reason = Fields::from_srvr(srvr).get("Reason");
            return Some(Trouble::NotServing(reason.unwrap_or_default().to_owned()));
        }
        match srvr.chars().next() {
            // First byte of a TLS alert.
            Some('\u{15}') => Some(Trouble::Tls),
            _ if four_letter::is_not_allowed(srvr) => Some(Trouble::NotAllowed),
            _ if srvr.starts_with("Zookeeper version") => None,
            _ => Some(Trouble::Foreign),
        }
    }

    /// Asks a server for the reason why it does not serve. `None`: it serves, or cannot be reached.
    pub fn at(server: SocketAddr, patience: Duration) -> Option<Trouble> {
        match four_letter::send_command(server, "srvr", patience) {
            Ok(answer) if answer.is_empty() => Some(Trouble::of_silence(server, patience)),
            Ok(answer) => Trouble::of(&answer),
            Err(error) => Trouble::of_failure(&error, server, patience),
        }
    }

    /// Evaluates a failed question. `None`: the server cannot be reached.
    pub fn of_failure(error: &std::io::Error, server: SocketAddr, patience: Duration) -> Option<Trouble> {
        // A connection that is closed with an unread question is reset.
        matches!(error.kind(), ErrorKind::ConnectionReset | ErrorKind::BrokenPipe)
            .then(|| Trouble::of_silence(server, patience))
    }

    /// Evaluates a connection without an answer. A server with too many connections closes a new one before any request; other
    /// programs wait for one.
    pub fn of_silence(server: SocketAddr, patience: Duration) -> Trouble {
        let closes = || {
            let mut stream = TcpStream::connect_timeout(&server, patience)?;
            stream.set_read_timeout(Some(CLOSES_WITHIN))?;
            stream.read(&mut [0])
        };
        match closes() {
            Ok(0) => Trouble::TooManyConnections,
            Err(error) if error.kind() == ErrorKind::ConnectionReset => Trouble::TooManyConnections,
            _ => Trouble::Foreign,
        }
    }

    /// Returns a short text.
    pub fn brief(&self) -> &str {
        match self {
            Trouble::NotServing(reason) if reason.is_empty() => "no leader",
            Trouble::NotServing(reason) => reason.split(':').next().unwrap_or(reason),
            Trouble::TooManyConnections => "too many connections",
            Trouble::Tls => "speaks TLS",
            Trouble::NotAllowed => "srvr is not allowed (4lw.commands.whitelist)",
            Trouble::Foreign => "not a ZooKeeper port",
        }
    }
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Trouble::NotServing(reason) if reason.is_empty() => {
                "server has no leader or is still starting: a majority of the voters must be running and connected"
            }
            Trouble::NotServing(reason) => return write!(f, "server is running but not serving: {reason}"),
            Trouble::TooManyConnections => {
                "server closes new connections: too many connections from this address (maxClientCnxns) or in total"
            }
            Trouble::Tls => "server requires TLS on this port",
            Trouble::NotAllowed => "server does not report its status: srvr is not in 4lw.commands.whitelist",
            Trouble::Foreign => "not a plaintext ZooKeeper client port",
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
    fn answers_tell_what_is_wrong() {
        let not_serving = "This ZooKeeper instance is not currently serving requests\n";
        let reason = "disk full: the log takes no more";
        for (answer, trouble) in [
            (not_serving.to_owned(), Some(Trouble::NotServing(String::new()))),
            (format!("{not_serving}Reason: {reason}\n"), Some(Trouble::NotServing(reason.to_owned()))),
            ("srvr is not executed because it is not in the whitelist.\n".to_owned(), Some(Trouble::NotAllowed)),
            ("\u{15}\u{3}\u{3}".to_owned(), Some(Trouble::Tls)),
            ("HTTP/1.1 400 Bad Request\r\n".to_owned(), Some(Trouble::Foreign)),
            ("Zookeeper version: 3.9.5\n".to_owned(), None),
        ] {
            assert_eq!(Trouble::of(&answer), trouble, "{answer}");
        }
        assert_eq!(Trouble::NotServing(reason.to_owned()).brief(), "disk full");
    }

    #[test]
    fn whoever_closes_at_once_has_too_many_connections() {
        let of = |greets: bool| {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
            let server = listener.local_addr().unwrap();
            thread::spawn(move || {
                for stream in listener.incoming() {
                    if greets {
                        let _ = stream.unwrap().write_all(b"220 hello\r\n");
                    }
                }
            });
            Trouble::at(server, Duration::from_secs(5))
        };
        assert_eq!(of(false), Some(Trouble::TooManyConnections));
        assert_eq!(of(true), Some(Trouble::Foreign));
    }
}
