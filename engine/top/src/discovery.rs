//! Finds the other servers of an ensemble in the configuration that one of them reports. Servers are told apart by their IDs, because
//! one server has many addresses, and an address such as 127.0.0.1 leads to another server on each machine.

use crate::sample::{self, clients_by_id};
use ringkeeper_client::{Client, HostList, Options, Tls};
use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::Duration;

/// Timeout for an answer during discovery.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The servers that the user has named, and the members of their ensemble.
pub(crate) struct Discovery {
    /// Addresses, each with the ID that has answered there.
    named: Vec<(String, Option<u64>)>,
    /// Client addresses by ID; empty if the configuration cannot be read, or has no client ports.
    members: BTreeMap<u64, String>,
}

impl Discovery {
    pub(crate) fn run(known: &HostList) -> Discovery {
        let names = known.names();
        let confs: Vec<String> = thread::scope(|scope| {
            let threads: Vec<_> =
                names.iter().map(|name| scope.spawn(|| sample::send_command(name, None, "conf", TIMEOUT))).collect();
            threads.into_iter().map(|thread| thread.join().ok().and_then(Result::ok).unwrap_or_default()).collect()
        });
        let ports = || known.hosts().map(|(_, port)| port);
        let mut listed = confs.iter().zip(ports()).map(|(conf, port)| clients_by_id(conf, port));
        let mut named: Vec<(String, Option<u64>)> =
            names.into_iter().zip(confs.iter().map(|conf| id_in(conf))).collect();
        let members = listed.find(|members| !members.is_empty()).unwrap_or_else(|| {
            // The configuration znode takes a session, whose ID begins with that of its server.
            let client = open(known.clone());
            let Some(config) = client.config(false).ok().and_then(|(data, _)| data) else { return BTreeMap::new() };
            if let [(_, id @ None)] = &mut named[..] {
                *id = Some(server_of(&client));
            }
            clients_by_id(&String::from_utf8_lossy(&config), ports().next().unwrap_or(0))
        });
        // Without conf, only a session shows which member has an address that the configuration does not list.
        let is_alias = |name: &str| !members.is_empty() && !members.values().any(|address| is_same(name, address));
        thread::scope(|scope| {
            for (name, id) in named.iter_mut().filter(|(name, id)| id.is_none() && is_alias(name)) {
                scope.spawn(move || *id = id_by_session(name));
            }
        });
        Discovery { named, members }
    }

    pub(crate) fn has_members(&self) -> bool {
        !self.members.is_empty()
    }

    /// Returns one address for each server, and for those that the configuration adds, the ID that should answer there.
    pub(crate) fn servers(&self) -> Vec<(String, Option<u64>)> {
        let (mut seen, mut servers) = (BTreeSet::new(), Vec::new());
        for (name, id) in &self.named {
            let listed = self.members.iter().find(|(_, address)| is_same(name, address)).map(|(id, _)| *id);
            let id = id.or(listed);
            // Standalone servers all have the same ID.
            if id.is_none_or(|id| !self.members.contains_key(&id) || seen.insert(id)) {
                servers.push((name.clone(), None));
            }
        }
        for (id, address) in self.members.iter().filter(|(id, _)| !seen.contains(id)) {
            if !servers.iter().any(|(name, _)| is_same(name, address)) {
                servers.push((address.clone(), Some(*id)));
            }
        }
        servers
    }

    pub(crate) fn names(&self) -> Vec<String> {
        self.servers().into_iter().map(|(name, _)| name).collect()
    }
}

/// Returns the ID of the server at an address, if it allows the four-letter word `conf`.
pub fn id_in_conf(server: &str, tls: Option<&Tls>, timeout: Duration) -> Option<u64> {
    id_in(&sample::send_command(server, tls, "conf", timeout).ok()?)
}

fn open(servers: HostList) -> Client {
    let options = Options::new(servers).with_session_timeout(Duration::from_secs(5)).with_connection_timeout(TIMEOUT);
    Client::open(options, |_| ())
}

fn server_of(client: &Client) -> u64 {
    client.session_id().to_be_bytes()[0].into()
}

fn id_by_session(server: &str) -> Option<u64> {
    let client = open(HostList::parse(server).ok()?);
    client.wait_connected(TIMEOUT).ok()?;
    Some(server_of(&client))
}

fn id_in(conf: &str) -> Option<u64> {
    conf.lines().find_map(|line| line.strip_prefix("serverId=")?.trim().parse().ok())
}

/// Returns true if two names are of one server, as far as names show it.
fn is_same(one: &str, other: &str) -> bool {
    let plain = |name: &str| name.replace("localhost:", "127.0.0.1:");
    plain(one) == plain(other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_server_is_listed_once() {
        for (named, members, listed) in [
            (&[("localhost:1", Some(1))][..], "a:1 b:1 c:1", "localhost:1 b:1 c:1"),
            (&[("a:1", Some(1)), ("alias:1", Some(1))], "a:1 b:1", "a:1 b:1"),
            (&[("a:1", None), ("alias:1", Some(1))], "a:1 b:1", "a:1 b:1"),
            (&[("a:1", Some(1))], "0.0.0.0:1 b:1", "a:1 b:1"),
            (&[("localhost:1", None)], "127.0.0.1:1 127.0.0.1:2", "localhost:1 127.0.0.1:2"),
            (&[("a:1", Some(0)), ("b:1", Some(0))], "", "a:1 b:1"),
        ] {
            let named = named.iter().map(|(name, id)| ((*name).to_owned(), *id)).collect();
            let members = (1..).zip(members.split_whitespace().map(str::to_owned)).collect();
            assert_eq!(Discovery { named, members }.names().join(" "), listed);
        }
    }
}
