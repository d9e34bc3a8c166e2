//! The entries of listings: connections with their latencies, watches, and expiry times.

use super::Clocks;
use ringkeeper_core::frontend::{ConnInfo, Latency as CoreLatency};
use ringkeeper_core::ids::{Instant, SessionId, WallMs, Zxid};
use ringkeeper_core::jute::OpCode;
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// Time from the arrival of a request to its reply. Shown in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Latency {
    /// The shortest, in microseconds.
    pub min_us: u64,
    /// The mean, in microseconds.
    pub avg_us: f64,
    /// The longest, in microseconds.
    pub max_us: u64,
}

/// A client connection.
#[derive(Debug, Clone, PartialEq)]
pub struct Connection {
    pub peer: SocketAddr,
    /// True if the connection uses TLS.
    pub secure: bool,
    /// Java's `interestOps` of the socket: 1 (`OP_READ`) while the server reads requests from it, otherwise 0.
    pub interest: u8,
    /// Requests of this connection in progress.
    pub queued: u64,
    /// Packets from the client.
    pub received: u64,
    /// Packets to the client.
    pub sent: u64,
    /// Idle time: milliseconds since the last reply, or since the connection was made.
    pub silent_ms: u64,
    /// Session of the connection, once there is one.
    pub session: Option<ConnectionSession>,
}

/// The session of a connection, and the statistics of its requests.
#[derive(Debug, Clone, PartialEq)]
pub struct ConnectionSession {
    pub id: SessionId,
    /// Last operation, in ZooKeeper's four letters: `GETD`, `PING`; `NA` before the first.
    pub last_operation: &'static str,
    /// Time at which the connection was made.
    pub established: WallMs,
    pub timeout_ms: u32,
    /// Client's number of the last request. Only one that is not negative is listed.
    pub last_cxid: Option<i32>,
    /// Zxid of the last reply.
    pub last_zxid: Zxid,
    /// Time of the last reply, in milliseconds of the monotonic clock.
    pub last_response_ms: u64,
    /// Latency of the last request, microseconds.
    pub last_latency_us: u64,
    /// Latency of all requests of this connection.
    pub latency: Latency,
}

/// Paths that sessions watch. (ZooKeeper leaves out paths on which there is only a watch of getChildren.)
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Watches {
    /// Paths by session, each path once.
    pub by_session: Vec<(SessionId, Vec<String>)>,
}

/// Numbers that `wchs` shows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WatchCounts {
    /// Sessions with a watch.
    pub sessions: usize,
    pub paths: usize,
    /// Pairs of session and path, whatever kinds of watches they have.
    pub watches: usize,
}

/// Items by the time at which they expire.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Deadlines<T>(pub Vec<(WallMs, Vec<T>)>);

impl<T> Default for Deadlines<T> {
    fn default() -> Deadlines<T> {
        Deadlines(Vec::new())
    }
}

impl From<&CoreLatency> for Latency {
    fn from(measured: &CoreLatency) -> Latency {
        let avg_ns = if measured.count == 0 { 0.0 } else { measured.total_ns as f64 / measured.count as f64 };
        Latency { min_us: measured.min_ns / 1000, avg_us: avg_ns / 1000.0, max_us: measured.max_ns / 1000 }
    }
}

impl Connection {
    /// Converts the frontend's record of a connection. `reading` is true if the server takes more requests from it at
    /// the moment.
    pub fn of(info: &ConnInfo, reading: bool, clocks: Clocks) -> Connection {
        let session = ConnectionSession {
            id: info.session,
            last_operation: OpCode::from_wire(info.last_op).map_or("NA", OpCode::short_name),
            established: clocks.wall_at(info.established),
            timeout_ms: u32::try_from(info.timeout_ms).unwrap_or(0),
            last_cxid: Some(info.last_cxid),
            last_zxid: Zxid(info.last_zxid.cast_unsigned()),
            last_response_ms: info.last_response.millis(),
            last_latency_us: info.last_latency_ns / 1000,
            latency: Latency::from(&info.latency),
        };
        Connection {
            peer: info.peer,
            secure: info.secure,
            interest: u8::from(reading),
            queued: info.outstanding as u64,
            received: info.received,
            sent: info.sent,
            silent_ms: clocks.now.since(info.last_response.max(info.established)).as_millis() as u64,
            session: Some(session).filter(|session| session.id != SessionId::NONE),
        }
    }
}

impl Watches {
    /// Converts the sessions that watch each path, over all client executors.
    pub fn of<'a>(by_path: impl IntoIterator<Item = (&'a str, Vec<SessionId>)>) -> Watches {
        let mut by_session: BTreeMap<SessionId, Vec<String>> = BTreeMap::new();
        for (path, sessions) in by_path {
            for session in sessions {
                let paths = by_session.entry(session).or_default();
                if paths.last().is_none_or(|last| last != path) {
                    paths.push(path.to_owned());
                }
            }
        }
        Watches { by_session: by_session.into_iter().collect() }
    }
}

impl<T> Deadlines<T> {
    /// Groups items by wall clock time, rounded up to the next second.
    pub fn by_second(ends: impl IntoIterator<Item = (WallMs, T)>) -> Deadlines<T> {
        let mut seconds: BTreeMap<i64, Vec<T>> = BTreeMap::new();
        for (at, item) in ends {
            seconds.entry(at.0.div_euclid(1000) + 1).or_default().push(item);
        }
        Deadlines(seconds.into_iter().map(|(second, items)| (WallMs(second * 1000), items)).collect())
    }

    /// Converts times of the monotonic clock.
    pub fn of(buckets: impl IntoIterator<Item = (Instant, Vec<T>)>, clocks: Clocks) -> Deadlines<T> {
        Deadlines(buckets.into_iter().map(|(at, items)| (clocks.wall_at(at), items)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn watches_are_grouped_by_session_without_duplicate_paths() {
        let (a, b) = (SessionId(1), SessionId(2));
        let watches = Watches::of([("/x", vec![b, a]), ("/x", vec![a]), ("/y", vec![a])]);
        assert_eq!(watches.by_session, [(a, vec!["/x".to_owned(), "/y".to_owned()]), (b, vec!["/x".to_owned()])]);
    }

    #[test]
    fn deadlines_are_grouped_by_second() {
        let ends = [(WallMs(1_999), 'a'), (WallMs(2_000), 'b'), (WallMs(1_001), 'c')];
        assert_eq!(Deadlines::by_second(ends).0, [(WallMs(2_000), vec!['a', 'c']), (WallMs(3_000), vec!['b'])]);
    }

    #[test]
    fn latency_without_samples_is_zero() {
        assert_eq!(Latency::from(&CoreLatency::default()), Latency::default());
        let measured = CoreLatency { count: 4, total_ns: 10_000_000, min_ns: 1_000_000, max_ns: 4_999_999 };
        assert_eq!(Latency::from(&measured), Latency { min_us: 1000, avg_us: 2500.0, max_us: 4999 });
    }
}
