//! Contains a leak. Under memory pressure, each namespace and each subtree with a quota may still grow by a small
//! allowance. Growth is net, so locks, elections and queues never use theirs up, while a leak soon does.

use crate::ids::Zxid;
use crate::jute::{MultiOp, Request, SetData};
use crate::memory::Pressure;
use crate::tree::{AccountId, Tree};
use std::collections::BTreeMap;

/// New namespaces are added up again when the tree has changed by this fraction of an allowance. Their number is
/// proportional to the allowance, so the cost per write is constant.
const RECOUNT_FRACTION: u64 = 32;
/// Under high pressure, each account may grow by this fraction of an allowance.
const REDUCED_FRACTION: u64 = 16;
/// When the tree has grown by this many allowances under high pressure, a write must fit into what its account has left.
const HIGH_TOTAL: u64 = 4;
/// Paths that are kept until the driver takes them.
const MAX_REPORTED: usize = 16;

/// A namespace, or a subtree with a quota, that has used up its allowance.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ExhaustedPath {
    pub path: String,
    /// Its share of the tree's memory, in percent.
    pub percent: u8,
}

/// Decides whether a write may take memory. Each frontend has one, and so has the leader.
#[derive(Debug, Default)]
pub struct Allowances {
    pressure: Pressure,
    /// `None` until a write would take memory under pressure.
    ledger: Option<Ledger>,
    /// Paths whose first write was rejected since the driver last asked.
    exhausted: Vec<ExhaustedPath>,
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
    /// Each account's growth at its first write since the pressure last became high.
    high_baselines: BTreeMap<AccountId, i64>,
    /// The memory of the tree and its ACLs at the first of those writes.
    high_total_baseline: Option<u64>,
}

#[derive(Debug)]
struct Baseline {
    /// The account's growth at its first write under pressure.
    growth: i64,
    was_exhausted: bool,
}

impl Allowances {
    pub fn set_pressure(&mut self, pressure: Pressure) {
        self.ledger.take_if(|_| pressure == Pressure::None);
        if let (Pressure::Moderate { .. }, Some(ledger)) = (pressure, &mut self.ledger) {
            (ledger.high_baselines, ledger.high_total_baseline) = Default::default();
        }
        self.pressure = pressure;
    }

    pub fn pressure(&self) -> Pressure {
        self.pressure
    }

    /// Returns true if a write may take so many bytes of memory in the account of this znode. Their number rarely
    /// matters. Like quotas, this looks only at the applied tree, so the writes in flight can exceed an allowance.
    pub fn admits(&mut self, tree: &Tree, path: &str, bytes: i64) -> bool {
        let allowance = match self.pressure {
            Pressure::Moderate { allowance } | Pressure::High { allowance } if bytes > 0 => allowance,
            pressure => return bytes <= 0 || pressure == Pressure::None,
        };
        self.ledger.take_if(|ledger| ledger.generation != tree.generation());
        let ledger = self.ledger.get_or_insert_with(|| Ledger {
            generation: tree.generation(),
            since: tree.last_zxid(),
            new_namespaces: (0, tree.churn()),
            baselines: BTreeMap::new(),
            high_baselines: BTreeMap::new(),
            high_total_baseline: None,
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
        let mut remains = growth - baseline.growth < allowance.cast_signed();
        if self.pressure.is_high() {
            let start = *ledger.high_baselines.entry(account.id).or_insert(growth);
            let total = tree.memory() + tree.acl_memory();
            // One large write for each of many accounts could fill a follower, which cannot reject it.
            let must_fit = total >= *ledger.high_total_baseline.get_or_insert(total) + HIGH_TOTAL * allowance;
            let wanted = if must_fit { bytes } else { 0 };
            remains &= growth - start + wanted < (allowance / REDUCED_FRACTION).cast_signed();
        }
        if !remains && !baseline.was_exhausted && self.exhausted.len() < MAX_REPORTED {
            baseline.was_exhausted = true;
            let percent = (account.memory.unsigned_abs() * 100 / tree.approximate_memory()).min(100) as u8;
            self.exhausted.push(ExhaustedPath { path: account.path.to_owned(), percent });
        }
        remains
    }

    /// Returns true if a request creates or changes a znode in an account that has nothing left.
    pub fn is_used_up_for(&mut self, tree: &Tree, op: i32, body: &[u8]) -> bool {
        let mut is_used_up = |path: Option<&str>| !self.admits(tree, path.unwrap_or_default(), 1);
        match Request::decode(op, body) {
            Ok(Request::Create(create)) => is_used_up(create.path.as_deref()),
            Ok(Request::SetData(SetData { path, .. }) | Request::SetAcl { path, .. }) => is_used_up(Some(&path)),
            Ok(Request::Multi(ops)) => ops.iter().any(|op| match op {
                MultiOp::Create(create) => is_used_up(create.path.as_deref()),
                MultiOp::SetData(set) => is_used_up(Some(&set.path)),
                _ => false,
            }),
            _ => false,
        }
    }

    /// Returns the paths that have used up their allowance since the last call.
    pub fn take_exhausted(&mut self) -> Vec<ExhaustedPath> {
        core::mem::take(&mut self.exhausted)
    }
}
