//! Reads every write back from every server, after a `sync()`, and reports lost writes and diverging servers.

use super::history::{WriteHistory, WriteId, WriteOutcome};
use crate::measurement::error_codes::{NO_NODE, error_name};
use loadgen_driver::engine::{CheckResult, Clock, Drive, Engine, Job, Next, OpKind, Options, Result, Stop};
use loadgen_driver::workload::check_body;
use ringkeeper_protocol::jute::{Request, append_request};
use serde::Serialize;
use std::borrow::Cow;
use std::net::SocketAddr;

/// Maximum number of writes that a message lists.
const MAX_EXAMPLES: usize = 5;
/// Tag of the `sync`.
const SYNC_TAG: u32 = u32::MAX;

/// The writes as one server stores them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredWrites {
    /// Number of acknowledged writes that exist with their value.
    pub kept: u64,
    /// Acknowledged writes that are missing or have another value.
    pub lost: Vec<WriteId>,
    /// Writes that exist although the server rejected them.
    pub rejected_but_applied: Vec<WriteId>,
    /// For each write of unknown outcome, in their order, true if it exists with its value.
    pub unknown: Vec<bool>,
}

impl StoredWrites {
    pub fn record(&mut self, id: WriteId, outcome: WriteOutcome, found: bool) {
        match outcome {
            WriteOutcome::Acknowledged if found => self.kept += 1,
            WriteOutcome::Acknowledged => self.lost.push(id),
            WriteOutcome::Rejected(_) if found => self.rejected_but_applied.push(id),
            WriteOutcome::Rejected(_) => {}
            WriteOutcome::Unknown | WriteOutcome::InFlight => self.unknown.push(found),
        }
    }
}

/// The result of reading back, over all servers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Verification {
    pub acknowledged: u64,
    /// Number of servers that could be read.
    pub servers: usize,
    /// Acknowledged writes that a server lacks, summed over the servers.
    pub lost: u64,
    /// The most that one server lacks.
    #[serde(skip)]
    pub most_lost: u64,
    /// Writes with unknown outcome.
    pub unknown: u64,
    /// Writes with unknown outcome that were applied, according to the first server that could be read.
    #[serde(rename = "unknown_done")]
    pub unknown_applied: u64,
    /// A message for each kind of consistency violation on each server.
    #[serde(rename = "breaches")]
    pub violations: Vec<String>,
}

impl Verification {
    pub fn of(history: &WriteHistory, servers: &[(String, StoredWrites)]) -> Verification {
        let acknowledged =
            history.writes().filter(|(_, outcome)| *outcome == WriteOutcome::Acknowledged).count() as u64;
        let mut verification = Verification { acknowledged, servers: servers.len(), ..Verification::default() };
        for (server, stored) in servers {
            verification.lost += stored.lost.len() as u64;
            verification.most_lost = verification.most_lost.max(stored.lost.len() as u64);
            verification.add_violation(history, server, "acknowledged writes are lost", &stored.lost);
            verification.add_violation(history, server, "rejected writes were applied", &stored.rejected_but_applied);
        }
        if let Some((first, stored)) = servers.first() {
            verification.unknown = stored.unknown.len() as u64;
            verification.unknown_applied = stored.unknown.iter().filter(|is_applied| **is_applied).count() as u64;
            for (server, others) in &servers[1..] {
                let differences = stored.unknown.iter().zip(&others.unknown).filter(|(a, b)| a != b).count();
                if differences > 0 {
                    let violation = format!("{server} and {first} differ in {differences} writes with unknown outcome");
                    verification.violations.push(violation);
                }
            }
        }
        verification
    }

    fn add_violation(&mut self, history: &WriteHistory, server: &str, description: &str, writes: &[WriteId]) {
        if writes.is_empty() {
            return;
        }
        let examples: Vec<String> = writes.iter().take(MAX_EXAMPLES).map(|id| history.path(*id)).collect();
        let more = if writes.len() > MAX_EXAMPLES { ", ..." } else { "" };
        self.violations.push(format!("{server}: {} {description}: {}{more}", writes.len(), examples.join(", ")));
    }
}

/// Reads every write of `history` from one server, after a `sync()` has brought that server up to date.
pub fn read_back(history: &WriteHistory, server: SocketAddr, options: &Options, clock: Clock) -> Result<StoredWrites> {
    let writes: Vec<(WriteId, WriteOutcome)> = history.writes().collect();
    let mut job = ReadBack { history, writes: &writes, next: None, stored: StoredWrites::default() };
    // An interrupt that ended the load must not stop this check.
    let mut engine = Engine::open(&[server], options.clone(), clock, Stop::default(), |_| {})?;
    let result = engine.drive(Drive::all(&mut job), None);
    engine.close();
    result.map(|_| job.stored)
}

/// Job that sends a `sync`, then a read of each write in order.
struct ReadBack<'l> {
    history: &'l WriteHistory,
    writes: &'l [(WriteId, WriteOutcome)],
    /// Next write to read; `None` before the `sync`.
    next: Option<usize>,
    stored: StoredWrites,
}

impl Job for ReadBack<'_> {
    fn next(&mut self, _: usize, out: &mut Vec<u8>, xid: i32) -> Next {
        let Some(index) = self.next else {
            self.next = Some(0);
            append_request(out, xid, &Request::Sync { path: Some(Cow::Borrowed(self.history.root())) });
            return Next::Request(OpKind::Sync, SYNC_TAG);
        };
        let Some((id, _)) = self.writes.get(index) else { return Next::NoMore };
        append_request(out, xid, &Request::GetData { path: Cow::Owned(self.history.path(*id)), watch: false });
        self.next = Some(index + 1);
        Next::Request(OpKind::Get, index as u32)
    }

    fn check_reply(&mut self, kind: OpKind, tag: u32, err: i32, body: &[u8]) -> CheckResult {
        check_body(kind, err, body)?;
        match (kind, err) {
            (OpKind::Sync, 0) => {}
            (OpKind::Get, 0 | NO_NODE) => {
                let (id, outcome) = self.writes[tag as usize];
                self.stored.record(id, outcome, self.history.has_written_value(id, err, body));
            }
            _ => return Err(format!("{} returned {}", kind.name(), error_name(err))),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    /// Makes a history of one client with one write of each outcome, and their IDs.
    fn history() -> (WriteHistory, [WriteId; 4]) {
        let mut history = WriteHistory::new("/p", 1, 1, 10);
        let outcomes = [
            WriteOutcome::Acknowledged,
            WriteOutcome::Rejected(-101),
            WriteOutcome::Unknown,
            WriteOutcome::Acknowledged,
        ];
        let ids = outcomes.map(|outcome| {
            let id = history.begin(0);
            history.set_outcome(id, outcome);
            id
        });
        (history, ids)
    }

    /// Returns what a server has stored that has the writes with these numbers.
    fn holding(history: &WriteHistory, numbers: &[u32]) -> (String, StoredWrites) {
        let mut stored = StoredWrites::default();
        for (id, outcome) in history.writes() {
            stored.record(id, outcome, numbers.contains(&id.number));
        }
        ("s".into(), stored)
    }

    #[test]
    fn verification_passes_with_all_acknowledged_writes_and_any_unknown_ones() {
        let (history, _) = history();
        for (numbers, is_applied) in [(vec![0, 3], 0), (vec![0, 2, 3], 1)] {
            let found = Verification::of(&history, &[holding(&history, &numbers), holding(&history, &numbers)]);
            assert_eq!((found.acknowledged, found.servers, found.lost), (2, 2, 0));
            assert_eq!((found.unknown, found.unknown_applied), (1, is_applied));
            assert!(found.violations.is_empty(), "{found:?}");
        }
    }

    #[test]
    fn an_acknowledged_write_that_one_server_lacks_is_lost() {
        let (history, _) = history();
        let found = Verification::of(&history, &[holding(&history, &[0, 3]), holding(&history, &[0])]);
        assert_eq!(found.lost, 1);
        assert_eq!(found.violations, ["s: 1 acknowledged writes are lost: /p/failover-00000001/c00/n00000003"]);
    }

    #[test]
    fn rejected_write_that_is_present_is_a_violation() {
        let (history, _) = history();
        let found = Verification::of(&history, &[holding(&history, &[0, 1, 3])]);
        assert_eq!((found.lost, found.violations.len()), (0, 1), "{found:?}");
        assert!(found.violations[0].contains("rejected"));
    }

    #[test]
    fn servers_that_disagree_on_an_unknown_write_are_a_violation() {
        let (history, _) = history();
        let found = Verification::of(&history, &[holding(&history, &[0, 2, 3]), holding(&history, &[0, 3])]);
        assert_eq!(found.violations, ["s and s differ in 1 writes with unknown outcome"]);
    }

    #[test]
    fn read_back_syncs_before_it_reads() {
        let (history, _) = history();
        let writes: Vec<(WriteId, WriteOutcome)> = history.writes().collect();
        let mut job = ReadBack { history: &history, writes: &writes, next: None, stored: StoredWrites::default() };
        let mut next_request = || match job.next(0, &mut Vec::new(), 1) {
            Next::Request(kind, tag) => Some((kind, tag)),
            _ => None,
        };
        assert_eq!(next_request(), Some((OpKind::Sync, SYNC_TAG)));
        let gets: Vec<_> = core::iter::from_fn(next_request).collect();
        assert_eq!(gets, [0, 1, 2, 3].map(|index| (OpKind::Get, index)), "every write, whatever became of it");
    }

    #[test]
    fn wrong_value_does_not_count_as_found() {
        use ringkeeper_protocol::jute::{Response, Writer};
        let (history, ids) = history();
        let body = |id: WriteId| {
            let (value, mut body) = (history.value(id), Vec::new());
            let stat = ringkeeper_protocol::ids::Stat::default();
            Response::Data { data: Some(&value), stat }.encode(&mut Writer::new(&mut body));
            body
        };
        assert!(history.has_written_value(ids[0], 0, &body(ids[0])));
        assert!(!history.has_written_value(ids[0], 0, &body(ids[3])));
        assert!(!history.has_written_value(ids[0], -101, &[]));
    }

    #[test]
    fn no_two_writes_share_a_node_or_a_value() {
        let mut history = WriteHistory::new("/p", 7, 3, 4);
        let (mut paths, mut values) = (BTreeSet::new(), BTreeSet::new());
        for client in [0, 1, 2, 1, 0] {
            let id = history.begin(client);
            let path = history.path(id);
            assert!(path.starts_with(&history.parent(client)), "{path}");
            assert!(paths.insert(path) && values.insert(history.value(id)), "{id:?}");
        }
        let history = WriteHistory::new("/p", 7, 1, 100);
        assert_eq!(history.value(WriteId { client: 0, number: 1 }).len(), 100, "the size that was asked for");
    }

    #[test]
    fn outcome_of_each_write_is_recorded() {
        let mut history = WriteHistory::new("/p", 7, 2, 10);
        let (a, b, c) = (history.begin(0), history.begin(1), history.begin(0));
        history.set_outcome(c, WriteOutcome::Unknown);
        history.set_outcome(a, WriteOutcome::Acknowledged);
        assert_eq!(
            history.writes().collect::<Vec<_>>(),
            [(a, WriteOutcome::Acknowledged), (c, WriteOutcome::Unknown), (b, WriteOutcome::InFlight)]
        );
    }
}
