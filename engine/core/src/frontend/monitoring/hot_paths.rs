//! Finds the most requested paths by sampling.
//!
//! Frequent paths are kept in a table of fixed size. When it is full, a new path replaces the rarest and inherits its
//! rank, since it may have been as frequent before (the space-saving algorithm of Metwally, Agrawal and El Abbadi, ICDT
//! 2005).

use crate::frontend::protocol::{is_update, path_of};
use crate::ids::Instant;
use crate::jute::OpCode;
use core::time::Duration;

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
pub struct Sampler {
    /// Requests until the next sample.
    skip: u32,
    since: Instant,
    current: HotPaths,
    last: HotPaths,
}

impl Sampler {
    pub fn request(&mut self, op: OpCode, body: &[u8]) {
        if self.skip > 0 {
            self.skip -= 1;
            return;
        }
        self.skip = SAMPLE - 1;
        if let Some(path) = path_of(op, body) {
            self.current.offer(path, is_update(op.wire()));
        }
    }

    pub fn tick(&mut self, now: Instant) {
        let period = now.since(self.since);
        if period >= PERIOD {
            self.current.period = period;
            self.last = core::mem::take(&mut self.current);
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
            sampler.request(if n < 60 * SAMPLE { OpCode::GetData } else { OpCode::SetData }, &body("/a"));
        }
        let seen = sampler.seen(Instant(1)).hottest();
        assert_eq!((seen[0].reads, seen[0].writes), (60, 4));
    }

    #[test]
    fn sampler_reports_the_last_complete_period() {
        let mut sampler = Sampler::default();
        sampler.request(OpCode::GetData, &body("/a"));
        (1..SAMPLE).for_each(|_| sampler.request(OpCode::GetData, &body("/skipped")));
        let early = sampler.seen(Instant(1_000_000_000));
        assert_eq!((early.period, early.hottest().len()), (Duration::from_secs(1), 1));
        sampler.tick(Instant(10_000_000_000));
        sampler.request(OpCode::GetData, &body("/b"));
        let seen = sampler.seen(Instant(11_000_000_000));
        assert_eq!((seen.period, &*seen.hottest()[0].path), (PERIOD, "/a"));
    }
}
