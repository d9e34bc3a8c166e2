//! Recommends a configuration for a host, with reasons.

use super::facts::{Facts, Reachability};
use super::rules::TIMEOUT_STEP_MS;
use super::units::format_micros;
use ringkeeper_config::Profile;
use serde::Serialize;

/// With fewer cores, pinning leaves too few for the executors and background work.
const DEDICATED_CORES: usize = 5;
/// With less memory than this a smaller history for followers is recommended.
const LOW_MEMORY_BYTES: u64 = 1 << 30;
const SMALL_HISTORY_BYTES: u64 = 16 << 20;
/// Above this write latency, snapshots should be throttled to leave bandwidth for the transaction log.
const SLOW_SYNC_US: f64 = 5_000.0;
/// Snapshot rate for such a disk, in bytes per second.
const THROTTLED_SNAPSHOT_RATE: u64 = 32 << 20;
/// Recommended value of `log.batch.max.bytes`.
const BATCH_BYTES: u64 = 4 << 20;

#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(super) struct Recommendation {
    /// Kind of machine: shared or dedicated.
    pub profile: &'static str,
    /// Reason for this choice.
    pub why: String,
    /// Recommended settings; all others keep their defaults.
    pub settings: Vec<Advice>,
}

/// One recommended setting.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(super) struct Advice {
    pub key: &'static str,
    pub value: String,
    /// Reason for this choice.
    pub why: String,
    /// Effective value, if its text differs; always `None` if the configuration is invalid.
    pub effective: Option<String>,
}

pub(super) fn recommend(facts: &Facts) -> Recommendation {
    let (profile, reason) = choose_profile(facts);
    let mut settings = Vec::from(log_settings());
    if profile == Profile::Dedicated {
        let reason = "pins the executors if there are enough CPUs; use it only if no other process needs them";
        settings.push(advice("profile", profile.name(), reason));
    }
    settings.extend(history_size(facts).into_iter().chain(snapshot_rate(facts)).chain(failure_timeout(facts)));
    for advice in &mut settings {
        let effective = facts.requirements.effective.get(advice.key).cloned();
        advice.effective = effective.filter(|value| *value != advice.value);
    }
    Recommendation { profile: profile.name(), why: reason, settings }
}

fn advice(key: &'static str, value: impl ToString, reason: impl Into<String>) -> Advice {
    Advice { key, value: value.to_string(), why: reason.into(), effective: None }
}

/// Returns the recommended profile, and the reason for it.
fn choose_profile(facts: &Facts) -> (Profile, String) {
    let usable = facts.cpus.usable();
    let cores = if usable == 1 { "1 core".to_owned() } else { format!("{usable} cores") };
    match usable < DEDICATED_CORES {
        true => (Profile::Shared, format!("{cores}, shared by the server, disk I/O completions and all other work")),
        false if may_share_cpus(facts) => {
            (Profile::Shared, format!("{cores}, which other containers or services may use too"))
        }
        false => (Profile::Dedicated, format!("{cores}, enough to reserve one for the thread that orders writes")),
    }
}

/// Returns true in a container or under a CPU quota. Neither shows whether its CPUs are reserved.
fn may_share_cpus(facts: &Facts) -> bool {
    facts.kernel.container.is_some() || facts.cpus.quota.is_some()
}

/// Recommends the log's driver and the limits for its batches, as measured in bench-results/README.md.
fn log_settings() -> [Advice; 3] {
    [
        advice("log.driver", "auto", {
            "selects uring-dsync if the kernel and the file system support it, and otherwise the thread driver"
        }),
        advice("log.batch.max.delay.us", 0, {
            "transactions that arrive during one fsync form the next batch (group commit); a delay only adds latency \
             to every write"
        }),
        advice("log.batch.max.bytes", BATCH_BYTES, {
            "smaller batches need more fsyncs for the same writes, which limits throughput"
        }),
    ]
}

fn history_size(facts: &Facts) -> Option<Advice> {
    let is_low_on_memory = facts.memory.usable().is_some_and(|bytes| bytes < LOW_MEMORY_BYTES);
    let reason =
        "this host has little memory; followers that lag further behind catch up from the transaction log on disk";
    (is_low_on_memory && facts.requirements.history_bytes > 0)
        .then(|| advice("ensemble.history.bytes", SMALL_HISTORY_BYTES, reason))
}

fn snapshot_rate(facts: &Facts) -> Option<Advice> {
    let times = facts.log.first()?.latency_us?;
    let reason = format!(
        "median write latency is {}: limit the snapshot rate to leave disk bandwidth for the transaction log",
        format_micros(times.p50)
    );
    (times.p50 > SLOW_SYNC_US).then(|| advice("snapshot.rate.bytes", THROTTLED_SNAPSHOT_RATE, reason))
}

/// Recommends a longer failure-detection timeout if retransmissions to the farthest peer could exceed the configured
/// one.
fn failure_timeout(facts: &Facts) -> Option<Advice> {
    let peers =
        facts.network.peers.iter().filter(|peer| matches!(peer.outcome, Reachability::Open | Reachability::Refused));
    let farthest = peers.max_by_key(|peer| peer.required_timeout_ms(&facts.requirements))?;
    let needed = farthest.required_timeout_ms(&facts.requirements);
    let reason = format!("the round-trip time to the farthest server is {}", format_micros(farthest.round_trip_us?));
    (needed > facts.requirements.max_failure_timeout_ms)
        .then(|| advice("ensemble.silence.max.ms", needed.next_multiple_of(TIMEOUT_STEP_MS), reason))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::facts::{Peer, Recorded, Requirements};
    use crate::doctor::timing::{Percentiles, Timing};

    fn machine(text: &str) -> Facts {
        let mut facts = Facts::read(&Recorded::parse(text), Requirements::default(), "ringkeeper.service");
        facts.storage.iter_mut().for_each(|storage| storage.direct = Some(true));
        facts
    }

    fn timed(driver: &'static str, p50: f64) -> Timing {
        let latency_us = Some(Percentiles { p50, p90: p50, p99: p50, max: p50 });
        Timing { driver, writes: 1, latency_us, unavailable: None }
    }

    fn value(facts: &Facts, key: &str) -> Option<String> {
        let settings = recommend(facts).settings;
        settings.into_iter().find(|advice| advice.key == key).map(|advice| advice.value)
    }

    #[test]
    fn profile_is_recommended_by_usable_cores() {
        let profile = |facts: &Facts| recommend(facts).profile;
        assert_eq!(profile(&machine(include_str!("fixtures/virtual-machine.txt"))), "shared");
        assert_eq!(profile(&machine(include_str!("fixtures/arm.txt"))), "dedicated");
        let mut pod = machine(include_str!("fixtures/pod.txt"));
        assert_eq!(profile(&pod), "shared", "32 cores, of which half a one may be used");
        pod.cpus.quota = None;
        assert_eq!(profile(&pod), "shared", "a pod without limits sees all of its node");
        pod.kernel.container = None;
        assert_eq!(profile(&pod), "dedicated");
        assert_eq!(value(&pod, "client.cores"), None, "an explicit value would replace the default placement");
    }

    #[test]
    fn log_driver_is_not_chosen_by_a_measurement() {
        let mut facts = machine(include_str!("fixtures/virtual-machine.txt"));
        assert_eq!(value(&facts, "log.driver").unwrap(), "auto", "nothing was measured");
        facts.log = vec![timed("thread", 110.0)];
        assert_eq!(value(&facts, "log.driver").unwrap(), "auto");
    }

    #[test]
    fn slow_disk_low_memory_and_high_latency_get_recommendations() {
        let mut facts = machine(include_str!("fixtures/virtual-machine.txt"));
        for key in ["snapshot.rate.bytes", "ensemble.history.bytes", "ensemble.silence.max.ms"] {
            assert_eq!(value(&facts, key), None);
        }
        facts.log = vec![timed("uring-dsync", 9_000.0)];
        (facts.memory.limit, facts.requirements.history_bytes) = (Some(512 << 20), 64 << 20);
        let round_trip_us = Some(400_000.0);
        facts.network.peers =
            vec![Peer { id: 2, address: String::new(), resolve_us: 1.0, outcome: Reachability::Open, round_trip_us }];
        assert_eq!(value(&facts, "snapshot.rate.bytes").unwrap(), "33554432");
        assert_eq!(value(&facts, "ensemble.history.bytes").unwrap(), "16777216");
        assert_eq!(value(&facts, "ensemble.silence.max.ms").unwrap(), "2000");
    }

    #[test]
    fn effective_value_is_shown_only_if_it_differs_from_the_recommendation() {
        let mut facts = machine(include_str!("fixtures/virtual-machine.txt"));
        facts.requirements.effective.insert("log.batch.max.delay.us".into(), "2".into());
        facts.requirements.effective.insert("log.driver".into(), "auto".into());
        let settings = recommend(&facts).settings;
        let effective = |key| settings.iter().find(|advice| advice.key == key).unwrap().effective.clone();
        assert_eq!((effective("log.batch.max.delay.us"), effective("log.driver")), (Some("2".to_owned()), None));
    }
}
