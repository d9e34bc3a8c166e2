//! The SASL credentials in a JAAS section, for either side of an exchange.

use super::jaas_section::{JaasSection, KerberosClient};
use crate::secret::Secret;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// Credentials that the server checks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Logins {
    Passwords(Users),
    /// Kerberos tickets for this principal, whose key is in the keytab.
    Kerberos {
        principal: String,
        keytab: PathBuf,
    },
}

/// Users and their passwords.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Users(pub BTreeMap<String, Secret>);

impl Users {
    /// Returns the passwords for a mechanism that checks them.
    pub fn expose(&self) -> BTreeMap<String, String> {
        self.0.iter().map(|(user, password)| (user.clone(), password.expose().to_owned())).collect()
    }
}

impl Logins {
    /// Returns the credentials that a server checks with this section. The error says what the section lacks.
    pub(crate) fn from_section(section: JaasSection) -> Result<Logins, &'static str> {
        let Some(kerberos) = section.kerberos else { return Ok(Logins::Passwords(Users(section.users))) };
        let principal = kerberos.principal.ok_or("has no principal option")?;
        Ok(Logins::Kerberos { principal, keytab: kerberos.keytab.ok_or("has no keyTab option")? })
    }
}

/// Credentials with which a client or a server authenticates to a server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OwnCredentials {
    Password {
        user: String,
        password: Secret,
    },
    /// A ticket for the other server's principal `service`, in which `_HOST` stands for its host.
    Kerberos {
        client: KerberosClient,
        service: String,
    },
}

impl OwnCredentials {
    /// Returns the credentials in a section. The error is the rest of a sentence about the section.
    pub(crate) fn from_section(section: JaasSection, service: String) -> Result<OwnCredentials, &'static str> {
        match section.kerberos {
            Some(KerberosClient { principal: None, ticket_cache: None, .. }) => Err("has no principal option"),
            Some(KerberosClient { keytab: None, ticket_cache: None, .. }) => {
                Err("has no keyTab option, and no useTicketCache=true")
            }
            Some(client) => Ok(OwnCredentials::Kerberos { client, service }),
            None => Ok(OwnCredentials::Password {
                user: section.username.ok_or("has no username option")?,
                password: section.password.ok_or("has no password option")?,
            }),
        }
    }

    /// Returns the Kerberos principal, if there is one.
    pub fn principal(&self) -> Option<&str> {
        let OwnCredentials::Kerberos { client, .. } = self else { return None };
        client.principal.as_deref()
    }
}
