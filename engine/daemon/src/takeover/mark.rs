//! Identifies points in ZooKeeper's history, so that a log can be compared with what was replicated.

use ringkeeper_zookeeper::Entry;
use serde::{Deserialize, Serialize};

/// A point in the copied history, by which a fenced server's log is recognized.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Mark {
    /// A transaction, by the fields of its header. `time` is in milliseconds since 1970.
    Transaction { zxid: i64, time: i64, cxid: i32 },
    /// A snapshot, with ZooKeeper's digest of its tree.
    Snapshot { zxid: i64, digest: u64 },
}

impl Mark {
    pub fn from_entry(entry: &Entry) -> Mark {
        Mark::Transaction { zxid: entry.header.zxid, time: entry.header.time, cxid: entry.header.cxid }
    }

    pub(super) fn zxid(self) -> i64 {
        let (Mark::Transaction { zxid, .. } | Mark::Snapshot { zxid, .. }) = self;
        zxid
    }
}
