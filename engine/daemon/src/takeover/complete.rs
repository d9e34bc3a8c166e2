//! The last steps of a takeover. Once every ZooKeeper voter is fenced, this server's copy of the data is completed from
//! their logs and verified. It becomes the server's data when a majority has decided so.

use super::continuation::Continuation;
use super::encoding::encode_batch;
use super::members::{OldMembers, resolve_and_compare};
use super::{Shared, Takeover, receipt_files};
use crate::executor::Executors;
use anyhow::Context as _;
use ringkeeper_config::Origin;
use ringkeeper_core::ids::Zxid;
use ringkeeper_core::replica::Input;
use ringkeeper_event_loop::REPLICA;
use std::time::{Duration, Instant};
use tracing::{info, warn};

/// Interval between checks for running ZooKeeper servers. A server that has missed an undo learns of it that way.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);
/// Interval between attempts to store the end of the copy: the disk may have space again.
const STORE_RETRY_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ZooKeeperState {
    /// There may be a leader to follow.
    MayBeRunning,
    /// The voters are fenced, and none was found running.
    Fenced,
}

impl Takeover {
    /// Takes the next step towards the takeover if ZooKeeper is fenced.
    pub(super) fn advance(&self, executors: &Executors) -> ZooKeeperState {
        // The first failure was logged, and `store_receipt` reports one that persists.
        let _ = self.remove_stale_receipt_files(&mut self.shared.lock());
        let is_fenced = self.shared.lock().is_fenced();
        if !is_fenced || !self.confirm_stopped_or_discard_receipts() {
            return ZooKeeperState::MayBeRunning;
        }
        let mut shared = self.shared.lock();
        allow_store_retry(&mut shared, Instant::now());
        advance_fenced(&mut shared, executors);
        ZooKeeperState::Fenced
    }

    /// Returns the addresses in `takeover.from` at which a ZooKeeper server runs, unless that is known to be an
    /// observer.
    pub(crate) fn probe_voters(&self) -> Vec<String> {
        let members =
            self.shared.lock().record.as_ref().map(|record| OldMembers::parse(&record.membership)).unwrap_or_default();
        let observers =
            || members.servers.values().filter(|member| !member.is_voter).flat_map(|member| &member.addresses);
        let may_vote =
            |origin: &&Origin| !observers().any(|observer| resolve_and_compare(observer, origin) == Some(true));
        self.old.probe_running().into_iter().filter(may_vote).map(ToString::to_string).collect()
    }

    /// Returns true if a recent probe has found no voter of `takeover.from` running; an unreachable one counts as
    /// stopped. Otherwise the receipts are discarded: a server that ran after it was fenced may have acknowledged
    /// writes that its receipt lacks.
    fn confirm_stopped_or_discard_receipts(&self) -> bool {
        let mut shared = self.shared.lock();
        let is_decided = shared.votes().decided.is_some();
        // A decided takeover cannot be undone, so one probe that finds no running voter is then enough.
        if shared.probed_at.is_some_and(|probed_at| is_decided || probed_at.elapsed() < PROBE_INTERVAL) {
            return true;
        }
        shared.probed_at = Some(Instant::now());
        drop(shared);
        let running = self.probe_voters();
        if running.is_empty() {
            return true;
        }
        let blocker = format!("ZooKeeper is running at {}: stop it", running.join(", "));
        warn!("not taking over: {blocker}");
        let mut shared = self.shared.lock();
        shared.blocker = Some(blocker);
        shared.ready_fences = None;
        shared.probed_at = None;
        shared.found_running_at = Some(Instant::now());
        shared.receipts.clear();
        shared.has_stale_receipt_files = true;
        if let Err(error) = self.remove_stale_receipt_files(&mut shared) {
            warn!("{error:#}; delete the takeover.receipt.* files before this server restarts");
        }
        false
    }

    /// Durably removes the files of discarded receipts, if that is outstanding.
    pub(super) fn remove_stale_receipt_files(&self, shared: &mut Shared) -> anyhow::Result<()> {
        if shared.has_stale_receipt_files {
            receipt_files::discard_all(&self.dir).context("cannot remove stale fence receipts")?;
            shared.has_stale_receipt_files = false;
        }
        Ok(())
    }
}

/// Clears a storage failure once per `STORE_RETRY_INTERVAL`, so that `advance_fenced` tries again.
fn allow_store_retry(shared: &mut Shared, now: Instant) {
    if shared.store_retry_at.is_none_or(|retry_at| retry_at <= now) {
        shared.store_retry_at = Some(now + STORE_RETRY_INTERVAL);
        shared.store_failure = None;
    }
}

/// Takes the first outstanding step: submits the missing transactions, reports readiness, or takes over.
fn advance_fenced(shared: &mut Shared, executors: &Executors) {
    // Each step depends on the result of the last, so the replica must have applied all inputs.
    if shared.is_completing || !shared.inputs.is_empty() || !shared.unapplied.is_empty() {
        return;
    }
    let copy_end = shared.last_zxid();
    let votes = shared.votes();
    let Ok(Continuation { missing, digest, fences, completion }) = shared.receipts.continuation(copy_end, &votes)
    else {
        // `Takeover::status` reports the reason to the operator.
        return;
    };
    let differs_since = shared.report.and_then(|report| report.differs_since);
    match encode_batch(&missing, Zxid(copy_end.cast_unsigned()), &shared.initial_sessions) {
        Err(error) => shared.blocker = Some(format!("{error:#}")),
        Ok(Some(_)) if shared.store_failure.is_some() => shared.blocker.clone_from(&shared.store_failure),
        Ok(Some((step, digests))) => {
            info!(transactions = missing.len(), "all ZooKeeper voters are fenced: completing the copy");
            shared.inputs.push(Input::Copy(step, digests));
            // The size only throttles further inputs, and no more transactions follow.
            shared.unapplied.push_back((completion.last, 0));
        }
        Ok(None)
            if differs_since.is_some()
                || digest.zip(shared.digest).is_some_and(|(logged, copied)| logged != copied) =>
        {
            let since = differs_since.unwrap_or(completion.last);
            shared.blocker = Some(format!("the copy differs from ZooKeeper's data since {since}"));
        }
        Ok(None) if votes.decided.as_ref() == Some(&fences) => {
            info!(last = %completion.last, "a majority has decided to take over");
            shared.is_completing = true;
            shared.inputs.push(Input::CompleteCopy(completion));
        }
        Ok(None) => {
            shared.ready_fences = Some(fences);
            shared.blocker = None;
        }
    }
    if !shared.inputs.is_empty() {
        executors.wake(REPLICA);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn storage_failure_is_retried_once_per_interval() {
        let (mut shared, start) = (Shared::default(), Instant::now());
        for (half_intervals, is_retried) in [(0, true), (1, false), (2, true), (3, false), (4, true)] {
            shared.store_failure = Some("disk full".into());
            allow_store_retry(&mut shared, start + STORE_RETRY_INTERVAL / 2 * half_intervals);
            assert_eq!(shared.store_failure.is_none(), is_retried);
        }
    }
}
