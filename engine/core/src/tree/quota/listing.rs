//! Lists quotas for metrics, in slices.

use super::{NamespaceQuota, Tree, namespace};
use crate::listing::Slice;
use crate::work::{self, Budget};
use core::ops::Bound;

impl Tree {
    /// Lists each quota from the path `from` on, with the child of the root that it is at or below.
    ///
    /// Source: `QuotaMetricsUtils`.
    pub fn list_quotas(&self, from: &str, budget: &mut Budget) -> Slice<(String, NamespaceQuota), String> {
        let limit = |hard: i64, soft: i64| if hard >= 0 { hard } else { soft };
        let quotas = self.quotas.by_root.range::<str, _>((Bound::Included(from), Bound::Unbounded));
        Slice::take(
            quotas,
            budget,
            |(root, _)| root.to_string(),
            |(root, quota)| {
                let name = namespace(root).expect("no quota of the root is kept");
                let (count, bytes) = if quota.stats.is_some() { (quota.count, quota.bytes) } else { (0, 0) };
                let count_limit = limit(quota.limits.count_hard, quota.limits.count);
                let bytes_limit = limit(quota.limits.bytes_hard, quota.limits.bytes);
                let listed = (name.to_owned(), NamespaceQuota { count_limit, bytes_limit, count, bytes });
                (Some(listed), work::bytes(name.len()))
            },
        )
    }
}

impl NamespaceQuota {
    /// Adds another quota of the same namespace.
    pub fn add(&mut self, other: &NamespaceQuota) {
        self.count_limit = self.count_limit.wrapping_add(other.count_limit);
        self.bytes_limit = self.bytes_limit.wrapping_add(other.bytes_limit);
        self.count = self.count.wrapping_add(other.count);
        self.bytes = self.bytes.wrapping_add(other.bytes);
    }
}
