//! Recent transactions in memory. The leader sends them to followers, and compares learners' histories with them. Older
//! ones are in the log.

use super::Fingerprints;
use crate::frame::{Fingerprint, FrameBatch};
use crate::ids::Zxid;
use std::collections::VecDeque;
use std::sync::Arc;

/// Recent transactions, in order and without a gap, from after `base` through `last`. Transactions that are not known
/// to be committed are always among them. So a full snapshot, which has only committed transactions, can always be
/// continued from here.
#[derive(Clone, Hash, Debug)]
pub struct History {
    batches: VecDeque<Arc<FrameBatch>>,
    base: Zxid,
    last: Zxid,
    bytes: u64,
    limit: u64,
    committed: Zxid,
    fingerprints: Fingerprints,
}

/// Relation of another server's history, of which only the last transaction is known, to this one.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Position {
    /// Its last transaction is one of ours.
    Ours,
    /// Its last transaction is not ours; the newest one of ours before it is this.
    After(Zxid),
    TooOld,
}

impl History {
    /// Creates the memory of a committed history that ends with `last`. It keeps at most about `limit` bytes of
    /// committed transactions.
    pub fn new(last: Zxid, limit: u64) -> History {
        let fingerprints = Fingerprints::default();
        History { batches: VecDeque::new(), base: last, last, bytes: 0, limit, committed: last, fingerprints }
    }

    pub fn last(&self) -> Zxid {
        self.last
    }

    /// The transaction before the first one that is kept.
    pub fn base(&self) -> Zxid {
        self.base
    }

    /// Returns the bytes by which it will still grow.
    pub fn room(&self) -> u64 {
        self.limit.saturating_sub(self.bytes)
    }

    pub fn append(&mut self, batch: Arc<FrameBatch>) {
        assert_eq!(batch.prev(), self.last, "a history has no gap");
        if self.last.epoch() != batch.last().epoch() {
            batch.frames().for_each(|frame| self.fingerprints.add_if_epoch_start(frame.fingerprint()));
        }
        self.last = batch.last();
        self.push(batch);
        self.forget_old();
    }

    /// Notes that everything through `zxid` is committed.
    pub fn commit(&mut self, zxid: Zxid) {
        self.committed = zxid;
        self.forget_old();
    }

    fn forget_old(&mut self) {
        while self.bytes > self.limit && self.batches.len() > 1 {
            let committed = self.committed;
            let Some(oldest) = self.batches.pop_front_if(|batch| batch.last() <= committed) else { return };
            self.bytes -= oldest.as_bytes().len() as u64;
            self.base = oldest.last();
            self.fingerprints.set_base(oldest.last_frame().fingerprint());
        }
    }

    /// Forgets everything: the history is that of a full snapshot as of `zxid` now.
    pub fn restart(&mut self, zxid: Zxid) {
        self.batches.clear();
        (self.base, self.last, self.bytes) = (zxid, zxid, 0);
        (self.committed, self.fingerprints) = (zxid, Fingerprints::default());
    }

    fn push(&mut self, batch: Arc<FrameBatch>) {
        self.bytes += batch.as_bytes().len() as u64;
        self.batches.push_back(batch);
    }

    /// Forgets everything behind `to`, which must be one of the transactions that are kept, or the one before them; a
    /// history cut back further than that is as good as new.
    pub fn truncate(&mut self, to: Zxid) {
        while self.batches.back().is_some_and(|batch| batch.prev() >= to) {
            self.pop();
        }
        if let Some(batch) = self.batches.back()
            && batch.last() > to
        {
            let kept = batch.through(to);
            self.pop();
            if let Some(kept) = kept {
                self.push(kept);
            }
        }
        self.last = to;
        self.fingerprints.truncate(to);
        if self.batches.is_empty() {
            self.base = to;
        }
    }

    fn pop(&mut self) {
        if let Some(batch) = self.batches.pop_back() {
            self.bytes -= batch.as_bytes().len() as u64;
        }
    }

    /// Returns the place of a history that ends with `last`.
    pub fn position(&self, last: Zxid) -> Position {
        if last == self.last || last == self.base {
            return Position::Ours;
        }
        if last < self.base {
            return Position::TooOld;
        }
        let at = self.batches.partition_point(|batch| batch.last() < last);
        let Some(batch) = self.batches.get(at) else { return Position::After(self.last) };
        let before = batch.frames().map(|frame| frame.zxid()).take_while(|zxid| *zxid <= last).last();
        match before {
            Some(zxid) if zxid == last => Position::Ours,
            Some(zxid) => Position::After(zxid),
            None => Position::After(batch.prev()),
        }
    }

    /// Returns the fingerprint of one of this history's transactions, if it is known.
    pub(super) fn fingerprint(&self, zxid: Zxid) -> Option<Fingerprint> {
        self.fingerprints.iter().find(|known| known.zxid == zxid).or_else(|| {
            let batch = self.batches.get(self.batches.partition_point(|batch| batch.last() < zxid))?;
            let frame = batch.frames().find(|frame| frame.zxid() >= zxid)?;
            Some(frame.fingerprint()).filter(|found| found.zxid == zxid)
        })
    }

    /// Returns the fingerprints of the epochs' first transactions and of `zxid`, as far as they are known.
    pub(super) fn fingerprints_with(&self, zxid: Zxid) -> Vec<Fingerprint> {
        self.fingerprints.iter().chain(self.fingerprint(zxid)).collect()
    }

    /// Returns a zxid at which another history differs. Only the newest one that can be compared counts: earlier releases
    /// have joined different histories, and if the trees are equal nevertheless, an upgrade must not stop those servers.
    pub(super) fn conflict_with(&self, theirs: impl Iterator<Item = Fingerprint>) -> Option<Zxid> {
        let compared =
            theirs.filter_map(|theirs| Some((theirs.zxid, self.fingerprint(theirs.zxid)?.contradicts(&theirs))));
        compared.max().and_then(|(zxid, differs)| differs.then_some(zxid))
    }

    pub(super) fn fingerprints(&self) -> &Fingerprints {
        &self.fingerprints
    }

    /// Remembers fingerprints of a history of which this one is a prefix.
    pub(super) fn inherit(&mut self, fingerprints: impl Iterator<Item = Fingerprint>) {
        for known in fingerprints.filter(|known| known.zxid <= self.base) {
            self.fingerprints.add_if_epoch_start(known);
            if known.zxid == self.base {
                self.fingerprints.set_base(known);
            }
        }
    }

    /// Returns the transactions directly after `after`, as many as were appended together; `None` at the end.
    ///
    /// # Panics
    /// If `after` is not kept; see [`History::position`].
    pub fn after(&self, after: Zxid) -> Option<Arc<FrameBatch>> {
        if after == self.last {
            return None;
        }
        assert!(after >= self.base, "{after} is not kept, only what is behind {}", self.base);
        // A follower that keeps up lacks only the newest. Each step of a search would miss the CPU's cache.
        let search = || &self.batches[self.batches.partition_point(|batch| batch.last() <= after)];
        let batch = self.batches.back().filter(|newest| newest.prev() <= after).unwrap_or_else(search);
        if batch.prev() == after { Some(Arc::clone(batch)) } else { batch.after(after) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frame::{FrameBuf, encode};
    use crate::ids::Epoch;
    use crate::testing::header;

    fn z(counter: u32) -> Zxid {
        Zxid::new(Epoch(1), counter)
    }

    fn batch(first: u32, last: u32) -> Arc<FrameBatch> {
        let mut bytes = FrameBuf::new();
        for n in first..=last {
            let header = header(if n == 1 { Zxid::ZERO } else { z(n - 1) }, z(n));
            encode(&mut bytes, &header, |_| {});
        }
        Arc::new(FrameBatch::new(bytes))
    }

    fn history() -> History {
        let mut history = History::new(Zxid::ZERO, 1 << 20);
        for (first, last) in [(1, 3), (4, 4), (5, 9)] {
            history.append(batch(first, last));
        }
        history
    }

    #[test]
    fn only_the_newest_comparable_fingerprint_decides() {
        let mut history = History::new(Zxid::ZERO, u64::MAX);
        (1..=2).for_each(|n| history.append(crate::testing::one(&crate::testing::header(Zxid(n - 1), Zxid(n)))));
        let same = |n| history.fingerprint(Zxid(n)).unwrap();
        let other = |n| Fingerprint { prev: Zxid(n - 1), zxid: Zxid(n), origin: 99 };
        assert_eq!(history.conflict_with([same(1), other(2), other(3)].into_iter()), Some(Zxid(2)));
        assert_eq!(history.conflict_with([other(1), same(2), other(3)].into_iter()), None);
    }

    #[test]
    fn zxid_position_is_found_within_and_between_batches() {
        let history = history();
        for n in 1..=9 {
            assert_eq!(history.position(z(n)), Position::Ours, "{n}");
        }
        assert_eq!(history.position(Zxid::ZERO), Position::Ours);
        assert_eq!(history.position(z(10)), Position::After(z(9)));
        assert_eq!(history.position(Zxid::new(Epoch(0), 77)), Position::After(Zxid::ZERO));
    }

    #[test]
    fn after_returns_the_batch_that_follows_any_zxid() {
        let history = history();
        let span = |after: Zxid| history.after(after).map(|b| (b.first().counter(), b.last().counter()));
        assert_eq!(span(Zxid::ZERO), Some((1, 3)));
        assert_eq!(span(z(1)), Some((2, 3)));
        assert_eq!(span(z(3)), Some((4, 4)));
        assert_eq!(span(z(8)), Some((9, 9)));
        assert_eq!(span(z(9)), None);
    }

    #[test]
    fn truncate_keeps_the_prefix() {
        for to in 0..=9 {
            let mut history = history();
            let to = if to == 0 { Zxid::ZERO } else { z(to) };
            history.truncate(to);
            assert_eq!(history.last(), to);
            assert_eq!(history.position(z(9)), if to == z(9) { Position::Ours } else { Position::After(to) });
            assert_eq!(history.bytes, u64::from(to.counter()) * 64);
        }
    }

    #[test]
    fn only_committed_batches_are_evicted_at_the_size_limit() {
        let mut history = History::new(Zxid::ZERO, 64 * 6);
        for (first, last) in [(1, 3), (4, 4), (5, 9)] {
            history.append(batch(first, last));
        }
        assert_eq!(history.base(), Zxid::ZERO);
        history.commit(z(2));
        assert_eq!(history.base(), Zxid::ZERO);
        history.commit(z(3));
        assert_eq!(
            (history.base(), history.position(z(2)), history.position(z(3))),
            (z(3), Position::TooOld, Position::Ours)
        );
        assert_eq!(history.bytes, 64 * 6);
    }
}
