//! Derives the availability of each region from the clients' samples.

use crate::measurement::scheduled::{Observations, Sample};
use loadgen_driver::engine::{Nanos, OpKind};

impl Observations {
    /// Returns true if an operation at this region that was scheduled after `since` has succeeded.
    pub(super) fn has_reply_since(&self, region: usize, kind: OpKind, since: Nanos) -> bool {
        let newest = self.samples.iter().rev().find(|sample| (sample.group, sample.kind) == (region, kind));
        newest.is_some_and(|sample| sample.intended > since)
    }

    /// Returns the time of the first write at this region that was acknowledged after `since`.
    pub(super) fn first_write_after(&self, region: usize, since: Nanos) -> Option<Nanos> {
        let later = self.samples.iter().rev().take_while(|sample| sample.answered > since);
        let writes = later.filter(|sample| (sample.group, sample.kind) == (region, OpKind::Set));
        writes.last().map(|sample| sample.answered)
    }
}

/// Returns the longest time between two acknowledged writes of the other regions, where the second came during the
/// partition. Without such a pair, returns the length of the partition.
pub fn longest_gap(samples: &[Sample], partitioned: usize, partitioned_at: Nanos, healed_at: Nanos) -> Nanos {
    let writes = samples.iter().filter(|sample| sample.group != partitioned && sample.kind == OpKind::Set);
    let reply_times: Vec<Nanos> = writes.map(|sample| sample.answered).collect();
    let gaps = reply_times.windows(2).filter(|pair| (partitioned_at..=healed_at).contains(&pair[1]));
    gaps.map(|pair| pair[1] - pair[0]).max().unwrap_or(healed_at - partitioned_at)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn samples(writes: &[(usize, Nanos)]) -> Vec<Sample> {
        let sample = |(region, answered): &(usize, Nanos)| {
            let (region, answered) = (*region, *answered);
            Sample { group: region, kind: OpKind::Set, intended: answered - 5, answered }
        };
        writes.iter().map(sample).collect()
    }

    #[test]
    fn write_gap_around_a_partition_excludes_the_partitioned_region() {
        let writes = samples(&[(0, 10), (1, 90), (2, 100), (0, 105), (1, 160), (2, 170), (2, 400)]);
        assert_eq!(
            longest_gap(&writes, 0, 101, 200),
            60,
            "the gap starts at the last write before the partition; writes of region 0 do not count"
        );
        assert_eq!(longest_gap(&writes, 1, 101, 200), 65);
        assert_eq!(longest_gap(&writes, 1, 171, 200), 29, "nothing was written");
    }

    #[test]
    fn region_counts_as_written_only_after_a_newer_response() {
        let observations = Observations { samples: samples(&[(0, 10), (1, 20), (0, 30)]), ..Observations::default() };
        let has_written = |region, since| observations.has_reply_since(region, OpKind::Set, since);
        assert!(has_written(0, 24) && !has_written(0, 25) && !has_written(2, 0));
        assert!(!observations.has_reply_since(0, OpKind::Get, 0));
        assert_eq!(
            [0, 10, 29, 30].map(|since| observations.first_write_after(0, since)),
            [Some(10), Some(30), Some(30), None]
        );
    }
}
