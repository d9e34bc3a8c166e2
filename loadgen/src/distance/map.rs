//! Places of the servers, the round trips between them, and their jitter.

use crate::engine::{Nanos, nanos};
use crate::units::{duration, parse_duration};
use serde::Serialize;
use std::time::Duration;

/// Number of places: enough to lose one, up to the largest ensemble of voters in practice.
const PLACES: std::ops::RangeInclusive<usize> = 3..=9;
const FARTHEST: Duration = Duration::from_secs(10);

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
    Pairs(Vec<(String, String, Nanos)>),
}

/// Places from the command line: their number, or their names.
#[derive(Clone, Debug, Serialize)]
#[serde(untagged)]
pub enum Places {
    Count(usize),
    Names(Vec<String>),
}

/// Random delay that is added to a one-way delay.
#[derive(Clone, Debug, Serialize)]
#[serde(transparent)]
pub struct Jitter {
    text: String,
    #[serde(skip)]
    amount: Amount,
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Amount {
    /// Share of the one-way delay.
    Share(f64),
    /// Time for each round trip; each way gets up to half of it.
    Time(Nanos),
}

/// Reads a time that must have a unit: elsewhere a bare number is seconds, and here most people mean milliseconds.
fn time(text: &str) -> Result<Nanos, String> {
    let text = text.trim();
    if text.parse::<f64>().is_ok_and(|number| number > 0.0) {
        return Err(format!("{text:?} has no unit: use {text}ms"));
    }
    if !text.starts_with(|first: char| first.is_ascii_digit() || first == '.') {
        return Err(format!("{text:?} is not a duration: expected a value such as 80ms"));
    }
    match parse_duration(text)? {
        time if time > FARTHEST => Err(format!("{text} is too long: the maximum is {} s", FARTHEST.as_secs())),
        time => Ok(nanos(time)),
    }
}

impl RoundTrips {
    /// Reads `80ms`, or `eu-us=80ms,eu-asia=200ms,us-asia=150ms`.
    pub fn parse(text: &str) -> Result<RoundTrips, String> {
        let table = if text.contains('=') {
            let pairs = text.split(',').map(str::trim).filter(|entry| !entry.is_empty());
            Table::Pairs(pairs.map(pair).collect::<Result<_, String>>()?)
        } else if text.contains(',') {
            return Err(
                "several round-trip times need region names, such as eu-us=80ms,eu-asia=200ms,us-asia=150ms".into()
            );
        } else {
            Table::Same(time(text)?)
        };
        Ok(RoundTrips { text: text.to_owned(), table })
    }

    /// Formats the round trips for people.
    pub fn told(&self) -> String {
        match &self.table {
            Table::Same(time) => format!("{} between any two regions", duration(*time as f64)),
            Table::Pairs(pairs) => {
                let told = pairs.iter().map(|(one, other, time)| format!("{one}-{other} {}", duration(*time as f64)));
                told.collect::<Vec<_>>().join(", ")
            }
        }
    }
}

fn pair(entry: &str) -> Result<(String, String, Nanos), String> {
    let (names, distance) = entry.split_once('=').ok_or_else(|| {
        format!("{entry:?} is not a pair of regions with a time: expected a value such as eu-us=80ms")
    })?;
    let names = names.trim();
    let split = names.split_once('/').or_else(|| names.split_once('-').filter(|(_, other)| !other.contains('-')));
    let (one, other) = split.ok_or_else(|| match names.contains('-') {
        true => format!("{names:?} is ambiguous: separate the regions with a slash, as in us-east/eu-west=80ms"),
        false => format!("{names:?} is not a pair of regions: expected a value such as eu-us=80ms"),
    })?;
    let (one, other) = (name(one)?, name(other)?);
    if one == other {
        return Err(format!("{names:?} names the same region twice"));
    }
    Ok((one, other, time(distance).map_err(|why| format!("{names}: {why}"))?))
}

fn name(text: &str) -> Result<String, String> {
    let text = text.trim();
    let fits = |c: char| c.is_alphanumeric() || ['-', '_', '.'].contains(&c);
    match text.is_empty() || !text.chars().all(fits) {
        true => Err(format!("{text:?} is not a valid region name: use letters, digits, dashes, dots and underscores")),
        false => Ok(text.to_owned()),
    }
}

impl Places {
    /// Parses the number of places (`5`) or their names (`eu,us,asia`).
    pub fn parse(text: &str) -> Result<Places, String> {
        let places = match text.trim().parse() {
            Ok(count) => Places::Count(count),
            Err(_) => Places::Names(text.split(',').map(name).collect::<Result<_, String>>()?),
        };
        let count = match &places {
            Places::Count(count) => *count,
            Places::Names(names) => names.len(),
        };
        check_count(count)?;
        if let Places::Names(names) = &places
            && let Some(twice) = names.iter().enumerate().find(|(at, name)| names[..*at].contains(name))
        {
            return Err(format!("{:?} is named twice", twice.1));
        }
        Ok(places)
    }
}

fn check_count(count: usize) -> Result<(), String> {
    match PLACES.contains(&count) {
        true => Ok(()),
        false => Err(format!(
            "{count} regions: there must be {} to {}, with one server each, so that a quorum remains when one is \
             partitioned",
            PLACES.start(),
            PLACES.end()
        )),
    }
}

/// Reads `25%`. Returns `None` if there is no percent sign.
fn share(text: &str, most: f64) -> Option<Result<f64, String>> {
    let percent = text.trim().strip_suffix('%')?.trim().parse().ok();
    let percent = percent.filter(|percent| (0.0..=most).contains(percent));
    Some(
        percent
            .map(|percent: f64| percent / 100.0)
            .ok_or_else(|| format!("{text:?} is not a percentage between 0% and {most}%")),
    )
}

/// Reads the share of lost data: `0.1%`.
pub fn loss(text: &str) -> Result<f64, String> {
    const MOST: f64 = 50.0;
    match share(text, MOST) {
        Some(share) => share,
        None if text.trim() == "0" => Ok(0.0),
        None => Err(format!("{text:?} is not a percentage: expected a value such as 0.1%")),
    }
}

impl Jitter {
    /// Reads `25%` or `20ms`.
    pub fn parse(text: &str) -> Result<Jitter, String> {
        let amount = match share(text, 1_000.0) {
            Some(share) => Amount::Share(share?),
            None if text.trim().parse::<f64>().is_ok_and(|number| number != 0.0) => {
                return Err(format!("{text:?} has no unit: expected a value such as 25% or 20ms"));
            }
            None => Amount::Time(time(text)?),
        };
        Ok(Jitter { text: text.trim().to_owned(), amount })
    }

    pub fn told(&self) -> &str {
        &self.text
    }

    /// Returns the largest delay that is added to this one-way delay.
    pub fn most(&self, one_way: Nanos) -> Nanos {
        match self.amount {
            Amount::Share(share) => (one_way as f64 * share) as Nanos,
            Amount::Time(time) => time / 2,
        }
    }
}

/// Places with the round trip between each pair.
#[derive(Clone, Debug)]
pub struct Map {
    pub places: Vec<String>,
    round_trips: Vec<Vec<Nanos>>,
}

impl Map {
    /// Combines the flags. Names come from --rtt, unless --places gives them and their order.
    pub fn new(round_trips: &RoundTrips, places: Option<&Places>) -> Result<Map, String> {
        let (pairs, same) = match &round_trips.table {
            Table::Pairs(pairs) => (pairs.as_slice(), None),
            Table::Same(time) => (&[][..], Some(*time)),
        };
        let mut named: Vec<String> = Vec::new();
        for name in pairs.iter().flat_map(|(one, other, _)| [one, other]) {
            if !named.contains(name) {
                named.push(name.clone());
            }
        }
        let places = match places {
            Some(Places::Names(names)) => names.clone(),
            Some(Places::Count(count)) if same.is_none() && *count != named.len() => {
                return Err(format!("--places is {count}, but --rtt names {}: {}", named.len(), named.join(", ")));
            }
            _ if same.is_none() => named.clone(),
            Some(Places::Count(count)) => (1..=*count).map(|number| number.to_string()).collect(),
            None => (1..=*PLACES.start()).map(|number| number.to_string()).collect(),
        };
        if let Some(missing) = named.iter().find(|name| !places.contains(name)) {
            return Err(format!("--rtt names {missing:?}, but --places does not"));
        }
        check_count(places.len())?;
        let distance = |one: &String, other: &String| {
            let fits = |pair: &&(String, String, Nanos)| {
                (&pair.0, &pair.1) == (one, other) || (&pair.0, &pair.1) == (other, one)
            };
            let mut found = pairs.iter().filter(fits).map(|pair| pair.2);
            match (found.next(), found.next()) {
                _ if one == other => Ok(0),
                (None, _) => same.ok_or_else(|| format!("--rtt is missing a pair: add {one}/{other}=TIME")),
                (Some(_), Some(_)) => Err(format!("--rtt has {one}/{other} twice")),
                (Some(time), None) => Ok(time),
            }
        };
        let row = |one| places.iter().map(|other| distance(one, other)).collect::<Result<Vec<_>, String>>();
        let round_trips = places.iter().map(row).collect::<Result<_, String>>()?;
        Ok(Map { places, round_trips })
    }

    pub fn round_trip(&self, from: usize, to: usize) -> Nanos {
        self.round_trips[from][to]
    }

    /// Returns the time until the nearest quorum has answered a leader.
    pub fn to_quorum(&self, leader: usize) -> Nanos {
        let mut others = self.round_trips[leader].clone();
        others.sort_unstable();
        // The first one is the leader itself.
        others[others.len() / 2]
    }

    /// Returns the place nearest to another one.
    pub fn nearest(&self, to: usize) -> usize {
        let others = (0..self.places.len()).filter(|place| *place != to);
        others.min_by_key(|place| self.round_trip(*place, to)).unwrap_or(to)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Nanos = 1_000_000;

    fn map(rtt: &str, places: Option<&str>) -> Result<Map, String> {
        let places = places.map(Places::parse).transpose()?;
        Map::new(&RoundTrips::parse(rtt)?, places.as_ref())
    }

    #[test]
    fn one_distance_holds_for_all_pairs() {
        let three = map("80ms", None).unwrap();
        assert_eq!(three.places, ["1", "2", "3"]);
        assert_eq!((three.round_trip(0, 2), three.round_trip(1, 1), three.to_quorum(0)), (80 * MS, 0, 80 * MS));
        assert_eq!(map(" 0.2s ", Some("5")).unwrap().round_trip(4, 0), 200 * MS);
        assert_eq!(map("0", Some("a, b,c")).unwrap().places, ["a", "b", "c"]);
    }

    #[test]
    fn a_table_has_each_pair_in_either_order() {
        let regions = "eu-us=80ms, eu-asia=200ms,asia/us=150ms,";
        let three = map(regions, None).unwrap();
        assert_eq!(three.places, ["eu", "us", "asia"]);
        assert_eq!((three.round_trip(1, 2), three.round_trip(2, 1)), (150 * MS, 150 * MS));
        assert_eq!([0, 1, 2].map(|leader| three.to_quorum(leader) / MS), [80, 80, 150]);
        assert_eq!((three.nearest(0), three.nearest(2)), (1, 1));
        assert_eq!(map(regions, Some("asia,us,eu")).unwrap().places, ["asia", "us", "eu"]);
        let dashes = "us-east/eu-west=80ms,us-east/ap=9ms,ap/eu-west=9ms";
        assert_eq!(map(dashes, None).unwrap().places, ["us-east", "eu-west", "ap"]);
    }

    #[test]
    fn a_quorum_of_five_is_there_when_two_have_answered() {
        let near = "a-b=1ms,a-c=2ms,a-d=3ms,a-e=4ms,b-c=9ms,b-d=9ms,b-e=9ms,c-d=9ms,c-e=9ms,d-e=9ms";
        assert_eq!(map(near, None).unwrap().to_quorum(0), 2 * MS);
    }

    #[test]
    fn what_cannot_be_meant_is_refused_with_its_cause() {
        for (rtt, places, says) in [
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
            let refused = map(rtt, places).unwrap_err();
            assert!(refused.contains(says), "{rtt} {places:?}: {refused}");
        }
    }

    #[test]
    fn jitter_is_a_share_of_the_way_or_a_time() {
        let most = |text: &str| Jitter::parse(text).unwrap().most(40 * MS);
        assert_eq!(["25%", "0", "20ms", "0%"].map(most), [10 * MS, 0, 10 * MS, 0]);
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
