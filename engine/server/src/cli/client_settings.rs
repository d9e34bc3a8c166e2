//! TLS and SASL of the commands that are clients, from their options and from ZooKeeper's flags for Java.

use clap::Args;
use ringkeeper_client::{Login, Tls};
use ringkeeper_config::OwnCredentials;
use ringkeeper_config::client::{ClientLogin, ClientProperties};
use ringkeeper_daemon::sasl::{self, HostName};
use ringkeeper_daemon::tls::ClientTls;
use std::path::{Path, PathBuf};

#[derive(Args)]
pub(super) struct TlsFiles {
    /// Connect with TLS, and verify servers against the CA certificates in this file (PEM or PKCS12)
    #[arg(long, value_name = "FILE")]
    tls_ca: Option<PathBuf>,
    /// File with the client certificate and its private key
    #[arg(long, value_name = "FILE", requires = "tls_ca")]
    tls_cert: Option<PathBuf>,
}

impl TlsFiles {
    /// Returns `None` if TLS is not asked for.
    pub(super) fn given(&self) -> Option<ClientTls> {
        Some(ClientTls::of_files(self.tls_ca.clone()?, self.tls_cert.clone()))
    }
}

#[derive(Args, Default)]
pub(super) struct PropertiesFile {
    /// ZooKeeper client properties file, such as zookeeper.client.secure=true and zookeeper.ssl.trustStore.location; it
    /// overrides the flags in CLIENT_JVMFLAGS
    #[arg(long, value_name = "FILE", conflicts_with_all = ["tls_ca", "tls_cert"])]
    client_configuration: Option<PathBuf>,
}

#[derive(Args)]
pub(super) struct LoginFile {
    /// Authenticate with SASL, using the Client section of this JAAS file [default: `-Djava.security.auth.login.config`
    /// in CLIENT_JVMFLAGS]
    #[arg(long, value_name = "FILE")]
    login: Option<PathBuf>,
}

pub(super) struct ClientSettings {
    properties: ClientProperties,
    /// True to do what ZooKeeper's shell would.
    is_zkcli: bool,
}

impl ClientSettings {
    pub(super) fn read(file: &PropertiesFile, is_zkcli: bool) -> Result<ClientSettings, String> {
        let properties = ClientProperties::read(&super::environment(), file.client_configuration.as_deref(), is_zkcli)?;
        Ok(ClientSettings { properties, is_zkcli })
    }

    /// Returns `None` if TLS is not asked for.
    pub(super) fn tls(&self, files: &TlsFiles) -> Result<Option<Tls>, String> {
        let asked = match files.given() {
            None => ClientTls::of_properties(|name| self.properties.get(name))?,
            given => given,
        };
        asked.map(|tls| tls.load().map(Tls::new)).transpose().map_err(|unusable| unusable.to_string())
    }

    /// Returns the login of `--login`, or else that of the flags. Like ZooKeeper's shell, `zkCli.sh` warns and goes on
    /// without one if the latter is unusable: its flags often name the server's file, or a ticket cache that is empty.
    pub(super) fn login(&self, given: &LoginFile) -> Result<Option<Login>, String> {
        let of_flags = || self.properties.jaas_file()?.map(|file| self.credentials(&file)).transpose();
        let credentials = match &given.login {
            Some(file) => Some(self.credentials(file)?),
            None if self.is_zkcli => {
                let usable = of_flags().and_then(|own| own.iter().try_for_each(sasl::check_credentials).map(|()| own));
                usable
                    .inspect_err(|error| eprintln!("warning: continuing without SASL authentication: {error}"))
                    .unwrap_or(None)
            }
            None => of_flags()?,
        };
        let is_canonical = self.is_zkcli && self.properties.canonicalizes_host();
        let first = if is_canonical { HostName::Canonical } else { HostName::Given };
        Ok(credentials.map(|own| sasl::client_login(own, first, |error| eprintln!("error: {error}"))))
    }

    fn credentials(&self, file: &Path) -> Result<OwnCredentials, String> {
        let ClientLogin { credentials, mut warnings } = self.properties.login(file)?;
        warnings.extend(self.properties.kerberos_file().and_then(|file| sasl::use_configuration(file).err()));
        warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
        Ok(credentials)
    }
}
