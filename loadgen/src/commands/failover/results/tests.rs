use super::*;
use crate::arguments::server_list::Server;
use crate::commands::failover::accumulator::Accumulator;
use crate::commands::failover::analysis::SERIES;
use crate::commands::failover::election::{LeaderChange, PhaseTimes};
use crate::commands::failover::record::Record;
use crate::commands::failover::recording::{ErrorReply, Loss, Recording, Sample};
use loadgen_driver::engine::{Nanos, OpKind};

const MS: Nanos = 1_000_000;

fn servers() -> Vec<Server> {
    ["127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"].map(|text| text.parse().unwrap()).into()
}

fn sample(client: usize, kind: OpKind, intended_ms: u64, answered_ms: u64) -> Sample {
    Sample { client, kind, scheduled_at: intended_ms * MS, replied_at: answered_ms * MS }
}

/// Three clients, one for each server. Server 0 leads, fails at 1,000 ms and is started at 2,000 ms. After the fault,
/// client 1 has its first write acknowledged at 1,030 ms, client 2 at 1,040 ms, client 0 (at another server by then) at
/// 1,200 ms.
fn record() -> Record {
    let mut samples = Vec::new();
    for at in (0..3_000).step_by(10) {
        for client in 0..3 {
            let down_until = [1_200, 1_030, 1_040][client];
            let replied_at = if (1_000..down_until).contains(&at) { down_until } else { at + 1 };
            samples.push(sample(client, OpKind::Create, at, replied_at));
            samples.push(sample(client, OpKind::Get, at, if client == 0 { replied_at } else { at + 2 }));
        }
    }
    samples.sort_by_key(|sample| sample.replied_at);
    let loss = Loss { client: 0, kind: "connection lost", unknown_writes: 3, unanswered_reads: 2 };
    let reply = ErrorReply { client: 2, kind: OpKind::Create, code: -101 };
    Record {
        target: 0,
        leader: 0,
        started_at: 0,
        fault_at: 1_000 * MS,
        fault_unix_us: 0.0,
        fault_effective_at: Some(1_002 * MS),
        undo_started_at: 2_000 * MS,
        recovered_at: Some(2_150 * MS),
        ended_at: 2_990 * MS,
        client_servers: vec![0, 1, 2],
        losses_before_round: 1,
        leader_change: None,
        recording: Recording {
            samples,
            losses: vec![loss],
            error_replies: vec![reply],
            expired: vec![0],
            max_lateness: 400_000,
            ..Recording::default()
        },
    }
}

#[test]
fn round_reports_the_overall_and_the_per_client_write_gap() {
    let found = RoundResults::of(&record(), &servers());
    assert_eq!((found.server.as_str(), found.led), ("127.0.0.1:1", true));
    // From 991 ms, the last acknowledgement before the fault, to 1,030 ms.
    assert_eq!((found.write_gap_ms, found.write_gap_open), (39.0, false));
    assert_eq!(found.first_write_after_ms, 30.0);
    assert_eq!(found.survivor_gap_ms, [39.0, 49.0]);
    assert_eq!(found.displaced_gap_ms, [209.0]);
    assert_eq!((found.steady_gap_ms, found.return_gap_ms, found.back_ms), (10.0, Some(10.0), Some(150.0)));
    assert_eq!((found.effect_ms, found.lead_ms, found.late_ms), (2.0, 1_000.0, 0.4));
}

#[test]
fn phases_describe_the_gap_around_the_leader_change_not_a_longer_one() {
    let phase_times = PhaseTimes { detect_ms: 4.0, synchronise_ms: 10.0, first_commit_ms: Some(3.0) };
    let mut record =
        Record { leader_change: Some(LeaderChange { elect_ms: 2.0, phase_times: Some(phase_times) }), ..record() };
    let divided = |record: &Record| {
        let phases = RoundResults::of(record, &servers()).phases_ms.unwrap();
        phases.0.map(Option::unwrap)
    };
    // From 991 ms to 1,030 ms: established at 1,016, something committed at 1,019.
    let parts = [39.0, 9.0, 4.0, 2.0, 10.0, 3.0, 11.0, 0.0];
    assert_eq!(divided(&record), parts);
    // A later pause without acknowledgements changes nothing.
    record.recording.samples.retain(|sample| !(1_500 * MS..1_900 * MS).contains(&sample.replied_at));
    assert!(RoundResults::of(&record, &servers()).write_gap_ms > 400.0);
    assert_eq!(divided(&record), parts);
    // Neither does a pause before the fault.
    record.recording.samples.retain(|sample| !(300 * MS..700 * MS).contains(&sample.replied_at));
    assert_eq!(divided(&record), parts);
}

#[test]
fn errors_are_counted_for_survivors_and_displaced_clients_separately() {
    let found = RoundResults::of(&record(), &servers());
    assert_eq!((found.displaced.connections_lost, found.survivors.connections_lost), (1, 0));
    assert_eq!(found.displaced.losses, [("connection lost", 1)].into());
    assert_eq!((found.displaced.unknown_writes, found.displaced.unanswered_reads), (3, 2));
    assert_eq!((found.displaced.sessions_expired, found.survivors.sessions_expired), (1, 0));
    assert_eq!(found.survivors.errors, [("create: NoNode (-101)".to_owned(), 1)].into());
    assert!(found.displaced.errors.is_empty());
}

#[test]
fn gap_is_open_if_the_service_does_not_recover() {
    let mut record = record();
    record.recording.samples.retain(|sample| sample.replied_at < 1_000 * MS);
    record.recovered_at = None;
    let found = RoundResults::of(&record, &servers());
    assert_eq!((found.write_gap_ms, found.write_gap_open), (1_999.0, true), "to the end of the round");
    assert_eq!((found.back_ms, found.return_gap_ms), (None, None));
}

#[test]
fn latencies_count_from_the_intended_time_and_by_group() {
    let mut accumulator = Accumulator::default();
    accumulator.add(&record(), &servers());
    let found = accumulator.conclude(Vec::new(), false, None, 0.0);
    let max_ms = SERIES.map(|name| (found.latency_us[name].percentiles().unwrap().max / 1e3).round());
    assert_eq!(max_ms, [1.0, 2.0, 40.0, 2.0, 200.0, 200.0], "reads of survivors go on");
}

#[test]
fn quantiles_are_the_median_and_actual_samples() {
    let q = Quantiles::of((1..=30).map(f64::from));
    assert_eq!((q.count, q.p50, q.p90, q.p99, q.max), (30, 15.5, 27.0, 30.0, 30.0));
    assert_eq!(Quantiles::of([7.0]), Quantiles { count: 1, p50: 7.0, p90: 7.0, p99: 7.0, max: 7.0 });
    assert_eq!(Quantiles::of([]), Quantiles::default());
}

#[test]
fn rounds_are_accumulated() {
    let mut accumulator = Accumulator::default();
    let mut late = record();
    late.recording.max_lateness = 3 * MS;
    accumulator.add(&record(), &servers());
    accumulator.add(&late, &servers());
    let found = accumulator.conclude(Vec::new(), false, Some(Verification::default()), 0.1);
    assert_eq!(found.status, Status::Complete);
    assert_eq!((found.write_gap_ms.count, found.survivor_gap_ms.count, found.displaced_gap_ms.count), (2, 4, 2));
    assert_eq!(found.displaced.unknown_writes, 6);
    assert_eq!((found.late_ms, found.lost_between), (3.0, 2));
}

#[test]
fn lost_writes_and_stale_reads_are_failures() {
    let breach = || Some(Verification { violations: vec!["s: lost".into()], ..Verification::default() });
    assert_eq!(Accumulator::default().conclude(Vec::new(), true, breach(), 0.0).status, Status::Failed);
    let mut stale = record();
    stale.recording.stale_reads = vec!["client 0".into()];
    let mut accumulator = Accumulator::default();
    accumulator.add(&stale, &servers());
    let found = accumulator.conclude(Vec::new(), false, None, 0.0);
    assert_eq!((found.status, found.stale_reads), (Status::Failed, 1));
    assert_eq!(Accumulator::default().conclude(Vec::new(), true, None, 0.0).status, Status::Interrupted);
}

#[test]
fn timeline_buckets_are_aligned_to_the_fault() {
    let timeline = RoundResults::of(&record(), &servers()).timeline;
    assert_eq!((timeline.from_ms, timeline.step_ms, timeline.undone_ms), (-1_000.0, 20.0, 1_000.0));
    assert_eq!(timeline.returned_ms, Some(1_150.0));
    // Two writes of each of three clients; none in the first step of the fault, and in the second also the delayed
    // write of client 1.
    assert_eq!(timeline.writes[48..52], [6, 6, 0, 3 + 1]);
    // The last step is incomplete.
    assert_eq!(timeline.writes.len(), 50 + 99);
    let long = Record { ended_at: 60_000 * MS, ..record() };
    assert!((100..=210).contains(&RoundResults::of(&long, &servers()).timeline.writes.len()));
}
