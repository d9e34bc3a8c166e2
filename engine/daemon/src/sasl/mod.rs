//! Creates the SASL mechanisms for clients and peer links from the configuration.

mod failures;
mod peers;

use crate::error::ServerFailed;
pub(crate) use failures::AuthFailureLog;
pub(crate) use peers::SaslPeerAuthenticator;
use ringkeeper_config::{Config, KerberosClient, Logins, OwnCredentials, keys};
use ringkeeper_core::sasl::digest_md5::{DigestMd5, DigestMd5Login};
use ringkeeper_core::sasl::names::NameRules;
use ringkeeper_core::sasl::{Initiator, Mechanism, Sasl};
pub(crate) use ringkeeper_credentials::kerberos::blocking;
pub use ringkeeper_credentials::kerberos::use_configuration;
use ringkeeper_credentials::kerberos::{self, Kerberos, Name, TicketLogin};
use ringkeeper_credentials::random::{nonce, random};
use std::io;
use std::sync::Arc;

/// Returns the SASL settings for clients; `None` if none are configured.
///
/// # Errors
/// SASL is configured, but its credentials are unusable.
pub(crate) fn for_clients(config: &Config) -> Result<Option<Arc<Sasl>>, ServerFailed> {
    if let Some(failure) = &config.access.sasl_failure {
        return Err(failure.clone().into());
    }
    let Some(sasl) = &config.access.sasl else { return Ok(None) };
    let mut names = config.names.clone();
    let mechanism: Box<dyn Mechanism> = match &sasl.logins {
        Logins::Passwords(users) => Box::new(DigestMd5::new(users.expose())),
        Logins::Kerberos { principal, keytab } => {
            let failed = |error| ServerFailed::Start { what: "Kerberos", source: io::Error::other(error) };
            let kerberos = Kerberos::open(principal, keytab).map_err(failed)?;
            names.default_realm.get_or_insert_with(|| kerberos.realm.clone());
            Box::new(kerberos)
        }
    };
    Ok(Some(Arc::new(Sasl {
        mechanism,
        names,
        any_user: sasl.any_user.clone(),
        allow_failed: sasl.allow_failed,
        secret: random(),
    })))
}

/// Opens all credentials as a start does. Returns a warning, if there is one.
///
/// # Errors
/// The error with which the startup would fail.
pub fn check(config: &Config) -> Result<Option<String>, ServerFailed> {
    let clients = for_clients(config)?;
    config.ensemble.as_ref().and_then(|ensemble| ensemble.sasl.as_ref()).map(SaslPeerAuthenticator::new).transpose()?;
    Ok(clients.and_then(|sasl| realm_warning(config, &sasl.names)))
}

/// Returns a warning if ZooKeeper's rule `DEFAULT` would shorten the names of another realm.
pub(crate) fn realm_warning(config: &Config, names: &NameRules) -> Option<String> {
    let is_relevant = config.settings.given(&keys::SERVER_REALM).is_none() && !(names.with_host && names.with_realm);
    if !is_relevant {
        return None;
    }
    let realm = names.default_realm.as_ref()?;
    let default = kerberos::default_realm().filter(|default| default != realm)?;
    Some(format!(
        "the names of principals in the server's realm {realm} are shortened, but ZooKeeper shortens those in the \
         default realm {default} of krb5.conf; set server.realm to the realm that is intended"
    ))
}

/// Returns the initiator with which this server authenticates to a ZooKeeper server.
pub(crate) fn zookeeper_initiator(credentials: &OwnCredentials, host: &str) -> Box<dyn Initiator> {
    match credentials {
        OwnCredentials::Password { user, password } => {
            Box::new(DigestMd5Login::new(user, password.expose(), nonce()).between_servers())
        }
        OwnCredentials::Kerberos { client, service } => kerberos_initiator(client, service, host),
    }
}

/// Returns a Kerberos initiator for another server. The host name is used as configured, because DNS must not decide
/// whom to trust.
fn kerberos_initiator(client: &KerberosClient, service: &str, host: &str) -> Box<dyn Initiator> {
    Box::new(TicketLogin::new(client, vec![Name::Principal(service.replace("_HOST", &host.to_lowercase()))]))
}
