//! Handles the requests with which the `ringkeeper takeover` commands complete or undo a takeover.

use super::decision::Vote;
use super::receipt::Receipt;
use super::record::Record;
use super::{Shared, Takeover, receipt_files};
use ringkeeper_core::takeover::Proposal;
use std::sync::atomic::Ordering;

#[derive(Debug, thiserror::Error)]
pub(crate) enum RequestError {
    #[error("{0:#}")]
    InvalidReceipt(anyhow::Error),
    #[error("the request is for a former data directory of this server")]
    OtherDirectory,
    /// The request is valid, but its effect cannot be made durable.
    #[error("{0:#}")]
    Storage(anyhow::Error),
}

impl Takeover {
    /// Decodes and durably stores the receipt of a fenced server, with the end of its log. Once this server has stopped
    /// copying, the receipt is only decoded.
    ///
    /// # Errors
    /// The bytes are not a valid receipt for this directory, or stale ones cannot be removed, or the write fails.
    pub(crate) fn store_receipt(&self, bytes: &[u8]) -> Result<Receipt, RequestError> {
        let (receipt, log) = Receipt::decode(bytes).map_err(RequestError::InvalidReceipt)?;
        let mut shared = self.shared.lock();
        if self.is_finished.load(Ordering::Relaxed) {
            return Ok(receipt);
        }
        // Reject a receipt that was made for another data directory.
        record_for_disk(&shared, receipt.disk)?;
        self.remove_stale_receipt_files(&mut shared).map_err(RequestError::Storage)?;
        receipt_files::write(&self.dir, receipt.server, bytes).map_err(RequestError::Storage)?;
        if shared.receipts.insert(receipt.clone(), log) {
            shared.ready_fences = None;
            shared.probed_at = None;
            shared.store_retry_at = None;
            shared.blocker = None;
        }
        // A machine that is gone does not close its connections.
        if shared.is_fenced() {
            shared.disconnect();
        }
        self.notify(shared);
        Ok(receipt)
    }

    /// Handles a vote request for the data directory `disk`. Returns true if it is granted; the vote is then durable.
    pub(crate) fn vote(&self, disk: u64, vote: &Vote) -> Result<bool, RequestError> {
        let mut shared = self.shared.lock();
        let mut record = record_for_disk(&shared, disk)?.clone();
        let is_granted = match vote {
            Vote::Learn(fences) => {
                record.votes.learn(fences);
                true
            }
            // A member that does not know the decision must not vote for another one.
            _ if self.is_finished.load(Ordering::Relaxed) => false,
            Vote::Prepare(ballot) => record.votes.prepare(*ballot),
            Vote::Complete(ballot, fences) => record.votes.accept(*ballot, &Proposal::Complete(fences.clone())),
            Vote::Undo(ballot, fence) => record.votes.accept(*ballot, &Proposal::Undo(*fence)),
        };
        // The copy is no longer ready if one of its fences has been undone.
        shared.ready_fences.take_if(|fences| !fences.iter().all(|fence| record.votes.counts(*fence)));
        self.store(&mut shared, record).map_err(RequestError::Storage)?;
        self.notify(shared);
        Ok(is_granted)
    }
}

fn record_for_disk(shared: &Shared, disk: u64) -> Result<&Record, RequestError> {
    shared.record.as_ref().filter(|record| record.disk == disk).ok_or(RequestError::OtherDirectory)
}
