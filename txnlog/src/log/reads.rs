//! Starts background reads of the running log, and reports their results.

use super::{Log, LogEvent};
use crate::background::{Job, UNLIMITED_RATE};
use crate::disk::BackgroundDisk;
use crate::driver::Completion;
use crate::reader::{LogReader, ReadJob, ReadOutcome, ReadTicket};
use ringkeeper_protocol::ids::Zxid;
use std::sync::Arc;

impl Log {
    /// Reads the transactions directly after `after` that are durable now: about `max_bytes` of them, and at least one
    /// if there is one. [`LogEvent::Read`] follows. `reader` remembers the position, which makes consecutive reads
    /// cheap.
    ///
    /// Until a truncation or restart of the log is durable, the outcome is [`ReadOutcome::Gone`].
    pub fn read_after(&mut self, reader: &LogReader, after: Zxid, max_bytes: usize) -> ReadTicket {
        self.last_ticket += 1;
        let ticket = ReadTicket(self.last_ticket);
        self.reads_in_flight += 1;
        let through = self.writer.durable();
        let outcome = if self.writer.is_resetting() || after > through {
            ReadOutcome::Gone
        } else if after == through {
            ReadOutcome::End
        } else {
            return self.start_reading(ticket, reader, after, max_bytes);
        };
        self.completions.push(Completion::Read { ticket, generation: self.generation, outcome });
        ticket
    }

    /// Returns a lower bound of the bytes that [`read_after`](Self::read_after) would have to read to get from `after`
    /// to the end: those of the segments that hold only later transactions.
    pub fn bytes_after(&self, after: Zxid) -> u64 {
        self.writer.segments.bytes_after(after)
    }

    fn start_reading(&self, ticket: ReadTicket, reader: &LogReader, after: Zxid, max_bytes: usize) -> ReadTicket {
        let mut reading = ReadJob {
            disk: BackgroundDisk::wrap(Arc::clone(&self.dirs.log), Arc::default()),
            bug: self.log_config.bug,
            ticket,
            reader: reader.clone(),
            log_generation: self.generation,
            segments: self.writer.valid_segments(),
            through: self.writer.durable(),
            after,
            max_bytes,
            progress: None,
        };
        let job = Job::new("read", UNLIMITED_RATE, Box::new(move || reading.step()), Arc::clone(&self.completions));
        if let Err(error) = self.background.start(job) {
            // The caller can still send a snapshot, or ask again.
            tracing::warn!(%error, "starting a thread to read the transaction log");
            let outcome = ReadOutcome::Gone;
            self.completions.push(Completion::Read { ticket, generation: self.generation, outcome });
        }
        ticket
    }

    pub(super) fn on_read_done(
        &mut self,
        ticket: ReadTicket,
        generation: u32,
        outcome: ReadOutcome,
        events: &mut Vec<LogEvent>,
    ) {
        self.reads_in_flight -= 1;
        // The transactions that were read may have been truncated meanwhile.
        let outcome = if generation == self.generation { outcome } else { ReadOutcome::Gone };
        if let ReadOutcome::Corrupt(corruption) = &outcome {
            tracing::error!(log = self.dirs.log.describe(""), %corruption, "cannot read back the transaction log");
        }
        events.push(LogEvent::Read { ticket, outcome });
    }
}
