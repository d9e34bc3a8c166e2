//! SASL authentication on a new connection.

use crate::connection::{Connection, protocol_error};
use crate::error::code_message;
use ringkeeper_protocol::jute::{Reader, ReplyHeader, Request, append_request};
use ringkeeper_protocol::sasl::Initiator;
use std::fmt;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::{Duration, Instant};

type InitiatorFactory = dyn Fn(&str) -> Result<Box<dyn Initiator>, String> + Send + Sync;

/// SASL credentials of a client, in the form of a function that starts an authentication exchange.
#[derive(Clone)]
pub struct Login(Arc<InitiatorFactory>);

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Login(..)")
    }
}

impl Login {
    /// Creates the credentials. `begin` is called for each connection, with the host of the server.
    pub fn new(begin: impl Fn(&str) -> Result<Box<dyn Initiator>, String> + Send + Sync + 'static) -> Login {
        Login(Arc::new(begin))
    }
}

/// Result of a SASL exchange on a working connection.
pub(crate) enum SaslOutcome {
    Authenticated,
    /// The credentials are unusable or rejected, or the server did not prove its identity. Holds the reason.
    Failed(String),
}

impl Connection {
    /// Authenticates the client by SASL, before any other request.
    ///
    /// # Errors
    /// The connection has failed or timed out, or a response is malformed, so another server may be tried.
    pub(crate) fn authenticate_sasl(
        &mut self,
        host: &str,
        login: &Login,
        timeout: Duration,
    ) -> io::Result<SaslOutcome> {
        let deadline = Instant::now() + timeout;
        let mut initiator = match (login.0)(host) {
            Ok(initiator) => initiator,
            Err(reason) => return Ok(SaslOutcome::Failed(reason)),
        };
        let mut challenge = Vec::new();
        loop {
            let response = match initiator.answer(&challenge) {
                Ok(response) => response,
                Err(reason) => return Ok(SaslOutcome::Failed(reason)),
            };
            let mut out = Vec::new();
            append_request(&mut out, 0, &Request::Sasl { token: Some(&response) });
            self.writer().write_all(&out)?;
            let frame = self.read_frame_until(deadline)?;
            let frame = frame
                .ok_or_else(|| io::Error::new(ErrorKind::TimedOut, "server does not respond to SASL authentication"))?;
            let (header, body) = ReplyHeader::decode(&frame).map_err(protocol_error)?;
            if header.err != 0 {
                return Ok(SaslOutcome::Failed(format!(
                    "the server rejected the authentication: {}",
                    code_message(header.err)
                )));
            }
            let token = Reader::new(body).buffer().map_err(protocol_error)?;
            if initiator.has_said_all() {
                return Ok(match initiator.finish(token.unwrap_or_default()) {
                    Ok(()) => SaslOutcome::Authenticated,
                    Err(reason) => SaslOutcome::Failed(reason),
                });
            }
            let Some(token) = token else {
                return Ok(SaslOutcome::Failed("SASL authentication is not enabled on the server".to_owned()));
            };
            challenge = token.to_vec();
        }
    }
}
