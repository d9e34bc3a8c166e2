//! Deletes a subtree recursively.

use super::walk::{Detail, Znode, check_root, walk};
use crate::admin::console::json::parse;
use crate::admin::console::{ConsoleRequest, JsonResult, Rejection, changes};
use crate::admin::http::Status;
use crate::internal_session::{InternalSession, InternalSessionError};
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::jute::{OpCode, Request, Response};
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::{Duration, Instant};

/// Deletes that are sent before their replies are read.
const DELETE_BATCH_SIZE: usize = 200;
/// No further batch is sent after this time.
const DELETE_TIMEOUT: Duration = Duration::from_secs(10);
/// Number of znodes whose failure is reported with its reason.
const MAX_LISTED_ERRORS: usize = 20;

#[derive(Deserialize)]
struct DeleteRequest {
    path: String,
    /// Fingerprint of the subtree whose count the user has confirmed.
    fingerprint: String,
}

/// Result of a recursive deletion. Znodes that it does not count were not attempted.
#[derive(Default)]
struct Outcome {
    deleted: usize,
    /// Znodes that someone else has deleted meanwhile.
    missing: usize,
    /// Deletes without a reply.
    unknown: usize,
    /// Znodes that could not be deleted: first the unreadable ones, then the changed and the rejected ones.
    failed: Vec<FailedDelete>,
    /// Znodes that remain only because they have children. They are reported last, after the causes.
    not_empty: Vec<FailedDelete>,
}

struct FailedDelete {
    path: String,
    reason: String,
}

impl FailedDelete {
    fn new(path: &str, reason: impl Into<String>) -> FailedDelete {
        FailedDelete { path: path.to_owned(), reason: reason.into() }
    }
}

impl Outcome {
    /// Returns the znodes of a batch that are as they were read, and counts the others. The version of a delete also
    /// fits a znode that was created again since, and the last batch is sent seconds after the walk.
    fn keep_unchanged<'w>(
        &mut self,
        session: &mut InternalSession,
        batch: &[(&'w String, &'w Znode)],
    ) -> Result<Vec<(&'w String, &'w Znode)>, InternalSessionError> {
        for (path, _) in batch {
            session.send(&Request::Exists { path: path.as_str().into(), watch: false })?;
        }
        let mut unchanged = Vec::new();
        for &(path, znode) in batch {
            let is_unchanged = |body: &[u8]| {
                matches!(Response::decode(OpCode::Exists, body), Ok(Response::Stat(stat))
                    if stat.mzxid == znode.stat.mzxid && stat.aversion == znode.stat.aversion)
            };
            match session.reply(|| "exists".to_owned()) {
                Ok(reply) if is_unchanged(&reply.body) => unchanged.push((path, znode)),
                Err(InternalSessionError::Rejected { code: Some(ErrorCode::NoNode), .. }) => self.missing += 1,
                Ok(_) | Err(InternalSessionError::Rejected { .. }) => {
                    self.failed.push(FailedDelete::new(path, "it has changed since you confirmed"));
                }
                Err(lost) => return Err(lost),
            }
        }
        Ok(unchanged)
    }

    /// Sends one batch and counts its replies. Fails if the session is lost.
    fn delete_batch(
        &mut self,
        session: &mut InternalSession,
        batch: &[(&String, &Znode)],
    ) -> Result<(), InternalSessionError> {
        let batch = self.keep_unchanged(session, batch)?;
        self.unknown = batch.len();
        for (path, znode) in &batch {
            session.send(&Request::Delete { path: path.as_str().into(), version: znode.stat.version })?;
        }
        for (path, _) in batch {
            match session.reply(|| "delete".to_owned()) {
                Ok(_) => self.deleted += 1,
                Err(InternalSessionError::Rejected { code: Some(ErrorCode::NoNode), .. }) => self.missing += 1,
                Err(InternalSessionError::Rejected { code: Some(ErrorCode::NotEmpty), .. }) => {
                    self.not_empty.push(FailedDelete::new(path, "it still has children"))
                }
                Err(rejected @ InternalSessionError::Rejected { .. }) => {
                    self.failed.push(FailedDelete::new(path, Rejection::from(rejected).reason))
                }
                Err(lost) => return Err(lost),
            }
            self.unknown -= 1;
        }
        Ok(())
    }
}

/// Deletes a subtree from its leaves up, as a client would: znode by znode, each with its own ACL check. This is not
/// atomic: a partial deletion returns `Ok`, with `complete` set to false. Nothing is deleted if the subtree exceeds
/// the size limits, or has changed since it was counted.
pub(in crate::admin::console) fn delete(call: &ConsoleRequest<'_>, body: &[u8]) -> JsonResult {
    let DeleteRequest { path, fingerprint } = parse(body)?;
    check_root(&path)?;
    let mut session = changes::open_session(call)?;
    // The walk reads this server's tree, which must not lag behind the leader's.
    session.send(&Request::Sync { path: Some((&path).into()) })?;
    session.reply(|| "sync".to_owned())?;
    // This drops the walk's permit, so other listings need not wait for the deletes.
    let walk = walk(call, &path, Detail::Stat)?.walk.check_limits()?;
    let total = walk.count();
    if walk.fingerprint() != fingerprint {
        return Err(Rejection::new(
            Status::CONFLICT,
            "nothing was deleted: the subtree has changed since it was counted",
        ));
    }
    let denied = |path: &String| FailedDelete::new(path, "permission denied: you may not read the znode");
    let mut outcome = Outcome { failed: walk.unreadable.iter().map(denied).collect(), ..Outcome::default() };
    let started_at = Instant::now();
    // In reverse path order, each znode comes after its descendants.
    let znodes: Vec<_> = walk.znodes.iter().rev().collect();
    let mut stop_reason = None;
    for batch in znodes.chunks(DELETE_BATCH_SIZE) {
        if started_at.elapsed() > DELETE_TIMEOUT {
            stop_reason = Some(format!("stopped after {} s", DELETE_TIMEOUT.as_secs()));
            break;
        }
        // The only error is a lost session: a timeout or a closed socket, which adds nothing to this message.
        if outcome.delete_batch(&mut session, batch).is_err() {
            stop_reason = Some("no response, possibly because there is no leader".to_owned());
            break;
        }
    }
    let Outcome { deleted, missing, unknown, failed, not_empty } = outcome;
    let errors = failed.into_iter().chain(not_empty);
    let errors: Vec<Value> = errors
        .take(MAX_LISTED_ERRORS)
        .map(|FailedDelete { path, reason }| json!({ "path": path, "error": reason }))
        .collect();
    Ok(json!({
        "complete": deleted + missing == total,
        "deleted": deleted,
        "remaining": total - deleted - missing - unknown,
        "unknown": unknown,
        "stopped": stop_reason,
        "errors": errors,
    }))
}
