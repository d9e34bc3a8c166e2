//! Derives zxids from the names of ZooKeeper's files.

use ringkeeper_core::ids::Zxid;

/// The zxid in a snapshot's file name.
pub fn snapshot_zxid(name: &str) -> Option<i64> {
    let rest = name.strip_prefix("snapshot.")?;
    let hex = rest.strip_suffix(".gz").or_else(|| rest.strip_suffix(".snappy")).unwrap_or(rest);
    parse_zxid(hex)
}

/// ZooKeeper's `zkTxnLogToolkit.sh --recover` adds this to the name of the repaired copy of a log.
pub const REPAIRED_SUFFIX: &str = ".fixed";

/// The zxid in a log's file name.
pub fn log_zxid(name: &str) -> Option<i64> {
    parse_zxid(name.strip_suffix(REPAIRED_SUFFIX).unwrap_or(name).strip_prefix("log.")?)
}

fn parse_zxid(hex: &str) -> Option<i64> {
    let is_hex = !hex.is_empty() && hex.bytes().all(|byte| byte.is_ascii_hexdigit());
    if is_hex { i64::from_str_radix(hex, 16).ok() } else { None }
}

/// Returns the zxids that must have existed according to the file names: that of each snapshot, and the one before each
/// log.
pub(crate) fn named_zxids(names: &[String]) -> impl Iterator<Item = (i64, &String)> {
    let named =
        names.iter().filter_map(|name| Some((snapshot_zxid(name).or_else(|| Some(log_zxid(name)? - 1))?, name)));
    // The first zxid of an epoch belongs to no transaction.
    named.filter(|(zxid, _)| Zxid(zxid.cast_unsigned()).counter() != 0)
}

pub(crate) fn sorted_by_zxid(names: &[String], zxid: fn(&str) -> Option<i64>) -> Vec<(i64, &str)> {
    let mut files: Vec<_> = names.iter().filter_map(|name| Some((zxid(name)?, &**name))).collect();
    files.sort_unstable();
    files
}
