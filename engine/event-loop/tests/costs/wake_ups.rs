//! Client executors are woken when they have work, and only then. No tick hides a missed wake-up here.

use crate::ensemble::{Client, Ensemble};
use ringkeeper_core::jute::{Create, OPEN_ACL, OpCode, Request, SetData, append_request};

fn send(ensemble: &mut Ensemble, client: Client, request: &Request<'_>) {
    let mut bytes = Vec::new();
    append_request(&mut bytes, 1, request);
    ensemble.send(client, &bytes);
}

fn create(path: &str) -> Request<'_> {
    let (path, acl) = (Some(path.into()), Some(OPEN_ACL));
    Request::Create(Create { op: OpCode::Create, path, data: Some(b"old"), acl, flags: 0, ttl: None })
}

fn set(path: &str) -> Request<'_> {
    Request::SetData(SetData { path: path.into(), data: Some(b"new"), version: -1 })
}

fn get(path: &str, watch: bool) -> Request<'_> {
    Request::GetData { path: path.into(), watch }
}

/// An ensemble with the znodes `/a` and `/b`, a client of the leader, and one of a follower.
struct Bench {
    ensemble: Ensemble,
    writer: Client,
    reader: Client,
    /// The reader's server.
    at: usize,
}

impl Bench {
    fn start() -> Bench {
        let mut ensemble = Ensemble::start(2);
        let at = (ensemble.leader + 1) % 3;
        let (writer, reader) = (ensemble.connect(ensemble.leader), ensemble.connect(at));
        ["/a", "/b"].iter().for_each(|path| send(&mut ensemble, writer, &create(path)));
        ensemble.settle();
        Bench { ensemble, writer, reader, at }
    }

    /// Returns the wake-ups of client executors and the watch events that a write causes at the reader's server.
    fn effects_of(&mut self, write: &Request<'_>) -> (u64, usize) {
        let server = &mut self.ensemble.servers[self.at];
        (server.counts.wake_ups, server.events) = (0, 0);
        send(&mut self.ensemble, self.writer, write);
        self.ensemble.settle();
        let server = &self.ensemble.servers[self.at];
        (server.counts.wake_ups, server.events)
    }

    /// Completes a write whose commit has reached the links of the reader's server, but not its replica. Then sends a read.
    fn read_behind_commit(&mut self) {
        send(&mut self.ensemble, self.writer, &set("/a"));
        self.ensemble.run_servers(&[self.ensemble.leader, (self.at + 1) % 3]);
        assert_eq!(self.ensemble.unanswered(), 0);
        self.ensemble.find_link_input(self.reader);
        send(&mut self.ensemble, self.reader, &get("/a", false));
        self.ensemble.run_executor_of(self.reader);
    }

    fn has_read(&self, data: &[u8]) -> bool {
        self.ensemble.servers[self.at].last_reply.windows(data.len()).any(|part| part == data)
    }
}

#[test]
fn an_executor_is_woken_only_by_changes_that_its_clients_watch() {
    let mut bench = Bench::start();
    send(&mut bench.ensemble, bench.reader, &get("/a", true));
    send(&mut bench.ensemble, bench.reader, &Request::GetChildren { path: "/a".into(), watch: true });
    bench.ensemble.settle();
    assert_eq!(bench.effects_of(&set("/b")), (0, 0));
    assert_eq!(bench.effects_of(&set("/a")), (1, 1));
    assert_eq!(bench.effects_of(&create("/a/child")), (1, 1));
    assert_eq!(bench.effects_of(&set("/a")), (0, 0), "the watches have fired");
}

#[test]
fn a_read_waits_for_a_commit_that_has_reached_its_server() {
    let mut bench = Bench::start();
    bench.read_behind_commit();
    bench.ensemble.settle();
    assert!(bench.has_read(b"new"));
}

#[test]
fn a_read_waits_for_a_commit_that_is_still_in_a_socket() {
    let Bench { ensemble, writer, reader, at } = &mut Bench::start();
    send(ensemble, *writer, &set("/a"));
    ensemble.run_servers(&[ensemble.leader, (*at + 1) % 3]);
    ensemble.find_link_input(*reader);
    send(ensemble, *reader, &get("/a", false));
    ensemble.run_executor_of(*reader);
    assert_eq!(ensemble.unanswered(), 1);
    ensemble.run_replica_of(*reader);
    ensemble.run_executor_of(*reader);
    assert_eq!(ensemble.unanswered(), 0, "the replica reads the links, and wakes the executor");
}

#[test]
fn a_stalled_replica_does_not_hold_up_reads() {
    let mut bench = Bench::start();
    bench.read_behind_commit();
    assert_eq!(bench.ensemble.unanswered(), 1);
    (0..2).for_each(|_| bench.ensemble.tick_executor_of(bench.reader));
    assert!(bench.ensemble.unanswered() == 0 && bench.has_read(b"old"));
    send(&mut bench.ensemble, bench.reader, &get("/a", false));
    bench.ensemble.run_executor_of(bench.reader);
    assert_eq!(bench.ensemble.unanswered(), 0, "later reads do not wait at all");
}
