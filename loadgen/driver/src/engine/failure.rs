//! Reasons why a measurement cannot begin or continue, with hints for the user.

use ringkeeper_net::HandshakeFailure;
use ringkeeper_protocol::error_code::ErrorCode;
use std::io;
use thiserror::Error;

/// Failure that ends a connection, and with it (unless losses are tolerated) the measurement.
#[derive(Debug, Error)]
pub enum Failure {
    #[error("cannot connect to {server}: {cause}{}", connect_hint(.cause))]
    Connect { server: String, cause: io::Error },
    #[error(
        "{server} did not establish a session within {seconds} s: check that the server is running and serving clients"
    )]
    ConnectTimeout { server: String, seconds: u64 },
    #[error(
        "{server} closed the connection before a session was established ({established} established so far): it \
         may not be serving yet, limit connections per address (maxClientCnxns is 60 unless set; 0 removes the \
         limit), require TLS (--tls-ca) or another client certificate (--tls-cert), or not accept TLS"
    )]
    Rejected { server: String, established: usize },
    #[error(
        "{server} requires authentication: pass --login FILE (RINGKEEPER_LOGIN) for SASL, or the credential for \
         another scheme that it enforces (--auth, --tls-cert)"
    )]
    Unauthenticated { server: String },
    #[error("SASL authentication at {server} failed: {cause}; check --login FILE (RINGKEEPER_LOGIN)")]
    SaslFailed { server: String, cause: String },
    #[error(
        "{server} rejected --auth (RINGKEEPER_AUTH): it must be digest:user:password, or of another enabled scheme"
    )]
    AuthRejected { server: String },
    #[error("only {connected} of {total} sessions are connected: {cause}")]
    NotAllConnected { connected: usize, total: usize, cause: String },
    #[error("{server} reports that session 0x{session:x} has expired")]
    SessionExpired { server: String, session: i64 },
    #[error("lost the connection to {server} with {in_flight} operations in flight: {cause}")]
    Lost { server: String, in_flight: usize, cause: String },
    /// No data for two thirds of the session timeout, not even a reply to a ping.
    #[error(
        "{server} has not responded for {millis} ms with {in_flight} operations in flight: it is down, paused or \
         unreachable"
    )]
    Unresponsive { server: String, in_flight: usize, millis: u64 },
    #[error("{server} violated the protocol: {violation}")]
    Protocol { server: String, violation: String },
    /// The server skipped a reply. Fault-tolerant sessions then reconnect, as client libraries do.
    #[error("{server} violated the protocol: received a reply to xid {received}, expected xid {expected}")]
    SkippedReply { server: String, received: i32, expected: i32 },
    /// A request of the setup or the cleanup failed. `code_name` is `code` as it is displayed.
    #[error("{request}: {server} returned {code_name}{}", reply_hint(*.code))]
    ErrorReply { server: String, request: String, code: i32, code_name: String },
    /// A remote load generator (`run --generator`) failed.
    #[error("load generator {command:?}: {error}")]
    Generator { command: String, error: String, in_flight: usize },
    /// loadgen stopped waiting for the replies.
    #[error("connection closed by loadgen")]
    Abandoned,
    #[error("interrupted")]
    Interrupted,
    /// The machine that loadgen runs on lacks a resource.
    #[error("{resource}: {cause}")]
    Local { resource: &'static str, cause: io::Error },
}

impl Failure {
    /// Returns the name under which lost connections are counted. Result files store it, so it must not change.
    pub fn kind(&self) -> &'static str {
        match self {
            Failure::Connect { .. } | Failure::NotAllConnected { .. } => "connect",
            Failure::ConnectTimeout { .. } => "connect timeout",
            Failure::Rejected { .. } => "turned away",
            Failure::Unauthenticated { .. } | Failure::SaslFailed { .. } | Failure::AuthRejected { .. } => {
                "authentication"
            }
            Failure::SessionExpired { .. } => "session expired",
            Failure::Lost { .. } => "connection lost",
            Failure::Unresponsive { .. } => "silent",
            Failure::Protocol { .. } => "protocol",
            Failure::SkippedReply { .. } => "answer left out",
            Failure::ErrorReply { .. } => "refused",
            Failure::Generator { .. } => "load generator",
            Failure::Abandoned => "given up",
            Failure::Interrupted => "interrupted",
            Failure::Local { .. } => "local",
        }
    }

    /// Returns the number of operations in flight at the failure: sent, with unknown outcome. It is 0 for failures that
    /// do not record the number, such as a protocol violation or an expired session.
    pub fn in_flight(&self) -> usize {
        match self {
            Failure::Lost { in_flight, .. }
            | Failure::Unresponsive { in_flight, .. }
            | Failure::Generator { in_flight, .. } => *in_flight,
            _ => 0,
        }
    }
}

fn reply_hint(code: i32) -> &'static str {
    if code == ErrorCode::NoAuth as i32 {
        "; pass --login or --auth for a user whom the ACL allows, or another --prefix"
    } else {
        ""
    }
}

fn connect_hint(cause: &io::Error) -> String {
    if let Some(failure) = HandshakeFailure::of(cause) {
        return format!("; {}", failure.advice());
    }
    let hint = match cause.raw_os_error() {
        Some(libc::ECONNREFUSED) => " (nothing is listening on that port)",
        Some(libc::EADDRNOTAVAIL) => {
            " (out of local ports: widen net.ipv4.ip_local_port_range or list several addresses of the server)"
        }
        Some(libc::EMFILE) => " (out of file descriptors: raise `ulimit -n`)",
        _ => "",
    };
    hint.to_owned()
}
