//! Measures how far each learner is behind this leader, for monitoring.

use crate::ReplicaIo;
use ringkeeper_core::ids::{Instant, Zxid};
use ringkeeper_core::zab::LearnerStatus;
use std::time::Duration;

/// A server that follows this one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Learner {
    /// Status that the leader knows.
    pub status: LearnerStatus,
    /// Number of transactions of the current epoch that it has not acknowledged.
    pub lag_transactions: u64,
    /// Age of the oldest unacknowledged transaction whose time is still retained. It is a lower bound for a learner
    /// that is far behind, and zero if there is no such transaction.
    pub lag: Duration,
}

impl ReplicaIo {
    /// Returns the servers that follow this one, while it leads. `proposed` is the last zxid that it has proposed.
    pub fn learners(&self, now: Instant, proposed: Zxid) -> Vec<Learner> {
        let learner = |status: LearnerStatus| {
            let lag_transactions = count_unacknowledged(status.acked, proposed);
            let since = if lag_transactions == 0 { None } else { self.timeline.unacknowledged_since(status.acked) };
            Learner { status, lag_transactions, lag: since.map_or(Duration::ZERO, |since| now.since(since)) }
        };
        self.replica.learners().into_iter().map(learner).collect()
    }
}

/// Returns the number of transactions between the last acknowledged one and the last proposed one. If the former is of
/// an earlier epoch, the number that followed it there is unknown: only those of the current epoch count.
fn count_unacknowledged(acked: Zxid, proposed: Zxid) -> u64 {
    if acked.epoch() == proposed.epoch() { proposed.0.saturating_sub(acked.0) } else { u64::from(proposed.counter()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_counts_only_transactions_of_the_newest_epoch() {
        let at = |epoch: u64, counter: u64| Zxid(epoch << 32 | counter);
        for (acked, proposed, lag_transactions) in [
            (at(2, 5), at(2, 5), 0),
            (at(2, 5), at(2, 8), 3),
            (at(2, 8), at(2, 5), 0),
            (at(1, 900), at(2, 3), 3),
            (at(1, 2), at(4, 0), 0),
            (Zxid::ZERO, at(1, 7), 7),
        ] {
            assert_eq!(count_unacknowledged(acked, proposed), lag_transactions, "{acked} of {proposed}");
        }
    }
}
