//! Saves the epoch record of a running server in the background, and retries while the disk is full.

use super::reserve::Allocation;
use super::{Log, LogEvent};
use crate::background::Job;
use crate::driver::Completion;
use crate::epochs::{self, Epochs, SaveError};
use crate::error::LogFailed;
use ringkeeper_protocol::ids::Instant;
use std::sync::Arc;

/// Operators name this target in `logging.level`, so it does not follow the name of the module.
const LOG_TARGET: &str = "ringkeeper_txnlog::log";

/// The saves that are not durable yet. Only one runs at a time; of those requested meanwhile, only the newest is kept.
#[derive(Debug, Default)]
pub(super) struct Saving {
    /// The record that is being written.
    current: Option<Epochs>,
    /// The one to be written after it. Invariant: there is none without a current one.
    next: Option<Epochs>,
    /// Time of the next attempt at the current record, if the disk was full.
    pub(super) retry_at: Option<Instant>,
}

impl Saving {
    pub(super) fn invariants(&self) {
        let is_waiting = self.next.is_some() || self.retry_at.is_some();
        assert!(
            self.current.is_some() || !is_waiting,
            "{self:?}: a queued record or a retry requires a current record"
        );
    }

    /// Returns the record requested last, if it is not durable yet.
    fn newest(&self) -> Option<Epochs> {
        self.next.or(self.current)
    }

    pub(super) fn is_idle(&self) -> bool {
        self.current.is_none()
    }

    /// Discards a record that did not fit on the disk. That is safe, because its epochs were never acknowledged.
    pub(super) fn cancel_retry(&mut self) {
        if self.retry_at.is_some() {
            *self = Saving::default();
        }
    }
}

impl Log {
    /// Replaces the epoch record; [`LogEvent::EpochsSaved`] follows when it is durable. Of several that are asked for
    /// in a row, some may be skipped in favour of later ones. On a full disk, the write is retried until it succeeds or
    /// the log is closed. Panics if the record is not a valid successor of the last one, for example if an epoch
    /// decreases.
    pub fn save_epochs(&mut self, epochs: Epochs) {
        epochs::assert_follows(&epochs, &self.saving.newest().unwrap_or(self.epochs));
        if self.saving.is_idle() {
            self.start_saving(epochs);
        } else {
            self.saving.next = Some(epochs);
        }
    }

    pub(super) fn start_saving(&mut self, epochs: Epochs) {
        self.saving.current = Some(epochs);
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
                if let Some(next) = self.saving.next.take() {
                    self.start_saving(next);
                }
            }
            Err(SaveError::NoSpace(reason)) => {
                tracing::error!(
                    target: LOG_TARGET,
                    why = reason,
                    "no disk space for the epoch record: this server cannot follow a new leader until space is \
                     available"
                );
                self.reserve.on_no_space(Allocation::EpochRecord);
                self.saving.retry_at = Some(now.plus(self.log_config.retry_after));
            }
            Err(SaveError::Failed(error)) => {
                self.fail(
                    LogFailed { operation: "saving the epoch record".into(), error, durable: self.writer.durable() },
                    events,
                );
            }
        }
    }

    /// Saves the newest record again when the pause after a full disk is over.
    pub(super) fn retry_epochs(&mut self, now: Instant) {
        if self.saving.retry_at.take_if(|at| *at <= now).is_some()
            && let Some(newest) = self.saving.newest()
        {
            self.saving.next = None;
            self.start_saving(newest);
        }
    }
}
