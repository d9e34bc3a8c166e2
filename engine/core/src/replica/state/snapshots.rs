//! Decides when the next snapshot is taken, and knows whether the leader's snapshot is being loaded.

use crate::frame::Frame;
use crate::replica::config::ReplicaConfig;
use crate::tree::{Applied, Tree};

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
        Snapshots { log: replayed, is_being_taken: false, is_overdue, is_loading: false }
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
        let (operations, bytes) = (self.log.operations, self.log.bytes.max(self.log.disk_bytes));
        let is_worth_it = || bytes >= config.snap_log_ratio * tree.approximate_memory();
        let has_grown =
            operations > 0 && bytes >= config.snap_bytes || operations >= config.snap_count && is_worth_it();
        (self.is_overdue || has_grown) && !self.is_being_taken
    }

    /// If this snapshot fails, the next one comes no sooner than otherwise: the log still holds everything, and a disk
    /// without space should not be tried in every iteration.
    pub fn begin(&mut self) {
        (self.is_being_taken, self.is_overdue, self.log) = (true, false, LogSinceSnapshot::default());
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
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn padding_counts_towards_the_size_limit() {
        let (config, tree) = (ReplicaConfig { snap_bytes: 8192, ..ReplicaConfig::default() }, Tree::new());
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
        let (config, tree) = (ReplicaConfig { snap_count: 10, ..ReplicaConfig::default() }, Tree::new());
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
