//! Counters of a frontend for monitoring: plain numbers, owned by the executor that counts them.

use super::hot_paths::Sampler;
use super::statistics::{Answered, Latency, ResponseSize, Traffic};
use crate::frontend::protocol::is_update;
use crate::histogram::Histogram;
use crate::ids::{Instant, Zxid};
use crate::jute::{OpCode, PREFIX_LEN};
use crate::tree::Tree;
use crate::watch::EventType;
use core::net::SocketAddr;
use std::collections::BTreeMap;

/// All counters of a frontend. None of its decisions depends on them.
#[derive(Debug, Default)]
pub struct Counters {
    pub stats: FrontendStats,
    pub measures: FrontendMeasures,
    pub limits: LimitCounts,
    pub sampler: Sampler,
    /// An application has sent a request since the driver last asked.
    pub has_traffic: bool,
}

/// Returns false for requests that only maintain a session, or concern the server's own znodes, as those of
/// `ringkeeper status` do.
fn is_traffic(op: OpCode, body: &[u8]) -> bool {
    let is_system_path = body.get(PREFIX_LEN..).is_some_and(|path| path.starts_with(b"/zookeeper/"));
    !is_system_path && !matches!(op, OpCode::Ping | OpCode::Auth | OpCode::Sasl | OpCode::CloseSession)
}

impl Counters {
    pub fn count_request(&mut self, op: OpCode, body: &[u8], tree: &Tree) {
        self.measures.requests.count(op);
        self.sampler.request(op, body, tree);
        self.has_traffic = self.has_traffic || is_traffic(op, body);
    }

    /// Counts replies or events that were added to a connection's output.
    pub fn count_sent(&mut self, traffic: &mut Traffic, frames: u64) {
        traffic.sent += frames;
        self.stats.packets_sent += frames;
    }

    pub fn count_answer(&mut self, now: Instant, traffic: &mut Traffic, answered: Answered) {
        let Answered { op, xid, zxid, since, bytes } = answered;
        let latency = now.since(since);
        self.stats.latency.record(latency);
        self.stats.response_size.record(bytes.saturating_sub(PREFIX_LEN));
        (if is_update(op) { &mut self.measures.updates } else { &mut self.measures.reads }).record_time(latency);
        (traffic.last_op, traffic.last_cxid, traffic.last_zxid, traffic.last_response) = (op, xid, zxid, now);
        traffic.last_latency_ns = u64::try_from(latency.as_nanos()).unwrap_or(u64::MAX);
        traffic.latency.record(latency);
    }
}

/// Declares a struct of counters, which can be added to those of another frontend.
macro_rules! counters {
    ($(#[$about_all:meta])* pub struct $name:ident { $($(#[$about:meta])* pub $field:ident: $type:ty,)* }) => {
        $(#[$about_all])*
        pub struct $name { $($(#[$about])* pub $field: $type,)* }

        impl $name {
            #[allow(unstable_name_collisions, reason = "the trait's method is meant, not that of BTreeMap")]
            pub fn merge(&mut self, other: &$name) {
                $(self.$field.merge(&other.$field);)*
            }
        }
    };
}

trait Merge {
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

impl Merge for Option<ClientAhead> {
    fn merge(&mut self, other: &Option<ClientAhead>) {
        *self = self.or(*other);
    }
}

/// Smallest modulus under which all opcodes differ.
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

    pub(in crate::frontend) fn count(&mut self, op: OpCode) {
        self.0[Requests::slot(op)] += 1;
    }

    pub fn of(&self, op: OpCode) -> u64 {
        self.0[Requests::slot(op)]
    }

    fn merge(&mut self, other: &Requests) {
        self.0.iter_mut().zip(&other.0).for_each(|(mine, theirs)| *mine += theirs);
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
        pub notified: [Histogram; 4],
        /// Writes refused because of a quota, by the child of the root below which they would have written.
        pub quota_exceeded: BTreeMap<Box<str>, u64>,
    }
}

impl FrontendMeasures {
    /// Returns the distribution of the number of connections that were notified of one event of this type.
    pub fn notified_of(&self, event: EventType) -> &Histogram {
        &self.notified[event as usize - EventType::NodeCreated as usize]
    }

    pub(in crate::frontend) fn count_notified(&mut self, event: EventType, connections: usize) {
        if connections > 0 {
            self.notified[event as usize - EventType::NodeCreated as usize].record(connections as u64);
        }
    }
}

counters! {
    #[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
    pub struct FrontendStats {
        pub connections: usize,
        pub packets_received: u64,
        pub packets_sent: u64,
        pub outstanding: usize,
        pub auth_failed: u64,
        pub latency: Latency,
        pub response_size: ResponseSize,
    }
}

counters! {
    /// Number of times that each limit has acted since the start.
    #[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
    pub struct LimitCounts {
        /// Connections closed because clients asked for sessions too fast.
        pub connects_throttled: u64,
        /// Connections closed because the limit of sessions was reached.
        pub sessions_refused: u64,
        /// Connections closed because of memory pressure.
        pub sessions_refused_for_memory: u64,
        /// Connections closed because they did not ask for a session in time.
        pub sessionless_expired: u64,
        pub large_requests_rejected: u64,
        /// Requests answered with an error because they would have exceeded a limit of watches, or memory is exhausted.
        pub watches_refused: u64,
        pub writes_refused_for_memory: u64,
        /// Reads answered with an error because their replies would have been too long.
        pub replies_refused: u64,
        pub writes_too_long: u64,
        /// Connections closed because their clients were too far behind with events, or their replies took too much
        /// memory.
        pub slow_readers_closed: u64,
        /// Connections closed because their clients had seen a newer state than this server has.
        pub clients_ahead: u64,
        pub last_ahead: Option<ClientAhead>,
    }
}

/// A client that had seen a newer state than the server that it came to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClientAhead {
    pub peer: SocketAddr,
    pub seen: Zxid,
    pub applied: Zxid,
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::time::Duration;
    use std::collections::BTreeSet;

    #[test]
    fn counters_of_all_frontends_are_added() {
        let mut one = FrontendMeasures { slow: 7, ..FrontendMeasures::default() };
        one.count_notified(EventType::NodeDeleted, 10);
        one.quota_exceeded.insert("a".into(), 11);
        let mut all = FrontendMeasures::default();
        all.merge(&one);
        assert_eq!(all, one);
        all.merge(&one);
        assert_eq!((all.slow, all.notified[1].sum(), all.quota_exceeded["a"]), (14, 20, 22));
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

    #[test]
    fn stats_of_all_frontends_are_merged() {
        let of = |ms: &[u64], connections| {
            let mut stats = FrontendStats { connections, auth_failed: 1, outstanding: 2, ..FrontendStats::default() };
            for ms in ms {
                stats.latency.record(Duration::from_millis(*ms));
                stats.response_size.record(*ms as usize);
            }
            stats
        };
        let mut all = FrontendStats::default();
        [of(&[5, 9], 1), of(&[], 2), of(&[3, 4], 4)].iter().for_each(|one| all.merge(one));
        let Latency { count, total_ns, min_ns, max_ns } = all.latency;
        assert_eq!((count, total_ns, min_ns, max_ns), (4, 21_000_000, 3_000_000, 9_000_000));
        assert_eq!(all.response_size, ResponseSize { last: 4, min: 3, max: 9 });
        assert_eq!((all.connections, all.outstanding, all.auth_failed), (7, 6, 3));
    }

    #[test]
    fn merged_counts_keep_the_last_client_that_was_ahead() {
        let peer = SocketAddr::from(([127, 0, 0, 1], 4711));
        let last_ahead = Some(ClientAhead { peer, seen: Zxid(9), applied: Zxid(8) });
        let mut all = LimitCounts::default();
        all.merge(&LimitCounts { last_ahead, clients_ahead: 2, ..LimitCounts::default() });
        all.merge(&LimitCounts { clients_ahead: 1, ..LimitCounts::default() });
        assert_eq!((all.last_ahead, all.clients_ahead), (last_ahead, 3));
    }
}
