//! Fails when a request costs more allocations, wake-ups, log writes or messages than `counts.txt` allows.
//!
//! Allocations and instructions depend on the compiler and its flags, so only `.ci/costs` checks their limits. With
//! `WRITE_COSTS=1` it records the present counts. Copied bytes, system calls and the instructions of a release build
//! need real processes: `bench-results/scripts/costs` measures those.

mod allocations;
mod ensemble;
#[cfg(target_arch = "x86_64")]
mod instructions;
#[cfg(target_arch = "x86_64")]
#[path = "../../../../tests/harness/src/skip.rs"]
mod skip;
mod wake_ups;

use ensemble::{Client, Counts, Ensemble};
use ringkeeper_core::jute::{Create, OPEN_ACL, OpCode, Request, SetData, append_request};
use std::fmt::Write as _;

const RECORDED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/costs/counts.txt");
const ALLOCATION_COLUMNS: &[usize] = &[4, 5];
const ZNODES: usize = 512;
/// Rounds before the counted ones, in which buffers and tables reach their sizes.
const WARM_UP: usize = 3;
const ROUNDS: usize = 4;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Write,
    Read,
    /// A write, then a read of its znode.
    Pair,
}

struct Workload {
    name: &'static str,
    kind: Kind,
    bytes: usize,
    connections: usize,
    depth: usize,
    at_leader: bool,
}

const WORKLOADS: [Workload; 6] = [
    Workload { name: "writes-100B", kind: Kind::Write, bytes: 100, connections: 16, depth: 32, at_leader: true },
    Workload { name: "forwarded-100B", kind: Kind::Write, bytes: 100, connections: 16, depth: 32, at_leader: false },
    Workload { name: "forwarded-1KiB", kind: Kind::Write, bytes: 1024, connections: 16, depth: 32, at_leader: false },
    Workload { name: "single-write", kind: Kind::Write, bytes: 100, connections: 1, depth: 1, at_leader: true },
    Workload { name: "reads-1KiB", kind: Kind::Read, bytes: 1024, connections: 16, depth: 1, at_leader: false },
    Workload { name: "mixed-pairs", kind: Kind::Pair, bytes: 100, connections: 1, depth: 200, at_leader: true },
];

fn path(number: usize) -> String {
    format!("/bench-{:06}", number % ZNODES)
}

impl Workload {
    fn round(&self, ensemble: &mut Ensemble, clients: &[Client]) {
        let value = vec![7; self.bytes];
        for (at, client) in clients.iter().enumerate() {
            let mut bytes = Vec::new();
            for path in (at * self.depth..).take(self.depth).map(path) {
                if self.kind != Kind::Read {
                    let set = SetData { path: path.as_str().into(), data: Some(&value), version: -1 };
                    append_request(&mut bytes, 1, &Request::SetData(set));
                }
                if self.kind != Kind::Write {
                    append_request(&mut bytes, 2, &Request::GetData { path: path.into(), watch: false });
                }
            }
            ensemble.send(*client, &bytes);
        }
        ensemble.settle();
    }

    /// Appends a line for the leader, the follower that forwards, and the other one.
    fn measure(&self, ensemble: &mut Ensemble, client_loops: u8, table: &mut String) {
        let order = [0, 1, 2].map(|offset| (ensemble.leader + offset) % 3);
        let server = order[usize::from(!self.at_leader)];
        let clients: Vec<Client> = (0..self.connections).map(|_| ensemble.connect(server)).collect();
        (0..WARM_UP).for_each(|_| self.round(ensemble, &clients));
        ensemble.servers.iter_mut().for_each(|server| server.counts = Counts::default());
        (0..ROUNDS).for_each(|_| self.round(ensemble, &clients));
        let operations = ROUNDS * self.connections * self.depth;
        for (role, at) in ["leader", "follower-a", "follower-b"].into_iter().zip(order) {
            let Counts { replica_allocations, client_allocations, wake_ups, log_writes, messages, .. } =
                ensemble.servers[at].counts;
            write!(table, "{:<15}{client_loops:>10} {role:<11}{operations:>10}", self.name).expect("a string");
            for count in [replica_allocations, client_allocations, wake_ups, log_writes, messages] {
                write!(table, "{count:>16}").expect("a string");
            }
            table.push('\n');
        }
    }
}

fn measure_all() -> String {
    let mut table = "workload        executors server     operations".to_owned();
    for column in ["replica-allocs", "client-allocs", "wake-ups", "log-writes", "messages"] {
        write!(table, "{column:>16}").expect("a string");
    }
    table.push('\n');
    for client_loops in [0, 2, 8] {
        let mut ensemble = Ensemble::start(client_loops);
        let (client, mut bytes) = (ensemble.connect(ensemble.leader), Vec::new());
        for path in (0..ZNODES).map(path) {
            let (path, acl) = (Some(path.into()), Some(OPEN_ACL));
            let create = Create { op: OpCode::Create, path, data: Some(b""), acl, flags: 0, ttl: None };
            append_request(&mut bytes, 1, &Request::Create(create));
        }
        ensemble.send(client, &bytes);
        ensemble.settle();
        WORKLOADS.iter().for_each(|workload| workload.measure(&mut ensemble, client_loops, &mut table));
    }
    table
}

/// Returns the lines of `measured` in which a count exceeds that in `recorded`, or which have no match there.
fn worse<'a>(measured: &'a str, recorded: &str, ignored_columns: &[usize]) -> Vec<&'a str> {
    let is_within = |(now, before): (&str, &str)| match (now.parse::<u64>(), before.parse::<u64>()) {
        (Ok(now), Ok(before)) => now <= before,
        _ => now == before,
    };
    let mut recorded = recorded.lines();
    let is_allowed = |line: &str, before: &str| {
        let mut columns = line.split_whitespace().zip(before.split_whitespace()).enumerate();
        columns.all(|(column, counts)| ignored_columns.contains(&column) || is_within(counts))
    };
    measured.lines().filter(|line| !recorded.next().is_some_and(|before| is_allowed(line, before))).collect()
}

fn assert_no_worse(measured: &str, ignored_columns: &[usize]) {
    let recorded = std::fs::read_to_string(RECORDED).expect("the counts are recorded");
    let worse = worse(measured, &recorded, ignored_columns).join("\n");
    assert!(worse.is_empty(), "worse than {RECORDED}; if that is intended, run WRITE_COSTS=1 .ci/costs:\n{worse}");
}

#[test]
fn wake_ups_log_writes_and_messages_are_no_worse_than_recorded() {
    assert_no_worse(&measure_all(), ALLOCATION_COLUMNS);
}

#[test]
#[ignore = "depends on the build: run .ci/costs"]
fn allocations_are_no_worse_than_recorded() {
    let measured = measure_all();
    // Not a skip: the variable rewrites the expected file.
    if std::env::var_os("WRITE_COSTS").is_some() {
        std::fs::write(RECORDED, &measured).expect("the checkout is writable");
    }
    assert_no_worse(&measured, &[]);
}

#[test]
fn cost_regression_of_one_is_detected_unless_its_column_is_ignored() {
    let (measured, recorded) = ("a 0 11 5\nb 0 9 5\nc 0 1 1\n", "a 0 10 5\nb 0 10 5\n");
    assert_eq!(worse(measured, recorded, &[3]), ["a 0 11 5", "c 0 1 1"]);
    assert_eq!(worse(measured, recorded, &[2]), ["c 0 1 1"]);
}
