//! Counters of a frontend for monitoring: plain numbers, owned by the executor that counts them.

use super::Frontend;
use crate::histogram::Histogram;
use crate::ids::{ConnId, Instant, SessionId, Zxid};
use crate::jute::OpCode;
use crate::watch::EventType;
use core::net::SocketAddr;
use std::collections::BTreeMap;

/// Declares a struct of counters, which can be added to those of another frontend.
macro_rules! counters {
    ($(#[$about_all:meta])* pub struct $name:ident { $($(#[$about:meta])* pub $field:ident: $type:ty,)* }) => {
        $(#[$about_all])*
        pub struct $name { $($(#[$about])* pub $field: $type,)* }

        impl $name {
            #[allow(unstable_name_collisions, reason = "a map's own would be none for references")]
            pub fn merge(&mut self, other: &$name) {
                $(self.$field.merge(&other.$field);)*
            }
        }
    };
}

pub(super) use counters;

pub(super) trait Merge {
    fn merge(&mut self, other: &Self);
}

impl Merge for u64 {
    fn merge(&mut self, other: &u64) {
        *self += other;
    }
}

impl Merge for usize {
    fn merge(&mut self, other: &usize) {
        *self += other;
    }
}

impl<const N: usize> Merge for [Histogram; N] {
    fn merge(&mut self, other: &[Histogram; N]) {
        self.iter_mut().zip(other).for_each(|(mine, theirs)| mine.merge(theirs));
    }
}

impl Merge for BTreeMap<Box<str>, u64> {
    fn merge(&mut self, other: &BTreeMap<Box<str>, u64>) {
        for (name, times) in other {
            *self.entry(name.clone()).or_default() += times;
        }
    }
}

/// Least divisor that leaves a different rest of every opcode.
const SLOTS: usize = 68;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Requests([u64; SLOTS]);

impl Default for Requests {
    fn default() -> Requests {
        Requests([0; SLOTS])
    }
}

impl Requests {
    const fn slot(op: OpCode) -> usize {
        op.wire().cast_unsigned() as usize % SLOTS
    }

    pub(super) fn count(&mut self, op: OpCode) {
        self.0[Requests::slot(op)] += 1;
    }

    pub fn of(&self, op: OpCode) -> u64 {
        self.0[Requests::slot(op)]
    }

    fn merge(&mut self, other: &Requests) {
        for (mine, theirs) in self.0.iter_mut().zip(&other.0) {
            *mine += theirs;
        }
    }
}

counters! {
    /// Counters of one frontend since its start or the last reset. Times are in nanoseconds.
    #[derive(Clone, PartialEq, Eq, Debug, Default)]
    pub struct FrontendMeasures {
        /// Requests of open sessions.
        pub requests: Requests,
        /// Latency of reads, from arrival to answer.
        pub reads: Histogram,
        /// Latency of requests that the replica decides, from arrival to answer.
        pub updates: Histogram,
        /// Bytes of frames received, their lengths included.
        pub bytes_received: u64,
        pub bytes_sent: u64,
        pub watch_bytes: u64,
        pub connections_opened: u64,
        /// First requests of connections, for a session.
        pub connect_requests: u64,
        /// Connections that were closed because they never asked for a session.
        pub sessionless_closed: u64,
        /// Requests that reached the threshold of slow ones.
        pub slow: u64,
        /// Number of connections notified of each change, by kind of event in the order of [`EventType`]. Changes that
        /// no connection watched are not counted.
        pub told: [Histogram; 4],
        /// Writes refused because of a quota, by the child of the root below which they would have written.
        pub quota_exceeded: BTreeMap<Box<str>, u64>,
    }
}

impl FrontendMeasures {
    pub(super) fn note_told(&mut self, event: EventType, connections: usize) {
        if connections > 0 {
            self.told[event as usize - EventType::NodeCreated as usize].record(connections as u64);
        }
    }
}

/// Returns true if an answer counts as an update: the replica decides it, not this server's copy of the tree.
pub(super) const fn is_update(op: i32) -> bool {
    match OpCode::from_wire(op) {
        Some(op) => op.is_write() || matches!(op, OpCode::Sync | OpCode::CreateSession | OpCode::CloseSession),
        None => false,
    }
}

// Slow requests are kept for the log, so that operators find out which ones were slow, and why.

/// Maximum number of slow requests kept for the driver. It takes them with every turn; more from one turn would tell
/// nothing new.
const KEPT: usize = 64;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SlowRequest {
    pub peer: SocketAddr,
    pub session: SessionId,
    pub op: i32,
    /// Path of the request; `None` if it has none, or is a refused write.
    pub path: Option<String>,
    /// Transaction that the request became, if any.
    pub zxid: Option<Zxid>,
    pub received: Instant,
    pub answered: Instant,
}

impl Frontend {
    /// Notes an answered request if it reached the threshold of slow ones.
    pub(super) fn note_slow<'a>(
        &mut self,
        id: ConnId,
        op: i32,
        since: Instant,
        zxid: Option<Zxid>,
        path: impl FnOnce() -> Option<&'a str>,
    ) {
        let Some(threshold) = self.config.slow_threshold else { return };
        if self.now.since(since) < threshold {
            return;
        }
        self.measures.slow += 1;
        let Some((peer, session)) = self.peek(id).map(|conn| (conn.peer, conn.session)) else { return };
        if self.slow.len() < KEPT {
            let path = path().map(str::to_owned);
            self.slow.push(SlowRequest { peer, session, op, path, zxid, received: since, answered: self.now });
        }
    }

    pub fn take_slow(&mut self) -> Vec<SlowRequest> {
        core::mem::take(&mut self.slow)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn counters_of_all_frontends_are_added() {
        let mut one = FrontendMeasures { slow: 7, ..FrontendMeasures::default() };
        one.note_told(EventType::NodeDeleted, 10);
        one.quota_exceeded.insert("a".into(), 11);
        let mut all = FrontendMeasures::default();
        all.merge(&one);
        assert_eq!(all, one);
        all.merge(&one);
        assert_eq!((all.slow, all.told[1].sum(), all.quota_exceeded["a"]), (14, 20, 22));
    }

    #[test]
    fn every_opcode_has_a_counter_of_its_own() {
        let slots: BTreeSet<usize> = OpCode::ALL.into_iter().map(Requests::slot).collect();
        assert_eq!(slots.len(), OpCode::ALL.len());
        let (mut one, mut other) = (Requests::default(), Requests::default());
        one.count(OpCode::CloseSession);
        other.count(OpCode::CloseSession);
        other.count(OpCode::Ping);
        one.merge(&other);
        assert_eq!((one.of(OpCode::CloseSession), one.of(OpCode::Ping), one.of(OpCode::Create)), (2, 1, 0));
    }
}
