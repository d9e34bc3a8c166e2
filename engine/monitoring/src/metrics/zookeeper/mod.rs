//! ZooKeeper's metrics that have an equivalent here, under ZooKeeper's names and in its units.
//!
//! Source of the names: `ZooKeeperServer.dumpMonitorValues`, `LeaderZooKeeperServer`, `ServerMetrics`.

mod counters;
mod gauges;
mod quotas;
mod summaries;

pub(super) use counters::counters;
pub use gauges::{Gauge, gauges};
pub(super) use quotas::quotas;
pub(super) use summaries::{RARE_EVENTS, summaries};

/// Formats a number with one to four decimals and never an exponent: `0.0`, `1.8182`. Clients parse it with a pattern.
pub(crate) fn decimals(number: f64) -> String {
    let text = format!("{number:.4}");
    let trimmed = text.trim_end_matches('0');
    if trimmed.ends_with('.') { format!("{trimmed}0") } else { trimmed.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::decimals;

    #[test]
    fn averages_have_one_to_four_decimals() {
        for (number, text) in
            [(0.0, "0.0"), (20.0 / 11.0, "1.8182"), (0.00012, "0.0001"), (12.5, "12.5"), (1e9, "1000000000.0")]
        {
            assert_eq!(decimals(number), text);
        }
    }
}
