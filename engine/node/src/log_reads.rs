//! Reads the log on disk for learners that lack more transactions than memory holds.

use crate::ReplicaIo;
use ringkeeper_core::ids::{ServerId, Zxid};
use ringkeeper_core::replica::Input;
use ringkeeper_core::tree::Tree;
use ringkeeper_core::zab::{LogOutcome, LogRead};
use ringkeeper_txnlog::reader::{LogReader, ReadOutcome, ReadTicket};
use std::collections::BTreeMap;

/// Size of the log, in uncompressed blocks of a snapshot (64 MiB in all), that is always read rather than a snapshot sent,
/// for which the learner must give up its own, and its clients' connections.
const READ_ANYWAY_BLOCKS: u64 = 256;

/// Reads of the log, by learner.
#[derive(Default)]
pub(crate) struct LogReads(BTreeMap<ServerId, Reading>);

/// Reads for one learner, one at a time: requests of a learner from an earlier epoch must not pile up before a slow
/// disk.
#[derive(Default)]
struct Reading {
    /// Position at which the last read ended.
    reader: LogReader,
    under_way: Option<(ReadTicket, Request)>,
    /// Request that came meanwhile; the newest one counts.
    next: Option<Request>,
}

#[derive(Clone, Copy)]
struct Request {
    read: LogRead,
    /// True if the learner gets a snapshot, and the log is read only to compare their histories first.
    is_too_expensive: bool,
}

impl ReplicaIo {
    /// Begins to read the log, unless sending a full snapshot is clearly cheaper. One that exists always is for a learner
    /// without transactions, which has nothing to give up for it.
    pub(crate) fn read_log(&mut self, read: LogRead, tree: &Tree) {
        let is_empty = read.after == Zxid::ZERO && self.newest_snapshot() > Some(Zxid::ZERO);
        if read.first && is_empty {
            return self.inputs.push(Input::LogRead(read, LogOutcome::TooExpensive(None)));
        }
        let is_too_expensive = read.first && self.is_log_too_long(read.after, tree);
        self.start_read(Request { read, is_too_expensive });
    }

    fn start_read(&mut self, request: Request) {
        let read = request.read;
        let reading = self.reads.0.entry(read.learner).or_default();
        if reading.under_way.is_some() {
            reading.next = Some(request);
            return;
        }
        if read.first {
            reading.reader = LogReader::with_fingerprint();
        }
        let reader = reading.reader.clone();
        let ticket = self.log().read_after(&reader, read.after, read.bytes);
        self.reads.0.entry(read.learner).or_default().under_way = Some((ticket, request));
    }

    /// Returns true if the log after a transaction is so long that a new snapshot is cheaper. It is measured in whole
    /// segments behind the one that a read begins in.
    pub(crate) fn is_log_too_long(&mut self, after: Zxid, tree: &Tree) -> bool {
        let read_anyway = READ_ANYWAY_BLOCKS * self.log().snapshot_config().block_bytes as u64;
        self.can_take_snapshots() && self.log().bytes_behind(after) > read_anyway.max(tree.approximate_memory())
    }

    pub(crate) fn log_was_read(&mut self, ticket: ReadTicket, outcome: ReadOutcome) {
        let is_it = |reading: &&mut Reading| reading.under_way.as_ref().is_some_and(|(asked, _)| *asked == ticket);
        let Some(reading) = self.reads.0.values_mut().find(is_it) else { return };
        let Some((_, Request { read, is_too_expensive })) = reading.under_way.take() else { return };
        let (next, fingerprint) = (reading.next.take(), reading.reader.fingerprint().filter(|_| read.first));
        let outcome = match outcome {
            ReadOutcome::Frames(_) if is_too_expensive => LogOutcome::TooExpensive(fingerprint),
            ReadOutcome::Frames(batch) => LogOutcome::Frames(batch, fingerprint),
            ReadOutcome::Diverged(before) => LogOutcome::Diverged(before),
            // Only durable transactions are requested, so if nothing follows, the log was reset.
            ReadOutcome::Gone | ReadOutcome::End => LogOutcome::Gone,
            ReadOutcome::Damaged(damage) => {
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
