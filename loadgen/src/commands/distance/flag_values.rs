//! Parses the values of the flags that describe the emulated WAN.

use crate::units::{duration, parse_duration};
use loadgen_driver::engine::{Nanos, nanos};
use serde::Serialize;
use std::time::Duration;

/// Number of regions: enough to lose one, up to the largest ensemble of voters in practice.
pub const REGION_COUNTS: std::ops::RangeInclusive<usize> = 3..=9;
const MAX_JITTER_PERCENT: f64 = 1_000.0;
const MAX_ROUND_TRIP: Duration = Duration::from_secs(10);

/// Round trips from the command line: one for all pairs, or one for each pair.
#[derive(Clone, Debug, Serialize)]
#[serde(transparent)]
pub struct RoundTrips {
    text: String,
    #[serde(skip)]
    pub table: Table,
}

/// The parsed value of `--rtt`.
#[derive(Clone, Debug)]
pub enum Table {
    Same(Nanos),
    Pairs(Vec<Pair>),
}

/// The round-trip time between two regions, in either order.
#[derive(Clone, Debug)]
pub struct Pair {
    pub one: String,
    pub other: String,
    pub time: Nanos,
}

/// Regions from the command line: their number, or their names.
#[derive(Clone, Debug, Serialize)]
#[serde(untagged)]
pub enum Regions {
    Count(usize),
    Names(Vec<String>),
}

/// Random delay that is added to a one-way delay.
#[derive(Clone, Debug, Serialize)]
#[serde(transparent)]
pub struct Jitter {
    pub text: String,
    #[serde(skip)]
    amount: Amount,
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Amount {
    /// Share of the one-way delay.
    Share(f64),
    /// Time for each round trip; each direction gets up to half of it.
    Time(Nanos),
}

/// Parses a time of at most 10 s. Unless it is 0, it must have a unit: elsewhere a bare number is seconds, and here
/// most people mean milliseconds.
fn parse_time(text: &str) -> Result<Nanos, String> {
    let text = text.trim();
    if text.parse::<f64>().is_ok_and(|number| number > 0.0) {
        return Err(format!("{text:?} has no unit: use {text}ms"));
    }
    if !text.starts_with(|first: char| first.is_ascii_digit() || first == '.') {
        return Err(format!("{text:?} is not a duration: expected a value such as 80ms"));
    }
    match parse_duration(text)? {
        time if time > MAX_ROUND_TRIP => {
            Err(format!("{text} is too long: the maximum is {} s", MAX_ROUND_TRIP.as_secs()))
        }
        time => Ok(nanos(time)),
    }
}

impl RoundTrips {
    /// Parses `80ms`, or `eu-us=80ms,eu-asia=200ms,us-asia=150ms`.
    pub fn parse(text: &str) -> Result<RoundTrips, String> {
        let table = if text.contains('=') {
            let pairs = text.split(',').map(str::trim).filter(|entry| !entry.is_empty());
            Table::Pairs(pairs.map(parse_pair).collect::<Result<_, String>>()?)
        } else if text.contains(',') {
            return Err(
                "several round-trip times need region names, such as eu-us=80ms,eu-asia=200ms,us-asia=150ms".into()
            );
        } else {
            Table::Same(parse_time(text)?)
        };
        Ok(RoundTrips { text: text.to_owned(), table })
    }

    /// Formats the round trips as text.
    pub fn describe(&self) -> String {
        match &self.table {
            Table::Same(time) => format!("{} between any two regions", duration(*time as f64)),
            Table::Pairs(pairs) => {
                let entries =
                    pairs.iter().map(|Pair { one, other, time }| format!("{one}-{other} {}", duration(*time as f64)));
                entries.collect::<Vec<_>>().join(", ")
            }
        }
    }
}

fn parse_pair(entry: &str) -> Result<Pair, String> {
    let (names, rtt) = entry.split_once('=').ok_or_else(|| {
        format!("{entry:?} is not a pair of regions with a time: expected a value such as eu-us=80ms")
    })?;
    let names = names.trim();
    let split = names.split_once('/').or_else(|| names.split_once('-').filter(|(_, other)| !other.contains('-')));
    let (one, other) = split.ok_or_else(|| match names.contains('-') {
        true => format!("{names:?} is ambiguous: separate the regions with a slash, as in us-east/eu-west=80ms"),
        false => format!("{names:?} is not a pair of regions: expected a value such as eu-us=80ms"),
    })?;
    let (one, other) = (parse_name(one)?, parse_name(other)?);
    if one == other {
        return Err(format!("{names:?} names the same region twice"));
    }
    let time = parse_time(rtt).map_err(|reason| format!("{names}: {reason}"))?;
    Ok(Pair { one, other, time })
}

fn parse_name(text: &str) -> Result<String, String> {
    let text = text.trim();
    let is_allowed = |character: char| character.is_alphanumeric() || ['-', '_', '.'].contains(&character);
    match text.is_empty() || !text.chars().all(is_allowed) {
        true => Err(format!("{text:?} is not a valid region name: use letters, digits, dashes, dots and underscores")),
        false => Ok(text.to_owned()),
    }
}

impl Regions {
    /// Parses the number of regions (`5`) or their names (`eu,us,asia`).
    pub fn parse(text: &str) -> Result<Regions, String> {
        if let Ok(count) = text.trim().parse() {
            return check_region_count(count).map(|()| Regions::Count(count));
        }
        let names: Vec<String> = text.split(',').map(parse_name).collect::<Result<_, String>>()?;
        check_region_count(names.len())?;
        match names.iter().enumerate().find(|(index, name)| names[..*index].contains(name)) {
            Some((_, duplicate)) => Err(format!("{duplicate:?} is named twice")),
            None => Ok(Regions::Names(names)),
        }
    }
}

pub fn check_region_count(count: usize) -> Result<(), String> {
    match REGION_COUNTS.contains(&count) {
        true => Ok(()),
        false => Err(format!(
            "{count} regions: there must be {} to {}, with one server each, so that a quorum remains when one is \
             partitioned",
            REGION_COUNTS.start(),
            REGION_COUNTS.end()
        )),
    }
}

/// Parses a percentage such as `25%` into a fraction.
fn parse_percentage(text: &str, max_percent: f64) -> Result<f64, String> {
    match text.trim().strip_suffix('%').and_then(|number| number.trim().parse::<f64>().ok()) {
        Some(percent) if (0.0..=max_percent).contains(&percent) => Ok(percent / 100.0),
        _ => Err(format!("{text:?} is not a percentage between 0% and {max_percent}%")),
    }
}

/// Parses the share of lost data: `0.1%`.
pub fn parse_loss(text: &str) -> Result<f64, String> {
    const MAX_PERCENT: f64 = 50.0;
    match text.trim() {
        "0" => Ok(0.0),
        value if value.ends_with('%') => parse_percentage(text, MAX_PERCENT),
        _ => Err(format!("{text:?} is not a percentage: expected a value such as 0.1%")),
    }
}

impl Jitter {
    /// Parses `25%` or `20ms`.
    pub fn parse(text: &str) -> Result<Jitter, String> {
        let amount = match text.trim() {
            value if value.ends_with('%') => Amount::Share(parse_percentage(text, MAX_JITTER_PERCENT)?),
            value if value.parse::<f64>().is_ok_and(|number| number != 0.0) => {
                return Err(format!("{text:?} has no unit: expected a value such as 25% or 20ms"));
            }
            _ => Amount::Time(parse_time(text)?),
        };
        Ok(Jitter { text: text.trim().to_owned(), amount })
    }

    /// Returns the largest delay that is added to this one-way delay.
    pub fn max_delay(&self, one_way: Nanos) -> Nanos {
        match self.amount {
            Amount::Share(share) => (one_way as f64 * share) as Nanos,
            Amount::Time(time) => time / 2,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Nanos = 1_000_000;

    #[test]
    fn jitter_is_a_percentage_of_the_delay_or_a_duration() {
        let max_delay = |text: &str| Jitter::parse(text).unwrap().max_delay(40 * MS);
        assert_eq!(["25%", "0", "20ms", "0%"].map(max_delay), [10 * MS, 0, 10 * MS, 0]);
        for (text, says) in [
            ("0.25", "25% or 20ms"),
            ("x%", "not a percentage"),
            ("-5%", "not a percentage"),
            ("much", "not a duration"),
        ] {
            let refused = Jitter::parse(text).unwrap_err();
            assert!(refused.contains(says), "{text}: {refused}");
        }
        assert_eq!(["0", "0.1%", "50 %"].map(|text| parse_loss(text).unwrap()), [0.0, 0.001, 0.5]);
        assert!(
            ["0.1", "51%", "1 of 10"].iter().all(|text| parse_loss(text).unwrap_err().contains("not a percentage"))
        );
    }
}
