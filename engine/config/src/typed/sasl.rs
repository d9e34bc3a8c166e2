//! Settings for the SASL authentication of clients.

use super::credentials::{Logins, Users};
use super::jaas_source::{check_implicit_jaas_file, jaas_source, read_section};
use crate::UnusablePath;
use crate::settings::problem::Problems;
use crate::settings::{Settings, keys};
use ringkeeper_core::sasl::NameRules;

/// Settings for the SASL authentication of clients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sasl {
    pub logins: Logins,
    /// Users who bypass all ACL checks.
    pub super_users: Vec<String>,
    /// Name that stands for every user in ACLs.
    pub any_user: Option<String>,
    /// A client whose authentication fails stays connected, without a SASL identity.
    pub allow_failed: bool,
}

/// Reads the SASL settings for clients; `None` if there is no JAAS configuration, or it has no section for clients.
///
/// # Errors
/// The JAAS configuration cannot be read, is invalid or incomplete, or has a path that only a shell can evaluate.
pub fn build(settings: &Settings, problems: &mut Problems) -> Result<Option<Sasl>, UnusablePath> {
    let Some((key, _)) = jaas_source(settings) else {
        return check_implicit_jaas_file(settings, problems).map(|()| None);
    };
    let name = settings.text(&keys::SASL_SECTION).unwrap_or("Server");
    let unusable = |reason: String, hint: &str| UnusablePath::file(&settings.named(key), reason, hint);
    let Some(section) = read_section(settings, name, problems).map_err(|error| unusable(error.reason, error.hint))?
    else {
        // ZooKeeper also starts in this case. The file may be a client's, or have only the quorum sections.
        if !settings.is_on(&keys::QUORUM_SASL) {
            let reason = format!("has no section {name}: SASL authentication is disabled for clients");
            problems.warn(settings.problem(key, reason, "add it, or remove the setting"));
        }
        return Ok(None);
    };
    let incomplete = |reason| unusable(format!("{reason} in section {name}"), "add the option");
    let mut logins = Logins::from_section(section).map_err(incomplete)?;
    if let Logins::Passwords(Users(users)) = &mut logins {
        users.extend(settings.secret(&keys::SASL_SUPER_PASSWORD).map(|password| ("super".to_owned(), password)));
        if users.is_empty() {
            let reason = format!("defines no users in section {name}, so no client can authenticate");
            problems.warn(settings.problem(key, reason, "add options such as user_app=\"password\""));
        }
    }
    let additional = settings.members(&keys::SUPER_USERS).map(|setting| setting.value.clone());
    Ok(Some(Sasl {
        logins,
        super_users: settings.text(&keys::SUPER_USER).map(str::to_owned).into_iter().chain(additional).collect(),
        any_user: settings.text(&keys::ANY_SASL_USER).map(str::to_owned),
        allow_failed: settings.is_on(&keys::ALLOW_SASL_FAILED),
    }))
}

/// Returns the rules that turn Kerberos principals into user names. They have a default realm only if a setting gives
/// one.
pub fn name_rules(settings: &Settings) -> NameRules {
    // The value was validated when the settings were read.
    let mut rules =
        settings.text(&keys::AUTH_TO_LOCAL).and_then(|text| NameRules::parse(text).ok()).unwrap_or_default();
    rules.default_realm = settings.text(&keys::SERVER_REALM).map(str::to_owned);
    rules.with_host = !settings.is_on(&keys::KERBEROS_REMOVE_HOST);
    rules.with_realm = !settings.is_on(&keys::KERBEROS_REMOVE_REALM);
    rules
}

#[cfg(test)]
mod tests {
    use super::{Logins, Sasl};
    use crate::Config;
    use crate::tests::{refused, valid};

    /// Loads a configuration with this JAAS file; returns it with its warnings.
    fn load_with_jaas(jaas: &[u8], settings: &str) -> (Config, Vec<String>) {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), jaas).unwrap();
        valid(&format!("dataDir=/d\njava.security.auth.login.config={}\n{settings}", file.path().display()))
    }

    fn users(config: &Config) -> Vec<(&str, &str)> {
        let Some(Sasl { logins: Logins::Passwords(users), .. }) = &config.access.sasl else { panic!("no passwords") };
        users.0.iter().map(|(user, password)| (&**user, password.expose())).collect()
    }

    const DIGEST: &str = "org.apache.zookeeper.server.auth.DigestLoginModule required";

    #[test]
    fn digest_users_come_from_the_selected_jaas_section() {
        let text = format!(
            "Client {{ {DIGEST} user_other=\"x\"; }};\r\nServer {{\r\n {DIGEST} user_b\u{e4}r=\"s\u{fc}\" debug=true;\r\n}};"
        );
        let latin1: Vec<u8> = text.chars().map(|c| u8::try_from(c).unwrap()).collect();
        let failure = load_with_jaas(&latin1, "").0.access.sasl_failure.unwrap().to_string();
        assert!(
            failure.ends_with("line 3: the line is not UTF-8 text; save the file as UTF-8, without NUL or U+FFFD"),
            "{failure}"
        );
        let zeroed = [text.as_bytes(), b"// \0\0"].concat();
        assert!(
            load_with_jaas(&zeroed, "").0.access.sasl_failure.unwrap().to_string().contains("line 4: the line is not")
        );
        let commented = [&b"// Pr\xfcfstand\n/* \xff */"[..], text.as_bytes()].concat();
        let utf16: Vec<u8> = "\u{feff}".encode_utf16().chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect();
        for bytes in [text.as_bytes(), &commented, &utf16] {
            let (config, warnings) = load_with_jaas(bytes, "superUser=boss\nsuperUser.2=other");
            assert_eq!((users(&config), warnings), (vec![("b\u{e4}r", "s\u{fc}")], Vec::new()));
            assert_eq!(config.access.sasl.as_ref().unwrap().super_users, ["boss", "other"]);
            assert!(config.access.names_sasl_users && !format!("{config:?}").contains("s\u{fc}"));
        }
        let (config, _) =
            load_with_jaas(text.as_bytes(), "sasl.serverconfig=Client\nSASLAuthenticationProvider.superPassword=up");
        assert_eq!(users(&config), [("other", "x"), ("super", "up")]);
    }

    #[test]
    fn unusable_jaas_section_is_a_failure_and_a_missing_one_a_warning() {
        let kerberos = "Server { com.sun.security.auth.module.Krb5LoginModule required principal=\"zookeeper/a@B\"; };";
        for (text, why) in [
            ("Server { a.B required; };", "uses the unsupported login module a.B"),
            (kerberos, "has no keyTab option"),
            ("Server { a.B required }", "is not a valid JAAS configuration: line 1"),
            ("a\0b", "line 1: the line is not UTF-8 text"),
        ] {
            let failure = load_with_jaas(text.as_bytes(), "").0.access.sasl_failure.unwrap();
            assert!(failure.reason.contains(why), "{failure}");
        }
        for text in ["Client { a.B required; };", "Server { };"] {
            let (Config { access, .. }, warnings) = load_with_jaas(text.as_bytes(), "");
            assert!(access.sasl.is_none() && access.sasl_failure.is_none() && !access.names_sasl_users);
            assert!(warnings.len() == 1 && warnings[0].contains("has no section Server"), "{warnings:?}");
        }
        let (config, warnings) = load_with_jaas(format!("Server {{ {DIGEST}; }};").as_bytes(), "");
        assert!(users(&config).is_empty() && warnings[0].contains("defines no users"));
    }

    #[test]
    fn kerberos_principal_and_keytab_come_from_the_jaas_section() {
        let text = "Server { com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true\n\
                    keyTab=\"/etc/zk.keytab\" principal=\"zookeeper/zk1@HERE\"; };";
        let (config, warnings) = load_with_jaas(text.as_bytes(), "kerberos.removeHostFromPrincipal=true");
        let logins = &config.access.sasl.as_ref().unwrap().logins;
        let (principal, keytab) = ("zookeeper/zk1@HERE".to_owned(), "/etc/zk.keytab".into());
        assert_eq!((logins, warnings), (&Logins::Kerberos { principal, keytab }, Vec::new()));
        assert!(!config.names.with_host && config.names.with_realm);
    }

    #[test]
    fn required_sasl_without_a_jaas_section_is_rejected() {
        for text in ["sessionRequireClientSASLAuth=true", "enforce.auth.enabled=true\nenforce.auth.schemes=digest,sasl"]
        {
            assert!(refused(&format!("dataDir=/d\n{text}"))[0].contains("would reject every client"), "{text}");
        }
        let text = format!("Server {{ {DIGEST} user_a=b; }};");
        let both = "sessionRequireClientSASLAuth=true\nenforce.auth.enabled=true\nenforce.auth.schemes=digest";
        let (config, _) = load_with_jaas(text.as_bytes(), both);
        assert_eq!(config.access.required_schemes.as_deref(), Some(&["sasl".to_owned()][..]));
    }
}
