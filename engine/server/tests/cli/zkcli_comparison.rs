//! Compares `ringkeeper cli` with Debian's zkCli.sh: the same commands at the same ensemble of three, each shell below
//! its own root. The outputs are the same, or listed here with the reason. Also compares zkCli.sh at three servers of
//! either kind.

use super::prints;
use crate::support::ensemble::{Ensemble, Plan};
use crate::support::program::{command, run_with};
use crate::support::server::{Target, ZOOKEEPER_CLASS_PATH, java};
use std::collections::BTreeMap;
use std::process::Command;

/// Commands of one session. The outputs of each command are compared.
const SCRIPT: &[&str] = &[
    "ls /",
    "create /a",
    "create /a 'hello world'",
    "create /a/b 'x y' world:anyone:cdrwa",
    "create /a/dq \"it's\"",
    "create /a/empty ''",
    "create /a/json {\"k\":\"v\"}",
    "get /a",
    "get /a/b",
    "get /a/dq",
    "get /a/empty",
    "get /a/json",
    "get -s /a/b",
    "get /a/b true",
    "get /nope",
    "get",
    "set /a foo",
    "set -s /a bar",
    "set /a baz -v 7",
    "set -v 2 /a qux",
    "set /nope x",
    "stat /a",
    "stat -w /a",
    "stat /nope",
    "ls -s /a",
    "ls -w /a",
    "ls /a true",
    "ls -R /a",
    "ls -R /nope",
    "ls /nope",
    "ls a",
    "ls /a/",
    "ls //a",
    "ls /a/../b",
    "create -s /a/s- data",
    "create -s -e /a/e- data",
    "create -e /a/eph data",
    "create /a/eph/x",
    "create /deep/er/node",
    "create -c /cont",
    "create -t 500000 /ttl",
    "create -t x /ttl2",
    "create -e -t 1 /ttl2",
    "create -c -e /ttl2",
    "create -c -t 1 /ttl2",
    "getEphemerals",
    "getEphemerals /zz",
    "getAllChildrenNumber /a",
    "getAllChildrenNumber /nope",
    "addWatch -m PERSISTENT /a",
    "set /a w",
    "create /a/n1",
    "removewatches /a -c",
    "removewatches /a",
    "removewatches /a",
    "get -w /a/n1",
    "removewatches /a/n1 -d",
    "addWatch -m PERSISTENT_RECURSIVE /a/b",
    "create /a/b/c",
    "set /a/b/c 1",
    "delete /a/b/c",
    "delete /a",
    "delete -v 99 /a/n1",
    "delete /a/n1",
    "delete /nope",
    "deleteall /nope",
    "getAcl /a",
    "getAcl -s /a",
    "setAcl /a world:anyone:r,world:anyone:cdwa",
    "getAcl /a",
    "setAcl -s /a world:anyone:cdrwa",
    "setAcl -v 9 /a world:anyone:r",
    "setAcl -R /a world:anyone:cdrwa",
    "setAcl /nope world:anyone:r",
    "create /zookeeper",
    "create /zookeeper/quota",
    "setquota -n 2 /a",
    "listquota /a",
    "setquota -b 1 /a",
    "setquota -N 100 /a",
    "setquota -B 1000000 /a",
    "listquota /a",
    "setquota -n 5 /a/b",
    "setquota -n 5 /nope",
    "setquota -n 0 /a",
    "setquota -b -1 /a",
    "setquota -n 3 /zookeeper/quota",
    "listquota /nope",
    "delquota -n /a",
    "listquota /a",
    "delquota /a",
    "delquota /a",
    "ls -R /zookeeper",
    "addauth digest user:password",
    "whoami",
    "create /mine secret auth::cdrwa",
    "getAcl /mine",
    "sync /a",
    "config",
    "config -c",
    "printwatches",
    "printwatches off",
    "set /a quiet",
    "printwatches",
    "printwatches on",
    "reconfig -add x -members y",
    "reconfig -file /f -members y",
    "reconfig -v xyz -remove 1",
    "redo 4000",
    "deleteall /a",
    "ls /",
];

/// Known differences: command, output of zkCli.sh, output of `ringkeeper cli`, reason. `*` stands for anything.
const DIFFERENCES: &[(&str, &str, &str, &str)] = &[
    (
        "getEphemerals",
        "[/theirs/a/e-0000000005, /theirs/a/eph]",
        "[/a/e-0000000005, /a/eph]",
        "zkCli.sh leaves the root before paths here, and here only",
    ),
    ("get", "get [-s] [-w] path", "get needs a path", "it says what is missing; the usage is in the hint"),
];

/// Returns the shell's output on both channels, in the order of printing; `script` is its input.
fn combined_output(shell: &Command, script: &str) -> String {
    let mut command = Command::new("sh");
    command.args(["-c", "exec \"$0\" \"$@\" 2>&1"]).arg(shell.get_program()).args(shell.get_args()).env("TZ", "UTC");
    run_with(&mut command, script).out
}

/// Output of each command by its number, and the events of nodes in their order.
struct Transcript {
    responses: BTreeMap<usize, String>,
    events: Vec<String>,
}

impl Transcript {
    /// Returns the output of the command at this index of the script.
    fn response(&self, at: usize) -> String {
        self.responses.get(&(at + 1)).cloned().unwrap_or_else(|| "(nothing)".to_owned())
    }
}

/// Splits a shell's output at the markers. Events may arrive at any time, so they are kept apart. Drops hints, which
/// zkCli.sh does not have, and all lines before the first marker.
fn split_output(text: &str) -> Transcript {
    let mut transcript = Transcript { responses: BTreeMap::new(), events: Vec::new() };
    let (mut response, mut begun) = (Vec::new(), false);
    for line in text.lines() {
        if let Some(event) = line.strip_prefix("WatchedEvent ") {
            if !event.contains("type:None") {
                transcript.events.push(event.to_owned());
            }
        } else if let Some(number) = line.strip_prefix("Node does not exist: /marker-") {
            if begun {
                transcript.responses.insert(number.parse().unwrap(), response.join("\n"));
            }
            (begun, response) = (true, Vec::new());
        } else if !line.is_empty() && line != "WATCHER::" && !line.starts_with("  hint: ") {
            response.push(normalize(line));
        }
    }
    transcript
}

/// Returns a line without values that differ from run to run: zxids, times, and the order of names that zkCli.sh takes
/// from a hash table (ephemeral nodes, and addresses in the configuration of version 0).
fn normalize(line: &str) -> String {
    let sorted = |text: &str, between: &str| {
        let mut names: Vec<&str> = text.split(between).collect();
        names.sort_unstable();
        names.join(between)
    };
    if let Some(names) = line.strip_prefix('[').and_then(|line| line.strip_suffix(']')) {
        return format!("[{}]", sorted(names, ", "));
    }
    if let Some(addresses) = line.strip_prefix("0 ") {
        return format!("0 {}", sorted(addresses, ","));
    }
    match line.split_once(" = ") {
        Some((name @ ("cZxid" | "mZxid" | "pZxid" | "ctime" | "mtime"), _)) => format!("{name} = ..."),
        _ => line.to_owned(),
    }
}

/// Compares both shells at one ensemble. Returns the output of zkCli.sh.
fn compare_shells(ensemble: &Ensemble) -> Transcript {
    // Each command is followed by a marker: a command that fails, with the number of the one before. Marker 0 comes first.
    let script: String = std::iter::once("get /marker-0\n".to_owned())
        .chain(SCRIPT.iter().enumerate().map(|(at, line)| format!("{line}\nget /marker-{}\n", at + 1)))
        .collect();
    let servers = ensemble.hosts();
    for root in ["/theirs", "/ours"] {
        prints(ensemble[0].addr(), &["create", root], &format!("Created {root}\n"));
        // A shell may connect to any server, so each one must have the root.
        ensemble.addrs().into_iter().for_each(|addr| prints(addr, &["sync", root], "Sync is OK\n"));
    }
    let mut zkcli = java(ZOOKEEPER_CLASS_PATH);
    zkcli.args(["-Duser.timezone=UTC", "-Dorg.slf4j.simpleLogger.defaultLogLevel=off"]);
    zkcli.args(["org.apache.zookeeper.ZooKeeperMain", "-server", &format!("{servers}/theirs")]);
    let theirs = split_output(&combined_output(&zkcli, &script));
    let ours = split_output(&combined_output(&command(&[&"cli", &"-server", &format!("{servers}/ours")]), &script));
    let mut wrong = String::new();
    for (at, line) in SCRIPT.iter().enumerate() {
        let (theirs, ours) = (theirs.response(at), ours.response(at));
        let matches = |pattern: &str, text: &str| pattern == "*" || pattern == text;
        let explained = DIFFERENCES.iter().any(|(command, of_theirs, of_ours, _)| {
            command == line && matches(of_theirs, &theirs) && matches(of_ours, &ours)
        });
        if theirs != ours && !explained {
            wrong += &format!("{line}\n  zkCli.sh:\n{theirs}\n  ringkeeper cli:\n{ours}\n\n");
        }
    }
    assert!(wrong.is_empty(), "{:?}:\n{wrong}", ensemble[0].target);
    assert_eq!(theirs.events, ours.events, "{:?}", ensemble[0].target);
    theirs
}

#[test]
fn shell_output_matches_zkcli() {
    if !Target::ZooKeeper.is_available("shell_output_matches_zkcli") {
        return;
    }
    let settings = &[("enforceQuota", "false")];
    let [ours, theirs] = [Target::Ringkeeper, Target::ZooKeeper]
        .map(|target| compare_shells(&Ensemble::of(&Plan { target, settings, client_ports: true, ..Plan::default() })));
    let mut wrong = String::new();
    for (at, line) in SCRIPT.iter().enumerate() {
        let [ours, theirs] = [&ours, &theirs].map(|transcript| of_any_server(&transcript.response(at)));
        if ours != theirs {
            wrong += &format!("{line}\n  ZooKeeper:\n{theirs}\n  Ringkeeper:\n{ours}\n\n");
        }
    }
    assert!(wrong.is_empty(), "{wrong}");
    assert_eq!(theirs.events, ours.events);
}

/// Returns a response without values of one server or one run: ports, session ids, and the order of identities, which
/// ZooKeeper takes from a hash table.
fn of_any_server(response: &str) -> String {
    let line = |line: &str| match line.split_once(" = ") {
        Some(("ephemeralOwner", owner)) if owner != "0x0" => "ephemeralOwner = a session".to_owned(),
        _ if line.starts_with("server.") || line.starts_with("0 ") => line.replace(|c: char| c.is_ascii_digit(), ""),
        _ => line.to_owned(),
    };
    let mut lines: Vec<String> = response.lines().map(line).collect();
    if response.starts_with("Auth scheme: ") {
        lines.sort_unstable();
    }
    lines.join("\n")
}
