//! Reads the settings of client commands from the same sources as ZooKeeper's `zkCli.sh`.
//!
//! Sources: `ZKClientConfig`, `ZooKeeperSaslClient` and `SaslServerPrincipal`.

use crate::secret::printable_path;
use crate::settings::java::JavaProperties;
use crate::settings::{client_properties, keys};
use crate::typed::credentials::OwnCredentials;
use crate::typed::jaas_section::{JaasError, JaasSection, default_file, parse_jaas_path};
use crate::{properties, user_file};
use std::path::{Path, PathBuf};

/// A client's system properties.
pub struct ClientProperties(JavaProperties);

/// Credentials for SASL, and the parts of their section that have no effect.
pub struct ClientLogin {
    pub credentials: OwnCredentials,
    pub warnings: Vec<String>,
}

impl ClientProperties {
    /// Reads the JVM options in the environment, and the file of `-client-configuration`, which overrides them. Unless
    /// `is_zkcli` is set, Java's own variables, the default JAAS file and the JVM option that enables TLS are ignored.
    ///
    /// # Errors
    /// The file cannot be read or parsed.
    pub fn read(env: &[(String, String)], file: Option<&Path>, is_zkcli: bool) -> Result<ClientProperties, String> {
        let mut merged = if is_zkcli { zkcli_properties(env) } else { native_properties(env) };
        if let Some(file) = file {
            let with_flag = |reason| format!("--client-configuration {}: {reason}", printable_path(file));
            for entry in read_entries(file).map_err(with_flag)? {
                merged.set(entry.key, entry.value);
            }
        }
        Ok(ClientProperties(merged))
    }

    /// Returns a property, unless it is empty.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).filter(|value| !value.is_empty())
    }

    /// Returns the JAAS file; `None` if none is configured, or SASL is switched off.
    ///
    /// # Errors
    /// The path refers to a system property that is not set.
    pub fn jaas_file(&self) -> Result<Option<PathBuf>, String> {
        if !self.0.is_on("zookeeper.sasl.client", true) {
            return Ok(None);
        }
        let Some(value) = self.get(keys::JAAS_FILE.name) else { return Ok(None) };
        parse_jaas_path(value, &self.0).map(Some).map_err(|JaasError { reason, .. }| {
            format!("{}={} {reason}", keys::JAAS_FILE.name, printable_path(value.as_ref()))
        })
    }

    /// Returns the file that replaces `krb5.conf`, if any.
    pub fn kerberos_file(&self) -> Option<&Path> {
        self.get(keys::KERBEROS_FILE.name).map(Path::new)
    }

    /// Returns true if a server's principal has its canonical host name, and not the one that the client was given.
    pub fn canonicalizes_host(&self) -> bool {
        self.0.is_on("zookeeper.sasl.client.canonicalize.hostname", true)
    }

    /// Reads the client's section of a JAAS file. In messages, `source` precedes its path, as in `--login FILE`.
    ///
    /// # Errors
    /// The file cannot be read or parsed, or its section is missing or incomplete.
    pub fn read_login(&self, source: &str, file: &Path) -> Result<ClientLogin, String> {
        let name = self.get("zookeeper.sasl.clientconfig").unwrap_or("Client");
        let path = format!("{source}{}", printable_path(file));
        let section = JaasSection::from_file(file, name, &self.0)
            .map_err(|JaasError { reason, hint, .. }| format!("{path}: {reason}; {hint}"))?;
        let mut section = section.ok_or_else(|| format!("{path} has no section {name}"))?;
        let warnings = section.warnings.drain(..).map(|warning| format!("{path} {warning}")).collect();
        let credentials = OwnCredentials::from_section(section, self.server_principal())
            .map_err(|reason| format!("{path}: the section {name} {reason}"))?;
        Ok(ClientLogin { credentials, warnings })
    }

    /// Returns the Kerberos principal of the servers, in which `_HOST` stands for a server's host name.
    fn server_principal(&self) -> String {
        let user = self.get("zookeeper.sasl.client.username").unwrap_or("zookeeper");
        let service = self.get("zookeeper.server.principal").map_or_else(|| format!("{user}/_HOST"), str::to_owned);
        match self.get("zookeeper.server.realm") {
            Some(realm) if !service.contains('@') => format!("{service}@{realm}"),
            _ => service,
        }
    }
}

/// Returns the properties that `zkCli.sh` has in this environment.
fn zkcli_properties(env: &[(String, String)]) -> JavaProperties {
    let mut properties = client_properties(env);
    if properties.get(keys::JAAS_FILE.name).is_none()
        && let Some(default) = default_file(&properties)
    {
        properties.set(keys::JAAS_FILE.name.to_owned(), default.display().to_string());
    }
    properties
}

/// Returns the properties for commands that do not emulate `zkCli.sh`. They ignore the variables that every JVM reads,
/// such as `JAVA_TOOL_OPTIONS`, and a JVM option cannot enable TLS for them.
fn native_properties(env: &[(String, String)]) -> JavaProperties {
    let env: Vec<_> = env.iter().filter(|(name, _)| !name.ends_with("_OPTIONS")).cloned().collect();
    let mut properties = client_properties(&env);
    properties.set("zookeeper.client.secure".to_owned(), "false".to_owned());
    properties
}

fn read_entries(file: &Path) -> Result<Vec<properties::Entry>, String> {
    let text = user_file::read_to_string(file).map_err(|error| format!("cannot be read: {error}"))?;
    properties::parse(&text).map_err(|error| error.to_string())
}
