//! Reads the log on disk for learners that lack more transactions than memory holds.

use crate::ReplicaIo;
use ringkeeper_core::ids::{ServerId, Zxid};
use ringkeeper_core::replica::Input;
use ringkeeper_core::tree::Tree;
use ringkeeper_core::zab::{LogOutcome, LogRead};
use ringkeeper_txnlog::reader::{LogReader, ReadOutcome, ReadTicket};
use std::collections::BTreeMap;

/// Up to this size, a learner with data gets the log rather than a snapshot, which would make it discard its tree and
/// disconnect its clients. The unit is uncompressed snapshot blocks (64 MiB in all by default).
const ALWAYS_READ_BLOCKS: u64 = 256;

/// Reads of the log, by learner.
#[derive(Default)]
pub(crate) struct LogReads(BTreeMap<ServerId, LearnerReads>);

/// Reads for one learner. Only one is in flight, so that a learner that keeps reconnecting cannot queue up work for a
/// slow disk.
#[derive(Default)]
struct LearnerReads {
    /// Position at which the last read ended.
    reader: LogReader,
    in_flight: Option<(ReadTicket, Request)>,
    /// The newest request that has arrived during the read in flight.
    next: Option<Request>,
}

#[derive(Clone, Copy)]
struct Request {
    read: LogRead,
    /// True if the learner gets a snapshot, and the log is read only to compare their histories first.
    is_too_expensive: bool,
}

impl ReplicaIo {
    /// Begins to read the log. If a snapshot is clearly cheaper, the read only yields a fingerprint to compare
    /// histories. An empty learner has nothing to compare or discard, so it gets an existing snapshot without a read.
    pub(crate) fn read_log(&mut self, read: LogRead, tree: &Tree) {
        let prefers_snapshot = read.after == Zxid::ZERO && self.newest_snapshot().is_some_and(|zxid| zxid > Zxid::ZERO);
        if read.first && prefers_snapshot {
            return self.inputs.push(Input::LogRead(read, LogOutcome::TooExpensive(None)));
        }
        let is_too_expensive = read.first && self.is_log_too_long(read.after, tree);
        self.start_read(Request { read, is_too_expensive });
    }

    fn start_read(&mut self, request: Request) {
        let read = request.read;
        let reads = self.reads.0.entry(read.learner).or_default();
        if reads.in_flight.is_some() {
            reads.next = Some(request);
            return;
        }
        if read.first {
            reads.reader = LogReader::with_fingerprint();
        }
        let reader = reads.reader.clone();
        let ticket = self.log().read_after(&reader, read.after, read.bytes);
        self.reads.0.entry(read.learner).or_default().in_flight = Some((ticket, request));
    }

    /// Frees the read-ahead buffers, unless a learner is catching up from the log.
    pub(crate) fn release_read_buffers(&self) {
        if !self.reads.0.is_empty() && self.replica.log_needed_after().next().is_none() {
            self.reads.0.values().for_each(|reads| reads.reader.release_buffer());
        }
    }

    /// Returns true if the log after a transaction is so long that a new snapshot is cheaper. It is measured in whole
    /// segments, without the one in which the read would begin. Always false shortly after a failed snapshot.
    pub(crate) fn is_log_too_long(&mut self, after: Zxid, tree: &Tree) -> bool {
        let always_read_bytes = ALWAYS_READ_BLOCKS * self.log().snapshot_config().block_bytes as u64;
        self.can_take_snapshots() && self.log().bytes_after(after) > always_read_bytes.max(tree.approximate_memory())
    }

    /// Passes the outcome of a read to the replica, and starts the learner's next read.
    pub(crate) fn on_log_read(&mut self, ticket: ReadTicket, outcome: ReadOutcome) {
        let has_ticket =
            |reads: &&mut LearnerReads| reads.in_flight.as_ref().is_some_and(|(pending, _)| *pending == ticket);
        let Some(reads) = self.reads.0.values_mut().find(has_ticket) else { return };
        let Some((_, Request { read, is_too_expensive })) = reads.in_flight.take() else { return };
        let next = reads.next.take();
        let fingerprint = if read.first { reads.reader.fingerprint() } else { None };
        let outcome = match outcome {
            ReadOutcome::Frames(_) if is_too_expensive => LogOutcome::TooExpensive(fingerprint),
            ReadOutcome::Frames(batch) => LogOutcome::Frames(batch, fingerprint),
            ReadOutcome::Diverged(before) => LogOutcome::Diverged(before),
            // Only durable transactions are requested, so if nothing follows, the log was reset.
            ReadOutcome::Gone | ReadOutcome::End => LogOutcome::Gone,
            ReadOutcome::Corrupt(damage) => {
                let learner = read.learner.0;
                tracing::error!(
                    learner, %damage,
                    "this server's transaction log is corrupt: sending the learner a snapshot instead"
                );
                LogOutcome::Corrupt
            }
        };
        self.inputs.push(Input::LogRead(read, outcome));
        if let Some(next) = next {
            self.start_read(next);
        }
    }
}
