//! The settings from which `monitoring` derives what a caller may see.

use ringkeeper_config::Config;

/// The settings that decide which clients may read, as far as they are fixed at startup.
#[derive(Debug)]
pub(crate) struct ReadPolicy {
    /// ACLs are not checked (`skipACL`).
    pub(crate) skip_acl: bool,
    /// A client needs an identity of one of these schemes, if there are any.
    pub(crate) required_schemes: Vec<String>,
    /// There is no plaintext client port.
    pub(crate) tls_only: bool,
}

impl ReadPolicy {
    pub(crate) fn from_config(config: &Config) -> ReadPolicy {
        let access = &config.access;
        ReadPolicy {
            skip_acl: access.skip_acl,
            required_schemes: match &access.required_schemes {
                Some(schemes) if !access.only_report => schemes.clone(),
                _ => Vec::new(),
            },
            tls_only: !config.clients.plain,
        }
    }
}
