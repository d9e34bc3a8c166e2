//! Axes map values to positions, and have ticks at round numbers.

use crate::results::metric::Unit;

#[derive(Clone, Debug)]
pub struct Axis {
    pub title: String,
    unit: Unit,
    scale: Scale,
}

/// `Nines` is for quantiles: 90 %, 99 %, 99.9 % and so on are evenly spaced, and the axis ends after `nines` such
/// steps.
#[derive(Clone, Copy, Debug)]
enum Scale {
    Linear { low: f64, high: f64, step: f64 },
    Log { low: f64, high: f64 },
    Nines { nines: f64 },
}

/// Where a linear axis ends, relative to its highest value.
#[derive(Clone, Copy)]
enum End {
    Exact,
    NextTick,
}

#[derive(Clone, PartialEq, Debug)]
pub struct Tick {
    /// Position on the axis, from 0 at the beginning to 1 at the end.
    pub position: f64,
    /// Label; empty for a line between two labels.
    pub text: String,
}

/// Largest ratio between the ends of a logarithmic axis, before they are rounded outwards.
const MAX_LOG_RANGE: f64 = 1e12;
/// The range of a linear axis is divided into at most this many steps.
const MAX_LINEAR_STEPS: f64 = 6.0;
/// Bounds the ticks even if a step is too small to change a huge value.
const MAX_LINEAR_TICKS: i32 = 20;
/// A logarithmic axis skips powers of ten only if at least this many remain.
const TARGET_DECADE_TICKS: i32 = 8;
/// A shorter logarithmic axis has seven ticks per decade.
const MAX_DECADES_FOR_FINE_TICKS: f64 = 1.3;
/// A longer logarithmic axis has labels only at powers of ten.
const MAX_DECADES_FOR_MINOR_LABELS: f64 = 3.5;
/// A longer logarithmic axis has ticks only at powers of ten.
const MAX_DECADES_FOR_MINOR_TICKS: f64 = 5.0;

impl Axis {
    /// Makes a linear axis from zero to a round number that covers the values.
    pub fn from_zero(title: &str, unit: Unit, values: impl IntoIterator<Item = f64>) -> Axis {
        let high = values.into_iter().filter(|v| v.is_finite()).fold(0.0, f64::max);
        Axis::linear(title, unit, 0.0, if high > 0.0 { high } else { 1.0 }, End::NextTick)
    }

    /// Makes an axis from the smallest to the largest of the values. Without two distinct finite values, it runs from 0
    /// to 1.
    pub fn spanning(title: &str, unit: Unit, values: impl IntoIterator<Item = f64>) -> Axis {
        let finite = values.into_iter().filter(|v| v.is_finite());
        let (low, high) = finite.fold((f64::MAX, f64::MIN), |(low, high), v| (low.min(v), high.max(v)));
        let (low, high) = if low < high { (low, high) } else { (0.0, 1.0) };
        Axis::linear(title, unit, low, high, End::Exact)
    }

    fn linear(title: &str, unit: Unit, low: f64, high: f64, end: End) -> Axis {
        // Bounded, so that the difference of two values is finite.
        let (low, high) = (low.clamp(-1e300, 1e300), high.clamp(-1e300, 1e300));
        let step = round_above((high - low) / MAX_LINEAR_STEPS);
        let high = match end {
            End::NextTick => (high / step).ceil() * step,
            End::Exact => high,
        };
        Axis { title: title.to_owned(), unit, scale: Scale::Linear { low, high, step } }
    }

    /// Makes a logarithmic axis. Values that are not above zero are placed at its beginning.
    pub fn log(title: &str, unit: Unit, values: impl IntoIterator<Item = f64>) -> Axis {
        let positive = values.into_iter().filter(|v| v.is_finite() && *v > 0.0);
        let (low, high) = positive.fold((f64::MAX, f64::MIN_POSITIVE), |(low, high), v| (low.min(v), high.max(v)));
        let (low, high) = if low <= high { (low, high) } else { (1.0, 10.0) };
        // Bounded, so that rounding outwards gives finite, positive ends.
        let (low, high) = (low.clamp(1e-250, 1e250), high.clamp(1e-250, 1e250));
        // The ends must differ, even if all values are equal.
        let (low, high) = (low.max(high / MAX_LOG_RANGE), high.max(low * 1.01));
        Axis { title: title.to_owned(), unit, scale: Scale::Log { low: round_below(low), high: round_above(high) } }
    }

    /// Makes an axis for quantiles, up to the one that only one of `count` values exceeds.
    pub fn nines(title: &str, count: u64) -> Axis {
        let nines = (count.max(10) as f64).log10();
        Axis { title: title.to_owned(), unit: Unit::Share, scale: Scale::Nines { nines } }
    }

    /// Returns the position of a value, from 0 at the beginning to 1 at the end. Values outside the axis are moved to
    /// its ends.
    pub fn position(&self, value: f64) -> f64 {
        let position = match self.scale {
            Scale::Linear { low, high, .. } => (value - low) / (high - low),
            Scale::Log { low, high } => (value.max(low) / low).log10() / (high / low).log10(),
            Scale::Nines { .. } if value >= 1.0 => 1.0,
            Scale::Nines { nines } => -(1.0 - value).log10() / nines,
        };
        if position.is_finite() { position.clamp(0.0, 1.0) } else { 0.0 }
    }

    pub fn ticks(&self) -> Vec<Tick> {
        match self.scale {
            Scale::Linear { low, high, step } => self.linear_ticks(low, high, step),
            Scale::Log { low, high } => self.log_ticks(low, high),
            Scale::Nines { nines } => self.quantile_ticks(nines),
        }
    }

    fn tick(&self, value: f64, is_labelled: bool) -> Tick {
        Tick {
            position: self.position(value),
            text: if is_labelled { self.unit.show_compact(value) } else { String::new() },
        }
    }

    fn linear_ticks(&self, low: f64, high: f64, step: f64) -> Vec<Tick> {
        let first = (low / step).ceil();
        // The tolerance keeps the last tick despite rounding errors.
        let ticks = (0..MAX_LINEAR_TICKS)
            .map(|n| (first + f64::from(n)) * step)
            .take_while(|value| *value <= high + step * 1e-9);
        ticks.map(|value| self.tick(value, true)).collect()
    }

    /// Returns ticks at powers of ten. With few decades there are more between them; with many, some are left out.
    fn log_ticks(&self, low: f64, high: f64) -> Vec<Tick> {
        let (first, last) = (low.log10().floor() as i32, high.log10().ceil() as i32);
        let decades = (high / low).log10();
        let decade_step = ((last - first) / TARGET_DECADE_TICKS).max(1);
        let digits: &[f64] =
            if decades < MAX_DECADES_FOR_FINE_TICKS { &[1.0, 1.5, 2.0, 3.0, 4.0, 5.0, 7.0] } else { &[1.0, 2.0, 5.0] };
        let mut ticks = Vec::new();
        for exponent in (first..=last).filter(|exponent| (exponent - first) % decade_step == 0) {
            for &digit in digits {
                let value = digit * 10_f64.powi(exponent);
                // The tolerance keeps the ticks at both ends despite rounding errors.
                let is_in_range = (low * 0.999..=high * 1.001).contains(&value);
                if is_in_range && (digit == 1.0 || decades <= MAX_DECADES_FOR_MINOR_TICKS) {
                    ticks.push(self.tick(value, digit == 1.0 || decades <= MAX_DECADES_FOR_MINOR_LABELS));
                }
            }
        }
        ticks
    }

    fn quantile_ticks(&self, nines: f64) -> Vec<Tick> {
        let percent = |n: i32| match n {
            0 => "0 %".to_owned(),
            1 => "90 %".to_owned(),
            n => format!("99{}{} %", if n > 2 { "." } else { "" }, "9".repeat(n as usize - 2)),
        };
        let at_each_nine = (0..=nines.floor() as i32).map(|n| (f64::from(n), percent(n)));
        let with_median = at_each_nine.chain([(0.5_f64.log10().abs(), "50 %".to_owned())]);
        with_median.map(|(at, text)| Tick { position: at / nines, text }).collect()
    }
}

/// Returns the smallest of 1, 2, 5, 10, ... that is not below the value.
fn round_above(value: f64) -> f64 {
    let value = value.max(1e-300);
    let decade = 10_f64.powf(value.log10().floor());
    let digit = [1.0, 2.0, 5.0].into_iter().find(|digit| digit * decade >= value * (1.0 - 1e-9));
    digit.unwrap_or(10.0) * decade
}

/// Returns the largest of 1, 2, 5, 10, ... that is not above the value.
fn round_below(value: f64) -> f64 {
    let decade = 10_f64.powf(value.log10().floor());
    let digit = [5.0, 2.0, 1.0].into_iter().find(|digit| digit * decade <= value * (1.0 + 1e-9));
    digit.unwrap_or(1.0) * decade
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(axis: &Axis) -> Vec<String> {
        axis.ticks().into_iter().map(|tick| tick.text).filter(|text| !text.is_empty()).collect()
    }

    #[test]
    fn ticks_are_round_numbers() {
        let rate = Axis::from_zero("", Unit::Rate, [61_234.0]);
        assert_eq!(texts(&rate), ["0", "20 k", "40 k", "60 k", "80 k"]);
        let time = Axis::log("", Unit::NANOS, [330e3, 9.4e6]);
        assert_eq!(texts(&time), ["200 µs", "500 µs", "1 ms", "2 ms", "5 ms", "10 ms"]);
        assert_eq!(texts(&Axis::log("", Unit::NANOS, [1.1e6, 1.9e6])), ["1 ms", "1.5 ms", "2 ms"]);
        let wide = Axis::log("", Unit::NANOS, [1e3, 9e9]);
        assert_eq!(texts(&wide), ["1 µs", "10 µs", "100 µs", "1 ms", "10 ms", "100 ms", "1 s", "10 s"]);
        assert_eq!(texts(&Axis::nines("", 1_000)), ["0 %", "90 %", "99 %", "99.9 %", "50 %"]);
    }

    #[test]
    fn values_are_placed_in_order_and_never_outside() {
        let axes = [
            Axis::from_zero("", Unit::Rate, [10.0]),
            Axis::log("", Unit::NANOS, [1.0, 1e6]),
            Axis::nines("", 1_000_000),
        ];
        for axis in axes {
            let positions: Vec<f64> = [-5.0, 0.0, 0.3, 0.99, 1.0].map(|value| axis.position(value)).to_vec();
            assert!(
                positions.is_sorted() && positions.iter().all(|position| (0.0..=1.0).contains(position)),
                "{axis:?} {positions:?}"
            );
        }
    }

    #[test]
    fn axes_handle_nan_infinite_and_extreme_values() {
        let extremes = [0.0, -1.0, f64::NAN, f64::INFINITY, f64::MAX, f64::MIN, f64::MIN_POSITIVE, 1e-320, 5.0];
        for a in extremes {
            for b in extremes {
                let values = [a, b];
                for axis in [
                    Axis::from_zero("", Unit::Rate, values),
                    Axis::spanning("", Unit::NANOS, values),
                    Axis::log("", Unit::Bytes, values),
                ] {
                    assert!(axis.ticks().len() <= 60, "{a} {b}: {axis:?}");
                    let placed = |value: f64| (0.0..=1.0).contains(&axis.position(value));
                    assert!(extremes.iter().all(|value| placed(*value)), "{a} {b}: {axis:?}");
                }
            }
        }
        assert!(Axis::nines("", 0).ticks().len() > 1 && Axis::nines("", u64::MAX).ticks().len() < 30);
    }
}
