//! Units of metrics, and how their values are written.

use crate::units::{count, duration};

#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Unit {
    /// Time, in units of this many nanoseconds.
    Time(f64),
    Rate,
    Bytes,
    Count,
    /// A number without a unit. Unlike a count, it is rounded.
    Plain,
    /// Fraction from 0 to 1, shown as a percentage.
    Share,
}

impl Unit {
    pub const NANOS: Unit = Unit::Time(1.0);
    pub const MICROS: Unit = Unit::Time(1e3);
    pub const MILLIS: Unit = Unit::Time(1e6);
    pub const SECONDS: Unit = Unit::Time(1e9);

    /// Formats a value with three significant digits: the noise is far larger than the fourth. Integer counts are
    /// exact.
    pub fn show(self, value: f64) -> String {
        match self {
            Unit::Time(ns) => duration(value * ns),
            Unit::Rate => format!("{}/s", three_digits(value)),
            Unit::Count if value.fract() == 0.0 => count(value),
            Unit::Count | Unit::Plain => three_digits(value),
            Unit::Bytes | Unit::Share => self.show_compact(value),
        }
    }

    /// Formats a value for an axis, with no more digits than needed.
    pub fn show_compact(self, value: f64) -> String {
        let scaled = |value: f64, scales: &[(f64, &str)]| {
            // The tolerance keeps a rounding error from selecting the smaller unit.
            let fits = scales.iter().rev().find(|(scale, _)| value.abs() >= scale * 0.9999);
            let (scale, unit) = fits.or(scales.first()).copied().unwrap_or((1.0, ""));
            format!("{} {unit}", three_digits(value / scale)).trim_end().to_owned()
        };
        match self {
            _ if value == 0.0 => "0".into(),
            Unit::Time(ns) => scaled(value * ns, &[(1.0, "ns"), (1e3, "µs"), (1e6, "ms"), (1e9, "s")]),
            Unit::Bytes => {
                scaled(value, &[(1.0, "B"), (1024.0, "KiB"), (1_048_576.0, "MiB"), (1_073_741_824.0, "GiB")])
            }
            Unit::Share => format!("{} %", three_digits(value * 100.0)),
            Unit::Rate | Unit::Count | Unit::Plain => scaled(value, &[(1.0, ""), (1e3, "k"), (1e6, "M"), (1e9, "G")]),
        }
    }
}

/// Formats three significant digits, but at most four decimals, without trailing zeros after the point.
fn three_digits(value: f64) -> String {
    // Scientific notation does the rounding. Its output always parses.
    let rounded: f64 = format!("{value:.2e}").parse().unwrap_or(value);
    if rounded.abs() < 100.0 { format!("{}", (rounded * 1e4).round() / 1e4) } else { count(rounded) }
}

#[cfg(test)]
mod tests {
    use super::Unit;

    #[test]
    fn axis_labels_have_no_superfluous_digits() {
        let time = [500.0, 1e3, 2.5e6, 1e7, 1e9, 1.2e11].map(|ns| Unit::NANOS.show_compact(ns));
        assert_eq!(time, ["500 ns", "1 µs", "2.5 ms", "10 ms", "1 s", "120 s"]);
        assert_eq!(
            [0.0, 20.0, 2_500.0, 1e4, 3e6].map(|n| Unit::Rate.show_compact(n)),
            ["0", "20", "2.5 k", "10 k", "3 M"]
        );
        assert_eq!(Unit::Bytes.show_compact(1_572_864.0), "1.5 MiB");
        assert_eq!([0.999, 0.5, 1.0].map(|share| Unit::Share.show_compact(share)), ["99.9 %", "50 %", "100 %"]);
    }

    #[test]
    fn values_have_three_significant_digits_and_counts_are_exact() {
        assert_eq!([368_967.0, 999.6, 0.25].map(|rate| Unit::Rate.show(rate)), ["369,000/s", "1,000/s", "0.25/s"]);
        assert_eq!((Unit::MICROS.show(677.375), Unit::MILLIS.show(1_500.0)), ("677 µs".into(), "1.50 s".into()));
        assert_eq!((Unit::Plain.show(2_171.0), Unit::Count.show(2_171.0)), ("2,170".into(), "2,171".into()));
        assert_eq!(Unit::Bytes.show(129_400_000.0), "123 MiB");
    }
}
