//! Regions of the servers, the round trips between them, and their jitter.

use crate::units::{duration, parse_duration};
use loadgen_driver::engine::{Nanos, nanos};
use serde::Serialize;
use std::time::Duration;

/// Number of regions: enough to lose one, up to the largest ensemble of voters in practice.
const REGION_COUNTS: std::ops::RangeInclusive<usize> = 3..=9;
const MAX_JITTER_PERCENT: f64 = 1_000.0;
const MAX_ROUND_TRIP: Duration = Duration::from_secs(10);

/// Round trips from the command line: one for all pairs, or one for each pair.
#[derive(Clone, Debug, Serialize)]
#[serde(transparent)]
pub struct RoundTrips {
    text: String,
    #[serde(skip)]
    table: Table,
}

#[derive(Clone, Debug)]
enum Table {
    Same(Nanos),
    Pairs(Vec<Pair>),
}

/// The round-trip time between two regions, in either order.
#[derive(Clone, Debug)]
struct Pair {
    one: String,
    other: String,
    time: Nanos,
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

/// Reads a time that must have a unit: elsewhere a bare number is seconds, and here most people mean milliseconds.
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
    /// Reads `80ms`, or `eu-us=80ms,eu-asia=200ms,us-asia=150ms`.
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
    let (names, distance) = entry.split_once('=').ok_or_else(|| {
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
    let time = parse_time(distance).map_err(|reason| format!("{names}: {reason}"))?;
    Ok(Pair { one, other, time })
}

fn parse_name(text: &str) -> Result<String, String> {
    let text = text.trim();
    let matches = |c: char| c.is_alphanumeric() || ['-', '_', '.'].contains(&c);
    match text.is_empty() || !text.chars().all(matches) {
        true => Err(format!("{text:?} is not a valid region name: use letters, digits, dashes, dots and underscores")),
        false => Ok(text.to_owned()),
    }
}

impl Regions {
    /// Parses the number of regions (`5`) or their names (`eu,us,asia`).
    pub fn parse(text: &str) -> Result<Regions, String> {
        if let Ok(count) = text.trim().parse() {
            return check_count(count).map(|()| Regions::Count(count));
        }
        let names: Vec<String> = text.split(',').map(parse_name).collect::<Result<_, String>>()?;
        check_count(names.len())?;
        match names.iter().enumerate().find(|(at, name)| names[..*at].contains(name)) {
            Some((_, twice)) => Err(format!("{twice:?} is named twice")),
            None => Ok(Regions::Names(names)),
        }
    }
}

fn check_count(count: usize) -> Result<(), String> {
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

/// Reads `25%`. Returns `None` if there is no percent sign.
fn parse_percentage(text: &str, max_percent: f64) -> Option<Result<f64, String>> {
    let percent = text.trim().strip_suffix('%')?.trim().parse().ok();
    let share = percent.filter(|percent| (0.0..=max_percent).contains(percent)).map(|percent: f64| percent / 100.0);
    Some(share.ok_or_else(|| format!("{text:?} is not a percentage between 0% and {max_percent}%")))
}

/// Reads the share of lost data: `0.1%`.
pub fn loss(text: &str) -> Result<f64, String> {
    const MAX_PERCENT: f64 = 50.0;
    match parse_percentage(text, MAX_PERCENT) {
        Some(share) => share,
        None if text.trim() == "0" => Ok(0.0),
        None => Err(format!("{text:?} is not a percentage: expected a value such as 0.1%")),
    }
}

impl Jitter {
    /// Reads `25%` or `20ms`.
    pub fn parse(text: &str) -> Result<Jitter, String> {
        let amount = match parse_percentage(text, MAX_JITTER_PERCENT) {
            Some(share) => Amount::Share(share?),
            None if text.trim().parse::<f64>().is_ok_and(|number| number != 0.0) => {
                return Err(format!("{text:?} has no unit: expected a value such as 25% or 20ms"));
            }
            None => Amount::Time(parse_time(text)?),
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

/// Regions with the round trip between each pair.
#[derive(Clone, Debug)]
pub struct Topology {
    pub regions: Vec<String>,
    round_trips: Vec<Vec<Nanos>>,
}

impl Topology {
    /// Combines the flags. Names come from --rtt, unless --places gives them and their order.
    pub fn new(round_trips: &RoundTrips, regions: Option<&Regions>) -> Result<Topology, String> {
        let (pairs, uniform_rtt) = match &round_trips.table {
            Table::Pairs(pairs) => (pairs.as_slice(), None),
            Table::Same(time) => (&[][..], Some(*time)),
        };
        let mut rtt_regions: Vec<String> = Vec::new();
        for name in pairs.iter().flat_map(|pair| [&pair.one, &pair.other]) {
            if !rtt_regions.contains(name) {
                rtt_regions.push(name.clone());
            }
        }
        let regions = match regions {
            Some(Regions::Names(names)) => names.clone(),
            Some(Regions::Count(count)) if uniform_rtt.is_none() && *count != rtt_regions.len() => {
                return Err(format!(
                    "--places is {count}, but --rtt names {}: {}",
                    rtt_regions.len(),
                    rtt_regions.join(", ")
                ));
            }
            _ if uniform_rtt.is_none() => rtt_regions.clone(),
            Some(Regions::Count(count)) => (1..=*count).map(|number| number.to_string()).collect(),
            None => (1..=*REGION_COUNTS.start()).map(|number| number.to_string()).collect(),
        };
        if let Some(missing) = rtt_regions.iter().find(|name| !regions.contains(name)) {
            return Err(format!("--rtt names {missing:?}, but --places does not"));
        }
        check_count(regions.len())?;
        let distance = |one: &String, other: &String| {
            let matches =
                |pair: &&Pair| (&pair.one, &pair.other) == (one, other) || (&pair.one, &pair.other) == (other, one);
            let mut found = pairs.iter().filter(matches).map(|pair| pair.time);
            match (found.next(), found.next()) {
                _ if one == other => Ok(0),
                (None, _) => uniform_rtt.ok_or_else(|| format!("--rtt is missing a pair: add {one}/{other}=TIME")),
                (Some(_), Some(_)) => Err(format!("--rtt has {one}/{other} twice")),
                (Some(time), None) => Ok(time),
            }
        };
        let row = |one| regions.iter().map(|other| distance(one, other)).collect::<Result<Vec<_>, String>>();
        let round_trips = regions.iter().map(row).collect::<Result<_, String>>()?;
        Ok(Topology { regions, round_trips })
    }

    pub fn round_trip(&self, from: usize, to: usize) -> Nanos {
        self.round_trips[from][to]
    }

    /// Returns the time that a leader needs for the acknowledgements of its nearest quorum.
    pub fn quorum_round_trip(&self, leader: usize) -> Nanos {
        let mut others = self.round_trips[leader].clone();
        others.sort_unstable();
        // The first one is the leader itself.
        others[others.len() / 2]
    }

    /// Returns the region nearest to another one.
    pub fn nearest(&self, to: usize) -> usize {
        let others = (0..self.regions.len()).filter(|region| *region != to);
        others.min_by_key(|region| self.round_trip(*region, to)).unwrap_or(to)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Nanos = 1_000_000;

    fn topology(rtt: &str, regions: Option<&str>) -> Result<Topology, String> {
        let regions = regions.map(Regions::parse).transpose()?;
        Topology::new(&RoundTrips::parse(rtt)?, regions.as_ref())
    }

    #[test]
    fn one_distance_holds_for_all_pairs() {
        let three = topology("80ms", None).unwrap();
        assert_eq!(three.regions, ["1", "2", "3"]);
        assert_eq!((three.round_trip(0, 2), three.round_trip(1, 1), three.quorum_round_trip(0)), (80 * MS, 0, 80 * MS));
        assert_eq!(topology(" 0.2s ", Some("5")).unwrap().round_trip(4, 0), 200 * MS);
        assert_eq!(topology("0", Some("a, b,c")).unwrap().regions, ["a", "b", "c"]);
    }

    #[test]
    fn a_table_has_each_pair_in_either_order() {
        let regions = "eu-us=80ms, eu-asia=200ms,asia/us=150ms,";
        let three = topology(regions, None).unwrap();
        assert_eq!(three.regions, ["eu", "us", "asia"]);
        assert_eq!((three.round_trip(1, 2), three.round_trip(2, 1)), (150 * MS, 150 * MS));
        assert_eq!([0, 1, 2].map(|leader| three.quorum_round_trip(leader) / MS), [80, 80, 150]);
        assert_eq!((three.nearest(0), three.nearest(2)), (1, 1));
        assert_eq!(topology(regions, Some("asia,us,eu")).unwrap().regions, ["asia", "us", "eu"]);
        let dashes = "us-east/eu-west=80ms,us-east/ap=9ms,ap/eu-west=9ms";
        assert_eq!(topology(dashes, None).unwrap().regions, ["us-east", "eu-west", "ap"]);
    }

    #[test]
    fn quorum_latency_of_five_is_that_of_the_second_nearest_peer() {
        let near = "a-b=1ms,a-c=2ms,a-d=3ms,a-e=4ms,b-c=9ms,b-d=9ms,b-e=9ms,c-d=9ms,c-e=9ms,d-e=9ms";
        assert_eq!(topology(near, None).unwrap().quorum_round_trip(0), 2 * MS);
    }

    #[test]
    fn invalid_topologies_are_rejected_with_the_reason() {
        for (rtt, regions, says) in [
            ("80", None, "use 80ms"),
            ("80 parsecs", None, "unit"),
            ("-80ms", None, "not a duration"),
            ("11s", None, "the maximum is 10 s"),
            ("", None, "not a duration"),
            ("80ms,90ms", None, "need region names"),
            ("a-b=1ms,a-c=80", None, "a-c: \"80\" has no unit"),
            ("a-b=1ms,b-c=1ms", None, "add a/c=TIME"),
            ("a-b=1ms,b-a=2ms,a-c=1ms,b-c=1ms", None, "a/b twice"),
            ("a-a=1ms", None, "the same region twice"),
            ("a=1ms", None, "not a pair of regions"),
            ("us-east-eu-west=1ms", None, "us-east/eu-west"),
            ("a-b=1ms", None, "2 regions"),
            ("a b-c=1ms", None, "not a valid region name"),
            ("a-b=1ms,a-c=1ms,b-c=1ms", Some("4"), "--places is 4"),
            ("a-b=1ms,a-c=1ms,b-c=1ms", Some("a,b,x"), "names \"c\""),
            ("a-b=1ms,a-c=1ms,b-c=1ms", Some("a,b,c,d"), "add a/d=TIME"),
            ("1ms", Some("2"), "2 regions"),
            ("1ms", Some("a,b,a"), "named twice"),
            ("1ms", Some("a,,b"), "not a valid region name"),
        ] {
            let refused = topology(rtt, regions).unwrap_err();
            assert!(refused.contains(says), "{rtt} {regions:?}: {refused}");
        }
    }

    #[test]
    fn jitter_is_a_percentage_of_the_delay_or_a_duration() {
        let max_percent = |text: &str| Jitter::parse(text).unwrap().max_delay(40 * MS);
        assert_eq!(["25%", "0", "20ms", "0%"].map(max_percent), [10 * MS, 0, 10 * MS, 0]);
        for (text, says) in [
            ("0.25", "25% or 20ms"),
            ("x%", "not a percentage"),
            ("-5%", "not a percentage"),
            ("much", "not a duration"),
        ] {
            let refused = Jitter::parse(text).unwrap_err();
            assert!(refused.contains(says), "{text}: {refused}");
        }
        assert_eq!(["0", "0.1%", "50 %"].map(|text| loss(text).unwrap()), [0.0, 0.001, 0.5]);
        assert!(["0.1", "51%", "1 of 10"].iter().all(|text| loss(text).unwrap_err().contains("not a percentage")));
    }
}
