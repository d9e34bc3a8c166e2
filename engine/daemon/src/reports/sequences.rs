//! Warns of parents whose sequence numbers are running out.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tracing::{error, warn};

const MAX_SEQUENCE: u32 = i32::MAX.cast_unsigned();
/// At 10,000 creates per second, the other half lasts for 30 hours.
const WARN_FROM_PERCENT: u64 = 50;
/// A warning is repeated with each further percent, and after this time.
const REPEAT_INTERVAL: Duration = Duration::from_secs(24 * 3600);

/// Time and percentage of the last warning, by path.
#[derive(Default)]
pub(super) struct SequenceWarnings(BTreeMap<String, (Instant, u64)>);

impl SequenceWarnings {
    /// Logs the warnings that are due. `highest` has the paths and counters of the parents with the highest counters.
    pub(super) fn warn(&mut self, now: Instant, highest: &[(String, u32)]) {
        for (path, used) in highest.iter().filter(|(path, used)| self.admit_warning(now, path, *used)) {
            match MAX_SEQUENCE.saturating_sub(*used) {
                0 => error!(
                    path,
                    "this znode has run out of sequence numbers, so sequential creates below it are rejected. Stop \
                     its clients, and delete and recreate it"
                ),
                remaining => warn!(
                    path,
                    remaining,
                    "this znode is running out of sequence numbers for its children; without any, sequential creates \
                     below it are rejected. Stop its clients, and delete and recreate it"
                ),
            }
        }
    }

    /// Returns true if a warning about this path is due, and then records it as logged.
    fn admit_warning(&mut self, now: Instant, path: &str, used: u32) -> bool {
        self.0.retain(|_, (at, _)| now.duration_since(*at) < REPEAT_INTERVAL);
        let percent = 100 * u64::from(used) / u64::from(MAX_SEQUENCE);
        let is_due = percent >= WARN_FROM_PERCENT && self.0.get(path).is_none_or(|(_, warned)| *warned != percent);
        if is_due {
            self.0.insert(path.to_owned(), (now, percent));
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_begin_at_half_and_repeat_with_progress_and_daily() {
        let (mut warnings, now, half) = (SequenceWarnings::default(), Instant::now(), 1 << 30);
        let steps = [
            (now, half - 1),
            (now, half),
            (now, half + 1),
            (now, MAX_SEQUENCE),
            (now, MAX_SEQUENCE),
            (now + REPEAT_INTERVAL, MAX_SEQUENCE),
        ];
        assert_eq!(
            steps.map(|(at, used)| warnings.admit_warning(at, "/lock", used)),
            [false, true, false, true, false, true]
        );
    }
}
