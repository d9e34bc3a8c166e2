//! Settings of SASL between servers, including the mechanism that the owner of the links supplies.

use ringkeeper_protocol::sasl::{Exchange, Initiator};
use std::fmt::Debug;
use std::sync::Arc;

/// The SASL mechanism and the credentials with which servers authenticate each other.
pub trait PeerAuthenticator: Debug + Send + Sync {
    /// Creates the acceptor's side of an exchange, for an inbound connection.
    fn accept(&self) -> Box<dyn Exchange>;

    /// Checks that an authenticated `principal` is authorized to act as the server with these hosts. For a non-member,
    /// `hosts` is the result of [`PeerAuthenticator::host_of`].
    ///
    /// # Errors
    /// The reason for the rejection, worded to follow "the peer authenticated as `principal`,".
    fn authorize(&self, principal: &str, hosts: &[String]) -> Result<(), String>;

    /// Returns the host in a principal; `None` unless each server has a separate principal.
    fn host_of(&self, _principal: &str) -> Option<String> {
        None
    }

    /// Creates the initiator's side of an exchange with the server that has these hosts.
    ///
    /// # Errors
    /// The reason why authentication cannot begin.
    fn initiate(&self, hosts: &[String]) -> Result<Box<dyn Initiator>, String>;
}

/// Settings of SASL between servers.
#[derive(Clone, Debug)]
pub struct LinkSasl {
    /// The mechanism and the credentials.
    pub authenticator: Arc<dyn PeerAuthenticator>,
    /// Outbound connections use SASL, and fail if the peer has not enabled it (`quorum.auth.learnerRequireSasl`).
    pub dial: bool,
    /// Inbound connections must use SASL; otherwise it is optional for them (`quorum.auth.serverRequireSasl`).
    pub required: bool,
}
