//! Requests that are answered from this server's tree and watches.
//!
//! Source of the order of checks: `FinalRequestProcessor.processRequest`.

use super::Frontend;
use super::dialect::Dialect;
use super::stats::path_of;
use super::walks::{Walk, count_descendants};
use crate::acl::{ANY_SASL_USER, Acl, AclRef, Id, SCANNED_MAX, allows, perms, user_name};
use crate::error_code::ErrorCode;
use crate::ids::{ConnId, Instant, SessionId, Stat, Zxid};
use crate::jute::clickhouse::{ListChildren, Part, read_parts};
use crate::jute::{
    self, AclItem, ClientInfo, DecodeError, Item, MultiRead, MultiResult, OpCode, ReplyFrame, ReplyHeader, ReplyPart,
    Request,
};
use crate::tree::{CONFIG_PATH, Tree, View, ViewNode};
use crate::watch::{WatchKind, WatcherType};
use crate::work::{self, Work};
use core::cell::Cell;
use smallvec::SmallVec;
use std::borrow::Cow;
use std::sync::Arc;

/// A read request.
#[derive(Clone, Copy)]
pub(super) struct Read<'a> {
    pub(super) xid: i32,
    pub(super) op: OpCode,
    pub(super) body: &'a [u8],
    /// Time of arrival.
    pub(super) since: Instant,
}

/// Outcome of one slice of a read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Step {
    Done,
    Paused,
}

/// What a read needs to continue in its next slice.
#[derive(Debug, Default)]
pub(super) struct Progress {
    has_begun: bool,
    /// Of a multiRead or setWatches: the offset of the current part in the request's body, and the parts left in its list.
    pub(super) offset: usize,
    pub(super) parts_left: usize,
    pub(super) lists_begun: usize,
    /// The current part in the reply to a multiRead.
    part: Option<ReplyPart>,
    walk: Option<Walk>,
    /// The running listing has set a watch, which must go if the listing fails.
    has_set_watch: bool,
    /// Offsets in the request's body of the parts that have set a new watch; 0 for a single read.
    pub(super) watching_parts: SmallVec<[usize; 2]>,
    /// Events that follow the reply: their znodes changed before the read came to set its watch.
    pub(super) late_events: Vec<u8>,
}

/// Who reads which state, and how much of the slice is used.
pub(super) struct Reader<'a> {
    pub(super) conn: ConnId,
    pub(super) session: SessionId,
    pub(super) dialect: Dialect,
    auth: &'a [Id],
    pub(super) view: View<'a>,
    /// Work of this slice, without the bytes of the reply.
    work: Cell<Work>,
    quantum: Work,
    /// Length of the reply when the slice began.
    reply_before: usize,
}

impl<'a> Reader<'a> {
    /// Returns a reader that has no connection, and so can set no watch.
    pub(super) const fn without_connection(auth: &'a [Id], view: View<'a>) -> Reader<'a> {
        let conn = ConnId { frontend: u8::MAX, slot: u32::MAX, generation: 0 };
        let (session, dialect) = (SessionId::NONE, Dialect::ZooKeeper);
        Reader { conn, session, dialect, auth, view, work: Cell::new(0), quantum: Work::MAX, reply_before: 0 }
    }

    /// Counts work, and returns true if the slice is used up.
    pub(super) fn spend(&self, work: Work) -> bool {
        self.work.set(self.work.get() + work);
        self.work.get() >= self.quantum
    }

    pub(super) fn is_out_of_work(&self, reply: &ReplyFrame<'_>) -> bool {
        self.work.get() + work::reply(reply.len().saturating_sub(self.reply_before)) >= self.quantum
    }
}

/// Returns the price of checking an ACL.
pub(super) fn acl_work(acl: &AclRef, identities: &[Id]) -> Work {
    acl.as_ref().map_or(0, |entries| (entries.len().min(SCANNED_MAX) * identities.len()) as Work * work::NODE)
}

impl Frontend {
    /// Answers a read at the head of its connection's queue, or begins to.
    pub(super) fn read(&mut self, id: ConnId, read: &Read<'_>, tree: &Tree) {
        let Some(mut out) = self.out(id).map(core::mem::take) else { return };
        let (start, mut progress) = (out.len(), Progress::default());
        let step = self.read_slice(id, read, (View::current(tree), tree.last_zxid()), &mut progress, &mut out);
        let unfinished = (step == Step::Paused).then(|| out.split_off(start));
        let bytes = out.len() - start;
        if let Some(conn) = self.conn(id) {
            *conn.buffer() = out;
        }
        match unfinished {
            Some(reply) => self.pause_read(id, read, progress, reply, tree),
            None => self.note_read(id, read, tree.last_zxid().wire(), bytes),
        }
    }

    pub(super) fn note_read(&mut self, id: ConnId, read: &Read<'_>, zxid: i64, bytes: usize) {
        self.congestion.produced(bytes);
        self.note_answer(id, (read.op.wire(), reply_xid(read)), zxid, read.since, bytes);
        self.note_slow(id, read.op.wire(), read.since, None, || path_of(read.op, read.body));
    }

    /// Runs one slice of a read, and charges it. The first slice appends to `out`; for later ones `out` has only what the
    /// earlier ones have written.
    pub(super) fn read_slice(
        &mut self,
        id: ConnId,
        read: &Read<'_>,
        (view, zxid): (View<'_>, Zxid),
        progress: &mut Progress,
        out: &mut Vec<u8>,
    ) -> Step {
        let Some(conn) = self.peek(id) else { return Step::Done };
        let (session, auth, dialect) = (conn.session, Arc::clone(&conn.auth), conn.dialect);
        let (before, quantum) = (out.len(), self.quantum());
        let reply_before = if progress.has_begun { before } else { 0 };
        let reader =
            Reader { conn: id, session, dialect, auth: &auth, view, work: Cell::new(0), quantum, reply_before };
        let step = self.decode_and_answer(&reader, read, zxid.wire(), progress, out);
        let work = reader.work.get() + work::reply(out.len().saturating_sub(before));
        self.charge(id, read.op.variant_name(), work);
        step
    }

    fn decode_and_answer(
        &mut self,
        reader: &Reader<'_>,
        read: &Read<'_>,
        zxid: i64,
        progress: &mut Progress,
        out: &mut Vec<u8>,
    ) -> Step {
        let (Read { op, body, .. }, xid) = (*read, reply_xid(read));
        let dialect = reader.dialect;
        let has_begun = core::mem::replace(&mut progress.has_begun, true);
        // Requests of many parts are validated once, and then read part by part.
        let decoded = match op {
            OpCode::MultiRead | OpCode::SetWatches | OpCode::SetWatches2 if has_begun => Ok(None),
            OpCode::MultiRead if dialect != Dialect::ZooKeeper => {
                read_parts(body).map(|parts| Some(Request::MultiReadOfParts(parts))).map_err(DecodeError::Malformed)
            }
            _ => Request::decode(op.wire(), body).map(Some),
        };
        let request = match decoded {
            Ok(request) => request,
            Err(error) => {
                let refusal = error.refusal(op.wire());
                if refusal.close {
                    self.close(reader.conn);
                }
                dialect.reject_malformed(out, xid, zxid, refusal);
                return Step::Done;
            }
        };
        if matches!(op, OpCode::SetWatches | OpCode::SetWatches2) {
            // A rejection has no zxid: the client would restore its watches from there next time, and miss changes.
            if let Some(Request::SetWatches(watches) | Request::SetWatches2(watches)) = &request
                && let Err(error) = self.admits_restored_watches(reader.conn, watches)
            {
                dialect.reject(out, xid, 0, error);
                return Step::Done;
            }
            // Admission reserves nothing, and many connections may be restoring their watches.
            if has_begun && let Err(error) = self.admits_more_restored_watches(reader.conn) {
                dialect.reject(out, xid, 0, error);
                return Step::Done;
            }
            let step = self.set_watches(reader, (body, if op == OpCode::SetWatches { 3 } else { 5 }), progress, out);
            if step == Step::Done {
                ReplyFrame::bare(out, xid, zxid, ErrorCode::Ok);
            }
            return step;
        }
        let mut reply = if has_begun { ReplyFrame::resume(out) } else { ReplyFrame::begin(out, xid) };
        match &request {
            Some(Request::MultiRead(parts)) => progress.parts_left = parts.len(),
            Some(Request::MultiReadOfParts(parts)) => progress.parts_left = parts.len(),
            _ => {}
        }
        let answered = match request.filter(|_| op != OpCode::MultiRead) {
            Some(request) => self.answer_read(reader, &request, progress, &mut reply),
            None => self.multi_read(reader, body, progress, &mut reply),
        };
        match answered {
            Ok(Step::Paused) => reply.suspend(),
            Ok(Step::Done) => reply.finish(zxid, ErrorCode::Ok),
            Err(error) => {
                drop(reply);
                dialect.reject(out, xid, zxid, error);
                // A single `exists` fails and watches.
                if op != OpCode::Exists {
                    self.withdraw_watches(reader.conn, (op, body), progress);
                }
                if has_begun {
                    out.shrink_to_fit();
                }
            }
        }
        answered.unwrap_or(Step::Done)
    }

    /// Answers the parts of a multiRead. In ClickHouse Keeper's form each part has the body that it has alone, and none if it
    /// fails. A short request can ask for the same large znode many times, so the reply's length is checked while it grows.
    fn multi_read(
        &mut self,
        reader: &Reader<'_>,
        body: &[u8],
        progress: &mut Progress,
        reply: &mut ReplyFrame<'_>,
    ) -> Result<Step, ErrorCode> {
        let keeper = reader.dialect != Dialect::ZooKeeper;
        while progress.parts_left > 0 {
            let mut rest = jute::Reader::new(&body[progress.offset..]);
            let request = match keeper {
                true => Part::read(&mut rest).map(|Part(request)| request),
                false => MultiRead::read(&mut rest).map(|read| match read {
                    MultiRead::GetData { path, .. } => Request::GetData { path, watch: false },
                    MultiRead::GetChildren { path, .. } => Request::GetChildren { path, watch: false },
                }),
            };
            let request = request.expect("the request was validated in its first slice");
            let part = progress.part.take().unwrap_or_else(|| reply.begin_part(request.op()));
            let answered = match &request {
                // In ZooKeeper's form the dialect's znodes do not exist.
                Request::GetData { path, .. } if !keeper => self.get_data(reader, path, reply).map(|()| Step::Done),
                _ => self.answer_read(reader, &request, progress, reply),
            };
            match answered {
                Ok(Step::Done) => {}
                Ok(Step::Paused) => {
                    progress.part = Some(part);
                    return answered;
                }
                Err(error) if keeper => reply.fail_part(part, reader.dialect.code(error)),
                Err(ErrorCode::SystemError) => return answered,
                Err(error) => {
                    reply.remove_part(part);
                    reply.multi_result(&MultiResult::Error(reader.dialect.code(error)));
                }
            }
            self.admits_reply(reply)?;
            (progress.parts_left, progress.walk) = (progress.parts_left - 1, None);
            progress.offset = body.len() - rest.rest().len();
            reader.spend(work::REQUEST / 2);
            if progress.parts_left > 0 && reader.is_out_of_work(reply) {
                return Ok(Step::Paused);
            }
        }
        reply.multi_end();
        Ok(Step::Done)
    }

    /// Answers a single read, or continues `progress.walk`.
    fn answer_read(
        &mut self,
        reader: &Reader<'_>,
        request: &Request<'_>,
        progress: &mut Progress,
        reply: &mut ReplyFrame<'_>,
    ) -> Result<Step, ErrorCode> {
        if progress.walk.is_none() && self.answer_keeper_node(reader, request, reply) {
            return Ok(Step::Done);
        }
        let watch = watch_of(request).filter(|_| progress.walk.is_none());
        if watch.is_some_and(|(path, kind)| !self.admits_watch(reader.conn, path, kind)) {
            return Err(ErrorCode::ThrottledOp);
        }
        match request {
            Request::Ping => {}
            Request::GetData { path, watch } => {
                self.get_data(reader, path, reply)?;
                if *watch {
                    self.watch(reader, path, WatchKind::Data, progress);
                }
            }
            Request::Exists { path, .. } if path.contains('\0') => return Err(ErrorCode::BadArguments),
            Request::Exists { path, watch } => {
                let node = self.readable(reader, path);
                // A missing znode can be watched; one that the client may not read cannot.
                if *watch && !matches!(node, Err(ErrorCode::NoAuth)) {
                    self.watch(reader, path, WatchKind::Data, progress);
                }
                reply.stat(&self.shown_stat(path, &node?));
            }
            Request::GetChildren { path, watch } | Request::GetChildren2 { path, watch } => {
                let list = ListChildren { path: Cow::Borrowed(path), watch: *watch, filter: 0, with: None };
                return self.get_children(reader, (&list, request.op() == OpCode::GetChildren2), progress, reply);
            }
            Request::ListChildren(list) => return self.get_children(reader, (list, true), progress, reply),
            Request::ListRecursive { path, limit } => {
                let top = self.walked(reader, path, progress)?;
                return self.list_recursive(reader, (path, *limit), top, &mut progress.walk, reply);
            }
            Request::GetAllChildrenNumber { path } => {
                let top = self.walked(reader, path, progress)?;
                return Ok(count_descendants(reader, top, &mut progress.walk, reply));
            }
            Request::GetEphemerals { prefix } => {
                // Whitespace is part of the prefix, but a prefix of whitespace alone selects all nodes, as "/" does.
                let prefix = prefix.as_deref().filter(|p| !matches!(p.trim(), "" | "/")).unwrap_or_default();
                reader.spend(if progress.walk.is_some() { work::bytes(prefix.len()) } else { 0 });
                return self.list_ephemerals(reader, prefix, &mut progress.walk, reply);
            }
            Request::GetAcl { path } => self.get_acl(reader, path, reply)?,
            Request::CheckNotExists { path, version } => self.check_not_exists(reader, path, *version)?,
            Request::CheckStat(check) => self.check_stat(reader, check)?,
            Request::AddWatch { path, mode } => {
                let kind = match mode {
                    0 => WatchKind::Persistent,
                    1 => WatchKind::Recursive,
                    _ => return Err(ErrorCode::MarshallingError),
                };
                self.watches.add(reader.conn.slot, path, kind);
                reply.body(&crate::jute::Response::AddWatch(0));
            }
            Request::RemoveWatches { path, kind } => {
                let which = WatcherType::from_wire(*kind).ok_or(ErrorCode::MarshallingError)?;
                if !self.watches.remove(reader.conn.slot, path, which) {
                    return Err(ErrorCode::NoWatcher);
                }
            }
            Request::CheckWatches { path, kind } => {
                let which = WatcherType::from_wire(*kind).ok_or(ErrorCode::MarshallingError)?;
                if !self.watches.contains(reader.conn.slot, path, which) {
                    return Err(ErrorCode::NoWatcher);
                }
            }
            Request::WhoAmI => {
                let told = reader.auth.iter().filter(|who| &*who.scheme != ANY_SASL_USER);
                reply.vector(told.map(client_info));
            }
            _ => return Err(ErrorCode::MarshallingError),
        }
        Ok(Step::Done)
    }

    pub(super) fn may(&self, reader: &Reader<'_>, acl: &AclRef, perm: i32) -> bool {
        reader.spend(acl_work(acl, reader.auth));
        self.config.skip_acl || allows(acl, perm, reader.auth)
    }

    pub(super) fn readable<'t>(&self, reader: &Reader<'t>, path: &str) -> Result<ViewNode<'t>, ErrorCode> {
        reader.spend(path.len() as Work);
        let node = reader.view.get(path).ok_or(ErrorCode::NoNode)?;
        if self.may(reader, node.acl(), perms::READ) { Ok(node) } else { Err(ErrorCode::NoAuth) }
    }

    /// Returns the znode below which a read walks. Its ACL is checked in the first slice only.
    fn walked<'t>(&self, reader: &Reader<'t>, path: &str, progress: &Progress) -> Result<ViewNode<'t>, ErrorCode> {
        if progress.walk.is_none() {
            return self.readable(reader, path);
        }
        reader.spend(path.len() as Work);
        reader.view.get(path).ok_or(ErrorCode::NoNode)
    }

    fn get_data(&self, reader: &Reader<'_>, path: &str, reply: &mut ReplyFrame<'_>) -> Result<(), ErrorCode> {
        let node = self.readable(reader, path)?;
        reply.data(self.shown_data(path, &node), &self.shown_stat(path, &node));
        Ok(())
    }

    /// The watch is set before the listing begins, so that it fires for changes during a long one.
    fn get_children(
        &mut self,
        reader: &Reader<'_>,
        (list, with_stat): (&ListChildren<'_>, bool),
        progress: &mut Progress,
        reply: &mut ReplyFrame<'_>,
    ) -> Result<Step, ErrorCode> {
        let parent = self.walked(reader, &list.path, progress)?;
        if progress.walk.is_none() {
            progress.has_set_watch = list.watch && self.watch(reader, &list.path, WatchKind::Child, progress);
        }
        let listed = self.list_children(reader, (list, with_stat), parent, &mut progress.walk, reply);
        if listed.is_err() && progress.has_set_watch {
            self.unwatch_children(reader, &list.path, progress);
        }
        listed
    }

    fn get_acl(&self, reader: &Reader<'_>, path: &str, reply: &mut ReplyFrame<'_>) -> Result<(), ErrorCode> {
        let node = reader.view.get(path).ok_or(ErrorCode::NoNode)?;
        if !self.may(reader, node.acl(), perms::READ | perms::ADMIN) {
            return Err(ErrorCode::NoAuth);
        }
        reply.vector(self.shown_acl(reader, node.acl()));
        reply.stat(&self.shown_stat(path, &node));
        Ok(())
    }

    /// Returns the entries of an ACL as this reader sees them.
    pub(super) fn shown_acl<'t>(&self, reader: &Reader<'_>, acl: &'t AclRef) -> Vec<AclItem<'t>> {
        let Some(entries) = acl else { return crate::jute::OPEN_ACL.iter().collect() };
        let whole = self.may(reader, acl, perms::ADMIN);
        let shown = |entry: &'t Acl| {
            // Only clients that may change the ACL see password hashes.
            let hidden = !whole && &*entry.scheme == "digest" && entry.id.contains(':');
            let id = if hidden {
                Cow::Owned(format!("{}:x", entry.id.split(':').next().unwrap_or_default()))
            } else {
                Cow::Borrowed(&*entry.id)
            };
            AclItem { perms: entry.perms, scheme: Some(Cow::Borrowed(&entry.scheme)), id: Some(id) }
        };
        entries.iter().map(shown).collect()
    }
}

fn reply_xid(read: &Read<'_>) -> i32 {
    if read.op == OpCode::Ping { ReplyHeader::PING } else { read.xid }
}

/// Returns the watch that a single read asks for.
pub(super) fn watch_of<'r>(request: &'r Request<'_>) -> Option<(&'r str, WatchKind)> {
    match request {
        Request::GetData { path, watch: true } | Request::Exists { path, watch: true } => Some((path, WatchKind::Data)),
        Request::GetChildren { path, watch: true }
        | Request::GetChildren2 { path, watch: true }
        | Request::ListChildren(ListChildren { path, watch: true, .. }) => Some((path, WatchKind::Child)),
        Request::AddWatch { path, mode: 1 } => Some((path, WatchKind::Recursive)),
        Request::AddWatch { path, .. } => Some((path, WatchKind::Persistent)),
        _ => None,
    }
}

/// Returns an identity as `whoAmI` shows it: of the digest scheme only the user, and no name for the super user.
fn client_info(who: &Id) -> ClientInfo<'_> {
    ClientInfo { scheme: Cow::Borrowed(&who.scheme), user: Cow::Borrowed(user_name(who)) }
}

// `/zookeeper/config` shows the members of the ensemble: those in the tree or, until it has any, those in this server's
// configuration. Servers whose configurations differ for a while still have equal trees.
//
// Source: `ZKDatabase.initConfigInZKDatabase`, which writes it into the tree of each server by itself.

/// Members of the ensemble as clients read them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Members {
    /// Lines of the form `server.N=host:port:port:role;host:port`, and `version=0`.
    pub text: Arc<str>,
    /// Time at which the server loaded the configuration, by the wall clock, in milliseconds since 1970.
    pub since: i64,
}

impl Frontend {
    /// Returns the configured members if they are shown in place of this node's data: the tree has none.
    fn members_at(&self, path: &str, node: &ViewNode<'_>) -> Option<&Members> {
        self.config.members.as_ref().filter(|_| path == CONFIG_PATH && !node.is_membership())
    }

    /// Returns a node's data as clients see it.
    pub(super) fn shown_data<'a>(&'a self, path: &str, node: &ViewNode<'a>) -> Option<&'a [u8]> {
        self.members_at(path, node).map_or_else(|| node.data(), |members| Some(members.text.as_bytes()))
    }

    /// Returns a node's stat as clients see it. As in ZooKeeper, the members have version -1 and the zxid of their last
    /// change.
    pub(super) fn shown_stat(&self, path: &str, node: &ViewNode<'_>) -> Stat {
        let mut stat = node.stat();
        if path == CONFIG_PATH && node.is_membership() {
            stat.version = -1;
        }
        self.members_at(path, node).map_or(stat, |members| Stat {
            mzxid: 0,
            mtime: members.since,
            version: -1,
            data_length: i32::try_from(members.text.len()).unwrap_or(i32::MAX),
            ..stat
        })
    }
}
