//! SASL between servers: the credentials that this server accepts, and those with which it authenticates.

use super::credentials::{Logins, OwnCredentials};
use super::jaas_section::{JaasError, JaasSection};
use super::jaas_source::{jaas_source, read_section};
use crate::Key;
use crate::settings::problem::{Problem, Problems};
use crate::settings::{Settings, keys};
use std::fmt::Display;

/// SASL settings of an ensemble whose servers authenticate each other.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerSasl {
    /// Credentials accepted from other servers.
    pub accepted: Logins,
    /// Credentials that this server presents.
    pub presented: OwnCredentials,
    /// SASL is required on outgoing connections (`quorum.auth.learnerRequireSasl`).
    pub required_outgoing: bool,
    /// SASL is required on incoming connections (`quorum.auth.serverRequireSasl`).
    pub required_incoming: bool,
}

/// Reads the SASL settings between servers; `None` if SASL is disabled, or if its credentials are unusable, which is
/// reported as an error.
pub fn build(settings: &Settings, problems: &mut Problems) -> Option<PeerSasl> {
    let required_outgoing = settings.is_on(&keys::QUORUM_LEARNER_REQUIRE_SASL);
    let check_requires = |key: &'static Key, prerequisite: &Key, problems: &mut Problems| {
        if settings.is_on(key) && !settings.is_on(prerequisite) {
            let reason = format!("requires {}", prerequisite.name);
            problems.reject(settings.problem(key, reason, format!("also set {}=true", prerequisite.name)));
        }
    };
    check_requires(&keys::QUORUM_LEARNER_REQUIRE_SASL, &keys::QUORUM_SASL, problems);
    // A server that requires SASL must also authenticate itself, since its peers have the same settings.
    check_requires(&keys::QUORUM_SERVER_REQUIRE_SASL, &keys::QUORUM_LEARNER_REQUIRE_SASL, problems);
    let sasl = settings.is_on(&keys::QUORUM_SASL).then(|| read_credentials(settings, problems)).flatten();
    let has_host = |local: &OwnCredentials| local.principal().is_some_and(|principal| principal.contains('/'));
    // The pattern for server names is matched against a certificate, or against the host in a Kerberos principal.
    let peers_have_names = settings.is_on(&keys::SSL_QUORUM)
        || required_outgoing && sasl.as_ref().is_some_and(|sasl| has_host(&sasl.presented));
    if settings.text(&keys::QUORUM_SERVER_NAMES).is_some() && !peers_have_names {
        let reason = "requires certificates or per-host Kerberos principals between servers";
        let hint = "set sslQuorum=true, or quorum.auth.learnerRequireSasl=true with Kerberos";
        let problem = settings.problem(&keys::QUORUM_SERVER_NAMES, reason, hint);
        problems.reject(problem.map(|problem| Problem { depends_on_jaas: required_outgoing, ..problem }));
    }
    sasl
}

fn read_credentials(settings: &Settings, problems: &mut Problems) -> Option<PeerSasl> {
    let Some((_, source)) = jaas_source(settings) else {
        let hint = "set java.security.auth.login.config to a file with the sections QuorumServer and QuorumLearner";
        problems.reject(jaas_problem(settings, "requires a JAAS file with the servers' credentials", hint));
        return None;
    };
    let server_name = settings.text(&keys::QUORUM_SERVER_SECTION).unwrap_or_default();
    let learner_name = settings.text(&keys::QUORUM_LEARNER_SECTION).unwrap_or_default();
    // Both sections are read first, so that both are reported if they are missing.
    let server = read_required_section(settings, server_name, &source, problems);
    let learner = read_required_section(settings, learner_name, &source, problems);
    let (server, learner) = server.zip(learner)?;

    let service = settings.text(&keys::QUORUM_SERVICE).unwrap_or_default();
    let mut reject =
        |name: &str, reason: &str| problems.reject(section_problem(settings, name, reason, "fix that section"));
    let servers = accepted_credentials(server).inspect_err(|reason| reject(server_name, reason)).ok()?;
    let local = learner_credentials(learner, service).inspect_err(|reason| reject(learner_name, reason)).ok()?;
    if matches!(servers, Logins::Passwords(_)) != matches!(local, OwnCredentials::Password { .. }) {
        let reason = format!("cannot mix passwords and Kerberos in the JAAS sections {server_name} and {learner_name}");
        problems.reject(jaas_problem(settings, &reason, "use the same mechanism in both"));
        return None;
    }
    Some(PeerSasl {
        accepted: remove_client_users(servers, &local, settings, problems),
        presented: local,
        required_outgoing: settings.is_on(&keys::QUORUM_LEARNER_REQUIRE_SASL),
        required_incoming: settings.is_on(&keys::QUORUM_SERVER_REQUIRE_SASL),
    })
}

/// Reads a section, or reports why that fails. `source` names the JAAS configuration in messages.
fn read_required_section(
    settings: &Settings,
    name: &str,
    source: &impl Display,
    problems: &mut Problems,
) -> Option<JaasSection> {
    let (reason, hint) = match read_section(settings, name, problems) {
        Ok(Some(section)) => return Some(section),
        Ok(None) => (format!("is missing in {source}"), "add it"),
        Err(JaasError { reason, hint }) => (format!("cannot be loaded: {source} {reason}"), hint),
    };
    problems.reject(section_problem(settings, name, &reason, hint));
    None
}

fn section_problem(settings: &Settings, name: &str, reason: &str, hint: &str) -> Option<Problem> {
    jaas_problem(settings, &format!("requires the JAAS section {name}, which {reason}"), hint)
}

/// Describes a problem with `quorum.auth.enableSasl` that a change to the JAAS configuration could fix.
fn jaas_problem(settings: &Settings, reason: &str, hint: &str) -> Option<Problem> {
    settings.problem(&keys::QUORUM_SASL, reason, hint).map(|problem| Problem { depends_on_jaas: true, ..problem })
}

/// Warns about users with the same name and password in the clients' section, and removes them, except for this
/// server's own user.
fn remove_client_users(
    mut servers: Logins,
    local: &OwnCredentials,
    settings: &Settings,
    problems: &mut Problems,
) -> Logins {
    // Problems with the clients' section are reported where it is read for clients.
    let clients = super::sasl::build(settings, &mut Problems::default()).ok().flatten().map(|sasl| sasl.logins);
    if let (
        Logins::Passwords(servers),
        Some(Logins::Passwords(clients)),
        OwnCredentials::Password { user: local_user, .. },
    ) = (&mut servers, clients, local)
    {
        servers.0.retain(|user, password| {
            if clients.0.get(user) != Some(password) {
                return true;
            }
            let effect =
                if user == local_user { "clients with it can join as servers" } else { "it is rejected as a server" };
            let reason = format!("has the user {user:?} with the same password for clients and servers, so {effect}");
            problems.warn(settings.problem(&keys::QUORUM_SASL, reason, "give servers a user or password of their own"));
            user == local_user
        });
    }
    servers
}

fn accepted_credentials(section: JaasSection) -> Result<Logins, &'static str> {
    if section.kerberos.is_none() && section.users.is_empty() {
        Err("defines no users")
    } else {
        Logins::from_section(section)
    }
}

fn learner_credentials(section: JaasSection, service: &str) -> Result<OwnCredentials, &'static str> {
    // The principal is needed even with a ticket cache, because those of the peers are compared with it.
    if section.kerberos.as_ref().is_some_and(|client| client.principal.is_none()) {
        return Err("has no principal option");
    }
    OwnCredentials::from_section(section, service.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::KerberosClient;
    use crate::settings::values::server_names;
    use crate::tests::{refused, valid};

    const DIGEST: &str = "org.apache.zookeeper.server.auth.DigestLoginModule required";
    const KERBEROS: &str = "com.sun.security.auth.module.Krb5LoginModule required keyTab=\"/k\"";

    /// Runs `then` with the settings of a server in an ensemble of three that uses this JAAS file.
    fn with_jaas(jaas: &str, settings: &str, then: impl FnOnce(&str)) {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), jaas).unwrap();
        let members = "server.1=a:2888:3888\nserver.2=b:2888:3888\nserver.3=c:2888:3888";
        let source = file.path().display();
        then(&format!("dataDir=/d\nserver.id=1\n{members}\njava.security.auth.login.config={source}\n{settings}"));
    }

    #[test]
    fn peer_credentials_come_from_the_jaas_file() {
        let passwords = format!(
            "QuorumServer {{ {DIGEST} user_zk=\"s\"; }}; QuorumLearner {{ {DIGEST} username=\"zk\" password=\"s\"; }};"
        );
        with_jaas(&passwords, "quorum.auth.enableSasl=true\nquorum.auth.learnerRequireSasl=true", |text| {
            let (config, warnings) = valid(text);
            let sasl = config.ensemble.unwrap().sasl.unwrap();
            assert_eq!((sasl.required_outgoing, sasl.required_incoming, warnings), (true, false, Vec::new()));
            assert_eq!(sasl.presented, OwnCredentials::Password { user: "zk".to_owned(), password: "s".into() });
            assert!(!format!("{sasl:?}").contains("\"s\""), "{sasl:?}");
        });
        with_jaas(&passwords, "", |text| assert_eq!(valid(text).0.ensemble.unwrap().sasl, None));
        let kerberos = format!(
            "QuorumServer {{ {KERBEROS} principal=\"zkquorum/a@R\"; }}; Mine {{ {KERBEROS} principal=\"learner/a@R\"; }};"
        );
        let settings = "quorum.auth.enableSasl=true\nquorum.auth.learner.saslLoginContext=Mine\n\
                        quorum.auth.kerberos.servicePrincipal=zkquorum/_HOST";
        with_jaas(&kerberos, settings, |text| {
            let sasl = valid(text).0.ensemble.unwrap().sasl.unwrap();
            let service = "zkquorum/_HOST".to_owned();
            let (principal, keytab) = (Some("learner/a@R".to_owned()), Some("/k".into()));
            let client = KerberosClient { principal, keytab, ticket_cache: None };
            assert_eq!(sasl.presented, OwnCredentials::Kerberos { client, service });
        });
    }

    #[test]
    fn the_pattern_matches_whole_names_and_needs_credentials_with_names() {
        let pattern = server_names("zk1|zk2").unwrap();
        assert_eq!(["ZK1", "zk2", "zk1.evil", "azk2"].map(|name| pattern.is_match(name)), [true, true, false, false]);
        assert!(server_names("a)|(b").is_err());
        with_jaas("", "quorum.auth.serverNameRegex=zk.", |text| {
            assert!(refused(text)[0].contains("requires certificates"));
        });
    }

    #[test]
    fn a_server_that_could_not_log_in_does_not_start() {
        let server = format!("QuorumServer {{ {DIGEST} user_zk=\"s\"; }};");
        let on = "quorum.auth.enableSasl=true";
        for (jaas, settings, expected) in [
            (server.clone(), on, "requires the JAAS section QuorumLearner, which is missing in"),
            (
                format!("{server} QuorumLearner {{ {DIGEST} username=a; }};"),
                on,
                "QuorumLearner, which has no password option",
            ),
            (format!("{server} QuorumLearner {{ a.B required; }};"), on, "uses the unsupported login module a.B"),
            (format!("{server} QuorumLearner {{ {KERBEROS} principal=a; }};"), on, "cannot mix passwords and Kerberos"),
            (format!("QuorumServer {{ {DIGEST}; }}; QuorumLearner {{ {DIGEST}; }};"), on, "defines no users"),
            (server.clone(), "quorum.auth.learnerRequireSasl=true", "requires quorum.auth.enableSasl"),
            (server, "quorum.auth.serverRequireSasl=true", "requires quorum.auth.learnerRequireSasl"),
        ] {
            with_jaas(&jaas, settings, |text| {
                let problems = refused(text);
                assert!(problems.iter().any(|problem| problem.contains(expected)), "{expected}: {problems:?}");
            });
        }
        let members = "dataDir=/d\nserver.id=1\nserver.1=a:2888:3888\nserver.2=b:2888:3888\nserver.3=c:2888:3888";
        assert!(refused(&format!("{members}\n{on}"))[0].contains("requires a JAAS file with the servers' credentials"));
    }
}
