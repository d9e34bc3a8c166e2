//! The flags of the connection options.

use crate::servers::Servers;
use clap::Args;
use ringkeeper_config::secret::Secret;
use std::convert::Infallible;
use std::path::PathBuf;

/// Long flags, in the order of [`crate::VARIABLES`]. Each takes a value.
pub const FLAGS: [&str; 6] = ["server", "tls-ca", "tls-cert", "tls-key", "login", "auth"];

const HELP_HEADING: &str = "Connection";

#[derive(Args, Clone, Debug, Default)]
pub struct ConnectionArgs {
    /// Servers, or the path of a zoo.cfg to take their addresses and TLS stores from [env: RINGKEEPER_SERVERS]
    /// [default: localhost:2181]
    #[arg(short, long, visible_alias = "servers", value_name = "HOST:PORT,...", value_parser = Servers::parse)]
    #[arg(help_heading = HELP_HEADING)]
    pub server: Option<Servers>,
    #[command(flatten)]
    pub credentials: CredentialArgs,
}

#[derive(Args, Clone, Debug, Default)]
pub struct CredentialArgs {
    /// Connect with TLS, and verify servers against the CA certificates in this file (PEM or PKCS12)
    /// [env: RINGKEEPER_TLS_CA]
    #[arg(long, value_name = "FILE", help_heading = HELP_HEADING)]
    pub tls_ca: Option<PathBuf>,
    /// Client certificate, with its private key unless --tls-key is given [env: RINGKEEPER_TLS_CERT]
    #[arg(long, value_name = "FILE", help_heading = HELP_HEADING)]
    pub tls_cert: Option<PathBuf>,
    /// Private key of the client certificate (PEM) [env: RINGKEEPER_TLS_KEY]
    #[arg(long, value_name = "FILE", help_heading = HELP_HEADING)]
    pub tls_key: Option<PathBuf>,
    /// Authenticate with SASL, using the Client section of this JAAS file [env: RINGKEEPER_LOGIN]
    #[arg(long, value_name = "FILE", help_heading = HELP_HEADING)]
    pub login: Option<PathBuf>,
    /// Authenticate as digest:user:password; admin servers also take ip, and x509 with --tls-cert
    /// [env: RINGKEEPER_AUTH]
    #[arg(long, value_name = "SCHEME:CREDENTIAL", help_heading = HELP_HEADING)]
    #[arg(value_parser = |text: &str| Ok::<_, Infallible>(Secret::from(text)))]
    pub auth: Option<Secret>,
}

impl CredentialArgs {
    /// Returns the given flags for another command line, without `--auth`: its value is a secret.
    pub fn file_flags(&self) -> Vec<String> {
        let files = [
            ("tls-ca", &self.tls_ca),
            ("tls-cert", &self.tls_cert),
            ("tls-key", &self.tls_key),
            ("login", &self.login),
        ];
        let arguments = files
            .into_iter()
            .filter_map(|(flag, file)| Some([format!("--{flag}"), file.as_ref()?.display().to_string()]));
        arguments.flatten().collect()
    }
}
