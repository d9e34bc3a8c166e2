//! The status of a server, as plain data. The daemon fills in the parts that [`Needs`] names.

mod measures;
mod members;
mod needs;
mod server;

pub(crate) use measures::micros;
pub use measures::{
    AdminMeasures, ChangeTimes, ClientLoad, ExecutorLoad, Loaded, Measures, MemoryUse, SlowEntry, TakeoverMeasures,
    TakeoverStage, named,
};
pub use members::Members;
pub use needs::{Needs, Reset};
pub use server::{ClientsStatus, ConsensusStatus, Listings, ProcessStatus, ServerStatus, StorageStatus, TreeStatus};

use ringkeeper_core::frontend::{ConnInfo, Latency as CoreLatency};
use ringkeeper_core::ids::{Instant, SessionId, WallMs, Zxid};
use ringkeeper_core::jute::OpCode;
use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

/// Role of a server, in ZooKeeper's terms.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Mode {
    /// The only server.
    #[default]
    Standalone,
    /// The leader of an ensemble.
    Leader,
    /// A voting member that follows.
    Follower,
    /// A member without a vote.
    Observer,
    /// A server without a quorum that serves read-only clients.
    ReadOnly,
}

impl Mode {
    /// Returns ZooKeeper's name of the role.
    pub const fn name(self) -> &'static str {
        match self {
            Mode::Standalone => "standalone",
            Mode::Leader => "leader",
            Mode::Follower => "follower",
            Mode::Observer => "observer",
            Mode::ReadOnly => "read-only",
        }
    }
}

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

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Descriptors {
    pub open: u64,
    pub max: u64,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Connection {
    pub peer: SocketAddr,
    /// True if the connection uses TLS.
    pub secure: bool,
    /// Events that the server waits for on the socket: 0 none, 1 readable, 4 writable, 5 both.
    pub interest: u8,
    /// Requests of this connection in progress.
    pub queued: u64,
    pub received: u64,
    pub sent: u64,
    /// Milliseconds since the last reply.
    pub silent_ms: u64,
    /// Session of the connection, once there is one.
    pub session: Option<ConnectionSession>,
}

/// Facts about a connection that has a session.
#[derive(Debug, Clone, PartialEq)]
pub struct ConnectionSession {
    pub id: SessionId,
    /// Last operation, in ZooKeeper's four letters: `GETD`, `PING`; `NA` before the first.
    pub last_operation: &'static str,
    /// Time at which the connection was made.
    pub established: WallMs,
    pub timeout_ms: u32,
    /// Client's number of the last request; `None` before the first.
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

/// Items by the time at which they end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Deadlines<T>(pub Vec<(WallMs, Vec<T>)>);

impl<T> Default for Deadlines<T> {
    fn default() -> Deadlines<T> {
        Deadlines(Vec::new())
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Directories {
    /// Directory of the snapshots.
    pub data: PathBuf,
    pub data_bytes: u64,
    /// Directory of the transaction log.
    pub log: PathBuf,
    pub log_bytes: u64,
}

// Conversion of the core's and the system's facts into those that the words show.

/// Readings of both clocks at the same time: the core uses the monotonic clock, people use the wall clock.
#[derive(Debug, Clone, Copy)]
pub struct Clocks {
    pub now: Instant,
    pub wall: WallMs,
}

impl Clocks {
    /// Returns the wall clock's time at a past or future instant.
    pub fn wall_at(self, at: Instant) -> WallMs {
        let ahead = i64::try_from(at.since(self.now).as_millis()).unwrap_or(i64::MAX);
        let behind = i64::try_from(self.now.since(at).as_millis()).unwrap_or(i64::MAX);
        WallMs(self.wall.0.saturating_add(ahead).saturating_sub(behind))
    }
}

impl From<&CoreLatency> for Latency {
    fn from(measured: &CoreLatency) -> Latency {
        let avg_ns = if measured.count == 0 { 0.0 } else { measured.total_ns as f64 / measured.count as f64 };
        Latency { min_us: measured.min_ns / 1000, avg_us: avg_ns / 1000.0, max_us: measured.max_ns / 1000 }
    }
}

impl Connection {
    /// Returns the facts about a connection. `reading` is true if the server takes more requests from it at the moment.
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
        for (at, thing) in ends {
            seconds.entry(at.0.div_euclid(1000) + 1).or_default().push(thing);
        }
        Deadlines(seconds.into_iter().map(|(second, things)| (WallMs(second * 1000), things)).collect())
    }

    /// Converts times of the monotonic clock.
    pub fn of(buckets: impl IntoIterator<Item = (Instant, Vec<T>)>, clocks: Clocks) -> Deadlines<T> {
        Deadlines(buckets.into_iter().map(|(at, things)| (clocks.wall_at(at), things)).collect())
    }
}

impl Descriptors {
    /// Counts the descriptors of this process. A number that the system does not tell is 0.
    pub fn gather() -> Descriptors {
        // One of the entries is the directory that is being read.
        let open = fs::read_dir("/proc/self/fd").map_or(0, |entries| entries.count().saturating_sub(1));
        let limits = fs::read_to_string("/proc/self/limits").unwrap_or_default();
        let soft = limits.lines().find_map(|line| line.strip_prefix("Max open files")?.split_whitespace().next());
        Descriptors { open: open as u64, max: soft.and_then(|text| text.parse().ok()).unwrap_or(0) }
    }
}

impl Directories {
    /// Measures the size of two directories with all below them. Unreadable parts count as 0.
    pub fn measure(data: PathBuf, log: PathBuf) -> Directories {
        let (data_bytes, log_bytes) = (bytes_below(&data), bytes_below(&log));
        Directories { data, data_bytes, log, log_bytes }
    }
}

/// Returns the total length of all files below a directory. Symbolic links are not followed, so that the search ends.
fn bytes_below(top: &Path) -> u64 {
    let mut pending = vec![top.to_owned()];
    let mut total = 0;
    while let Some(directory) = pending.pop() {
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            match entry.metadata() {
                Ok(metadata) if metadata.is_dir() => pending.push(entry.path()),
                Ok(metadata) if metadata.is_file() => total += metadata.len(),
                _ => {}
            }
        }
    }
    total
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLOCKS: Clocks = Clocks { now: Instant(5_000_000_000), wall: WallMs(1_000_000) };

    #[test]
    fn instants_are_converted_to_wall_clock_time() {
        assert_eq!(CLOCKS.wall_at(Instant(5_000_000_000)), WallMs(1_000_000));
        assert_eq!(CLOCKS.wall_at(Instant(3_000_000_000)), WallMs(998_000));
        assert_eq!(CLOCKS.wall_at(Instant(65_000_000_000)), WallMs(1_060_000));
    }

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

    #[test]
    fn directory_sizes_include_subdirectories() {
        let top = tempfile::tempdir().unwrap();
        fs::create_dir(top.path().join("below")).unwrap();
        fs::write(top.path().join("a"), [0; 10]).unwrap();
        fs::write(top.path().join("below/b"), [0; 100]).unwrap();
        std::os::unix::fs::symlink(top.path(), top.path().join("below/loop")).unwrap();
        let measured = Directories::measure(top.path().to_owned(), top.path().join("below"));
        assert_eq!((measured.data_bytes, measured.log_bytes), (110, 100));
        assert_eq!(Directories::measure("/nowhere".into(), "/nowhere".into()).data_bytes, 0);
    }

    #[test]
    fn open_and_maximum_file_descriptors_are_counted() {
        let descriptors = Descriptors::gather();
        assert!(descriptors.open >= 3 && descriptors.max > descriptors.open, "{descriptors:?}");
    }
}
