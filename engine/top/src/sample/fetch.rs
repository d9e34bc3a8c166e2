//! Fetches a sample from one server, or finds out why that is not possible.

use super::{Responses, Sample};
use crate::model::PollResult;
use ringkeeper_certificates::HandshakeFailure;
use ringkeeper_client::{ProbeError, Tls, four_letter, io_error_message};
use ringkeeper_protocol::text::{NotServing, Notice, PRODUCT};
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, ToSocketAddrs};
use std::time::Duration;

/// Sends a four-letter word to the server at `host:port`. `timeout` does not cover the DNS lookup.
pub fn send_command(server: &str, tls: Option<&Tls>, command: &str, timeout: Duration) -> io::Result<String> {
    four_letter::send_command_tls(tls, (host_of(server), resolve(server)?), command, timeout)
}

fn host_of(server: &str) -> &str {
    server.rsplit_once(':').map_or(server, |(host, _)| host).trim_matches(['[', ']'])
}

/// Polls the server at `host:port`. A poll opens several connections one after another, and each gets the full
/// `timeout`. After a TLS failure it may probe the port in plaintext.
pub fn poll(server: &str, tls: Option<&Tls>, timeout: Duration) -> PollResult {
    // The name is resolved once, so that a failure is diagnosed at the address where it occurred.
    match resolve(server) {
        Ok(address) => poll_address(host_of(server), address, tls, timeout),
        Err(error) => PollResult::Unreachable(io_error_message(&error)),
    }
}

fn poll_address(host: &str, address: SocketAddr, tls: Option<&Tls>, timeout: Duration) -> PollResult {
    let responses = match fetch_responses(tls, (host, address), timeout) {
        Ok(responses) => responses,
        Err(error) if tls.is_some() => return diagnose_tls_failure(host, address, &error, timeout),
        Err(error) => {
            let reason = ProbeError::from_io_error(&error, address, timeout);
            return reason.map_or_else(|| PollResult::Unreachable(io_error_message(&error)), PollResult::Unavailable);
        }
    };
    match Sample::parse(&responses) {
        Ok(sample) => PollResult::Serving(Box::new(sample)),
        // The server closed the connection without a response. Another connection may reveal why.
        Err(ProbeError::Foreign) if responses.srvr.is_empty() => match tls {
            Some(_) => diagnose_tls_failure(host, address, &ErrorKind::UnexpectedEof.into(), timeout),
            None => PollResult::Unavailable(ProbeError::from_empty_response(address, timeout)),
        },
        Err(reason) => PollResult::Unavailable(reason),
    }
}

/// Classifies a failed TLS connection. A close without an alert has several causes, which a plaintext request
/// distinguishes.
fn diagnose_tls_failure(host: &str, address: SocketAddr, error: &io::Error, timeout: Duration) -> PollResult {
    let reason = io_error_message(error);
    if let Some(failure) = HandshakeFailure::of(error) {
        return PollResult::Rejected(failure, reason);
    }
    if !matches!(error.kind(), ErrorKind::ConnectionReset | ErrorKind::BrokenPipe | ErrorKind::UnexpectedEof) {
        return PollResult::Unreachable(reason);
    }
    match poll_address(host, address, None, timeout) {
        PollResult::Unavailable(ProbeError::Tls | ProbeError::Foreign) => {
            PollResult::Rejected(HandshakeFailure::UntrustedClient, reason)
        }
        PollResult::Serving(_) | PollResult::Unavailable(ProbeError::NotServing(_) | ProbeError::NotAllowed) => {
            PollResult::Rejected(HandshakeFailure::Plaintext, "the port does not accept TLS".to_owned())
        }
        other => other,
    }
}

fn fetch_responses(tls: Option<&Tls>, server: (&str, SocketAddr), timeout: Duration) -> io::Result<Responses> {
    let send = |command| four_letter::send_command_tls(tls, server, command, timeout);
    let srvr = send("srvr")?;
    // A server that is still starting responds only to `srvr`.
    if matches!(Notice::reason(&srvr).map(NotServing::parse), Some(NotServing::Starting(_))) {
        return Ok(Responses { srvr, ..Responses::default() });
    }
    let mntr = send("mntr")?;
    // Only Ringkeeper has `hotp` and `hotc`, and only ZooKeeper needs `envi`, for its heap size. These words only add
    // details, so a failure leaves those out instead of failing the poll.
    let details = |command| send(command).unwrap_or_default();
    let (envi, hotp, hotc) = match srvr.contains(PRODUCT) {
        true => (String::new(), details("hotp --usage"), details("hotc")),
        false => (details("envi"), String::new(), String::new()),
    };
    Ok(Responses { srvr, mntr, envi, hotp, hotc })
}

/// Returns the host's first address. The others are not tried: they may belong to other servers of the ensemble, whose
/// response would hide that this one is down.
fn resolve(server: &str) -> io::Result<SocketAddr> {
    let address = server.to_socket_addrs()?.next();
    address.ok_or_else(|| io::Error::other("the host name does not resolve to an address"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_reset_means_too_many_connections_not_down() {
        let listener = std::net::TcpListener::bind(("127.0.0.1", 0)).unwrap();
        let server = listener.local_addr().unwrap().to_string();
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let stream = stream.unwrap();
                stream.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
                // Closing a socket with unread bytes resets the connection.
                let _ = stream.peek(&mut [0]);
            }
        });
        let result = poll(&server, None, Duration::from_secs(5));
        assert!(matches!(result, PollResult::Unavailable(ProbeError::TooManyConnections)), "{result:?}");
    }
}
