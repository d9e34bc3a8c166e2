//! Finds sizes and durations that are probably off by a unit.

use super::key_type::{Fallback, Key, Kind, parse_int};
use super::{keys, units};

/// Settings whose range allows values that cannot work, each with the smallest one that can. Earlier releases accepted
/// smaller values, so those cause only a warning.
static PRACTICAL_MINIMUMS: [(&Key, i64); 9] = [
    (&keys::MEMORY_LIMIT, 16 << 20),
    (&keys::SNAPSHOT_RATE, 16 << 10),
    (&keys::LARGE_REQUEST_BYTES, 1025),
    (&keys::SNAP_SIZE_LIMIT, 33),
    (&keys::TICK_TIME, 11),
    (&keys::MAX_SESSION_TIMEOUT, 181),
    (&keys::ADMIN_IDLE, 100),
    (&keys::SSL_HANDSHAKE_TIMEOUT, 61),
    (&keys::QUORUM_HANDSHAKE_TIMEOUT, 61),
];

/// Returns a warning and its remedy if a valid value is implausible.
pub(super) fn warning(key: &Key, value: &str) -> Option<(String, String)> {
    let (number, unit) = (units::parse(value, key.unit).ok()?, key.unit);
    let (digits, suffix) = units::split(value);
    // Eighths, as in 1.125G, are meant as fractions.
    let is_eighth = [".125", ".375", ".625", ".875"].iter().any(|end| digits.ends_with(end));
    let is_thousands_separator =
        |(whole, rest): (&str, &str)| (1..=3).contains(&whole.len()) && whole != "0" && rest.len() == 3;
    if digits.split_once('.').is_some_and(is_thousands_separator) && !is_eighth {
        let remedy = format!("write {} or {number}, whichever you mean", value.replace('.', ""));
        return Some((format!("is {number} {unit}: the dot is a decimal point"), remedy));
    }
    // For the other settings, 0 means no limit.
    let lowest_suspect = if key.name == keys::MAX_SESSION_TIMEOUT.name { 0 } else { 1 };
    if PRACTICAL_MINIMUMS
        .iter()
        .any(|(listed, minimum)| listed.name == key.name && (lowest_suspect..*minimum).contains(&number))
    {
        let remedy = likely_unit(key, value).unwrap_or_else(|| "raise it".to_owned());
        return Some((format!("is only {number} {unit}, which is too little to work"), remedy));
    }
    (unit == "bytes/s" && ["Kb", "Mb", "Gb"].contains(&suffix))
        .then(|| ("counts bytes, not bits".to_owned(), format!("write {} if that is intended", value.to_uppercase())))
}

/// For a plain number that is too small or too large, suggests the valid unit that comes closest to a usual value.
pub(super) fn likely_unit(key: &Key, value: &str) -> Option<String> {
    let number = parse_int(value).filter(|number| *number > 0)?;
    let (suffixes, typical): (&[&str], i64) = match key.unit {
        "ms" | "µs" => (&["us", "ms", "s"], 30_000),
        _ => (&["B", "K", "M", "G"], 2 << 30),
    };
    let default = if let Fallback::Value(default) = key.default { parse_int(default) } else { None };
    let typical = default.filter(|default| *default > 0).unwrap_or(typical);
    let valid = suffixes.iter().map(|suffix| format!("{number}{suffix}")).filter(|text| key.check(text).is_ok());
    let others = valid.filter_map(|text| Some((units::parse(&text, key.unit).ok().filter(|it| *it != number)?, text)));
    let (_, best) = others.min_by_key(|(amount, _)| (amount / typical).max(typical / amount))?;
    Some(format!("did you mean {best}?"))
}

/// Suggests the integer that a template engine has written as `4.194304e+06` or `2000.0`.
pub(super) fn as_integer(key: &Key, value: &str) -> Option<String> {
    if !matches!(key.kind, Kind::Int { .. }) || value.ends_with(".000") {
        return None;
    }
    let number = value.parse::<f64>().ok()?.to_string();
    key.check(&number).is_ok().then(|| format!("write {number}"))
}
