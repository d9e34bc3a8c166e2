//! Parses the numbers in settings. A size or a duration may have a unit, as in `2G` or `10ms`.

use std::num::IntErrorKind;
use std::time::Duration;

const NANOS_PER_MICRO: u128 = 1_000;
const NANOS_PER_SECOND: u128 = 1_000_000_000;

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

/// Returns the suffixes that a setting with this unit accepts, and the unit's size in bytes or microseconds.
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

/// Parses an integer in decimal or, as Java's system properties allow, with `0x`.
pub fn parse_int(value: &str) -> Option<i64> {
    let (negative, digits) = match value.strip_prefix('-') {
        Some(digits) => (true, digits),
        None => (false, value.strip_prefix('+').unwrap_or(value)),
    };
    let (radix, digits) = match digits.strip_prefix("0x").or_else(|| digits.strip_prefix("0X")) {
        Some(hex) => (16, hex),
        None => (10, digits),
    };
    if !digits.starts_with(|c: char| c.is_digit(radix)) {
        return None;
    }
    let magnitude = i64::from_str_radix(digits, radix).ok()?;
    Some(if negative { -magnitude } else { magnitude })
}

/// Returns `value` as a number of `unit`. A number without a suffix has that unit already.
///
/// # Errors
/// Says what is wrong with the value.
pub fn parse(value: &str, unit: &str) -> Result<i64, String> {
    if let Some(number) = parse_int(value) {
        return Ok(number);
    }
    let (suffixes, unit_size) = scale(unit).ok_or("is not an integer")?;
    let (amount, divisor) = parse_fraction(value, suffixes, None)?;
    let (number, is_exact) = (amount / divisor / unit_size, amount.is_multiple_of(divisor * unit_size));
    // Durations must be exact. Sizes are rounded down, but a result of 0 is an error: it would disable a limit.
    if !is_exact && (suffixes != SIZES || number == 0) {
        return Err(format!("is not an integer number of {unit}"));
    }
    i64::try_from(number).map_err(|_| "is too large".to_owned())
}

/// Parses a duration such as `1.5h`. A number without a suffix has `default_suffix`.
///
/// # Errors
/// Says what is wrong with the value.
pub fn duration(value: &str, default_suffix: &str) -> Result<Duration, String> {
    let (micros, divisor) = parse_fraction(value, DURATIONS, Some(default_suffix))?;
    let nanos = micros * NANOS_PER_MICRO / divisor;
    let seconds = u64::try_from(nanos / NANOS_PER_SECOND).map_err(|_| "is too large")?;
    Ok(Duration::new(seconds, (nanos % NANOS_PER_SECOND) as u32))
}

/// Parses an amount into bytes or microseconds, as numerator and denominator.
fn parse_fraction(value: &str, suffixes: Suffixes, default_suffix: Option<&str>) -> Result<(u128, u128), String> {
    const MAX_DECIMALS: usize = 12;
    let invalid = || format!("is not {}", if default_suffix.is_some() { "a duration" } else { "an integer" });
    let (number, suffix) = split(value.strip_prefix('+').unwrap_or(value));
    let (whole, decimals) = number.split_once('.').unwrap_or((number, ""));
    let decimals = decimals.get(..MAX_DECIMALS).unwrap_or(decimals);
    let suffix = if suffix.is_empty() { default_suffix.unwrap_or_default() } else { suffix }.to_lowercase();
    if !suffix.starts_with(char::is_alphabetic) {
        return Err(invalid());
    }
    let digits = format!("{whole}{decimals}").parse::<u64>().map_err(|error| match error.kind() {
        IntErrorKind::PosOverflow => "has too many digits".to_owned(),
        _ => invalid(),
    })?;
    let Some((_, factor)) = suffixes.iter().find(|(names, _)| names.contains(&suffix.as_str())) else {
        let names: Vec<&str> = suffixes.iter().map(|(names, _)| names[0]).collect();
        return Err(format!("has an unknown unit (use one of {})", names.join(", ")));
    };
    Ok((u128::from(digits) * factor, 10_u128.pow(decimals.len() as u32)))
}

/// Splits a value into its number and its suffix.
pub(super) fn split(value: &str) -> (&str, &str) {
    let (number, suffix) = value.split_at(value.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(value.len()));
    (number, suffix.trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_are_parsed_with_sign_and_hex_prefix() {
        for (text, number) in [("0", 0), ("-1", -1), ("+7", 7), ("0xfffff", 1_048_575), ("-0x10", -16)] {
            assert_eq!(parse_int(text), Some(number), "{text}");
        }
        for text in ["", "-", "0x", "1s", "1.5", " 1", "--1", "0x-1", "99999999999999999999"] {
            assert_eq!(parse_int(text), None, "{text}");
        }
    }

    #[test]
    fn a_suffix_is_converted_to_the_unit_of_the_setting() {
        for (value, unit, number) in [
            ("2G", "bytes", 2 << 30),
            ("4 MiB", "bytes", 4 << 20),
            ("512Mi", "bytes", 512 << 20),
            ("1.5k", "bytes/s", 1536),
            ("1.2G", "bytes", 1_288_490_188),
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
        for (value, unit, reason) in [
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
            assert_eq!(parse(value, unit), Err(reason.to_owned()), "{value}");
        }
    }
}
