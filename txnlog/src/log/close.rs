//! Graceful shutdown of the log, with a timeout for a disk that has stopped responding.

use super::{Log, LogEvent};
use crate::driver::Completions;
use crate::error::LogFailed;
use crate::writer::MAX_UNSYNCED_BYTES;
use ringkeeper_protocol::ids::Instant;
use std::sync::Arc;
use std::time::Duration;

/// Closing the log fails after this long without another batch reaching stable storage, plus the time that a slow disk
/// needs for the unsynced bytes.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(4);
/// Bandwidth of that slow disk. The longest timeout then fits into the 30 s that systemd and Kubernetes allow.
const SLOW_DISK_BYTES_PER_SECOND: f64 = (256 << 10) as f64;

/// Interval at which that timeout is checked.
const PROGRESS_CHECK_INTERVAL: Duration = Duration::from_millis(400);

impl Log {
    /// Begins the shutdown: everything is written, synced and sealed without delay; a snapshot that is being made is
    /// aborted.
    pub fn finish(&mut self) {
        self.abort_snapshot();
        // On a slow disk one check of the directories could follow another, and the log would never be finished.
        self.log_config.file_check_interval = None;
        self.saving.cancel_retry();
        self.writer.finish();
        self.has_work = true;
    }

    /// Returns true if, after [`finish`](Self::finish), all possible work is done and no write or sync is in
    /// flight. A segment may still be in preparation. Transactions for which a full disk has no space were never
    /// acknowledged.
    pub fn is_finished(&self) -> bool {
        let are_writes_settled = self.writer.is_finished() || self.writer.waits_for_space();
        let is_record_settled = self.saving.is_idle() || self.saving.retry_at.is_some();
        are_writes_settled
            && is_record_settled
            && !self.is_snapshot_in_progress()
            && self.reads_in_flight == 0
            && self.segment_record.is_idle()
            && self.file_check.is_idle()
            && self.reserve.is_idle()
    }

    /// Writes, syncs and seals everything, then stops the driver. Events that come up are dropped. On a full disk it
    /// succeeds without the writes that do not fit. Stopping the driver blocks, without a timeout, until any segment in
    /// preparation is done.
    ///
    /// # Errors
    /// If the log fails meanwhile, or is still unfinished after a timeout without a newly synced batch. After that
    /// timeout the log is leaked, and its directories stay locked.
    pub async fn close(mut self, mut now: impl FnMut() -> Instant) -> Result<(), LogFailed> {
        self.finish();
        wake_periodically(&self.completions);
        let mut events = Vec::new();
        let mut durable_before = self.writer.durable_before();
        let mut progress_at = now();
        loop {
            let time = now();
            self.poll(time, &mut events);
            for event in events.drain(..) {
                if let LogEvent::Failed(failure) = event {
                    return Err(failure);
                }
            }
            if self.is_finished() {
                if !self.writer.is_idle() {
                    tracing::warn!(
                        "closed the transaction log without the writes that did not fit on the full disk; this server \
                         had not acknowledged them"
                    );
                }
                return Ok(());
            }
            if self.writer.durable_before() != durable_before {
                durable_before = self.writer.durable_before();
                progress_at = time;
            }
            let bytes = self.writer.bytes_to_sync().min(MAX_UNSYNCED_BYTES);
            let transfer = Duration::from_secs_f64(bytes as f64 / SLOW_DISK_BYTES_PER_SECOND);
            if time.since(progress_at) >= CLOSE_TIMEOUT + transfer {
                let failure = LogFailed {
                    operation: "closing the transaction log".into(),
                    error: "the disk has stopped responding".into(),
                    durable: self.writer.stable(),
                };
                // The caller may not get to report it: this thread cannot exit while its io_uring workers are blocked.
                tracing::error!(error = %failure, "the transaction log has failed");
                // The device's threads wait for the disk, and dropping the device would wait for them.
                std::mem::forget(self);
                return Err(failure);
            }
            self.ready().await;
        }
    }
}

/// Wakes the executor that closes the log at regular intervals, also if the disk does not respond.
fn wake_periodically(completions: &Arc<Completions>) {
    let completions = Arc::downgrade(completions);
    let wake = move || {
        while let Some(completions) = completions.upgrade() {
            completions.notify();
            drop(completions);
            std::thread::sleep(PROGRESS_CHECK_INTERVAL);
        }
    };
    if let Err(error) = ringkeeper_runtime::spawn_thread("log-close", wake) {
        tracing::warn!(%error, "cannot start a thread: closing the log without a timeout");
    }
}
