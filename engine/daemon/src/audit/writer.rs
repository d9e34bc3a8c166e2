//! The thread that writes audit records, so that a slow disk never blocks an executor.

use super::file::AuditFile;
use super::line::LineFormat;
use super::space::SpaceCheck;
use super::{Batch, Shared, memory_bytes};
use crate::logging::REPORT_INTERVAL;
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

/// Records that arrive within this time are written together, because a wakeup and a write for each would cost more
/// than the record itself. A crash loses the records that still wait. The file is not fsynced, so a power failure can
/// lose more.
const BATCH_DELAY: Duration = Duration::from_millis(2);
/// Buffered lines are written as soon as they exceed this size. The server does not see a write between its check for
/// space and its completion, so it must fit into the slack that the smallest log segment leaves.
const FLUSH_BYTES: usize = 64 << 10;
/// Minimum time between messages about lost records.
const LOSS_REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// Destination of the lines.
pub(super) enum Sink {
    /// Standard error, among the server's own messages.
    Stderr,
    File(AuditFile, Box<SpaceCheck>),
}

/// Formatted records that have not been written yet.
#[derive(Default)]
struct PendingLines {
    text: String,
    count: usize,
}

pub(super) struct Writer {
    sink: Sink,
    format: LineFormat,
    shared: Arc<Shared>,
    /// Time of the last message about lost records.
    loss_reported_at: Option<Instant>,
    /// The last error since then.
    unreported_error: Option<io::Error>,
}

impl Writer {
    pub(super) fn new(sink: Sink, format: LineFormat, shared: Arc<Shared>) -> Writer {
        Writer { sink, format, shared, loss_reported_at: None, unreported_error: None }
    }

    /// Writes batches until their sender is dropped.
    pub(super) fn run(mut self, batches: &Receiver<Batch>) {
        loop {
            self.shared.failure_limit.report(Instant::now());
            let first = match batches.recv_timeout(REPORT_INTERVAL) {
                Ok(first) => first,
                Err(RecvTimeoutError::Timeout) => {
                    self.report_losses_if_due();
                    continue;
                }
                Err(RecvTimeoutError::Disconnected) => break,
            };
            std::thread::sleep(BATCH_DELAY);
            let mut lines = PendingLines::default();
            for (recorded_at, records) in std::iter::once(first).chain(batches.try_iter()) {
                let time = self.format.time(recorded_at);
                for record in &records {
                    self.format.write(&mut lines.text, &time, record);
                    lines.count += 1;
                    // Each line repeats the client's identities, so one multi can produce a lot of text.
                    if lines.text.len() > FLUSH_BYTES {
                        self.flush(&mut lines);
                    }
                }
                self.shared.waiting_bytes.fetch_sub(memory_bytes(&records), Ordering::Relaxed);
                self.shared.recent.add(recorded_at, records);
            }
            self.flush(&mut lines);
            self.report_losses_if_due();
        }
        self.report_losses();
        // A time one interval ahead forces the final report, even if it is not due yet.
        self.shared.failure_limit.report(Instant::now() + REPORT_INTERVAL);
    }

    /// Writes the lines, and clears the buffer for reuse. After an error, all of them count as lost.
    fn flush(&mut self, lines: &mut PendingLines) {
        let result = match &mut self.sink {
            Sink::Stderr => io::stderr().lock().write_all(lines.text.as_bytes()),
            Sink::File(file, space) => space.check(lines.text.len()).and_then(|()| file.write(&lines.text)),
        };
        if let Err(error) = result {
            self.shared.lost_records.fetch_add(lines.count as u64, Ordering::Relaxed);
            self.unreported_error = Some(error);
            self.report_losses_if_due();
        }
        self.shared.waiting_records.fetch_sub(std::mem::take(&mut lines.count), Ordering::Relaxed);
        lines.text.clear();
    }

    fn report_losses_if_due(&mut self) {
        if self.loss_reported_at.is_none_or(|at| at.elapsed() >= LOSS_REPORT_INTERVAL) {
            self.report_losses();
        }
    }

    /// Logs how many records were lost since the last report, if any were, and the reason.
    fn report_losses(&mut self) {
        let lost = self.shared.lost_records.swap(0, Ordering::Relaxed);
        if lost > 0 {
            self.loss_reported_at = Some(Instant::now());
            let reason = self
                .unreported_error
                .take()
                .map_or_else(|| "the disk is too slow".to_owned(), |error| error.to_string());
            tracing::error!(lost, "audit log records were dropped: {reason}");
        }
    }
}
