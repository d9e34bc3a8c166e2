//! The contiguous parts of the log in a server's directories, or in a copy of them.

use crate::directories::Directories;
use anyhow::Context as _;
use ringkeeper_txnlog::error::OpenError;
use ringkeeper_txnlog::format::segment_sequence;
use ringkeeper_txnlog::recovery::{Dirs, Gap, Recovery};
use std::ops::Range;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogPart {
    segments: Range<u64>,
    /// The gap that follows; `None` for the newest part.
    pub gap: Option<Gap>,
}

impl LogPart {
    pub fn open(&self, dirs: Dirs) -> Result<Recovery, OpenError> {
        let mut recovery = Recovery::open_history(dirs)?;
        recovery.keep_only(self.segments.clone());
        Ok(recovery)
    }

    /// Returns the segments after the one in which reading has found corruption.
    pub fn after_corruption(&self, error: &anyhow::Error) -> Option<LogPart> {
        let Some(OpenError::Corrupt(corruption)) = error.downcast_ref() else { return None };
        let corrupt = segment_sequence(&corruption.file).filter(|corrupt| self.segments.contains(corrupt))?;
        Some(LogPart { segments: corrupt + 1..self.segments.end, gap: self.gap.clone() })
    }

    pub fn warning(&self) -> Option<String> {
        let description = &self.gap.as_ref()?.description;
        Some(format!(
            "the log has a gap, and the last transactions before it may never have been committed: {description}"
        ))
    }
}

impl Directories {
    /// Returns the parts of the log, oldest first. There is at least one, which may be empty.
    pub fn log_parts(&self) -> anyhow::Result<Vec<LogPart>> {
        // A running server has no half-copied segments, and its disk is busy.
        let gaps = self.log_gaps(!self.in_use())?;
        let mut start = 0;
        let part = |gap: Option<Gap>| {
            let end = gap.as_ref().map_or(u64::MAX, |gap| gap.next_segment);
            LogPart { segments: std::mem::replace(&mut start, end)..end, gap }
        };
        Ok(gaps.into_iter().map(Some).chain([None]).map(part).collect())
    }

    /// See [`Recovery::gaps`].
    pub fn log_gaps(&self, checks_ends: bool) -> anyhow::Result<Vec<Gap>> {
        let mut previous = Vec::new();
        let confirmed_gaps = |dirs| {
            let gaps = Recovery::open_history(dirs)?.gaps(checks_ends);
            // A segment that a running server is just reusing looks corrupt.
            let is_confirmed = std::mem::replace(&mut previous, gaps.clone()) == gaps || gaps.is_empty();
            anyhow::ensure!(is_confirmed || !self.in_use(), "the server keeps changing its old log files: try again");
            Ok(gaps)
        };
        self.read_with_retries(confirmed_gaps).with_context(|| self.log.display().to_string())
    }
}
