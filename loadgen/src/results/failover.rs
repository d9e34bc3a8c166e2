//! The conclusion from the results of `failover`: how long writes stopped, whether that is good, and what to change.

use super::metric::select;
use super::phases::{PHASE_NAMES, Phases, phases_of};
use super::spread::Quantiles;
use crate::units::{count, duration_ms};
use itertools::Itertools;
use serde_json::Value;

pub const LOST_WRITE_ADVICE: &str = "Do not use this ensemble yet: look at log.durability and forceSync on each server, \
                                     and at whether a restart keeps its data directory.";

/// Returns the default limit of the write downtime. The servers notice a crash at once, because its connections close.
/// Other faults take a timeout to detect, which should still end within a short session timeout.
pub fn downtime_limit_seconds(is_crash: bool) -> u32 {
    if is_crash { 2 } else { 5 }
}

/// Says what to look at, for the longest phase of a downtime.
pub fn downtime_advice(phases: Option<&Phases<f64>>) -> &'static str {
    // ZooKeeper reports only its election time, which leaves its timeout unexplained.
    let phases = phases.filter(|phases| phases.get("detect").is_some());
    // The first entry is the whole downtime.
    let parts = PHASE_NAMES.iter().skip(1).filter_map(|(key, _)| Some((*key, *phases?.get(key)?)));
    match parts.max_by(|a, b| a.1.total_cmp(&b.1)).map(|(key, _)| key) {
        Some("detect") => {
            "Most of it is the detection of the failure: lower ensemble.silence.min.ms and ensemble.silence.max.ms."
        }
        Some("elect") => "Most of it is the election: look at the network between the servers, and at their logs.",
        Some("synchronise" | "first_commit") => {
            "Most of it is the catch-up and the first commit: look at the followers' disks and their lag."
        }
        Some(_) => "Most of it is outside the election: look at the server logs, and at the clients' network.",
        None => {
            "Look at the election in the server logs. ZooKeeper detects a frozen leader only after tickTime x \
             syncLimit, by default 10 s: try tickTime=500."
        }
    }
}

/// Concludes from one or more repetitions. `fault` is the setting of that name in their documents.
pub fn conclusion(fault: &str, results: &[&Value]) -> String {
    let all = |path: &str| results.iter().flat_map(|result| select(result, path)).collect_vec();
    let downtime = Quantiles::of(all("/rounds/*/write_gap_ms"));
    let mut sentences = Vec::new();

    // A violation comes first: it matters more than any downtime.
    let lost: f64 = all("/verification/lost").iter().sum();
    if lost > 0.0 {
        sentences.push(format!("ACKNOWLEDGED WRITES WERE LOST. {LOST_WRITE_ADVICE}"));
    }
    let has_failed = results.iter().any(|result| result["status"] == "failed");
    if has_failed && lost == 0.0 {
        sentences.push("The run FAILED: see the reason below.".into());
    }
    if downtime.count == 0 {
        return sentences.into_iter().chain(["No round was completed.".into()]).join(" ");
    }

    let event = match fault {
        "kill" => "a crash (SIGKILL) of",
        "pause" => "a freeze (SIGSTOP) of",
        "stop" => "a stop (SIGTERM) of",
        _ => "the fault command on",
    };
    let target = if all("/rounds/*/led=false/write_gap_ms").is_empty() { "the leader" } else { "a follower" };
    let spread = match downtime.count {
        1 => "one round".into(),
        rounds => format!("median of {rounds} rounds; longest {}", duration_ms(downtime.max)),
    };
    sentences.push(format!("After {event} {target}, writes stopped for {} ({spread}).", duration_ms(downtime.p50)));

    let limit = downtime_limit_seconds(matches!(fault, "kill" | "stop"));
    if downtime.max > f64::from(limit) * 1e3 {
        let phases = results.iter().flat_map(|result| phases_of(result));
        let longest = phases.max_by(|a, b| a.0[0].unwrap_or(0.0).total_cmp(&b.0[0].unwrap_or(0.0)));
        let advice = downtime_advice(longest.as_ref());
        sentences.push(format!("That is too long: the default limit of a check is {limit} s. {advice}"));
    } else if !has_failed {
        sentences.push(format!("That is good: the default limit of a check is {limit} s."));
    }
    let displaced = Quantiles::of(all("/rounds/*/displaced_gap_ms/*"));
    if displaced.count > 0 {
        let hint = if fault == "pause" { ", which a shorter session timeout reduces" } else { "" };
        sentences.push(format!("Clients of the failed server waited up to {}{hint}.", duration_ms(displaced.max)));
    }
    let acknowledged = all("/verification/acknowledged");
    if lost == 0.0 && acknowledged.len() == results.len() {
        sentences.push(format!("None of the {} acknowledged writes was lost.", count(acknowledged.iter().sum())));
    }
    sentences.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn result(downtimes_ms: &[f64], lost: u64) -> Value {
        let round = |ms: &f64| json!({"led": true, "write_gap_ms": ms, "phases_ms": {"whole": ms, "detect": ms - 2.0, "elect": 2}});
        let status = if lost > 0 { "failed" } else { "complete" };
        let rounds = downtimes_ms.iter().map(round).collect_vec();
        json!({"status": status, "rounds": rounds, "verification": {"lost": lost, "acknowledged": 1200}})
    }

    #[test]
    fn a_downtime_with_only_an_election_time_is_blamed_on_zookeepers_timeout() {
        let result = json!({"rounds": [{"phases_ms": {"whole": 11_200, "elect": 200, "unexplained": 11_000}}]});
        assert!(downtime_advice(phases_of(&result).first()).contains("tickTime"));
    }

    #[test]
    fn the_conclusion_has_the_downtime_its_verdict_and_any_loss() {
        assert_eq!(
            conclusion("kill", &[&result(&[8.0, 12.0], 0), &result(&[9.0], 0)]),
            "After a crash (SIGKILL) of the leader, writes stopped for 9.00 ms (median of 3 rounds; longest 12.0 ms). \
             That is good: the default limit of a check is 2 s. None of the 2,400 acknowledged writes was lost."
        );
        let slow = conclusion("pause", &[&result(&[200.0, 6000.0], 0)]);
        assert!(slow.contains("too long") && slow.contains("ensemble.silence.min.ms"), "{slow}");
        let lossy = conclusion("kill", &[&result(&[8.0], 3)]);
        assert!(lossy.starts_with("ACKNOWLEDGED WRITES WERE LOST") && !lossy.contains("good"), "{lossy}");
    }
}
