//! Deletions of any number of znodes by one request: the end of a session, and the recursive delete of ClickHouse Keeper.
//!
//! Up to a threshold each is one transaction. Above it, multis of plain deletes come first, which every release can apply, and
//! the request's own transaction deletes the rest. That bounds time and memory on every server.

use super::{Prepare, RESERVED, Step, valid, write_multi};
use crate::acl::{Checker, Id, perms};
use crate::error_code::ErrorCode;
use crate::frame::{FrameBuf, FrameHeader, encode};
use crate::ids::{SessionId, Tag};
use crate::tree::{Bookmark, path};
use crate::txn::TxnType;
use crate::work::{self, Work};

/// Default number of znodes above which a deletion takes several transactions.
pub(crate) const TXN_ZNODES: usize = 5_000;
/// Bytes of paths above which it does.
const TXN_BYTES: usize = 2 << 20;
/// Bytes that each level of a path counts in addition to its name.
const LEVEL_BYTES: usize = 16;
/// Factor by which the transactions of a split deletion stay below these thresholds: other clients' writes wait for each.
const PART_FACTOR: usize = 5;
/// Factor by which a multi, which cannot be split, may exceed these thresholds.
const ATOMIC_FACTOR: usize = 4;
/// Znodes that the check of a subtree visits for the price of deleting one.
const VISITS_PER_DELETE: usize = 8;
/// Price of building a znode's path and looking it up.
const PATH: Work = 150;

/// What a transaction may still delete.
#[derive(Clone, Copy)]
pub(super) struct DeleteBudget {
    znodes: usize,
    bytes: usize,
}

impl DeleteBudget {
    pub(super) fn new(znodes: usize) -> DeleteBudget {
        DeleteBudget { znodes: znodes.max(1), bytes: TXN_BYTES }
    }

    pub(super) fn atomic(self) -> DeleteBudget {
        DeleteBudget { znodes: self.znodes.saturating_mul(ATOMIC_FACTOR), bytes: self.bytes * ATOMIC_FACTOR }
    }

    fn part(self) -> DeleteBudget {
        DeleteBudget { znodes: self.znodes.div_ceil(PART_FACTOR), bytes: self.bytes / PART_FACTOR }
    }

    /// Returns false if nothing is left. The last path may exceed the bytes, so that any znode can be deleted.
    fn take(&mut self, path: &str) -> bool {
        let fits = self.znodes > 0 && self.bytes > 0;
        *self = DeleteBudget { znodes: self.znodes.saturating_sub(1), bytes: self.bytes.saturating_sub(weight(path)) };
        fits
    }
}

/// Returns the length of a path, with extra for each level: building and looking it up follows a link per level.
fn weight(path: &str) -> usize {
    path.len() + LEVEL_BYTES * path.bytes().filter(|byte| *byte == b'/').count()
}

/// Result of one step of a deletion.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Progress {
    /// The request's own transaction was appended.
    Done,
    /// A transaction with a part of the znodes was appended.
    Part,
    /// Nothing was appended.
    Pending,
}

/// State of a recursive delete that is not part of a multi.
#[derive(Debug)]
pub(crate) struct Removal {
    top: Box<str>,
    /// Number of znodes that the client still permits to be deleted.
    limit: usize,
    phase: Phase,
}

#[derive(Debug)]
enum Phase {
    /// The size of the subtree is not known yet.
    New,
    /// The subtree is too large for one transaction. Nothing is deleted before all of it has been checked.
    Checking {
        next: Option<Bookmark>,
        descendants: usize,
        denied: bool,
    },
    Deleting,
}

impl Phase {
    const CHECK: Phase = Phase::Checking { next: None, descendants: 0, denied: false };
}

impl Removal {
    pub(crate) fn new(top: &str, limit: u32) -> Removal {
        Removal { top: top.into(), limit: limit as usize, phase: Phase::New }
    }

    /// Returns true if the next step reads only the tree, so that everything proposed so far must be applied first.
    pub(crate) fn needs_applied(&self) -> bool {
        !matches!(self.phase, Phase::Checking { next: Some(_), .. })
    }
}

impl<'a> Prepare<'a> {
    /// Ends a session and deletes its ephemeral znodes. If they are too many, it deletes a part of them, but only if
    /// `may_split`. Cannot be rejected.
    pub(crate) fn close_step(mut self, may_split: bool, out: &mut FrameBuf) -> Progress {
        if may_split {
            self.allowance = self.allowance.part();
        }
        let (session, mut work) = (self.header.session, 0);
        let built = self.tree.paths_owned(session).inspect(|path| work += PATH + work::bytes(weight(path)));
        let unchanged = built.filter(|path| !self.overlay.changes(path));
        let mut owned = unchanged.chain(self.overlay.owned_by(session).map(|path| path.to_string())).peekable();
        let paths: Vec<String> = std::iter::from_fn(|| owned.next_if(|path| self.allowance.take(path))).collect();
        let is_all = owned.peek().is_none();
        drop(owned);
        self.overlay.charge(work);
        if !is_all && !may_split {
            return Progress::Pending;
        }
        for path in &paths {
            self.note_delete(path).expect("an ephemeral node has a parent");
        }
        if is_all {
            encode(out, &FrameHeader { txn_type: TxnType::CloseSession as i32, ..self.header }, |_| {});
            return Progress::Done;
        }
        let steps: Vec<Step<'_>> = paths.into_iter().map(|path| Step::Delete { path: path.into() }).collect();
        self.write_part(&steps, session, out)
    }

    /// Does the next step of a recursive delete. A step that fails changes nothing, but earlier ones stay.
    pub(crate) fn remove(
        mut self,
        removal: &mut Removal,
        who: &'a [Id],
        out: &mut FrameBuf,
    ) -> Result<Progress, ErrorCode> {
        (self.who, self.checker) = (who, Checker::new(who));
        self.overlay.begin();
        let progress = self.removal_step(removal, out);
        if progress.is_ok() {
            self.overlay.keep();
        } else {
            self.overlay.roll_back();
        }
        progress
    }

    fn removal_step(&mut self, removal: &mut Removal, out: &mut FrameBuf) -> Result<Progress, ErrorCode> {
        if !matches!(removal.phase, Phase::New) {
            self.allowance = self.allowance.part();
        }
        if matches!(removal.phase, Phase::Checking { .. }) {
            self.check_slice(removal)?;
            return Ok(Progress::Pending);
        }
        let mut steps = Vec::new();
        if self.remove_at_once(&removal.top, removal.limit, &mut steps)? {
            write_multi(&steps, self.header, out);
            return Ok(Progress::Done);
        }
        if matches!(removal.phase, Phase::New) {
            removal.phase = Phase::CHECK;
            return Ok(Progress::Pending);
        }
        let tree = self.tree;
        for path in tree.paths_bottom_up(&removal.top) {
            // The top is left to the request's own transaction.
            if *path == *removal.top || !self.allowance.take(&path) {
                break;
            }
            self.overlay.charge(PATH + work::bytes(weight(&path)));
            match self.delete(&path.into(), -1) {
                Ok(step) => steps.push(step),
                // Another client's proposal has deleted the znode, or given it a child.
                Err(ErrorCode::NoNode | ErrorCode::NotEmpty) => {}
                Err(error) => return Err(error),
            }
        }
        removal.limit = removal.limit.checked_sub(steps.len()).ok_or(ErrorCode::NotEmpty)?;
        Ok(if steps.is_empty() { Progress::Pending } else { self.write_part(&steps, SessionId::NONE, out) })
    }

    /// Checks the next znodes of a large subtree against the client's limit and permissions.
    fn check_slice(&mut self, removal: &mut Removal) -> Result<(), ErrorCode> {
        let Phase::Checking { next, descendants, denied } = &mut removal.phase else { return Ok(()) };
        if next.as_ref().is_some_and(|next| !self.tree.has_bookmarked(next)) {
            removal.phase = Phase::CHECK;
            return Ok(());
        }
        let most = self.allowance.znodes.saturating_mul(VISITS_PER_DELETE);
        let tree = self.tree;
        *next = tree.visit_subtree(&removal.top, next.as_ref(), most, |node| {
            *descendants += node.child_count() as usize;
            *denied |= node.child_count() > 0 && self.allow(node.acl(), perms::DELETE).is_err();
        });
        self.overlay.charge(work::CHANGE.saturating_mul(self.allowance.znodes as Work) / 2);
        if *descendants >= removal.limit && *descendants > 0 {
            return Err(ErrorCode::NotEmpty);
        }
        if next.is_some() {
            return Ok(());
        }
        if RESERVED.contains(&&*removal.top) {
            return Err(ErrorCode::BadArguments);
        }
        if *denied {
            return Err(ErrorCode::NoAuth);
        }
        self.allow_delete_of(&removal.top)?;
        removal.phase = Phase::Deleting;
        Ok(())
    }

    /// Appends a transaction that answers no request.
    fn write_part(&self, steps: &[Step<'_>], session: SessionId, out: &mut FrameBuf) -> Progress {
        write_multi(steps, FrameHeader { session, cxid: 0, tag: Tag::NONE, ..self.header }, out);
        Progress::Part
    }

    /// Deletes a subtree within the current transaction. Znodes that are too many, for the client or for the transaction, are
    /// rejected like those that a single delete would leave without a parent.
    pub(super) fn remove_recursive(
        &mut self,
        top: &str,
        limit: usize,
        steps: &mut Vec<Step<'_>>,
    ) -> Result<(), ErrorCode> {
        if self.remove_at_once(top, limit, steps)? { Ok(()) } else { Err(ErrorCode::NotEmpty) }
    }

    /// Deletes a znode and all below it, as one delete after the other would. Returns false, and changes nothing, if the
    /// transaction has no room for them.
    fn remove_at_once(&mut self, top: &str, limit: usize, steps: &mut Vec<Step<'_>>) -> Result<bool, ErrorCode> {
        valid(top)?;
        if top == "/" {
            return Err(ErrorCode::BadArguments);
        }
        let Some(mut paths) = self.subtree(top, limit)? else { return Ok(false) };
        if paths.is_empty() {
            self.allow_delete_of(top)?;
        }
        // Children come before their parents.
        paths.sort_unstable_by(|a, b| b.cmp(a));
        for path in paths {
            if RESERVED.contains(&&*path) {
                return Err(ErrorCode::BadArguments);
            }
            self.allow_delete_of(&path)?;
            self.note_delete(&path)?;
            steps.push(Step::Delete { path: path.into() });
        }
        steps.push(Step::Check);
        Ok(true)
    }

    /// Checks the permission on the parent, if that exists.
    fn allow_delete_of(&mut self, node_path: &str) -> Result<(), ErrorCode> {
        self.node(path::parent(node_path)).map_or(Ok(()), |parent| self.allow(&parent.acl, perms::DELETE))
    }

    /// Returns the paths of a znode and all below it, as they will be when all proposals have been applied, and takes them from
    /// the allowance; `None` if they exceed it.
    ///
    /// # Errors
    /// [`ErrorCode::NotEmpty`] if they are found to be more than `limit`.
    fn subtree(&mut self, top: &str, limit: usize) -> Result<Option<Vec<String>>, ErrorCode> {
        if self.node(top).is_err() {
            return Ok(Some(Vec::new()));
        }
        let (tree, mut allowance) = (self.tree, self.allowance);
        let (mut paths, mut count, mut at) = (vec![top.to_owned()], 1, 0);
        let mut fits = allowance.take(top);
        while fits && at < paths.len() {
            let record = self.node(&paths[at])?;
            // Children are counted before their paths are copied.
            count += record.children as usize;
            if count > limit {
                return Err(ErrorCode::NotEmpty);
            }
            fits = count <= self.allowance.znodes;
            if fits && record.children > 0 {
                let parent = paths[at].clone();
                let mut add = |path: String| {
                    let fits = allowance.take(&path);
                    paths.push(path);
                    fits
                };
                // The overlay has the changed znodes at all depths, and the tree has the others.
                fits = at > 0 || self.overlay.existing_below(top).all(|path| add(path.to_string()));
                // A znode that was created again has none of its former children.
                let stored = tree.get(&parent).filter(|node| node.stat().czxid == record.stamps.czxid);
                let mut children =
                    stored.iter().flat_map(|node| node.children()).map(|name| format!("{parent}/{name}"));
                fits = fits
                    && children.all(|path| {
                        self.overlay.charge(PATH + work::bytes(weight(&path)));
                        self.overlay.changes(&path) || add(path)
                    });
            }
            self.overlay.charge(PATH);
            at += 1;
        }
        if fits {
            self.allowance = allowance;
        }
        Ok(fits.then_some(paths))
    }
}
