//! Authenticates clients by authentication packets and SASL, and enforces required schemes.

use super::connection::{Conn, Phase};
use super::{AuthFailure, Frontend};
use crate::acl::{Id, authenticate};
use crate::error_code::ErrorCode;
use crate::ids::ConnId;
use crate::jute::{self, OpCode, ReplyFrame, Response};
use crate::sasl::{Answer, Exchange, Sasl};
use crate::work::{self, Work};
use std::sync::Arc;

/// Maximum number of failures kept for the driver, which takes them every few milliseconds.
const FAILURES: usize = 1024;

/// Bytes of a failure's reason that are kept. It may quote the client.
const REASON_BYTES: usize = 512;

/// Maximum number of identities of a connection, and of their bytes together. Every ACL check compares with them, and every
/// forwarded write carries them.
const IDENTITIES: usize = 1_024;
const IDENTITY_BYTES: usize = 2 << 20;
/// Bytes of identities that a connection may get while memory is exhausted: enough for an operator's credentials.
const IDENTITY_BYTES_EXHAUSTED: usize = 1 << 10;

fn identity_bytes(ids: &[Id]) -> usize {
    ids.iter().map(|who| who.scheme.len() + who.id.len()).sum()
}

/// Returns true if the connection gets no further identity while it has pending requests. Each of them keeps the list that it
/// was read with, so a pipeline that alternates between the two would hold many copies.
pub(super) fn has_many_identities(conn: &Conn) -> bool {
    identity_bytes(&conn.auth) > IDENTITY_BYTES_EXHAUSTED
}

/// SASL tokens that a server without users answers on one connection. Some clients repeat theirs until they get another
/// answer.
const TOKENS_IN_VAIN: u32 = 8;

/// Bytes of SASL steps that may wait for the driver. A connection has one step at most, but may close meanwhile.
const SASL_STEP_BYTES: usize = 64 << 20;

/// A step of a SASL exchange that may block. The driver [runs](SaslStep::run) it on another thread. Meanwhile the later
/// requests of its connection wait.
#[derive(Debug)]
pub struct SaslStep {
    conn: ConnId,
    xid: i32,
    exchange: Box<dyn Exchange>,
    token: Vec<u8>,
}

/// A step that has run, for [`Frontend::finish_sasl_step`].
pub struct FinishedSaslStep(SaslStep, Result<Answer, String>);

impl SaslStep {
    pub fn run(mut self) -> FinishedSaslStep {
        let answer = self.exchange.take(&self.token);
        FinishedSaslStep(self, answer)
    }

    /// Returns its memory, with an estimate for the exchange.
    fn bytes(&self) -> usize {
        self.token.len() + 1024
    }
}

#[derive(Debug, Default)]
pub(super) struct SaslSteps {
    /// Those that the driver has not taken yet.
    new: Vec<SaslStep>,
    /// Bytes of all that are not finished.
    bytes: usize,
}

impl Frontend {
    /// Handles an authentication packet. It takes effect for every request read after it, also while earlier ones are
    /// pending; the reply is sent in order (kazoo relies on that).
    pub(super) fn auth(&mut self, id: ConnId, xid: i32, body: &[u8]) {
        let verdict = match jute::Request::decode(OpCode::Auth.wire(), body) {
            Ok(jute::Request::Auth(packet)) => {
                let scheme = packet.scheme.as_deref().unwrap_or_default();
                let shown = |conn: &Conn| conn.auth.iter().any(|held| &*held.scheme == "x509");
                match scheme {
                    // The certificate was looked at in the handshake, and its subject is held since then.
                    "x509" if self.peek(id).is_some_and(shown) => Ok(Vec::new()),
                    "digest" => match (self.config.digest, packet.auth) {
                        (Some(algorithm), Some(credential)) => {
                            Ok(algorithm.identities(credential, self.config.super_digest.as_deref()))
                        }
                        _ => Err(ErrorCode::AuthFailed),
                    },
                    "ensemble" => match self.is_wanted(packet.auth.unwrap_or_default()) {
                        Some(true) => Ok(Vec::new()),
                        Some(false) => return self.send_elsewhere(id, packet.auth.unwrap_or_default()),
                        None => Err(ErrorCode::AuthFailed),
                    },
                    _ => authenticate(scheme, packet.auth, self.config.super_digest.as_deref()),
                }
            }
            _ => return self.close(id),
        };
        match verdict {
            Ok(ids) => {
                if self.add_identities(id, xid, ids) {
                    self.ready(id, false, |out| ReplyFrame::bare(out, xid, 0, ErrorCode::Ok));
                }
            }
            Err(error) => {
                self.stats.auth_failed += 1;
                self.reject_and_close(id, xid, 0, error);
            }
        }
    }

    /// Adds identities that the client has proved. If it would have too many, closes the connection and returns false.
    fn add_identities(&mut self, id: ConnId, xid: i32, mut ids: Vec<Id>) -> bool {
        let is_exhausted = self.is_memory_exhausted();
        let Some(conn) = self.conn(id) else { return false };
        // Pending requests keep the list that they were read with, so an unchanged list must not be copied.
        ids.retain(|new| !conn.auth.contains(new));
        if ids.is_empty() {
            return true;
        }
        let bytes = identity_bytes(&conn.auth) + identity_bytes(&ids);
        let (client, scheme) = (conn.peer, "addauth");
        if conn.auth.len() + ids.len() > IDENTITIES || bytes > IDENTITY_BYTES {
            let why =
                format!("a connection may have at most {IDENTITIES} identities, of {IDENTITY_BYTES} bytes in total");
            self.note_failure(AuthFailure { client, scheme, why });
            self.reject_and_close(id, xid, 0, ErrorCode::AuthFailed);
            return false;
        }
        if is_exhausted && bytes > IDENTITY_BYTES_EXHAUSTED {
            // After an error the client would give up, but another server may have memory.
            let why = "not enough memory for the client's identities (memory.limit.bytes)".to_owned();
            self.note_failure(AuthFailure { client, scheme, why });
            self.close(id);
            return false;
        }
        conn.add_identities(ids);
        let copied = conn.auth.len() as Work * work::EVENT + work::bytes(bytes);
        self.charge(id, "addauth", copied);
        true
    }

    /// Returns true if a client that asks for the ensemble `name` may stay; `None` if the scheme is disabled.
    fn is_wanted(&self, name: &[u8]) -> Option<bool> {
        let names = self.config.ensemble_names.as_ref()?;
        Some(name.is_empty() || names.is_empty() || names.iter().any(|own| own.as_bytes() == name))
    }

    /// Closes the connection without an answer: after an error the client would give up, but it should try another
    /// server.
    fn send_elsewhere(&mut self, id: ConnId, name: &[u8]) {
        let why = format!(
            "the client asked for another ensemble: {:?}",
            String::from_utf8_lossy(&name[..name.len().min(REASON_BYTES)])
        );
        if let Some(client) = self.peek(id).map(|conn| conn.peer) {
            self.note_failure(AuthFailure { client, scheme: "ensemble", why });
        }
        self.close(id);
    }

    fn note_failure(&mut self, mut failure: AuthFailure) {
        failure.why.truncate(failure.why.floor_char_boundary(REASON_BYTES));
        failure.why.shrink_to_fit();
        self.stats.auth_failed += u64::from(!failure.scheme.is_empty());
        if self.auth_failures.len() < FAILURES {
            self.auth_failures.push(failure);
        }
    }

    /// Replaces the SASL users. Clients that have logged in keep their identities.
    pub fn set_sasl(&mut self, sasl: Option<Arc<Sasl>>) {
        self.config.sasl = sasl;
    }

    pub(super) fn is_authorised(&self, id: ConnId) -> bool {
        let required = &self.config.required_schemes;
        required.is_empty()
            || self.peek(id).is_some_and(|conn| {
                conn.own || conn.auth.iter().any(|who| required.iter().any(|scheme| **scheme == *who.scheme))
            })
    }

    /// Returns true if clients that lack a required scheme are served nevertheless. Each is reported once a connection.
    pub(super) fn is_only_reported(&mut self, id: ConnId) -> bool {
        if !self.config.only_report {
            return false;
        }
        let schemes = self.config.required_schemes.join(", ");
        if let Some(conn) = self.conn(id)
            && !core::mem::replace(&mut conn.reported, true)
        {
            let (client, session) = (conn.peer, conn.session);
            let why = format!("session 0x{:x} has not authenticated with {schemes}, and would be rejected", session.0);
            self.note_failure(AuthFailure { client, scheme: "", why });
        }
        true
    }

    /// Handles a SASL token. Like an authentication packet, it takes effect for every request read after it.
    pub(super) fn sasl(&mut self, id: ConnId, xid: i32, body: &[u8]) {
        // ZooKeeper fails on a null token and drops the connection.
        let Ok(jute::Request::Sasl { token: Some(token) }) = jute::Request::decode(OpCode::Sasl.wire(), body) else {
            return self.close(id);
        };
        let Some(sasl) = self.config.sasl.clone() else {
            // SASL is not configured. Java's client goes on without it after this answer.
            let Some(conn) = self.conn(id) else { return };
            conn.tokens_in_vain += 1;
            if conn.tokens_in_vain <= TOKENS_IN_VAIN {
                return self.send_token(id, xid, None, ErrorCode::Ok);
            }
            let (client, why) =
                (conn.peer, "this server has no users configured (java.security.auth.login.config)".to_owned());
            self.note_failure(AuthFailure { client, scheme: "SASL", why });
            return self.send_token(id, xid, None, ErrorCode::AuthFailed);
        };
        self.exchanges += 1;
        let number = [self.config.index.into(), self.exchanges];
        let Some(conn) = self.conn(id) else { return };
        let exchange = conn.sasl.get_or_insert_with(|| sasl.begin(number));
        if !exchange.may_block() {
            let answer = exchange.take(token);
            return self.answer_sasl(id, xid, answer);
        }
        let Some(exchange) = conn.sasl.take() else { return };
        let (client, step) = (conn.peer, SaslStep { conn: id, xid, exchange, token: token.to_vec() });
        conn.awaits_sasl = true;
        if self.sasl_steps.bytes > SASL_STEP_BYTES {
            // After an error the client would not try another server.
            let why = "too many logins are waiting for Kerberos; check that the keytab can be read".to_owned();
            self.note_failure(AuthFailure { client, scheme: "SASL", why });
            return self.close(id);
        }
        self.sasl_steps.bytes += step.bytes();
        self.sasl_steps.new.push(step);
    }

    /// Takes the steps that were begun since the last call. Each must be finished.
    pub fn take_sasl_steps(&mut self) -> Vec<SaslStep> {
        core::mem::take(&mut self.sasl_steps.new)
    }

    /// Answers the token of a step, and lets its connection continue.
    pub fn finish_sasl_step(&mut self, FinishedSaslStep(step, answer): FinishedSaslStep) {
        self.sasl_steps.bytes -= step.bytes();
        let Some(conn) = self.conn(step.conn).filter(|conn| conn.phase == Phase::Open) else { return };
        (conn.sasl, conn.awaits_sasl) = (Some(step.exchange), false);
        self.answer_sasl(step.conn, step.xid, answer);
        self.schedule(step.conn);
    }

    fn answer_sasl(&mut self, id: ConnId, xid: i32, answer: Result<Answer, String>) {
        let (Some(sasl), Some(client)) = (self.config.sasl.clone(), self.peek(id).map(|conn| conn.peer)) else {
            return self.close(id);
        };
        let outcome = answer.and_then(|answer| match &answer.principal {
            Some(principal) => Ok((answer.token, sasl.identities(principal)?)),
            None => Ok((answer.token, Vec::new())),
        });
        match outcome {
            Ok((token, ids)) => {
                if self.add_identities(id, xid, ids) {
                    self.send_token(id, xid, token.as_deref(), ErrorCode::Ok);
                }
            }
            Err(why) => {
                self.note_failure(AuthFailure { client, scheme: "SASL", why });
                let required = self.config.required_schemes.iter().any(|scheme| scheme == "sasl");
                let error = match (required, sasl.allow_failed) {
                    (true, _) => ErrorCode::SessionClosedRequireSaslAuth,
                    (false, true) => ErrorCode::Ok,
                    (false, false) => ErrorCode::AuthFailed,
                };
                self.send_token(id, xid, None, error);
            }
        }
    }

    /// Answers a token. After an error the connection closes.
    fn send_token(&mut self, id: ConnId, xid: i32, token: Option<&[u8]>, error: ErrorCode) {
        let dialect = self.dialect(id);
        self.ready(id, error != ErrorCode::Ok, |out| {
            let mut reply = ReplyFrame::begin(out, xid);
            reply.body(&Response::Token(token));
            reply.finish(0, dialect.code(error));
        });
    }

    /// Takes the authentication failures since the last call.
    pub fn take_auth_failures(&mut self) -> Vec<AuthFailure> {
        core::mem::take(&mut self.auth_failures)
    }
}
