//! Loads the connection options that loadgen shares with `ringkeeper`: the credentials, and the servers to which they
//! apply. The two are loaded together, because a `zoo.cfg` can supply both.
//!
//! Only `--servers` differs from `ringkeeper`: it may be repeated, and takes IDs and bare IPv6 addresses.

use super::addresses::{reject_credentials, resolve_host_names, resolve_one};
use clap::Args;
use loadgen_driver::engine::{Clock, ConnectOptions, Engine, Failure, Options, Stop};
use loadgen_driver::security::{AuthInfo, Security};
use ringkeeper_config::secret::{NOT_SHOWN, may_be_secret};
use ringkeeper_connect::{Connection, ConnectionArgs, CredentialArgs, Servers, Sources};
use rustls::client::Resumption;
use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};
use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

pub const DEFAULT_SERVER: &str = "127.0.0.1:2181";
/// Heading of these options in the help.
pub const HEADING: &str = "Connection";
/// Connect timeout and session timeout of the sessions that test `RINGKEEPER_AUTH`.
const AUTH_PROBE_TIMEOUT: Duration = Duration::from_secs(5);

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
    /// files and environment variables, may block on DNS, and may open a session to test `RINGKEEPER_AUTH`.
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
        if connection.has_only_auth_variable() {
            self.load_optional_auth(&connection, &servers);
        } else {
            self.security.auth = load_auth(&connection)?;
        }
        Ok(servers)
    }

    /// Uses a `RINGKEEPER_AUTH` that may be exported for other commands, unless it is malformed or a server rejects it.
    /// This is decided before the run, so that all sessions and workers have the same identity.
    fn load_optional_auth(&mut self, connection: &Connection, servers: &[String]) {
        let reason = match load_auth(connection) {
            Ok(None) => return,
            Ok(auth) => {
                eprintln!("loadgen: authenticating with RINGKEEPER_AUTH; unset it to run without that identity");
                self.security.auth = auth;
                let Some(server) = find_server_rejecting_auth(servers, &self.security) else { return };
                format!("{server} rejected RINGKEEPER_AUTH")
            }
            Err(reason) => reason,
        };
        eprintln!("loadgen: warning: {reason}; continuing without it");
        (self.security.auth, self.flags.auth) = (None, None);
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

/// Reads the TLS stores and the JAAS file, and resolves the host names that they need.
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
    Ok(Security {
        tls,
        login: login.map(|login| Arc::new(move |host: &str| login.begin(host)) as _),
        auth: None,
        hosts: Arc::new(hosts),
    })
}

fn load_auth(connection: &Connection) -> Result<Option<Arc<AuthInfo>>, String> {
    let auth = connection.session_auth()?;
    Ok(auth.map(|(scheme, secret)| Arc::new(AuthInfo { scheme, credential: secret.expose().to_owned() })))
}

/// Opens a session with each `[ID=]HOST[:PORT]`. Other failures are left for the command to report.
fn find_server_rejecting_auth(servers: &[String], security: &Security) -> Option<String> {
    servers.iter().find_map(|server| {
        let name = server.split_once('=').map_or(server.as_str(), |(_, name)| name);
        let address = resolve_one(name.trim()).ok()?;
        let connect_options = ConnectOptions::new(Vec::new(), security, AUTH_PROBE_TIMEOUT, AUTH_PROBE_TIMEOUT);
        let options = Options { depth: 1, connect_options };
        match Engine::open(&[address], options, Clock::start(), Stop::default(), |_| {}).map(Engine::close) {
            Err(Failure::AuthRejected { server }) => Some(server),
            _ => None,
        }
    })
}
