//! Lists the stored transactions and snapshots without rebuilding the state, for tools such as backups.

use super::{Frames, Outcome, Recovery, Summary};
use crate::error::OpenError;
use crate::snapshot::Origin;
use ringkeeper_protocol::frame::Frame;
use ringkeeper_protocol::ids::Zxid;
use ringkeeper_protocol::text::ErrorPhrase;

impl Recovery {
    /// Gives `sink` every transaction after `after`, which must be committed, in order, and whether each is known to be
    /// committed; from the oldest one that is there if `after` is `None`. No snapshot is read.
    ///
    /// `None` if the log does not reach back so far: it begins with a later one, or is empty.
    ///
    /// # Errors
    /// [`OpenError`], also if `after` is none of the log's transactions.
    pub fn frames(
        &self,
        after: Option<Zxid>,
        mut sink: impl FnMut(&Frame<'_>, bool) -> Result<(), String>,
    ) -> Result<Option<Summary>, OpenError> {
        let started = |i: &usize| self.segments[*i].first.is_some();
        let start = match after {
            None => (self.restart_index().max(self.index_after_gap().unwrap_or(0))..self.segments.len()).find(started),
            Some(after) => self.start_for(after),
        };
        let Some((start, first)) = start.and_then(|i| Some((i, self.segments[i].first.as_ref()?))) else {
            return Ok(None);
        };
        if self.is_void() {
            return Ok(None);
        }
        let base = after.unwrap_or(first.prev);
        let mut outcome = Outcome::default();
        let mut committed = Frames(|frame: &Frame<'_>| sink(frame, true));
        let (joined, pending) = self.read_log(start, base, &mut committed, &mut outcome)?;
        let last = outcome.summary.last;
        if last < base || !joined && last != base {
            return Err(OpenError::Incomplete(format!("{base} {} {last}", ErrorPhrase::LogBehind)));
        }
        for batch in pending.into_batches() {
            batch.frames().try_for_each(|frame| sink(&frame, false)).map_err(OpenError::Refused)?;
        }
        Ok(Some(outcome.summary))
    }

    /// The names of all snapshots that are of the log's history, oldest first, with their transactions.
    pub fn snapshots(&self) -> impl Iterator<Item = (&str, Zxid)> {
        self.snapshots.iter().filter(|candidate| !candidate.void).map(|candidate| (&*candidate.name, candidate.zxid))
    }

    /// Returns true if an installed snapshot has made the log void, and the log has not been restarted yet.
    fn is_void(&self) -> bool {
        let heads = self.snapshots.iter().filter(|c| !c.void).filter_map(|c| c.head.as_ref().ok());
        let mut installed = heads.filter(|head| head.origin == Origin::Installed);
        installed.any(|head| !self.restarted_after(head.log_batch))
    }
}
