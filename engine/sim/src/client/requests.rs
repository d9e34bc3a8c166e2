//! Requests of a client: reads, watches and writes on a few nodes that all clients share.

use super::growth::{self, LEAK, SETUP_STEPS};
use super::responses::Kind;
use super::{Client, Phase, Session};
use crate::codec;
use crate::plan::{Growth, LIMITED_FROM};
use crate::trace::Time;
use crate::world::{Carried, World, lines};
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::ids::{ServerId, Zxid};
use ringkeeper_core::jute::clickhouse::{ListChildren, ListFields};
use ringkeeper_core::jute::{
    AuthPacket, List, MultiOp, MultiRead, OpCode, Reconfig, ReplyHeader, Request, SetData, SetWatches,
    append_restore_request, append_restore_znodes_request,
};
use ringkeeper_core::subtree::{Batch, IfExists};
use ringkeeper_core::voters::VoterSet;
use ringkeeper_txnlog::sim::Rng;
use std::borrow::Cow;
use std::collections::VecDeque;
use std::fmt::Arguments;

/// Requests in flight from which on a client waits.
const WINDOW: usize = 4;
/// Chance, in percent, that a shared session sends a burst, and the most requests in one.
const BURSTS: u64 = 10;
const BURST_MAX: u64 = 48;
/// Chance, in percent, that a request changes the members.
const MEMBERS: u64 = 4;
/// Nodes that come and go.
const KEYS: u64 = 5;
/// Two nodes that are only changed together.
pub(super) const PAIR: [&str; 2] = ["/pair/a", "/pair/b"];
/// A node whose children come one by one, and go together.
pub(super) const HEAP: &str = "/heap";
/// The number of them that fits into the smallest allowance under memory pressure.
const FEW_KEYS: u64 = 3;
/// Most nodes that are deleted at once.
const HEAP_MAX: u32 = 12;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum What {
    Create(String),
    Sequential,
    /// A step of the application that takes ever more memory.
    Grow(Growth, usize),
    Set(String),
    Delete(String),
    Pair,
    /// The node is to exist.
    Ensure(String),
    /// The node is to go, if that is possible.
    TryDelete(String),
    /// A node is added below [`HEAP`], which is made if it is missing.
    Heap,
    /// [`HEAP`] is to go with all below it.
    Clear,
    /// Data, existence or children of a node, and whether a watch is to be left.
    Read(OpCode, String, bool),
    Sync,
    SetWatches,
    Ping,
    Login,
    Close,
    /// A piece of a snapshot is put into the tree.
    Stage(String, Vec<u8>),
    /// The tree is replaced by the snapshot that was put there.
    Restore(String),
    RestoreSubtree(Batch),
    /// The ensemble gets these members.
    Reconfigure(VoterSet),
    /// The server with this number, from 0, is to lead.
    Lead(usize),
}

/// A request in flight.
#[derive(Clone, Debug)]
pub(super) struct Asked {
    pub(super) xid: i32,
    pub(super) what: What,
    pub(super) at: Time,
    /// Newest write that was acknowledged to any client by then.
    pub(super) floor: Zxid,
}

impl Asked {
    pub(super) fn is_write(&self) -> bool {
        !matches!(self.what, What::Read(..) | What::Sync | What::SetWatches | What::Ping | What::Login)
    }
}

/// Logins, and moves to another server, among a thousand actions of a restless client.
const LOGINS: u64 = 60;
const MOVES: u64 = 10;

/// Returns between one and all servers, sometimes with groups and weights.
pub fn any_members(rng: &mut Rng, servers: usize) -> VoterSet {
    let mut left: Vec<u8> = (1..=servers as u8).collect();
    let count = 1 + rng.below(servers as u64);
    let members: VoterSet =
        (0..count).map(|_| ServerId(left.swap_remove(rng.below(left.len() as u64) as usize))).collect();
    if rng.percent(60) {
        return members;
    }
    let shares: Vec<(i64, u32)> = (0..=servers).map(|_| (rng.below(3) as i64, rng.below(4) as u32)).collect();
    VoterSet::weighted(*members, |id| shares[usize::from(id.0)]).unwrap_or(members)
}

impl Client {
    pub(super) fn follow_a_whim(&mut self, world: &mut World, wire: usize) {
        let is_in_flight = !self.waiting.is_empty() && !self.stopped;
        // While the run waits for it, it has to wait, too: disks may take seconds.
        let may = is_in_flight && (self.answered || !world.fault_free);
        match self.whims.as_mut().filter(|_| may).map(|whims| whims.below(1000)) {
            Some(0..LOGINS) => {
                world.seen.note("authentication between requests");
                self.submit(world, wire, What::Login);
            }
            Some(whim) if whim < LOGINS + MOVES => self.move_away(world),
            _ => self.ask(world, wire),
        }
    }

    pub(super) fn ask(&mut self, world: &mut World, wire: usize) {
        let full = self.waiting.len() >= WINDOW;
        if !self.stopped && !full {
            if let Some(memory) = &world.plan.memory {
                let what = self.next_of_growth(world, memory.growth).unwrap_or_else(|| self.choose_without_growth());
                return self.submit(world, wire, what);
            }
            if self.is_shared && self.rng.percent(BURSTS) {
                return self.send_burst(world, wire);
            }
            // A restore would bring back what a degraded ensemble has expired, or undo the steps of a script.
            let restores = world.plan.degradation.is_none() && world.plan.script.is_none();
            let what = self.next_members(world).or_else(|| restores.then(|| self.next_of_restore(world))?);
            let restores_subtrees = restores && world.plan.restores_subtrees;
            let what = what.or_else(|| restores_subtrees.then(|| self.next_of_subtree_restore(world))?);
            let what = what.unwrap_or_else(|| self.choose());
            return self.submit(world, wire, what);
        }
        if world.now - self.sent > self.timeout() / 3 && self.waiting.is_empty() {
            self.submit(world, wire, What::Ping);
        }
    }

    fn send_burst(&mut self, world: &mut World, wire: usize) {
        world.seen.note("pipelines of reads and writes");
        for _ in 0..=self.rng.below(BURST_MAX) {
            let watch = self.rng.percent(40);
            let what = match self.rng.below(10) {
                0 => What::Read(OpCode::GetChildren2, "/queue".into(), watch),
                1 => What::Read(OpCode::GetChildren2, HEAP.into(), watch),
                2 => What::Read(OpCode::MultiRead, self.key(), false),
                _ => self.choose(),
            };
            self.submit(world, wire, what);
        }
    }

    /// Asks for the leadership of a server, if this client has a session.
    pub fn ask_to_lead(&mut self, world: &mut World, at: usize) {
        if let Some(wire) = self.wire.filter(|_| self.phase == Phase::Open && !self.closing) {
            self.submit(world, wire, What::Lead(at));
        }
    }

    /// Sometimes chooses other members for the ensemble, if clients are to change them.
    fn next_members(&mut self, world: &World) -> Option<What> {
        world.plan.members?;
        let is_under_way = self.waiting.iter().any(|asked| matches!(asked.what, What::Reconfigure(_)));
        if let Some(members) = world.successors {
            return (!is_under_way && self.rng.percent(50)).then_some(What::Reconfigure(members));
        }
        let begins = !is_under_way && !world.fault_free && self.rng.percent(MEMBERS);
        begins.then(|| What::Reconfigure(any_members(&mut self.rng, world.servers())))
    }

    fn key(&mut self) -> String {
        format!("/key{}", self.rng.below(KEYS))
    }

    fn choose(&mut self) -> What {
        let what = self.choose_of_zookeepers();
        if !self.keeper || self.rng.percent(40) {
            return what;
        }
        match what {
            What::Create(path) => What::Ensure(path),
            What::Delete(path) => What::TryDelete(path),
            What::Sequential => What::Heap,
            What::Pair => What::Clear,
            What::Read(OpCode::GetChildren2, path, watch) => What::Read(OpCode::ListWithStatsAndData, path, watch),
            other => other,
        }
    }

    /// Only the first client takes ever more memory, and not faster than the servers report on it.
    fn next_of_growth(&mut self, world: &World, growth: Growth) -> Option<What> {
        if self.name > 0 || growth == Growth::None || world.fault_free {
            return None;
        }
        let is_due =
            if world.now < LIMITED_FROM { self.growth_steps < SETUP_STEPS } else { world.has_current_memory_reports() };
        self.growth_steps += usize::from(is_due);
        Some(if is_due { What::Grow(growth, self.growth_steps - 1) } else { What::Sync })
    }

    /// Creates and deletes locks, and watches them.
    fn choose_without_growth(&mut self) -> What {
        match self.choose_of_zookeepers() {
            What::Create(_) | What::Sequential => What::Create(format!("/key{}", self.rng.below(FEW_KEYS))),
            other => other,
        }
    }

    fn choose_of_zookeepers(&mut self) -> What {
        let watch = self.rng.percent(40);
        match self.rng.below(100) {
            0..18 => What::Create(self.key()),
            18..40 => What::Set(self.key()),
            40..50 => What::Delete(self.key()),
            50..56 => What::Pair,
            56..62 => What::Sequential,
            62..76 => What::Read(OpCode::GetData, self.key(), watch),
            76..84 => What::Read(OpCode::Exists, self.key(), watch),
            84..88 => What::Read(OpCode::GetChildren2, "/".into(), watch),
            88..96 => What::Sync,
            96..99 => What::Ping,
            _ if self.rng.percent(30) => What::Close,
            _ => What::Read(OpCode::GetData, PAIR[0].into(), watch),
        }
    }

    pub(super) fn submit(&mut self, world: &mut World, wire: usize, what: What) {
        let xid = match what {
            What::Ping => ReplyHeader::PING,
            What::SetWatches => ReplyHeader::SET_WATCHES,
            What::Login => ReplyHeader::AUTH,
            _ => {
                self.xid += 1;
                self.xid
            }
        };
        self.closing |= what == What::Close;
        world.push_to_server(wire, Carried::Bytes(self.encode(xid, &what)));
        self.sent = world.now;
        self.waiting.push_back(Asked { xid, what, at: world.now, floor: world.check.floor() });
    }

    fn encode(&mut self, xid: i32, what: &What) -> Vec<u8> {
        let value = format!("{}:{xid}", self.name);
        let data = value.as_bytes();
        let create = |path, data, flags| Request::Create(codec::create(OpCode::Create, path, data, flags));
        let set = |path| SetData { path: Cow::Borrowed(path), data: Some(data), version: -1 };
        let pair = PAIR.map(|path| MultiOp::SetData(set(path)));
        let added = |op, path, flags| MultiOp::Create(codec::create(op, path, data, flags));
        let heap = [added(OpCode::CreateIfNotExists, HEAP, 0), added(OpCode::Create, "/heap/n-", 2)];
        let lists = Kind::ALL.map(|kind| self.watching.paths(kind));
        let [data_list, exist, child] = lists.each_ref().map(|list| List::new(list));
        let (nothing, relative_zxid) = (List::new(&[]), self.last_zxid.wire());
        let parts;
        let request = match what {
            What::Stage(path, piece) => create(path, piece, 0),
            What::Restore(path) => return codec::payload(|frame| append_restore_request(frame, xid, path)),
            What::RestoreSubtree(batch) => {
                return codec::payload(|frame| append_restore_znodes_request(frame, xid, |writer| batch.write(writer)));
            }
            What::Create(path) => create(path, data, i32::from(path.starts_with("/key") && self.rng.percent(40))),
            What::Sequential => create("/queue/n-", data, 3),
            What::Grow(kind, step) => return growth::request(xid, *kind, *step),
            What::Set(path) => Request::SetData(set(path)),
            What::Delete(path) => Request::Delete { path: Cow::Borrowed(path), version: -1 },
            What::Pair => Request::Multi(List::new(&pair)),
            What::Ensure(path) => Request::Create(codec::create(OpCode::CreateIfNotExists, path, data, 0)),
            What::TryDelete(path) => Request::TryRemove { path: Cow::Borrowed(path), version: -1 },
            What::Heap => Request::Multi(List::new(&heap)),
            What::Clear => Request::RemoveRecursive { path: Cow::Borrowed(HEAP), limit: HEAP_MAX },
            What::Read(op, path, watch) => {
                let (path, watch) = (Cow::Borrowed(&**path), *watch);
                match op {
                    OpCode::GetData => Request::GetData { path, watch },
                    OpCode::Exists => Request::Exists { path, watch },
                    OpCode::MultiRead => {
                        parts = [Cow::Borrowed(PAIR[0]), path].map(|path| MultiRead::GetData { path, watch });
                        Request::MultiRead(List::new(&parts))
                    }
                    OpCode::ListWithStatsAndData => {
                        let with = Some(ListFields { stats: true, data: true });
                        Request::ListChildren(ListChildren { path, watch, filter: 0, with })
                    }
                    _ => Request::GetChildren2 { path, watch },
                }
            }
            What::Sync => Request::Sync { path: Some(Cow::Borrowed("/")) },
            What::Ping => Request::Ping,
            What::Login => Request::Auth(AuthPacket { kind: 0, scheme: Some("digest".into()), auth: Some(data) }),
            What::Close => Request::CloseSession,
            What::Reconfigure(members) => codec::replace_members(lines(*members)),
            What::Lead(at) => Request::Reconfig(Reconfig::transfer_leadership(ServerId(*at as u8 + 1), self.last_zxid)),
            What::SetWatches => Request::SetWatches(SetWatches {
                relative_zxid,
                data: data_list,
                exist,
                child,
                persistent: nothing,
                persistent_recursive: nothing,
            }),
        };
        codec::request(xid, &request)
    }

    /// Creates the nodes that all clients need. The first client succeeds.
    pub(super) fn prepare(&mut self, world: &mut World, wire: usize) {
        for path in ["/queue", "/pair", PAIR[0], PAIR[1]].into_iter().chain(world.plan.memory.is_some().then_some(LEAK))
        {
            self.submit(world, wire, What::Create(path.into()));
        }
    }
}

// A client at a server without a leader: it reads, and looks for a better server.

/// Chance, in percent, that a client gives its session up when it is turned away.
const BEGINS_ANEW: u64 = 30;
/// Chance, in percent, that an action is to look whether another server has a leader.
const LOOKS_ELSEWHERE: u64 = 10;

impl Client {
    pub(super) fn is_read_only(&self) -> bool {
        self.session.as_ref().is_some_and(|session| session.read_only)
    }

    /// Sometimes leaves a read-only server, to look for a better one. Returns true if it has left.
    pub(super) fn looks_elsewhere(&mut self, world: &mut World, wire: usize) -> bool {
        let leaves = self.is_read_only() && self.rng.percent(LOOKS_ELSEWHERE);
        if leaves {
            world.push_to_server(wire, Carried::Closed);
            self.disconnected(world);
        }
        leaves
    }

    /// A server that is read-only may have turned it away because of its session. A program that wants to read has to
    /// do without it, then: it begins again, and has seen nothing.
    pub(super) fn turned_away(&mut self, world: &mut World) {
        if self.takes_read_only && self.session.is_some() && self.rng.percent(BEGINS_ANEW) {
            world.seen.note("session abandoned");
            self.last_zxid = Zxid::ZERO;
            self.closed();
        }
    }

    /// A session that one server knew is over, or a server that is read-only does not know this one. (It can have been
    /// opened when that server was cut off already: ZooKeeper says the same of it.)
    pub(super) fn over(&mut self, world: &mut World, session: &Session) {
        let read_only = session.read_only;
        world.seen.note(if read_only { "read-only session closed" } else { "session unknown to a read-only server" });
        self.closed();
        self.disconnected(world);
    }

    /// Checks the answer of a read-only server, which refuses writes and syncs. Returns true if the answer is to a
    /// read, or another request that such a server accepts.
    pub(super) fn may_be_read(&mut self, world: &mut World, asked: &Asked, err: i32, who: Arguments<'_>) -> bool {
        if asked.what == What::Close {
            assert_eq!(err, 0, "{who}");
            world.seen.note("read-only session closed");
            self.closed();
            return false;
        }
        if asked.is_write() || asked.what == What::Sync {
            assert_eq!(err, ErrorCode::NotReadOnly as i32, "{who}: there is no leader");
            world.seen.note("writes rejected by a read-only server");
            return false;
        }
        world.seen.note("reads of a read-only server");
        true
    }
}

/// Requests in a thousand with which a client keeps a snapshot, or begins to restore one.
const KEPT: u64 = 10;
const RESTORED: u64 = 8;
/// Bytes of a snapshot that fit into a write of the smallest log.
const PIECE: usize = 1 << 10;
/// Snapshots that have snapshots in them must not grow without bound.
const LARGEST: usize = 12 << 10;

/// Sometimes a client keeps a snapshot, and later has the tree replaced by it, as the admin server does: piece by piece
/// it is put into the tree, then comes the request. Other clients go on meanwhile, and so does this one behind it.
#[derive(Default)]
pub(super) struct Restoring {
    kept: Vec<u8>,
    pub(super) steps: VecDeque<What>,
}

impl Client {
    /// Returns the next step of a restore that is under way, or begins now.
    pub(super) fn next_of_restore(&mut self, world: &mut World) -> Option<What> {
        if self.restoring.steps.is_empty() {
            let chance = self.rng.below(1000);
            if chance < KEPT {
                self.restoring.kept = world.snapshot_at(self.at).filter(|bytes| bytes.len() <= LARGEST)?;
            } else if chance < KEPT + RESTORED && !self.restoring.kept.is_empty() {
                self.begin_restore();
            }
        }
        self.restoring.steps.pop_front()
    }

    /// Sometimes keeps a few znodes, or restores those that it has kept.
    fn next_of_subtree_restore(&mut self, world: &World) -> Option<What> {
        if self.rng.percent(8) {
            let root =
                if self.rng.percent(50) { self.key() } else { self.rng.pick(&["/queue", "/pair", HEAP]).to_owned() };
            let subtree = world.subtree_at(self.at, &root)?;
            let mut znodes: Vec<_> =
                subtree.znodes().iter().filter(|znode| !znode.is_ephemeral()).take(4).cloned().collect();
            // Another ensemble may be far ahead.
            znodes.iter_mut().for_each(|znode| znode.counter += self.rng.pick(&[0, 0, 1, 1_000]));
            let rules = [IfExists::Revert, IfExists::Revert, IfExists::RejectIfDifferent];
            let if_exists = znodes.iter().map(|znode| rules[znode.version as usize % rules.len()]).collect();
            self.subtree = Some(Batch { root, is_acl_only: false, znodes, if_exists });
        }
        self.subtree.clone().filter(|_| self.rng.percent(10)).map(What::RestoreSubtree)
    }

    fn begin_restore(&mut self) {
        let top = format!("/restore-{}-{}", self.name, self.xid);
        let pieces = self.restoring.kept.chunks(PIECE).enumerate();
        let pieces = pieces.map(|(n, piece)| What::Stage(format!("{top}/{n:04}"), piece.to_vec()));
        let mut steps: VecDeque<What> = pieces.collect();
        steps.push_front(What::Stage(top.clone(), Vec::new()));
        steps.push_back(What::Restore(top));
        self.restoring.steps = steps;
    }
}
