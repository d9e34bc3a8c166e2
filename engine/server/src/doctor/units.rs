//! Formats quantities for the report.

pub(super) use ringkeeper_base::units::bytes;

/// Formats a duration in µs or ms.
pub(super) fn format_micros(us: f64) -> String {
    match us {
        us if us < 10.0 => format!("{us:.1} µs"),
        us if us < 1_000.0 => format!("{us:.0} µs"),
        us if us < 10_000.0 => format!("{:.2} ms", us / 1e3),
        us => format!("{:.0} ms", us / 1e3),
    }
}
