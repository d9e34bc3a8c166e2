//! Arguments of the commands that examine a whole ensemble: its servers, and the way to reach them.

use super::Failure;
use super::client_settings::{ClientSettings, PropertiesFile, TlsFiles};
use clap::builder::TypedValueParser;
use clap::{Args, value_parser};
use ringkeeper_client::{HostList, Tls};
use ringkeeper_config::exit::Status;
use ringkeeper_config::properties;
use ringkeeper_top::sample::clients;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

#[derive(Args)]
pub(super) struct Ensemble {
    /// One or more servers, or a configuration file that lists them
    #[arg(value_name = "HOST:PORT,... | zoo.cfg")]
    #[arg(value_parser = |text: &str| servers(text).map(|servers| (servers, PathBuf::from(text))))]
    servers: Option<(HostList, PathBuf)>,
    /// One or more servers, as an alternative to the positional argument
    #[arg(short, long, value_name = "HOST:PORT,...", default_value = "localhost:2181", value_parser = HostList::parse)]
    #[arg(conflicts_with = "servers")]
    server: HostList,
    /// Query only the listed servers; do not discover the others [always on with TLS]
    #[arg(long)]
    only: bool,
    #[command(flatten)]
    pub(super) tls: TlsFiles,
}

/// Returns the parser of an option with a number of seconds.
pub(super) fn seconds() -> impl TypedValueParser<Value = Duration> {
    value_parser!(u64).range(1..=3600).map(Duration::from_secs)
}

/// Servers that the command line names.
pub(super) struct Targets {
    pub(super) servers: HostList,
    /// Configuration file that names the servers, if one was given.
    pub(super) file: Option<PathBuf>,
    /// Search for the other servers of the ensemble, too.
    pub(super) discover: bool,
    pub(super) tls: Option<Tls>,
}

impl Targets {
    /// Errors: the TLS files cannot be used.
    pub(super) fn of(ensemble: &Ensemble, properties: &PropertiesFile) -> Result<Targets, Failure> {
        let tls = ClientSettings::read(properties, false).and_then(|settings| settings.tls(&ensemble.tls));
        let tls = tls.map_err(|error| Failure::new(Status::Usage, error))?;
        let (servers, path) = ensemble.servers.clone().unzip();
        let servers = servers.unwrap_or_else(|| ensemble.server.clone());
        Ok(Targets { servers, file: path.filter(|path| path.is_file()), discover: !ensemble.only, tls })
    }
}

/// Asks all at the same time, so that one that hangs delays no other.
pub(super) fn together<T: Send, R: Send>(all: impl IntoIterator<Item = T>, ask: impl Fn(T) -> R + Sync) -> Vec<R> {
    let ask = &ask;
    thread::scope(|scope| {
        let asked: Vec<_> = all.into_iter().map(|one| scope.spawn(move || ask(one))).collect();
        asked.into_iter().map(|thread| thread.join().expect("a question does not panic")).collect()
    })
}

/// Parses a connect string, or reads the servers from a configuration file.
fn servers(text: &str) -> Result<HostList, String> {
    if !Path::new(text).is_file() {
        return HostList::parse(text).map_err(|error| error.to_string());
    }
    let mut config = read_properties(text)?;
    // With reconfigEnabled=true the server moves the server.N entries, and the client port with them, to that file.
    let entries = properties::parse(&config).unwrap_or_default();
    if let Some(dynamic) = entries.iter().rfind(|entry| entry.key == "dynamicConfigFile") {
        match read_properties(&dynamic.value) {
            Ok(members) => config = format!("{config}\n{members}"),
            // The local server can still be found, and it names the others.
            Err(_) if entries.iter().any(|entry| entry.key == "clientPort") => {}
            Err(error) => return Err(format!("dynamicConfigFile={}: {error}", dynamic.value)),
        }
    }
    let port = config.lines().find_map(|line| line.trim().strip_prefix("clientPort")?.trim_start().strip_prefix('='));
    let port = port.and_then(|port| port.trim().parse().ok()).unwrap_or(2181);
    let found = clients(&config, port);
    let found = if found.is_empty() { format!("localhost:{port}") } else { found.join(",") };
    HostList::parse(&found).map_err(|error| error.to_string())
}

fn read_properties(file: &str) -> Result<String, String> {
    let bytes = std::fs::read(file).map_err(|error| error.to_string())?;
    Ok(properties::decode(&bytes).map_err(|error| error.to_string())?.text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_servers_of_a_dynamic_configuration_file_are_found() {
        let directory = tempfile::tempdir().unwrap();
        let [config, dynamic] = ["zoo.cfg", "zoo.cfg.dynamic"].map(|name| directory.path().join(name));
        std::fs::write(&config, format!("dynamicConfigFile={}\n", dynamic.display())).unwrap();
        let found = || servers(config.to_str().unwrap()).map(|hosts| format!("{hosts:?}"));
        assert!(found().is_err_and(|error| error.starts_with("dynamicConfigFile=")));
        std::fs::write(&dynamic, "server.1=a:1:2:participant;0.0.0.0:7001\nserver.2=b:1:2:participant;7002\n").unwrap();
        assert_eq!(found().unwrap(), format!("{:?}", HostList::parse("a:7001,b:7002").unwrap()));
    }
}
