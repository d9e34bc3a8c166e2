//! The durations of the phases of a failover, as result documents store them.

use super::spread::Quantiles;
use serde::{Serialize, Serializer};
use serde_json::Value;

/// The JSON key and the label of each phase of the write downtime. `first_commit` counts only as far as clients waited
/// for it: transactions that the former leader left are acknowledged before the first commit of the new epoch.
pub const PHASE_NAMES: [(&str, &str); 8] = [
    ("whole", "during the leader change"),
    ("before", "last write to fault"),
    ("detect", "fault to detection"),
    ("elect", "detection to election"),
    ("synchronise", "election to quorum synced"),
    ("first_commit", "quorum synced to first commit"),
    ("answer", "first commit to first response"),
    ("unexplained", "unexplained"),
];

/// Durations of the phases in milliseconds, in the order of [`PHASE_NAMES`]; `None` for those that are not known.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Phases<T>(pub [Option<T>; PHASE_NAMES.len()]);

impl<T: Serialize> Serialize for Phases<T> {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        s.collect_map(PHASE_NAMES.iter().map(|(key, _)| key).zip(&self.0))
    }
}

impl<T> Phases<T> {
    /// Returns the duration of the phase with this JSON key; `None` if it is not known, or there is no such phase.
    pub fn get(&self, key: &str) -> Option<&T> {
        self.0[PHASE_NAMES.iter().position(|(known, _)| *known == key)?].as_ref()
    }
}

impl Phases<Quantiles> {
    /// Returns the quantiles of each phase over many rounds; `None` for a phase that no server reports.
    pub fn of_rounds(rounds: &[Phases<f64>]) -> Phases<Quantiles> {
        Phases(std::array::from_fn(|index| {
            Some(Quantiles::of(rounds.iter().filter_map(|round| round.0[index])))
                .filter(|quantiles| quantiles.count > 0)
        }))
    }
}

/// Reads the phases of all rounds from a result of `failover`. Results of older versions have none.
pub fn phases_of(result: &Value) -> Vec<Phases<f64>> {
    let rounds = result.get("rounds").and_then(Value::as_array).into_iter().flatten();
    let phases = rounds.filter_map(|round| round.get("phases_ms")?.as_object());
    phases.map(|phases| Phases(PHASE_NAMES.map(|(key, _)| phases.get(key)?.as_f64()))).collect()
}
