//! Answers and events that a client receives, compared with the history.

use super::requests::{Asked, HEAP, PAIR, What};
use super::{Client, Phase, Session};
use crate::check::{Check, View};
use crate::codec;
use crate::plan::Growth;
use crate::trace::{MS, Time};
use crate::world::World;
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::frame::LEVEL_SUBTREE_RESTORE;
use ringkeeper_core::ids::{SessionId, Stat, Zxid};
use ringkeeper_core::jute::{MultiResult, OpCode, ReplyHeader, Response, WatcherEvent};
use ringkeeper_core::tree::CONFIG_PATH;
use ringkeeper_core::voters::VoterSet;
use ringkeeper_core::watch::EventType;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::Arguments;

/// Wait after which servers let a ping overtake a request, less a margin for the drift of their clocks.
const LONG_WAIT: Time = 240 * MS;

impl Client {
    pub(super) fn read(&mut self, world: &mut World, bytes: &[u8]) {
        for payload in codec::payloads(bytes) {
            match self.phase {
                Phase::Greeting => self.greeted(world, payload),
                Phase::Open => self.told(world, payload),
                Phase::Down => return,
            }
        }
    }

    fn greeted(&mut self, world: &mut World, payload: &[u8]) {
        let response = codec::handshake_reply(payload);
        let (name, at, ms) = (self.name, self.at, response.timeout_ms);
        let id = SessionId(response.session_id);
        world.trace.say(world.now, || format!("client {name}: server {at} grants {id} {ms} ms"));
        let read_only = response.read_only.expect("it was asked for, so it is told");
        assert!(self.takes_read_only || !read_only, "client {name}: cannot use a read-only server");
        if response.timeout_ms == 0 {
            return self.expired(world, read_only);
        }
        match &self.session {
            Some(session) => {
                assert_eq!(session.read_only, read_only, "client {name}: {id} is known to one server, or to all");
                assert_eq!(session.id, id, "client {}: a resumed session must be the same session", self.name);
                world.seen.note("session resumed");
            }
            None => self.last_write = Zxid::ZERO,
        }
        let new = self.session.is_none();
        let local = self.session.as_ref().map_or(world.plan.local_sessions && !read_only, |session| session.local);
        self.session = Some(Session { id, passwd: response.passwd.to_vec(), read_only, local });
        self.phase = Phase::Open;
        let Some(wire) = self.wire else { return };
        if !self.watching.armed.is_empty() {
            self.watching.replaying = Some(self.last_zxid);
            self.submit(world, wire, What::SetWatches);
        }
        if new && read_only {
            world.check.order.opened_read_only(id);
            world.seen.note("read-only session");
        } else if new {
            self.prepare(world, wire);
        }
    }

    fn expired(&mut self, world: &mut World, by_read_only: bool) {
        let session = self.session.take().expect("only a session that there was can be refused");
        if session.read_only || by_read_only {
            return self.over(world, &session);
        }
        let closed = world.check.order.closed(session.id);
        if session.local && closed.is_none() {
            world.seen.note("local session lost");
            self.closed();
            return self.disconnected(world);
        }
        let (_, at) =
            closed.unwrap_or_else(|| panic!("client {}: {} was rejected, but is not closed", self.name, session.id));
        // The plan asks for clocks that are wrong by this much.
        let least = self.vouched + self.timeout() * 9 / 10;
        assert!(
            self.closing || at >= least || world.check.order.was_ended_by_restore(session.id),
            "client {}: {} was closed at {} ms, although it was heard from at {} ms",
            self.name,
            session.id,
            at / MS,
            self.vouched / MS
        );
        if !self.closing {
            world.seen.note("session expired");
        }
        self.closed();
        self.disconnected(world);
    }

    fn told(&mut self, world: &mut World, payload: &[u8]) {
        let (header, body) = codec::reply(payload);
        if header.xid == ReplyHeader::NOTIFICATION {
            return self.event(world, header.zxid, body);
        }
        if header.xid == ReplyHeader::PING && self.take_overtaking_ping(world, Zxid(header.zxid as u64)) {
            return;
        }
        let asked =
            self.waiting.pop_front().unwrap_or_else(|| panic!("client {}: response without a request", self.name));
        assert_eq!(header.xid, asked.xid, "client {}: responses must arrive in request order", self.name);
        if asked.what == What::Login {
            return assert_eq!((header.zxid, header.err), (0, 0), "client {}: authentication must succeed", self.name);
        }
        let is_multi = matches!(asked.what, What::Pair | What::Grow(Growth::FirstChanges, _));
        if ErrorCode::ThrottledOp.wire() == if is_multi && header.err == 0 { error_of_step(body) } else { header.err } {
            let is_growth = matches!(asked.what, What::Grow(..));
            let is_allowed = is_growth || world.was_pressure_severe(self.at, asked.at);
            assert!(is_allowed, "client {}: {asked:?} is rejected below the last level of memory pressure", self.name);
            return world.seen.note(if is_growth {
                "growth rejected"
            } else {
                "rejected under severe memory pressure"
            });
        }
        let zxid = Zxid(header.zxid as u64);
        let before = self.last_zxid;
        assert!(zxid >= before, "client {}: {asked:?} is answered with {zxid} after {before}", self.name);
        let is_new = zxid > before || header.err != 0 || !matches!(asked.what, What::Create(_) | What::Set(_));
        assert!(is_new, "client {}: an earlier response has shown {asked:?}", self.name);
        self.last_zxid = zxid;
        self.watching.seen(&world.check, zxid);
        self.answer(world, &asked, zxid, header.err, body);
    }

    /// A ping may overtake requests that have waited long. Returns true if this reply has, and then takes its request.
    fn take_overtaking_ping(&mut self, world: &World, zxid: Zxid) -> bool {
        let Some(oldest) = self.waiting.front() else { return false };
        if world.now - oldest.at >= LONG_WAIT {
            self.waited_long_at = world.now;
        }
        // Replies to pings look alike, so one that has overtaken another ping may only be noticed at the next.
        let is_in_order = oldest.what == What::Ping && zxid >= self.last_zxid;
        let has_overtaken = !is_in_order && oldest.at < self.waited_long_at;
        let ping = self.waiting.iter().position(|asked| asked.what == What::Ping).filter(|_| has_overtaken);
        ping.and_then(|at| self.waiting.remove(at)).is_some()
    }

    fn event(&mut self, world: &mut World, zxid: i64, body: &[u8]) {
        let event = WatcherEvent::decode(body).expect("servers speak the protocol");
        let kind = EventType::from_wire(event.kind).expect("an event of a node");
        let zxid = (zxid >= 0).then_some(Zxid(zxid as u64));
        world.seen.note(if zxid.is_some() { "watch events" } else { "watch events after a reconnect" });
        self.watching.fired(&world.check, kind, &event.path, zxid);
    }

    fn answer(&mut self, world: &mut World, asked: &Asked, zxid: Zxid, err: i32, body: &[u8]) {
        let name = self.name;
        let who = format_args!("client {name}: {asked:?} with {zxid} ({err})");
        if self.is_read_only() && !self.may_be_read(world, asked, err, who) {
            return;
        }
        match &asked.what {
            What::Read(..) => self.read_is_true(world, who, &asked.what, (zxid, err), body),
            What::SetWatches => self.watching.replayed(&world.check, zxid),
            What::Ping | What::Grow(Growth::Watches, _) => {}
            What::Sync => {
                assert!(zxid >= asked.floor, "{who}: a sync must show what was acknowledged before: {}", asked.floor);
                assert_eq!(err, 0, "{who}");
            }
            What::Reconfigure(members) => self.members_changed(world, asked, *members, (zxid, err), body, who),
            What::Lead(at) => self.leadership_moved(world, asked, *at, err, who),
            _ => self.written(world, asked, zxid, err, body, who),
        }
    }

    fn leadership_moved(&mut self, world: &mut World, asked: &Asked, at: usize, err: i32, who: Arguments<'_>) {
        if err != 0 {
            let allowed = [
                ErrorCode::BadArguments,
                ErrorCode::NoNode,
                ErrorCode::SystemError,
                ErrorCode::ReconfigInProgress,
                ErrorCode::BadVersion,
                ErrorCode::SessionExpired,
            ];
            assert!(allowed.iter().any(|code| *code as i32 == err), "{who}");
            return world.seen.note("leadership transfer rejected");
        }
        assert!(world.led(at) >= asked.at, "{who}: it has last led at {} ms", world.led(at) / MS);
        self.vouched = asked.at;
        world.seen.note("leadership transferred");
    }

    fn members_changed(
        &mut self,
        world: &mut World,
        asked: &Asked,
        members: VoterSet,
        (zxid, err): (Zxid, i32),
        body: &[u8],
        who: Arguments<'_>,
    ) {
        if err != 0 {
            let allowed = [ErrorCode::NewConfigNoQuorum, ErrorCode::SystemError, ErrorCode::SessionExpired];
            assert!(allowed.iter().any(|code| *code as i32 == err), "{who}");
            return world.seen.note("membership change rejected");
        }
        let Ok(Response::Data { data, stat }) = Response::decode(OpCode::Reconfig, body) else { panic!("{who}") };
        let shown = world.check.states.view(CONFIG_PATH, zxid).and_then(|view| view.data.as_deref());
        assert_eq!(data, shown, "{who}: the text is that of the tree");
        let session = self.session.as_ref().expect("an open connection has a session").id;
        let own = world.check.order.transaction_of(session, asked.xid);
        let own = own.unwrap_or_else(|| panic!("{who}: nothing has changed the members"));
        assert!(own <= Zxid(stat.mzxid as u64), "{who}: the text is older than the change");
        self.vouched = asked.at;
        world.seen.note(if members.is_weighted() { "members changed, with groups" } else { "members changed" });
        world.members_changed(members);
    }

    fn written(&mut self, world: &mut World, asked: &Asked, zxid: Zxid, err: i32, body: &[u8], who: Arguments<'_>) {
        let is_multi = matches!(asked.what, What::Pair | What::Heap | What::Grow(Growth::FirstChanges, _));
        let err = if is_multi && err == 0 { error_of_step(body) } else { err };
        if err == 0 && asked.at >= self.wanted_since {
            self.answered = true;
        }
        if err != 0 {
            assert!(zxid >= asked.floor, "{who}: validated against a state older than {}", asked.floor);
            let allowed = [ErrorCode::NoNode, ErrorCode::NodeExists, ErrorCode::SystemError, ErrorCode::SessionExpired];
            let incomplete = matches!(asked.what, What::Restore(_)) && err == ErrorCode::BadArguments as i32;
            let large = asked.what == What::Clear && err == ErrorCode::NotEmpty as i32;
            let unrestorable = matches!(asked.what, What::RestoreSubtree(_))
                && [ErrorCode::Unimplemented, ErrorCode::NoChildrenForEphemerals].map(ErrorCode::wire).contains(&err);
            assert!(incomplete || large || unrestorable || allowed.iter().any(|code| *code as i32 == err), "{who}");
            world.seen.add("restore rejected", u64::from(matches!(asked.what, What::Restore(_))));
            return;
        }
        let Some(Session { id: session, local, .. }) = self.session else { panic!("{who}: without a session") };
        if local && asked.what == What::Close && world.check.order.transaction_of(session, asked.xid).is_none() {
            world.seen.note("local session closed");
            return self.closed();
        }
        world.check.acknowledged(zxid, session, asked.xid);
        assert!(zxid > asked.floor, "{who}: {} had been acknowledged before it was asked for", asked.floor);
        assert!(zxid > self.last_write, "{who}: the write before it was {}", self.last_write);
        self.last_write = zxid;
        self.vouched = asked.at;
        world.seen.note("acknowledged writes");
        let view = |path: &str| world.check.states.view(path, zxid);
        let owns = |path: &str| view(path).is_some_and(|view| view.stat.ephemeral_owner == session.0);
        match &asked.what {
            What::Create(path) => {
                assert!(made(view(path), zxid), "{who}");
                self.owns(owns(path));
            }
            What::Set(path) => {
                let Ok(Response::Stat(stat)) = Response::decode(OpCode::SetData, body) else { panic!("{who}") };
                assert_eq!(Some(stat), view(path).map(|view| view.stat), "{who}");
            }
            What::Delete(path) | What::TryDelete(path) => assert_eq!(view(path), None, "{who}"),
            What::Ensure(path) => {
                assert!(view(path).is_some(), "{who}");
                self.owns(owns(path));
            }
            What::Heap => assert!(view(HEAP).is_some_and(|view| view.stat.pzxid == zxid.wire()), "{who}"),
            What::Clear => {
                assert_eq!(view(HEAP), None, "{who}");
                world.seen.note("subtree deleted");
            }
            What::Pair => {
                let both = PAIR.iter().all(|path| view(path).is_some_and(|view| view.stat.mzxid == zxid.wire()));
                assert!(both, "{who}: a multi must be atomic");
            }
            What::Grow(..) => {}
            What::Sequential => {
                let Ok(Response::Path(Some(path))) = Response::decode(OpCode::Create, body) else { panic!("{who}") };
                assert!(made(view(&path), zxid), "{who}");
                self.owns(owns(&path));
            }
            What::Stage(path, _) => assert!(made(view(path), zxid), "{who}"),
            What::Restore(path) => {
                assert!(world.check.states.was_replaced(asked.floor, zxid), "{who}");
                assert_eq!(view(path), None, "{who}: what was put there for the restore goes with it");
                world.seen.note("restores");
            }
            What::RestoreSubtree(batch) => {
                assert!(world.check.states.format_level() >= LEVEL_SUBTREE_RESTORE, "{who}: before the finalization");
                for znode in batch.znodes.iter().filter(|znode| znode.path != "/") {
                    let View { stat, data } = view(&znode.path).unwrap_or_else(|| panic!("{who}: a znode is missing"));
                    let counter = (stat.cversion + stat.num_children) / 2;
                    assert_eq!(data.as_deref(), znode.data.as_deref(), "{who}");
                    assert!(stat.version >= znode.version && counter >= znode.counter, "{who}: {stat:?}");
                }
                world.seen.note("subtree restored");
            }
            What::Close => self.closed(),
            _ => unreachable!("{who} is no write"),
        }
    }

    /// Notes whether the session has got an ephemeral node: then all servers know it.
    fn owns(&mut self, ephemeral: bool) {
        if let Some(session) = self.session.as_mut().filter(|_| ephemeral) {
            session.local = false;
        }
    }

    /// The session is gone, and all watches with it.
    pub(super) fn closed(&mut self) {
        self.session = None;
        self.closing = false;
        self.watching = Watching::default();
    }

    fn read_is_true(&mut self, world: &World, who: Arguments<'_>, what: &What, (zxid, err): (Zxid, i32), body: &[u8]) {
        let What::Read(op, path, watch) = what else { unreachable!("{who} is no read") };
        let view = world.check.states.view(path, zxid);
        let shown: Option<Stat> = if err == 0 {
            match Response::decode(*op, body) {
                Ok(Response::Data { data, stat }) => {
                    assert_eq!(data, view.and_then(|view| view.data.as_deref()), "{who}");
                    Some(stat)
                }
                Ok(Response::Stat(stat)) => Some(stat),
                Ok(Response::Multi(parts)) => match parts.iter().last() {
                    Some(MultiResult::Data { data, stat }) => {
                        assert_eq!(data, view.and_then(|view| view.data.as_deref()), "{who}");
                        Some(stat)
                    }
                    _ => None,
                },
                Ok(Response::Children2 { children, stat }) => {
                    assert_eq!(children.len(), stat.num_children as usize, "{who}");
                    Some(stat)
                }
                Ok(Response::Listing(listing)) => {
                    assert_eq!(listing.names.len(), listing.stat.num_children as usize, "{who}");
                    for ((name, stat), data) in listing.names.iter().zip(listing.stats.iter()).zip(listing.data.iter())
                    {
                        let view = world.check.states.view(&format!("/{name}"), zxid);
                        // Nodes that are there from the beginning are in no transaction.
                        let shown = view.map_or((stat, data), |view| (view.stat, view.data.as_deref()));
                        assert_eq!((stat, data), shown, "{who}: /{name} is from another state");
                    }
                    Some(listing.stat)
                }
                other => panic!("{who}: {other:?}"),
            }
        } else {
            assert_eq!(err, ErrorCode::NoNode as i32, "{who}");
            None
        };
        // The root has been there before any transaction.
        if path != "/" {
            assert_eq!(shown, view.map(|view| view.stat), "{who}: that is not the state at its zxid");
        }
        if !watch {
            return;
        }
        match (op, shown) {
            (OpCode::GetData | OpCode::Exists, Some(_)) => self.watching.arm(path, Kind::Data, zxid),
            (OpCode::Exists, None) => self.watching.arm(path, Kind::Exists, zxid),
            (OpCode::GetChildren2 | OpCode::ListWithStatsAndData, Some(_)) => {
                self.watching.arm(path, Kind::Child, zxid)
            }
            _ => {}
        }
    }
}

/// Returns true if this transaction has created the node.
fn made(view: Option<&View>, zxid: Zxid) -> bool {
    view.is_some_and(|view| view.stat.czxid == zxid.wire())
}

/// A multi that is refused because of one of its steps says so only in its body.
fn error_of_step(body: &[u8]) -> i32 {
    let Ok(Response::Multi(results)) = Response::decode(OpCode::Multi, body) else { panic!("no answer to a multi") };
    let error = results.iter().find_map(|result| match result {
        MultiResult::Error(error) if error != 0 => Some(error),
        _ => None,
    });
    error.unwrap_or_default()
}

/// Kinds of watches, as a client lists them when it reconnects.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Kind {
    /// On a node that existed.
    Data,
    /// On one that did not.
    Exists,
    /// On the children.
    Child,
}

impl Kind {
    pub(super) const ALL: [Kind; 3] = [Kind::Data, Kind::Exists, Kind::Child];

    fn is_triggered_by(self, event: EventType) -> bool {
        match self {
            Kind::Data | Kind::Exists => event != EventType::NodeChildrenChanged,
            Kind::Child => matches!(event, EventType::NodeChildrenChanged | EventType::NodeDeleted),
        }
    }
}

/// Watches of a client, and the events that it must receive: one for each watch, for a change that happened, before the
/// client sees anything newer; after a reconnect, events for the changes made meanwhile.
#[derive(Default)]
pub(crate) struct Watching {
    /// Watches, and the zxid of the answer that left each.
    armed: BTreeMap<(String, Kind), Zxid>,
    /// Last zxid that the client had seen before it reconnected, until the new server has confirmed the watches.
    pub(crate) replaying: Option<Zxid>,
}

impl Watching {
    /// Notes a watch that an answer of this zxid has left.
    pub(crate) fn arm(&mut self, path: &str, kind: Kind, at: Zxid) {
        // To the server these two are one.
        match kind {
            Kind::Data => self.armed.remove(&(path.to_owned(), Kind::Exists)),
            Kind::Exists => self.armed.remove(&(path.to_owned(), Kind::Data)),
            Kind::Child => None,
        };
        self.armed.insert((path.to_owned(), kind), at);
    }

    pub(super) fn paths(&self, kind: Kind) -> Vec<Cow<'static, str>> {
        let of_kind = self.armed.keys().filter(|(_, armed)| *armed == kind);
        of_kind.map(|(path, _)| Cow::Owned(path.clone())).collect()
    }

    /// Checks an event that has come. `zxid` is that of the change, or none for events after a reconnect.
    pub(crate) fn fired(&mut self, check: &Check, event: EventType, path: &str, zxid: Option<Zxid>) {
        let mut used = false;
        for kind in Kind::ALL.into_iter().filter(|kind| kind.is_triggered_by(event)) {
            let Some(since) = self.armed.remove(&(path.to_owned(), kind)) else { continue };
            used = true;
            match zxid {
                Some(zxid) => {
                    let mut triggers =
                        check.states.changed(path, since, zxid).filter(|(_, what)| kind.is_triggered_by(*what));
                    let first = triggers.next().map(|(zxid, _)| zxid);
                    assert_eq!(
                        first,
                        Some(zxid),
                        "{event:?} of {path} (watched since {since}) is not the first change"
                    );
                    let happened = check.states.changed(path, since, zxid).any(|(at, did)| at == zxid && did == event);
                    assert!(happened, "{event:?} of {path} at {zxid} has not happened");
                }
                None => assert!(self.replaying.is_some(), "{event:?} of {path} without a zxid or a reconnect"),
            }
        }
        assert!(used, "{event:?} of {path}, which nobody watches");
    }

    /// Checks an answer that shows the state of this zxid: the events of all watched changes through it must have come
    /// before.
    pub(crate) fn seen(&self, check: &Check, through: Zxid) {
        if self.replaying.is_some() {
            return;
        }
        for ((path, kind), since) in &self.armed {
            let missed = check.states.changed(path, *since, through).find(|(_, what)| kind.is_triggered_by(*what));
            assert_eq!(missed, None, "{path} was watched ({kind:?}) since {since}; a response already shows {through}");
        }
    }

    /// Checks the moment at which the server knows the watches again: the events of all changes made while the client
    /// was away must have come.
    pub(crate) fn replayed(&mut self, check: &Check, at: Zxid) {
        let Some(seen) = self.replaying.take() else { return };
        for ((path, kind), since) in &mut self.armed {
            let view = check.states.view(path, at);
            // Then the zxids of a node do not tell whether it is another one.
            let replaced = check.states.was_replaced(seen, at);
            let quiet = match kind {
                Kind::Data => !replaced && view.is_some_and(|view| view.stat.mzxid <= seen.wire()),
                Kind::Exists => view.is_none(),
                Kind::Child => !replaced && (path == "/" || view.is_some_and(|view| view.stat.pzxid <= seen.wire())),
            };
            assert!(
                quiet,
                "{path} is watched ({kind:?}) and changed between {seen} and {at}, but no watch event was sent"
            );
            *since = at;
        }
    }
}
