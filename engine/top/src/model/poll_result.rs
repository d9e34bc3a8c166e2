//! The outcome of polling one server.

use crate::sample::Sample;
use ringkeeper_certificates::HandshakeFailure;
use ringkeeper_client::ProbeError;
use ringkeeper_protocol::text::{Cause, NotServing};

/// Outcome of polling a server.
#[derive(Clone, PartialEq, Debug)]
pub enum PollResult {
    Serving(Box<Sample>),
    /// The server was reached, but gave no sample.
    Unavailable(ProbeError),
    /// The server is running, but the TLS handshake failed; holds the error message.
    Rejected(HandshakeFailure, String),
    /// The server could not be reached or did not respond in time, another server has its address, or the leader
    /// reports it as absent. Holds the reason.
    Unreachable(String),
}

impl PollResult {
    pub fn sample(&self) -> Option<&Sample> {
        if let PollResult::Serving(sample) = self { Some(sample) } else { None }
    }

    pub fn role(&self) -> Option<&str> {
        self.sample()?.role.as_deref()
    }

    /// Returns true if the server is running, but its state is unknown because it does not accept this caller.
    pub fn is_rejected(&self) -> bool {
        use ProbeError::{NotAllowed, Tls, TooManyConnections};
        matches!(self, PollResult::Rejected(..) | PollResult::Unavailable(Tls | NotAllowed | TooManyConnections))
    }

    /// Returns why a running server has no leader; `None` if it does not report that it lacks one.
    pub fn cause(&self) -> Option<Cause<'_>> {
        let PollResult::Unavailable(ProbeError::NotServing(reason)) = self else { return None };
        if let NotServing::NoLeader(cause) = NotServing::parse(reason) { Some(cause) } else { None }
    }
}
