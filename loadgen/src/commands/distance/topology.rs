//! The matrix of round-trip times between the regions.

use super::flag_values::{Pair, REGION_COUNTS, Regions, RoundTrips, Table, check_region_count};
use loadgen_driver::engine::Nanos;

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
        check_region_count(regions.len())?;
        let round_trip = |one: &String, other: &String| {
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
        let row = |one| regions.iter().map(|other| round_trip(one, other)).collect::<Result<Vec<_>, String>>();
        let round_trips = regions.iter().map(row).collect::<Result<_, String>>()?;
        Ok(Topology { regions, round_trips })
    }

    pub fn round_trip(&self, from: usize, to: usize) -> Nanos {
        self.round_trips[from][to]
    }

    /// Returns the time that a leader needs for the acknowledgements of its nearest quorum.
    pub fn quorum_round_trip(&self, leader: usize) -> Nanos {
        let mut times = self.round_trips[leader].clone();
        times.sort_unstable();
        // The first one is the leader itself.
        times[times.len() / 2]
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
}
