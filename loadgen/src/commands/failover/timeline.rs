//! The timeline of a round: the number of acknowledged writes over time.

use super::record::Record;
use loadgen_driver::engine::Nanos;
use serde::Serialize;

/// Minimum length of a step. Shorter steps would contain too few writes for a stable count.
const MIN_STEP: Nanos = 20_000_000;
/// Approximate maximum of steps in a round.
const MAX_STEPS: u64 = 200;

/// Acknowledged writes, step by step. Times in milliseconds from the fault.
#[derive(Clone, Debug, Serialize)]
pub struct Timeline {
    /// Start of the first step. One of the steps starts at the fault.
    pub from_ms: f64,
    pub step_ms: f64,
    /// Time at which loadgen began to undo the fault.
    pub undone_ms: f64,
    /// Time at which the ensemble was healthy again; `None` if the round ended before that.
    pub returned_ms: Option<f64>,
    /// Writes of all clients that were acknowledged in each step.
    #[serde(serialize_with = "crate::results::document::on_one_line")]
    pub writes: Vec<u64>,
}

impl Timeline {
    /// Creates the timeline of a round. Incomplete steps at both ends are left out.
    pub fn from_record(record: &Record) -> Timeline {
        let (before, after) =
            (record.fault_at.saturating_sub(record.started_at), record.ended_at.saturating_sub(record.fault_at));
        let step = ((before + after) / MAX_STEPS).next_multiple_of(MIN_STEP).max(MIN_STEP);
        let from = record.fault_at.saturating_sub(before / step * step);
        let mut writes = vec![0; (before / step + after / step) as usize];
        for at in record.write_ack_times(None).filter(|at| *at >= from) {
            if let Some(n) = writes.get_mut(((at - from) / step) as usize) {
                *n += 1;
            }
        }
        let ms = |at: Nanos| (at as f64 - record.fault_at as f64) / 1e6;
        Timeline {
            from_ms: ms(from),
            step_ms: step as f64 / 1e6,
            undone_ms: ms(record.undo_started_at),
            returned_ms: record.recovered_at.map(ms),
            writes,
        }
    }
}
