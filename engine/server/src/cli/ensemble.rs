//! Resolves the arguments that name an ensemble into the servers to query, with their credentials.

use super::Failure;
use clap::Args;
use ringkeeper_client::{HostList, Login, Tls};
use ringkeeper_connect::{Connection, ConnectionArgs, Servers, Sources};
use ringkeeper_top::discovery::Credentials;
use ringkeeper_top::health::Scope;
use std::path::Path;

#[derive(Args)]
pub(super) struct Ensemble {
    /// One or more servers, or a configuration file with their addresses and TLS stores; with a file, `--server`
    /// overrides only the addresses
    #[arg(value_name = "HOST:PORT,... | zoo.cfg", value_parser = parse_servers)]
    servers: Option<Servers>,
    /// Query only the listed servers; do not discover the others
    #[arg(long)]
    only: bool,
    #[command(flatten)]
    connection: ConnectionArgs,
}

/// Servers that the command line names.
pub(super) struct Targets {
    /// The addresses, or the reason why the configuration file has none.
    pub(super) servers: Result<HostList, String>,
    /// Determines whether the other members are discovered and queried too.
    pub(super) scope: Scope,
    pub(super) credentials: Credentials,
    /// The resolved connection options, from which the other fields are derived.
    pub(super) connection: Connection,
}

impl Targets {
    /// Reads the files with credentials. Fails if one is unusable, or if the arguments conflict.
    pub(super) fn resolve(ensemble: &Ensemble, properties_file: Option<&Path>) -> Result<Targets, Failure> {
        if let (Some(Servers::Hosts(_)), Some(_)) = (&ensemble.servers, &ensemble.connection.server) {
            return Err(Failure::usage("--server cannot be used with a second list of servers"));
        }
        let sources = Sources { positional: ensemble.servers.as_ref(), properties_file, ..Sources::default() };
        let connection = Connection::new(&ensemble.connection, sources).map_err(Failure::usage)?;
        // These commands work without authentication, so a malformed `--auth` or `RINGKEEPER_AUTH` is ignored here.
        let auth = connection.session_auth().unwrap_or_default();
        let credentials = Credentials {
            tls: connection.load_tls().map_err(Failure::usage)?.map(Tls::new),
            login: connection.load_login().map_err(Failure::usage)?.map(Login::from),
            auth: auth.map(|(scheme, credential)| (scheme, credential.expose().into())),
        };
        let servers = connection.servers();
        let is_from_file =
            connection.config_file().is_some() && !matches!(ensemble.connection.server, Some(Servers::Hosts(_)));
        let scope = match (ensemble.only, is_from_file && credentials.tls.is_some()) {
            (true, _) => Scope::Listed,
            (false, true) => Scope::AllMembersByInference,
            (false, false) => Scope::AllMembers,
        };
        Ok(Targets { servers, scope, credentials, connection })
    }
}

/// Unlike `--server`, the positional argument takes a file of any name.
fn parse_servers(text: &str) -> Result<Servers, String> {
    if Path::new(text).is_file() { Servers::read(Path::new(text)) } else { Servers::parse(text) }
}
