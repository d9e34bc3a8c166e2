//! Finds out why a server did not grant a session.

use crate::error::io_error_message;
use crate::four_letter::{self, Fields};
use crate::options::Options;
use crate::probe::ProbeError;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Explains a failed attempt. A server that ends a connection without a session gives no reason there, but may do so in
/// its response to `srvr`. The probes open further connections, which delays the attempt at the next server.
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
