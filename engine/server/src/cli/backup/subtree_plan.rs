//! The text of the plan that `ringkeeper restore --path` shows before it changes anything.

use super::plan::Origin;
use super::subtree_source::SourceState;
use ringkeeper_core::subtree::{Counts, DeleteRun, Plan};
use ringkeeper_offline::describe::utc_time;
use std::fmt::Write as _;

/// Paths that a line names.
const NAMED_PATHS: usize = 5;

pub(super) fn name_paths(paths: &[&str]) -> String {
    let (named, others) = paths.split_at(paths.len().min(NAMED_PATHS));
    let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    named.join(", ") + &more
}

/// `newer` has the reverted znodes that were created after the restore point.
pub(super) fn describe(plan: &Plan<'_>, source: &SourceState, origin: Origin, newer: &[&str], path: &str) -> String {
    let Counts { recreated, reverted, unchanged, kept, ephemeral, acls } = plan.counts;
    let time = source.written_at.map(|at| format!(" of {}", utc_time(at))).unwrap_or_default();
    let mut text = format!(
        "plan: restore {path} to its state after transaction {}{time}{origin}\n\
         plan: znodes: {recreated} recreated, {reverted} reverted, {unchanged} unchanged, {kept} newer ones kept, \
         {ephemeral} ephemeral ones not restored\n\
         plan: no session and no other path is changed",
        source.zxid
    );
    if let Some(end) = source.history.end().filter(|_| source.history_error.is_none()) {
        let _ = write!(text, "\nplan: versions and sequence numbers continue after those through transaction {end}");
    }
    if acls > 0 {
        let _ = write!(text, "\nplan: ACL changes: {acls}");
    }
    // Lost data matters more than a raised counter or version, so those znodes come first.
    let overwritten: Vec<&str> = plan.overwritten().collect();
    let is_other = |path: &&str| overwritten.binary_search(path).is_err();
    let others: Vec<&str> = plan.reverted.iter().map(|znode| &*znode.path).filter(is_other).collect();
    let (newer_kept, newer_overwritten): (Vec<&str>, Vec<&str>) = newer.iter().copied().partition(is_other);
    let gone = plan.recreated().map(|znode| &*znode.path).chain(newer.iter().copied());
    let untraced: Vec<&str> =
        gone.filter(|path| !source.is_newest && !source.history.is_deleted(&source.subtree, path)).collect();
    let lists = [
        ("plan: reverted data", &overwritten),
        ("plan: reverted ACL, or raised version or sequence counter", &others),
        ("plan: of those, created after the restore point", &newer_kept),
        (
            "warning: these znodes were created after the restore point, and their data is overwritten",
            &newer_overwritten,
        ),
        (
            "warning: the source has no log up to the deletion of these znodes, so any versions and sequence numbers \
             that they had later are issued again",
            &untraced,
        ),
        (
            "warning: ephemeral znodes occupy these paths, so they are skipped with all below them",
            &Vec::from_iter(plan.skipped.iter().copied()),
        ),
        (
            "warning: these existing znodes keep their kind (persistent, container or TTL), which differs from the \
             source",
            &plan.other_kind,
        ),
    ];
    for (title, paths) in lists.into_iter().filter(|(_, paths)| !paths.is_empty()) {
        let _ = write!(text, "\n{title}: {}", name_paths(paths));
    }
    if let Some(error) = &source.history_error {
        let _ = write!(
            text,
            "\nwarning: cannot read all of the source's later log, so versions and sequence numbers may be issued \
             again: {error}"
        );
    }
    if let Some(DeleteRun { session, after, deletes: (before, later), .. }) = source.history.cut_run(&source.subtree) {
        let place = if *later > 0 { "inside" } else { "just after" };
        let _ = write!(
            text,
            "\nwarning: the restore point lies {place} a run of deletes by session {session}, {before} before it and \
             {later} after it: if they are part of the mistake, pass --to-zxid {after}"
        );
    }
    text
}
