//! The servers of an ensemble, for commands that address each server individually.

use super::addresses::resolve_one;
use super::credentials::{Credentials, DEFAULT_SERVER, HEADING, Variables};
use super::placeholder;
use anyhow::Result;
use clap::{Arg, Args};
use itertools::Itertools;
use loadgen_driver::security::Security;
use serde::{Serialize, Serializer};
use std::fmt;
use std::net::SocketAddr;
use std::ops::Deref;
use std::str::FromStr;

/// The servers of a command that treats each one separately.
#[derive(Clone, Debug, Args, Serialize)]
pub struct ServerList {
    /// All servers of the ensemble, or the path of a zoo.cfg. Fault commands can use the ID as {id}; by default,
    /// servers are numbered from 1. [env: RINGKEEPER_SERVERS]
    #[arg(id = "servers", short = 's', long = "servers", visible_alias = "server", help_heading = HEADING)]
    #[arg(value_name = "[ID=]HOST:PORT,...", value_delimiter = ',')]
    #[serde(skip)]
    names: Vec<String>,
    #[arg(skip)]
    servers: Vec<Server>,
    #[command(flatten)]
    #[serde(flatten)]
    credentials: Credentials,
}

impl ServerList {
    /// Loads the effective servers and their credentials, and resolves the names; see
    /// [`Credentials::load_with_servers`].
    pub fn load(&mut self, default: Option<&str>, variables: Variables) -> Result<(), String> {
        self.names = self.credentials.load_with_servers(&self.names, default, variables)?;
        let server = |name: &String| Ok(Server { security: self.security().clone(), ..name.parse()? });
        self.servers = self.names.iter().map(server).collect::<Result<_, String>>()?;
        Ok(())
    }

    pub fn security(&self) -> &Security {
        &self.credentials.security
    }

    pub fn credentials(&self) -> &Credentials {
        &self.credentials
    }
}

impl Deref for ServerList {
    type Target = [Server];

    fn deref(&self) -> &[Server] {
        &self.servers
    }
}

/// Adds the default to the help of a [`ServerList`].
pub fn with_default_server(option: Arg) -> Arg {
    let help = format!("{} [default: {DEFAULT_SERVER}]", option.get_help().cloned().unwrap_or_default());
    option.help(help)
}

/// One server of an ensemble, with the settings for connecting to it.
#[derive(Clone, Debug)]
pub struct Server {
    /// Name of the server in commands: the user's, or that from [`with_default_ids`].
    id: Option<String>,
    /// Host as the user wrote it.
    pub host: String,
    pub address: SocketAddr,
    pub security: Security,
}

impl Server {
    /// Returns the host as the user wrote it, with the port.
    pub fn name(&self) -> String {
        let (host, port) = (&self.host, self.address.port());
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }

    /// Replaces the placeholders of a command or a URL by the server's values, verbatim. A placeholder without a value
    /// expands to nothing, as an unset shell variable does.
    pub fn expand_placeholders(&self, template: &str, pid: Option<u32>) -> String {
        let values = [
            ("{id}", self.id.clone().unwrap_or_default()),
            ("{host}", self.host.clone()),
            ("{port}", self.address.port().to_string()),
            ("{server}", self.address.to_string()),
            ("{pid}", pid.map_or_else(String::new, |pid| pid.to_string())),
        ];
        values.iter().fold(template.to_owned(), |text, (name, value)| placeholder::replace(&text, name, value))
    }
}

impl FromStr for Server {
    type Err = String;

    /// Parses `HOST:PORT` or `ID=HOST:PORT`, and resolves the host, which may block on DNS.
    fn from_str(text: &str) -> Result<Server, String> {
        let (id, name) = text.trim().split_once('=').unwrap_or(("", text.trim()));
        let address = resolve_one(name).map_err(|error| format!("{error:#}"))?;
        let port = format!(":{}", address.port());
        let host = name.strip_suffix(&port).unwrap_or(name).trim_matches(['[', ']']);
        let id = (!id.is_empty()).then(|| id.to_owned());
        Ok(Server { id, host: host.to_owned(), address, security: Security::default() })
    }
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.address.fmt(f)
    }
}

impl Serialize for Server {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        s.collect_str(self)
    }
}

/// Names servers without an id by their position in the list, from 1 on.
pub fn with_default_ids(servers: &[Server]) -> Vec<Server> {
    let mut servers = servers.to_vec();
    for (index, server) in servers.iter_mut().enumerate() {
        server.id.get_or_insert_with(|| (index + 1).to_string());
    }
    servers
}

pub fn check_distinct(servers: &[Server]) -> Result<(), String> {
    match servers.iter().duplicates_by(|server| server.address).next() {
        Some(server) => Err(format!("--servers lists {server} twice")),
        None => Ok(()),
    }
}

pub fn addresses(servers: &[Server]) -> Vec<SocketAddr> {
    servers.iter().map(|server| server.address).collect()
}

/// Formats the servers' addresses as a comma-separated list.
pub fn format_addresses(servers: &[Server]) -> String {
    servers.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_have_ids_hosts_and_addresses() {
        // 127.1 goes to the resolver like a name, but needs no /etc/hosts.
        let named: Server = "a=127.1:99".parse().unwrap();
        assert_eq!((named.id.as_deref(), named.host.as_str(), named.address.port()), (Some("a"), "127.1", 99));
        let plain: Server = "127.0.0.1".parse().unwrap();
        assert_eq!((plain.host.as_str(), plain.to_string().as_str()), ("127.0.0.1", "127.0.0.1:2181"));
        let six: Server = "[::1]:99".parse().unwrap();
        assert_eq!(six.host, "::1");
        assert_eq!(
            with_default_ids(&[plain, named]).iter().filter_map(|s| s.id.as_deref()).collect::<Vec<_>>(),
            ["1", "a"]
        );
        assert!("127.0.0.1:x".parse::<Server>().is_err());
    }

    #[test]
    fn command_placeholders_are_substituted() {
        let server: Server = "7=127.1:99".parse().unwrap();
        let filled = server.expand_placeholders("ssh {host} kill {pid} # {id} {port} {server} {other}", Some(5));
        assert!(filled.starts_with("ssh 127.1 kill 5 # 7 99 ") && filled.ends_with(":99 {other}"), "{filled}");
        assert_eq!(server.expand_placeholders("port={port}; echo ${port}", None), "port=99; echo ${port}");
    }
}
