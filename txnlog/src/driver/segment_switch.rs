//! Switches the io_uring driver to the next segment. A thread does that, because the system calls can block.

use super::Completions;
use super::open_segments::OpenSegments;
use super::worker::Worker;
use crate::bug::InjectedBug;
use crate::writer::WriteOp;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};

/// Before the first write to a segment, closes the earlier segments and makes sure that its file still exists.
pub(super) struct SegmentSwitch {
    thread: Worker<WriteOp>,
    ready: Receiver<(WriteOp, io::Result<()>)>,
}

impl SegmentSwitch {
    pub(super) fn start(
        segments: Arc<OpenSegments>,
        bug: InjectedBug,
        completions: Arc<Completions>,
    ) -> io::Result<Self> {
        let (sender, ready) = channel();
        let thread = Worker::start("log-switch", move |first: WriteOp| {
            segments.close_before(first.segment);
            let result = segments.recreate_if_deleted(&first, bug);
            // The send cannot fail: `thread` is dropped, and so joined, before `ready`.
            let _ = sender.send((first, result));
            completions.notify();
        })?;
        Ok(SegmentSwitch { thread, ready })
    }

    /// Starts the switch. [`take_ready`](Self::take_ready) returns the write afterwards.
    pub(super) fn begin(&self, first: WriteOp) {
        self.thread.submit(first);
    }

    /// Returns the write when its segment is ready, or with the error that prevents that.
    pub(super) fn take_ready(&self) -> Option<(WriteOp, io::Result<()>)> {
        self.ready.try_recv().ok()
    }
}
