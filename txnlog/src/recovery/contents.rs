//! Lists the stored transactions and snapshots without rebuilding the state, for tools such as backups.

use super::rebuild::FrameSink;
use super::replay::ReplayedLog;
use super::{Outcome, Recovery, Summary};
use crate::error::OpenError;
use crate::snapshot::Origin;
use ringkeeper_protocol::frame::Frame;
use ringkeeper_protocol::ids::Zxid;
use ringkeeper_protocol::text::ErrorPhrase;

impl Recovery {
    /// Notes that a running server has applied `zxid`, so that [`frames`](Self::frames) reads little more than it
    /// passes on. It then skips the batches before those transactions, and once it has `zxid`, searches only the next
    /// blocks for proof of corruption. A later call, with a later `zxid`, finds what that search has missed.
    pub fn set_applied(&mut self, zxid: Option<Zxid>) {
        self.applied = zxid;
    }

    /// Passes the transactions after `after`, or all of them, to `sink` in order. `after` must be committed. The second
    /// argument of `sink` is true if the transaction is known to be committed. No snapshot is loaded. Without `after`,
    /// it begins after the last restart marker or missing segment.
    ///
    /// Returns `None` if the log is empty, begins later than `after`, or is superseded by an installed snapshot.
    ///
    /// # Errors
    /// If the log is corrupt or unreadable. [`OpenError::LogBehind`] or [`OpenError::LogDiverged`] if the log does not
    /// contain `after`. `OpenError::Rejected` if, and only if, `sink` fails. Any other error occurs before `sink` gets
    /// an uncommitted transaction.
    pub fn frames(
        &self,
        after: Option<Zxid>,
        mut sink: impl FnMut(&Frame<'_>, bool) -> Result<(), String>,
    ) -> Result<Option<Summary>, OpenError> {
        let has_batch = |i: &usize| self.segments[*i].first_batch.is_some();
        let start_index = match after {
            None => {
                (self.restart_index().max(self.index_after_gap().unwrap_or(0))..self.segments.len()).find(has_batch)
            }
            Some(after) => self.replay_start_index(after),
        };
        let Some((start_index, first)) = start_index.and_then(|i| Some((i, self.segments[i].first_batch.as_ref()?)))
        else {
            return Ok(None);
        };
        if self.is_log_superseded() {
            return Ok(None);
        }
        let base = after.unwrap_or(first.prev.min(self.valid_through(start_index)));
        let mut outcome = Outcome::default();
        let mut committed_sink = FrameSink(|frame: &Frame<'_>| sink(frame, true));
        let ReplayedLog { contains_base, pending } =
            match self.read_log(start_index, base, &mut committed_sink, &mut outcome) {
                // The caller has chosen the base, so its absence is not a fault of the stored data.
                Err(OpenError::Incomplete(reason)) => return Err(OpenError::LogDiverged(reason)),
                read => read?,
            };
        let last = outcome.summary.last;
        if last < base || !contains_base && last != base {
            return Err(OpenError::LogBehind(format!("{base} {} {last}", ErrorPhrase::LogBehind)));
        }
        for batch in pending.into_batches() {
            batch.frames().try_for_each(|frame| sink(&frame, false)).map_err(OpenError::Rejected)?;
        }
        if let Some(log) = self.short_log(base, &outcome) {
            outcome.summary.loss.get_or_insert_default().log = Some(log);
        }
        Ok(Some(outcome.summary))
    }

    /// Returns the file name and zxid of each snapshot that belongs to the log's history, oldest first.
    pub fn snapshots(&self) -> impl Iterator<Item = (&str, Zxid)> {
        self.snapshots
            .iter()
            .filter(|candidate| !candidate.is_invalidated)
            .map(|candidate| (&*candidate.name, candidate.zxid))
    }

    /// Returns true if an installed snapshot has invalidated the log, and the log has not been restarted yet.
    fn is_log_superseded(&self) -> bool {
        let heads = self
            .snapshots
            .iter()
            .filter(|candidate| !candidate.is_invalidated)
            .filter_map(|candidate| candidate.head.as_ref().ok());
        let mut installed = heads.filter(|head| head.origin == Origin::Installed);
        installed.any(|head| !self.restarted_since(head.log_batch))
    }
}
