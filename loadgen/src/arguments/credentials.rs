//! The connection options that loadgen shares with `ringkeeper`. Only `--servers` differs: it may be repeated, and
//! takes IDs and bare IPv6 addresses.
//!
//! Parsing a command line reads neither variables nor files. `load` does, once, before the command begins.

use super::addresses::host_and_port;
use clap::{Arg, Args};
use loadgen_driver::security::{AuthInfo, Security};
use ringkeeper_connect::{Connection, ConnectionArgs, CredentialArgs, FLAGS, Servers, Sources, VARIABLES};
use rustls::client::Resumption;
use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};
use std::collections::HashMap;
use std::ffi::OsStr;
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::process::Command;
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
    // After `load`, these are the effective values.
    #[command(flatten)]
    pub flags: CredentialArgs,
    /// The `zoo.cfg` that was given as the servers, if TLS may depend on its stores.
    #[arg(skip)]
    config_file: Option<PathBuf>,
    #[arg(skip)]
    pub security: Security,
}

impl Credentials {
    /// Reads the credentials. Replaces `servers` by those of the `zoo.cfg` that it names; if it is empty, by those of
    /// the variable, or else by `default`.
    pub fn load(
        &mut self,
        servers: &mut Vec<String>,
        default: Option<&str>,
        variables: Variables,
    ) -> Result<(), String> {
        let sources = Sources { ignores_variables: variables == Variables::Ignore, ..Sources::default() };
        let text = servers.join(",");
        let file = Servers::is_path(&text).then(|| Servers::read(Path::new(&text))).transpose();
        let file = file.map_err(|error| format!("--servers {text}: {error}"))?;
        let connection = if file.is_some() || servers.is_empty() {
            Connection::new(&ConnectionArgs { server: file, credentials: self.flags.clone() }, sources)?
        } else {
            Connection::without_servers(&self.flags, sources)?
        };
        if connection.names_servers() {
            *servers = connection.servers()?.to_string().split(',').map(str::to_owned).collect();
        } else if servers.is_empty() {
            servers.push(default.ok_or("name the servers with --servers HOST:PORT,... (RINGKEEPER_SERVERS)")?.into());
        }
        self.security = load_security(&connection, servers)?;
        let uses_tls = self.security.tls.is_some();
        self.config_file = if uses_tls { connection.config_file().map(|(path, _)| path.into()) } else { None };
        self.flags = connection.effective_credentials()?;
        Ok(())
    }

    /// Returns the values of the credential flags, in the order of [`FLAGS`] and [`VARIABLES`]. The first entry of
    /// those lists is for the servers, and is left out.
    fn values(&self) -> [Option<&OsStr>; 5] {
        let CredentialArgs { tls_ca, tls_cert, tls_key, login, auth } = &self.flags;
        let [ca, cert, key, login] =
            [tls_ca, tls_cert, tls_key, login].map(|file| file.as_deref().map(Path::as_os_str));
        [ca, cert, key, login, auth.as_ref().map(|auth| auth.expose().as_ref())]
    }

    pub fn is_empty(&self) -> bool {
        self.values().iter().all(Option::is_none)
    }

    /// Returns the options with which a worker connects in the same way. They may contain a password, so they are for
    /// its standard input only.
    pub fn worker_options(&self, servers: &[String]) -> Vec<String> {
        let servers = self.config_file.as_ref().map_or_else(|| servers.join(","), |file| file.display().to_string());
        let given = FLAGS[1..].iter().zip(self.values());
        let options = given.filter_map(|(flag, value)| Some(format!("--{flag}={}", value?.display())));
        options.chain([format!("--servers={servers}")]).collect()
    }

    /// Gives a child process these credentials and no others. Unlike its arguments, its environment is private.
    pub fn pass_to(&self, child: &mut Command) {
        remove_variables(child);
        child.envs(VARIABLES[1..].iter().zip(self.values()).filter_map(|(name, value)| Some((name, value?))));
    }
}

/// Results name the files, and only the scheme of `--auth`.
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

/// Removes the connection variables from a child's environment: they describe the user's ensemble, not the servers that
/// loadgen starts.
pub fn remove_variables(child: &mut Command) {
    for name in VARIABLES {
        child.env_remove(name);
    }
}

/// Removes the variable from the help of an option, for a command that ignores it.
pub fn without_variable(option: Arg) -> Arg {
    let help = option.get_help().map(ToString::to_string).unwrap_or_default();
    match help.split_once(" [env: ") {
        Some((text, _)) => option.help(text.to_owned()).help_heading("Connection to variants of kind command"),
        None => option,
    }
}

fn load_security(connection: &Connection, servers: &[String]) -> Result<Security, String> {
    let mut tls = connection.tls()?;
    if let Some(config) = &mut tls {
        // Every connection stands for a new client, so it must pay for a full handshake.
        Arc::make_mut(config).resumption = Resumption::disabled();
    }
    let login = connection.login()?;
    let hosts = if tls.is_some() || login.is_some() { hosts(servers) } else { HashMap::new() };
    let login = login.map(|login| login.with_resolved(hosts.values().map(String::as_str)));
    Ok(Security {
        tls,
        login: login.map(|login| Arc::new(move |host: &str| login.begin(host)) as _),
        auth: connection
            .session_auth()?
            .map(|(scheme, secret)| Arc::new(AuthInfo { scheme, credential: secret.expose().to_owned() })),
        hosts: Arc::new(hosts),
    })
}

/// Returns the host name of each address. Invalid and unresolvable names are skipped, because the command reports them
/// when it resolves its servers.
pub fn hosts(servers: &[String]) -> HashMap<SocketAddr, String> {
    let mut hosts = HashMap::new();
    let names = servers.iter().map(|server| server.split_once('=').map_or(server.as_str(), |(_, name)| name));
    for (host, port) in names.filter_map(|name| host_and_port(name.trim()).ok()) {
        let addresses = (host.as_str(), port).to_socket_addrs().into_iter().flatten();
        hosts.extend(addresses.map(|address| (address, host.clone())));
    }
    hosts
}
