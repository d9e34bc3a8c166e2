//! Parses the list of `server.N` entries, and checks it as a whole: IDs, addresses and the number of voters.

use super::membership::Member;
use super::reconfig::{self, Reconfig};
use super::server_id;
use crate::address::address;
use crate::settings::problem::{Problem, Problems};
use crate::settings::{Setting, Settings, keys, reading};
use ringkeeper_core::text::Risk;
use std::collections::BTreeSet;
use std::net::IpAddr;

/// A `server.N` entry as it was given, and as parsed.
pub(super) type ServerEntry = (Setting, Member);

/// Returns the entries that can be parsed, sorted by ID, and reports the others.
pub(super) fn parse(given: &[Setting], reconfig: Reconfig, problems: &mut Problems) -> Vec<ServerEntry> {
    let mut entries = Vec::new();
    for line in given {
        match Member::parse(&line.name, &line.value) {
            Ok(member) => {
                if reconfig.enabled {
                    reconfig::check_line(line, &member, problems);
                }
                entries.push((line.clone(), member));
            }
            Err(reason) => {
                let is_large = server_id::is_large_id(line.name.trim_start_matches(keys::SERVER.name));
                let hint =
                    if is_large { server_id::RENUMBER_HINT } else { "for example server.1=localhost:2888:3888;2181" };
                let parse_error = (reason.as_str(), hint);
                let (reason, hint) = reading::find_comment_or_quotes(line).unwrap_or(parse_error);
                problems.reject(Problem::new(line, reason, hint));
            }
        }
    }
    entries.sort_by_key(|(_, member)| member.id);
    entries
}

/// Rejects IDs that cannot be in one ensemble. `entries` must be sorted by ID.
pub(super) fn check_ids(entries: &[ServerEntry], problems: &mut Problems) {
    for ((first, a), (second, b)) in entries.iter().zip(entries.iter().skip(1)) {
        if a.id == b.id {
            let reason = format!("has the same server ID as {} ({})", first.name, first.source);
            problems.reject(Problem::new(second, reason, "give each server a unique ID"));
        }
    }
    // The server ID is the top byte of its session IDs. There 255 marks TTL znodes, so server 255 uses the same byte as
    // server 0.
    if let (Some((_, first)), Some((line, last))) = (entries.first(), entries.last())
        && (first.id, last.id) == (0, 255)
    {
        let reason = "cannot be in the same ensemble as server.0: their session IDs would collide";
        let hint =
            "change the ID of one of them to a value from 1 to 254, in every configuration file and in its myid file";
        problems.reject(Problem::new(line, reason, hint));
    }
}

/// Address that a member listens on.
struct Endpoint {
    host: String,
    port: u16,
    /// False for a loopback or wildcard address, which each machine has, and for a client port on such an address.
    is_unique: bool,
}

/// Rejects a quorum port of 0, and an address that two members share, unless it is a loopback or wildcard address.
/// `reconfig` has the same rule, so the server can start with every list that an ensemble has accepted. Warns about
/// members that could not run on one machine.
pub(super) fn check_addresses(entries: &[ServerEntry], problems: &mut Problems) {
    let mut used: Vec<(Endpoint, &Setting)> = Vec::new();
    for (line, member) in entries {
        if member.peer.iter().any(|(_, port)| *port == 0) {
            let reason = "has port 0, which other servers cannot connect to";
            problems.reject(Problem::new(line, reason, "specify the port that it listens on"));
        }
        let mut first_error = None;
        let mut first_warning = None;
        for endpoint in endpoints(member) {
            for (earlier, other) in &used {
                if earlier.host != endpoint.host || earlier.port != endpoint.port {
                    continue;
                }
                let address = address(&endpoint.host, endpoint.port);
                if other.name == line.name {
                    first_warning.get_or_insert(format!("uses {address} twice"));
                    continue;
                }
                let reason = format!("uses {address}, which {} ({}) also uses", other.name, other.source);
                if endpoint.is_unique && earlier.is_unique {
                    first_error.get_or_insert(reason);
                } else {
                    first_warning.get_or_insert(reason);
                }
            }
            used.push((endpoint, line));
        }
        // Each entry gets at most one message about shared addresses.
        let hint = "use different ports for each server on a machine";
        if let Some(reason) = first_error {
            problems.reject(Problem::new(line, reason, hint));
        } else if let Some(reason) = first_warning {
            problems.warn(Problem::new(line, reason, hint));
        }
    }
}

/// Returns the addresses in a member's line that it listens on.
fn endpoints(member: &Member) -> Vec<Endpoint> {
    let is_machine_local = |address: IpAddr| address.is_loopback() || address.is_unspecified();
    let endpoint_at = |host: &str, port: u16| match host.to_ascii_lowercase().as_str() {
        "localhost" | "::1" => Endpoint { host: "127.0.0.1".to_owned(), port, is_unique: false },
        host => Endpoint { host: host.to_owned(), port, is_unique: !host.parse().is_ok_and(is_machine_local) },
    };
    let mut all: Vec<Endpoint> = member.peer.iter().map(|(host, port)| endpoint_at(host, *port)).collect();
    if let Some(client) = &member.client {
        let unique =
            client.host.as_deref().map(|host| endpoint_at(host, client.port)).filter(|client| client.is_unique);
        let hosts: BTreeSet<&String> = member.peer.iter().map(|(host, _)| host).collect();
        match unique {
            Some(unique) => all.push(unique),
            // Without a unique host, the client port is assumed to be open on each of the member's quorum hosts.
            None => all
                .extend(hosts.into_iter().map(|host| Endpoint { is_unique: false, ..endpoint_at(host, client.port) })),
        }
    }
    all.retain(|endpoint| endpoint.port != 0);
    all
}

/// Rejects an ensemble without voters, and warns about an even number of them or an unused oracle.
pub(super) fn check_voter_count(settings: &Settings, entries: &[ServerEntry], voters: usize, problems: &mut Problems) {
    let has_oracle = settings.given(&keys::ORACLE).is_some();
    if has_oracle && voters != 2 {
        let reason =
            format!("has no effect: an oracle applies only to an ensemble of 2 voters, and this one has {voters}");
        problems.warn(settings.problem(&keys::ORACLE, reason, "remove it, since a quorum is a majority of the voters"));
    }
    let Some((last, _)) = entries.last() else { return };
    let ensemble_problem = |reason: &str, hint| Problem::at(last.source.clone(), "the ensemble", reason, hint);
    match voters {
        0 => problems
            .reject(ensemble_problem("has only observers and no voters", "make at least one server a participant")),
        2 if has_oracle => {}
        2 => problems.warn(ensemble_problem(&Risk::TwoVoters.to_string(), "use 3 voters to tolerate one failure")),
        n if n % 2 == 0 => {
            let reason = Risk::EvenVoters(n).to_string();
            problems.warn(ensemble_problem(&reason, "make one of them an observer, or add a voter"));
        }
        _ => {}
    }
}
