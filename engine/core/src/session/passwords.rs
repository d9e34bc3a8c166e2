//! Session passwords, and the key from which a server makes unpredictable ones.

use crate::ids::SessionId;
use core::fmt::{self, Debug, Formatter};
use hmac::{Hmac, KeyInit as _, Mac as _};
use ringkeeper_protocol::sasl::constant_time_eq;
use sha2::Sha256;

/// The secret with which a client resumes its session. It cannot be printed, or compared with `==`.
#[derive(Clone, Copy)]
pub(crate) struct Password(pub(crate) [u8; 16]);

impl Password {
    /// Returns the password that ZooKeeper expects, and that anyone can compute from the ID.
    pub(crate) fn derived(id: SessionId) -> Password {
        Password(super::password(id))
    }

    /// Compares in constant time.
    pub(crate) fn matches(&self, given: &[u8]) -> bool {
        constant_time_eq(&self.0, given)
    }
}

impl Debug for Password {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("Password(..)")
    }
}

/// The key from which one process makes passwords, without a system call for each. It is never stored or sent: other servers
/// learn each password from the transaction that creates its session.
#[derive(Clone)]
pub struct PasswordKey(Hmac<Sha256>);

impl PasswordKey {
    /// `secret` must come from a cryptographic random number generator, except in simulations.
    pub fn new(secret: &[u8]) -> PasswordKey {
        PasswordKey(Hmac::new_from_slice(secret).expect("HMAC takes a key of any length"))
    }

    pub(crate) fn password(&self, id: SessionId) -> Password {
        let hash = self.0.clone().chain_update(id.0.to_le_bytes()).finalize().into_bytes();
        Password(*hash.first_chunk().expect("a hash has 32 bytes"))
    }
}

impl Debug for PasswordKey {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("PasswordKey(..)")
    }
}
