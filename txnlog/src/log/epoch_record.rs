//! Saves the epoch record of a running server in the background, and retries while the disk is full.
//!
//! The record never gets ahead of the log. Its current epoch claims the history with which that epoch began, and
//! elections trust the claim. A server that had lost the history in a power failure would win with a short log, and
//! undo writes that all others have fsynced.

use super::reserve::Allocation;
use super::{Log, LogEvent};
use crate::background::Job;
use crate::bug::inject_bug;
use crate::driver::Completion;
use crate::epochs::{self, Epochs, SaveError};
use crate::error::LogFailed;
use ringkeeper_protocol::ids::Instant;
use std::sync::Arc;

/// The saves that are not durable yet. Only one runs at a time; of those requested meanwhile, only the newest is kept.
#[derive(Debug, Default)]
pub(super) struct Saving {
    /// The record that is being written.
    current: Option<Epochs>,
    /// The one to be written next.
    next: Option<Epochs>,
    /// The log's batches before this number must be on stable storage before `next` is written.
    log_batch: u64,
    /// Time of the next attempt, if the disk was full.
    pub(super) retry_at: Option<Instant>,
}

impl Saving {
    pub(super) fn invariants(&self) {
        let is_between_attempts = self.current.is_none() && self.next.is_some();
        assert!(self.retry_at.is_none() || is_between_attempts, "{self:?}: only a waiting record is retried");
    }

    /// Returns the record requested last, if it is not durable yet.
    fn newest(&self) -> Option<Epochs> {
        self.next.or(self.current)
    }

    pub(super) fn is_idle(&self) -> bool {
        self.newest().is_none()
    }

    /// Discards a record that did not fit on the disk. That is safe, because its epochs were never acknowledged.
    pub(super) fn cancel_retry(&mut self) {
        if self.retry_at.is_some() {
            *self = Saving::default();
        }
    }
}

impl Log {
    /// Replaces the epoch record, once all transactions that are [durable](Self::durable) now are on stable storage.
    /// [`LogEvent::EpochsSaved`] follows when it is durable. Of several that are asked for in a row, some may be
    /// skipped in favour of later ones. On a full disk, the write is retried until it succeeds or the log is closed.
    /// Panics if the record is not a valid successor of the last one, for example if an epoch decreases.
    pub fn save_epochs(&mut self, epochs: Epochs) {
        epochs::assert_follows(&epochs, &self.saving.newest().unwrap_or(self.epochs));
        self.saving.next = Some(epochs);
        inject_bug!(self.log_config.bug, EpochsBeforeLog => return self.start_saving());
        self.saving.log_batch = self.writer.request_sync();
        self.has_work |= self.writer.durable_before() < self.saving.log_batch;
        self.start_saving();
    }

    /// Starts to write the next record, unless it must wait.
    fn start_saving(&mut self) {
        let Saving { current, next, log_batch, retry_at } = &mut self.saving;
        let may_start = current.is_none() && retry_at.is_none() && *log_batch <= self.writer.durable_before();
        let Some(epochs) = next.take_if(|_| may_start) else { return };
        *current = Some(epochs);
        let (disk, bug) = (Arc::clone(&self.dirs.data), self.log_config.bug);
        let job = Job::once("epochs", Arc::clone(&self.completions), move || {
            let result = epochs::try_save(&*disk, epochs, bug);
            Completion::Epochs(epochs, result)
        });
        if let Err(e) = self.background.start(job) {
            let error = SaveError::Failed(format!("starting a thread: {e}"));
            self.completions.push(Completion::Epochs(epochs, Err(error)));
        }
    }

    pub(super) fn on_epochs_saved(
        &mut self,
        now: Instant,
        epochs: Epochs,
        result: Result<(), SaveError>,
        events: &mut Vec<LogEvent>,
    ) {
        match result {
            Ok(()) => {
                self.reserve.on_allocated(Allocation::EpochRecord);
                self.epochs = epochs;
                self.saving.current = None;
                events.push(LogEvent::EpochsSaved(epochs));
                self.start_saving();
            }
            Err(SaveError::NoSpace(reason)) => {
                tracing::error!(
                    why = reason,
                    "no disk space for the epoch record: this server cannot follow a new leader until space is \
                     available"
                );
                self.reserve.on_no_space(Allocation::EpochRecord);
                self.saving.next = self.saving.newest();
                self.saving.current = None;
                self.saving.retry_at = Some(now.plus(self.log_config.retry_after));
            }
            Err(SaveError::Failed(error)) => {
                self.fail(
                    LogFailed { operation: "saving the epoch record".into(), error, durable: self.writer.stable() },
                    events,
                );
            }
        }
    }

    /// Saves a record that has waited for the log's sync, or for the end of the pause after a full disk.
    pub(super) fn advance_epochs(&mut self, now: Instant) {
        self.saving.retry_at.take_if(|at| *at <= now);
        self.start_saving();
    }
}
