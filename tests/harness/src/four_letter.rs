//! Four-letter commands to a server at any address, whoever started it.

use crate::wait_for;
use ringkeeper_client::four_letter::{Fields, send_command};
use std::net::SocketAddr;
use std::time::Duration;

/// Returns the response to a command; empty if there is none within a second.
pub fn try_query(addr: SocketAddr, command: &str) -> String {
    send_command(addr, command, Duration::from_secs(1)).unwrap_or_default()
}

/// Returns the response to a command. Retries until there is one.
pub fn query(addr: SocketAddr, command: &str) -> String {
    wait_for(&format!("a response to {command}"), || {
        send_command(addr, command, Duration::from_secs(20)).ok().filter(|response| !response.is_empty())
    })
}

/// Returns the role that a server reports; `None` if it has no leader or does not respond.
pub fn mode(addr: SocketAddr) -> Option<String> {
    Fields::from_srvr(&try_query(addr, "srvr")).mode().map(str::to_owned)
}

/// Returns a value from a response to `mntr`. `name` does not have the prefix `zk_`.
pub fn metric_in(mntr: &str, name: &str) -> Option<i64> {
    Fields::from_mntr(mntr).number(&format!("zk_{name}"))
}
