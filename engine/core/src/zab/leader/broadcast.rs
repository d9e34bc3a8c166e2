//! Broadcast phase of ZAB: the leader assigns zxids in order, voters acknowledge transactions that are durable on their
//! disks, and a transaction is committed when a quorum has acknowledged it.

use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::Quorum;

/// The leader's pipeline of one epoch. Its own disk is one voter among others.
#[derive(Clone, Hash, Debug)]
pub struct Broadcast {
    pub(super) quorum: Quorum,
    epoch: Epoch,
    last_counter: u32,
    proposed: Zxid,
    committed: Zxid,
    /// Sorted by ID. For so few entries, a search is faster than a map.
    durable: Vec<(ServerId, Zxid)>,
}

impl Broadcast {
    /// Begins `epoch` upon a history that ends with `last` and that a quorum holds. The epoch ends with the counter
    /// `last_counter`: `u32::MAX` except in tests, which cannot wait for four billion transactions.
    pub fn new(quorum: Quorum, epoch: Epoch, last: Zxid, last_counter: u32) -> Broadcast {
        assert!(epoch > last.epoch(), "a new epoch is newer than the history it starts from: {epoch:?} after {last}");
        Broadcast { quorum, epoch, last_counter, proposed: last, committed: last, durable: Vec::new() }
    }

    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// The zxid that the next proposal will have; `None` when the epoch's counter is exhausted.
    pub fn next_zxid(&self) -> Option<Zxid> {
        let next =
            if self.proposed.epoch() < self.epoch { Some(Zxid::new(self.epoch, 1)) } else { self.proposed.next() };
        next.filter(|zxid| zxid.counter() <= self.last_counter)
    }

    pub fn proposed_next(&mut self, zxid: Zxid) {
        assert_eq!(Some(zxid), self.next_zxid(), "zxids are proposed in order, without gaps");
        self.proposed = zxid;
    }

    pub fn proposed(&self) -> Zxid {
        self.proposed
    }

    /// Newest transaction that a quorum has made durable.
    pub fn committed(&self) -> Zxid {
        self.committed
    }

    /// Notes that `voter`, which has the history that the epoch began with, has everything through `through` on disk.
    /// Returns the new committed watermark if it moved.
    pub fn acknowledge(&mut self, voter: ServerId, through: Zxid) -> Option<Zxid> {
        assert!(through <= self.proposed, "{voter:?} acknowledged {through}, proposed is {}", self.proposed);
        match self.durable.iter_mut().find(|(id, _)| *id == voter) {
            Some((_, durable)) if through <= *durable => return None,
            Some((_, durable)) => *durable = through,
            None => self.durable.insert(self.durable.partition_point(|(id, _)| *id < voter), (voter, through)),
        }
        if through <= self.committed {
            return None;
        }
        let reached = self.quorum.reached(|id| self.durable_on(id));
        // Transactions that a quorum has had stay committed, also when one of its servers is gone and has to catch up
        // again.
        (reached > self.committed).then(|| {
            self.committed = reached;
            reached
        })
    }

    /// Returns the newest transaction that is committed as soon as `learner` has it on disk.
    pub fn committed_with(&self, learner: ServerId) -> Zxid {
        if self.committed == self.proposed {
            return self.committed;
        }
        self.quorum.reached(|id| if id == learner { self.proposed } else { self.durable_on(id) }).max(self.committed)
    }

    pub(super) fn durable_on(&self, voter: ServerId) -> Zxid {
        self.durable.iter().find(|(id, _)| *id == voter).map_or(Zxid::ZERO, |(_, durable)| *durable)
    }

    /// Drops the acknowledgements of `voter`: it is gone, and may come back with another disk.
    pub fn forget(&mut self, voter: ServerId) {
        self.durable.retain(|(id, _)| *id != voter);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zxid_commits_when_a_quorum_has_acknowledged_it() {
        let ids = [ServerId(1), ServerId(2), ServerId(3)];
        let mut leader = Broadcast::new(Quorum::majority(ids), Epoch(2), Zxid::new(Epoch(1), 40), u32::MAX);
        let first = leader.next_zxid().unwrap();
        assert_eq!(first, Zxid::new(Epoch(2), 1));
        leader.proposed_next(first);
        let second = leader.next_zxid().unwrap();
        leader.proposed_next(second);
        assert_eq!(leader.acknowledge(ServerId(2), second), None);
        assert_eq!(leader.committed_with(ServerId(3)), second, "it and the second are a quorum");
        assert_eq!(leader.committed_with(ServerId(2)), Zxid::new(Epoch(1), 40), "nobody else has it");
        assert_eq!(leader.committed_with(ServerId(9)), Zxid::new(Epoch(1), 40), "it does not vote");
        assert_eq!(leader.acknowledge(ServerId(1), first), Some(first));
        assert_eq!(leader.committed_with(ServerId(2)), first);
        assert_eq!(leader.acknowledge(ServerId(9), second), None, "not a voter");
        assert_eq!(leader.acknowledge(ServerId(3), second), Some(second));
    }

    #[test]
    fn an_exhausted_epoch_gives_no_zxid() {
        for last in [3, u32::MAX] {
            let mut leader = Broadcast::new(Quorum::majority([ServerId(1)]), Epoch(1), Zxid::ZERO, last);
            leader.proposed = Zxid::new(Epoch(1), last - 1);
            assert_eq!(leader.next_zxid(), Some(Zxid::new(Epoch(1), last)));
            leader.proposed = Zxid::new(Epoch(1), last);
            assert_eq!(leader.next_zxid(), None);
        }
    }
}
