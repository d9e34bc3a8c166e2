//! Shares the progress of a recovery with the thread that reports it.

use ringkeeper_base::progress::Stage;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

/// How far one stage has come.
#[derive(Clone, Copy, Debug)]
pub struct StageProgress {
    pub stage: Stage,
    /// Bytes read so far.
    pub done: u64,
    /// Bytes that the stage reads in all.
    pub total: u64,
}

#[derive(Debug, Default)]
pub struct RecoveryProgress {
    stage: Mutex<Option<StageProgress>>,
    known_bytes: AtomicU64,
}

impl RecoveryProgress {
    /// Returns the latest progress; `None` until the recovery has reported any.
    pub fn get(&self) -> Option<StageProgress> {
        *self.stage.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns how much there is to load at least. The totals of the stages do not show that: a snapshot is compressed,
    /// and the last segment may be nearly empty.
    pub fn known_bytes(&self) -> u64 {
        self.known_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn expect_at_least(&self, bytes: u64) {
        self.known_bytes.fetch_max(bytes, Ordering::Relaxed);
    }

    pub(crate) fn set(&self, stage: Stage, (done, total): (u64, u64)) {
        *self.stage.lock().unwrap_or_else(PoisonError::into_inner) = Some(StageProgress { stage, done, total });
    }
}
