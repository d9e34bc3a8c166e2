//! The phases of a measurement.

use crate::engine::Nanos;
use serde::{Deserialize, Serialize};

/// Part of a measurement to which an interval belongs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Phase {
    /// Before the window: not measured.
    #[default]
    Warmup,
    Measure,
    /// After the window: replies to operations of the window still arrive.
    Drain,
}

/// Times at which the phases of a measurement begin.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Window {
    /// Start of the warm-up.
    pub start: Nanos,
    /// Start of the measured part.
    pub from: Nanos,
    /// End of the measured part; `Nanos::MAX` if a number of operations ends it.
    pub until: Nanos,
}

impl Window {
    /// Returns the window on another clock, on which the instant `old_origin` is `new_origin`.
    pub fn rebased(self, old_origin: Nanos, new_origin: Nanos) -> Window {
        let rebased =
            |time: Nanos| if time == Nanos::MAX { time } else { time.saturating_sub(old_origin) + new_origin };
        Window { start: rebased(self.start), from: rebased(self.from), until: rebased(self.until) }
    }
}
