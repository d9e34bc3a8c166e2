//! The server's side of Kerberos authentication.

use super::gss::{self, AcceptOutput, Context, Credential, LAYER_NONE, Store};
use super::replay_cache;
use ringkeeper_config::secret::printable_path;
use ringkeeper_protocol::sasl::{Answer, Exchange, Mechanism};
use std::path::Path;
use std::sync::Arc;

/// Key of this server, which decrypts clients' tickets. The keytab is read each time, so new keys apply at once.
#[derive(Debug)]
pub struct Kerberos {
    key: Arc<Credential>,
    /// The realm of this server's principal.
    pub realm: String,
}

impl Kerberos {
    /// Reads the key of `principal` from the keytab.
    ///
    /// # Errors
    /// The library or the key is missing.
    pub fn open(principal: &str, keytab: &Path) -> Result<Kerberos, String> {
        gss::ensure_loaded().map_err(|error| format!("no key for {principal} can be read: {error}"))?;
        let key = Credential::acquire(Some(principal), &Store::ServerKey(keytab)).map_err(|error| {
            let (file, user) = (printable_path(keytab), rustix::process::geteuid().as_raw());
            format!(
                "no key for {principal} in keytab {file}: {error}; the server's user (ID {user}) must be able to read \
                 that file, and `klist -k` must list the principal"
            )
        })?;
        Ok(Kerberos { key: Arc::new(key), realm: gss::realm_of(principal)? })
    }
}

impl Mechanism for Kerberos {
    fn begin(&self, _nonce: String) -> Box<dyn Exchange> {
        Box::new(ServerExchange {
            key: Arc::clone(&self.key),
            context: Context::new(&self.key),
            state: State::AwaitingTicket,
        })
    }
}

/// The exchange with one client.
#[derive(Debug)]
struct ServerExchange {
    key: Arc<Credential>,
    context: Context,
    state: State,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum State {
    AwaitingTicket,
    /// The client has the mechanism's last token, and must send an empty one.
    AwaitingEmptyToken {
        client: String,
    },
    /// The client must agree to have no security layer. Only the client can wrap that message.
    AwaitingLayerChoice {
        client: String,
    },
    Finished,
}

impl Exchange for ServerExchange {
    fn step(&mut self, token: &[u8]) -> Result<Answer, String> {
        match std::mem::replace(&mut self.state, State::Finished) {
            State::AwaitingTicket => {
                let AcceptOutput { reply, client } = self.context.accept(&self.key, token)?;
                if client.is_some() {
                    replay_cache::check_and_record(token)?;
                }
                match client {
                    None => self.state = State::AwaitingTicket,
                    Some(client) if reply.is_empty() => return self.offer_no_security_layer(client),
                    Some(client) => self.state = State::AwaitingEmptyToken { client },
                }
                Ok(Answer { token: Some(reply), principal: None })
            }
            State::AwaitingEmptyToken { client } if token.is_empty() => self.offer_no_security_layer(client),
            State::AwaitingEmptyToken { .. } => Err("expected an empty token".to_owned()),
            State::AwaitingLayerChoice { client } => {
                let chosen = self.context.unwrap_message(token)?;
                match chosen.first() {
                    Some(&LAYER_NONE) => Ok(Answer { token: None, principal: Some(client) }),
                    _ => Err("the client requested a SASL security layer, which is not supported".to_owned()),
                }
            }
            State::Finished => Err("unexpected token: the SASL exchange is already finished".to_owned()),
        }
    }

    fn may_block(&self) -> bool {
        true
    }
}

impl ServerExchange {
    fn offer_no_security_layer(&mut self, client: String) -> Result<Answer, String> {
        let wrapped = self.context.wrap_no_layer()?;
        self.state = State::AwaitingLayerChoice { client };
        Ok(Answer { token: Some(wrapped), principal: None })
    }
}
