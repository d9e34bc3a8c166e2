//! The notice about servers that outlive loadgen as its children.

use crate::arguments::server_list::Server;
use crate::servers::process;

/// Prints the servers that loadgen restarted: they keep running after it exits, and their former supervisor does not
/// know of them. Only direct children of loadgen are found, so a server that a start command has forked is left out.
pub fn report_restarted_servers(servers: &[Server]) {
    let is_child = |pid: &u32| process::parent(*pid) == Some(std::process::id());
    for server in servers {
        // A server whose process cannot be found is not a running child of loadgen.
        if let Some(pid) = process::listening_on(server.address).ok().filter(is_child) {
            eprintln!("loadgen: restarted {server}; it keeps running as process {pid}");
        }
    }
}
