//! Cost of loading the stored state, which happens once in a server's life. No reset clears it.

use super::Family;
use super::prometheus::{Depth, Unit};
use ringkeeper_core::histogram::Histogram;
use ringkeeper_node::Recovered;
use std::time::Duration;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Loaded {
    /// Time from opening the directories until the log was ready for writes.
    pub took: Duration,
    /// Transactions that were read from the log.
    pub transactions: u64,
}

impl Loaded {
    pub(crate) fn of(recovered: &Recovered, took: Duration) -> Loaded {
        Loaded { took, transactions: recovered.summary.frames }
    }

    /// Returns the metrics under ZooKeeper's names: distributions of one value.
    pub(super) fn families(self) -> [Family; 2] {
        let (mut took, mut transactions) = (Histogram::default(), Histogram::default());
        took.record_time(self.took);
        transactions.record(self.transactions);
        [
            Family::summary(
                "dbinittime",
                "Time to load the data from disk at startup, in milliseconds. Not cleared by a statistics reset.",
                Unit::Millis,
                Depth::Basic,
                &took,
            ),
            Family::summary(
                "startup_txns_loaded",
                "Transactions read from the transaction log at startup. Not cleared by a statistics reset.",
                Unit::Plain,
                Depth::Basic,
                &transactions,
            ),
        ]
    }
}
