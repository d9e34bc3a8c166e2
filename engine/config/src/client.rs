//! Settings of the tools that are clients, from where ZooKeeper's `zkCli.sh` takes them.
//!
//! Sources: `ZKClientConfig`, `ZooKeeperSaslClient` and `SaslServerPrincipal`.

use crate::properties;
use crate::settings::java::JavaProperties;
use crate::settings::{client_properties, keys};
use crate::typed::jaas_section::{JaasSection, default_file, path_of};
use crate::typed::peer_sasl::OwnCredentials;
use std::path::{Path, PathBuf};

/// A client's system properties.
pub struct ClientProperties(JavaProperties);

/// Credentials for SASL, and the parts of their section that have no effect.
pub struct ClientLogin {
    pub credentials: OwnCredentials,
    pub warnings: Vec<String>,
}

impl ClientProperties {
    /// Reads the flags for Java in the environment, and the file of `-client-configuration`, which overrides them. Only
    /// for `zkCli.sh` do Java's own variables and default JAAS file count, and can a flag switch TLS on.
    ///
    /// # Errors
    /// The problem with the file, with its name.
    pub fn read(env: &[(String, String)], file: Option<&Path>, is_zkcli: bool) -> Result<ClientProperties, String> {
        let counts = |(name, _): &&(String, String)| is_zkcli || !name.ends_with("_OPTIONS");
        let mut all = client_properties(&env.iter().filter(counts).cloned().collect::<Vec<_>>());
        if !is_zkcli {
            all.set("zookeeper.client.secure".to_owned(), "false".to_owned());
        } else if let (None, Some(default)) = (all.get(keys::JAAS_FILE.name), default_file(&all)) {
            all.set(keys::JAAS_FILE.name.to_owned(), default.display().to_string());
        }
        if let Some(file) = file {
            let wrong = |why: &dyn std::fmt::Display| format!("{}: {why}", file.display());
            let bytes = std::fs::read(file).map_err(|error| wrong(&format!("cannot be read: {error}")))?;
            let text = properties::decode(&bytes).map_err(|error| wrong(&error))?.text;
            let entries = properties::parse(&text).map_err(|error| wrong(&error))?;
            entries.into_iter().for_each(|entry| all.set(entry.key, entry.value));
        }
        Ok(ClientProperties(all))
    }

    /// Returns a property, unless it is empty.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).filter(|value| !value.is_empty())
    }

    /// Returns the JAAS file, unless SASL is switched off.
    ///
    /// # Errors
    /// The problem with the flag.
    pub fn jaas_file(&self) -> Result<Option<PathBuf>, String> {
        let Some(value) = self.get(keys::JAAS_FILE.name).filter(|_| self.0.is_on("zookeeper.sasl.client", true)) else {
            return Ok(None);
        };
        path_of(value, &self.0).map(Some).map_err(|(wrong, _)| format!("{value} {wrong}"))
    }

    pub fn kerberos_file(&self) -> Option<&Path> {
        self.get(keys::KERBEROS_FILE.name).map(Path::new)
    }

    /// Returns true if a server's principal has its canonical host name, and not the one that the client was given.
    pub fn canonicalizes_host(&self) -> bool {
        self.0.is_on("zookeeper.sasl.client.canonicalize.hostname", true)
    }

    /// Reads the client's section of a JAAS file.
    ///
    /// # Errors
    /// The problem with the file, with its name.
    pub fn login(&self, file: &Path) -> Result<ClientLogin, String> {
        let (name, path) = (self.get("zookeeper.sasl.clientconfig").unwrap_or("Client"), file.display());
        let section = JaasSection::of_file(file, name, &self.0).map_err(|(wrong, _)| format!("{path}: {wrong}"))?;
        let mut section = section.ok_or_else(|| format!("{path} has no section {name}"))?;
        let warnings = section.warnings.drain(..).map(|warning| format!("{path} {warning}")).collect();
        let user = self.get("zookeeper.sasl.client.username").unwrap_or("zookeeper");
        let service = self.get("zookeeper.server.principal").map_or_else(|| format!("{user}/_HOST"), str::to_owned);
        let service = match self.get("zookeeper.server.realm") {
            Some(realm) if !service.contains('@') => format!("{service}@{realm}"),
            _ => service,
        };
        let credentials = OwnCredentials::of(section, service);
        Ok(ClientLogin {
            credentials: credentials.map_err(|wrong| format!("{path}: the section {name} {wrong}"))?,
            warnings,
        })
    }
}
