//! Parsers for the values of flags.

use crate::units::parse_count;
use loadgen_driver::keyspace::check_prefix;

/// Parses a number of connections.
pub fn connections(text: &str) -> Result<usize, String> {
    count_in_range(text, 1, 1_000_000)
}

/// Parses a pipeline depth: the operations in flight per connection.
pub fn depth(text: &str) -> Result<usize, String> {
    count_in_range(text, 1, 100_000)
}

/// Parses a number of load threads.
pub fn threads(text: &str) -> Result<usize, String> {
    count_in_range(text, 1, 1_024)
}

/// Parses a count such as `10k` in `low..=high`: both bounds are inclusive.
pub fn count_in_range(text: &str, low: u64, high: u64) -> Result<usize, String> {
    let n = parse_count(text)?;
    if (low..=high).contains(&n) { Ok(n as usize) } else { Err(format!("it must be between {low} and {high}")) }
}

pub fn positive_count(text: &str) -> Result<u64, String> {
    match parse_count(text)? {
        0 => Err("it must be at least 1".into()),
        n => Ok(n),
    }
}

/// Parses a fraction from 0 to 1.
pub fn ratio(text: &str) -> Result<f64, String> {
    let ratio: f64 = text.parse().map_err(|_| format!("{text:?} is not a number"))?;
    if (0.0..=1.0).contains(&ratio) { Ok(ratio) } else { Err("it must be between 0 and 1".into()) }
}

/// Parses the path under which loadgen creates its znodes. It may end with a slash.
pub fn prefix(text: &str) -> Result<String, String> {
    let path = text.trim_end_matches('/');
    check_prefix(path).map(|()| path.to_owned())
}

/// Parses a positive rate: a count such as `10k`, or a decimal number.
pub fn rate(text: &str) -> Result<f64, String> {
    let rate: f64 = match parse_count(text) {
        Ok(n) => n as f64,
        Err(_) => text.parse().map_err(|_| format!("{text:?} is not a number"))?,
    };
    if rate.is_finite() && rate > 0.0 { Ok(rate) } else { Err("it must be greater than 0".into()) }
}
