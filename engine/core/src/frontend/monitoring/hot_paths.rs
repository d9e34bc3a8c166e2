//! Finds the most requested paths, and counts the requests of namespaces, by sampling.
//!
//! Frequent paths are kept in a table of fixed size. When it is full, a new path replaces the rarest and inherits its
//! rank, since it may have been as frequent before (the space-saving algorithm of Metwally, Agrawal and El Abbadi, ICDT
//! 2005).

use crate::frontend::protocol::{first_path_of, is_update};
use crate::ids::Instant;
use crate::jute::OpCode;
use crate::tree::Tree;
use core::time::Duration;
use std::collections::BTreeMap;

/// One request in this many is sampled.
pub const SAMPLE: u32 = 32;
/// Maximum number of paths in the table.
const ENTRIES: usize = 128;
/// Maximum number of namespaces whose requests are counted.
const NAMESPACES: usize = 1024;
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
    /// The rank and the index of the last replaced path. No path has a lower rank, nor the same one and a lower index.
    last_replaced: (u64, usize),
}

impl HotPaths {
    pub fn new(paths: Vec<HotPath>, period: Duration) -> HotPaths {
        HotPaths { paths, period, last_replaced: (0, 0) }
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
        let (lowest, from) = self.last_replaced;
        let next = self.paths[from..].iter().position(|entry| entry.rank() == lowest).map(|ahead| from + ahead);
        let at = next.or_else(|| (0..self.paths.len()).min_by_key(|at| self.paths[*at].rank())).unwrap_or(0);
        self.last_replaced = (self.paths[at].rank(), at);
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

/// Estimated requests of a namespace: reads, then writes.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct NamespaceRequests {
    pub total: [u64; 2],
    pub per_second: [f64; 2],
}

impl NamespaceRequests {
    pub fn merge(&mut self, other: &NamespaceRequests) {
        self.total = [0, 1].map(|kind| self.total[kind] + other.total[kind]);
        self.per_second = [0, 1].map(|kind| self.per_second[kind] + other.per_second[kind]);
    }
}

/// Reads and writes of a namespace: in all, in the current period, and in the last one.
#[derive(Debug, Default)]
struct NamespaceCounts {
    total: [u64; 2],
    current: [u64; 2],
    last: [u64; 2],
}

/// Samples of the current period and of the last one.
#[derive(Debug, Default)]
pub struct Sampler {
    /// Requests until the next sample.
    skip: u32,
    /// Samples so far.
    count: u32,
    since: Instant,
    current: HotPaths,
    last: HotPaths,
    namespaces: BTreeMap<Box<str>, NamespaceCounts>,
}

impl Sampler {
    #[inline]
    pub fn request(&mut self, op: OpCode, body: &[u8], tree: &Tree) {
        match self.skip.checked_sub(1) {
            Some(skip) => self.skip = skip,
            None => self.sample(op, body, tree),
        }
    }

    fn sample(&mut self, op: OpCode, body: &[u8], tree: &Tree) {
        // One request of each `SAMPLE` is taken, at a varying position. A fixed one would always hit the same request of
        // a client's loop.
        let position = |count: u32| count.wrapping_mul(0x9E37_79B9) >> (u32::BITS - SAMPLE.ilog2());
        let next = self.count.wrapping_add(1);
        (self.skip, self.count) = (SAMPLE - 1 - position(self.count) + position(next), next);
        let Some(path) = first_path_of(op, body) else { return };
        let writes = is_update(op.wire());
        self.current.offer(path, writes);
        let Some(namespace) = tree.namespace_of_request(path) else { return };
        let counts = match self.namespaces.get_mut(namespace) {
            Some(counts) => counts,
            None => self.add_namespace(namespace),
        };
        counts.total[usize::from(writes)] += u64::from(SAMPLE);
        counts.current[usize::from(writes)] += u64::from(SAMPLE);
    }

    /// Adds a namespace. A full table first loses its less busy half, whose counters restart.
    fn add_namespace(&mut self, namespace: &str) -> &mut NamespaceCounts {
        if self.namespaces.len() == NAMESPACES {
            let rank = |counts: &NamespaceCounts| counts.total[0] + counts.total[1];
            let mut ranks: Vec<u64> = self.namespaces.values().map(rank).collect();
            let median = *ranks.select_nth_unstable(NAMESPACES / 2).1;
            self.namespaces.retain(|_, counts| rank(counts) > median);
        }
        self.namespaces.entry(namespace.into()).or_default()
    }

    pub fn tick(&mut self, now: Instant) {
        let period = now.since(self.since);
        if period >= PERIOD {
            self.current.period = period;
            self.last = core::mem::take(&mut self.current);
            self.namespaces.values_mut().for_each(|counts| counts.last = core::mem::take(&mut counts.current));
            self.since = now;
        }
    }

    /// Returns the paths of the last whole period, or of the current one if there is none yet.
    pub fn seen(&self, now: Instant) -> HotPaths {
        if self.last.period.is_zero() {
            return HotPaths { period: now.since(self.since), ..self.current.clone() };
        }
        self.last.clone()
    }

    /// Returns the requests of a namespace, with their rates in the same period as [`Sampler::seen`].
    pub fn requests_of(&self, namespace: &str, now: Instant) -> NamespaceRequests {
        let Some(counts) = self.namespaces.get(namespace) else { return NamespaceRequests::default() };
        let (recent, period) = match self.last.period.is_zero() {
            true => (counts.current, now.since(self.since)),
            false => (counts.last, self.last.period),
        };
        let seconds = period.as_secs_f64().max(1.0);
        NamespaceRequests { total: counts.total, per_second: recent.map(|requests| requests as f64 / seconds) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn body(path: &str) -> Vec<u8> {
        let mut body = (path.len() as i32).to_be_bytes().to_vec();
        body.extend_from_slice(path.as_bytes());
        body.push(0);
        body
    }

    #[test]
    fn hot_paths_are_not_evicted_by_many_rare_ones() {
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
    fn merging_hot_paths_adds_their_counts() {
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
    fn sampler_records_every_nth_request() {
        let mut sampler = Sampler::default();
        for n in 0..64 * SAMPLE {
            sampler.request(if n < 60 * SAMPLE { OpCode::GetData } else { OpCode::SetData }, &body("/a"), &Tree::new());
        }
        let seen = sampler.seen(Instant(1)).hottest();
        assert_eq!((seen[0].reads, seen[0].writes), (60, 4));
    }

    #[test]
    fn each_request_of_a_loop_is_sampled_about_equally() {
        let (mut sampler, tree) = (Sampler::default(), Tree::new());
        (0..400 * SAMPLE).for_each(|n| sampler.request(OpCode::GetData, &body(&format!("/{}", n % 4)), &tree));
        let seen = sampler.seen(Instant(1)).hottest();
        assert!(seen.iter().all(|path| (90..=110).contains(&path.reads)), "{seen:?}");
    }

    #[test]
    fn sampler_reports_the_last_complete_period() {
        let mut sampler = Sampler::default();
        sampler.request(OpCode::GetData, &body("/a"), &Tree::new());
        (1..SAMPLE).for_each(|_| sampler.request(OpCode::GetData, &body("/skipped"), &Tree::new()));
        let early = sampler.seen(Instant(1_000_000_000));
        assert_eq!((early.period, early.hottest().len()), (Duration::from_secs(1), 1));
        sampler.tick(Instant(10_000_000_000));
        sampler.request(OpCode::GetData, &body("/b"), &Tree::new());
        let seen = sampler.seen(Instant(11_000_000_000));
        assert_eq!((seen.period, &*seen.hottest()[0].path), (PERIOD, "/a"));
    }
}
