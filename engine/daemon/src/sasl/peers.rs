//! Authenticates links between servers with SASL, and checks that a peer's Kerberos principal is that of a server.

use super::kerberos_initiator;
use crate::error::ServerFailed;
use parking_lot::Mutex;
use ringkeeper_config::{Logins, OwnCredentials, PeerSasl};
use ringkeeper_core::sasl::names::Principal;
use ringkeeper_core::sasl::scram::{Scram, ScramLogin};
use ringkeeper_core::sasl::{Exchange, Initiator, Mechanism};
use ringkeeper_credentials::kerberos::{Kerberos, check_credentials_offline};
use ringkeeper_credentials::random::{nonce, random};
use ringkeeper_net::links::PeerAuthenticator;
use std::io;
use std::sync::Arc;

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
}
