//! Incidents that the driver takes, and writes to the server log.

use crate::ids::{Instant, SessionId, Zxid};
use core::net::SocketAddr;

/// Slow requests that are kept. The driver takes them in every iteration; more from one would show nothing new.
const SLOW_REQUESTS: usize = 64;
/// Authentication failures that are kept. The driver takes them every few milliseconds.
const AUTH_FAILURES: usize = 1024;
/// Bytes of a failure's reason that are kept. It may quote the client.
pub const REASON_BYTES: usize = 512;

/// A request that has reached `slow.request.threshold.ms`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SlowRequest {
    pub peer: SocketAddr,
    pub session: SessionId,
    pub op: i32,
    /// Path of the request; `None` if it has none, or is a refused write.
    pub path: Option<String>,
    /// Transaction that the request became, if any.
    pub zxid: Option<Zxid>,
    pub received: Instant,
    pub answered: Instant,
}

/// Failed authentication of a client, or a client that wants another ensemble.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AuthFailure {
    pub client: SocketAddr,
    /// `SASL` or `ensemble`; empty: the client lacks a required scheme, which is only reported so far.
    pub scheme: &'static str,
    pub why: String,
}

#[derive(Debug, Default)]
pub struct Notices {
    slow: Vec<SlowRequest>,
    auth_failures: Vec<AuthFailure>,
    /// Clients whose connections were closed because an answer did not match their requests.
    mismatched: Vec<SocketAddr>,
}

impl Notices {
    pub fn add_slow(&mut self, request: impl FnOnce() -> SlowRequest) {
        if self.slow.len() < SLOW_REQUESTS {
            self.slow.push(request());
        }
    }

    pub fn add_auth_failure(&mut self, mut failure: AuthFailure) {
        if self.auth_failures.len() < AUTH_FAILURES {
            failure.why.truncate(failure.why.floor_char_boundary(REASON_BYTES));
            failure.why.shrink_to_fit();
            self.auth_failures.push(failure);
        }
    }

    pub fn add_mismatched(&mut self, client: SocketAddr) {
        self.mismatched.push(client);
    }

    pub fn take_slow(&mut self) -> Vec<SlowRequest> {
        core::mem::take(&mut self.slow)
    }

    pub fn take_auth_failures(&mut self) -> Vec<AuthFailure> {
        core::mem::take(&mut self.auth_failures)
    }

    pub fn take_mismatched(&mut self) -> Vec<SocketAddr> {
        core::mem::take(&mut self.mismatched)
    }
}
