//! Statistics of connections for operators, in the terms of the four-letter words.

use super::counters::{Merge, counters, is_update};
use super::{Frontend, FrontendMeasures, LENGTH_PREFIX};
use crate::ids::{ConnId, Instant, SessionId};
use crate::jute::OpCode;
use crate::work::Work;
use core::net::SocketAddr;
use core::time::Duration;

/// Latencies of answered requests, from the turn that read the request to the one that wrote its reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Latency {
    pub count: u64,
    pub total_ns: u64,
    pub min_ns: u64,
    pub max_ns: u64,
}

impl Latency {
    pub fn record(&mut self, latency: Duration) {
        let ns = u64::try_from(latency.as_nanos()).unwrap_or(u64::MAX);
        self.min_ns = if self.count == 0 { ns } else { self.min_ns.min(ns) };
        self.max_ns = self.max_ns.max(ns);
        self.total_ns = self.total_ns.saturating_add(ns);
        self.count += 1;
    }

    pub fn merge(&mut self, other: &Latency) {
        if other.count > 0 {
            self.min_ns = if self.count == 0 { other.min_ns } else { self.min_ns.min(other.min_ns) };
            self.max_ns = self.max_ns.max(other.max_ns);
            self.total_ns = self.total_ns.saturating_add(other.total_ns);
            self.count += other.count;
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

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Traffic {
    pub(super) received: u64,
    pub(super) sent: u64,
    pub(super) last_op: i32,
    pub(super) last_cxid: i32,
    pub(super) last_zxid: i64,
    pub(super) last_response: Instant,
    pub(super) last_latency_ns: u64,
    pub(super) latency: Latency,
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

impl Frontend {
    pub fn stats(&self) -> FrontendStats {
        FrontendStats { outstanding: self.pending, ..self.stats }
    }

    /// Resets the counters (`srst`).
    pub fn reset_stats(&mut self) {
        self.stats = FrontendStats { connections: self.stats.connections, ..FrontendStats::default() };
        self.measures = FrontendMeasures::default();
    }

    pub fn sessionless_timeout(&self) -> Duration {
        self.config.limits.sessionless_timeout
    }

    pub fn measures(&self) -> &FrontendMeasures {
        &self.measures
    }

    pub fn hot_paths(&self, now: Instant) -> HotPaths {
        self.sampler.seen(now)
    }

    pub fn connections(&self) -> impl Iterator<Item = ConnInfo> + '_ {
        self.ids().filter_map(|id| Some(ConnInfo::of(id, self.peek(id)?)))
    }

    /// Notes the answer to a request; `bytes` is the length of its frame.
    pub(super) fn note_answer(&mut self, id: ConnId, (op, xid): (i32, i32), zxid: i64, since: Instant, bytes: usize) {
        let now = self.now;
        let latency = now.since(since);
        self.stats.latency.record(latency);
        let measured = if is_update(op) { &mut self.measures.updates } else { &mut self.measures.reads };
        measured.record_time(latency);
        let Some(conn) = self.conn(id) else { return };
        let traffic = &mut conn.traffic;
        (traffic.last_op, traffic.last_cxid, traffic.last_zxid) = (op, xid, zxid);
        traffic.last_response = now;
        traffic.last_latency_ns = u64::try_from(latency.as_nanos()).unwrap_or(u64::MAX);
        traffic.latency.record(latency);
        self.stats.response_size.record(bytes.saturating_sub(LENGTH_PREFIX));
    }
}

// The most requested paths are found by sampling. Frequent ones are kept in a table of fixed size. When it is full, a
// new path replaces the rarest and inherits its rank, since it may have been as frequent before (the space-saving
// algorithm of Metwally, Agrawal and El Abbadi, ICDT 2005).

/// One request in this many is sampled.
pub const SAMPLE: u32 = 32;
/// Maximum number of paths in the table.
const ENTRIES: usize = 128;
/// Length of a counting period. The previous period is kept.
const PERIOD: Duration = Duration::from_secs(10);

/// Sampled requests for a path.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HotPath {
    pub path: String,
    /// Sampled reads since the path entered the table.
    pub reads: u64,
    pub writes: u64,
    /// Upper bound of the samples before that.
    pub missed: u64,
}

impl HotPath {
    /// Returns the number of samples that are certain to be of this path.
    pub fn samples(&self) -> u64 {
        self.reads + self.writes
    }

    fn rank(&self) -> u64 {
        self.samples() + self.missed
    }
}

/// The most frequent paths of one period.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct HotPaths {
    paths: Vec<HotPath>,
    pub period: Duration,
}

impl HotPaths {
    pub fn new(paths: Vec<HotPath>, period: Duration) -> HotPaths {
        HotPaths { paths, period }
    }

    fn offer(&mut self, path: &str, writes: bool) {
        // Paths mostly differ at their ends, which are compared without a call.
        let end = path.as_bytes().last_chunk::<4>();
        let at =
            match self.paths.iter().position(|entry| entry.path.as_bytes().last_chunk() == end && entry.path == path) {
                Some(at) => at,
                None if self.paths.len() < ENTRIES => {
                    self.paths.push(HotPath { path: path.to_owned(), reads: 0, writes: 0, missed: 0 });
                    self.paths.len() - 1
                }
                None => self.replace_rarest(path),
            };
        let entry = &mut self.paths[at];
        *(if writes { &mut entry.writes } else { &mut entry.reads }) += 1;
    }

    /// Replaces the rarest path. The new one may have been as frequent as it, but not more.
    fn replace_rarest(&mut self, path: &str) -> usize {
        let rarest = self.paths.iter().enumerate().min_by_key(|(_, entry)| entry.rank());
        let at = rarest.map_or(0, |(at, _)| at);
        let entry = &mut self.paths[at];
        entry.missed = entry.rank();
        (entry.reads, entry.writes) = (0, 0);
        entry.path.clear();
        entry.path.push_str(path);
        at
    }

    /// Adds the paths that another frontend has sampled in the same period.
    pub fn merge(&mut self, other: HotPaths) {
        self.period = self.period.max(other.period);
        for theirs in other.paths {
            match self.paths.iter_mut().find(|mine| mine.path == theirs.path) {
                Some(mine) => {
                    mine.reads += theirs.reads;
                    mine.writes += theirs.writes;
                    mine.missed += theirs.missed;
                }
                None => self.paths.push(theirs),
            }
        }
    }

    /// Renames the paths. Those that get the same name are added up.
    pub fn renamed(self, name: impl Fn(&str) -> String) -> HotPaths {
        let mut renamed = HotPaths::new(Vec::new(), self.period);
        for entry in self.paths {
            let path = name(&entry.path);
            renamed.merge(HotPaths::new(vec![HotPath { path, ..entry }], self.period));
        }
        renamed
    }

    pub fn paths(&self) -> impl Iterator<Item = &str> {
        self.paths.iter().map(|entry| &*entry.path)
    }

    /// Returns the paths by certain samples, the most frequent first.
    pub fn hottest(mut self) -> Vec<HotPath> {
        self.paths.sort_by(|a, b| b.samples().cmp(&a.samples()).then_with(|| a.path.cmp(&b.path)));
        self.paths
    }
}

/// Samples of the current period and of the last one.
#[derive(Debug, Default)]
pub(super) struct Sampler {
    /// Requests until the next sample.
    skip: u32,
    since: Instant,
    current: HotPaths,
    last: HotPaths,
}

impl Sampler {
    pub(super) fn request(&mut self, op: OpCode, body: &[u8]) {
        if self.skip > 0 {
            self.skip -= 1;
            return;
        }
        self.skip = SAMPLE - 1;
        if let Some(path) = path_of(op, body) {
            self.current.offer(path, super::counters::is_update(op.wire()));
        }
    }

    pub(super) fn tick(&mut self, now: Instant) {
        let period = now.since(self.since);
        if period >= PERIOD {
            self.current.period = period;
            self.last = core::mem::take(&mut self.current);
            self.since = now;
        }
    }

    /// Returns the paths of the last whole period, or of the current one if there is none yet.
    pub(super) fn seen(&self, now: Instant) -> HotPaths {
        if self.last.period.is_zero() {
            return HotPaths { period: now.since(self.since), ..self.current.clone() };
        }
        self.last.clone()
    }
}

pub(super) fn path_of(op: OpCode, body: &[u8]) -> Option<&str> {
    let has_path = matches!(
        op,
        OpCode::Create
            | OpCode::Create2
            | OpCode::CreateContainer
            | OpCode::CreateTtl
            | OpCode::Delete
            | OpCode::SetData
            | OpCode::SetAcl
            | OpCode::Sync
            | OpCode::Exists
            | OpCode::GetData
            | OpCode::GetAcl
            | OpCode::GetChildren
            | OpCode::GetChildren2
            | OpCode::GetAllChildrenNumber
            | OpCode::GetEphemerals
            | OpCode::AddWatch
            | OpCode::RemoveWatches
            | OpCode::CheckWatches
            | OpCode::FilteredList
            | OpCode::CheckNotExists
            | OpCode::CreateIfNotExists
            | OpCode::RemoveRecursive
            | OpCode::CheckStat
            | OpCode::TryRemove
            | OpCode::ListWithStatsAndData
            | OpCode::ListRecursive
    );
    // The body of each of these begins with the path.
    let (len, rest) = body.split_first_chunk::<4>().filter(|_| has_path)?;
    let bytes = rest.get(..usize::try_from(i32::from_be_bytes(*len)).ok()?)?;
    core::str::from_utf8(bytes).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn totals_of_all_frontends() {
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
        assert_eq!([count, total_ns, min_ns, max_ns], [4, 21_000_000, 3_000_000, 9_000_000]);
        assert_eq!(all.response_size, ResponseSize { last: 4, min: 3, max: 9 });
        assert_eq!((all.connections, all.outstanding, all.auth_failed), (7, 6, 3));
    }

    fn body(path: &str) -> Vec<u8> {
        let mut body = (path.len() as i32).to_be_bytes().to_vec();
        body.extend_from_slice(path.as_bytes());
        body.push(0);
        body
    }

    #[test]
    fn a_path_is_found_in_requests_that_have_one() {
        assert_eq!(path_of(OpCode::GetData, &body("/a/b")), Some("/a/b"));
        assert_eq!(path_of(OpCode::Multi, &body("/a/b")), None);
        for nonsense in [&[][..], &[0, 0, 0], &[0, 0, 0, 9, b'/'], &[0xff; 8], &[0, 0, 0, 1, 0xff]] {
            assert_eq!(path_of(OpCode::GetData, nonsense), None);
        }
    }

    #[test]
    fn the_frequent_ones_stay_however_many_others_come() {
        let mut seen = HotPaths::default();
        for n in 0..20_000 {
            seen.offer("/hot", n % 4 == 0);
            seen.offer(&format!("/rare/{n}"), false);
        }
        let hottest = seen.hottest();
        assert_eq!((&*hottest[0].path, hottest[0].writes, hottest[0].missed), ("/hot", 5_000, 0));
        assert!(hottest[1].samples() < 20, "rare ones do not inherit what others had: {:?}", hottest[1]);
        assert!(hottest[1].missed > 100, "but may have been as frequent: {:?}", hottest[1]);
        assert_eq!((hottest[0].samples(), hottest.len()), (20_000, ENTRIES));
    }

    #[test]
    fn what_two_have_seen_is_put_together() {
        let (mut one, mut other) = (HotPaths::default(), HotPaths::default());
        one.offer("/a", true);
        other.offer("/a", false);
        other.offer("/b", false);
        one.paths[0].missed = 3;
        other.paths[0].missed = 4;
        one.merge(other);
        let hottest = one.hottest();
        assert_eq!(hottest[0].missed, 7);
        assert_eq!((&*hottest[0].path, hottest[0].reads, hottest[0].writes, hottest.len()), ("/a", 1, 1, 2));
    }

    #[test]
    fn one_request_of_many_is_looked_at() {
        let mut sampler = Sampler::default();
        for n in 0..64 * SAMPLE {
            sampler.request(if n < 60 * SAMPLE { OpCode::GetData } else { OpCode::SetData }, &body("/a"));
        }
        let told = sampler.seen(Instant(1)).hottest();
        assert_eq!((told[0].reads, told[0].writes), (60, 4));
    }

    #[test]
    fn the_last_whole_period_is_told() {
        let mut sampler = Sampler::default();
        sampler.request(OpCode::GetData, &body("/a"));
        (1..SAMPLE).for_each(|_| sampler.request(OpCode::GetData, &body("/skipped")));
        let early = sampler.seen(Instant(1_000_000_000));
        assert_eq!((early.period, early.hottest().len()), (Duration::from_secs(1), 1));
        sampler.tick(Instant(10_000_000_000));
        sampler.request(OpCode::GetData, &body("/b"));
        let told = sampler.seen(Instant(11_000_000_000));
        assert_eq!((told.period, &*told.hottest()[0].path), (PERIOD, "/a"));
    }
}
