//! Authenticates clients, and other servers, by SASL. Tokens come with requests, or before a link between servers. A
//! mechanism interprets them; a server has one for clients and one for servers.
//!
//! Source: `ZooKeeperServer.processSasl`, `SaslServerCallbackHandler`.

pub mod digest_md5;
pub mod names;
pub mod scram;

use crate::acl::{ANY_SASL_USER, Id};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;
use names::NameRules;
use sha1::{Digest as _, Sha1};
use std::fmt::{Debug, Formatter};

/// A SASL mechanism.
pub trait Mechanism: Debug + Send + Sync {
    /// Begins the exchange with a client that has sent its first token. `nonce` must be unpredictable, and different
    /// for each client.
    fn begin(&self, nonce: String) -> Box<dyn Exchange>;

    /// Returns true if this is the user's password. Mechanisms that know no passwords accept none.
    fn accepts(&self, _user: &str, _password: &str) -> bool {
        false
    }
}

/// Tokens that go back and forth until the client has proved its identity, or failed.
pub trait Exchange: Debug + Send {
    /// Takes the client's next token.
    ///
    /// # Errors
    /// The client has not proved its identity, and cannot any more in this exchange. The text is for the log: it
    /// contains no secret.
    fn take(&mut self, token: &[u8]) -> Result<Answer, String>;
}

/// The other end of an [`Exchange`]: a client, or server, that proves its identity.
pub trait Initiator: Debug + Send {
    /// Answers the other side's token. The first one is empty: the initiator begins.
    ///
    /// # Errors
    /// The other side has not proved its identity, or the initiator lacks credentials.
    fn answer(&mut self, token: &[u8]) -> Result<Vec<u8>, String>;

    /// Returns true if no answer is left to send: the next token is the other side's last one.
    fn has_said_all(&self) -> bool;

    /// Checks the last token, by which the other side accepts the proof and proves its own identity.
    ///
    /// # Errors
    /// The other side has not proved its identity.
    fn finish(&mut self, token: &[u8]) -> Result<(), String>;
}

/// Returns true if both are the same, in a time that does not reveal where they differ.
pub(crate) fn is_same(expected: &[u8], given: &[u8]) -> bool {
    expected.len() == given.len() && expected.iter().zip(given).fold(0, |all, (a, b)| all | (a ^ b)) == 0
}

/// Server's answer to a token.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Answer {
    pub token: Option<Vec<u8>>,
    /// Principal of the client, once it has proved its identity.
    pub principal: Option<String>,
}

/// SASL settings of a server.
pub struct Sasl {
    pub mechanism: Box<dyn Mechanism>,
    /// Rules that turn a principal into its name in ACLs.
    pub names: NameRules,
    /// Names with the super user's rights.
    pub super_users: Vec<String>,
    /// User name in ACLs that stands for every user.
    pub any_user: Option<String>,
    /// A client that fails stays connected, without the identity (`allowSaslFailedClients`).
    pub allow_failed: bool,
    /// Random, and known to this server alone: the nonces are derived from it.
    pub secret: [u8; 32],
}

impl Debug for Sasl {
    fn fmt(&self, f: &mut Formatter<'_>) -> std::fmt::Result {
        let Sasl { mechanism, names, super_users, any_user, allow_failed, secret: _ } = self;
        f.debug_struct("Sasl")
            .field("mechanism", mechanism)
            .field("names", names)
            .field("super_users", super_users)
            .field("any_user", any_user)
            .field("allow_failed", allow_failed)
            .finish_non_exhaustive()
    }
}

impl Sasl {
    /// Begins the exchange with a client that has sent its first token. `number` must be different for each client.
    pub(crate) fn begin(&self, number: [u64; 2]) -> Box<dyn Exchange> {
        let hash = Sha1::new().chain_update(self.secret).chain_update(number[0].to_le_bytes());
        self.mechanism.begin(BASE64.encode(hash.chain_update(number[1].to_le_bytes()).finalize()))
    }

    /// Returns the identities of a user who has typed a password; `None` if that is wrong.
    pub fn log_in(&self, user: &str, password: &str) -> Option<Vec<Id>> {
        self.mechanism.accepts(user, password).then(|| self.identities(user).ok())?
    }

    /// Returns the identities of a client that has proved to be this principal.
    pub(crate) fn identities(&self, principal: &str) -> Result<Vec<Id>, String> {
        let name = self.names.name(principal)?;
        let boss = self.super_users.contains(&name).then(|| Id::new("super", ""));
        let any = self.any_user.as_ref().map(|any| Id::new(ANY_SASL_USER, any));
        Ok([Id::new("sasl", &name)].into_iter().chain(boss).chain(any).collect())
    }
}
