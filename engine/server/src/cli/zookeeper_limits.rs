//! Finds data and settings that Ringkeeper accepts but ZooKeeper may not, before an export or a rollback.

use ringkeeper_config::key_type::parse_int;
use ringkeeper_config::{keys, properties, units};
use ringkeeper_core::tree::Tree;
use ringkeeper_core::zookeeper_settings::{ValueSyntax, find};
use ringkeeper_zookeeper_files::nodes;
use std::path::Path;

/// Default of `jute.maxbuffer`.
pub(super) const DEFAULT_MAX_BUFFER: usize = 0xF_FFFF;

/// Describes the largest znode if it may exceed ZooKeeper's `jute.maxbuffer`. That JVM flag cannot be read here, but
/// znodes that ZooKeeper wrote itself, up to `zookeeper_epoch`, give a lower bound.
pub(super) fn oversized_znode(tree: &Tree, zookeeper_epoch: Option<i64>) -> Option<String> {
    let (mut limit, mut largest) = (DEFAULT_MAX_BUFFER, (0, String::new()));
    for (path, node) in nodes(tree) {
        let size = node.data().map_or(0, <[u8]>::len);
        if zookeeper_epoch.is_some_and(|epoch| node.stat().mzxid >> 32 <= epoch) {
            limit = limit.max(size);
        } else if size > largest.0 {
            largest = (size, path);
        }
    }
    let (size, path) = largest;
    // Leave room for the path, the ACL and the request header.
    let suggested_limit = (size + (64 << 10)).next_multiple_of(1 << 20);
    (size > limit).then(|| {
        format!(
            "{path:?} has {size} bytes, more than ZooKeeper loads by default: start ZooKeeper with \
             -Djute.maxbuffer={suggested_limit} or higher, as a plain number"
        )
    })
}

/// Returns each type of znode in the tree that not every ZooKeeper server keeps, with advice.
pub(super) fn unsupported_znode_types(tree: &Tree) -> impl Iterator<Item = (&'static str, &'static str)> {
    let present = super::offline::count_by_kind(tree);
    let ttl = "the data contains TTL znodes: start ZooKeeper 3.5 or later with -Dzookeeper.extendedTypesEnabled=true, or it \
               deletes them with their children";
    let container = "the data contains container znodes: use ZooKeeper 3.5 or later, because 3.4 deletes them with their \
                     children";
    [("TTL", ttl), ("container", container)]
        .into_iter()
        .filter(move |(kind, _)| present.contains_key(&*kind.to_lowercase()))
}

/// Describes each value in a `zoo.cfg` that has a unit, where ZooKeeper expects a plain number.
pub(super) fn values_with_units(file: &Path) -> Vec<String> {
    let text = std::fs::read(file).ok().and_then(|bytes| properties::decode(&bytes).ok());
    let entries = text.and_then(|decoded| properties::parse(&decoded.text).ok()).unwrap_or_default();
    let describe = |entry: &properties::Entry| {
        let key = keys::find(&entry.key).filter(|_| parse_int(&entry.value).is_none())?;
        let effect = match find(key.name)?.1 {
            ValueSyntax::Decimal => "does not start with",
            ValueSyntax::Number => "ignores",
            _ => return None,
        };
        let number = units::parse(&entry.value, key.unit);
        let plain = number.map_or_else(|_| "a plain number".to_owned(), |number| format!("{}={number}", key.name));
        Some(format!("{}:{}: ZooKeeper {effect} this value of {}; write {plain}", file.display(), entry.line, key.name))
    };
    entries.iter().filter_map(describe).collect()
}
