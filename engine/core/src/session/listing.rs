//! Iterates over the deadlines of sessions from a given position.

use super::SessionTable;
use crate::ids::{Instant, SessionId};

impl SessionTable {
    /// Returns bucket, deadline and id of the sessions, in this order, from the given bucket and id on.
    pub(crate) fn deadlines_from(&self, from: (u64, SessionId)) -> impl Iterator<Item = (u64, Instant, SessionId)> {
        self.buckets.range(from.0..).flat_map(move |(bucket, members)| {
            let first = if *bucket == from.0 { from.1 } else { SessionId(i64::MIN) };
            members.range(first..).map(move |id| (*bucket, Instant(*bucket).plus(self.absent), *id))
        })
    }
}
