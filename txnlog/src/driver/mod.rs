//! Drivers, which execute the writer's requests. Each is a [`LogDevice`], and reports its results through
//! [`Completions`].

mod completions;
mod files;
mod open_segments;
mod preparer;
mod ring;
mod segment_switch;
pub(crate) mod sim;
mod threads;
mod uring;
mod worker;
mod write_buffer;

pub use completions::{Completion, Completions};
pub use threads::ThreadDevice;
pub use uring::UringDevice;

use crate::disk::FsDisk;
use crate::writer::{LogOp, Urgency};

/// Returns true if the calling executor can write a log in this directory through io_uring. Otherwise it logs why the
/// driver `thread` is used instead.
pub fn probe_uring(disk: &FsDisk) -> bool {
    let reason = uring::unsupported_reason(disk);
    if let Some(reason) = &reason {
        tracing::info!("{reason}: falling back to a thread for transaction log writes");
    }
    reason.is_none()
}

/// A driver. It pushes exactly one result for each request to its [`Completions`].
pub trait LogDevice {
    /// Takes a request, without waiting for its completion.
    fn submit(&mut self, op: LogOp);

    /// Returns true if durable writes that are submitted together also reach the disk together.
    fn can_overlap_writes(&self) -> bool {
        false
    }

    /// Continues the requests that have waited for one of the driver's threads.
    fn poll(&mut self) {}

    /// Raises the urgency of the segment that is being prepared, until the next `Prepare` or `Delete`.
    fn hurry(&mut self, _urgency: Urgency) {}
}
