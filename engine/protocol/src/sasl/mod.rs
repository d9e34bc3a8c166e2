//! SASL mechanisms, for both ends of an exchange. They authenticate clients, and links between servers.

pub mod digest_md5;
pub mod scram;

use std::fmt::Debug;

/// A SASL mechanism.
pub trait Mechanism: Debug + Send + Sync {
    /// Begins the exchange with a client that has sent its first token. `nonce` must be unpredictable, and different
    /// for each client.
    fn begin(&self, nonce: String) -> Box<dyn Exchange>;

    /// Returns true if this is the user's password. The default accepts none, and SCRAM keeps that default.
    fn accepts(&self, _user: &str, _password: &str) -> bool {
        false
    }
}

/// The server's side of one authentication, which lasts until the client has proved its identity or failed.
pub trait Exchange: Debug + Send {
    /// Evaluates the client's next token.
    ///
    /// # Errors
    /// The client has not proved its identity, and cannot any more in this exchange. The text is for the log: it
    /// contains no secret.
    fn step(&mut self, token: &[u8]) -> Result<Answer, String>;

    /// Returns true if [`Exchange::step`] reads files or the network, so that an event loop must not call it.
    fn may_block(&self) -> bool {
        false
    }
}

/// The other end of an [`Exchange`]: a client, or server, that proves its identity. `ringkeeper-client` exports this
/// trait, so its method names are part of a released API.
pub trait Initiator: Debug + Send {
    /// Returns the response to a challenge. The first challenge is empty, because the initiator begins.
    ///
    /// # Errors
    /// The other side has not proved its identity, or the initiator lacks credentials.
    fn answer(&mut self, token: &[u8]) -> Result<Vec<u8>, String>;

    /// Returns true once the last response was produced. The next token then goes to [`Initiator::finish`].
    fn has_said_all(&self) -> bool;

    /// Checks the last token, by which the other side accepts the proof and proves its own identity.
    ///
    /// # Errors
    /// The other side has not proved its identity.
    fn finish(&mut self, token: &[u8]) -> Result<(), String>;
}

/// Returns true if both are the same, in a time that does not reveal where they differ. Different lengths return at
/// once.
pub fn constant_time_eq(expected: &[u8], given: &[u8]) -> bool {
    expected.len() == given.len() && expected.iter().zip(given).fold(0, |difference, (a, b)| difference | (a ^ b)) == 0
}

/// The result of one step of an [`Exchange`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Answer {
    /// The token to send to the client, if any.
    pub token: Option<Vec<u8>>,
    /// Principal of the client, once it has proved its identity.
    pub principal: Option<String>,
}
