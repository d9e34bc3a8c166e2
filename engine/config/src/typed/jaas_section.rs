//! What a section of a JAAS file means to ZooKeeper: passwords, or Kerberos with a keytab or a ticket cache.
//!
//! Sources: Java's `ConfigFile`, `LoginContext` and `Krb5LoginModule`; ZooKeeper's `ServerCnxnFactory` and
//! `SecurityUtils`.

use super::jaas::{self, ControlFlag, Module};
use crate::secret::{NOT_SHOWN, Secret, is_file_content};
use crate::settings::java::JavaProperties;
use crate::settings::keys;
use crate::user_file;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

const KERBEROS_MODULE: &str = "com.sun.security.auth.module.Krb5LoginModule";
/// Modules that only hold names and passwords. Kafka's are on the class path of the ZooKeeper that comes with Kafka.
const PASSWORD_MODULES: [&str; 3] = [
    "org.apache.zookeeper.server.auth.DigestLoginModule",
    "org.apache.kafka.common.security.plain.PlainLoginModule",
    "org.apache.kafka.common.security.scram.ScramLoginModule",
];
/// Prefix of the options that define users.
const USER_PREFIX: &str = "user_";
/// Overrides the option `principal`.
const PRINCIPAL_PROPERTY: &str = "sun.security.krb5.principal";

const USE_TRACE: &str = "to trace Kerberos, set the environment variable KRB5_TRACE=/dev/stderr";
const NO_PASSWORDS: &str = "keys come only from a keytab or a ticket cache";
/// Options of the Kerberos module that cause a warning, with advice. Other unimplemented options have no visible
/// effect.
const IGNORED_OPTIONS: [(&str, &str); 4] = [
    ("debug", USE_TRACE),
    ("renewTGT", "renew the tickets with kinit -R"),
    ("tryFirstPass", NO_PASSWORDS),
    ("useFirstPass", NO_PASSWORDS),
];
/// Prefixes of the system properties that configure Java's Kerberos, with advice.
const IGNORED_PROPERTIES: [(&str, &str); 5] = [
    ("sun.security.krb5.debug", USE_TRACE),
    ("sun.security.jgss.debug", USE_TRACE),
    ("sun.security.jgss.", "MIT Kerberos is always used"),
    ("sun.security.krb5.", "configure Kerberos in krb5.conf"),
    ("java.security.krb5.", "configure Kerberos in krb5.conf"),
];

/// A section. If it has a Kerberos module, its passwords are not used.
#[derive(Default)]
pub(crate) struct JaasSection {
    pub(crate) kerberos: Option<KerberosClient>,
    /// Users who may authenticate, with their passwords.
    pub(crate) users: BTreeMap<String, Secret>,
    pub(crate) username: Option<String>,
    pub(crate) password: Option<Secret>,
    /// Parts that have no effect. Each continues a sentence that begins with the file's name.
    pub(crate) warnings: Vec<String>,
}

/// Sources of a principal's tickets. The keytab is tried first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KerberosClient {
    /// `None` for the owner of the ticket cache.
    pub principal: Option<String>,
    pub keytab: Option<PathBuf>,
    pub ticket_cache: Option<TicketCache>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TicketCache {
    /// The one that `kinit` writes: `KRB5CCNAME`, or that of `krb5.conf`.
    Default,
    Named(String),
}

/// What to do with `${name}` in the value of an option.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Placeholders {
    Expand,
    Keep,
}

/// Why a JAAS file cannot be used.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct JaasError {
    /// Continues a sentence that begins with the file's name.
    pub(crate) reason: String,
    pub(crate) hint: &'static str,
}

impl JaasError {
    fn new(reason: String, hint: &'static str) -> JaasError {
        JaasError { reason, hint }
    }
}

/// Returns the path in a value of `java.security.auth.login.config`, which may be a `file:` URL and begin with `=`.
pub(crate) fn parse_jaas_path(value: &str, properties: &JavaProperties) -> Result<PathBuf, JaasError> {
    let unset = |name: &str| unset_property_error(if is_file_content(value) { NOT_SHOWN } else { name });
    let value = properties.expand(value.strip_prefix('=').unwrap_or(value)).map_err(|name| unset(&name))?;
    Ok(match value.strip_prefix("file://").or_else(|| value.strip_prefix("file:")) {
        Some(url) => url.replace("%20", " ").into(),
        None => value.into(),
    })
}

/// Returns the file that Java reads if no flag names one, if it exists.
pub(crate) fn default_file(properties: &JavaProperties) -> Option<PathBuf> {
    Some(Path::new(properties.get("user.home")?).join(".java.login.config")).filter(|file| file.is_file())
}

fn unset_property_error(name: &str) -> JaasError {
    JaasError::new(
        format!("refers to the system property {name}, which is not set"),
        "set it with -D, or write its value",
    )
}

impl JaasSection {
    /// Returns `None` if the file has no such section, or an empty one.
    pub(crate) fn from_file(path: &Path, name: &str, java: &JavaProperties) -> Result<Option<JaasSection>, JaasError> {
        let text = user_file::read_to_string(path).map_err(|error| {
            JaasError::new(format!("cannot be read: {error}"), "correct the path, or make the file readable")
        })?;
        JaasSection::parse(&text, name, java, Placeholders::Expand)
    }

    /// As [`JaasSection::from_file`], for inline text. `${...}` is not expanded, since it may be part of a password.
    pub(crate) fn from_text(text: &str, name: &str, java: &JavaProperties) -> Result<Option<JaasSection>, JaasError> {
        JaasSection::parse(text, name, java, Placeholders::Keep)
    }

    fn parse(
        text: &str,
        name: &str,
        java: &JavaProperties,
        placeholders: Placeholders,
    ) -> Result<Option<JaasSection>, JaasError> {
        let invalid = |error: jaas::SyntaxError| {
            JaasError::new(format!("is not a valid JAAS configuration: {error}"), error.hint)
        };
        let mut named = jaas::parse(text).map_err(invalid)?.into_iter().filter(|section| section.name == name);
        let Some(mut modules) = named.next().map(|section| section.modules).filter(|all| !all.is_empty()) else {
            return Ok(None);
        };
        let mut warnings = Vec::new();
        if placeholders == Placeholders::Expand {
            modules.iter_mut().try_for_each(|module| expand(module, java, &mut warnings))?;
        }
        let mut section = JaasSection::from_modules(&modules, name, java)?;
        section.warnings.extend(warnings);
        if named.next().is_some() {
            section.warnings.push(format!("has the section {name} more than once; only the first one is used"));
        }
        Ok(Some(section))
    }

    /// Combines the modules of the section `name`. `modules` must not be empty.
    fn from_modules(modules: &[Module], name: &str, java: &JavaProperties) -> Result<JaasSection, JaasError> {
        let mut section = JaasSection::default();
        // Java runs no module after a sufficient one that has succeeded.
        let (mut has_usable_module, mut is_after_sufficient) = (false, false);
        for module in modules {
            let class = module.class.as_str();
            let user = |(name, password): &(String, String)| {
                Some((name.strip_prefix(USER_PREFIX)?.to_owned(), password.as_str().into()))
            };
            section.users.extend(module.options.iter().filter_map(user));
            if PASSWORD_MODULES.contains(&class) {
                section.username = section.username.or_else(|| module.option("username").map(str::to_owned));
                section.password = section.password.or_else(|| module.option("password").map(Secret::from));
            } else if class == KERBEROS_MODULE && section.kerberos.is_none() && !is_after_sufficient {
                section.kerberos = Some(kerberos_client(module, java));
                section.warnings.extend(kerberos_warnings(module, name, java));
            } else if class == KERBEROS_MODULE || is_after_sufficient || module.flag != ControlFlag::Required {
                section.warnings.push(format!("has a module {class} in section {name} that is not used"));
                continue;
            } else {
                return Err(unsupported_module_error(class));
            }
            has_usable_module = true;
            is_after_sufficient |= module.flag == ControlFlag::Sufficient;
        }
        if section.kerberos.is_some() && !section.users.is_empty() {
            section
                .warnings
                .push(format!("has passwords in section {name}, which are not used because it has Kerberos"));
        }
        if has_usable_module { Ok(section) } else { Err(unsupported_module_error(&modules[0].class)) }
    }
}

fn unsupported_module_error(class: &str) -> JaasError {
    let hint = "use org.apache.zookeeper.server.auth.DigestLoginModule or com.sun.security.auth.module.Krb5LoginModule";
    JaasError::new(format!("uses the unsupported login module {class}"), hint)
}

/// Replaces `${name}` in a module's options with the values of system properties. An unset property is an error. In a
/// password it stays as text with a warning, unless little else is left or a script may set the property.
fn expand(module: &mut Module, java: &JavaProperties, warnings: &mut Vec<String>) -> Result<(), JaasError> {
    for (option, value) in &mut module.options {
        if !option.starts_with(USER_PREFIX) && option != "password" {
            *value = java.expand(value).map_err(|name| unset_property_error(&name))?;
            continue;
        }
        // A random password may contain `${x}` by chance, so messages must not quote the property's name.
        let (expanded, unset) = java.expand_known(value);
        if !unset.is_empty() {
            let rest = unset.iter().fold(expanded.clone(), |text, name| text.replace(&format!("${{{name}}}"), ""));
            // With only punctuation left, the value was meant as a placeholder, and anyone could guess it.
            let is_guessable = rest.chars().all(|c| " $'\"{}:-".contains(c));
            if is_guessable || unset.iter().any(|name| java.is_uncertain(name)) {
                return Err(unset_property_error(&format!("in {option}")));
            }
            warnings.push(format!(
                "has ${{...}} in {option}, which names no system property and so is a literal part of the password; \
                 ZooKeeper would reject the file"
            ));
        }
        *value = expanded;
    }
    Ok(())
}

fn kerberos_client(module: &Module, java: &JavaProperties) -> KerberosClient {
    let strip_keytab_type = |name: &str| {
        let has_prefix =
            |prefix: &&str| name.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix));
        let prefix = ["FILE:", "WRFILE:", "ANY:FILE:", "SRVTAB:"].into_iter().find(has_prefix);
        PathBuf::from(&name[prefix.map_or(0, str::len)..])
    };
    let cache = module.option("ticketCache").map_or(TicketCache::Default, |name| TicketCache::Named(name.to_owned()));
    KerberosClient {
        principal: java.get(PRINCIPAL_PROPERTY).or(module.option("principal")).map(str::to_owned),
        keytab: module.option("keyTab").map(strip_keytab_type),
        ticket_cache: module.is_on("useTicketCache").then_some(cache),
    }
}

fn kerberos_warnings(module: &Module, section: &str, java: &JavaProperties) -> Vec<String> {
    let options = IGNORED_OPTIONS.iter().filter(|(option, _)| module.is_on(option));
    let options =
        options.map(|(option, advice)| format!("has {option} in section {section}, which has no effect: {advice}"));
    let is_read = |name: &&str| [PRINCIPAL_PROPERTY, keys::KERBEROS_FILE.name].contains(name);
    let flags = java.names().filter(|name| !is_read(name) && java.get(name) != Some("false")).filter_map(|name| {
        let (_, advice) = IGNORED_PROPERTIES.iter().find(|(prefix, _)| name.starts_with(prefix))?;
        Some(format!("uses Kerberos, on which the flag -D{name} has no effect: {advice}"))
    });
    options.chain(flags).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIGEST: &str = PASSWORD_MODULES[0];

    fn read(modules: &str, flags: &[(&str, &str)]) -> Result<JaasSection, String> {
        let mut java = JavaProperties::default();
        flags.iter().for_each(|(name, value)| java.set((*name).to_owned(), (*value).to_owned()));
        let section = JaasSection::parse(&format!("S {{ {modules} }};"), "S", &java, Placeholders::Expand);
        section.map(Option::unwrap).map_err(|error| error.reason)
    }

    #[test]
    fn the_mechanism_is_that_of_the_modules_that_java_would_run() {
        let kerberos = format!("{KERBEROS_MODULE} required principal=a keyTab=b;");
        for (modules, is_kerberos, warning) in [
            (format!("{DIGEST} required; {kerberos}"), true, ""),
            (format!("{DIGEST} required user_a=b; {kerberos}"), true, "passwords in section S"),
            (
                format!("{DIGEST} sufficient user_a=b; {kerberos}"),
                false,
                "Krb5LoginModule in section S that is not used",
            ),
            (format!("a.B optional; {kerberos}"), true, "a.B in section S that is not used"),
            (format!("{kerberos} {kerberos}"), true, "not used"),
            (format!("{} required user_a=b;", PASSWORD_MODULES[1]), false, ""),
        ] {
            let section = read(&modules, &[]).unwrap();
            assert_eq!(section.kerberos.is_some(), is_kerberos, "{modules}");
            assert_eq!(section.warnings.len(), usize::from(!warning.is_empty()), "{modules}");
            assert!(section.warnings.concat().contains(warning), "{:?}", section.warnings);
        }
        for modules in ["a.B optional;".to_owned(), format!("a.B requisite; {kerberos}")] {
            assert_eq!(read(&modules, &[]).err().unwrap(), "uses the unsupported login module a.B");
        }
    }

    #[test]
    fn kerberos_options_and_flags_are_used_or_named() {
        let module = format!(
            "{KERBEROS_MODULE} required keyTab=x keyTab=\"File:${{dir}}/k\" principal=a useTicketCache=TRUE renewTGT=true;"
        );
        let flags = [("dir", "/d"), (PRINCIPAL_PROPERTY, "b"), ("java.security.krb5.kdc", "k")];
        let JaasSection { kerberos, warnings, .. } = read(&module, &flags).unwrap();
        let (principal, keytab) = (Some("b".to_owned()), Some("/d/k".into()));
        assert_eq!(kerberos, Some(KerberosClient { principal, keytab, ticket_cache: Some(TicketCache::Default) }));
        assert!(matches!(&warnings[..], [option, flag] if option.contains("renewTGT") && flag.contains("krb5.kdc")));
        assert!(read(&module, &[]).err().unwrap().contains("property dir, which is not set"));
    }

    #[test]
    fn an_unset_property_in_a_password_is_literal_unless_it_is_the_whole_value() {
        let modules = format!("{DIGEST} required user_a=\"hun${{ter2}}\";");
        let section = read(&modules, &[]).unwrap();
        assert_eq!(section.users["a"].expose(), "hun${ter2}");
        assert!(section.warnings[0].contains("user_a") && !section.warnings[0].contains("ter2"));
        for whole in ["${ter2}", "${a}${b}", " ${a}", "$${a}", "${a:-${b}}"] {
            let error = read(&format!("{DIGEST} required user_a=\"{whole}\";"), &[]).err().unwrap();
            assert_eq!(error, "refers to the system property in user_a, which is not set");
        }
        let inline = JaasSection::from_text(&format!("S {{ {modules} }};"), "S", &JavaProperties::default());
        assert_eq!(inline.unwrap().unwrap().users["a"].expose(), "hun${ter2}");
    }

    #[test]
    fn path_may_be_a_file_url() {
        for value in ["/a b/c", "=/a b/c", "file:/a%20b/c", "=file:///a%20b${/}c"] {
            assert_eq!(parse_jaas_path(value, &JavaProperties::default()), Ok("/a b/c".into()));
        }
    }
}
