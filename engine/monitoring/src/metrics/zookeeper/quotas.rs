//! ZooKeeper's metrics of quotas.

use crate::metrics::Family;
use crate::model::ServerStatus;
use ringkeeper_core::tree::NamespaceQuota;

/// Returns ZooKeeper's metrics of quotas, grouped by child of the root.
pub fn quotas(server: &ServerStatus) -> [Family; 5] {
    let gauges = |name, help, value: fn(&NamespaceQuota) -> i64| {
        Family::gauges(name, help, "key", server.tree.quotas.iter().map(|(key, quota)| (key, value(quota) as f64)))
    };
    let exceeded = server.measures.frontend.quota_exceeded.iter().map(|(key, times)| (key, *times));
    [
        gauges(
            "quota_count_limit_per_namespace",
            "Znode count limit, summed over all quotas at or below each top-level znode.",
            |quota| quota.count_limit,
        ),
        gauges(
            "quota_bytes_limit_per_namespace",
            "Data size limit in bytes, summed over all quotas at or below each top-level znode.",
            |quota| quota.bytes_limit,
        ),
        gauges(
            "quota_count_usage_per_namespace",
            "Znodes counted against the quotas at or below each top-level znode.",
            |quota| quota.count,
        ),
        gauges(
            "quota_bytes_usage_per_namespace",
            "Bytes of data counted against the quotas at or below each top-level znode.",
            |quota| quota.bytes,
        ),
        Family::counters(
            "quota_exceeded_error_per_namespace",
            "Writes from this server's clients that were rejected by a quota, by top-level znode. In ZooKeeper, the \
             leader counts them for all servers.",
            "key",
            exceeded,
        ),
    ]
}
