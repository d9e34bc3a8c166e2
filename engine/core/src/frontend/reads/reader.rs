//! Runs one slice of a read against a view of the tree and the watches.
//!
//! Source of the order of checks: `FinalRequestProcessor.processRequest`.

use super::listing_cache::ListingCache;
use super::progress::{Progress, Read, Slice, Step};
use super::shown_values::values_of;
use super::viewer::Viewer;
use crate::acl::{ANY_SASL_USER, Id, perms, user_name};
use crate::defect::inject_bug;
use crate::error_code::ErrorCode;
use crate::frontend::admission::{Memory, Usage, WatchMemory};
use crate::frontend::monitoring::LimitCounts;
use crate::frontend::protocol::Dialect;
use crate::ids::SessionId;
use crate::jute::clickhouse::{ListChildren, Part, read_parts};
use crate::jute::{
    self, ClientInfo, DecodeError, Item, MultiRead, MultiResult, OpCode, ReplyFrame, Request, Response, SetWatches,
};
use crate::tree::ViewNode;
use crate::watch::{WatchKind, WatchTable, WatcherType};
use crate::work::{self, Work};
use std::borrow::Cow;

/// Length above which a setWatches may be one of several. Clients split their watches into requests of 128 KiB, and the
/// Java client sends the remainder first.
const SINGLE_SET_WATCHES_BYTES: usize = 1 << 10;

/// The connection that reads.
pub struct Requester {
    pub slot: u32,
    pub session: SessionId,
    pub dialect: Dialect,
    /// The connection has opened its session, instead of resuming it.
    pub has_new_session: bool,
    /// The zxid with which the client has resumed its session, while it has only restored watches since.
    pub resumed_at: Option<i64>,
}

/// What a frontend lends to each of its reads.
pub struct Shared<'a> {
    pub watches: &'a mut WatchTable,
    pub listings: &'a mut ListingCache,
    pub limit_counts: &'a mut LimitCounts,
    pub memory: &'a Memory,
    pub watch_memory: &'a mut WatchMemory,
    /// What the other frontends hold.
    pub others: &'a Usage,
    pub slice: Slice,
}

/// What the frontend must do after a slice.
#[derive(Clone, Copy, Default)]
pub struct Effects {
    /// Work to charge, with the bytes of the reply.
    pub work: Work,
    /// The connection closes after the reply.
    pub closes: bool,
    /// The read has failed: see [`Progress::withdraw_watches`].
    pub withdraws_watches: bool,
    /// The client has asked for the extensions of ClickHouse Keeper.
    pub switches_dialect: bool,
}

pub struct Reader<'a> {
    pub(super) viewer: Viewer<'a, 'a>,
    pub(super) requester: Requester,
    pub(super) shared: Shared<'a>,
    pub(super) effects: Effects,
    /// Length of the reply when the slice began.
    reply_before: usize,
    is_first_slice: bool,
}

impl<'a> Reader<'a> {
    pub fn new(viewer: Viewer<'a, 'a>, requester: Requester, shared: Shared<'a>) -> Reader<'a> {
        Reader { viewer, requester, shared, effects: Effects::default(), reply_before: 0, is_first_slice: true }
    }

    /// Runs the slice. The first one appends to `out`; for later ones `out` has only what the earlier ones wrote.
    pub fn run(&mut self, read: &Read<'_>, zxid: i64, progress: &mut Progress, out: &mut Vec<u8>) -> (Step, Effects) {
        let before = out.len();
        self.is_first_slice = progress.dialect.is_none();
        self.requester.dialect = *progress.dialect.get_or_insert(self.requester.dialect);
        self.reply_before = if self.is_first_slice { 0 } else { before };
        let step = self.decode_and_answer(read, zxid, progress, out);
        let Slice { quantum, is_overtaken } = self.shared.slice;
        // A single read that has begun has its watch.
        let mut has_watches_left = self.is_first_slice && read.op == OpCode::MultiRead && quantum.is_some();
        inject_bug!(self.viewer.config.defects, MultiReadWatchesLate => has_watches_left = false);
        if step == Step::Paused && (is_overtaken || has_watches_left) {
            self.set_watches_ahead(read, progress);
        }
        if step == Step::Paused && is_overtaken {
            // Its watches are never withdrawn: later requests may have asked for the same ones.
            progress.watching_parts.clear();
            progress.is_overtaken = true;
            progress.values = values_of(read.op, read.body, self.viewer.view);
            self.viewer.spend(progress.values.len() as Work * work::EVENT);
        }
        (step, Effects { work: self.viewer.work() + work::reply(out.len().saturating_sub(before)), ..self.effects })
    }

    pub(super) fn is_out_of_work(&self, reply: &ReplyFrame<'_>) -> bool {
        self.viewer.work() + work::reply(reply.len().saturating_sub(self.reply_before)) >= self.quantum()
    }

    pub(super) fn quantum(&self) -> Work {
        self.shared.slice.quantum.unwrap_or(0)
    }

    /// Returns an error if a reply has become too long, and counts it.
    pub(super) fn admits_reply(&mut self, reply: &ReplyFrame<'_>) -> Result<(), ErrorCode> {
        if reply.len() <= self.shared.memory.longest_reply() {
            return Ok(());
        }
        self.shared.limit_counts.replies_refused += 1;
        Err(ErrorCode::SystemError)
    }

    fn decode_and_answer(&mut self, read: &Read<'_>, zxid: i64, progress: &mut Progress, out: &mut Vec<u8>) -> Step {
        let (Read { op, body, .. }, xid, dialect) = (*read, read.reply_xid(), self.requester.dialect);
        let has_begun = !self.is_first_slice;
        // A multiRead is validated once, and then read part by part.
        let decoded = match op {
            OpCode::MultiRead if has_begun => Ok(None),
            OpCode::MultiRead if dialect == Dialect::ClickHouse => {
                read_parts(body).map(|parts| Some(Request::MultiReadOfParts(parts))).map_err(DecodeError::Malformed)
            }
            _ => Request::decode(op.wire(), body).map(Some),
        };
        let request = match decoded {
            Ok(request) => request,
            Err(error) => {
                let refusal = error.refusal(op.wire());
                self.effects.closes = refusal.close;
                dialect.reject_malformed(out, xid, zxid, refusal);
                return Step::Done;
            }
        };
        if let Some(Request::SetWatches(watches) | Request::SetWatches2(watches)) = &request {
            inject_bug!(self.viewer.config.defects, WatchesRestoredLate => if !has_begun { return Step::Paused });
            self.answer_set_watches(read, watches, zxid, out);
            return Step::Done;
        }
        let mut reply = if has_begun { ReplyFrame::resume(out) } else { ReplyFrame::begin(out, xid) };
        match &request {
            Some(Request::MultiRead(parts)) => progress.parts_left = parts.len(),
            Some(Request::MultiReadOfParts(parts)) => progress.parts_left = parts.len(),
            _ => {}
        }
        let answered = match request.filter(|_| op != OpCode::MultiRead) {
            _ if self.shared.slice.quantum.is_none() => Ok(Step::Paused),
            Some(request) => self.answer_read(&request, progress, &mut reply),
            None => self.multi_read(body, progress, &mut reply),
        };
        match answered {
            Ok(Step::Paused) => reply.suspend(),
            Ok(Step::Done) => reply.finish(zxid, ErrorCode::Ok),
            Err(error) => {
                drop(reply);
                dialect.reject(out, xid, zxid, error);
                // A single `exists` fails and watches.
                self.effects.withdraws_watches = op != OpCode::Exists;
                if has_begun {
                    out.shrink_to_fit();
                }
            }
        }
        answered.unwrap_or(Step::Done)
    }

    /// A client restores its watches from the zxid of its last reply, so this one must not show a state whose events
    /// are still to come: they would be lost if the connection broke now.
    fn answer_set_watches(&mut self, read: &Read<'_>, watches: &SetWatches<'_>, zxid: i64, out: &mut Vec<u8>) {
        let resumed_at = self.requester.resumed_at.map(|at| at.min(watches.relative_zxid));
        if !self.admits_restored_watches(watches) {
            return self.requester.dialect.reject(out, read.xid, resumed_at.unwrap_or(0), ErrorCode::ThrottledOp);
        }
        self.set_watches(watches, out);
        let shown = resumed_at.filter(|_| read.body.len() > SINGLE_SET_WATCHES_BYTES).unwrap_or(zxid);
        ReplyFrame::bare(out, read.xid, shown, ErrorCode::Ok);
    }

    /// Answers the parts of a multiRead. In ClickHouse Keeper's form each part has the body that it has alone, and none
    /// if it fails. A short request can ask for the same large znode many times, so the reply's length is checked while
    /// it grows.
    fn multi_read(
        &mut self,
        body: &[u8],
        progress: &mut Progress,
        reply: &mut ReplyFrame<'_>,
    ) -> Result<Step, ErrorCode> {
        let is_clickhouse = self.requester.dialect == Dialect::ClickHouse;
        while progress.parts_left > 0 {
            let mut rest = jute::Reader::new(&body[progress.offset..]);
            let request = match is_clickhouse {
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
                Request::GetData { path, .. } if !is_clickhouse => self.get_data(path, reply).map(|()| Step::Done),
                _ => self.answer_read(&request, progress, reply),
            };
            match answered {
                Ok(Step::Done) => {}
                Ok(Step::Paused) => {
                    progress.part = Some(part);
                    return answered;
                }
                Err(error) if is_clickhouse => reply.fail_part(part, self.requester.dialect.code(error)),
                Err(ErrorCode::SystemError) => return answered,
                Err(error) => {
                    reply.remove_part(part);
                    reply.multi_result(&MultiResult::Error(self.requester.dialect.code(error)));
                }
            }
            self.admits_reply(reply)?;
            (progress.parts_left, progress.walk) = (progress.parts_left - 1, None);
            progress.offset = body.len() - rest.rest().len();
            self.viewer.spend(work::REQUEST / 2);
            if progress.parts_left > 0 && self.is_out_of_work(reply) {
                return Ok(Step::Paused);
            }
        }
        reply.multi_end();
        Ok(Step::Done)
    }

    /// Answers a single read, or continues `progress.walk`.
    fn answer_read(
        &mut self,
        request: &Request<'_>,
        progress: &mut Progress,
        reply: &mut ReplyFrame<'_>,
    ) -> Result<Step, ErrorCode> {
        if progress.walk.is_none() && self.answer_virtual_node(request, reply) {
            return Ok(Step::Done);
        }
        let watch = watch_of(request).filter(|_| progress.walk.is_none());
        let is_rejected = match &progress.rejected_watches {
            Some(rejected) => rejected.binary_search(&progress.offset).is_ok(),
            None => watch.is_some_and(|(path, kind)| !self.admits_watch(path, kind)),
        };
        if is_rejected {
            return Err(ErrorCode::ThrottledOp);
        }
        match request {
            Request::Ping => {}
            Request::GetData { path, watch } => {
                self.get_data(path, reply)?;
                if *watch {
                    self.watch(path, WatchKind::Data, progress);
                }
            }
            Request::Exists { path, .. } if path.contains('\0') => return Err(ErrorCode::BadArguments),
            Request::Exists { path, watch } => {
                let node = self.viewer.readable(path);
                // A missing znode can be watched; one that the client may not read cannot.
                if *watch && !matches!(node, Err(ErrorCode::NoAuth)) {
                    self.watch(path, WatchKind::Data, progress);
                }
                reply.stat(&self.viewer.shown_stat(path, &node?));
            }
            Request::GetChildren { path, watch } | Request::GetChildren2 { path, watch } => {
                let list = ListChildren { path: Cow::Borrowed(path), watch: *watch, filter: 0, with: None };
                return self.get_children((&list, request.op() == OpCode::GetChildren2), progress, reply);
            }
            Request::ListChildren(list) => return self.get_children((list, true), progress, reply),
            Request::ListRecursive { path, limit } => {
                let top = self.walked(path, progress)?;
                return self.list_recursive((path, *limit), top, &mut progress.walk, reply);
            }
            Request::GetAllChildrenNumber { path } => {
                let top = self.walked(path, progress)?;
                return Ok(self.count_descendants(top, &mut progress.walk, reply));
            }
            Request::GetEphemerals { prefix } => {
                // Whitespace is part of the prefix, but a prefix of whitespace alone selects all nodes, as "/" does.
                let prefix = prefix.as_deref().filter(|p| !matches!(p.trim(), "" | "/")).unwrap_or_default();
                self.viewer.spend(if progress.walk.is_some() { work::bytes(prefix.len()) } else { 0 });
                return self.list_ephemerals(prefix, &mut progress.walk, reply);
            }
            Request::GetAcl { path } => self.get_acl(path, reply)?,
            Request::CheckNotExists { path, version } => self.check_not_exists(path, *version)?,
            Request::CheckStat(check) => self.check_stat(check)?,
            Request::AddWatch { path, mode } => {
                let kind = match mode {
                    0 => WatchKind::Persistent,
                    1 => WatchKind::Recursive,
                    _ => return Err(ErrorCode::MarshallingError),
                };
                self.shared.watches.add(self.requester.slot, path, kind);
                reply.body(&Response::AddWatch(0));
            }
            Request::RemoveWatches { path, kind } => {
                let which = WatcherType::from_wire(*kind).ok_or(ErrorCode::MarshallingError)?;
                if !self.shared.watches.remove(self.requester.slot, path, which) {
                    return Err(ErrorCode::NoWatcher);
                }
            }
            Request::CheckWatches { path, kind } => {
                let which = WatcherType::from_wire(*kind).ok_or(ErrorCode::MarshallingError)?;
                if !self.shared.watches.contains(self.requester.slot, path, which) {
                    return Err(ErrorCode::NoWatcher);
                }
            }
            Request::WhoAmI => {
                let shown = self.viewer.auth.iter().filter(|who| &*who.scheme != ANY_SASL_USER);
                reply.vector(shown.map(client_info));
            }
            _ => return Err(ErrorCode::MarshallingError),
        }
        Ok(Step::Done)
    }

    /// Returns the znode below which a read walks. Its ACL is checked in the first slice only.
    fn walked(&self, path: &str, progress: &Progress) -> Result<ViewNode<'a>, ErrorCode> {
        if progress.walk.is_none() {
            return self.viewer.readable(path);
        }
        self.viewer.spend(path.len() as Work);
        self.viewer.view.get(path).ok_or(ErrorCode::NoNode)
    }

    fn get_data(&self, path: &str, reply: &mut ReplyFrame<'_>) -> Result<(), ErrorCode> {
        let node = self.viewer.readable(path)?;
        reply.data(self.viewer.shown_data(path, &node), &self.viewer.shown_stat(path, &node));
        Ok(())
    }

    /// The watch is set before the listing begins, so that it fires for changes during a long one.
    fn get_children(
        &mut self,
        (list, with_stat): (&ListChildren<'_>, bool),
        progress: &mut Progress,
        reply: &mut ReplyFrame<'_>,
    ) -> Result<Step, ErrorCode> {
        let parent = self.walked(&list.path, progress)?;
        if progress.walk.is_none() {
            progress.has_set_watch = list.watch && self.watch(&list.path, WatchKind::Child, progress);
        }
        let listed = self.list_children((list, with_stat), parent, &mut progress.walk, reply);
        if listed.is_err() && progress.has_set_watch {
            self.unwatch_children(&list.path, progress);
        }
        listed
    }

    fn get_acl(&self, path: &str, reply: &mut ReplyFrame<'_>) -> Result<(), ErrorCode> {
        let node = self.viewer.view.get(path).ok_or(ErrorCode::NoNode)?;
        if !self.viewer.may(node.acl(), perms::READ | perms::ADMIN) {
            return Err(ErrorCode::NoAuth);
        }
        reply.vector(self.viewer.shown_acl(node.acl()));
        reply.stat(&self.viewer.shown_stat(path, &node));
        Ok(())
    }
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
