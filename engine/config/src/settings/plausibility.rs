//! Detects numbers that the operator probably did not mean, such as one in the wrong unit, and suggests corrections.

use super::key_type::{Fallback, Key, Kind, parse_int};
use super::problem::ValueWarning;
use super::{keys, units};
use std::ops::RangeInclusive;

/// Valid values that are so small that they were probably meant in a larger unit. The bounds are heuristics, so these
/// values cause only a warning. A range excludes 0 where that is invalid or has a special meaning.
static SUSPICIOUS_RANGES: [(&Key, RangeInclusive<i64>); 9] = [
    // Less than 16 MiB, or 16 KiB/s.
    (&keys::MEMORY_LIMIT, 1..=(16 << 20) - 1),
    (&keys::SNAPSHOT_RATE, 1..=(16 << 10) - 1),
    // Bytes that would be plausible as MiB.
    (&keys::LARGE_REQUEST_BYTES, 1..=1024),
    // KiB that would be plausible as GiB.
    (&keys::SNAP_SIZE_LIMIT, 1..=32),
    // Milliseconds that would be plausible as seconds.
    (&keys::TICK_TIME, 1..=10),
    (&keys::MAX_SESSION_TIMEOUT, 0..=180),
    (&keys::ADMIN_IDLE, 1..=99),
    (&keys::SSL_HANDSHAKE_TIMEOUT, 1..=60),
    (&keys::QUORUM_HANDSHAKE_TIMEOUT, 1..=60),
];

/// Stands in for the default of a duration that has no positive one. In milliseconds, it is a usual session timeout.
const TYPICAL_DURATION: i64 = 30_000;
/// Stands in for the default of a size that has no positive one. In bytes, it is a usual memory limit.
const TYPICAL_SIZE: i64 = 2 << 30;

/// Returns a warning if a value, which has passed validation, is probably a mistake.
pub(super) fn check(key: &Key, value: &str) -> Option<ValueWarning> {
    let unit = key.unit;
    // The value is valid, so an error only means that the setting is not a number.
    let number = units::parse(value, unit).ok()?;
    let (digits, suffix) = units::split(value);
    if may_have_thousands_separator(digits) {
        let hint = format!("write {} or {number}, whichever you mean", value.replace('.', ""));
        return Some(ValueWarning::new(format!("is {number} {unit}: the dot is a decimal point"), hint));
    }
    if SUSPICIOUS_RANGES.iter().any(|(listed, range)| listed.name == key.name && range.contains(&number)) {
        let hint = missing_unit_hint(key, value).unwrap_or_else(|| "raise it".to_owned());
        return Some(ValueWarning::new(format!("is only {number} {unit}, which is too little to work"), hint));
    }
    if unit == "bytes/s" && ["Kb", "Mb", "Gb"].contains(&suffix) {
        let hint = format!("write {} if that is intended", value.to_uppercase());
        return Some(ValueWarning::new("counts bytes, not bits", hint));
    }
    None
}

/// Returns a hint such as "did you mean 2G?" for a plain number that is too small or too large. Of the suffixes that
/// give a valid value, it picks the one that comes closest to the default.
pub(super) fn missing_unit_hint(key: &Key, value: &str) -> Option<String> {
    let number = parse_int(value).filter(|number| *number > 0)?;
    let (suffixes, typical): (&[&str], i64) = match key.unit {
        "ms" | "µs" => (&["us", "ms", "s"], TYPICAL_DURATION),
        _ => (&["B", "K", "M", "G"], TYPICAL_SIZE),
    };
    let default = if let Fallback::Value(default) = key.default { parse_int(default) } else { None };
    let typical = default.filter(|default| *default > 0).unwrap_or(typical);
    let mut candidates = Vec::new();
    for suffix in suffixes {
        let text = format!("{number}{suffix}");
        if key.check(&text).is_ok()
            && let Ok(amount) = units::parse(&text, key.unit)
            && amount != number
        {
            // `units::parse` never rounds a positive number to 0, so neither divisor is 0.
            let ratio = (amount / typical).max(typical / amount);
            candidates.push((ratio, text));
        }
    }
    let (_, closest) = candidates.into_iter().min_by_key(|(ratio, _)| *ratio)?;
    Some(format!("did you mean {closest}?"))
}

/// Returns a hint such as "write 2000" for an integer that a template engine has rendered as `2000.0` or `2e+03`.
pub(super) fn float_notation_hint(key: &Key, value: &str) -> Option<String> {
    // `2.000` may mean 2000, so "write 2" would mislead.
    if !matches!(key.kind, Kind::Int { .. }) || value.ends_with(".000") {
        return None;
    }
    let number = value.parse::<f64>().ok()?.to_string();
    key.check(&number).is_ok().then(|| format!("write {number}"))
}

/// Returns true for digits such as `1.500`, which mean 1500 in many locales.
fn may_have_thousands_separator(digits: &str) -> bool {
    let Some((whole, decimals)) = digits.split_once('.') else { return false };
    // Eighths, as in 1.125G, are meant as fractions.
    let is_eighth = ["125", "375", "625", "875"].contains(&decimals);
    (1..=3).contains(&whole.len()) && whole != "0" && decimals.len() == 3 && !is_eighth
}
