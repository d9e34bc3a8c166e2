//! Version of the program, as it appears to users and to ZooKeeper clients.

use ringkeeper_core::ids::WallMs;
use ringkeeper_core::text::PRODUCT;
use ringkeeper_host::date;
use std::sync::LazyLock;

/// ZooKeeper release with whose behaviour this server is compatible. Clients parse the digits in the version line and
/// choose features by them.
const COMPATIBLE_WITH: &str = "3.9.5";

/// Version from the program's manifest.
pub const NUMBER: &str = env!("CARGO_PKG_VERSION");

/// Commit that the program was built from; `0` if unknown.
pub const COMMIT: &str = env!("VERSION_COMMIT");

static ZOOKEEPER: LazyLock<String> =
    LazyLock::new(|| format!("{COMPATIBLE_WITH}-{PRODUCT}-{NUMBER}-{COMMIT}, built on {} UTC", commit_time()));

static LONG: LazyLock<String> = LazyLock::new(|| {
    format!("{NUMBER} (commit {COMMIT}, {} UTC; clients see ZooKeeper {COMPATIBLE_WITH})", commit_time())
});

/// Returns the version as four-letter words show it: `3.9.5-ringkeeper-0.7.0-<commit>, built on 2026-01-01 00:00 UTC`.
pub fn zookeeper() -> &'static str {
    &ZOOKEEPER
}

/// Returns the version for `--version`.
pub fn long() -> &'static str {
    &LONG
}

/// Returns the date of the commit: `2026-01-01`.
pub fn commit_date() -> String {
    commit_time()[.."YYYY-MM-DD".len()].to_owned()
}

/// Returns date and minute of the commit, or the substitute that `build.rs` has chosen.
fn commit_time() -> String {
    let seconds: i64 = env!("VERSION_SECONDS").parse().expect("the build script writes an integer");
    date::minute(WallMs(seconds.saturating_mul(1000)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The Go client accepts letters, digits, dots and dashes up to the comma, and a date behind `built on`.
    #[test]
    fn version_line_is_parsable_by_clients() {
        let (version, commit_time) = zookeeper().split_once(", built on ").unwrap();
        assert!(version.starts_with("3.9.5-ringkeeper-"));
        assert!(version.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-')), "{version}");
        let shape: String = commit_time.chars().map(|c| if c.is_ascii_digit() { '0' } else { c }).collect();
        assert_eq!(shape, "0000-00-00 00:00 UTC");
    }
}
