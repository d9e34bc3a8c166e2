//! The paths and data format of the znodes below `/zookeeper/quota`.
//!
//! Source: `StatsTrack`, `Quotas`.

use crate::command::Limit;
use std::collections::BTreeMap;
use std::fmt;

/// Root of the quotas: it has a node for each node with a quota.
pub const QUOTA_ROOT: &str = "/zookeeper/quota";
/// Name of the child that holds the limits.
pub const LIMITS_NODE: &str = "zookeeper_limits";
/// Name of the child in which the server keeps the current usage.
pub const STATS_NODE: &str = "zookeeper_stats";
/// The value of a limit that is not set.
pub const UNLIMITED: i64 = -1;

/// Returns the node of a path's quota.
pub fn quota_path(path: &str) -> String {
    if path == "/" { QUOTA_ROOT.to_owned() } else { format!("{QUOTA_ROOT}{path}") }
}

/// What a quota limits: the number of znodes, or the size of their data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Resource {
    Count,
    Bytes,
}

impl Resource {
    const fn soft_limit(self) -> Limit {
        match self {
            Resource::Count => Limit::Count,
            Resource::Bytes => Limit::Bytes,
        }
    }

    const fn hard_limit(self) -> Limit {
        match self {
            Resource::Count => Limit::CountHard,
            Resource::Bytes => Limit::BytesHard,
        }
    }
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(field_name(self.soft_limit()))
    }
}

/// The fields of a limits or stats znode, by name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Quota(BTreeMap<String, i64>);

const fn field_name(limit: Limit) -> &'static str {
    match limit {
        Limit::Count => "count",
        Limit::Bytes => "bytes",
        Limit::CountHard => "countHardLimit",
        Limit::BytesHard => "byteHardLimit",
    }
}

impl Quota {
    /// Creates a value with only `count` and `bytes`: a usage, or soft limits.
    pub fn new(count: i64, bytes: i64) -> Quota {
        Quota(BTreeMap::from([("count".to_owned(), count), ("bytes".to_owned(), bytes)]))
    }

    pub fn unlimited() -> Quota {
        let kinds = [Limit::Count, Limit::Bytes, Limit::CountHard, Limit::BytesHard];
        Quota(BTreeMap::from(kinds.map(|limit| (field_name(limit).to_owned(), UNLIMITED))))
    }

    /// Parses a znode's data leniently, because other tools write here too. Unknown fields are kept, so that they
    /// survive an update. A part that is not `name=value` is skipped, and a value that is no integer is [`UNLIMITED`].
    pub fn parse(text: &str) -> Quota {
        let mut quota = Quota::new(UNLIMITED, UNLIMITED);
        let fields = text.split([',', ';']).filter_map(|part| part.trim_end_matches('=').split_once('='));
        quota.0.extend(fields.map(|(key, value)| (key.to_owned(), value.parse().unwrap_or(UNLIMITED))));
        quota
    }

    /// Returns the value of a field; [`UNLIMITED`] if it is absent.
    pub fn get(&self, limit: Limit) -> i64 {
        self.0.get(field_name(limit)).copied().unwrap_or(UNLIMITED)
    }

    pub fn set(&mut self, limit: Limit, value: i64) {
        self.0.insert(field_name(limit).to_owned(), value);
    }

    /// Returns the usage in a stats znode, which stores it under the field name of the soft limit.
    pub fn usage(&self, resource: Resource) -> i64 {
        self.get(resource.soft_limit())
    }

    /// Returns the resources whose soft or hard limit is below the usage in `used`.
    pub fn exceeded(&self, used: &Quota) -> Vec<Resource> {
        let is_exceeded = |resource: &Resource| {
            let limits = [self.get(resource.soft_limit()), self.get(resource.hard_limit())];
            // A negative limit is not set.
            limits.iter().any(|limit| (0..used.usage(*resource)).contains(limit))
        };
        [Resource::Count, Resource::Bytes].into_iter().filter(is_exceeded).collect()
    }
}

impl fmt::Display for Quota {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "count={},bytes={}", self.get(Limit::Count), self.get(Limit::Bytes))?;
        let mut other_fields = self.0.iter().filter(|(key, _)| !matches!(key.as_str(), "count" | "bytes")).peekable();
        // The second '=' hides the newer limits from the readers of older servers.
        if other_fields.peek().is_some() {
            f.write_str("=")?;
        }
        other_fields.try_for_each(|(key, value)| write!(f, ";{key}={value}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotas_are_written_and_read_back() {
        let mut quota = Quota::unlimited();
        quota.set(Limit::Count, 5);
        let text = "count=5,bytes=-1=;byteHardLimit=-1;countHardLimit=-1";
        assert_eq!(quota.to_string(), text);
        assert_eq!(Quota::parse(text), quota);
        assert_eq!(Quota::parse("count=6,bytes=16").to_string(), "count=6,bytes=16");
        assert_eq!(Quota::parse("").to_string(), "count=-1,bytes=-1");
        assert_eq!(Quota::parse("nonsense,count=x;bytes=3").to_string(), "count=-1,bytes=3");
    }

    #[test]
    fn limits_below_the_usage_are_reported_as_exceeded() {
        let mut quota = Quota::unlimited();
        let used = Quota::new(6, 16);
        assert!(quota.exceeded(&used).is_empty());
        quota.set(Limit::CountHard, 5);
        assert_eq!(quota.exceeded(&used), [Resource::Count]);
        quota.set(Limit::Bytes, 15);
        assert_eq!(quota.exceeded(&used), [Resource::Count, Resource::Bytes]);
        quota.set(Limit::Bytes, 16);
        assert_eq!(quota.exceeded(&used), [Resource::Count]);
    }
}
