//! Decides how a command connects. The sources, highest precedence first, are flags, ZooKeeper's client properties,
//! environment variables, and a server's configuration file. Stores and JAAS files are read only when needed.
//!
//! Client properties that enable TLS are taken as a whole, and only `--tls-ca` overrides them.

mod auth;
mod tls_sources;

pub use auth::AdminAuth;

use crate::arguments::{ConnectionArgs, CredentialArgs};
use crate::servers::Servers;
use crate::variables::{LOGIN, SERVERS, TLS_CA, VARIABLES, settings_environment};
use ringkeeper_client::HostList;
use ringkeeper_config::ClientView;
use ringkeeper_config::client::ClientProperties;
use ringkeeper_config::secret::{NOT_SHOWN, may_be_secret};
use ringkeeper_protocol::text::escape_controls;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

/// What a command reads in addition to its flags.
#[derive(Clone, Copy, Default)]
pub struct Sources<'a> {
    /// True to ignore the variables for connection options, as a command that starts its own servers does.
    pub ignores_variables: bool,
    /// The value of a positional argument, which `--server` overrides. If it is a configuration file, its TLS stores
    /// are used even then.
    pub positional: Option<&'a Servers>,
    /// The file of `--client-configuration`.
    pub properties_file: Option<&'a Path>,
    /// True if the command runs as `zkCli.sh`, and follows the defaults of ZooKeeper's shell.
    pub is_zkcli: bool,
}

/// The connection options of a command, merged from all sources. It opens no connection itself.
pub struct Connection {
    flags: CredentialArgs,
    /// Those of [`VARIABLES`] that are set and not empty.
    variables: BTreeMap<&'static str, OsString>,
    /// The servers of `--server` and of the positional argument, in that order; with neither, those of the variable.
    servers: Vec<Servers>,
    properties: ClientProperties,
    is_zkcli: bool,
}

impl Connection {
    pub fn new(arguments: &ConnectionArgs, sources: Sources<'_>) -> Result<Connection, String> {
        let mut connection = Connection::without_servers(&arguments.credentials, sources)?;
        connection.servers = arguments.server.iter().chain(sources.positional).cloned().collect();
        if connection.servers.is_empty()
            && let Some(value) = connection.variables.get(SERVERS)
        {
            let text = value.to_string_lossy();
            let shown = if may_be_secret(&text) { NOT_SHOWN } else { &text };
            connection.servers.push(Servers::parse(&text).map_err(|error| format!("{SERVERS}={shown}: {error}"))?);
        }
        Ok(connection)
    }

    /// For a command that names its servers in another way, such as by URL.
    pub fn without_servers(flags: &CredentialArgs, sources: Sources<'_>) -> Result<Connection, String> {
        let Sources { ignores_variables, properties_file, is_zkcli, .. } = sources;
        let variables = VARIABLES
            .into_iter()
            .filter_map(|name| Some((name, std::env::var_os(name).filter(|text| !text.is_empty())?)));
        Ok(Connection {
            flags: flags.clone(),
            variables: if ignores_variables { BTreeMap::new() } else { variables.collect() },
            servers: Vec::new(),
            properties: ClientProperties::read(&settings_environment(), properties_file, is_zkcli)?,
            is_zkcli,
        })
    }

    /// Returns true if a flag, a positional argument or the variable names the servers.
    pub fn names_servers(&self) -> bool {
        !self.servers.is_empty()
    }

    /// Returns the servers of the source with the highest precedence, or else localhost. Prints the warnings
    /// about the addresses in a file.
    pub fn servers(&self) -> Result<HostList, String> {
        let text = match self.servers.first() {
            Some(Servers::Hosts(hosts)) => return Ok(hosts.clone()),
            Some(Servers::File(_, view)) => {
                let addresses = view.addresses(self.client_port_files()?.is_some()).map_err(|reason| {
                    format!("{}; or name the servers with --server HOST:PORT", escape_controls(reason))
                })?;
                view.address_warnings.iter().for_each(|warning| eprintln!("warning: {}", escape_controls(warning)));
                addresses.join(",")
            }
            None => "localhost".to_owned(),
        };
        HostList::parse(&text).map_err(|error| error.to_string())
    }

    /// Returns the server's configuration file, if one was given.
    pub fn config_file(&self) -> Option<(&Path, &ClientView)> {
        self.servers.iter().find_map(|servers| match servers {
            Servers::File(path, view) => Some((path.as_path(), &**view)),
            Servers::Hosts(_) => None,
        })
    }

    /// Returns the flags, completed by the variables that have an effect on client ports.
    pub fn effective_credentials(&self) -> Result<CredentialArgs, String> {
        let uses_tls = self.client_port_files()?.is_some();
        let key_store = self.client_key_store()?;
        let login = self.flags.login.clone().or_else(|| self.variable_path(LOGIN));
        let mut credentials = CredentialArgs { login, auth: self.auth(), ..CredentialArgs::default() };
        if uses_tls {
            credentials.tls_ca = self.flags.tls_ca.clone().or_else(|| self.variable_path(TLS_CA));
            credentials.tls_cert = key_store.as_ref().map(|store| store.path.clone());
            credentials.tls_key = key_store.and_then(|store| store.key_path);
        }
        Ok(credentials)
    }

    fn variable_path(&self, variable: &str) -> Option<PathBuf> {
        self.variables.get(variable).map(PathBuf::from)
    }
}
