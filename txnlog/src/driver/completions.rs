//! The queue through which drivers and background jobs, on any thread, return their results and wake the executor.

use crate::epochs::{Epochs, SaveError};
use crate::inventory::Listing;
use crate::log::{Measurement, ReleaseError};
use crate::reader::{ReadOutcome, ReadTicket};
use crate::snapshot::task::SnapshotEnd;
use crate::writer::Done;
use crossbeam::queue::SegQueue;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::task::{Context, Poll, Waker};

/// Result of a request or background job that has ended.
#[derive(Debug)]
pub enum Completion {
    /// A request of the log's writer.
    Log(Done),
    /// Result of saving this epoch record.
    Epochs(Epochs, Result<(), SaveError>),
    /// A snapshot was published, or has failed.
    Snapshot(SnapshotEnd),
    /// The result of a job for the log's owner is [ready](crate::log::Pending::take).
    Ready,
    /// The attempt to replace the record of the log's segments has ended, successfully or not.
    Recorded,
    /// The directories were listed.
    Listing(Result<Listing, String>),
    /// Result of removing the files that a snapshot made obsolete.
    Purged(Result<(), String>),
    /// The disks were measured.
    Space(Measurement),
    /// Result of removing snapshots for lack of space.
    Released(Result<(), ReleaseError>),
    /// Result of a read. `generation` is the [generation of the log](crate::Log::generation) when the read began.
    Read { ticket: ReadTicket, generation: u32, outcome: ReadOutcome },
}

/// A queue with many producers, and the executor as its only consumer.
#[derive(Default)]
pub struct Completions {
    queue: SegQueue<Completion>,
    /// Set with `Release` after a push, and cleared with `AcqRel`, so an executor that sees it also sees the
    /// completion.
    is_notified: AtomicBool,
    /// The same, but cleared by the log's poll instead of the task that waits.
    has_news: AtomicBool,
    waker: Mutex<Option<Waker>>,
}

impl Completions {
    /// Queues a completion, and wakes the executor.
    pub fn push(&self, completion: Completion) {
        self.queue.push(completion);
        self.notify();
    }

    /// Wakes the executor, so that it polls the log.
    pub fn notify(&self) {
        self.has_news.store(true, Ordering::Release);
        self.is_notified.store(true, Ordering::Release);
        let waker = self.waker.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Returns true if [`notify`](Self::notify) was called since [`clear_news`](Self::clear_news).
    pub(crate) fn has_news(&self) -> bool {
        self.has_news.load(Ordering::Acquire)
    }

    /// Call it before looking for results.
    pub(crate) fn clear_news(&self) {
        self.has_news.swap(false, Ordering::AcqRel);
    }

    pub fn pop(&self) -> Option<Completion> {
        self.queue.pop()
    }

    /// Returns `Ready` if [`notify`](Self::notify) was called since the last `Ready`.
    pub fn poll_ready(&self, cx: &mut Context<'_>) -> Poll<()> {
        if self.is_notified.swap(false, Ordering::AcqRel) {
            return Poll::Ready(());
        }
        *self.waker.lock().unwrap_or_else(PoisonError::into_inner) = Some(cx.waker().clone());
        // A notification may have arrived between the first check and the registration of the waker.
        if self.is_notified.swap(false, Ordering::AcqRel) { Poll::Ready(()) } else { Poll::Pending }
    }
}
