//! Authenticates clients by authentication packets and SASL, and enforces required schemes.
//!
//! Both take effect for every request that starts after them, also while earlier ones are pending. Their replies are
//! sent in order (kazoo relies on that).

use super::Frontend;
use crate::acl::Id;
use crate::authentication::Authentication;
use crate::error_code::ErrorCode;
use crate::frontend::connection::{FinishedSaslStep, IdentityLimit, Phase, SaslStep};
use crate::frontend::monitoring::{AuthFailure, REASON_BYTES};
use crate::ids::ConnId;
use crate::jute::{self, OpCode, ReadError, ReplyFrame, Request, Response};
use crate::sasl::Answer;
use core::net::SocketAddr;
use core::time::Duration;

/// Time after its handshake in which a client that has sent nothing may be about to authenticate.
const LOGIN_DELAY: Duration = Duration::from_secs(2);

impl Frontend {
    /// Replaces the rules for authentication, and takes away the rights that they no longer grant.
    ///
    /// Closes the connections that they no longer admit, because clients authenticate only when they connect; the sessions
    /// stay. A client that is logging in is left to finish, since kazoo gives up if that is interrupted.
    pub fn set_authentication(&mut self, rules: Authentication) {
        let old = core::mem::replace(&mut self.config.authentication, rules);
        for id in self.conns.ids_where(|conn| !conn.client.is_internal()) {
            let (rules, conn) = (&self.config.authentication, &mut self.conns[id]);
            let was_admitted = old.admits(conn.client.identities());
            conn.client.set_identities(rules.remaining(conn.client.identities(), old.generation));
            let is_new = conn.traffic.received <= 1 && self.now.since(conn.traffic.last_response) < LOGIN_DELAY;
            let may_close = conn.phase() == Phase::Open && !conn.is_gone() && !is_new && !conn.sasl.is_running();
            if may_close && was_admitted && !rules.admits(conn.client.identities()) {
                self.close(id);
            }
        }
    }

    /// Handles an authentication packet.
    pub(super) fn auth(&mut self, id: ConnId, xid: i32, body: &[u8]) {
        let Ok(Request::Auth(packet)) = Request::decode(OpCode::Auth.wire(), body) else { return self.close(id) };
        let config = &self.config;
        let proved = match packet.scheme.as_deref().unwrap_or_default() {
            // The certificate was checked in the TLS handshake, which has added its subject.
            "x509" if self.conns[id].client.has_scheme("x509") => Ok(Vec::new()),
            "digest" => match (config.digest, packet.auth) {
                (Some(algorithm), Some(credential)) => Ok(vec![algorithm.identity(credential)]),
                _ => Err(ErrorCode::AuthFailed),
            },
            "ensemble" => {
                let name = packet.auth.unwrap_or_default();
                match &config.ensemble_names {
                    None => Err(ErrorCode::AuthFailed),
                    Some(own) if name.is_empty() || own.is_empty() => Ok(Vec::new()),
                    Some(own) if own.iter().any(|own| own.as_bytes() == name) => Ok(Vec::new()),
                    Some(_) => {
                        let name = String::from_utf8_lossy(&name[..name.len().min(REASON_BYTES)]);
                        let why = format!("the client asked for another ensemble: {name:?}");
                        return self.send_elsewhere(id, "ensemble", why);
                    }
                }
            }
            // Each connection has its address anyway.
            "ip" => Ok(Vec::new()),
            _ => Err(ErrorCode::AuthFailed),
        };
        match proved {
            Ok(ids) => {
                if self.add_identities(id, xid, self.config.authentication.grant(ids)) {
                    self.reply_in_order(id, false, |out, _| ReplyFrame::bare(out, xid, 0, ErrorCode::Ok));
                }
            }
            Err(error) => {
                self.counters.stats.auth_failed += 1;
                self.reject_and_close(id, xid, 0, error);
            }
        }
    }

    /// Adds identities that the client has proved. If it would have too many, closes the connection and returns false.
    fn add_identities(&mut self, id: ConnId, xid: i32, ids: Vec<Id>) -> bool {
        let added = self.conns[id].client.add_identities(ids, self.memory.is_exhausted);
        match added {
            Ok(None) => {}
            Ok(Some(work)) => self.scheduler.charge(&mut self.conns[id], "addauth", work),
            Err(limit @ IdentityLimit::TooMany) => {
                self.note_failure(id, "addauth", limit.to_string());
                self.reject_and_close(id, xid, 0, ErrorCode::AuthFailed);
            }
            Err(limit @ IdentityLimit::Memory) => self.send_elsewhere(id, "addauth", limit.to_string()),
        }
        added.is_ok()
    }

    /// Closes the connection without a reply: after an error the client would stop, but it should try another server.
    fn send_elsewhere(&mut self, id: ConnId, scheme: &'static str, why: String) {
        self.note_failure(id, scheme, why);
        self.close(id);
    }

    fn note_failure(&mut self, id: ConnId, scheme: &'static str, why: String) {
        self.counters.stats.auth_failed += 1;
        self.notices.add_auth_failure(AuthFailure { client: self.conns[id].client.peer(), scheme, why });
    }

    /// Returns true if the client has passed a required scheme, or is served without. That is reported once for each
    /// connection.
    pub(super) fn is_served(&mut self, id: ConnId) -> bool {
        let (rules, conn) = (&self.config.authentication, &mut self.conns[id]);
        if rules.has_required_scheme(conn.client.identities()) || conn.client.is_internal() {
            return true;
        }
        if rules.only_report && conn.client.report_once() {
            let (session, schemes) = (conn.session.id().0, rules.required_schemes.join(", "));
            let why = format!("session 0x{session:x} has not authenticated with {schemes}, and would be rejected");
            self.notices.add_auth_failure(AuthFailure { client: conn.client.peer(), scheme: "", why });
        }
        rules.only_report
    }

    /// Handles a SASL token.
    pub(super) fn sasl(&mut self, id: ConnId, xid: i32, body: &[u8]) {
        // ZooKeeper fails on a null token and drops the connection.
        let Ok(Request::Sasl { token: Some(token) }) = Request::decode(OpCode::Sasl.wire(), body) else {
            return self.close(id);
        };
        let login = &mut self.conns[id].sasl;
        let Some(sasl) = &self.config.authentication.sasl else {
            // Java's client continues without SASL after this reply.
            if login.tolerates_unused_token() {
                return self.send_token(id, xid, None, ErrorCode::Ok);
            }
            let why = "this server has no users configured (java.security.auth.login.config)";
            self.note_failure(id, "SASL", why.into());
            return self.send_token(id, xid, None, ErrorCode::AuthFailed);
        };
        let number = [self.config.index.into(), self.sasl_steps.count_token()];
        let mut exchange =
            login.begin_step(self.config.authentication.generation).unwrap_or_else(|| sasl.begin(number));
        if !exchange.may_block() {
            let answer = exchange.step(token);
            login.end_step(exchange);
            self.answer_sasl(id, xid, answer);
        } else if !self.sasl_steps.push(SaslStep { conn: id, xid, exchange, token: token.to_vec() }) {
            let why = "too many logins are waiting for Kerberos; check that the keytab can be read";
            self.send_elsewhere(id, "SASL", why.into());
        }
    }

    /// Takes the steps that were begun since the last call. Each must be finished.
    pub fn take_sasl_steps(&mut self) -> Vec<SaslStep> {
        self.sasl_steps.take_new()
    }

    /// Answers the token of a step, and lets its connection continue.
    pub fn finish_sasl_step(&mut self, finished: FinishedSaslStep) {
        let (step, answer) = self.sasl_steps.finish(finished);
        let Some(conn) = self.conns.get_mut(step.conn).filter(|conn| conn.phase() == Phase::Open) else { return };
        conn.sasl.end_step(step.exchange);
        self.answer_sasl(step.conn, step.xid, answer);
        self.schedule(step.conn);
    }

    fn answer_sasl(&mut self, id: ConnId, xid: i32, answer: Result<Answer, String>) {
        let Some(sasl) = self.config.authentication.sasl.clone() else { return self.close(id) };
        if !answer.as_ref().is_ok_and(|answer| answer.principal.is_none()) {
            self.conns[id].sasl.end();
        }
        let rules = &self.config.authentication;
        let outcome = answer.and_then(|answer| match &answer.principal {
            Some(principal) => Ok((answer.token, sasl.identities(principal)?)),
            None => Ok((answer.token, Vec::new())),
        });
        match outcome {
            Ok((token, ids)) => {
                // The exchange has checked the passwords that were valid when it began.
                let ids = rules.remaining(&rules.grant(ids), self.conns[id].sasl.generation());
                if self.add_identities(id, xid, ids) {
                    self.send_token(id, xid, token.as_deref(), ErrorCode::Ok);
                }
            }
            Err(why) => {
                let is_required = !rules.only_report && rules.required_schemes.iter().any(|scheme| scheme == "sasl");
                self.note_failure(id, "SASL", why);
                let error = match (is_required, sasl.allow_failed) {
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
        self.reply_in_order(id, error != ErrorCode::Ok, |out, dialect| {
            let mut reply = ReplyFrame::begin(out, xid);
            reply.body(&Response::Token(token));
            reply.finish(0, dialect.code(error));
        });
    }

    /// Lets an internal connection act for a user from now on: with that user's rights, or only in the audit log.
    pub(super) fn act_for(&mut self, id: ConnId, jute::RequestHeader { xid, op }: jute::RequestHeader, body: &[u8]) {
        let Ok((peer, identities)) = read_user(body) else { return self.close(id) };
        match op {
            jute::AUDIT_AS => self.conns[id].client.audit_as(peer, identities),
            _ => self.conns[id].client.act_for(peer, identities),
        }
        self.reply_in_order(id, false, |out, _| ReplyFrame::bare(out, xid, 0, ErrorCode::Ok));
    }
}

fn read_user(body: &[u8]) -> Result<(SocketAddr, Vec<Id>), ReadError> {
    let mut body = jute::Reader::new(body);
    let peer = body.required_string()?.parse().map_err(|_| ReadError::Null)?;
    let count = body.count(8)?.unwrap_or(0);
    let mut id = || Ok(Id::new(&body.required_string()?, &body.required_string()?));
    Ok((peer, (0..count).map(|_| id()).collect::<Result<_, ReadError>>()?))
}
