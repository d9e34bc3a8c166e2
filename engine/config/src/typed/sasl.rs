//! SASL for clients: their logins, and their names in ACLs.

use super::jaas::{self, Module};
use crate::secret::Secret;
use crate::settings::key_type::list;
use crate::settings::problem::Problems;
use crate::settings::{Settings, keys};
use crate::{Key, properties};
use ringkeeper_core::sasl::names::{NameRules, Principal};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

pub(crate) const DIGEST_MODULE: &str = "org.apache.zookeeper.server.auth.DigestLoginModule";
pub(crate) const KERBEROS_MODULE: &str = "com.sun.security.auth.module.Krb5LoginModule";
/// Prefix of the options that define users.
const USER: &str = "user_";

/// SASL settings of a server that clients can log in to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sasl {
    pub logins: Logins,
    /// Users who may do everything.
    pub super_users: Vec<String>,
    /// Name that stands for every user in ACLs.
    pub any_user: Option<String>,
    /// A client whose login fails stays connected, without a SASL identity.
    pub allow_failed: bool,
}

/// Credentials that the server checks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Logins {
    Passwords(Users),
    /// Kerberos tickets for this principal, whose key is in the key table.
    Kerberos {
        principal: String,
        key_table: PathBuf,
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

/// Problem with the logins, and its remedy.
pub(crate) type LoginsError = (String, &'static str);

/// Returns the setting that contains the logins or names their file, and its name in messages; `None` if there are no logins.
pub fn place(settings: &Settings) -> Option<(&'static Key, &str)> {
    let file = settings.text(&keys::JAAS_FILE).map(|path| (&keys::JAAS_FILE, path));
    file.or_else(|| settings.given(&keys::JAAS_TEXT).map(|_| (&keys::JAAS_TEXT, keys::JAAS_TEXT.name)))
}

/// Returns the modules of a section; `None` if there is no such section.
pub fn section(settings: &Settings, name: &str) -> Result<Option<Vec<Module>>, LoginsError> {
    match (settings.text(&keys::JAAS_FILE), settings.secret(&keys::JAAS_TEXT)) {
        (Some(path), _) => section_of_file(Path::new(path), name),
        (None, text) => section_of(text.as_ref().map_or("", Secret::expose), name),
    }
}

pub(crate) fn section_of_file(path: &Path, name: &str) -> Result<Option<Vec<Module>>, LoginsError> {
    let bytes = fs::read(path)
        .map_err(|error| (format!("cannot be read: {error}"), "specify a JAAS file with a Server section"))?;
    let decoded =
        properties::decode(&bytes).map_err(|error| (format!("cannot be read: {error}"), "save it as a text file"))?;
    section_of(&decoded.text, name)
}

fn section_of(text: &str, name: &str) -> Result<Option<Vec<Module>>, LoginsError> {
    let sections =
        jaas::parse(text).map_err(|error| (format!("is not a valid JAAS configuration: {error}"), "fix the syntax"))?;
    Ok(sections.into_iter().find(|one| one.name == name).map(|section| section.modules))
}

/// Reads the logins of clients. `None` if clients cannot log in; a warning then gives the reason.
pub fn build(settings: &Settings, problems: &mut Problems) -> Option<Sasl> {
    let (key, _) = place(settings)?;
    let section = settings.text(&keys::SASL_SECTION).unwrap_or("Server");
    // The server starts without these logins, and then no client can be a SASL user. If sessions need one, `required_schemes`
    // reports the error.
    let mut nobody = |wrong: String, remedy: &str| {
        let wrong = format!("{wrong}: SASL authentication is disabled for clients");
        problems.warn(settings.problem(key, wrong, remedy));
        None
    };
    let modules = match self::section(settings, section) {
        Ok(Some(modules)) => modules,
        // The file may hold only the logins of servers.
        Ok(None) if settings.is_on(&keys::QUORUM_SASL) => return None,
        Ok(None) => return nobody(format!("has no section {section}"), "add it, or remove the setting"),
        Err((wrong, remedy)) => return nobody(wrong, remedy),
    };
    let logins = match modules.into_iter().next() {
        Some(Module { class, options }) if class == KERBEROS_MODULE => match ticket_reader(&options) {
            Ok(logins) => logins,
            Err(missing) => return nobody(format!("has no {missing} option in section {section}"), "add the option"),
        },
        Some(Module { class, .. }) if class != DIGEST_MODULE => {
            return nobody(format!("uses the unsupported login module {class}"), &format!("use {DIGEST_MODULE}"));
        }
        module => {
            let mut users = users(module.map(|module| module.options).unwrap_or_default());
            if let Some(password) = settings.secret(&keys::SASL_SUPER_PASSWORD) {
                users.insert("super".to_owned(), password);
            }
            if users.is_empty() {
                let wrong = format!("defines no users in section {section}, so no client can authenticate");
                let remedy = "add options such as user_app=\"password\"";
                problems.warn(settings.problem(key, wrong, remedy));
            }
            Logins::Passwords(Users(users))
        }
    };
    let more = settings.members(&keys::SUPER_USERS).map(|setting| setting.value.clone());
    Some(Sasl {
        logins,
        super_users: settings.text(&keys::SUPER_USER).map(str::to_owned).into_iter().chain(more).collect(),
        any_user: settings.text(&keys::ANY_SASL_USER).map(str::to_owned),
        allow_failed: settings.is_on(&keys::ALLOW_SASL_FAILED),
    })
}

/// Returns the users that the options define, with their passwords.
pub fn users(options: Vec<(String, String)>) -> BTreeMap<String, Secret> {
    let user = |(name, password): (String, String)| Some((name.strip_prefix(USER)?.to_owned(), password.into()));
    options.into_iter().filter_map(user).collect()
}

/// Reads the options of Java's module for Kerberos; the error is the name of a missing option.
pub(crate) fn ticket_reader(options: &[(String, String)]) -> Result<Logins, &'static str> {
    let option = |name: &str| options.iter().find(|(given, _)| given == name).map(|(_, value)| value.as_str());
    let principal = option("principal").ok_or("principal")?.to_owned();
    let key_table = option("keyTab").ok_or("keyTab")?;
    Ok(Logins::Kerberos { principal, key_table: key_table.trim_start_matches("file:").into() })
}

/// Returns the rules that turn Kerberos principals into user names. The default realm is that of the server's own principal,
/// unless a setting gives another one.
pub fn names(settings: &Settings, sasl: Option<&Sasl>) -> NameRules {
    let own_realm = match sasl.map(|sasl| &sasl.logins) {
        Some(Logins::Kerberos { principal, .. }) => Principal::parse(principal).and_then(|principal| principal.realm),
        _ => None,
    };
    let mut rules =
        settings.text(&keys::AUTH_TO_LOCAL).and_then(|text| NameRules::parse(text).ok()).unwrap_or_default();
    rules.default_realm = settings.text(&keys::SERVER_REALM).or(own_realm).map(str::to_owned);
    rules.with_host = !settings.is_on(&keys::KERBEROS_REMOVE_HOST);
    rules.with_realm = !settings.is_on(&keys::KERBEROS_REMOVE_REALM);
    rules
}

/// Returns the schemes of which a session needs one; `None` if sessions need none.
pub fn required_schemes(settings: &Settings, sasl: bool, problems: &mut Problems) -> Option<Vec<String>> {
    let all = settings.is_on(&keys::SESSION_REQUIRE_SASL);
    let (key, schemes): (_, Vec<String>) = if all {
        (&keys::SESSION_REQUIRE_SASL, vec!["sasl".to_owned()])
    } else if settings.is_on(&keys::ENFORCE_AUTH) {
        let schemes = settings.text(&keys::ENFORCE_AUTH_SCHEMES).unwrap_or_default();
        (&keys::ENFORCE_AUTH, list(schemes).map(str::to_owned).collect())
    } else {
        return None;
    };
    if schemes.is_empty() {
        let remedy = "set enforce.auth.schemes, for example enforce.auth.schemes=digest";
        problems.refuse(settings.problem(key, "requires a list of authentication schemes", remedy));
    }
    if !sasl && schemes.iter().any(|scheme| scheme == "sasl") {
        let remedy = "set java.security.auth.login.config to a JAAS file that defines the users";
        problems.refuse(settings.problem(
            key,
            "would reject every client, because SASL authentication is not configured",
            remedy,
        ));
    }
    Some(schemes)
}

#[cfg(test)]
mod tests {
    use super::{Logins, Sasl};
    use crate::Config;
    use crate::tests::{refused, valid};

    /// Loads a configuration with this login file; returns it with its warnings.
    fn with(jaas: &[u8], settings: &str) -> (Config, Vec<String>) {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), jaas).unwrap();
        valid(&format!("dataDir=/d\njava.security.auth.login.config={}\n{settings}", file.path().display()))
    }

    fn users(config: &Config) -> Vec<(&str, &str)> {
        let Some(Sasl { logins: Logins::Passwords(users), .. }) = &config.access.sasl else { panic!("there are none") };
        users.0.iter().map(|(user, password)| (&**user, password.expose())).collect()
    }

    const DIGEST: &str = "org.apache.zookeeper.server.auth.DigestLoginModule required";

    #[test]
    fn users_are_those_of_the_section() {
        let text = format!(
            "Client {{ {DIGEST} user_other=\"x\"; }};\r\nServer {{\r\n {DIGEST} user_b\u{e4}r=\"s\u{fc}\" debug=true;\r\n}};"
        );
        let latin1: Vec<u8> = text.chars().map(|c| u8::try_from(c).unwrap()).collect();
        let utf16: Vec<u8> = "\u{feff}".encode_utf16().chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect();
        for bytes in [text.as_bytes(), &latin1, &utf16] {
            let (config, warnings) = with(bytes, "superUser=boss\nsuperUser.2=other");
            assert_eq!((users(&config), warnings), (vec![("b\u{e4}r", "s\u{fc}")], Vec::new()));
            assert_eq!(config.access.sasl.as_ref().unwrap().super_users, ["boss", "other"]);
            assert!(config.access.names_sasl_users && !format!("{config:?}").contains("s\u{fc}"));
        }
        let (config, _) =
            with(text.as_bytes(), "sasl.serverconfig=Client\nSASLAuthenticationProvider.superPassword=up");
        assert_eq!(users(&config), [("other", "x"), ("super", "up")]);
    }

    #[test]
    fn without_users_nobody_logs_in_and_the_reason_is_told() {
        let kerberos = "Server { com.sun.security.auth.module.Krb5LoginModule required principal=\"zookeeper/a@B\"; };";
        for (text, why) in [
            ("Client { a.B required; };", "has no section Server"),
            ("Server { a.B required; };", "uses the unsupported login module a.B"),
            (kerberos, "has no keyTab option"),
            ("Server { a.B required }", "is not a valid JAAS configuration: line 1"),
            ("a\0b", "cannot be read: found a NUL byte"),
        ] {
            let (config, warnings) = with(text.as_bytes(), "");
            assert!(config.access.sasl.is_none() && !config.access.names_sasl_users);
            assert!(warnings.len() == 1 && warnings[0].contains(why), "{warnings:?}");
        }
        let (config, warnings) = with(format!("Server {{ {DIGEST}; }};").as_bytes(), "");
        assert!(users(&config).is_empty() && warnings[0].contains("defines no users"));
    }

    #[test]
    fn tickets_are_read_with_the_key_of_the_section() {
        let text = "Server { com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true\n\
                    keyTab=\"/etc/zk.keytab\" principal=\"zookeeper/zk1@HERE\"; };";
        let (config, warnings) = with(text.as_bytes(), "kerberos.removeHostFromPrincipal=true");
        let logins = &config.access.sasl.as_ref().unwrap().logins;
        let (principal, key_table) = ("zookeeper/zk1@HERE".to_owned(), "/etc/zk.keytab".into());
        assert_eq!((logins, warnings), (&Logins::Kerberos { principal, key_table }, Vec::new()));
        assert_eq!(config.names.name("app/host@HERE").as_deref(), Ok("app@HERE"));
    }

    #[test]
    fn who_must_log_in_can() {
        for text in ["sessionRequireClientSASLAuth=true", "enforce.auth.enabled=true\nenforce.auth.schemes=digest,sasl"]
        {
            assert!(refused(&format!("dataDir=/d\n{text}"))[0].contains("would reject every client"), "{text}");
        }
        let text = format!("Server {{ {DIGEST} user_a=b; }};");
        let both = "sessionRequireClientSASLAuth=true\nenforce.auth.enabled=true\nenforce.auth.schemes=digest";
        let (config, _) = with(text.as_bytes(), both);
        assert_eq!(config.access.required_schemes.as_deref(), Some(&["sasl".to_owned()][..]));
    }
}
