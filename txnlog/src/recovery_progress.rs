//! Shares the progress of a recovery with the thread that reports it.

use ringkeeper_base::progress::Stage;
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
pub struct RecoveryProgress(Mutex<Option<StageProgress>>);

impl RecoveryProgress {
    /// Returns the latest progress; `None` until the recovery has reported any.
    pub fn get(&self) -> Option<StageProgress> {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn set(&self, stage: Stage, (done, total): (u64, u64)) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(StageProgress { stage, done, total });
    }
}
