//! Elections as servers report them in `mntr`, which is read before and after each round. Ringkeeper reports the phases
//! of its last leader change, ZooKeeper only the duration of its elections.

use crate::arguments::server_list::Server;
use crate::servers::four_letter::send_command;
use crate::servers::metrics::Samples;
use loadgen_driver::engine::Nanos;
use std::time::{SystemTime, UNIX_EPOCH};

/// Tolerance for clocks that differ slightly, in microseconds: a leader change that was noticed at most this long
/// before the fault counts as its consequence.
const CLOCK_TOLERANCE_US: f64 = 100_000.0;
/// A busy server may miss the timeout of a single attempt.
const MNTR_ATTEMPTS: usize = 3;

/// Microseconds since 1970, by this machine's clock.
pub fn now_unix_us() -> f64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64() * 1e6
}

/// One server's reply to `mntr`. A field is `None` if the server does not report it.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct ElectionMetrics {
    is_leader: bool,
    /// Number of elections since the server was started.
    election_count: Option<f64>,
    /// Total duration of those elections.
    election_total_ms: Option<f64>,
    /// Time at which the server last noticed that it had no leader, in microseconds since 1970 by this machine's clock.
    detected_unix_us: Option<f64>,
    /// Duration of the election after that. See [`PhaseTimes`] for the next two phases.
    elect_ms: Option<f64>,
    synchronise_ms: Option<f64>,
    first_commit_ms: Option<f64>,
}

/// Leader change after a fault, as the current leader reports it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct LeaderChange {
    /// Duration of the election.
    pub elect_ms: f64,
    /// Phases before and after the election, if they are reported.
    pub phase_times: Option<PhaseTimes>,
}

/// Phases before and after an election.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct PhaseTimes {
    /// Time from the fault until the server noticed that it had no leader.
    pub detect_ms: f64,
    /// Time from the election until a quorum had the leader's history.
    pub synchronise_ms: f64,
    /// Time from then until the first commit; `None` if there was none.
    pub first_commit_ms: Option<f64>,
}

impl LeaderChange {
    /// Returns the time at which the new leader was established, on the same clock as `fault_at`, and never before it.
    /// `None` if the phases are not reported.
    pub fn established_at(&self, fault_at: Nanos) -> Option<Nanos> {
        let phase_times = self.phase_times.as_ref()?;
        let elapsed_ms = (phase_times.detect_ms + self.elect_ms + phase_times.synchronise_ms).max(0.0);
        Some(fault_at + (elapsed_ms * 1e6) as Nanos)
    }
}

/// Queries all servers. One that does not respond or does not allow `mntr` gives empty metrics.
pub fn query_all(servers: &[Server]) -> Vec<ElectionMetrics> {
    let query = |server: &Server| {
        let sent_us = now_unix_us();
        // The phases are optional, so an error does not fail the round. The summary notes if there are none.
        let response = (0..MNTR_ATTEMPTS)
            .find_map(|_| send_command(server.address, &server.security, "mntr").ok())
            .unwrap_or_default();
        ElectionMetrics::parse(&response, sent_us, now_unix_us())
    };
    servers.iter().map(query).collect()
}

impl ElectionMetrics {
    /// Reads the reply to `mntr`, which was requested at `sent_us` and received at `received_us` by our clock.
    fn parse(mntr: &str, sent_us: f64, received_us: f64) -> ElectionMetrics {
        let samples = Samples::parse(mntr);
        let number = |name: &str| samples.number(name);
        let millis = |name: &str| number(name).map(|us| us / 1e3);
        let offset_us = number("clock_us").map_or(0.0, |remote_us| clock_offset_us(remote_us, sent_us, received_us));
        ElectionMetrics {
            is_leader: samples.text("server_state") == Some("leader"),
            election_count: samples.count("election_time"),
            election_total_ms: samples.sum("election_time"),
            detected_unix_us: number("leader_change_noticed_us").map(|us| us - offset_us),
            elect_ms: millis("leader_change_elect_us"),
            synchronise_ms: millis("leader_change_synchronise_us"),
            first_commit_ms: millis("leader_change_first_commit_us"),
        }
    }

    /// Returns the reported leader change, if it followed the fault.
    fn change_after(&self, fault_unix_us: f64) -> Option<LeaderChange> {
        let (detected_unix_us, elect_ms, synchronise_ms) =
            (self.detected_unix_us?, self.elect_ms?, self.synchronise_ms?);
        let detect_ms = (detected_unix_us - fault_unix_us) / 1e3;
        let phase_times = PhaseTimes { detect_ms, synchronise_ms, first_commit_ms: self.first_commit_ms };
        (detected_unix_us > fault_unix_us - CLOCK_TOLERANCE_US)
            .then_some(LeaderChange { elect_ms, phase_times: Some(phase_times) })
    }

    /// Returns the election since `before`, if there was exactly one.
    fn election_since(&self, before: &ElectionMetrics) -> Option<LeaderChange> {
        let count = self.election_count? - before.election_count?;
        let elect_ms = self.election_total_ms? - before.election_total_ms?;
        (count == 1.0).then_some(LeaderChange { elect_ms, phase_times: None })
    }
}

/// Returns the time by which another clock is ahead of ours, if it read `remote_us` between our readings `sent_us`
/// and `received_us`. A time between these two counts as no clock offset.
fn clock_offset_us(remote_us: f64, sent_us: f64, received_us: f64) -> f64 {
    if (sent_us..=received_us).contains(&remote_us) { 0.0 } else { remote_us - sent_us.midpoint(received_us) }
}

/// Returns the leader change after a fault; `None` if there was none, no server reports that it leads, or the leader
/// reports neither phases nor exactly one new election.
pub fn leader_change(
    before: &[ElectionMetrics],
    after: &[ElectionMetrics],
    fault_unix_us: f64,
) -> Option<LeaderChange> {
    let (leader, before) = after.iter().zip(before).find(|(reading, _)| reading.is_leader)?;
    if leader.detected_unix_us.is_some() { leader.change_after(fault_unix_us) } else { leader.election_since(before) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RINGKEEPER: &str = "zk_server_state\tleader\nzk_cnt_election_time\t3\nzk_sum_election_time\t9\n\
        zk_clock_us\t5000500\nzk_leader_change_noticed_us\t4002000\nzk_leader_change_elect_us\t1500\n\
        zk_leader_change_synchronise_us\t2500\nzk_leader_change_first_commit_us\t700\n";

    fn zookeeper(state: &str, count: u32, sum: u32) -> ElectionMetrics {
        let text = format!("zk_server_state\t{state}\nzk_cnt_election_time\t{count}\nzk_sum_election_time\t{sum}\n");
        ElectionMetrics::parse(&text, 0.0, 1.0)
    }

    #[test]
    fn phase_times_are_read_from_the_new_leader() {
        let after = [ElectionMetrics::default(), ElectionMetrics::parse(RINGKEEPER, 5_000_000.0, 5_001_000.0)];
        let phase_times = PhaseTimes { detect_ms: 2.0, synchronise_ms: 2.5, first_commit_ms: Some(0.7) };
        let change = LeaderChange { elect_ms: 1.5, phase_times: Some(phase_times) };
        assert_eq!(leader_change(&[ElectionMetrics::default(); 2], &after, 4_000_000.0), Some(change));
        assert_eq!(
            leader_change(&[ElectionMetrics::default(); 2], &after, 4_900_000.0),
            None,
            "it was before the fault"
        );
    }

    #[test]
    fn remote_clock_offset_is_corrected() {
        // Its clock is a second ahead of ours.
        let reading = ElectionMetrics::parse(RINGKEEPER, 4_000_000.0, 4_001_000.0);
        assert_eq!(reading.detected_unix_us, Some(3_002_000.0));
        assert_eq!([4.0, 5.0, 6.0, 7.0].map(|remote_us| clock_offset_us(remote_us, 5.0, 6.0)), [-1.5, 0.0, 0.0, 1.5]);
    }

    #[test]
    fn election_time_is_read_from_zookeepers_mntr() {
        let before = [zookeeper("leader", 1, 200), zookeeper("follower", 1, 230), zookeeper("follower", 2, 300)];
        let after =
            |count, sum| [ElectionMetrics::default(), zookeeper("leader", count, sum), zookeeper("follower", 3, 320)];
        let election = LeaderChange { elect_ms: 25.0, phase_times: None };
        assert_eq!(leader_change(&before, &after(2, 255), 0.0), Some(election));
        assert_eq!(leader_change(&before, &after(1, 230), 0.0), None, "there was none");
        assert_eq!(leader_change(&before, &after(3, 270), 0.0), None, "the duration of the last election is unknown");
    }

    #[test]
    fn server_without_election_metrics_yields_no_phases() {
        for response in ["", "mntr is not executed because it is not in the whitelist.\n", "zk_server_state\tleader\n"]
        {
            let reading = ElectionMetrics::parse(response, 0.0, 0.0);
            assert_eq!(leader_change(&[reading], &[reading], 0.0), None, "{response}");
        }
    }
}
