//! The credentials with which servers are queried.

use ringkeeper_client::{Login, Tls};
use std::fmt;

/// Credentials for the servers. Four-letter words need only `tls`; the rest is for the sessions that read
/// `/zookeeper/config` or look up a server's ID.
#[derive(Clone, Default)]
pub struct Credentials {
    pub tls: Option<Tls>,
    pub login: Option<Login>,
    /// Scheme and credential for `addauth`.
    pub auth: Option<(String, Vec<u8>)>,
}

/// Hides the secrets.
impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Credentials(..)")
    }
}
