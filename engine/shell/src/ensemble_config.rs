//! Parses an ensemble's configuration, for `config -c` and `reconfig -file`.

use ringkeeper_protocol::server_line::{RawLine, id_from_key};
use std::collections::BTreeMap;

/// What `config -c` prints.
#[derive(PartialEq, Eq, Default, Debug)]
pub(crate) struct ClientConfig {
    /// In hexadecimal; empty if the configuration has no version.
    pub(crate) version: String,
    /// The client addresses in the order of server IDs, separated by commas.
    pub(crate) servers: String,
}

/// Returns version and client addresses of a configuration, which has lines such as
/// `server.1=host:2888:3888:participant;host:2181`, and `version=…`. Servers without a client address are left out.
pub(crate) fn client_config(config: &str) -> ClientConfig {
    let (mut version, mut clients) = (String::new(), BTreeMap::new());
    for (key, value) in parse_properties(config) {
        if key == "version" {
            version = value.to_owned();
        } else if let Some(id) = id_from_key::<u64>(key)
            && let Some(client) = RawLine::split(value).client
        {
            // A port without a host means every address of that server.
            let client = if client.contains(':') { client.to_owned() } else { format!("0.0.0.0:{client}") };
            clients.insert(id, client);
        }
    }
    ClientConfig { version, servers: clients.into_values().collect::<Vec<_>>().join(",") }
}

/// Returns the `server.N`, `group.N` and `weight.N` entries of a configuration file, in lowercase and separated by
/// commas. Only `key=value` lines are recognised.
pub(crate) fn member_list(file: &str) -> String {
    let lines = parse_properties(file)
        .filter(|(key, _)| ["server.", "group.", "weight."].iter().any(|prefix| key.starts_with(prefix)));
    lines.map(|(key, value)| format!("{key}={value}").to_lowercase()).collect::<Vec<_>>().join(",")
}

fn parse_properties(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.lines()
        .map(str::trim)
        .filter(|line| !line.starts_with(['#', '!']))
        .filter_map(|line| line.split_once('='))
        .map(|(key, value)| (key.trim(), value.trim()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: &str = "server.10=h10:2888:3888:participant;h10:2181\nserver.2=h2:2888:3888:observer;2182\n\
        server.3=h3:2888:3888\nversion=100000003";

    #[test]
    fn connect_string_is_derived_from_the_config_znode() {
        let expected = ClientConfig { version: "100000003".to_owned(), servers: "0.0.0.0:2182,h10:2181".to_owned() };
        assert_eq!(client_config(CONFIG), expected);
        assert_eq!(client_config(""), ClientConfig::default());
    }

    #[test]
    fn members_are_taken_from_a_file() {
        let file = "# ours\ntickTime=2000\nserver.1 = H1:2888:3888;2181\nweight.1=1\n";
        assert_eq!(member_list(file), "server.1=h1:2888:3888;2181,weight.1=1");
    }
}
