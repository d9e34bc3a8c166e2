//! Processes the device's completions. Writes may complete in any order, but are acknowledged in log order.

use super::{Done, InFlight, LogWriter, WriteError};
use crate::bug::inject_bug;
use crate::error::LogFailed;

impl LogWriter {
    /// Processes a completion. A write that found the disk full is retried. Any other failed write, sync or deletion is
    /// fatal: see [`failure`](Self::failure).
    pub fn on_completion(&mut self, done: Done) {
        self.apply_completion(done);
        self.invariants();
    }

    fn apply_completion(&mut self, done: Done) {
        let (operation, error) = match done {
            Done::Write { id, result: Ok(()) } => return self.on_write_done(id),
            Done::Write { id, result: Err(WriteError::NoSpace) } => return self.on_disk_full(id),
            Done::Write { result: Err(WriteError::Failed(e)), .. } => ("writing a batch".into(), e),
            Done::Sync { id, result: Ok(()) } => return self.on_sync_done(id),
            Done::Sync { result: Err(e), .. } => ("syncing a segment".into(), e),
            Done::Prepared { segment, is_cut_short, result } => {
                if is_cut_short {
                    self.segments.mark_cut_short(segment);
                }
                return self.segments.on_prepared(segment, result, self.now, self.config.retry_after);
            }
            Done::Deleted { result: Ok(()), .. } => {
                // A write that found no space may fit now.
                self.retry_writes_at = self.retry_writes_at.map(|_| self.now);
                return self.segments.on_deleted();
            }
            Done::Deleted { segment, result: Err(e) } => (format!("removing segment {segment:016x}"), e),
        };
        self.failed.get_or_insert(LogFailed { operation, error, durable: self.stable });
    }

    /// Returns the write that a completion belongs to.
    fn in_flight_mut(&mut self, id: u64) -> &mut InFlight {
        self.in_flight.iter_mut().find(|write| write.id == id).expect("a completed write was in flight")
    }

    fn on_write_done(&mut self, id: u64) {
        let write = self.in_flight_mut(id);
        assert!(!write.done, "a write completes once");
        write.done = true;
        let InFlight { started_at, synced, last, overlaps, is_sample, .. } = *write;
        if is_sample {
            self.pacing.on_completion(self.now.since(started_at), overlaps);
        }
        self.metrics.record_latency(self.now, started_at, synced, self.config.slow_write);
        inject_bug!(self.config.bug, AckOutOfOrder => self.durable = self.durable.max(last));
        while self.in_flight.front().is_some_and(|write| write.done) {
            let write = self.in_flight.pop_front().expect("the front was just seen");
            assert!(self.synced_before <= write.sequence, "a batch is not durable before it is written");
            self.durable = self.durable.max(write.last);
            if write.synced {
                self.synced_before = write.sequence + 1;
                self.stable = self.durable;
            } else {
                self.unsynced_bytes += write.op.batch.padded_len();
            }
        }
        if !self.in_flight.iter().any(|write| write.hit_full_disk) {
            self.retry_writes_at = None;
        }
        if self.in_flight.is_empty() {
            self.idle_since = self.now;
        }
    }

    /// Schedules another attempt at a write for which the disk had no space. Until then nothing else is written.
    fn on_disk_full(&mut self, id: u64) {
        self.in_flight_mut(id).hit_full_disk = true;
        self.retry_writes_at = Some(self.now.plus(self.config.retry_after));
    }

    fn on_sync_done(&mut self, id: u64) {
        let syncing = self.syncing.take().expect("a completed sync was in flight");
        assert_eq!(id, syncing.id, "one sync at a time");
        self.metrics.record_latency(self.now, syncing.started_at.plus(syncing.stalled), true, self.config.slow_write);
        self.synced_before = self.synced_before.max(syncing.covers);
        self.stable = self.stable.max(syncing.through.min(self.durable));
        // Any batch that still needs a sync was acknowledged after this sync began.
        self.unsynced_since = syncing.started_at;
        self.idle_since = self.now;
    }
}
