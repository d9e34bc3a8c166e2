//! Authentication of a connection: SASL, then the authentication packet. Identities belong to the connection and not to
//! the session, so this follows every connect response.

use super::{Failure, Result};
use crate::security::{AuthInfo, Security};
use ringkeeper_protocol::error_code::ErrorCode;
use ringkeeper_protocol::jute::{AuthPacket, Reader, ReplyHeader, Request, append_request};
use ringkeeper_protocol::sasl::Initiator;
use std::net::SocketAddr;

/// Xid of SASL requests. It cannot collide with those of operations, which begin at 1.
const SASL_XID: i32 = 0;
/// The errors that are about the credentials. After any other, the next attempt may succeed.
const CREDENTIAL_ERRORS: [i32; 3] =
    [ErrorCode::AuthFailed as i32, ErrorCode::SessionClosedRequireSaslAuth as i32, ErrorCode::Unimplemented as i32];

/// Progress of one connection's authentication.
#[derive(Debug)]
pub struct Authentication {
    server: SocketAddr,
    /// Credentials that have yet to be sent.
    remaining: Security,
    awaited: Awaited,
}

/// The frame that the server must send next.
#[derive(Debug)]
enum Awaited {
    ConnectResponse,
    Token(Box<dyn Initiator>),
    AuthReply,
}

impl Authentication {
    /// Returns `None` without credentials.
    pub fn new(server: SocketAddr, security: &Security) -> Option<Box<Authentication>> {
        (security.login.is_some() || security.auth.is_some()).then(|| {
            Box::new(Authentication { server, remaining: security.clone(), awaited: Awaited::ConnectResponse })
        })
    }

    pub fn is_started(&self) -> bool {
        !matches!(self.awaited, Awaited::ConnectResponse)
    }

    /// Appends the first request for the next credential to `out`. Returns true if there was none to send: the
    /// connection is authenticated.
    pub fn send_next(&mut self, out: &mut Vec<u8>) -> Result<bool> {
        if let Some(start_sasl) = self.remaining.login.take() {
            let mut initiator = start_sasl(&self.remaining.host(self.server));
            send_token(&mut *initiator, &[], out).map_err(|cause| self.sasl_failure(cause))?;
            self.awaited = Awaited::Token(initiator);
        } else if let Some(AuthInfo { scheme, credential }) = self.remaining.auth.take().as_deref() {
            let packet = AuthPacket { kind: 0, scheme: Some(scheme.into()), auth: Some(credential.as_bytes()) };
            append_request(out, ReplyHeader::AUTH, &Request::Auth(packet));
            self.awaited = Awaited::AuthReply;
        } else {
            return Ok(true);
        }
        Ok(false)
    }

    /// Takes a reply, and appends the next request to `out`. Returns true if the connection is authenticated.
    pub fn on_reply(&mut self, header: &ReplyHeader, body: &[u8], out: &mut Vec<u8>) -> Result<bool> {
        let server = self.server.to_string();
        if header.err != 0 && !CREDENTIAL_ERRORS.contains(&header.err) {
            let cause = format!("error {} during authentication", header.err);
            return Err(Failure::Lost { server, in_flight: 0, cause });
        }
        match (&mut self.awaited, header.xid) {
            (Awaited::Token(initiator), SASL_XID) => {
                let is_done =
                    on_token(&mut **initiator, header.err, body, out).map_err(|cause| self.sasl_failure(cause))?;
                if is_done { self.send_next(out) } else { Ok(false) }
            }
            (Awaited::AuthReply, ReplyHeader::AUTH) if header.err == 0 => self.send_next(out),
            (Awaited::AuthReply, ReplyHeader::AUTH) => Err(Failure::AuthRejected { server }),
            (_, xid) => {
                Err(Failure::Protocol { server, violation: format!("reply to xid {xid} during authentication") })
            }
        }
    }

    fn sasl_failure(&self, cause: String) -> Failure {
        Failure::SaslFailed { server: self.server.to_string(), cause }
    }
}

type SaslResult<T> = std::result::Result<T, String>;

/// Returns true if the exchange is complete.
fn on_token(initiator: &mut dyn Initiator, err: i32, body: &[u8], out: &mut Vec<u8>) -> SaslResult<bool> {
    if err != 0 {
        return Err("the server rejected the user name, password or ticket".into());
    }
    let token = Reader::new(body).buffer().map_err(|error| error.to_string())?;
    if initiator.has_said_all() {
        return initiator.finish(token.unwrap_or_default()).map(|()| true);
    }
    send_token(initiator, token.ok_or("SASL is not enabled on the server")?, out).map(|()| false)
}

fn send_token(initiator: &mut dyn Initiator, challenge: &[u8], out: &mut Vec<u8>) -> SaslResult<()> {
    append_request(out, SASL_XID, &Request::Sasl { token: Some(&initiator.answer(challenge)?) });
    Ok(())
}
