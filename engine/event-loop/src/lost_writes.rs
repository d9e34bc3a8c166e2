//! Saves committed transactions that only this server still has.
//!
//! With a `log.durability` other than `always`, a quorum can lose its newest writes in a power failure. If the loss is
//! small and recent enough for that, this server saves the transactions in a file, and then takes its leader's
//! snapshot. Otherwise the replica quarantines itself.

use crate::ReplicaIo;
use ringkeeper_core::defect::inject_bug;
use ringkeeper_core::frame::{Frame, FrameBatch};
use ringkeeper_core::replica::Input;
use ringkeeper_core::zab::{LossOutcome, LostWrites};
use ringkeeper_txnlog::config::Durability;
use ringkeeper_txnlog::disk::{Disk, replace_file};
use ringkeeper_txnlog::format::BLOCK;
use ringkeeper_txnlog::frames_header::FramesHeader;
use ringkeeper_txnlog::log::Pending;
use ringkeeper_txnlog::reader::{LogReader, ReadOutcome, ReadTicket};
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// Longest time for which a kernel or a device is believed to keep a write in its cache. Linux's default is 30 s.
pub const WRITE_BACK: Duration = Duration::from_secs(300);
/// Longest time that an fsync is assumed to take.
const MAX_FSYNC_TIME: Duration = Duration::from_secs(30);
/// A server fsyncs each segment that it closes, so it loses at most one. The same transactions may fill this many
/// segments here, if they were written in smaller batches.
const MAX_SEGMENTS: u64 = 3;
const TEMP_FILE_NAME: &str = "lost.tmp";

/// A save in progress.
pub(crate) enum SaveState {
    /// The transactions are being read from the log. A power failure can lose at most `max_span` of writes.
    Reading { lost: LostWrites, ticket: ReadTicket, reader: LogReader, max_span: Duration },
    /// A background job writes the file.
    Writing(Pending<LossOutcome>),
}

impl SaveState {
    /// Returns true if this read of the log belongs to the save.
    pub(crate) fn is_waiting_for(&self, read: ReadTicket) -> bool {
        matches!(self, SaveState::Reading { ticket, .. } if *ticket == read)
    }
}

impl ReplicaIo {
    /// Starts a save. The replica gets its outcome as [`Input::LostWritesSaved`].
    pub(crate) fn save_lost_writes(&mut self, lost: LostWrites) {
        inject_bug!(self.replica.defects(), AnyLossAccepted =>
            return self.inputs.push(Input::LostWritesSaved(LossOutcome::Saved)));
        let log = self.log();
        let segment_bytes = log.config().segment_bytes;
        let max_span = match log.config().durability {
            Durability::Interval(interval) => interval + MAX_FSYNC_TIME,
            Durability::Os => WRITE_BACK,
            _ => return self.report_unexplained_loss(lost, "log.durability does not allow a loss"),
        };
        if log.bytes_after(lost.after) > MAX_SEGMENTS * segment_bytes {
            return self.report_unexplained_loss(lost, "they fill too many segments of the transaction log");
        }
        let reader = LogReader::with_fingerprint();
        let ticket = log.read_after(&reader, lost.after, segment_bytes as usize);
        self.lost_writes = Some(SaveState::Reading { lost, ticket, reader, max_span });
    }

    /// Starts to write the transactions that were read, if a power failure explains their loss.
    pub(crate) fn on_lost_writes_read(&mut self, outcome: &ReadOutcome) {
        let Some(SaveState::Reading { lost, reader, max_span, .. }) = self.lost_writes.take() else { return };
        let batch = match validate_loss(lost, outcome, &reader, max_span) {
            Ok(batch) => batch,
            Err(reason) => return self.report_unexplained_loss(lost, &reason),
        };
        let disk = self.log().data_dir();
        let ensemble = self.replica.ensemble_id();
        self.lost_writes =
            Some(SaveState::Writing(self.log().run_job("lost-writes", move || save_and_log(&*disk, &batch, ensemble))));
    }

    /// Passes the outcome of the background job to the replica, once the job has finished.
    pub(crate) fn poll_lost_writes(&mut self) {
        if let Some(SaveState::Writing(job)) = &self.lost_writes
            && let Some(outcome) = job.take()
        {
            self.lost_writes = None;
            // After a failure, the next attempt to follow a leader tries again.
            let outcome = outcome.unwrap_or_else(|error| {
                tracing::error!(%error, "cannot save the transactions that the other servers have lost: trying again");
                LossOutcome::Failed
            });
            self.inputs.push(Input::LostWritesSaved(outcome));
        }
    }

    fn report_unexplained_loss(&mut self, lost: LostWrites, reason: &str) {
        tracing::warn!(
            after = %lost.after, through = %lost.through, reason,
            "the leader lacks committed transactions, and this cannot be attributed to a power failure"
        );
        self.inputs.push(Input::LostWritesSaved(LossOutcome::Unexplained));
    }
}

/// Returns the lost transactions, or the reason that their loss cannot be attributed to a power failure.
fn validate_loss(
    lost: LostWrites,
    outcome: &ReadOutcome,
    reader: &LogReader,
    max_span: Duration,
) -> Result<Arc<FrameBatch>, String> {
    let batch = match outcome {
        ReadOutcome::Frames(batch) => batch,
        ReadOutcome::Corrupt(corruption) => return Err(format!("they cannot be read: {corruption}")),
        ReadOutcome::Diverged(_) => return Err("this server lacks the leader's transaction before them".to_owned()),
        ReadOutcome::End | ReadOutcome::Gone => return Err("they are not in this server's transaction log".to_owned()),
    };
    if lost.fingerprint.zip(reader.fingerprint()).is_some_and(|(leader, local)| local.contradicts(&leader)) {
        return Err("the histories already differ before them".to_owned());
    }
    if batch.last() != lost.through {
        return Err(format!("a read of up to one segment ends at {}, not at the last of them", batch.last()));
    }
    let span = time_span(batch);
    if span > max_span {
        return Err(format!("they span {span:?}, but a power failure loses at most {max_span:?}"));
    }
    Ok(Arc::clone(batch))
}

/// Returns the time between the first and the last transaction.
fn time_span(batch: &FrameBatch) -> Duration {
    Duration::from_millis(batch.last_frame().wall().0.abs_diff(Frame::trusted(batch.as_bytes()).wall().0))
}

fn save_and_log(disk: &dyn Disk, batch: &FrameBatch, ensemble: u64) -> LossOutcome {
    let name = format!("lost.{:016x}-{:016x}", batch.first().0, batch.last().0);
    let file = disk.describe(&name);
    let transactions = batch.count();
    if let Err(error) = write_file(disk, &name, batch, ensemble) {
        // A leftover is overwritten by the next attempt.
        let _ = disk.remove(TEMP_FILE_NAME);
        tracing::error!(file, %error, "cannot save the transactions that the other servers have lost: trying again");
        return LossOutcome::Failed;
    }
    tracing::warn!(
        file,
        transactions,
        "the other servers have lost acknowledged writes, as log.durability allows in a power failure: this server has \
         saved them in a file, and rejoins without them"
    );
    LossOutcome::Saved
}

fn write_file(disk: &dyn Disk, name: &str, batch: &FrameBatch, ensemble: u64) -> io::Result<()> {
    let frames = batch.count().into();
    let bytes = batch.as_bytes().len() as u64;
    let wall = batch.last_frame().wall();
    let header = FramesHeader { prev: batch.prev(), last: batch.last(), frames, bytes, ensemble, wall };
    let mut content = [&header.encode()[..], batch.as_bytes()].concat();
    content.resize(content.len().next_multiple_of(BLOCK), 0);
    replace_file(disk, (TEMP_FILE_NAME, name), &content)
}
