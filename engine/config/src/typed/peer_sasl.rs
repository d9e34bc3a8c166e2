//! SASL between servers: the logins that this server accepts, and its own login at the others.

use super::jaas::Module;
use super::sasl::{
    DIGEST_MODULE, KERBEROS_MODULE, Logins, Users, place, section, section_of_file, ticket_reader, users,
};
use crate::Key;
use crate::settings::problem::Problems;
use crate::settings::{Settings, keys};
use std::fmt::{Debug, Formatter};
use std::path::{Path, PathBuf};

/// SASL settings of an ensemble whose servers log in to each other.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerSasl {
    /// Logins that this server accepts from other servers.
    pub servers: Logins,
    /// Login of this server at the others.
    pub own: OwnCredentials,
    /// This server logs in where it connects to, and refuses servers that ask for no login.
    pub dial: bool,
    /// Servers without a login are refused.
    pub required: bool,
}

#[derive(Clone, PartialEq, Eq)]
pub enum OwnCredentials {
    Password {
        user: String,
        password: crate::secret::Secret,
    },
    /// A ticket for the other server's principal `service`, in which `_HOST` stands for its host.
    Kerberos {
        principal: String,
        key_table: PathBuf,
        service: String,
    },
}

impl Debug for OwnCredentials {
    fn fmt(&self, f: &mut Formatter<'_>) -> std::fmt::Result {
        let (OwnCredentials::Password { user: name, .. } | OwnCredentials::Kerberos { principal: name, .. }) = self;
        f.debug_tuple("OwnLogin").field(name).finish()
    }
}

/// Reads the logins between servers; `None` if servers do not log in to each other. If logins are asked for but incomplete, that
/// is an error and the server does not start.
pub fn build(settings: &Settings, problems: &mut Problems) -> Option<PeerSasl> {
    let (dial, required) =
        (settings.is_on(&keys::QUORUM_LEARNER_REQUIRE_SASL), settings.is_on(&keys::QUORUM_SERVER_REQUIRE_SASL));
    let needs = |key: &'static Key, other: &Key, problems: &mut Problems| {
        if settings.is_on(key) && !settings.is_on(other) {
            let wrong = format!("requires {}", other.name);
            problems.refuse(settings.problem(key, wrong, format!("also set {}=true", other.name)));
        }
    };
    needs(&keys::QUORUM_LEARNER_REQUIRE_SASL, &keys::QUORUM_SASL, problems);
    // A server that requires logins must log in itself: the other servers have the same settings.
    needs(&keys::QUORUM_SERVER_REQUIRE_SASL, &keys::QUORUM_LEARNER_REQUIRE_SASL, problems);
    let sasl = settings.is_on(&keys::QUORUM_SASL).then(|| logins(settings, dial, required, problems)).flatten();
    let has_host =
        |own: &OwnCredentials| matches!(own, OwnCredentials::Kerberos { principal, .. } if principal.contains('/'));
    let has_names = settings.is_on(&keys::SSL_QUORUM) || dial && sasl.as_ref().is_some_and(|sasl| has_host(&sasl.own));
    if settings.text(&keys::QUORUM_SERVER_NAMES).is_some() && !has_names {
        let wrong = "requires certificates or per-host Kerberos principals between servers";
        let remedy = "set sslQuorum=true, or quorum.auth.learnerRequireSasl=true with Kerberos";
        problems.refuse(settings.problem(&keys::QUORUM_SERVER_NAMES, wrong, remedy));
    }
    sasl
}

fn logins(settings: &Settings, dial: bool, required: bool, problems: &mut Problems) -> Option<PeerSasl> {
    let refuse = |problems: &mut Problems, wrong: String, remedy: &str| {
        problems.refuse(settings.problem(&keys::QUORUM_SASL, wrong, remedy));
    };
    let Some((_, place)) = place(settings) else {
        let remedy = "set java.security.auth.login.config to a file with the sections QuorumServer and QuorumLearner";
        refuse(problems, "requires a JAAS file with the servers' credentials".to_owned(), remedy);
        return None;
    };
    let mut module = |key: &Key| {
        let name = settings.text(key).unwrap_or_default();
        let found = match section(settings, name) {
            Ok(Some(modules)) => {
                modules.into_iter().next().ok_or_else(|| (format!("is empty in {place}"), "add a login module"))
            }
            Ok(None) => Err((format!("is missing in {place}"), "add it")),
            Err((wrong, _)) => {
                Err((format!("cannot be loaded: {place} {wrong}"), "specify a JAAS file with the servers' credentials"))
            }
        };
        match found {
            Ok(module) => Some((name, module)),
            Err((wrong, remedy)) => {
                refuse(problems, format!("requires the JAAS section {name}, which {wrong}"), remedy);
                None
            }
        }
    };
    let (server, learner) = (module(&keys::QUORUM_SERVER_SECTION), module(&keys::QUORUM_LEARNER_SECTION));
    let ((server_name, server), (learner_name, learner)) = (server?, learner?);
    let made = servers(server).map_err(|wrong| (server_name, wrong)).and_then(|servers| {
        let own = own(learner, settings.text(&keys::QUORUM_SERVICE).unwrap_or_default());
        own.map(|own| (servers, own)).map_err(|wrong| (learner_name, wrong))
    });
    let (wrong, remedy) = match made {
        Ok((servers, own))
            if matches!(servers, Logins::Passwords(_)) == matches!(own, OwnCredentials::Password { .. }) =>
        {
            let servers = without_clients(servers, &own, settings, problems);
            return Some(PeerSasl { servers, own, dial, required });
        }
        Ok(_) => {
            let wrong =
                format!("cannot mix passwords and Kerberos in the JAAS sections {server_name} and {learner_name}");
            (wrong, "use the same mechanism in both")
        }
        Err((name, wrong)) => (format!("requires the JAAS section {name}, which {wrong}"), "fix that section"),
    };
    refuse(problems, wrong, remedy);
    None
}

/// Removes the users whose passwords clients have too, except for the one as which this server authenticates.
fn without_clients(mut servers: Logins, own: &OwnCredentials, settings: &Settings, problems: &mut Problems) -> Logins {
    // Problems with the clients' section are reported where it is read for clients.
    let clients = super::sasl::build(settings, &mut Problems::default()).map(|sasl| sasl.logins);
    if let (Logins::Passwords(servers), Some(Logins::Passwords(clients)), OwnCredentials::Password { user: own, .. }) =
        (&mut servers, clients, own)
    {
        servers.0.retain(|user, password| {
            if clients.0.get(user) != Some(password) {
                return true;
            }
            let effect = if user == own { "clients with it can join as servers" } else { "it is rejected as a server" };
            let wrong = format!("has the user {user:?} with the same password for clients and servers, so {effect}");
            problems.warn(settings.problem(&keys::QUORUM_SASL, wrong, "give servers a user or password of their own"));
            user == own
        });
    }
    servers
}

fn servers(module: Module) -> Result<Logins, String> {
    match &*module.class {
        KERBEROS_MODULE => ticket_reader(&module.options).map_err(|missing| format!("has no {missing} option")),
        DIGEST_MODULE => {
            let users = users(module.options);
            if users.is_empty() { Err("defines no users".to_owned()) } else { Ok(Logins::Passwords(Users(users))) }
        }
        class => Err(format!("uses the unsupported login module {class}")),
    }
}

/// Reads a login from a section of this file, for programs that are clients.
///
/// # Errors
/// Describes the problem with the file.
pub fn login(path: &Path, name: &str, service: &str) -> Result<OwnCredentials, String> {
    let modules = section_of_file(path, name).map_err(|(wrong, _)| format!("{}: {wrong}", path.display()))?;
    let module = modules.and_then(|modules| modules.into_iter().next());
    let module = module.ok_or_else(|| format!("{} has no section {name}", path.display()))?;
    own(module, service).map_err(|wrong| format!("{}: the section {name} {wrong}", path.display()))
}

fn own(module: Module, service: &str) -> Result<OwnCredentials, String> {
    let option = |name: &str| {
        let given = module.options.iter().find(|(given, _)| given == name).map(|(_, value)| value.clone());
        given.ok_or_else(|| format!("has no {name} option"))
    };
    match &*module.class {
        KERBEROS_MODULE => {
            match ticket_reader(&module.options).map_err(|missing| format!("has no {missing} option"))? {
                Logins::Kerberos { principal, key_table } => {
                    Ok(OwnCredentials::Kerberos { principal, key_table, service: service.to_owned() })
                }
                Logins::Passwords(_) => unreachable!("these are the options of Kerberos"),
            }
        }
        DIGEST_MODULE => {
            Ok(OwnCredentials::Password { user: option("username")?, password: option("password")?.into() })
        }
        class => Err(format!("uses the unsupported login module {class}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::key_type::server_names;
    use crate::tests::{refused, valid};

    const DIGEST: &str = "org.apache.zookeeper.server.auth.DigestLoginModule required";
    const KERBEROS: &str = "com.sun.security.auth.module.Krb5LoginModule required keyTab=\"/k\"";

    /// Runs `then` with the settings of a server in an ensemble of three that uses this login file.
    fn with(jaas: &str, settings: &str, then: impl FnOnce(&str)) {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), jaas).unwrap();
        let members = "server.1=a:2888:3888\nserver.2=b:2888:3888\nserver.3=c:2888:3888";
        let place = file.path().display();
        then(&format!("dataDir=/d\nserver.id=1\n{members}\njava.security.auth.login.config={place}\n{settings}"));
    }

    #[test]
    fn servers_log_in_as_the_file_says() {
        let passwords = format!(
            "QuorumServer {{ {DIGEST} user_zk=\"s\"; }}; QuorumLearner {{ {DIGEST} username=\"zk\" password=\"s\"; }};"
        );
        with(&passwords, "quorum.auth.enableSasl=true\nquorum.auth.learnerRequireSasl=true", |text| {
            let (config, warnings) = valid(text);
            let sasl = config.ensemble.unwrap().sasl.unwrap();
            assert_eq!((sasl.dial, sasl.required, warnings), (true, false, Vec::new()));
            assert_eq!(sasl.own, OwnCredentials::Password { user: "zk".to_owned(), password: "s".into() });
            assert!(!format!("{sasl:?}").contains("\"s\""), "{sasl:?}");
        });
        with(&passwords, "", |text| assert_eq!(valid(text).0.ensemble.unwrap().sasl, None));
        let kerberos = format!(
            "QuorumServer {{ {KERBEROS} principal=\"zkquorum/a@R\"; }}; Mine {{ {KERBEROS} principal=\"learner/a@R\"; }};"
        );
        let settings = "quorum.auth.enableSasl=true\nquorum.auth.learner.saslLoginContext=Mine\n\
                        quorum.auth.kerberos.servicePrincipal=zkquorum/_HOST";
        with(&kerberos, settings, |text| {
            let sasl = valid(text).0.ensemble.unwrap().sasl.unwrap();
            let service = "zkquorum/_HOST".to_owned();
            let own = OwnCredentials::Kerberos { principal: "learner/a@R".to_owned(), key_table: "/k".into(), service };
            assert_eq!(sasl.own, own);
        });
    }

    #[test]
    fn the_pattern_matches_whole_names_and_needs_credentials_with_names() {
        let pattern = server_names("zk1|zk2").unwrap();
        assert_eq!(["ZK1", "zk2", "zk1.evil", "azk2"].map(|name| pattern.is_match(name)), [true, true, false, false]);
        assert!(server_names("a)|(b").is_err());
        with("", "quorum.auth.serverNameRegex=zk.", |text| assert!(refused(text)[0].contains("requires certificates")));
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
            (format!("QuorumServer {{ {DIGEST}; }}; QuorumLearner {{ a.B required; }};"), on, "defines no users"),
            (server.clone(), "quorum.auth.learnerRequireSasl=true", "requires quorum.auth.enableSasl"),
            (server, "quorum.auth.serverRequireSasl=true", "requires quorum.auth.learnerRequireSasl"),
        ] {
            with(&jaas, settings, |text| {
                let problems = refused(text);
                assert!(problems.iter().any(|problem| problem.contains(expected)), "{expected}: {problems:?}");
            });
        }
        let members = "dataDir=/d\nserver.id=1\nserver.1=a:2888:3888\nserver.2=b:2888:3888\nserver.3=c:2888:3888";
        assert!(refused(&format!("{members}\n{on}"))[0].contains("requires a JAAS file with the servers' credentials"));
    }
}
