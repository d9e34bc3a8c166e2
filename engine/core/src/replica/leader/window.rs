//! Expensive transactions that are proposed and not applied yet. Every later transaction waits for their work.

use crate::ids::Zxid;
use crate::work::Work;
use std::collections::VecDeque;

#[derive(Debug, Default)]
pub(crate) struct Window {
    transactions: VecDeque<(Zxid, Work)>,
    work: Work,
}

impl Window {
    pub fn work(&self) -> Work {
        self.work
    }

    pub fn proposed(&mut self, zxid: Zxid, work: Work) {
        self.transactions.push_back((zxid, work));
        self.work += work;
    }

    pub fn applied(&mut self, zxid: Zxid) {
        while let Some((_, work)) = self.transactions.pop_front_if(|(proposed, _)| *proposed <= zxid) {
            self.work -= work;
        }
    }
}
