//! Phases of a failover: the write downtime around the leader change, split at the times that the new leader
//! reports. (On a busy machine, another gap may be longer, long after the new leader was elected.)
//!
//! ```text
//!   last write   fault    noticed   elected   established   first commit   first write
//!       ├─before───┼─detect──┼──elect──┼─synchronise─┼─first commit─┼───answer───┤
//! ```
//!
//! The outer times are a client's, by loadgen's clock; the inner ones are the server's. Phases that the server does not
//! report remain unexplained. `elect` and `synchronise` are the server's own values, not remainders: they can exceed
//! the gap that clients saw, and then the unexplained rest is negative.

use super::election::LeaderChange;
use super::gap::Gap;
use crate::results::phases::{PHASE_NAMES, Phases};
use loadgen_driver::engine::Nanos;

impl Phases<f64> {
    /// Divides the gap around the leader change into phases, in milliseconds. `fault_at` and the ends of the gap are by
    /// loadgen's clock.
    pub fn from_gap(gap: &Gap, fault_at: Nanos, change: &LeaderChange) -> Phases<f64> {
        // Milliseconds from the fault.
        let from_fault = |at: Nanos| (at as f64 - fault_at as f64) / 1e6;
        let (from, to) = (from_fault(gap.from), from_fault(gap.to));
        let (mut detect_ms, mut synchronise_ms, mut first_commit_ms, mut reply_ms) = (None, None, None, None);
        if let Some(times) = &change.phase_times {
            // Replies that were in transit at the fault may come a little later.
            detect_ms = Some((times.detect_ms - from.max(0.0)).max(0.0));
            synchronise_ms = Some(times.synchronise_ms);
            let established = times.detect_ms + change.elect_ms + times.synchronise_ms;
            let end = to.max(established);
            let committed = times.first_commit_ms.map(|duration_ms| (established + duration_ms).min(end));
            first_commit_ms = committed.map(|committed| committed - established);
            reply_ms = committed.map(|committed| end - committed);
        }
        // The length of the gap itself: the difference of its rounded ends can exceed the gap that is reported
        // elsewhere.
        let total_ms = gap.length() as f64 / 1e6;
        let before_ms = (-from).max(0.0);
        let parts = [Some(before_ms), detect_ms, Some(change.elect_ms), synchronise_ms, first_commit_ms, reply_ms];
        let explained: f64 = parts.iter().flatten().sum();
        // Rounded to whole nanoseconds; adding 0 turns -0 into 0.
        let unexplained = ((total_ms - explained) * 1e6).round() / 1e6 + 0.0;
        Phases(PHASE_NAMES.map(|(key, _)| match key {
            "whole" => Some(total_ms),
            "before" => Some(before_ms),
            "detect" => detect_ms,
            "elect" => Some(change.elect_ms),
            "synchronise" => synchronise_ms,
            "first_commit" => first_commit_ms,
            "answer" => reply_ms,
            "unexplained" => Some(unexplained),
            _ => unreachable!("the phase {key} is not computed"),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::failover::election::PhaseTimes;

    const MS: Nanos = 1_000_000;

    fn gap(from: u64, to: u64) -> Gap {
        Gap { from: from * MS, to: to * MS, open: false }
    }

    fn leader_change(detect_ms: f64, first_commit_ms: Option<f64>) -> LeaderChange {
        LeaderChange {
            elect_ms: 3.0,
            phase_times: Some(PhaseTimes { detect_ms, synchronise_ms: 4.0, first_commit_ms }),
        }
    }

    fn parts(phases: &Phases<f64>) -> &[Option<f64>] {
        &phases.0[1..]
    }

    #[test]
    fn phases_add_up_to_the_write_gap() {
        // The fault is at 1,000 ms; noticed after 2, elected at 5, established at 9, a commit at 10, a reply at 12.
        let phases = Phases::from_gap(&gap(998, 1_012), 1_000 * MS, &leader_change(2.0, Some(1.0)));
        assert_eq!(parts(&phases), [2.0, 2.0, 3.0, 4.0, 1.0, 2.0, 0.0].map(Some));
        // Replies arrived until 1 ms after the fault.
        let phases = Phases::from_gap(&gap(1_001, 1_012), 1_000 * MS, &leader_change(2.0, Some(1.0)));
        assert_eq!(parts(&phases), [0.0, 1.0, 3.0, 4.0, 1.0, 2.0, 0.0].map(Some));
    }

    #[test]
    fn total_equals_the_gap_without_rounding_error() {
        // 21.353293 + 12.730155 is 34.083448000000004 in floating point.
        let gap = Gap { from: 987_269_845, to: 1_021_353_293, open: false };
        let phases = Phases::from_gap(&gap, 1_000 * MS, &leader_change(2.0, Some(1.0)));
        assert_eq!(phases.0[0], Some(34.083_448));
    }

    #[test]
    fn a_write_of_the_former_leader_is_answered_before_the_first_commit() {
        let phases = Phases::from_gap(&gap(998, 1_010), 1_000 * MS, &leader_change(2.0, Some(500.0)));
        assert_eq!(parts(&phases), [2.0, 2.0, 3.0, 4.0, 1.0, 0.0, 0.0].map(Some));
        let phases = Phases::from_gap(&gap(998, 1_010), 1_000 * MS, &leader_change(2.0, None));
        let expected = [Some(2.0), Some(2.0), Some(3.0), Some(4.0), None, None, Some(1.0)];
        assert_eq!(parts(&phases), expected, "unreported phases count as unexplained");
    }

    #[test]
    fn server_times_that_contradict_the_clients_leave_a_negative_remainder() {
        let phases = Phases::from_gap(&gap(998, 1_006), 1_000 * MS, &leader_change(2.0, Some(1.0)));
        assert_eq!(parts(&phases), [2.0, 2.0, 3.0, 4.0, 0.0, 0.0, -3.0].map(Some), "a write before it was established");
    }

    #[test]
    fn remainder_is_unexplained_if_only_the_election_time_is_known() {
        let phases =
            Phases::from_gap(&gap(990, 1_200), 1_000 * MS, &LeaderChange { elect_ms: 30.0, phase_times: None });
        let expected = [Some(10.0), None, Some(30.0), None, None, None, Some(170.0)];
        assert_eq!(parts(&phases), expected);
    }
}
