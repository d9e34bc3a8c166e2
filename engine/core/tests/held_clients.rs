//! How long a member keeps clients that it cannot serve: while the leader does not hear it, and while it starts.

use crate::support::{Server, create};
use core::time::Duration;
use ringkeeper_core::frontend::FrontendConfig;
use ringkeeper_core::ids::{ConnId, Epoch, ServerId, Standing};
use ringkeeper_core::jute::{ReplyHeader, Request};
use ringkeeper_core::replica::{Input, ReplicaConfig};
use ringkeeper_core::tree::Tree;
use ringkeeper_core::zab::{Epochs, LinkTraits, Message, Quorum, RoleChange};

const TICK_MS: u64 = 20;
const LEADER: usize = 2;
const FOLLOWER: usize = 0;
const OBSERVER: usize = 3;

fn id(at: usize) -> ServerId {
    ServerId(at as u8 + 1)
}

/// Three voters and an observer.
struct Ensemble {
    servers: [Server; 4],
    /// A server that runs no iteration.
    stopped: Option<usize>,
}

impl Ensemble {
    /// Links all servers but [`FOLLOWER`].
    fn without_follower(timeout_ms: i32) -> Ensemble {
        let servers = core::array::from_fn(|at| {
            let config = ReplicaConfig {
                id: id(at),
                seed: at as u64 + 1,
                quorum: Quorum::majority([0, 1, 2].map(id)),
                hold_clients: Duration::from_secs(5),
                min_session_timeout_ms: timeout_ms,
                max_session_timeout_ms: timeout_ms,
                ..ReplicaConfig::default()
            };
            let (accepted, current) = (Epoch(1), Epoch(1));
            let epochs = Epochs { accepted, current, ensemble: 7, standing: Standing::Member, ..Epochs::default() };
            Server::recover(config, FrontendConfig::default(), epochs, Tree::new())
        });
        let mut ensemble = Ensemble { servers, stopped: None };
        [(1, 2), (1, 3), (2, 3)].into_iter().for_each(|(a, b)| ensemble.link(a, b));
        ensemble.run(2500, |_, _, _| false);
        let leader = &ensemble.servers[LEADER].replica;
        assert!(leader.leads(), "{:?}: {}", leader.role(), leader.why_no_leader());
        ensemble
    }

    fn start(timeout_ms: i32) -> Ensemble {
        let mut ensemble = Ensemble::without_follower(timeout_ms);
        (1..4).for_each(|other| ensemble.link(FOLLOWER, other));
        ensemble.run(1000, |_, _, _| false);
        ensemble
    }

    /// Creates a link, or replaces it and drops its messages.
    fn link(&mut self, a: usize, b: usize) {
        for (at, peer) in [(a, id(b)), (b, id(a))] {
            let server = &mut self.servers[at];
            server.iterate();
            server.outbox.retain(|(to, _)| *to != peer);
            server.input(Input::LinkUp(peer, LinkTraits::CURRENT));
        }
    }

    /// Lets time pass. A message for which `blocks(from, to, message)` holds waits, and so do those behind it.
    fn run(&mut self, ms: u64, blocks: impl Fn(usize, usize, &Message) -> bool) {
        for from in (0..ms / TICK_MS).flat_map(|_| 0..4) {
            let (server, mut is_blocked) = (&mut self.servers[from], [false; 4]);
            if self.stopped == Some(from) {
                server.now = server.now.plus(Duration::from_millis(TICK_MS));
            } else {
                server.pass(Duration::from_millis(TICK_MS));
                server.sync();
            }
            for (peer, message) in core::mem::take(&mut server.outbox) {
                let to = usize::from(peer.0) - 1;
                is_blocked[to] |= self.stopped == Some(to) || blocks(from, to, &message);
                if is_blocked[to] {
                    self.servers[from].outbox.push((peer, message));
                } else {
                    self.servers[to].input(Input::Message(id(from), message));
                }
            }
        }
    }

    fn request_session(&mut self, at: usize) -> ConnId {
        let conn = self.servers[at].open();
        self.servers[at].connect(conn, 0, &[0; 16]);
        conn
    }

    fn client(&mut self, at: usize) -> ConnId {
        let conn = self.request_session(at);
        self.run(200, |_, _, _| false);
        assert_ne!(self.servers[at].connected(conn).0, 0);
        conn
    }

    fn has_closed(&self, at: usize) -> bool {
        !self.servers[at].closed.is_empty()
    }
}

#[test]
fn an_unheard_member_disconnects_a_client_after_half_of_its_timeout() {
    for (member, timeout_ms) in [(FOLLOWER, 4000), (OBSERVER, 4000), (FOLLOWER, 8000), (OBSERVER, 8000)] {
        let mut ensemble = Ensemble::start(timeout_ms as i32);
        // An earlier gap raises the leader's failure-detection timeout to its upper bound.
        ensemble.run(1000, |from, _, _| from == member);
        ensemble.client(member);
        ensemble.run(timeout_ms / 2 - 300, |from, _, _| from == member);
        assert!(!ensemble.has_closed(member));
        ensemble.run(340, |from, _, _| from == member);
        assert!(ensemble.has_closed(member), "server {member}, {timeout_ms} ms");
    }
}

#[test]
fn short_silences_do_not_add_up() {
    let mut ensemble = Ensemble::start(4000);
    let conn = ensemble.client(FOLLOWER);
    for _ in 0..5 {
        ensemble.run(1500, |from, _, _| from == FOLLOWER);
        ensemble.servers[FOLLOWER].send(conn, ReplyHeader::PING, &Request::Ping);
        ensemble.run(100, |_, _, _| false);
    }
    assert!(!ensemble.has_closed(FOLLOWER));
}

#[test]
fn a_late_withdrawal_disconnects_no_client() {
    let mut ensemble = Ensemble::start(4000);
    let conn = ensemble.client(FOLLOWER);
    ensemble.run(400, |from, _, _| from == FOLLOWER);
    ensemble.servers[FOLLOWER].send(conn, ReplyHeader::PING, &Request::Ping);
    for _ in 0..60 {
        ensemble.run(40, |_, to, message| to == FOLLOWER && matches!(message, Message::Unheard { .. }));
        // Instead of the proposals that the withdrawal waits behind.
        ensemble.servers[FOLLOWER].input(Input::Message(id(LEADER), Message::Ping));
    }
    assert!(!ensemble.has_closed(FOLLOWER));
}

#[test]
fn a_new_link_that_fails_like_the_last_one_does_not_restart_the_count() {
    let mut ensemble = Ensemble::start(10_000);
    let conn = ensemble.client(OBSERVER);
    ensemble.servers[OBSERVER].send(conn, 1, &create("/large", &[0; 2000], 0));
    let exceeds_mtu = |_, _, message: &Message| matches!(message, Message::Payload { bytes, .. } if bytes.len() > 1400);
    ensemble.run(3000, exceeds_mtu);
    ensemble.link(OBSERVER, LEADER);
    ensemble.run(1700, exceeds_mtu);
    assert!(!ensemble.has_closed(OBSERVER) && ensemble.servers[OBSERVER].replica.visible_role() != RoleChange::Looking);
    ensemble.run(340, exceeds_mtu);
    assert!(ensemble.has_closed(OBSERVER));
}

#[test]
fn a_paused_follower_or_a_busy_leader_disconnects_no_client() {
    for stopped in [FOLLOWER, LEADER] {
        let mut ensemble = Ensemble::start(4000);
        let conn = ensemble.client(FOLLOWER);
        ensemble.stopped = Some(stopped);
        let mut heartbeats = Vec::new();
        for _ in 0..60 {
            ensemble.run(40, |_, _, _| false);
            if stopped == LEADER {
                // The leader's watchdog.
                let leader = &mut ensemble.servers[LEADER];
                leader.outbox.extend([0, 1, 3].map(|to| (id(to), Message::Ping)));
                heartbeats.push(Input::Message(id(LEADER), Message::HeartbeatSent { at: leader.now }));
            }
        }
        ensemble.servers[LEADER].inputs.extend(heartbeats);
        ensemble.stopped = None;
        ensemble.servers[FOLLOWER].send(conn, ReplyHeader::PING, &Request::Ping);
        // The reports that have queued up arrive before their withdrawal.
        ensemble.run(100, |from, _, _| from == FOLLOWER);
        ensemble.run(2000, |_, _, _| false);
        assert!(!ensemble.has_closed(FOLLOWER), "server {stopped}");
    }
}

#[test]
fn a_paused_follower_whose_link_was_closed_disconnects_no_client() {
    let mut ensemble = Ensemble::start(6000);
    let conn = ensemble.client(FOLLOWER);
    ensemble.stopped = Some(FOLLOWER);
    ensemble.run(3300, |_, _, _| false);
    ensemble.stopped = None;
    // It reads the reports that have queued up, and then the end of the link.
    let reports = ensemble.servers[LEADER].outbox.extract_if(.., |(to, _)| *to == id(FOLLOWER));
    let reports = Vec::from_iter(reports.map(|(_, message)| Input::Message(id(LEADER), message)));
    ensemble.servers[FOLLOWER].inputs.extend(reports.into_iter().chain([Input::LinkDown(id(LEADER))]));
    ensemble.servers[FOLLOWER].send(conn, ReplyHeader::PING, &Request::Ping);
    ensemble.run(100, |from, to, _| from == LEADER && to == FOLLOWER);
    ensemble.link(FOLLOWER, LEADER);
    ensemble.run(2000, |_, _, _| false);
    assert!(!ensemble.has_closed(FOLLOWER));
}

#[test]
fn a_starting_member_holds_handshakes_unless_it_has_much_to_catch_up() {
    for megabytes in [0, 10] {
        let mut ensemble = Ensemble::without_follower(10_000);
        let writer = ensemble.client(LEADER);
        (1..4).for_each(|other| ensemble.link(FOLLOWER, other));
        let conn = ensemble.request_session(FOLLOWER);
        for n in 0..megabytes {
            ensemble.servers[LEADER].send(writer, n, &create(&format!("/{n}"), &vec![0; 1_000_000], 0));
        }
        ensemble.run(1500, |_, _, message| matches!(message, Message::AckNewLeader { .. }));
        assert_eq!(ensemble.has_closed(FOLLOWER), megabytes > 0);
        if megabytes == 0 {
            ensemble.run(300, |_, _, _| false);
            assert_ne!(ensemble.servers[FOLLOWER].connected(conn).0, 0);
        }
    }
}
