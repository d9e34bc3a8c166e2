//! Keeps the bounds of the failure-detection timeout consistent with the heartbeat interval.

use crate::Key;
use crate::settings::problem::{Problem, Problems};
use crate::settings::{Settings, keys};

/// Raises the default of `ensemble.silence.min.ms` to two heartbeats if the configured heartbeat is too long for it,
/// unless that would exceed `ensemble.silence.max.ms`.
pub(super) fn adjust_default_failure_timeout(settings: &mut Settings) {
    let two_heartbeats = settings.size(&keys::HEARTBEAT).saturating_mul(2);
    let is_min_too_low = two_heartbeats > settings.size(&keys::SILENCE_MIN);
    let is_within_max = two_heartbeats <= settings.size(&keys::SILENCE_MAX);
    if settings.given(&keys::SILENCE_MIN).is_none() && is_min_too_low && is_within_max {
        settings.derive(&keys::SILENCE_MIN, two_heartbeats.to_string(), "ensemble.heartbeat.ms");
    }
}

/// Checks heartbeat × 2 ≤ silence.min ≤ silence.max, so that one late message does not cost the connection to a peer.
pub(super) fn check_timeouts(settings: &Settings, problems: &mut Problems) {
    let mut check = |smaller: &'static Key, factor: u64, larger: &'static Key, reason: &str| {
        let (smaller_ms, larger_ms) = (settings.size(smaller), settings.size(larger));
        if smaller_ms.saturating_mul(factor) <= larger_ms {
            return;
        }
        // The defaults pass this check, so one of the two was given.
        if let Some(given) = [larger, smaller].into_iter().find_map(|key| settings.given(key)) {
            let reason = format!("{reason} ({}={smaller_ms}, {}={larger_ms})", smaller.name, larger.name);
            problems.reject(Problem::new(given, reason, "adjust one of the two settings"));
        }
    };
    check(
        &keys::HEARTBEAT,
        2,
        &keys::SILENCE_MIN,
        "makes the minimum failure-detection timeout shorter than two heartbeat intervals",
    );
    check(
        &keys::SILENCE_MIN,
        1,
        &keys::SILENCE_MAX,
        "makes the minimum failure-detection timeout greater than the maximum",
    );
}
