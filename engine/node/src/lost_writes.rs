//! Saves committed transactions that the other servers have lost in a power failure, which a `log.durability` other
//! than `always` allows. The server then takes its leader's snapshot. A loss that no power failure explains quarantines
//! it.

use crate::ReplicaIo;
use ringkeeper_core::defect::inject_bug;
use ringkeeper_core::frame::{Frame, FrameBatch};
use ringkeeper_core::replica::Input;
use ringkeeper_core::zab::{LossOutcome, LostWrites};
use ringkeeper_txnlog::config::Durability;
use ringkeeper_txnlog::disk::{Disk, replace_file};
use ringkeeper_txnlog::format::BLOCK;
use ringkeeper_txnlog::frames_header::Head;
use ringkeeper_txnlog::log::Pending;
use ringkeeper_txnlog::reader::{LogReader, ReadOutcome, ReadTicket};
use std::io;
use std::time::Duration;

/// Longest time for which a kernel or a device is believed to keep a write in its cache. Linux's default is 30 s.
pub const WRITE_BACK: Duration = Duration::from_secs(300);
/// Time that an fsync may take.
const MAX_FSYNC_TIME: Duration = Duration::from_secs(30);
/// A server fsyncs each segment that it leaves, so it loses at most one. The same transactions may fill this many
/// segments here, if they were written in smaller batches.
const MAX_SEGMENTS: u64 = 3;
const TEMP_FILE_NAME: &str = "lost.tmp";

pub(crate) enum Saving {
    Reading { lost: LostWrites, ticket: ReadTicket, reader: LogReader, max_span: Duration },
    Writing(Pending<LossOutcome>),
}

impl Saving {
    pub(crate) fn awaits(&self, read: ReadTicket) -> bool {
        matches!(self, Saving::Reading { ticket, .. } if *ticket == read)
    }
}

impl ReplicaIo {
    pub(crate) fn save_lost_writes(&mut self, lost: LostWrites) {
        inject_bug!(self.replica.defects(), AnyLossAccepted => return self.inputs.push(Input::LostWritesSaved(LossOutcome::Saved)));
        let log = self.log();
        let segment_bytes = log.config().segment_bytes;
        let is_small = log.bytes_behind(lost.after) <= MAX_SEGMENTS * segment_bytes;
        let max_span = match log.config().durability {
            Durability::Interval(interval) if is_small => interval + MAX_FSYNC_TIME,
            Durability::Os if is_small => WRITE_BACK,
            _ => return self.inputs.push(Input::LostWritesSaved(LossOutcome::Unexplained)),
        };
        let reader = LogReader::with_fingerprint();
        let ticket = log.read_after(&reader, lost.after, segment_bytes as usize);
        self.lost_writes = Some(Saving::Reading { lost, ticket, reader, max_span });
    }

    pub(crate) fn on_lost_writes_read(&mut self, outcome: &ReadOutcome) {
        let Some(Saving::Reading { lost, reader, max_span, .. }) = self.lost_writes.take() else { return };
        let is_same_history =
            lost.fingerprint.zip(reader.fingerprint()).is_none_or(|(theirs, own)| !own.contradicts(&theirs));
        let batch = match outcome {
            ReadOutcome::Frames(batch)
                if is_same_history && batch.last() == lost.through && span(batch) <= max_span =>
            {
                batch.clone()
            }
            _ => return self.inputs.push(Input::LostWritesSaved(LossOutcome::Unexplained)),
        };
        let disk = self.log().data_dir();
        let ensemble = self.replica.ensemble_id();
        self.lost_writes =
            Some(Saving::Writing(self.log().run_job("lost-writes", move || save(&*disk, &batch, ensemble))));
    }

    pub(crate) fn poll_lost_writes(&mut self) {
        if let Some(Saving::Writing(job)) = &self.lost_writes
            && let Some(outcome) = job.take()
        {
            self.lost_writes = None;
            self.inputs.push(Input::LostWritesSaved(outcome.unwrap_or(LossOutcome::Failed)));
        }
    }
}

/// Returns the time between the first and the last transaction.
fn span(batch: &FrameBatch) -> Duration {
    Duration::from_millis(batch.last_frame().wall().0.abs_diff(Frame::trusted(batch.as_bytes()).wall().0))
}

fn save(disk: &dyn Disk, batch: &FrameBatch, ensemble: u64) -> LossOutcome {
    let name = format!("lost.{:016x}-{:016x}", batch.first().0, batch.last().0);
    let file = disk.describe(&name);
    let transactions = batch.count();
    if let Err(error) = write(disk, &name, batch, ensemble) {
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

fn write(disk: &dyn Disk, name: &str, batch: &FrameBatch, ensemble: u64) -> io::Result<()> {
    let frames = batch.count().into();
    let bytes = batch.as_bytes().len() as u64;
    let wall = batch.last_frame().wall();
    let head = Head { prev: batch.prev(), last: batch.last(), frames, bytes, ensemble, wall };
    let mut content = [&head.encode()[..], batch.as_bytes()].concat();
    content.resize(content.len().next_multiple_of(BLOCK), 0);
    replace_file(disk, (TEMP_FILE_NAME, name), &content)
}
