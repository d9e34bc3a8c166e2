//! TLS with the servers: trusted authorities, and loadgen's own certificate.

use clap::Args;
use ringkeeper_net::{Trust, crypto_provider};
use rustls::client::Resumption;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ClientConnection};
use serde::Serialize;
use std::collections::HashMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::PathBuf;
use std::sync::Arc;

#[derive(Clone, Debug, Default, Args, Serialize)]
pub struct TlsArgs {
    /// Connect with TLS; the server certificates must be issued by a CA in this PEM file.
    #[arg(long, value_name = "FILE", value_parser = authorities)]
    #[serde(skip_serializing_if = "Option::is_none")]
    tls_ca: Option<FromFile<Trust>>,
    /// PEM file with the client certificate and its private key.
    #[arg(long, value_name = "FILE", requires = "tls_ca", value_parser = identity)]
    #[serde(skip_serializing_if = "Option::is_none")]
    tls_cert: Option<FromFile<SingleCertAndKey>>,
}

/// Path and parsed content of a file.
#[derive(Debug, Serialize)]
#[serde(transparent)]
struct FromFile<T> {
    path: PathBuf,
    #[serde(skip)]
    content: Arc<T>,
}

impl<T> Clone for FromFile<T> {
    fn clone(&self) -> FromFile<T> {
        FromFile { path: self.path.clone(), content: Arc::clone(&self.content) }
    }
}

/// TLS client for servers that are known by name.
#[derive(Clone, Debug)]
pub struct Tls {
    config: Arc<ClientConfig>,
    /// Name under which each address was given: the server's certificate must have it.
    names: Arc<HashMap<SocketAddr, ServerName<'static>>>,
}

impl TlsArgs {
    pub fn is_wanted(&self) -> bool {
        self.tls_ca.is_some()
    }

    /// Returns the flags that give these settings.
    pub fn options(&self) -> Vec<String> {
        let ca = self.tls_ca.iter().map(|file| format!("--tls-ca={}", file.path.display()));
        ca.chain(self.tls_cert.iter().map(|file| format!("--tls-cert={}", file.path.display()))).collect()
    }

    /// Returns the TLS client; `None` without --tls-ca. `servers` are host and port.
    pub fn with(&self, servers: impl Iterator<Item = (String, u16)>) -> Option<Tls> {
        let trust = &self.tls_ca.as_ref()?.content;
        let builder = ClientConfig::builder_with_provider(Arc::new(crypto_provider()))
            .with_safe_default_protocol_versions()
            .expect("the provider has suites for both versions")
            .dangerous()
            .with_custom_certificate_verifier(trust.of_servers());
        let mut config = match &self.tls_cert {
            Some(identity) => builder.with_client_cert_resolver(Arc::clone(&identity.content) as Arc<_>),
            None => builder.with_no_client_auth(),
        };
        // Each handshake is a full one, as of a new client.
        config.resumption = Resumption::disabled();
        let mut names = HashMap::new();
        for (host, port) in servers {
            let addresses = (host.as_str(), port).to_socket_addrs().into_iter().flatten();
            if let Ok(name) = ServerName::try_from(host.clone()) {
                names.extend(addresses.map(|address| (address, name.clone())));
            }
        }
        Some(Tls { config: Arc::new(config), names: Arc::new(names) })
    }
}

impl Tls {
    pub fn begin(&self, server: SocketAddr) -> io::Result<ClientConnection> {
        let name = self.names.get(&server).cloned().unwrap_or_else(|| ServerName::from(server.ip()));
        ClientConnection::new(Arc::clone(&self.config), name).map_err(io::Error::other)
    }
}

fn authorities(path: &str) -> Result<FromFile<Trust>, String> {
    let trust = Trust::new(certificates(path)?, &crypto_provider()).map_err(|why| why.to_string())?;
    Ok(FromFile { path: path.into(), content: trust })
}

fn identity(path: &str) -> Result<FromFile<SingleCertAndKey>, String> {
    let key = PrivateKeyDer::from_pem_file(path).map_err(|why| format!("no private key: {why}"))?;
    let certified = CertifiedKey::from_der(certificates(path)?, key, &crypto_provider());
    let certified = certified.map_err(|why| format!("the key cannot be used: {why}"))?;
    Ok(FromFile { path: path.into(), content: Arc::new(certified.into()) })
}

fn certificates(path: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let read = CertificateDer::pem_file_iter(path).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    match read {
        Ok(certificates) if certificates.is_empty() => Err("no certificate found (expected PEM)".to_owned()),
        Ok(certificates) => Ok(certificates),
        Err(why) => Err(why.to_string()),
    }
}
