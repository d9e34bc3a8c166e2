//! Reconnect policy of all sessions: which failures are retried, at which server, when, and as which session.
//!
//! It runs only when a connection fails or is established, never for a request.

use super::clock::MILLISECOND;
use super::connect_options::ConnectOptions;
use super::connection::{Connection, Identity};
use super::{Failure, Nanos, Result};
use crate::random::Random;
use mio::{Registry, Token};

/// Backoff between attempts to connect, once every server was tried. Client libraries wait longer (Java's up to a
/// second), which would hide how quickly the servers recover.
const BACKOFF: Nanos = 20 * MILLISECOND;
/// Time after a server's first session within which a handshake that it closed earlier may still be reported.
const LATE_CLOSE: Nanos = 200 * MILLISECOND;

/// The rules that depend on the purpose of a session.
#[derive(Clone, Copy, Debug)]
pub struct ReconnectPolicy {
    /// A reply that the server skipped only ends the connection, as in client libraries.
    retries_skipped_reply: bool,
    /// The session that replaces an expired one also requires a server that has the newest zxid seen.
    keeps_zxid_after_expiry: bool,
    /// A failure is not retried once the outage has lasted longer than the session timeout plus the connect timeout.
    has_deadline: bool,
    /// A session that has never been established tries again.
    retries_first_attempt: bool,
}

impl ReconnectPolicy {
    /// For the sessions of a throughput benchmark, which fails if the servers misbehave or stay down.
    pub const BENCHMARK: ReconnectPolicy = ReconnectPolicy {
        retries_skipped_reply: false,
        keeps_zxid_after_expiry: true,
        has_deadline: true,
        retries_first_attempt: false,
    };
    /// For sessions that observe faults. Their command decides how long to wait.
    pub const FAULT_TOLERANT: ReconnectPolicy = ReconnectPolicy {
        retries_skipped_reply: true,
        keeps_zxid_after_expiry: false,
        has_deadline: false,
        retries_first_attempt: true,
    };

    /// Returns true if a session reconnects after this failure.
    fn retries(self, failure: &Failure) -> bool {
        match failure {
            Failure::Connect { .. }
            | Failure::ConnectTimeout { .. }
            | Failure::Rejected { .. }
            | Failure::SessionExpired { .. }
            | Failure::Lost { .. }
            | Failure::Unresponsive { .. } => true,
            Failure::SkippedReply { .. } => self.retries_skipped_reply,
            Failure::Protocol { .. }
            | Failure::Unauthenticated { .. }
            | Failure::SaslFailed { .. }
            | Failure::AuthRejected { .. }
            | Failure::NotAllConnected { .. }
            | Failure::ErrorReply { .. }
            | Failure::Generator { .. }
            | Failure::Abandoned
            | Failure::Interrupted
            | Failure::Local { .. } => false,
        }
    }
}

/// Applies a [`ReconnectPolicy`] to one session. Servers are indices into [`ConnectOptions::servers`].
#[derive(Debug)]
pub struct Reconnector {
    policy: ReconnectPolicy,
    /// Session that the next connection resumes.
    identity: Identity,
    server: usize,
    /// The only server to try, if there is one.
    pinned_to: Option<usize>,
    /// Order in which the servers are tried during this outage.
    rotation: Vec<usize>,
    /// The session has been established at least once.
    was_connected: bool,
    /// Failures during this outage; 0 while connected.
    failures: usize,
    first_failure_at: Nanos,
    /// Time at which the server first closed the handshake of this new session.
    first_closed_at: Option<Nanos>,
    /// 0 means at once, and `Nanos::MAX` never.
    next_attempt_at: Nanos,
}

impl Reconnector {
    /// Starts without a session. The first attempt is due at once, at `server`.
    pub fn new(policy: ReconnectPolicy, server: usize) -> Reconnector {
        Reconnector {
            policy,
            identity: Identity::default(),
            server,
            pinned_to: None,
            rotation: Vec::new(),
            was_connected: false,
            failures: 0,
            first_failure_at: 0,
            first_closed_at: None,
            next_attempt_at: 0,
        }
    }

    /// Returns the server of the current connection, or of the next attempt.
    pub fn server(&self) -> usize {
        self.server
    }

    /// Returns the number of failures since the session was connected, including the loss of that connection.
    pub fn failures(&self) -> usize {
        self.failures
    }

    /// Returns the time from which the next attempt is due; `Nanos::MAX` after [`Reconnector::stop`].
    pub fn next_attempt_at(&self) -> Nanos {
        self.next_attempt_at
    }

    /// Sets the session that the next connection resumes.
    pub fn resume(&mut self, identity: Identity) {
        self.identity = identity;
    }

    /// Restricts the attempts after later failures to one server; `None` allows all.
    pub fn pin(&mut self, server: Option<usize>) {
        self.pinned_to = server;
    }

    /// Forgets earlier failures, and makes an attempt at `server` due at once.
    pub fn restart_at(&mut self, server: usize) {
        self.server = server;
        self.failures = 0;
        self.next_attempt_at = 0;
    }

    /// Cancels all further attempts.
    pub fn stop(&mut self) {
        self.next_attempt_at = Nanos::MAX;
    }

    /// Returns true if further attempts were cancelled.
    pub fn is_stopped(&self) -> bool {
        self.next_attempt_at == Nanos::MAX
    }

    /// Starts the next attempt. The connection's events come with `token`.
    pub fn connect(
        &self,
        options: &ConnectOptions,
        registry: &Registry,
        token: Token,
        now: Nanos,
    ) -> Result<Connection> {
        Connection::connect(options.servers[self.server], options, self.identity.clone(), registry, token, now)
    }

    /// Ends the outage: the next failure starts a new rotation, without backoff. Returns true for the first connection.
    pub fn on_connected(&mut self) -> bool {
        self.failures = 0;
        !std::mem::replace(&mut self.was_connected, true)
    }

    /// Repeats the attempt of a new session whose handshake was closed, as a server does while it loads or catches up.
    /// Returns false if the attempt has failed: it has lasted for the connect timeout, or the server has been granting
    /// other sessions since `serving_since`, and so has reached a limit.
    pub fn repeat_handshake(&mut self, options: &ConnectOptions, serving_since: Option<Nanos>, now: Nanos) -> bool {
        let repeats = !self.was_connected
            && now < *self.first_closed_at.get_or_insert(now) + options.connect_timeout
            && serving_since.is_none_or(|since| now < since + LATE_CLOSE);
        if repeats {
            self.next_attempt_at = now + BACKOFF;
        }
        repeats
    }

    /// Schedules the next attempt after a failure. Returns the failure if the policy does not retry it.
    pub fn on_failure(
        &mut self,
        failure: Failure,
        options: &ConnectOptions,
        random: &mut Random,
        now: Nanos,
    ) -> Result<()> {
        if !self.policy.retries(&failure) || !(self.was_connected || self.policy.retries_first_attempt) {
            return Err(failure);
        }
        if self.failures == 0 {
            self.first_failure_at = now;
            self.rotation = rotation(self.server, options.servers.len(), random);
        }
        if self.policy.has_deadline && now - self.first_failure_at > options.session_timeout + options.connect_timeout {
            self.stop();
            return Err(failure);
        }
        if matches!(failure, Failure::SessionExpired { .. }) {
            let last_zxid = if self.policy.keeps_zxid_after_expiry { self.identity.last_zxid } else { 0 };
            self.identity = Identity { last_zxid, ..Identity::default() };
        }
        let has_untried_server = self.pinned_to.is_none() && self.failures < self.rotation.len();
        self.server = self.pinned_to.unwrap_or(self.rotation[self.failures % self.rotation.len()]);
        self.next_attempt_at = if has_untried_server { now } else { now + BACKOFF };
        self.failures += 1;
        Ok(())
    }
}

/// Returns all servers in random order, as client libraries try them, so that clients do not all go to the same one.
/// The lost server is the last.
fn rotation(lost: usize, server_count: usize, random: &mut Random) -> Vec<usize> {
    let mut order: Vec<usize> = (0..server_count).filter(|server| *server != lost).collect();
    for last in (1..order.len()).rev() {
        order.swap(last, random.below(last as u64 + 1) as usize);
    }
    order.push(lost);
    order
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::security::Security;
    use std::collections::BTreeSet;
    use std::net::SocketAddr;

    const BENCHMARK: ReconnectPolicy = ReconnectPolicy::BENCHMARK;
    const FAULT_TOLERANT: ReconnectPolicy = ReconnectPolicy::FAULT_TOLERANT;

    /// Returns options for this many servers, to which no test connects.
    fn options(servers: usize) -> ConnectOptions {
        let servers = vec![SocketAddr::from(([127, 0, 0, 1], 0)); servers];
        ConnectOptions { servers, session_timeout: 100, connect_timeout: 10, security: Security::default() }
    }

    fn connected(policy: ReconnectPolicy) -> Reconnector {
        let mut session = Reconnector::new(policy, 0);
        session.on_connected();
        session
    }

    fn lost() -> Failure {
        Failure::Lost { server: String::new(), in_flight: 0, cause: String::new() }
    }

    fn fail(session: &mut Reconnector, failure: Failure, now: Nanos) -> Result<(usize, Nanos)> {
        session.on_failure(failure, &options(2), &mut Random::new(1), now)?;
        Ok((session.server(), session.next_attempt_at()))
    }

    /// Returns the server and the time of the attempts after `count` failures at `now`, with two servers.
    fn attempts(session: &mut Reconnector, count: usize, now: Nanos) -> Vec<(usize, Nanos)> {
        (0..count).map(|_| fail(session, lost(), now).unwrap()).collect()
    }

    #[test]
    fn every_server_is_tried_once_in_random_order_and_the_lost_one_last() {
        let mut random = Random::new(1);
        let mut outage = || {
            let mut session = Reconnector::new(FAULT_TOLERANT, 1);
            [(); 4].map(|()| {
                session.on_failure(lost(), &options(4), &mut random, 0).unwrap();
                session.server()
            })
        };
        let orders: BTreeSet<[usize; 4]> = (0..100).map(|_| outage()).collect();
        assert_eq!(orders.len(), 6, "seed 1: all orders of the three others: {orders:?}");
        assert!(orders.iter().all(|order| order[3] == 1 && BTreeSet::from(*order).len() == 4), "{orders:?}");
    }

    #[test]
    fn attempts_back_off_once_every_server_was_tried() {
        let mut session = connected(BENCHMARK);
        assert_eq!(attempts(&mut session, 4, 5), [(1, 5), (0, 5), (1, 5 + BACKOFF), (0, 5 + BACKOFF)]);
        assert_eq!(session.failures(), 4);
    }

    #[test]
    fn a_connection_resets_the_rotation_the_backoff_and_the_deadline() {
        let mut session = connected(BENCHMARK);
        assert_eq!(attempts(&mut session, 3, 5)[2], (1, 5 + BACKOFF));
        session.on_connected();
        assert_eq!(attempts(&mut session, 2, 1_000), [(0, 1_000), (1, 1_000)]);
    }

    #[test]
    fn a_pinned_session_tries_only_its_server_and_always_backs_off() {
        let mut session = Reconnector::new(FAULT_TOLERANT, 0);
        session.pin(Some(0));
        assert_eq!(attempts(&mut session, 2, 5), [(0, 5 + BACKOFF); 2]);
        session.pin(None);
        assert_eq!(attempts(&mut session, 1, 5), [(1, 5 + BACKOFF)]);
    }

    #[test]
    fn only_a_benchmark_stops_after_the_session_and_connect_timeouts() {
        for (policy, stops) in [(BENCHMARK, true), (FAULT_TOLERANT, false)] {
            let mut session = connected(policy);
            fail(&mut session, lost(), 1_000).unwrap();
            fail(&mut session, lost(), 1_110).unwrap();
            assert_eq!(fail(&mut session, lost(), 1_111).is_err(), stops, "{policy:?}");
            assert_eq!(session.is_stopped(), stops, "{policy:?}");
        }
    }

    #[test]
    fn only_a_benchmark_fails_if_the_first_attempt_fails() {
        assert!(fail(&mut Reconnector::new(BENCHMARK, 0), lost(), 0).is_err());
        assert!(fail(&mut Reconnector::new(FAULT_TOLERANT, 0), lost(), 0).is_ok());
    }

    #[test]
    fn a_closed_handshake_is_repeated_for_the_connect_timeout_unless_the_server_grants_other_sessions() {
        let mut session = Reconnector::new(BENCHMARK, 1);
        assert_eq!([5, 14, 15].map(|now| session.repeat_handshake(&options(2), None, now)), [true, true, false]);
        assert_eq!((session.server(), session.failures(), session.next_attempt_at()), (1, 0, 14 + BACKOFF));
        let beside_others = |now| Reconnector::new(BENCHMARK, 0).repeat_handshake(&options(2), Some(0), now);
        assert_eq!([1, LATE_CLOSE].map(beside_others), [true, false]);
        assert!(!connected(BENCHMARK).repeat_handshake(&options(2), None, 0), "it tries the next server instead");
    }

    #[test]
    fn a_session_is_resumed_until_it_expires() {
        for (policy, zxid_after_expiry) in [(BENCHMARK, 9), (FAULT_TOLERANT, 0)] {
            let identity = Identity { session: 7, passwd: vec![1; 16], last_zxid: 9 };
            let mut session = connected(policy);
            session.resume(identity.clone());
            fail(&mut session, lost(), 0).unwrap();
            assert_eq!(session.identity, identity, "{policy:?}");
            fail(&mut session, Failure::SessionExpired { server: String::new(), session: 7 }, 0).unwrap();
            assert_eq!(session.identity, Identity { last_zxid: zxid_after_expiry, ..Identity::default() });
        }
    }

    #[test]
    fn a_protocol_violation_is_fatal_and_a_skipped_reply_only_for_a_benchmark() {
        for (policy, survives_skipped_reply) in [(BENCHMARK, false), (FAULT_TOLERANT, true)] {
            let retries = |failure| fail(&mut connected(policy), failure, 0).is_ok();
            assert!(!retries(Failure::Protocol { server: String::new(), violation: String::new() }), "{policy:?}");
            assert_eq!(
                retries(Failure::SkippedReply { server: String::new(), received: 2, expected: 1 }),
                survives_skipped_reply
            );
        }
    }
}
