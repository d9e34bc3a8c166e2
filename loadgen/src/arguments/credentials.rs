//! Loads the connection options that loadgen shares with `ringkeeper`: the credentials, and the servers to which they
//! apply. The two are loaded together, because a `zoo.cfg` can supply both.
//!
//! Only `--servers` differs from `ringkeeper`: it may be repeated, and takes IDs and bare IPv6 addresses.

use super::addresses::{reject_credentials, resolve_host_names};
use clap::Args;
use loadgen_driver::security::{AuthInfo, Security};
use ringkeeper_config::secret::{NOT_SHOWN, may_be_secret};
use ringkeeper_connect::{Connection, ConnectionArgs, CredentialArgs, Servers, Sources};
use rustls::client::Resumption;
use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};
use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub const DEFAULT_SERVER: &str = "127.0.0.1:2181";
/// Heading of these options in the help.
pub const HEADING: &str = "Connection";

/// Whether the environment variables complete the flags.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Variables {
    Read,
    Ignore,
}

#[derive(Clone, Debug, Default, Args)]
pub struct Credentials {
    // After `load_with_servers`, these are the effective values.
    #[command(flatten)]
    pub flags: CredentialArgs,
    /// The `zoo.cfg` that was given as the servers, if TLS may depend on its stores.
    #[arg(skip)]
    pub(super) config_file: Option<PathBuf>,
    #[arg(skip)]
    pub security: Security,
}

impl Credentials {
    /// Loads the credentials, and returns the effective servers. A command calls this once, after parsing: it reads
    /// files and environment variables, and may block on DNS.
    ///
    /// `given` is the value of `--servers`: addresses, or the path of a `zoo.cfg`. If it is empty, the servers come
    /// from `RINGKEEPER_SERVERS`, or else from `default`.
    pub fn load_with_servers(
        &mut self,
        given: &[String],
        default: Option<&str>,
        variables: Variables,
    ) -> Result<Vec<String>, String> {
        let sources = Sources { ignores_variables: variables == Variables::Ignore, ..Sources::default() };
        let text = given.join(",");
        let file = Servers::is_path(&text).then(|| Servers::read(Path::new(&text))).transpose();
        let shown = if may_be_secret(&text) { NOT_SHOWN } else { &text };
        let file = file.map_err(|error| format!("--servers {shown}: {error}"))?;
        let connection = if file.is_some() || given.is_empty() {
            Connection::new(&ConnectionArgs { server: file, credentials: self.flags.clone() }, sources)?
        } else {
            // loadgen parses these addresses itself, because their syntax differs.
            reject_credentials(&text).map_err(|error| format!("--servers: {error}"))?;
            Connection::without_servers(&self.flags, sources)?
        };
        let servers = if connection.names_servers() {
            connection.servers()?.to_string().split(',').map(str::to_owned).collect()
        } else if given.is_empty() {
            vec![default.ok_or("name the servers with --servers HOST:PORT,... (RINGKEEPER_SERVERS)")?.into()]
        } else {
            given.to_vec()
        };
        self.security = load_security(&connection, &servers)?;
        let uses_tls = self.security.tls.is_some();
        self.config_file = if uses_tls { connection.config_file().map(|(path, _)| path.into()) } else { None };
        self.flags = connection.effective_credentials()?;
        Ok(servers)
    }
}

/// Result files must not contain secrets, so they get only the paths, and the scheme of `--auth`.
impl Serialize for Credentials {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let CredentialArgs { tls_ca, tls_cert, login, .. } = &self.flags;
        let ca = tls_ca.as_ref().or(self.config_file.as_ref());
        let mut map = serializer.serialize_map(None)?;
        for (name, file) in [("tls_ca", ca), ("tls_cert", tls_cert.as_ref()), ("login", login.as_ref())] {
            if let Some(file) = file {
                map.serialize_entry(name, &file.to_string_lossy())?;
            }
        }
        if let Some(AuthInfo { scheme, .. }) = self.security.auth.as_deref() {
            map.serialize_entry("auth", scheme)?;
        }
        map.end()
    }
}

/// Reads the credentials, including the TLS stores and the JAAS file, and resolves the host names that they need.
fn load_security(connection: &Connection, servers: &[String]) -> Result<Security, String> {
    let mut tls = connection.load_tls()?;
    if let Some(config) = &mut tls {
        // Every connection stands for a new client, so it must pay for a full handshake.
        Arc::make_mut(config).resumption = Resumption::disabled();
    }
    let login = connection.load_login()?;
    // Only certificates and Kerberos principals need the host names.
    let hosts = if tls.is_some() || login.is_some() { resolve_host_names(servers) } else { HashMap::new() };
    let login = login.map(|login| login.with_resolved(hosts.values().map(String::as_str)));
    let auth = connection.session_auth()?;
    Ok(Security {
        tls,
        login: login.map(|login| Arc::new(move |host: &str| login.begin(host)) as _),
        auth: auth.map(|(scheme, secret)| Arc::new(AuthInfo { scheme, credential: secret.expose().to_owned() })),
        hosts: Arc::new(hosts),
    })
}
