//! Messages between servers, and the links that they need.

use super::server::{Server, id, number};
use super::{DIAL, Event, World};
use crate::server::LinkRequest;
use crate::trace::{MS, Time, US};
use ringkeeper_core::frame::{Frame, FrameBuf};
use ringkeeper_core::ids::Zxid;
use ringkeeper_core::peer;
use ringkeeper_core::replica::Input;
use ringkeeper_core::zab::{LinkTraits, Message, RoleStatus, SnapshotChunk, Status, SyncStart};
use std::collections::VecDeque;
use std::time::Duration;

/// One in this many promises of a log is compared with the durable data of its disk.
const DURABILITY_CHECKS: u64 = 40;

impl World {
    /// Takes the messages that a server has sent, and puts them on their way.
    pub(super) fn carry(&mut self, at: usize) {
        let Some(process) = &self.servers[at].process else { return };
        for (peer, request) in process.cable.take() {
            match request {
                LinkRequest::Send(message) => self.send(at, number(peer), message),
                LinkRequest::Unlink | LinkRequest::Reject => self.unlink(at, number(peer)),
            }
        }
    }

    pub(super) fn send(&mut self, from: usize, to: usize, message: Message) {
        self.inspect(from, &message);
        let message = self.through_the_codec(&message);
        let Some(generation) = self.net.end(from, to) else { return };
        let delay = self.about(self.plan.limits.delay(from, to));
        let now = self.now;
        let lane = self.net.lane(from, to);
        let clog = if lane.clog.1 > now { lane.clog.0 } else { 0 };
        let earliest = lane.queue.back().map_or(0, |(arrives, ..)| *arrives);
        let arrives = (now + delay + clog).max(earliest);
        lane.queue.push_back((arrives, generation, message));
        self.queue.at(arrives, Event::Arrive(from, to));
    }

    /// Encodes a message and decodes it again. This tests the codec with everything else, and adds the message to the
    /// trace.
    fn through_the_codec(&mut self, message: &Message) -> Message {
        let (head, tail) = peer::encode(message);
        let joined;
        let tail = match &tail {
            peer::Tail::None => None,
            peer::Tail::Batch(batch) => Some(batch.as_bytes()),
            peer::Tail::Bytes(bytes) => Some(&bytes[..]),
            peer::Tail::Payload(payload) => {
                joined = payload.joined();
                Some(&*joined)
            }
        };
        self.trace.content(&head);
        let tail = tail.map(|bytes| {
            self.trace.content(bytes);
            let mut buf = FrameBuf::new();
            buf.extend_from_slice(bytes);
            buf
        });
        peer::decode(&head, tail).expect("what is encoded can be decoded")
    }

    /// Compares the promises in a message with the disk and the state of its sender.
    fn inspect(&mut self, from: usize, message: &Message) {
        let server = &self.servers[from];
        match message {
            Message::Propose { batch, .. } => self.check.order.proposed(batch),
            Message::Sync { start, .. } => self.seen.note(match start {
                SyncStart::Diff => "synchronised by DIFF",
                SyncStart::Trunc(_) => "synchronised by TRUNC",
                SyncStart::Snap(_) => "synchronised by SNAP",
            }),
            Message::SnapChunk { chunk, .. } if chunk.last => self.seen.note("snapshot sent as a file"),
            Message::FedBy { .. } => self.seen.note("observer replicating from a follower"),
            Message::AckEpoch { epoch, .. } | Message::AckNewLeader { epoch } => {
                let promised = server.promised;
                assert!(*epoch >= promised, "server {from} follows {epoch:?} after it has accepted {promised:?}");
                let Some(epochs) = Server::stored_epochs(&server.disk.copy()) else { return };
                assert!(epochs.accepted >= *epoch, "server {from} accepts {epoch:?}, but has stored {epochs:?}");
                if matches!(message, Message::AckNewLeader { .. }) {
                    let Ok(last) = Server::stored(&self.plan, &server.acknowledged_disk(&self.plan)) else { return };
                    assert!(epochs.current >= *epoch, "server {from} has joined {epoch:?}, but has stored {epochs:?}");
                    let Some(process) = &server.process else { return };
                    let status = process.status();
                    let (shown, history) = (status.last_zxid, status.proposed);
                    assert!(last >= shown, "server {from} has joined with {shown}, but has stored only {last}");
                    assert!(last <= history, "server {from} has joined with {history}, but has still stored {last}");
                }
            }
            Message::Ack { through, .. } if self.rng.below(DURABILITY_CHECKS) == 0 => {
                let Ok(last) = Server::stored(&self.plan, &server.acknowledged_disk(&self.plan)) else { return };
                assert!(last >= *through, "server {from} acknowledges {through}, but has stored only {last}");
            }
            _ => {}
        }
        if let Message::AckEpoch { epoch, last, .. } = message {
            (self.servers[from].promised, self.servers[from].reported_last) = (*epoch, *last);
        }
    }

    /// Checks that a transaction that is shown for the first time is on the disks of a quorum. Servers that lost their
    /// disk, or a part of it, count: they had the transaction when they acknowledged it.
    pub(super) fn shown_first(&self, at: usize, zxid: Zxid) {
        if self.alone || !zxid.0.is_multiple_of(DURABILITY_CHECKS) {
            return;
        }
        let has_it = |server: &Server| {
            !server.sound
                || Server::stored(&self.plan, &server.acknowledged_disk(&self.plan)).map_or(true, |last| last >= zxid)
        };
        if self.plan.members.is_some() {
            return self.shown_by_members(at, zxid, has_it);
        }
        let voters = self.plan.limits.voters;
        let count = self.servers[..voters].iter().filter(|server| has_it(server)).count();
        // While the ensemble grows it may be the smaller one that decides.
        let needed = self.plan.grows_from.filter(|_| !self.grown).unwrap_or(voters);
        assert!(count > needed / 2, "server {at} exposes {zxid}, which is on the disks of only {count} voters");
    }

    pub(super) fn arrive(&mut self, from: usize, to: usize) {
        let now = self.now;
        if self.net.is_cut(from, to, now) || !self.is_running(to) {
            return;
        }
        if self.is_paused(to) {
            return self.queue.at(self.servers[to].paused_until, Event::Arrive(from, to));
        }
        let end = self.net.end(to, from);
        let Some((_, generation, message)) = self.net.lane(from, to).queue.pop_front_if(|(when, ..)| *when <= now)
        else {
            return;
        };
        if end != Some(generation) {
            return;
        }
        self.trace.note(now, &[5, from as u64, to as u64]);
        self.trace.say(now, || format!("{from} -> {to}: {}", brief(&message)));
        if matches!(message, Message::Sync { start: SyncStart::Snap(_), .. }) {
            self.seen.note("snapshot transfer begun");
        }
        self.bring(to, Input::Message(id(from), message));
    }

    pub(super) fn bring(&mut self, at: usize, input: Input) {
        if let Some(process) = &self.servers[at].process {
            process.cable.bring(input);
            self.wake(at);
        }
    }

    /// Delivers the messages that a cut has held back, if it is over.
    pub(super) fn healed(&mut self, from: usize, to: usize) {
        for _ in 0..self.net.lane(from, to).queue.len() {
            let when = self.now + self.rng.below(MS);
            self.queue.at(when, Event::Arrive(from, to));
        }
    }

    /// Cuts the way from the first server to the second for a while.
    pub(super) fn cut(&mut self, from: usize, to: usize, time: Time) {
        if from == to {
            return;
        }
        let until = self.now.saturating_add(time);
        let lane = self.net.lane(from, to);
        lane.cut_until = lane.cut_until.max(until);
        if until < Time::MAX {
            self.queue.at(until, Event::Healed(from, to));
        }
    }

    /// Ends the link of a server to another.
    pub(super) fn unlink(&mut self, at: usize, peer: usize) {
        if let Some(generation) = self.net.forget(at, peer) {
            self.bring(at, Input::LinkDown(id(peer)));
            self.tell_lost(at, peer, generation);
        }
    }

    /// Tells the other end that the link is gone, if anything gets there.
    fn tell_lost(&mut self, at: usize, peer: usize, generation: u64) {
        if !self.net.is_cut(at, peer, self.now) {
            let delay = self.about(200 * US);
            self.queue.at(self.now + delay, Event::LinkLost(peer, at, generation));
        }
    }

    pub(super) fn link_lost(&mut self, at: usize, peer: usize, generation: u64) {
        if self.net.end(at, peer) != Some(generation) {
            return;
        }
        if self.is_paused(at) {
            return self.queue.at(self.servers[at].paused_until, Event::LinkLost(at, peer, generation));
        }
        self.net.forget(at, peer);
        self.bring(at, Input::LinkDown(id(peer)));
    }

    /// Ends the links of a server whose process is gone. The others hear of it if its machine can tell them.
    pub(super) fn break_links_of(&mut self, at: usize, told: bool) {
        for peer in 0..self.servers.len() {
            if let Some(generation) = self.net.forget(at, peer)
                && told
            {
                self.tell_lost(at, peer, generation);
            }
        }
    }

    /// Breaks a link: some of the messages on their way are lost, and both ends notice.
    pub(super) fn reset(&mut self, a: usize, b: usize) {
        for (from, to) in [(a, b), (b, a)] {
            let lane = self.net.lane(from, to);
            let kept = self.rng.below(lane.queue.len() as u64 + 1) as usize;
            lane.queue.truncate(kept);
            if let Some(generation) = self.net.end(to, from) {
                let when = self.now + self.rng.below(5 * MS);
                self.queue.at(when, Event::LinkLost(to, from, generation));
            }
        }
    }

    /// Makes missing links where both ends live and hear each other.
    pub(super) fn dial(&mut self) {
        for a in 0..self.servers.len() {
            for b in a + 1..self.servers.len() {
                let awake = |at| self.is_running(at) && !self.is_paused(at);
                if awake(a)
                    && awake(b)
                    && self.know_each_other(a, b)
                    && self.net.is_open(a, b, self.now)
                    && !self.net.is_linked(a, b)
                    && self.rng.percent(70)
                {
                    self.relink(a, b);
                }
            }
        }
        self.queue.at(self.now + DIAL, Event::Dial);
    }

    /// Returns true if each of the two is in the other's configuration: servers reject unknown peers.
    pub(super) fn know_each_other(&self, a: usize, b: usize) -> bool {
        let lists = |at: usize, other: usize| {
            let server = &self.servers[at];
            !server.runs_alone && (other < server.voters || other >= self.plan.limits.voters)
        };
        let observe = [a, b].iter().all(|at| *at >= self.plan.limits.voters);
        lists(a, b) && lists(b, a) && !(observe && self.plan.uses_observer_master)
    }

    /// Makes a new link. An end that still has an old one learns first that it is gone.
    fn relink(&mut self, a: usize, b: usize) {
        for (at, peer) in [(a, b), (b, a)] {
            if self.net.forget(at, peer).is_some() {
                self.bring(at, Input::LinkDown(id(peer)));
            }
            self.net.lane(at, peer).queue.clear();
        }
        self.net.link(a, b);
        self.trace.note(self.now, &[6, a as u64, b as u64]);
        self.trace.say(self.now, || format!("link {a} - {b}"));
        self.bring(a, Input::LinkUp(id(b), LinkTraits::CURRENT));
        self.bring(b, Input::LinkUp(id(a), LinkTraits::CURRENT));
        // The servers measure whole milliseconds.
        let round_trip = 2 * self.plan.limits.delay(a, b) / MS * MS;
        if round_trip > 0 {
            let takes = Duration::from_nanos(round_trip);
            self.bring(a, Input::RoundTrip(id(b), takes));
            self.bring(b, Input::RoundTrip(id(a), takes));
        }
    }
}

/// A message in a line.
fn brief(message: &Message) -> String {
    match message {
        Message::Status(status) => brief_status(status),
        Message::FollowerInfo { accepted } => format!("FollowerInfo: accepted epoch {}", accepted.0),
        Message::LeaderInfo { epoch } => format!("LeaderInfo: epoch {}", epoch.0),
        Message::AckEpoch { epoch, fresh, current, last } => {
            let before = if *fresh { "" } else { " (already accepted)" };
            format!("AckEpoch: epoch {}{before}; history of epoch {}, through {last}", epoch.0, current.0)
        }
        Message::Sync { start: SyncStart::Diff, .. } => "Sync: DIFF".to_owned(),
        Message::Sync { start: SyncStart::Trunc(last), .. } => format!("Sync: TRUNC to {last}"),
        Message::Sync { start: SyncStart::Snap(head), .. } => format!("Sync: SNAP of {}", head.zxid),
        Message::SnapChunk { chunk: SnapshotChunk { bytes, last, .. }, .. } => {
            format!("SnapChunk: {} bytes{}", bytes.len(), if *last { ", last chunk" } else { "" })
        }
        Message::SnapTaken { bytes, .. } => format!("SnapTaken: {bytes} bytes"),
        Message::NewLeader { epoch, through } => format!("NewLeader: epoch {} begins after {through}", epoch.0),
        Message::AckNewLeader { epoch } => format!("AckNewLeader: epoch {}", epoch.0),
        Message::UpToDate { committed, proposed, .. } => {
            format!("UpToDate: committed {committed}, proposed {proposed}")
        }
        Message::Propose { committed, batch, .. } => {
            let frames: Vec<String> = batch.frames().map(|frame| transaction(&frame)).collect();
            format!("Propose: {} (committed {committed})", frames.join("; "))
        }
        Message::Ack { through, .. } => format!("Ack: through {through}"),
        Message::Commit { through, with_yours, .. } if with_yours > through => {
            format!("Commit: through {through}; through {with_yours} once durable on the receiver")
        }
        Message::Commit { through, .. } => format!("Commit: through {through}"),
        Message::Ping | Message::HeartbeatSent { .. } => "Ping".to_owned(),
        Message::Unheard { silence } => format!("Unheard: for {} ms", silence.as_millis()),
        Message::Confirm { round, .. } => format!("Confirm: round {round}"),
        Message::Confirmed { round, .. } => format!("Confirmed: round {round}"),
        Message::Payload { bytes, .. } => format!("Payload: {} bytes for the replica", bytes.len()),
        Message::Proof { proof, .. } => format!("Proof: {} fingerprints", proof.fingerprints.len()),
        Message::Standalone(history) => format!("Standalone: last {}", history.last),
        Message::Quarantined | Message::HistoryConflict | Message::SnapshotWanted => format!("{message:?}"),
        Message::FedBy { source, .. } => format!("FedBy: server {}", source.0),
        Message::UpToDateFor { to, committed, proposed, .. } => {
            format!("UpToDateFor: server {}, committed {committed}, proposed {proposed}", to.0)
        }
        Message::PayloadFor { to, bytes, .. } => {
            format!("PayloadFor: {} bytes for the replica of server {}", bytes.len(), to.0)
        }
    }
}

fn brief_status(status: &Status) -> String {
    let role = match status.role {
        RoleStatus::Looking { vote: None } => "looks for a leader".to_owned(),
        RoleStatus::Looking { vote: Some(vote) } => format!("votes for server {}", vote.0),
        RoleStatus::Following { leader } => format!("follows server {}", leader.0),
        RoleStatus::Leading => "leads".to_owned(),
    };
    let rights = [
        (!status.rights.is_member(), ", not a member"),
        (status.rights.has_lost_data(), ", recovering from data loss"),
        (status.rights.is_seed(), ", bootstrap server"),
        (status.full, ", disk full"),
    ];
    let rights: String = rights.into_iter().filter_map(|(is_so, text)| is_so.then_some(text)).collect();
    // Servers with a leader do not tell each new transaction.
    let through = match status.role {
        RoleStatus::Looking { .. } => format!(", through {}", status.last),
        RoleStatus::Following { .. } | RoleStatus::Leading => String::new(),
    };
    format!("Status: {role}; history of epoch {}{through}{rights}", status.current.0)
}

fn transaction(frame: &Frame<'_>) -> String {
    let printable = |byte: &u8| if byte.is_ascii_graphic() { char::from(*byte) } else { '.' };
    let body: String = frame.body().iter().take(80).map(printable).collect();
    let path = body.split("..").next().filter(|path| path.starts_with('/')).unwrap_or_default();
    let what = match frame.txn_type() {
        -10 => "createSession".to_owned(),
        -11 => "closeSession".to_owned(),
        1 => format!("create {path}"),
        2 => format!("delete {path}"),
        5 => format!("setData {path}"),
        14 => "multi".to_owned(),
        -14 => "finalize".to_owned(),
        -15 => "admit".to_owned(),
        other => format!("type {other} {path}"),
    };
    format!("{} {what}, request {} of {}", frame.zxid(), frame.cxid(), frame.session())
}

/// One direction between two servers.
#[derive(Debug, Default)]
pub struct Lane {
    /// Messages on their way: time of arrival, generation of the link, message.
    pub queue: VecDeque<(Time, u64, Message)>,
    /// Time until which nothing gets through.
    pub cut_until: Time,
    /// Additional delay of messages, and the time until which it applies to those sent.
    pub clog: (Time, Time),
}

/// The links between servers: a TCP connection for each pair. While one lasts it keeps order and loses nothing, however
/// long something takes; when it breaks, messages on their way may be lost, and the two ends notice at different times.
#[derive(Debug)]
pub struct Network {
    servers: usize,
    lanes: Vec<Lane>,
    /// The generation of the link that a server believes it has to another.
    ends: Vec<Option<u64>>,
    generation: u64,
}

impl Network {
    pub fn new(servers: usize) -> Network {
        let lanes = (0..servers * servers).map(|_| Lane::default()).collect();
        Network { servers, lanes, ends: vec![None; servers * servers], generation: 0 }
    }

    pub fn lane(&mut self, from: usize, to: usize) -> &mut Lane {
        &mut self.lanes[from * self.servers + to]
    }

    /// Returns true if nothing gets from the first to the second now.
    pub fn is_cut(&self, from: usize, to: usize, now: Time) -> bool {
        self.lanes[from * self.servers + to].cut_until > now
    }

    /// Returns true if messages get both ways.
    pub fn is_open(&self, a: usize, b: usize, now: Time) -> bool {
        !self.is_cut(a, b, now) && !self.is_cut(b, a, now)
    }

    /// Returns the generation of the link that `at` believes it has to `peer`.
    pub fn end(&self, at: usize, peer: usize) -> Option<u64> {
        self.ends[at * self.servers + peer]
    }

    /// Removes the link that `at` believes it has to `peer`, and returns its generation.
    pub fn forget(&mut self, at: usize, peer: usize) -> Option<u64> {
        self.ends[at * self.servers + peer].take()
    }

    /// Returns true if both believe in the same link.
    pub fn is_linked(&self, a: usize, b: usize) -> bool {
        self.end(a, b).is_some() && self.end(a, b) == self.end(b, a)
    }

    /// Makes a new link. The ends of the old one must have been forgotten.
    pub fn link(&mut self, a: usize, b: usize) {
        self.generation += 1;
        for (at, peer) in [(a, b), (b, a)] {
            let end = &mut self.ends[at * self.servers + peer];
            assert!(end.is_none(), "an end is forgotten before it is made again");
            *end = Some(self.generation);
        }
    }
}
