//! The settings from which `monitoring` derives what a caller may see.

use ringkeeper_config::Config;

/// The settings that decide which clients may read, as far as they are fixed at startup.
#[derive(Debug)]
pub(crate) struct ReadPolicy {
    /// ACLs are not checked (`skipACL`).
    pub(crate) skip_acl: bool,
    /// There is no plaintext client port.
    pub(crate) tls_only: bool,
}

impl ReadPolicy {
    pub(crate) fn from_config(config: &Config) -> ReadPolicy {
        ReadPolicy { skip_acl: config.access.skip_acl, tls_only: !config.clients.plain }
    }
}
