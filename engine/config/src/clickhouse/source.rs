//! The merged Keeper configuration, as each step of the translation receives it.

use super::machine::Machine;
use super::tracked::Node;

/// Top-level elements that only the configuration of `clickhouse-server` has.
const SERVER_ONLY: [&str; 9] = [
    "tcp_port",
    "tcp_port_secure",
    "http_port",
    "https_port",
    "interserver_http_port",
    "interserver_https_port",
    "users_config",
    "user_directories",
    "remote_servers",
];

/// The input of a translation.
pub(super) struct Source<'a> {
    pub root: &'a Node<'a>,
    /// The `keeper_server` element.
    pub keeper_server: &'a Node<'a>,
    pub machine: &'a dyn Machine,
    /// Keeper runs inside `clickhouse-server`, which owns most of the file and has other default directories.
    pub is_embedded: bool,
}

impl<'a> Source<'a> {
    pub fn new(root: &'a Node<'a>, keeper_server: &'a Node<'a>, machine: &'a dyn Machine) -> Source<'a> {
        let is_embedded = root.children.iter().any(|child| SERVER_ONLY.contains(&child.name()));
        Source { root, keeper_server, machine, is_embedded }
    }
}
