//! The messages that `ringkeeper dev` prints.

use super::plan::Plan;
use std::io::{self, Write};
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

/// A server that is serving clients.
pub(super) struct ReadyServer<'a> {
    pub(super) pid: u32,
    /// Its role, as `srvr` reports it.
    pub(super) mode: &'a str,
}

/// Prints a line to standard output, and ignores write errors.
pub(super) fn print_line(line: &str) {
    let mut out = io::stdout().lock();
    let _ = writeln!(out, "{line}").and_then(|()| out.flush());
}

/// Returns the instructions that are printed once all servers are ready. `servers` is in ID order, and not empty.
pub(super) fn welcome_message(plan: &Plan, servers: &[ReadyServer<'_>]) -> String {
    let hosts = plan.connection_string();
    let mut text = format!("\nConnect to {hosts}\n\n");
    for (id, ReadyServer { pid, mode }) in (1..).zip(servers) {
        text += &format!("  server {id}: pid {pid}, {mode}, log in {}\n", plan.log_path(id).display());
    }
    let admin_port = plan.ports_of(1).admin;
    let leader = servers.iter().find(|server| server.mode == "leader");
    let pid_to_kill = leader.or(servers.last()).expect("there is at least one server").pid;
    let kill_label = if leader.is_some() { "Kill leader: " } else { "Kill it:     " };
    let outcome = match (servers.len(), plan.restart) {
        (1, true) => "It restarts after a second, with all acknowledged writes.",
        (1, false) => "All acknowledged writes are still there when you restart it.",
        (_, true) => "Its clients fail over to another server; it restarts after a second and catches up.",
        (_, false) => "Its clients fail over to another server.",
    };
    text += &format!(
        "\n\
         Shell:        ringkeeper cli --server {hosts}\n\
         Live view:    ringkeeper top {hosts}\n\
         Console:      http://127.0.0.1:{admin_port}/console/\n\
         Metrics:      curl http://127.0.0.1:{admin_port}/metrics, and more at http://127.0.0.1:{admin_port}/commands\n\
         From Python:  python3 -c 'from kazoo.client import KazooClient; zk = KazooClient(\"{hosts}\"); zk.start(); \
         print(zk.get_children(\"/\"))'\n\
         Load test:    loadgen run --servers {hosts} --connections 64 --depth 16 --duration 10s\n\
         {kill_label} kill -9 {pid_to_kill}\n              {outcome}\n\
         Stop all:     Ctrl-C\n"
    );
    text
}

/// Describes how a process exited, as the predicate of a sentence.
pub(super) fn describe_exit(status: ExitStatus) -> String {
    match (status.signal(), status.code()) {
        (Some(signal), _) => format!("was killed by signal {signal}"),
        (None, Some(code)) => format!("exited with status {code}"),
        (None, None) => "exited".to_owned(),
    }
}

/// Returns the last `lines` lines of a text.
pub(super) fn tail(text: &str, lines: usize) -> String {
    let all: Vec<&str> = text.lines().collect();
    all[all.len().saturating_sub(lines)..].join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_statuses_and_signals_are_described() {
        assert_eq!(describe_exit(ExitStatus::from_raw(9)), "was killed by signal 9");
        assert_eq!(describe_exit(ExitStatus::from_raw(2 << 8)), "exited with status 2");
    }

    #[test]
    fn tail_returns_the_last_lines() {
        assert_eq!(tail("a\nb\nc\n", 2), "b\nc");
        assert_eq!(tail("a", 2), "a");
        assert_eq!(tail("", 2), "");
    }
}
