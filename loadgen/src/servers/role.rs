//! Roles of the servers. They are found with `srvr`, the only four-letter word that ZooKeeper allows by default.

use super::four_letter::send_command;
use crate::arguments::server_list::Server;
use anyhow::{Result, bail};
use loadgen_driver::engine::Stop;
use loadgen_driver::security::Security;
use ringkeeper_client::ProbeError;
use ringkeeper_client::four_letter::{self, Fields};
use ringkeeper_net::HandshakeFailure;
use std::fmt;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// Time for an ensemble to become healthy, before a command begins.
pub const HEALTH_CHECK_TIMEOUT: Duration = Duration::from_secs(5);
/// Time before all servers are queried again.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// Length of the excerpt in [`Role::Unrecognized`].
const MAX_EXCERPT_CHARS: usize = 60;

/// A server's role, or the reason why it has none or it is unknown.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Role {
    Leader,
    /// Follows a leader (as voter or observer).
    Follower,
    Standalone,
    /// Reports that it serves no clients, or closes the connection without a response.
    NotServing,
    /// The server does not allow `srvr`.
    Forbidden,
    /// The server runs, but TLS is missing or has failed; with the reason and the fix.
    Rejected(String),
    /// The query failed, with this cause.
    Unresponsive(String),
    /// The response was not understood; with an excerpt.
    Unrecognized(String),
}

impl Role {
    pub fn parse(response: &str) -> Role {
        match Fields::from_srvr(response).mode() {
            Some("leader") => Role::Leader,
            Some("follower" | "observer") => Role::Follower,
            Some("standalone") => Role::Standalone,
            Some(mode) => Role::Unrecognized(format!("mode {mode:?}")),
            None if response.is_empty() || four_letter::is_not_serving(response) => Role::NotServing,
            None if four_letter::is_not_allowed(response) => Role::Forbidden,
            None if ProbeError::from_srvr(response) == Some(ProbeError::Tls) => {
                Role::Rejected("it requires TLS; pass --tls-ca FILE (RINGKEEPER_TLS_CA)".into())
            }
            None => Role::Unrecognized(response.chars().take(MAX_EXCERPT_CHARS).collect()),
        }
    }

    pub fn serves(&self) -> bool {
        matches!(self, Role::Leader | Role::Follower | Role::Standalone)
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Role::Leader => f.write_str("is the leader"),
            Role::Follower => f.write_str("is a follower"),
            Role::Standalone => f.write_str("is a standalone server, so there is nothing to fail over to"),
            Role::NotServing => f.write_str("is not serving clients"),
            Role::Forbidden => f.write_str("does not allow srvr (add it to 4lw.commands.whitelist)"),
            Role::Rejected(reason) => write!(f, "cannot be queried: {reason}"),
            Role::Unresponsive(reason) => write!(f, "does not respond: {reason}"),
            Role::Unrecognized(excerpt) => write!(f, "responds to srvr with {excerpt}"),
        }
    }
}

/// Queries the role of a server. A failed query is returned as a role, with its cause.
pub fn query_role(server: SocketAddr, security: &Security) -> Role {
    let is_closed =
        |kind| matches!(kind, ErrorKind::ConnectionReset | ErrorKind::BrokenPipe | ErrorKind::UnexpectedEof);
    match send_command(server, security, "srvr") {
        Ok(response) => Role::parse(&response),
        Err(e) if let Some(failure) = HandshakeFailure::of(&e) => Role::Rejected(format!("{e}; {}", failure.advice())),
        // A server that is exiting also closes connections, so this does not count as a rejection.
        Err(e) if security.tls.is_some() && is_closed(e.kind()) => Role::Unresponsive(format!(
            "{e} (it may not accept TLS (--tls-ca) on this port, or require another certificate (--tls-cert))"
        )),
        Err(e) => Role::Unresponsive(e.to_string()),
    }
}

/// Waits until all servers are serving and exactly one leads. Returns the index of the leader. `timeout` and `stop` are
/// checked only after each round of queries. A TLS rejection is not retried.
pub fn await_leader(servers: &[Server], timeout: Duration, stop: &Stop) -> Result<usize> {
    let started_at = Instant::now();
    loop {
        let roles: Vec<Role> = servers.iter().map(|server| query_role(server.address, &server.security)).collect();
        check_tls_accepted(servers.iter().map(|server| server.address), &roles)?;
        match leader_of(servers, &roles) {
            Ok(leader) => return Ok(leader),
            Err(states) if started_at.elapsed() > timeout || stop.is_set() => bail!("no healthy ensemble: {states}"),
            Err(_) => std::thread::sleep(RETRY_INTERVAL),
        }
    }
}

/// Fails if a server rejects loadgen's TLS options: waiting does not help then.
pub fn check_tls_accepted(servers: impl Iterator<Item = SocketAddr>, roles: &[Role]) -> Result<()> {
    match servers.zip(roles).find(|(_, role)| matches!(role, Role::Rejected(_))) {
        Some((server, role)) => bail!("{server} {role}"),
        None => Ok(()),
    }
}

/// Returns the index of the leader, if there is exactly one and all servers are serving. The error lists all roles.
fn leader_of(servers: &[Server], roles: &[Role]) -> Result<usize, String> {
    let leaders: Vec<usize> = (0..roles.len()).filter(|&index| roles[index] == Role::Leader).collect();
    if leaders.len() == 1 && roles.iter().all(Role::serves) {
        return Ok(leaders[0]);
    }
    let states: Vec<String> = servers.iter().zip(roles).map(|(server, role)| format!("{server} {role}")).collect();
    Err(states.join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn roles_are_parsed_from_srvr() {
        for (response, role) in [
            ("Zookeeper version: 3.8\nMode: leader\nNode count: 5\n", Role::Leader),
            ("Mode: follower\n", Role::Follower),
            ("Mode: observer\n", Role::Follower),
            ("Mode: standalone\n", Role::Standalone),
            ("This ZooKeeper instance is not currently serving requests\n", Role::NotServing),
            ("", Role::NotServing),
            ("srvr is not executed because it is not in the whitelist.\n", Role::Forbidden),
            ("Mode: read-only\n", Role::Unrecognized("mode \"read-only\"".into())),
            ("HTTP/1.1 400 Bad Request", Role::Unrecognized("HTTP/1.1 400 Bad Request".into())),
        ] {
            assert_eq!(Role::parse(response), role, "{response:?}");
        }
    }

    #[test]
    fn leader_is_found_only_if_all_others_follow() {
        let servers = ["127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"].map(|text| text.parse::<Server>().unwrap());
        use Role::{Follower, Leader, NotServing};
        assert_eq!(leader_of(&servers, &[Follower, Leader, Follower]), Ok(1));
        let two = leader_of(&servers, &[Leader, Leader, Follower]).unwrap_err();
        assert_eq!(two, "127.0.0.1:1 is the leader; 127.0.0.1:2 is the leader; 127.0.0.1:3 is a follower");
        assert!(leader_of(&servers, &[Leader, NotServing, Follower]).is_err());
        assert!(leader_of(&servers, &[Follower, Follower, Follower]).is_err());
    }
}
