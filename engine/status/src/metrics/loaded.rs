//! Cost of loading the stored state, which happens once in a server's life. No reset clears it.

use super::Family;
use super::prometheus::{Depth, Unit};
use crate::model::Loaded;
use ringkeeper_core::histogram::Histogram;

impl Loaded {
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
