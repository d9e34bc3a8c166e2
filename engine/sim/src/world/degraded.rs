//! A run under a [`Degradation`], with the properties that must hold while it lasts:
//!
//! - Writes continue.
//! - A dead client's session expires within twice its timeout, plus the time without a leader. No other one expires.
//! - Its empty container and its TTL znode are reaped.
//! - A catch-up ends, and its snapshot is sent once.
//! - Unless the leader itself fails, it stays, and so do the clients' connections.

use super::iterations::End;
use super::server::id;
use super::{Carried, World};
use crate::codec;
use crate::plan::{Degradation, DegradationKind, Who};
use crate::trace::{MS, SECOND, Time};
use ringkeeper_core::ids::Zxid;
use ringkeeper_core::jute::{Create, OpCode, ReplyHeader, Request};
use ringkeeper_core::zab::RoleChange;

const CONTAINER: &str = "/locks";
pub(super) const LOCK: &str = "/locks/held";
const TTL: &str = "/ttl";
const LOOK: Time = 20 * MS;
/// Silence after which a server ends a link.
const LINK_SILENCE: Time = 3 * SECOND;
/// The most by which one link returns later than another.
const RETRANSMISSION: Time = 700 * MS;
/// Fsyncs for which a write may wait, and those of an election or a catch-up.
const WRITE_FSYNCS: Time = 4;
const JOIN_FSYNCS: Time = 16;
/// Factor that slows the disk of a server that catches up, and the time that it may then need.
const CATCH_UP_SLOWDOWN: u64 = 400;
const CATCH_UP: Time = 60 * SECOND;

impl World {
    pub(super) fn run_degraded(&mut self, fault: Degradation) {
        self.settle("before the fault");
        if fault.kind == DegradationKind::LeaderPauses && self.rng.percent(30) {
            self.ping_late_at_a_failing_leader();
        }
        let at = self.rng.below(self.servers.len() as u64) as usize;
        let wire = self.create_lock(at, fault.has_catch_up);
        if self.rng.percent(50) {
            self.push_to_server(wire, Carried::Closed);
        }
        // These only ping.
        self.clients.iter_mut().flatten().skip(2).for_each(|client| client.stopped = true);
        let learner = self.whom(Who::Other(0)).filter(|_| fault.has_catch_up);
        if let Some(at) = learner {
            self.restart(at, End::Process, 10 * MS);
            self.replace_disk(at);
            self.servers[at].slow = (CATCH_UP_SLOWDOWN, Time::MAX);
        }
        let before = self.seen.clone();
        self.endure(fault, learner);

        let new = |what| self.seen.times(what) - before.times(what);
        assert!(new("snapshot transfer begun") <= 1 || learner.is_none(), "a snapshot transfer was restarted");
        if !matches!(fault.kind, DegradationKind::LeaderPauses | DegradationKind::ElectionOnSlowDisks) {
            assert_eq!(new("leader established"), 0, "elections although no better leader exists");
            // The others might be expiring the session of a client that is held for longer.
            let may_hold = fault.length + 2 * RETRANSMISSION < self.plan.limits.session_timeout / 2;
            // A link that ends can lose the reason for rejecting a write, whose connection is then closed.
            let ends_links = fault.kind == DegradationKind::Outages && fault.length > LINK_SILENCE;
            assert!(
                !may_hold || ends_links || new("connection closed by a running server") == 0,
                "a client was disconnected"
            );
        }
        self.clients.iter_mut().flatten().for_each(|client| client.stopped = false);
        self.mend();
        self.settle("after the fault");
        assert_eq!(self.seen.times("session expired"), 0, "the session of a live client has expired");
    }

    /// A lock holder is silent for most of its timeout, and only the failing leader hears its next ping.
    fn ping_late_at_a_failing_leader(&mut self) {
        let (leader, timeout) = (self.leader().expect("nothing has failed yet"), self.plan.limits.session_timeout);
        let wire = self.create_lock(leader, false);
        self.run_until(self.now + timeout * 8 / 10);
        self.push_to_server(wire, Carried::Bytes(codec::request(ReplyHeader::PING, &Request::Ping)));
        self.run_until(self.now + MS);
        if self.rng.percent(50) {
            self.push_to_server(wire, Carried::Closed);
        }
        // The leader may return in time to report the ping, unless it has forgotten it.
        let pause = self.rng.pick(&[timeout / 4, timeout]);
        match self.rng.percent(50) {
            true => self.pause(leader, pause),
            false => self.restart(leader, End::Process, pause),
        }
        self.run_until(self.now + timeout);
        assert!(self.exists(LOCK), "a session has expired within its timeout after an answered ping");
        self.run_until(self.now + 2 * timeout + self.plan.limits.reap_interval());
        self.settle("after a pause of the leader");
    }

    /// Connects a client that creates a lock, its container and a TTL znode, and then is silent. Returns its connection.
    pub(super) fn create_lock(&mut self, at: usize, fills_snapshot: bool) -> usize {
        // The first client ignores the responses, since this is not its connection.
        let wire = self.connect(0, at).expect("all servers run");
        self.push_to_server(wire, Carried::Bytes(codec::handshake(None, Zxid::ZERO, 1, false)));
        self.run_until(self.now + 100 * MS);
        let mut random = || (0..250).flat_map(|_| self.rng.next_u64().to_le_bytes()).collect::<Vec<u8>>();
        let values: Vec<Vec<u8>> = (0..if fills_snapshot { 70 } else { 0 }).map(|_| random()).collect();
        let creates = values.iter().map(|value| codec::create(OpCode::Create, "/value", value, 2)).chain([
            codec::create(OpCode::CreateContainer, CONTAINER, b"", 4),
            codec::create(OpCode::Create, LOCK, b"", 1),
            Create { ttl: Some(2_000), ..codec::create(OpCode::CreateTtl, TTL, b"", 5) },
        ]);
        for (xid, create) in (1..).zip(creates) {
            self.push_to_server(wire, Carried::Bytes(codec::request(xid, &Request::Create(create))));
        }
        self.run_until(self.now + 300 * MS);
        assert!([CONTAINER, LOCK, TTL].iter().all(|path| self.exists(path)), "the znodes were not created");
        wire
    }

    pub(super) fn exists(&self, path: &str) -> bool {
        self.check.states.view(path, self.check.order.last()).is_some()
    }

    /// Repeats the fault until everything has happened that must.
    fn endure(&mut self, fault: Degradation, mut learner: Option<usize>) {
        let (write, join) = (WRITE_FSYNCS * fault.fsync(), JOIN_FSYNCS * fault.fsync());
        let expiry = 2 * self.plan.limits.session_timeout + write;
        let reaping = expiry + self.plan.limits.reap_interval() + write;
        let (began, mut next, mut links_end) = (self.now, self.now + self.rng.below(2 * SECOND), None);
        let (mut with_leader, mut written) = (0, (self.check.floor(), self.now));
        let mut restarts_leader = fault.kind == DegradationKind::ElectionOnSlowDisks;
        let longest_gap = 2 * fault.period + write + if restarts_leader { join } else { 0 };
        let mut epoch_limit = None;
        while self.exists(CONTAINER) || self.exists(TTL) || learner.is_some() || self.now < began + 2 * fault.period {
            if self.now >= next {
                self.degrade(fault);
                (next, links_end) = (self.now + fault.period, Some(self.now + LINK_SILENCE));
                if let Some(leader) = self.leader().filter(|_| std::mem::take(&mut restarts_leader)) {
                    epoch_limit = Some(self.check.order.last().epoch().0 + 1);
                    self.restart(leader, End::Process, SECOND);
                }
            }
            if links_end.take_if(|at| *at <= self.now).is_some() {
                self.end_silent_links();
            }
            self.run_until(self.now + LOOK);
            with_leader += if self.has_working_leader() { LOOK } else { 0 };
            if self.check.floor() > written.0 {
                written = (self.check.floor(), self.now);
            }
            if let Some(at) = learner.take_if(|at| self.role(*at) != RoleChange::Looking) {
                self.seen.add("faults during a catch-up", (self.now - began) / fault.period);
                self.servers[at].slow = (1, 0);
            }
            let require = |holds: bool, what: &str| assert!(holds, "{what}:\n{}", self.describe());
            require(self.now - written.1 <= longest_gap, "writes have stopped");
            require(epoch_limit.is_none_or(|limit| written.0.epoch().0 <= limit), "an election took several attempts");
            require(with_leader <= expiry || !self.exists(LOCK), "a dead client keeps its lock");
            require(with_leader <= reaping || !self.exists(CONTAINER) && !self.exists(TTL), "znodes are not reaped");
            require(with_leader <= CATCH_UP + 4 * join || learner.is_none(), "a catch-up does not end");
        }
    }

    fn has_working_leader(&self) -> bool {
        self.leader().is_some_and(|leader| {
            let connected = (0..self.servers.len()).filter(|at| self.net.is_open(leader, *at, self.now));
            !self.is_paused(leader) && connected.count() > self.servers.len() / 2
        })
    }

    fn degrade(&mut self, Degradation { kind, length, .. }: Degradation) {
        let leader = self.leader();
        for at in 0..self.servers.len() {
            match kind {
                DegradationKind::SlowDisks | DegradationKind::ElectionOnSlowDisks => {
                    self.servers[at].slow_syncs = (length, Time::MAX);
                }
                // With a tiny history, a leader whose disk alone stalls has a reason to step down.
                DegradationKind::DiskStalls if leader == Some(at) && self.plan.limits.history_bytes < 1 << 20 => {}
                DegradationKind::DiskStalls if self.rng.percent(60) => self.servers[at].hung_until = self.now + length,
                DegradationKind::Outages => {
                    for to in 0..self.servers.len() {
                        let later = self.rng.below(RETRANSMISSION.min(length / 2));
                        self.cut(at, to, length + later);
                    }
                }
                DegradationKind::Pauses => {
                    let later = self.rng.below(length / 4);
                    self.pause(at, length + later);
                }
                DegradationKind::LeaderPauses if leader == Some(at) => self.pause(at, length),
                DegradationKind::DiskStalls | DegradationKind::LeaderPauses => {}
            }
        }
    }

    /// Does what the links of a real server do after [`LINK_SILENCE`].
    fn end_silent_links(&mut self) {
        for at in 0..self.servers.len() {
            let Some(process) = &self.servers[at].process else { continue };
            let kept = process.replica().snapshot_peers();
            for peer in (0..self.servers.len()).filter(|peer| !kept.contains(id(*peer))) {
                if self.net.is_cut(peer, at, self.now) {
                    self.unlink(at, peer);
                }
            }
        }
    }
}
