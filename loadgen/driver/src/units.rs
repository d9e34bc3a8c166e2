//! Formats and parses durations, counts and sizes.

pub use ringkeeper_base::units::bytes_precise as bytes;

/// Stands for a value that is not finite, as after an overflow of a number from a result file.
const NOT_FINITE: &str = "n/a";

/// Formats a time in nanoseconds, with three digits.
pub fn duration(ns: f64) -> String {
    if !ns.is_finite() {
        return NOT_FINITE.into();
    }
    if ns < 0.0 {
        return format!("-{}", duration(-ns));
    }
    // A value that would be rounded to 1000 gets the next unit.
    let (value, unit) = match ns {
        ns if ns < 999.5e3 => (ns / 1e3, "µs"),
        ns if ns < 999.5e6 => (ns / 1e6, "ms"),
        ns => (ns / 1e9, "s"),
    };
    format!("{} {unit}", three_digits(value))
}

/// Formats a time in milliseconds, like [`duration`].
pub fn duration_ms(ms: f64) -> String {
    duration(ms * 1e6)
}

fn three_digits(value: f64) -> String {
    match value {
        v if v < 9.995 => format!("{v:.2}"),
        v if v < 99.95 => format!("{v:.1}"),
        v => format!("{v:.0}"),
    }
}

/// Rounds to an integer, and formats it with thousands separators.
pub fn count(value: f64) -> String {
    if !value.is_finite() {
        return NOT_FINITE.into();
    }
    let digits = format!("{value:.0}");
    let mut text = String::new();
    for (i, digit) in digits.chars().enumerate() {
        if i > 0 && (digits.len() - i).is_multiple_of(3) && digits.as_bytes()[i - 1].is_ascii_digit() {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Formats a number with thousands separators and without rounding, for values that the user gave.
pub fn exact(value: f64) -> String {
    let digits = format!("{value}");
    let (_, fraction) = digits.split_once('.').unwrap_or((&digits, ""));
    let whole = count(value.trunc());
    if fraction.is_empty() { whole } else { format!("{whole}.{fraction}") }
}

/// By default, servers reject requests of more than about 1 MiB (`jute.maxbuffer`).
const MAX_VALUE_BYTES: usize = 1 << 20;

/// Parses the size of a znode's value.
pub fn value_size(text: &str) -> Result<usize, String> {
    match parse_size(text)? {
        n if n > MAX_VALUE_BYTES => Err(format!("servers accept at most {MAX_VALUE_BYTES} bytes")),
        n => Ok(n),
    }
}

/// Parses `100`, `4k`, `1m` as bytes (k = 1024).
pub fn parse_size(text: &str) -> Result<usize, String> {
    let split = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    let (number, unit) = text.split_at(split);
    let scale = match unit.to_ascii_lowercase().as_str() {
        "" | "b" => 1,
        "k" | "kb" | "kib" => 1 << 10,
        "m" | "mb" | "mib" => 1 << 20,
        other => return Err(format!("unknown unit {other:?}: use k or m")),
    };
    let number: usize =
        number.parse().map_err(|_| format!("{text:?} is not a size: expected a value such as 100, 4k or 1m"))?;
    number.checked_mul(scale).ok_or_else(|| "too large".into())
}

/// Parses `1000000`, `1_000_000`, `100k`, `1m` as a number (k = 1000).
pub fn parse_count(text: &str) -> Result<u64, String> {
    let plain = text.replace(['_', ','], "").to_ascii_lowercase();
    let (number, scale) = match plain.strip_suffix(['k', 'm']) {
        Some(number) if plain.ends_with('k') => (number, 1_000),
        Some(number) => (number, 1_000_000),
        None => (plain.as_str(), 1),
    };
    let number: u64 =
        number.parse().map_err(|_| format!("{text:?} is not a number: expected a value such as 5000, 100k or 1m"))?;
    number.checked_mul(scale).ok_or_else(|| "too large".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantities_are_written_with_three_digits() {
        let written = [850.0, 12_345.0, 999_600.0, 1.5e9, 61_000e6].map(duration);
        assert_eq!(written, ["0.85 µs", "12.3 µs", "1.00 ms", "1.50 s", "61.0 s"]);
        assert_eq!([0.4, 999.0, 61_234.0, 1e6].map(count), ["0", "999", "61,234", "1,000,000"]);
        assert_eq!(count(-1234.0), "-1,234");
        assert_eq!([0.0, 2048.0, 3.5 * 1024.0 * 1024.0].map(bytes), ["0 B", "2.0 KiB", "3.5 MiB"]);
    }

    #[test]
    fn exact_numbers_are_not_rounded() {
        assert_eq!(
            [62.5, 3.90625, 1_000.0, 1_234.5, 0.25, 0.0].map(exact),
            ["62.5", "3.90625", "1,000", "1,234.5", "0.25", "0"]
        );
        assert_eq!(exact(1e7), "10,000,000");
    }

    #[test]
    fn quantities_are_read() {
        assert_eq!(parse_size("4k").unwrap(), 4096);
        assert!(parse_size("4x").is_err() && parse_size("k").is_err());
        assert_eq!(["1_000", "100k", "1m"].map(|t| parse_count(t).unwrap()), [1_000, 100_000, 1_000_000]);
        assert!(parse_count("1.5m").is_err() && parse_count("-1").is_err());
    }
}
