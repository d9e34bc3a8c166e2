//! Creates the SASL mechanisms for clients and peer links from the configuration.

pub(crate) use ringkeeper_credentials::kerberos::blocking;
pub use ringkeeper_credentials::kerberos::use_configuration;

use crate::error::ServerFailed;
use parking_lot::Mutex;
use ringkeeper_config::{Config, KerberosClient, Logins, OwnCredentials, PeerSasl, keys};
use ringkeeper_core::frontend::AuthFailure;
use ringkeeper_core::sasl::digest_md5::{DigestMd5, DigestMd5Login};
use ringkeeper_core::sasl::scram::{Scram, ScramLogin};
use ringkeeper_core::sasl::{Exchange, Initiator, Mechanism, NameRules, Principal, Sasl};
use ringkeeper_credentials::kerberos::{self, Kerberos, Name, TicketLogin, check_credentials_offline};
use ringkeeper_credentials::random::{nonce, random};
use ringkeeper_net::links::PeerAuthenticator;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tracing::warn;

const INTERVAL: Duration = Duration::from_secs(10);
/// Failures that get a line each in an interval. The others are only counted, in a single line.
const MAX_LINES_PER_INTERVAL: u64 = 10;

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

/// Authentication between servers, for both incoming and outgoing links.
#[derive(Debug)]
pub(crate) struct SaslPeerAuthenticator(Mutex<Arc<Credentials>>);

#[derive(Debug)]
struct Credentials {
    /// Verifies the peers that connect to this server.
    mechanism: Box<dyn Mechanism>,
    /// Credentials with which this server authenticates to its peers.
    local: OwnCredentials,
}

impl Credentials {
    fn open(config: &PeerSasl) -> Result<Arc<Credentials>, String> {
        let mut local = config.presented.clone();
        let mechanism: Box<dyn Mechanism> = match &config.accepted {
            Logins::Passwords(users) => Box::new(Scram::new(users.expose(), random())),
            Logins::Kerberos { principal, keytab } => {
                let kerberos = Kerberos::open(principal, keytab)?;
                // Add the realm to names without one: peers are compared with this server's principal, and another
                // trusted realm may have a principal of the same name.
                if let OwnCredentials::Kerberos { client, service } = &mut local {
                    for name in client.principal.iter_mut().chain([service]).filter(|name| !name.contains('@')) {
                        *name = format!("{name}@{}", kerberos.realm);
                    }
                }
                Box::new(kerberos)
            }
        };
        if config.required_outgoing {
            check_credentials_offline(&local)?;
        }
        Ok(Arc::new(Credentials { mechanism, local }))
    }
}

impl SaslPeerAuthenticator {
    /// # Errors
    /// Kerberos cannot load this server's key, or its credentials for outgoing links.
    pub(crate) fn new(config: &PeerSasl) -> Result<Arc<SaslPeerAuthenticator>, ServerFailed> {
        let failed = |error| ServerFailed::Start { what: "server-to-server SASL", source: io::Error::other(error) };
        Ok(Arc::new(SaslPeerAuthenticator(Mutex::new(Credentials::open(config).map_err(failed)?))))
    }

    /// Takes the credentials of `new`. Existing links stay open.
    pub(crate) fn replace(&self, new: &SaslPeerAuthenticator) {
        *self.0.lock() = new.current();
    }

    fn current(&self) -> Arc<Credentials> {
        Arc::clone(&self.0.lock())
    }
}

impl PeerAuthenticator for SaslPeerAuthenticator {
    fn accept(&self) -> Box<dyn Exchange> {
        self.current().mechanism.begin(nonce())
    }

    fn authorize(&self, principal: &str, hosts: &[String]) -> Result<(), String> {
        match &self.current().local {
            // The configured users are all servers, so authentication is sufficient.
            OwnCredentials::Password { .. } => Ok(()),
            local => check_server_principal(principal, local.principal().unwrap_or_default(), hosts),
        }
    }

    fn host_of(&self, principal: &str) -> Option<String> {
        let is_kerberos = matches!(self.current().local, OwnCredentials::Kerberos { .. });
        if is_kerberos { Principal::parse(principal)?.host.map(str::to_owned) } else { None }
    }

    fn initiate(&self, hosts: &[String]) -> Result<Box<dyn Initiator>, String> {
        Ok(match &self.current().local {
            OwnCredentials::Password { user, password } => Box::new(ScramLogin::new(user, password.expose(), nonce())),
            OwnCredentials::Kerberos { client, service } => {
                kerberos_initiator(client, service, hosts.first().map_or("", |host| host))
            }
        })
    }
}

/// Checks that a principal belongs to a server: any user of a realm can get a ticket for a server. The principal must
/// have this server's name and realm, and one of the peer's hosts. If this server's principal has no host, all servers
/// share one principal, and only that is accepted. (ZooKeeper checks the host alone, and accepts every principal
/// without one.) The error is a clause that the caller appends to a sentence about the principal.
fn check_server_principal(principal: &str, local: &str, hosts: &[String]) -> Result<(), String> {
    let (Some(theirs), Some(ours)) = (Principal::parse(principal), Principal::parse(local)) else {
        return Err("which is not a valid Kerberos principal".to_owned());
    };
    let service_matches = theirs.first == ours.first && theirs.realm == ours.realm;
    let host_matches = match (theirs.host, ours.host) {
        (None, None) => true,
        (Some(host), Some(_)) => hosts.iter().any(|known| known.eq_ignore_ascii_case(host)),
        _ => false,
    };
    match (service_matches, host_matches) {
        (true, true) => Ok(()),
        (false, _) => Err(format!("but a peer must have the same service name and realm as this server ({local})")),
        (true, false) if theirs.host.is_some() != ours.host.is_some() => {
            Err(format!("but a peer's principal must have a host if and only if this server's has one ({local})"))
        }
        (true, false) => Err(format!("but the host in its server.N entry is {}", hosts.join(" or "))),
    }
}

/// Rate-limited log of one executor's authentication failures. Repeated attempts must not fill the disk.
#[derive(Debug, Default)]
pub(crate) struct AuthFailureLog {
    interval_start: Option<Instant>,
    /// Failures in the current interval, logged or not.
    failed: u64,
}

impl AuthFailureLog {
    /// Logs authentication failures. Called at every tick, with the failures since the last one.
    pub(crate) fn log(&mut self, now: Instant, failures: Vec<AuthFailure>) {
        let (suppressed, to_log) = self.admit(now, failures);
        if suppressed > 0 {
            warn!(
                "suppressed {suppressed} more messages about clients that failed authentication or would be rejected"
            );
        }
        for AuthFailure { client, scheme, why: reason } in to_log {
            // Without a scheme, no attempt has failed: the client lacks required authentication, which is only
            // reported.
            if scheme.is_empty() {
                warn!(%client, "{reason}");
                continue;
            }
            warn!(%client, "client authentication failed ({scheme}): {reason}");
        }
    }

    /// Returns how many failures of the last interval were not logged, and the failures to log now.
    fn admit(&mut self, now: Instant, mut failures: Vec<AuthFailure>) -> (u64, Vec<AuthFailure>) {
        let mut suppressed = 0;
        if self.interval_start.is_none_or(|interval_start| now.duration_since(interval_start) >= INTERVAL) {
            suppressed = self.failed.saturating_sub(MAX_LINES_PER_INTERVAL);
            self.interval_start = Some(now);
            self.failed = 0;
        }
        let remaining = usize::try_from(MAX_LINES_PER_INTERVAL.saturating_sub(self.failed)).unwrap_or(usize::MAX);
        self.failed += failures.len() as u64;
        failures.truncate(remaining);
        (suppressed, failures)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_principals_of_member_hosts_are_accepted_as_peers() {
        let hosts = ["zk2.example.com".to_owned(), "10.0.0.2".to_owned()];
        let local = "learner/zk1.example.com@EXAMPLE.COM";
        for good in [
            "learner/zk2.example.com@EXAMPLE.COM",
            "learner/ZK2.example.com@EXAMPLE.COM",
            "learner/10.0.0.2@EXAMPLE.COM",
        ] {
            assert_eq!(check_server_principal(good, local, &hosts), Ok(()), "{good}");
        }
        for bad in [
            "learner/zk3.example.com@EXAMPLE.COM",
            "learner/zk2.example.com@OTHER.COM",
            "HTTP/zk2.example.com@EXAMPLE.COM",
            "learner@EXAMPLE.COM",
            "alice@EXAMPLE.COM",
            "a@b@c",
        ] {
            assert!(check_server_principal(bad, local, &hosts).is_err(), "{bad}");
        }
        assert_eq!(check_server_principal("learner@EXAMPLE.COM", "learner@EXAMPLE.COM", &hosts), Ok(()));
        assert!(check_server_principal("alice@EXAMPLE.COM", "learner@EXAMPLE.COM", &hosts).is_err());
    }

    #[test]
    fn auth_failures_beyond_the_log_limit_are_only_counted() {
        let failures =
            |n| vec![AuthFailure { client: ([10, 0, 0, 1], 7).into(), scheme: "SASL", why: "wrong".to_owned() }; n];
        let (mut log, start) = (AuthFailureLog::default(), Instant::now());
        let mut to_log = |after, n| {
            let (suppressed, to_log) = log.admit(start + after, failures(n));
            (suppressed, to_log.len())
        };
        assert_eq!(to_log(Duration::ZERO, 7), (0, 7));
        assert_eq!(to_log(Duration::ZERO, 1000), (0, 3));
        assert_eq!(to_log(INTERVAL / 2, 5), (0, 0));
        assert_eq!(to_log(INTERVAL, 1), (1002, 1));
        assert_eq!(to_log(INTERVAL * 2, 0), (0, 0), "all were logged");
    }
}
