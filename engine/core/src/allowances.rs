//! Contains a leak. Under memory pressure, each namespace and each subtree with a quota may still grow by a small
//! allowance. Growth is net, so locks, elections and queues never use theirs up, while a leak soon does.

use crate::ids::Zxid;
use crate::memory::Pressure;
use crate::tree::{AccountId, Tree};
use std::collections::BTreeMap;

/// New namespaces are added up again when the tree has changed by this fraction of an allowance. Their number is
/// proportional to the allowance, so the cost per write is constant.
const RECOUNT_FRACTION: u64 = 32;
/// Paths that are kept until the driver takes them.
const MAX_REPORTED: usize = 16;
/// Memory for the first changes of znodes that have no allowance, at each level of pressure.
const FIRST_CHANGE_BYTES: u64 = 1 << 20;

/// Decides whether a write may add data. Each frontend has one, and so has the leader.
#[derive(Debug, Default)]
pub struct Allowances {
    pressure: Pressure,
    /// `None` until a write would add data under pressure.
    ledger: Option<Ledger>,
    /// Paths whose first write was rejected since the driver last asked.
    exhausted: Vec<String>,
    /// [`Tree::memory`] when a first change first lacked an allowance.
    first_change_baseline: Option<u64>,
    was_severe: bool,
}

#[derive(Debug)]
struct Ledger {
    /// See [`Tree::generation`].
    generation: (Zxid, Zxid),
    /// Namespaces created later share the root's allowance. Otherwise a leak of `/job-N/...` would get ever new ones.
    since: Zxid,
    /// Their growth, and [`Tree::churn`] when it was added up.
    new_namespaces: (i64, u64),
    baselines: BTreeMap<AccountId, Baseline>,
}

#[derive(Debug)]
struct Baseline {
    /// The account's growth at its first write under pressure.
    growth: i64,
    was_exhausted: bool,
}

impl Allowances {
    pub fn set_pressure(&mut self, pressure: Pressure) {
        // Severe pressure keeps its baseline while it comes and goes.
        let is_first_severe = pressure == Pressure::Severe && !core::mem::replace(&mut self.was_severe, true);
        if pressure == Pressure::None {
            (self.ledger, self.was_severe) = (None, false);
        }
        self.first_change_baseline.take_if(|_| pressure == Pressure::None || is_first_severe);
        self.pressure = pressure;
    }

    pub fn pressure(&self) -> Pressure {
        self.pressure
    }

    /// Returns true if a write of any size may create or enlarge the znode. Like quotas, this looks only at the applied
    /// tree, so the writes in flight can exceed an allowance.
    #[inline]
    pub fn admits(&mut self, tree: &Tree, path: &str) -> bool {
        match self.pressure {
            Pressure::None => true,
            Pressure::Moderate { allowance } => self.has_allowance(tree, path, allowance),
            Pressure::Severe => false,
        }
    }

    /// Returns true if a znode's data or ACL may be changed for the first time, which enlarges its record although it
    /// adds no data. That uses no allowance. But for each znode of a leak, it could take half as much again as the leak.
    pub fn admits_first_change(&mut self, tree: &Tree, path: &str) -> bool {
        self.admits(tree, path)
            || tree.memory() < *self.first_change_baseline.get_or_insert(tree.memory()) + FIRST_CHANGE_BYTES
    }

    fn has_allowance(&mut self, tree: &Tree, path: &str, allowance: u64) -> bool {
        self.ledger.take_if(|ledger| ledger.generation != tree.generation());
        let ledger = self.ledger.get_or_insert_with(|| Ledger {
            generation: tree.generation(),
            since: tree.last_zxid(),
            new_namespaces: (0, tree.churn()),
            baselines: BTreeMap::new(),
        });
        let account = tree.account_of(path, ledger.since);
        let mut growth = account.growth;
        if account.id == AccountId::ROOT {
            if tree.churn().wrapping_sub(ledger.new_namespaces.1) > allowance / RECOUNT_FRACTION {
                ledger.new_namespaces = (tree.growth_of_namespaces_after(ledger.since), tree.churn());
            }
            growth += ledger.new_namespaces.0;
        }
        let baseline = ledger.baselines.entry(account.id).or_insert(Baseline { growth, was_exhausted: false });
        let remains = growth - baseline.growth < allowance.cast_signed();
        if !remains && !baseline.was_exhausted && self.exhausted.len() < MAX_REPORTED {
            baseline.was_exhausted = true;
            self.exhausted.push(account.path.to_owned());
        }
        remains
    }

    /// Returns the paths that have used up their allowance since the last call.
    pub fn take_exhausted(&mut self) -> Vec<String> {
        core::mem::take(&mut self.exhausted)
    }
}
