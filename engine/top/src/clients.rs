//! The busiest client addresses: parsed from `hotc`, which only Ringkeeper supports, and summed over all servers.

use crate::ranking::{Entry, Ranking};
use serde_json::{Value, json};
use std::cmp::Ordering;

pub type Clients = Ranking<ClientLoad>;

/// The load that the clients of one address cause.
#[derive(Clone, PartialEq, Debug)]
pub struct ClientLoad {
    pub address: String,
    pub connections: u64,
    /// Estimated seconds of server time per second: 1 is one core.
    pub load: f64,
}

impl Entry for ClientLoad {
    const HEADER: &str = "estimated_load\t";
    const TITLE: &str = "   LOAD     CONN  BUSIEST CLIENT (estimated server time; 100% is one core)";
    const UNKNOWN: Option<&str> = None;
    const NOT_ALLOWED: &str = "busiest clients: add hotc to 4lw.commands.whitelist on each server";
    const EMPTY: &str = "busiest clients: none in the last 10 s";

    fn parse(line: &str) -> Option<ClientLoad> {
        let mut fields = line.split('\t');
        let load = fields.next()?.parse::<f64>().ok().filter(|load| load.is_finite())?;
        Some(ClientLoad { load, connections: fields.next()?.parse().ok()?, address: fields.next()?.to_owned() })
    }

    fn key(&self) -> &str {
        &self.address
    }

    fn add(&mut self, other: &ClientLoad) {
        self.load += other.load;
        self.connections = self.connections.saturating_add(other.connections);
    }

    fn rank(&self, other: &ClientLoad) -> Ordering {
        other.load.total_cmp(&self.load)
    }

    fn line(&self) -> String {
        format!("{:>6.1}% {:>8}  {}", self.load * 100.0, self.connections, self.address)
    }

    fn json(&self) -> Value {
        json!({"address": self.address, "connections": self.connections, "estimatedLoad": self.load})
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
