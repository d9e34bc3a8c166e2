//! Finds containers without children and znodes past their time to live, and limits the rate of their removal. The
//! wall clock decides, as in ZooKeeper (`ContainerManager`): a znode's age is counted from its mtime.

use crate::ids::{Instant, Zxid};
use crate::replica::config::ReplicaConfig;
use crate::replica::iteration::Iteration;
use core::time::Duration;
use std::collections::VecDeque;

/// Credit that the removal of one znode takes. Time earns credit at the limit per minute.
const COST: Duration = Duration::from_secs(60);
/// Most time that one tick earns credit for, so that no burst follows a pause.
const MAX_CREDITED: Duration = Duration::from_secs(1);
/// Bytes of paths that one search takes of each kind of reapable znode.
const SEARCH_BYTES: usize = 128 << 10;

#[derive(Debug)]
pub(crate) struct Reaper {
    paths: VecDeque<String>,
    searched_at: Instant,
    /// Set if the last search was incomplete: it continues when this transaction is applied. An earlier search would
    /// find the znodes again whose deletion is only proposed.
    continues_after: Option<Zxid>,
    credit: Duration,
    credited_at: Instant,
}

impl Reaper {
    pub fn new(now: Instant, searched_at: Instant) -> Reaper {
        // The first znode may go at once.
        Reaper { paths: VecDeque::new(), searched_at, continues_after: None, credit: COST, credited_at: now }
    }

    /// Returns the time of the last search, once the removal of all its znodes is proposed.
    pub fn completed_search(&self) -> Option<Instant> {
        (self.paths.is_empty() && self.continues_after.is_none()).then_some(self.searched_at)
    }

    /// Adds credit for the time since the last tick, and searches if that is due. Returns the number of znodes found.
    pub fn tick(&mut self, iteration: &Iteration<'_>, config: &ReplicaConfig) -> usize {
        let Iteration { now, wall, tree, .. } = iteration;
        let elapsed = now.since(core::mem::replace(&mut self.credited_at, *now));
        // Unused credit is not saved up.
        self.credit = self.credit.min(COST) + elapsed.min(MAX_CREDITED) * config.reap_per_minute;
        let is_time = now.since(self.searched_at) >= config.reap_interval;
        let is_due = self.continues_after.map_or(is_time, |after| after <= tree.last_zxid());
        if !is_due || !self.paths.is_empty() {
            return 0;
        }
        let (paths, has_more) = tree.some_reapable(*wall, config.reap_never_used_ms, SEARCH_BYTES);
        (self.paths, self.continues_after) = (paths.into(), has_more.then_some(Zxid::ZERO));
        self.searched_at = *now;
        self.paths.len()
    }

    /// Takes the next znode to remove, if the rate allows one.
    pub fn next(&mut self) -> Option<String> {
        let path = self.paths.pop_front_if(|_| self.credit >= COST)?;
        self.credit -= COST;
        Some(path)
    }

    pub fn proposed(&mut self, zxid: Zxid) {
        self.continues_after = self.continues_after.map(|_| zxid);
    }

    /// Forgets the znodes that were found, because the tree was replaced.
    pub fn clear(&mut self) {
        self.paths.clear();
    }
}
