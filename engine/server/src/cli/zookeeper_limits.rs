//! Finds data and settings that Ringkeeper accepts but ZooKeeper may not, before an export or a rollback.

use ringkeeper_config::key_type::parse_int;
use ringkeeper_config::{keys, properties, units, user_file};
use ringkeeper_core::tree::Tree;
use ringkeeper_core::zookeeper_settings::{self, ValueSyntax};
use ringkeeper_zookeeper::nodes;
use std::path::Path;

/// Default of `jute.maxbuffer`.
pub(super) const DEFAULT_MAX_BUFFER: usize = 0xF_FFFF;
/// Allowance for the path, the ACL and the header of a request.
const REQUEST_OVERHEAD_BYTES: usize = 64 << 10;
const MIB: usize = 1 << 20;

/// A type of znode that some ZooKeeper servers delete.
pub(super) struct UnsupportedType {
    pub(super) name: &'static str,
    pub(super) advice: &'static str,
}

/// Describes the largest znode if it may exceed ZooKeeper's `jute.maxbuffer`. That JVM flag cannot be read here, but
/// znodes that ZooKeeper wrote itself, up to `zookeeper_epoch`, give a lower bound.
pub(super) fn oversized_znode(tree: &Tree, zookeeper_epoch: Option<i64>) -> Option<String> {
    let mut limit = DEFAULT_MAX_BUFFER;
    let mut largest_size = 0;
    let mut largest_path = String::new();
    for (path, node) in nodes(tree) {
        let size = node.data().map_or(0, <[u8]>::len);
        // The high 32 bits of a zxid are its epoch.
        if zookeeper_epoch.is_some_and(|epoch| node.stat().mzxid >> 32 <= epoch) {
            limit = limit.max(size);
        } else if size > largest_size {
            largest_size = size;
            largest_path = path;
        }
    }
    let suggested_limit = (largest_size + REQUEST_OVERHEAD_BYTES).next_multiple_of(MIB);
    (largest_size > limit).then(|| {
        format!(
            "{largest_path:?} has {largest_size} bytes, more than ZooKeeper loads by default: start ZooKeeper with \
             -Djute.maxbuffer={suggested_limit} or higher, as a plain number"
        )
    })
}

/// Returns each type of znode in the tree that not every ZooKeeper server keeps, with advice.
pub(super) fn unsupported_znode_types(tree: &Tree) -> impl Iterator<Item = UnsupportedType> {
    let present = super::offline::tree::count_by_kind(tree);
    let ttl = "the data contains TTL znodes: start ZooKeeper 3.5 or later with -Dzookeeper.extendedTypesEnabled=true, \
               or it deletes them with their children";
    let container = "the data contains container znodes: use ZooKeeper 3.5 or later, because 3.4 deletes them with \
                     their children";
    [
        ("ttl", UnsupportedType { name: "TTL", advice: ttl }),
        ("container", UnsupportedType { name: "container", advice: container }),
    ]
    .into_iter()
    .filter_map(move |(kind, unsupported)| present.contains_key(kind).then_some(unsupported))
}

/// Describes each value in a `zoo.cfg` that has a unit, where ZooKeeper expects a plain number.
pub(super) fn values_with_units(file: &Path) -> Vec<String> {
    // The path may be a data directory instead of a configuration. These warnings are only advice, so a file
    // that cannot be read or parsed gives none.
    let text = user_file::read_to_string(file).unwrap_or_default();
    let entries = properties::parse(&text).unwrap_or_default();
    let describe = |entry: &properties::Entry| {
        if parse_int(&entry.value).is_some() {
            return None;
        }
        let key = keys::find(&entry.key)?;
        let (_, syntax) = zookeeper_settings::find(key.name)?;
        let effect = match syntax {
            ValueSyntax::Decimal => "does not start with",
            ValueSyntax::AnyRadix => "ignores",
            _ => return None,
        };
        let number = units::parse(&entry.value, key.unit);
        let plain = number.map_or_else(|_| "a plain number".to_owned(), |number| format!("{}={number}", key.name));
        Some(format!("{}:{}: ZooKeeper {effect} this value of {}; write {plain}", file.display(), entry.line, key.name))
    };
    entries.iter().filter_map(describe).collect()
}
