//! The busiest client addresses: parsed from `hotc`, which only Ringkeeper answers, and summed over all servers.

use ringkeeper_client::four_letter;
use serde_json::{Value, json};

/// A server's response to `hotc`, or the sum of several.
#[derive(Clone, PartialEq, Debug, Default)]
pub enum Clients {
    /// The server does not know the word.
    #[default]
    Unknown,
    /// The server's whitelist does not have the word.
    NotAllowed,
    /// Addresses, the busiest first.
    Ranked(Vec<ClientLoad>),
}

/// The load that the clients of one address cause.
#[derive(Clone, PartialEq, Debug)]
pub struct ClientLoad {
    pub address: String,
    pub connections: u64,
    /// Estimated seconds of server time per second: 1 is one core.
    pub load: f64,
}

impl Clients {
    pub(crate) fn parse(response: &str) -> Clients {
        if four_letter::is_not_allowed(response) {
            return Clients::NotAllowed;
        }
        let mut lines = response.lines();
        if lines.next().is_none_or(|names| !names.starts_with("estimated_load\t")) {
            return Clients::Unknown;
        }
        let of_line = |line: &str| {
            let mut fields = line.split('\t');
            let load = fields.next()?.parse::<f64>().ok().filter(|load| load.is_finite())?;
            Some(ClientLoad { load, connections: fields.next()?.parse().ok()?, address: fields.next()?.to_owned() })
        };
        Clients::Ranked(lines.filter_map(of_line).collect())
    }

    /// Sums the addresses of all servers that rank theirs.
    pub(crate) fn merge<'a>(servers: impl Iterator<Item = &'a Clients>) -> Clients {
        servers.fold(Clients::Unknown, |sum, clients| match (sum, clients) {
            (Clients::Ranked(mut sum), Clients::Ranked(more)) => {
                for client in more {
                    match sum.iter_mut().find(|known| known.address == client.address) {
                        Some(known) => {
                            known.load += client.load;
                            known.connections = known.connections.saturating_add(client.connections);
                        }
                        None => sum.push(client.clone()),
                    }
                }
                sum.sort_by(|a, b| b.load.total_cmp(&a.load));
                Clients::Ranked(sum)
            }
            (sum @ Clients::Ranked(_), _) | (sum, Clients::Unknown) => sum,
            (_, clients) => clients.clone(),
        })
    }

    /// Returns a title and at most `limit` addresses, or one line with the reason for having none.
    pub(crate) fn lines(&self, limit: usize) -> Vec<String> {
        match self {
            Clients::Unknown => Vec::new(),
            Clients::NotAllowed => {
                vec!["busiest clients: add hotc to 4lw.commands.whitelist on each server".to_owned()]
            }
            Clients::Ranked(clients) if clients.is_empty() => vec!["busiest clients: none in the last 10 s".to_owned()],
            Clients::Ranked(clients) => {
                let line = |client: &ClientLoad| {
                    format!("{:>6.1}% {:>8}  {}", client.load * 100.0, client.connections, client.address)
                };
                let title =
                    format!("{:>7} {:>8}  BUSIEST CLIENT (estimated server time; 100% is one core)", "LOAD", "CONN");
                std::iter::once(title).chain(clients.iter().take(limit).map(line)).collect()
            }
        }
    }

    /// Returns true if the first of [`Clients::lines`] is a title.
    pub(crate) fn has_title(&self) -> bool {
        matches!(self, Clients::Ranked(clients) if !clients.is_empty())
    }

    /// Returns `null` if no server ranks its clients.
    pub(crate) fn json(&self, limit: usize) -> Value {
        let Clients::Ranked(clients) = self else { return Value::Null };
        let fields = |client: &ClientLoad| json!({"address": client.address, "connections": client.connections, "estimatedLoad": client.load});
        clients.iter().take(limit).map(fields).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEAD: &str = "estimated_load\tconnections\taddress\n";

    #[test]
    fn addresses_are_ranked_by_their_load_on_all_servers() {
        let servers = [
            "hotc is not executed because it is not in the whitelist.\n".to_owned(),
            format!("{HEAD}0.375\t2\t10.0.0.1\n0.25\t1\tfd00::2\nNaN\t1\t10.0.0.9\n"),
            String::new(),
            format!("{HEAD}0.25\t4\tfd00::2\n"),
        ];
        let servers = servers.map(|response| Clients::parse(&response));
        let lines = Clients::merge(servers.iter()).lines(5);
        assert_eq!(lines[1..], ["  50.0%        5  fd00::2", "  37.5%        2  10.0.0.1"]);
        assert_eq!(Clients::merge([&servers[0], &servers[2]].into_iter()), Clients::NotAllowed);
    }
}
