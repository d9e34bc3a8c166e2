//! Switches the io_uring driver to the next segment. A thread does that, because the system calls can block.

use super::Completions;
use super::open_segments::OpenSegments;
use super::worker::Worker;
use crate::bug::InjectedBug;
use crate::writer::WriteOp;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};

/// Before the first write to a segment, makes sure that its file still exists. Then closes the earlier segments.
pub(super) struct SegmentSwitch {
    thread: Worker<WriteOp>,
    results: Receiver<(WriteOp, io::Result<()>)>,
}

impl SegmentSwitch {
    pub(super) fn start(
        segments: Arc<OpenSegments>,
        bug: InjectedBug,
        completions: Arc<Completions>,
    ) -> io::Result<Self> {
        let (sender, results) = channel();
        let thread = Worker::start("log-switch", move |first_write: WriteOp| {
            let segment = first_write.segment;
            let result = segments.recreate_if_deleted(&first_write, bug);
            // The send cannot fail: `thread` is dropped, and so joined, before `results`.
            let _ = sender.send((first_write, result));
            completions.notify();
            segments.close_before(segment);
        })?;
        Ok(SegmentSwitch { thread, results })
    }

    /// Starts the switch. [`take_ready`](Self::take_ready) returns the write afterwards.
    pub(super) fn begin(&self, first_write: WriteOp) {
        self.thread.submit(first_write);
    }

    /// Returns the write when its segment is ready, or with the error that prevents that.
    pub(super) fn take_ready(&self) -> Option<(WriteOp, io::Result<()>)> {
        self.results.try_recv().ok()
    }
}
