//! Formats times, always in UTC. A time that is too early or too late to represent is shown as `Timestamp::MAX`.

use jiff::Timestamp;
use ringkeeper_core::ids::WallMs;

/// Formats a time as Java's `Date` does: `Sat Nov 21 10:41:26 UTC 2026`.
pub fn java(at: WallMs) -> String {
    format_utc(at, "%a %b %d %H:%M:%S UTC %Y")
}

/// Formats date, hour and minute: `2026-11-21 10:41`.
pub fn minute(at: WallMs) -> String {
    format_utc(at, "%Y-%m-%d %H:%M")
}

/// Formats a time for file names: `20261121T104126Z`.
pub fn compact(at: WallMs) -> String {
    format_utc(at, "%Y%m%dT%H%M%SZ")
}

fn format_utc(at: WallMs, format: &str) -> String {
    // A certificate without an expiry date has the last second of the year 9999, which is beyond `Timestamp::MAX`.
    let at = Timestamp::from_millisecond(at.0).unwrap_or(Timestamp::MAX);
    at.strftime(format).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_are_formatted_as_expected() {
        assert_eq!(java(WallMs(-1)), "Wed Dec 31 23:59:59 UTC 1969");
        assert_eq!(java(WallMs(1_795_257_686_999)), "Sat Nov 21 10:41:26 UTC 2026");
        assert_eq!(minute(WallMs(1_795_257_686_000)), "2026-11-21 10:41");
        assert_eq!(compact(WallMs(1_795_257_686_000)), "20261121T104126Z");
        assert!(minute(WallMs(i64::MAX)).starts_with("9999-12-"));
    }
}
