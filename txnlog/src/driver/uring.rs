//! The io_uring driver. It has its own ring, and an eventfd signals completions to the executor.
//!
//! With synchronous writes a commit is one operation; without, a write and then a fdatasync, which the kernel hands to
//! a worker thread. Writes use direct I/O, unless the durability defers their sync.

use super::open_segments::OpenSegments;
use super::preparer::Preparer;
use super::ring::Ring;
use super::segment_switch::SegmentSwitch;
use super::{Completion, Completions, LogDevice};
use crate::config::{DriverKind, LogConfig};
use crate::disk::FsDisk;
use crate::error::{IoContext, OpenError};
use crate::format::segment_name;
use crate::writer::{Done, LogOp, Urgency, WriteOp};
use io_uring::squeue;
use ringkeeper_runtime::{Runtime, Task};
use rustix::time::{ClockId, Timespec, clock_gettime};
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

/// Returns the reason for which the calling executor cannot write a log in this directory through io_uring, if there is
/// one.
pub(crate) fn unsupported_reason(disk: &FsDisk) -> Option<String> {
    if Runtime::current().is_none() {
        return Some("the calling thread is not an executor".into());
    }
    if !disk.direct() {
        return Some(format!("the file system of {} does not support direct I/O", disk.path().display()));
    }
    ringkeeper_runtime::probe_ring().err().map(|cause| cause.to_string())
}

/// The drivers `uring-dsync` and `uring-fdatasync`.
pub struct UringDevice {
    /// Writes are synchronous: one that has ended is durable.
    uses_dsync: bool,
    segments: Arc<OpenSegments>,
    switch: SegmentSwitch,
    /// Requests that are queued after the first write of a segment. `None` unless such a write waits for `switch`.
    deferred: Option<Vec<LogOp>>,
    last_write: LastWrite,
    completions: Arc<Completions>,
    ring: Rc<RefCell<Ring>>,
    preparer: Preparer,
    /// Takes completed operations out of the ring.
    _reaper: Task<()>,
}

impl UringDevice {
    /// Starts the driver on the calling executor. `last_segment` is the number of the segment in which the log ends.
    pub fn open(
        disk: Arc<FsDisk>,
        kind: DriverKind,
        config: &LogConfig,
        last_segment: u64,
        completions: Arc<Completions>,
    ) -> Result<UringDevice, OpenError> {
        if let Some(reason) = unsupported_reason(&disk) {
            return Err(OpenError::Config(format!(
                "{reason}, so this log driver cannot be used: use the driver `auto` or `thread`"
            )));
        }
        let (ring, reaper) =
            Ring::start(config.sync_delay, Arc::clone(&completions)).context(|| "creating an io_uring".into())?;
        let segments = OpenSegments::new(Arc::clone(&disk), config.durability.defers_fsync());
        segments
            .open(last_segment)
            .context(|| format!("opening {}", disk.path().join(segment_name(last_segment)).display()))?;
        let switch = SegmentSwitch::start(Arc::clone(&segments), config.bug, Arc::clone(&completions));
        let opener = Arc::clone(&segments);
        let open = move |done| opener.open_prepared(done);
        let preparer = Preparer::start(Arc::clone(&disk) as Arc<_>, config, Arc::clone(&completions), open);
        let wants_dsync = kind != DriverKind::UringFdatasync && !config.durability.defers_fsync();
        if wants_dsync && !disk.synchronous_writes() {
            tracing::info!(
                log = %disk.path().display(),
                "this file system may not support synchronous writes: each transaction log write is followed by an \
                 fsync"
            );
        }
        Ok(UringDevice {
            uses_dsync: wants_dsync && disk.synchronous_writes(),
            segments,
            switch: switch.context(|| "starting a thread".into())?,
            deferred: None,
            last_write: LastWrite::default(),
            completions,
            ring,
            preparer: preparer.context(|| "starting a thread".into())?,
            _reaper: reaper,
        })
    }

    fn write(&mut self, op: &WriteOp) {
        self.preparer.on_write(op);
        let (file, now) = (self.segments.get(op.segment), clock_gettime(ClockId::RealtimeCoarse));
        let submission = self.last_write.record(op.segment, now, self.ring.borrow().is_idle());
        self.ring.borrow_mut().write(op, file, self.uses_dsync, submission);
    }
}

impl LogDevice for UringDevice {
    fn submit(&mut self, op: LogOp) {
        match op {
            op @ (LogOp::Prepare(_) | LogOp::Delete { .. }) => self.preparer.submit(op),
            op if let Some(deferred) = &mut self.deferred => deferred.push(op),
            LogOp::Write(op) if op.is_first() => {
                self.deferred = Some(Vec::new());
                self.switch.begin(op);
            }
            LogOp::Write(op) => self.write(&op),
            LogOp::Sync { id, segment } => self.ring.borrow_mut().sync(id, self.segments.get(segment)),
        }
    }

    fn can_overlap_writes(&self) -> bool {
        self.uses_dsync
    }

    fn poll(&mut self) {
        if self.deferred.is_none() {
            return;
        }
        let Some((first, result)) = self.switch.take_ready() else { return };
        match result {
            Ok(()) => self.write(&first),
            Err(error) => {
                self.completions.push(Completion::Log(Done::Write { id: first.id, result: Err(error.into()) }))
            }
        }
        for op in self.deferred.take().into_iter().flatten() {
            self.submit(op);
        }
    }

    fn hurry(&mut self, urgency: Urgency) {
        self.preparer.hurry(urgency);
    }
}

/// Segment and coarse time of the last write, which decide whether the next one could block its submission.
///
/// The kernel starts a write on the submitting thread, and updates the file's modification time there. On ext4 that
/// waits for the journal, even for a non-blocking request. So a kernel worker takes every write that may change that
/// time, which is the first one in each tick of the kernel's clock. Workers for all writes would cost a tenth more CPU
/// time.
#[derive(Default)]
struct LastWrite(Option<(u64, Timespec)>);

impl LastWrite {
    /// Records a write, and returns its submission flags. `is_ring_idle` is true if no request is in flight.
    fn record(&mut self, segment: u64, now: Timespec, is_ring_idle: bool) -> squeue::Flags {
        let is_mtime_current = self.0.replace((segment, now)) == Some((segment, now)) && is_ring_idle;
        if is_mtime_current { squeue::Flags::empty() } else { squeue::Flags::ASYNC }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_worker_takes_each_write_that_may_update_the_modification_time() {
        let mut last = LastWrite::default();
        let writes = [(1, 4, true), (1, 4, true), (1, 8, true), (1, 8, false), (2, 8, true)];
        let flags = writes.map(|(segment, tv_nsec, is_ring_idle)| {
            last.record(segment, Timespec { tv_sec: 0, tv_nsec }, is_ring_idle)
        });
        assert_eq!(flags.map(|flags| flags.contains(squeue::Flags::ASYNC)), [true, false, true, true, true]);
    }
}
