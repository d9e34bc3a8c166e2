//! Contains a leak. Under memory pressure, each namespace and each subtree with a quota may still grow by a small
//! allowance. Growth is net, so locks, elections and queues never use theirs up, while a leak soon does.

use crate::acl::{Acl, Checker, Id, perms};
use crate::ids::Zxid;
use crate::jute::{AclItem, AclList, List, MultiOp};
use crate::memory::Pressure;
use crate::tree::{AccountId, Tree, Usage};
use std::collections::{BTreeMap, BTreeSet};

/// New namespaces are added up again when the tree has changed by this fraction of an allowance. Their number is
/// proportional to the allowance, so the cost per write is constant.
const RECOUNT_FRACTION: u64 = 32;
/// Under high pressure, each account may grow by this fraction of an allowance.
const REDUCED_FRACTION: u64 = 16;
/// When the tree has grown by this many allowances under high pressure, a write must fit into what its account has left.
const HIGH_TOTAL: u64 = 4;
/// Paths that are kept until the driver takes them.
const MAX_REPORTED: usize = 16;
/// Memory for the first changes of znodes that have no allowance, at each level of pressure.
const FIRST_CHANGE_BYTES: u64 = 1 << 20;

/// A namespace, or a subtree with a quota, that has used up its allowance.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ExhaustedPath {
    pub path: String,
    /// Its share of the tree's memory, in percent.
    pub percent: u8,
}

/// Decides whether a write may add data. Each frontend has one, and so has the leader.
#[derive(Debug, Default)]
pub struct Allowances {
    pressure: Pressure,
    /// `None` until a write would add data under pressure.
    ledger: Option<Ledger>,
    /// Paths whose first write was rejected since the driver last asked.
    exhausted: Vec<ExhaustedPath>,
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
        // Severe pressure keeps its baseline while it comes and goes.
        let is_first_severe = pressure == Pressure::Severe && !core::mem::replace(&mut self.was_severe, true);
        if pressure == Pressure::None {
            (self.ledger, self.was_severe) = (None, false);
        }
        if let (Pressure::Moderate { .. }, Some(ledger)) = (pressure, &mut self.ledger) {
            (ledger.high_baselines, ledger.high_total_baseline) = Default::default();
        }
        self.first_change_baseline.take_if(|_| pressure == Pressure::None || is_first_severe);
        self.pressure = pressure;
    }

    pub fn pressure(&self) -> Pressure {
        self.pressure
    }

    /// Returns true if a write that adds `bytes` may create or enlarge the znode. Its size rarely matters. Like quotas,
    /// this looks only at the applied tree, so the writes in flight can exceed an allowance.
    #[inline]
    pub fn admits(&mut self, tree: &Tree, path: &str, bytes: usize) -> bool {
        match self.pressure {
            Pressure::None => true,
            Pressure::Moderate { allowance } | Pressure::High { allowance } => {
                self.has_allowance(tree, path, bytes, allowance)
            }
            Pressure::Severe => false,
        }
    }

    /// Returns true if a znode's data or ACL may be changed for the first time, which enlarges its record although it
    /// adds no data. That uses no allowance. But for each znode of a leak, it could take half as much again as the leak.
    pub fn admits_first_change(&mut self, tree: &Tree, path: &str) -> bool {
        self.admits(tree, path, 0)
            || tree.memory() < *self.first_change_baseline.get_or_insert(tree.memory()) + FIRST_CHANGE_BYTES
    }

    fn has_allowance(&mut self, tree: &Tree, path: &str, bytes: usize, allowance: u64) -> bool {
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
            let wanted = if must_fit { bytes as i64 } else { 0 };
            remains &= growth - start + wanted < (allowance / REDUCED_FRACTION).cast_signed();
        }
        if !remains && !baseline.was_exhausted && self.exhausted.len() < MAX_REPORTED {
            baseline.was_exhausted = true;
            let percent = (account.memory.unsigned_abs() * 100 / tree.approximate_memory()).min(100) as u8;
            self.exhausted.push(ExhaustedPath { path: account.path.to_owned(), percent });
        }
        remains
    }

    /// Returns the paths that have used up their allowance since the last call.
    pub fn take_exhausted(&mut self) -> Vec<ExhaustedPath> {
        core::mem::take(&mut self.exhausted)
    }
}

/// Returns true if a multi deletes, in each account, at least as much as it creates and sets there, so that it needs no
/// allowance. Data that the client may not read does not count, because the result would reveal its length.
pub(crate) fn frees_memory(ops: &List<'_, MultiOp<'_>>, tree: &Tree, identities: &[Id], skip_acl: bool) -> bool {
    let len = |data: Option<&[u8]>| data.map_or(0, <[u8]>::len);
    let (mut checker, mut deleted, mut growths) = (Checker::new(identities), BTreeSet::new(), BTreeMap::new());
    let mut count = |path: &str, sign: i64, bytes: usize| {
        let memory = Usage { znodes: 1, bytes: (path.len() + bytes) as i64 }.memory();
        *growths.entry(tree.account_of(path, tree.last_zxid()).id).or_insert(0) += sign * memory;
    };
    for op in ops.iter() {
        match op {
            MultiOp::Create(create) => {
                let acl = create.acl.as_ref().map_or(0, |acl| acl_bytes(acl, identities));
                count(create.path.as_deref().unwrap_or_default(), 1, len(create.data) + acl);
            }
            MultiOp::SetData(set) => count(&set.path, 1, len(set.data)),
            MultiOp::Delete { path, .. } | MultiOp::TryRemove { path, .. } => {
                let Some(node) = tree.get(&path).filter(|node| node.child_count() == 0) else { continue };
                let may_read = skip_acl || checker.allows(node.acl(), perms::READ);
                if deleted.insert(path.clone()) {
                    count(&path, -1, if may_read { len(node.data()) } else { 0 });
                }
            }
            _ => {}
        }
    }
    !deleted.is_empty() && growths.values().all(|growth| *growth <= 0)
}

/// Returns the approximate memory of an ACL once it is stored. The open ACL takes none.
pub(crate) fn acl_bytes(acl: &AclList<'_>, identities: &[Id]) -> usize {
    // The scheme `auth` stands for each identity of the client but its address.
    let proved = identities.iter().filter(|who| &*who.scheme != "ip");
    let expanded: usize = proved.map(|who| acl_entry_bytes(&who.scheme, &who.id)).sum();
    let bytes = |entry: AclItem<'_>| match (entry.scheme.as_deref(), entry.id.as_deref()) {
        (Some("world"), Some("anyone")) if entry.perms == perms::ALL && acl.len() == 1 => 0,
        (Some("auth"), _) => expanded,
        (scheme, id) => acl_entry_bytes(scheme.unwrap_or_default(), id.unwrap_or_default()),
    };
    acl.iter().map(bytes).sum()
}

pub(crate) fn acl_entry_bytes(scheme: &str, id: &str) -> usize {
    size_of::<Acl>() + scheme.len() + id.len()
}
