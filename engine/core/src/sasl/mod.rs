//! Authenticates clients, and other servers, by SASL. Tokens come with requests, or before a link between servers. A
//! mechanism interprets them; a server has one for clients and one for servers.
//!
//! Source: `ZooKeeperServer.processSasl`, `SaslServerCallbackHandler`.

pub mod names;

pub use ringkeeper_protocol::sasl::{Answer, Exchange, Initiator, Mechanism, digest_md5, scram};

use crate::acl::{ANY_SASL_USER, Id};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;
use names::NameRules;
use sha1::{Digest as _, Sha1};
use std::fmt::{Debug, Formatter};

/// SASL settings of a server.
pub struct Sasl {
    pub mechanism: Box<dyn Mechanism>,
    /// Rules that turn a principal into its name in ACLs.
    pub names: NameRules,
    /// User name in ACLs that stands for every user.
    pub any_user: Option<String>,
    /// A client that fails stays connected, without the identity (`allowSaslFailedClients`).
    pub allow_failed: bool,
    /// Random, and known to this server alone: the nonces are derived from it.
    pub secret: [u8; 32],
}

impl Debug for Sasl {
    fn fmt(&self, f: &mut Formatter<'_>) -> std::fmt::Result {
        let Sasl { mechanism, names, any_user, allow_failed, secret: _ } = self;
        f.debug_struct("Sasl")
            .field("mechanism", mechanism)
            .field("names", names)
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

    /// Returns the identities of a client that has proved to be this principal.
    pub(crate) fn identities(&self, principal: &str) -> Result<Vec<Id>, String> {
        let name = self.names.name(principal)?;
        let any = self.any_user.as_ref().map(|any| Id::new(ANY_SASL_USER, any));
        Ok([Id::new("sasl", &name)].into_iter().chain(any).collect())
    }
}
