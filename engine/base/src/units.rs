//! Formats numbers of bytes for people, in three styles.

/// Units by their power of 1024.
const UNITS: [&str; 5] = ["B", "KiB", "MiB", "GiB", "TiB"];
const GIB_POWER: usize = 3;
const TIB_POWER: usize = 4;

/// Formats a size for a sentence, with a decimal only where it matters: `512 B`, `1.5 KiB`, `4 MiB`, `12 TiB`.
pub fn bytes(count: u64) -> String {
    let (value, power) = scale(count as f64, 1024.0, TIB_POWER);
    // A smaller fraction would be printed as ".0".
    let decimals = usize::from(value < 10.0 && power > 0 && value.fract() > 0.04);
    format!("{value:.decimals$} {}", UNITS[power])
}

/// Formats a measurement, which may be negative, with fixed decimals: `512 B`, `1.5 KiB`, `4.0 MiB`, `12288.00 GiB`.
pub fn bytes_precise(count: f64) -> String {
    let (value, power) = scale(count, 1024.0, GIB_POWER);
    let decimals = [0, 1, 1, 2][power];
    format!("{value:.decimals$} {}", UNITS[power])
}

/// Formats a size for a narrow column, rounded down to four digits where possible: `1536B`, `4096K`, `12288G`.
pub fn bytes_compact(count: u64) -> String {
    let (_, power) = scale(count as f64, 10_000.0, GIB_POWER);
    format!("{}{}", count >> (10 * power), &UNITS[power][..1])
}

/// Divides by the smallest power of 1024, up to `max_power`, that brings `count` below `limit`. Returns the quotient
/// and the power.
fn scale(count: f64, limit: f64, max_power: usize) -> (f64, usize) {
    let divided = |power: usize| count / (1u64 << (10 * power)) as f64;
    let power = (0..max_power).find(|&power| divided(power).abs() < limit).unwrap_or(max_power);
    (divided(power), power)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byte_sizes_have_a_decimal_only_where_it_matters() {
        assert_eq!(
            [0, 1023, 1024, 1060, 1536, 10_900, 4 << 20, 12 << 40, 1 << 51].map(bytes),
            ["0 B", "1023 B", "1 KiB", "1 KiB", "1.5 KiB", "11 KiB", "4 MiB", "12 TiB", "2048 TiB"]
        );
    }

    #[test]
    fn a_measurement_has_fixed_decimals_and_a_sign() {
        assert_eq!(
            [0.0, 1023.4, 1024.0, -1536.0, 3.5 * 1_048_576.0, (12u64 << 40) as f64].map(bytes_precise),
            ["0 B", "1023 B", "1.0 KiB", "-1.5 KiB", "3.5 MiB", "12288.00 GiB"]
        );
    }

    #[test]
    fn a_column_changes_its_unit_after_four_digits() {
        assert_eq!(
            [9_999, 10_000, 10_239_999, 10_240_000, 10_485_759_999, 10_485_760_000, u64::MAX].map(bytes_compact),
            ["9999B", "9K", "9999K", "9M", "9999M", "9G", "17179869183G"]
        );
    }
}
