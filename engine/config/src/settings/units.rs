//! Converts sizes and durations with a unit, such as `2G` or `10ms`, to the unit of their setting.

use super::key_type::parse_int;

/// Units, each with its spellings and its value.
type Suffixes = &'static [(&'static [&'static str], u128)];

/// Suffixes of sizes, in lowercase, with their bytes.
const SIZES: Suffixes = &[
    (&["b"], 1),
    (&["k", "kb", "ki", "kib"], 1 << 10),
    (&["m", "mb", "mi", "mib"], 1 << 20),
    (&["g", "gb", "gi", "gib"], 1 << 30),
    (&["t", "tb", "ti", "tib"], 1 << 40),
];

/// Suffixes of durations, with their microseconds.
const DURATIONS: Suffixes = &[
    (&["us", "µs"], 1),
    (&["ms"], 1_000),
    (&["s"], 1_000_000),
    (&["m", "min"], 60_000_000),
    (&["h"], 3_600_000_000),
    (&["d"], 86_400_000_000),
];

/// Returns the suffixes that a setting with this unit accepts, and the size of its own unit in theirs.
fn scale(unit: &str) -> Option<(Suffixes, u128)> {
    match unit {
        "bytes" | "bytes/s" => Some((SIZES, 1)),
        "KiB" => Some((SIZES, 1 << 10)),
        "µs" => Some((DURATIONS, 1)),
        "ms" => Some((DURATIONS, 1_000)),
        _ => None,
    }
}

/// Returns true if the values of a setting with this unit may have a suffix.
#[cfg(test)]
pub(crate) fn has_suffixes(unit: &str) -> bool {
    scale(unit).is_some()
}

/// Returns `value` as a number of `unit`. A number without a suffix has that unit already.
///
/// # Errors
/// Says what is wrong with the value.
pub fn parse(value: &str, unit: &str) -> Result<i64, String> {
    let not_an_integer = || "is not an integer".to_owned();
    if let Some(number) = parse_int(value) {
        return Ok(number);
    }
    let (suffixes, own) = scale(unit).ok_or_else(not_an_integer)?;
    let (number, suffix) = value.split_at(value.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(value.len()));
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let suffix = suffix.trim_start().to_lowercase();
    let digits: u64 = format!("{whole}{fraction}")
        .parse()
        .ok()
        .filter(|_| suffix.starts_with(char::is_alphabetic))
        .ok_or_else(not_an_integer)?;
    let Some((_, factor)) = suffixes.iter().find(|(names, _)| names.contains(&suffix.as_str())) else {
        let names: Vec<&str> = suffixes.iter().map(|(names, _)| names[0]).collect();
        return Err(format!("has an unknown unit (use one of {})", names.join(", ")));
    };
    let amount = u128::from(digits) * factor;
    let divisor = u32::try_from(fraction.len()).ok().and_then(|places| 10_u128.checked_pow(places)?.checked_mul(own));
    match divisor.filter(|divisor| amount.is_multiple_of(*divisor)) {
        Some(divisor) => i64::try_from(amount / divisor).map_err(|_| "is too large".to_owned()),
        None => Err(format!("is not an integer number of {unit}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_suffix_is_converted_to_the_unit_of_the_setting() {
        for (value, unit, number) in [
            ("2G", "bytes", 2 << 30),
            ("4 MiB", "bytes", 4 << 20),
            ("512Mi", "bytes", 512 << 20),
            ("1.5k", "bytes/s", 1536),
            ("4g", "KiB", 4 << 20),
            ("0x1b", "bytes", 27),
            ("10ms", "ms", 10),
            ("0.5s", "ms", 500),
            ("2m", "ms", 120_000),
            ("1ms", "µs", 1_000),
            ("200µs", "µs", 200),
            ("-1", "ms", -1),
        ] {
            assert_eq!(parse(value, unit), Ok(number), "{value}");
        }
    }

    #[test]
    fn inexact_values_and_unknown_units_are_rejected() {
        for (value, unit, wrong) in [
            ("500us", "ms", "is not an integer number of ms"),
            ("100b", "KiB", "is not an integer number of KiB"),
            ("2G", "ms", "has an unknown unit (use one of us, ms, s, m, h, d)"),
            ("10ms", "bytes", "has an unknown unit (use one of b, k, m, g, t)"),
            ("9000000T", "bytes", "is too large"),
            ("5k", "connections", "is not an integer"),
            ("1.5", "ms", "is not an integer"),
            ("1.2.3s", "ms", "is not an integer"),
            ("-1s", "ms", "is not an integer"),
            ("s", "ms", "is not an integer"),
        ] {
            assert_eq!(parse(value, unit), Err(wrong.to_owned()), "{value}");
        }
    }
}
