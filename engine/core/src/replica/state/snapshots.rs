//! Decides when the next snapshot is taken, and knows whether the leader's snapshot is being loaded.

use crate::frame::Frame;
use crate::replica::config::ReplicaConfig;
use crate::tree::{Applied, Tree};
use ringkeeper_base::rng::SplitMix64;

/// A member takes each snapshot after a random share of the thresholds, from this one to 100 %. Otherwise all members
/// would take theirs at once, and no quorum would be free of the cost. A lower share would only add snapshots.
const MIN_PERCENT: u64 = 90;

/// The transactions since the last snapshot, which a start has to replay.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LogSinceSnapshot {
    /// Each operation of a multi counts, and each znode that the end of a session deletes.
    pub operations: u64,
    /// Bytes of the transactions. They can be applied before this server has written them.
    pub bytes: u64,
    /// Bytes of log on the disk, where each write is padded to a whole block.
    pub disk_bytes: u64,
}

impl LogSinceSnapshot {
    pub fn add(&mut self, frame: &Frame<'_>, applied: &Applied) {
        self.operations += applied.results.len().max(applied.changes.len()).max(1) as u64;
        self.bytes += frame.as_bytes().len() as u64;
    }
}

#[derive(Debug)]
pub struct Snapshots {
    log: LogSinceSnapshot,
    /// Share of the thresholds at which the next snapshot is due.
    percent: u64,
    /// The same for a log that begins at the same zxid as those of other members. It differs widely between server IDs.
    first_percent: u64,
    /// `None` on a standalone server.
    rng: Option<SplitMix64>,
    is_being_taken: bool,
    /// True if a snapshot is due because the next start would take too long.
    is_overdue: bool,
    /// True while the tree that is lent only stands in for one that is being loaded.
    is_loading: bool,
}

impl Snapshots {
    /// `replayed` is what the start has applied after the last snapshot.
    pub fn new(replayed: LogSinceSnapshot, config: &ReplicaConfig) -> Snapshots {
        let is_overdue = replayed.operations >= config.snap_count;
        let mut rng = (!config.is_standalone).then(|| SplitMix64::new(config.seed));
        // Steps of 29/47, about the golden ratio, keep consecutive IDs far apart, and 1, 101 and 201 too.
        let first_percent = if config.is_standalone { 100 } else { 100 - u64::from(config.id.0) * 29 % 47 };
        let percent = if replayed.operations == 0 { first_percent } else { random_percent(&mut rng) };
        Snapshots { log: replayed, percent, first_percent, rng, is_being_taken: false, is_overdue, is_loading: false }
    }

    pub fn applied(&mut self, frame: &Frame<'_>, applied: &Applied) {
        self.log.add(frame, applied);
    }

    pub fn log_grew(&mut self, disk_bytes: u64) {
        self.log.disk_bytes += disk_bytes;
    }

    /// Returns the bytes of the transactions that were applied since the last snapshot.
    pub fn logged_bytes(&self) -> u64 {
        self.log.bytes
    }

    pub fn set_overdue(&mut self) {
        self.is_overdue = true;
    }

    pub fn is_due(&self, config: &ReplicaConfig, tree: &Tree) -> bool {
        let [operations, bytes] = [self.log.operations, self.log.bytes.max(self.log.disk_bytes)].map(|n| n * 100);
        let reaches = |amount: u64, threshold: u64| amount >= threshold.saturating_mul(self.percent);
        let is_worth_it = || reaches(bytes, config.snap_log_ratio * tree.approximate_memory());
        let has_grown = operations > 0 && reaches(bytes, config.snap_bytes)
            || reaches(operations, config.snap_count) && is_worth_it();
        (self.is_overdue || has_grown) && !self.is_being_taken
    }

    /// If this snapshot fails, the next one comes no sooner than otherwise: the log still holds everything, and a disk
    /// without space should not be tried in every iteration.
    pub fn begin(&mut self) {
        (self.is_being_taken, self.is_overdue, self.log) = (true, false, LogSinceSnapshot::default());
        self.percent = random_percent(&mut self.rng);
    }

    pub fn ended(&mut self) {
        self.is_being_taken = false;
    }

    pub fn begin_loading(&mut self) {
        self.is_loading = true;
    }

    pub fn is_loading(&self) -> bool {
        self.is_loading
    }

    /// Notes that the leader's snapshot has become the tree, and the last snapshot.
    pub fn installed(&mut self) {
        (self.is_loading, self.is_overdue, self.log) = (false, false, LogSinceSnapshot::default());
        self.percent = self.first_percent;
    }
}

fn random_percent(rng: &mut Option<SplitMix64>) -> u64 {
    rng.as_mut().map_or(100, |rng| rng.range(MIN_PERCENT..101))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn standalone() -> ReplicaConfig {
        ReplicaConfig { is_standalone: true, ..ReplicaConfig::default() }
    }

    #[test]
    fn members_take_snapshots_at_different_times_and_within_the_limits() {
        let tree = Tree::new();
        let counts = ReplicaConfig { snap_count: 1000, ..ReplicaConfig::default() };
        for config in [counts, ReplicaConfig { snap_bytes: 1000, ..ReplicaConfig::default() }] {
            let times_of = |id| {
                let config = ReplicaConfig { id: crate::ids::ServerId(id), seed: id.into(), ..config.clone() };
                let mut snapshots = Snapshots::new(LogSinceSnapshot::default(), &config);
                let takes_snapshot = |_: &u64| {
                    (snapshots.log.operations, snapshots.log.bytes) =
                        (snapshots.log.operations + 1, snapshots.log.bytes + 1);
                    assert!(snapshots.log.operations <= 1000);
                    snapshots.is_due(&config, &tree).then(|| (snapshots.begin(), snapshots.ended())).is_some()
                };
                (0..10_000).filter(takes_snapshot).collect::<Vec<u64>>()
            };
            let [own, second, third] = [1, 2, 3].map(times_of);
            let coincides = |at: &&u64| second.iter().chain(&third).any(|other| at.abs_diff(*other) <= 20);
            assert!(own.iter().filter(coincides).count() <= 2 && own.len() <= 11, "{own:?} {second:?} {third:?}");
        }
    }

    #[test]
    fn padding_counts_towards_the_size_limit() {
        let (config, tree) = (ReplicaConfig { snap_bytes: 8192, ..standalone() }, Tree::new());
        let mut snapshots = Snapshots::new(LogSinceSnapshot { operations: 1, bytes: 190, disk_bytes: 4096 }, &config);
        assert!(!snapshots.is_due(&config, &tree));
        snapshots.log_grew(4096);
        assert!(snapshots.is_due(&config, &tree));
        snapshots.installed();
        snapshots.log_grew(8192);
        assert!(!snapshots.is_due(&config, &tree), "the state is still that of the last snapshot");
    }

    #[test]
    fn a_long_replay_makes_one_snapshot_due_and_none_begins_during_another() {
        let (config, tree) = (ReplicaConfig { snap_count: 10, ..standalone() }, Tree::new());
        assert!(
            !Snapshots::new(LogSinceSnapshot { operations: 9, bytes: 1, disk_bytes: 1 }, &config)
                .is_due(&config, &tree)
        );
        let mut snapshots = Snapshots::new(LogSinceSnapshot { operations: 10, bytes: 1, disk_bytes: 1 }, &config);
        assert!(snapshots.is_due(&config, &tree));
        snapshots.begin();
        snapshots.set_overdue();
        assert!(!snapshots.is_due(&config, &tree));
        snapshots.ended();
        assert!(snapshots.is_due(&config, &tree));
        snapshots.installed();
        assert!(!snapshots.is_due(&config, &tree));
    }
}
