//! Finds out why a server did not grant a session.

use crate::error::io_error_message;
use crate::four_letter::{self, Fields};
use crate::options::Options;
use crate::probe::ProbeError;
use ringkeeper_protocol::text::NotServing;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns true if the server has accepted the connection, and then closed it.
pub(super) fn is_closed(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe)
}

/// Returns true unless a server that has closed a handshake shows a reason that will not pass by itself, such as a lost
/// quorum or a limit.
pub(super) fn may_serve_soon(options: &Options, server: (&str, SocketAddr)) -> bool {
    let reason = match four_letter::send_command_tls(options.tls.as_ref(), server, "srvr", PROBE_TIMEOUT) {
        Ok(response) if !response.is_empty() => ProbeError::from_srvr(&response),
        // A server that is starting may hold the probe.
        Err(error) if !is_closed(&error) => return true,
        // A port without TLS closes a TLS handshake.
        _ if options.tls.is_some() => return false,
        _ => Some(ProbeError::from_empty_response(server.1, PROBE_TIMEOUT)),
    };
    match reason {
        Some(ProbeError::NotServing(reason)) => match NotServing::parse(&reason) {
            NotServing::NoLeader(cause) => cause.non_quorum_advice().is_some(),
            reason => matches!(reason, NotServing::Starting(_) | NotServing::CatchingUp(_)),
        },
        None | Some(ProbeError::Tls | ProbeError::TooManyConnections) => false,
        Some(ProbeError::NotAllowed | ProbeError::Foreign) => true,
    }
}

/// Explains a failed attempt. A server that ends a connection without a session gives no reason there, but may do so in
/// its response to `srvr`.
pub(super) fn diagnose_failure(options: &Options, address: SocketAddr, error: &io::Error) -> String {
    let is_reachable = !matches!(error.kind(), ErrorKind::ConnectionRefused | ErrorKind::HostUnreachable);
    // The probes use plaintext, so they reveal nothing about a TLS port.
    if options.tls.is_some() || !is_reachable {
        return io_error_message(error);
    }
    // The probes only refine the message, so their errors are not reported.
    if let Some(reason) = ProbeError::probe(address, PROBE_TIMEOUT) {
        return reason.to_string();
    }
    if error.kind() != ErrorKind::UnexpectedEof {
        return io_error_message(error);
    }
    match four_letter::send_command(address, "srvr", PROBE_TIMEOUT) {
        Ok(response) if Fields::from_srvr(&response).mode() == Some("read-only") => {
            "server has no leader and accepts only read-only clients (-r)".to_owned()
        }
        Ok(_) => "server is rejecting new sessions: it is under memory pressure or at its session limit".to_owned(),
        // The server may have closed the connection because it was stopping.
        Err(_) => io_error_message(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{Ipv4Addr, TcpListener};

    #[test]
    fn a_server_at_its_connection_limit_is_not_awaited() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let address = listener.local_addr().unwrap();
        std::thread::spawn(move || listener.incoming().for_each(drop));
        let options = Options::new(crate::HostList::parse(&address.to_string()).unwrap());
        // A busy machine can make a probe time out.
        assert!((0..5).any(|_| !may_serve_soon(&options, ("", address))));
    }
}
