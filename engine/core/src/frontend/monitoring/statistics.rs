//! Statistics of replies and connections, in the terms of the four-letter words.

use crate::ids::{ConnId, Instant, SessionId};
use crate::work::Work;
use core::net::SocketAddr;
use core::time::Duration;

/// Latencies of answered requests, from the iteration that read the request to the one that wrote its reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Latency {
    pub count: u64,
    pub total_ns: u128,
    pub min_ns: u64,
    pub max_ns: u64,
}

impl Latency {
    pub fn record(&mut self, latency: Duration) {
        let ns = u64::try_from(latency.as_nanos()).unwrap_or(u64::MAX);
        self.merge(&Latency { count: 1, total_ns: ns.into(), min_ns: ns, max_ns: ns });
    }

    pub fn merge(&mut self, other: &Latency) {
        if other.count > 0 {
            self.min_ns = if self.count == 0 { other.min_ns } else { self.min_ns.min(other.min_ns) };
            self.max_ns = self.max_ns.max(other.max_ns);
            self.total_ns += other.total_ns;
            self.count += other.count;
        }
    }
}

/// Sizes of replies to requests, in bytes without the length before them; -1 before the first one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ResponseSize {
    pub last: i64,
    pub min: i64,
    pub max: i64,
}

impl Default for ResponseSize {
    fn default() -> ResponseSize {
        ResponseSize { last: -1, min: -1, max: -1 }
    }
}

impl ResponseSize {
    pub fn record(&mut self, bytes: usize) {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        self.merge(&ResponseSize { last: bytes, min: bytes, max: bytes });
    }

    /// Merges the sizes of two sets of replies; the last one is `other`'s, if it has one.
    pub fn merge(&mut self, other: &ResponseSize) {
        if other.last >= 0 {
            self.min = if self.last < 0 { other.min } else { self.min.min(other.min) };
            (self.last, self.max) = (other.last, self.max.max(other.max));
        }
    }
}

/// A request whose reply has just been written.
#[derive(Clone, Copy)]
pub struct Answered {
    pub op: i32,
    pub xid: i32,
    /// The zxid in the reply's header.
    pub zxid: i64,
    /// Time of arrival.
    pub since: Instant,
    /// Length of the reply's frame.
    pub bytes: usize,
}

/// Counters of one connection since it was opened, or since the last reset.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Traffic {
    pub received: u64,
    pub sent: u64,
    pub last_op: i32,
    pub last_cxid: i32,
    pub last_zxid: i64,
    pub last_response: Instant,
    pub last_latency_ns: u64,
    pub latency: Latency,
}

/// One connection, as `cons` shows it. Instants are the driver's.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ConnInfo {
    pub id: ConnId,
    pub peer: SocketAddr,
    pub secure: bool,
    /// Its session; [`SessionId::NONE`] while it has none.
    pub session: SessionId,
    pub timeout_ms: i32,
    pub established: Instant,
    pub outstanding: usize,
    pub received: u64,
    pub sent: u64,
    pub last_op: i32,
    pub last_cxid: i32,
    pub last_zxid: i64,
    pub last_response: Instant,
    pub last_latency_ns: u64,
    pub latency: Latency,
    /// Work that the connection has caused since it was opened.
    pub work: Work,
}
