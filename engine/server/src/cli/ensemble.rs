//! Arguments of the commands that examine a whole ensemble: its servers, and the way to reach them.

use super::client_settings::ClientSettings;
use super::{option, switch};
use clap::{Arg, ArgMatches, value_parser};
use ringkeeper_client::{HostList, Tls};
use ringkeeper_config::exit::Status;
use ringkeeper_config::properties;
use ringkeeper_top::sample::clients;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

pub(super) fn arguments() -> [Arg; 5] {
    let [authorities, certificate] = super::tls_arguments();
    [
        Arg::new("servers")
            .value_name("HOST:PORT,... | zoo.cfg")
            .value_parser(servers)
            .help("One or more servers, or a configuration file that lists them"),
        // Same option as that of `cli`.
        option("server", "HOST:PORT,...", "One or more servers, as an alternative to the positional argument")
            .short('s')
            .value_parser(HostList::parse)
            .conflicts_with("servers")
            .default_value("localhost:2181"),
        switch("only", "Query only the listed servers; do not discover the others [always on with TLS]"),
        authorities,
        certificate,
    ]
}

/// Defines an option with a number of seconds.
pub(super) fn seconds_option(name: &'static str, help: &'static str, default: &'static str) -> Arg {
    option(name, "SECONDS", help).default_value(default).value_parser(value_parser!(u64).range(1..=3600))
}

pub(super) fn seconds(arguments: &ArgMatches, name: &str) -> Duration {
    Duration::from_secs(*arguments.get_one::<u64>(name).expect("it has a default"))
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
    /// Errors: the TLS files cannot be used; the message is already printed.
    pub(super) fn of(arguments: &ArgMatches) -> Result<Targets, ExitCode> {
        let tls = ClientSettings::of(arguments).and_then(|settings| settings.tls()).map_err(|error| {
            eprintln!("error: {error}");
            Status::Usage
        })?;
        let named = |name: &str| arguments.get_one::<HostList>(name);
        let servers = named("servers").or(named("server")).expect("it has a default").clone();
        let raw = arguments.get_raw("servers").and_then(|mut given| given.next()).map(PathBuf::from);
        Ok(Targets { servers, file: raw.filter(|path| path.is_file()), discover: !arguments.get_flag("only"), tls })
    }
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
