//! Lists the deadlines of sessions for `dump`, in slices.

use super::Replica;
use crate::ids::{Instant, SessionId};
use crate::listing::Slice;
use crate::session::SessionTable;
use crate::work::Budget;

/// A session with the time at which it expires unless its client is heard from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ListedDeadline {
    pub session: SessionId,
    pub expires: Instant,
    /// True if only this server knows the session.
    pub local: bool,
}

/// Position in a listing of deadlines.
#[derive(Clone, Copy, Debug)]
pub struct DeadlineCursor {
    table: usize,
    next: (u64, SessionId),
}

impl DeadlineCursor {
    pub const START: DeadlineCursor = DeadlineCursor { table: 0, next: (0, SessionId(i64::MIN)) };
}

impl Replica {
    /// Lists the deadlines of global sessions, which only the leader knows, and of local ones. A session whose deadline
    /// is extended during the listing can appear again.
    pub fn list_deadlines(&self, from: DeadlineCursor, budget: &mut Budget) -> Slice<ListedDeadline, DeadlineCursor> {
        let global = self.leader.iter().map(|leader| (0, &leader.sessions));
        let local = (1..).zip(self.local_tables().map(|known| &known.sessions));
        let tables = global.chain(local).filter(|(table, _)| *table >= from.table);
        let deadlines = tables.flat_map(|(table, sessions): (usize, &SessionTable)| {
            let first = if table == from.table { from.next } else { DeadlineCursor::START.next };
            sessions.deadlines_from(first).map(move |deadline| (table, deadline))
        });
        Slice::take(
            deadlines,
            budget,
            |(table, (bucket, _, session))| DeadlineCursor { table, next: (bucket, session) },
            |(table, (_, expires, session))| (Some(ListedDeadline { session, expires, local: table > 0 }), 0),
        )
    }
}
