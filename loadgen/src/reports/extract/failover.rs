//! Extracts the measurement from a result of `failover`: write downtimes and timelines, round by round.

use crate::reports::model::{ALL_CLIENTS, Measurement, RoundTimeline, series};
use crate::results::metric::{of_command, select};
use crate::results::phases::phases_of;
use serde::Deserialize;
use serde_json::Value;

const NANOS_PER_MILLI: f64 = 1e6;

#[derive(Deserialize)]
struct Failover {
    rounds: Vec<Round>,
}

#[derive(Deserialize)]
struct Round {
    write_gap_ms: f64,
    #[serde(rename = "course")]
    timeline: Option<Timeline>,
}

/// Missing in older documents.
#[derive(Deserialize)]
struct Timeline {
    from_ms: f64,
    step_ms: f64,
    /// Time at which loadgen began to undo the fault.
    undone_ms: f64,
    /// Time at which the ensemble was healthy again.
    returned_ms: Option<f64>,
    /// Number of acknowledged writes in each step.
    writes: Vec<u64>,
}

pub fn from_failover(result: &Value) -> Result<Measurement, serde_json::Error> {
    let failover = Failover::deserialize(result)?;
    let gaps = |field: &str| {
        select(result, &format!("/rounds/*/{field}")).into_iter().map(|ms| ms * NANOS_PER_MILLI).collect()
    };
    Ok(Measurement {
        metrics: series(of_command("failover"), result),
        gaps: vec![
            (ALL_CLIENTS, gaps("write_gap_ms")),
            ("a client of a surviving server", gaps("survivor_gap_ms/*")),
            ("a client of the failed server", gaps("displaced_gap_ms/*")),
        ],
        phases: phases_of(result),
        rounds: failover.rounds.iter().filter_map(Round::timeline).collect(),
        ..Measurement::default()
    })
}

impl Round {
    fn timeline(&self) -> Option<RoundTimeline> {
        let timeline = self.timeline.as_ref().filter(|timeline| timeline.step_ms > 0.0)?;
        let point = |(index, writes): (usize, &u64)| {
            let start_ns = (timeline.from_ms + index as f64 * timeline.step_ms) * NANOS_PER_MILLI;
            let writes_per_second = *writes as f64 * 1e3 / timeline.step_ms;
            (start_ns, writes_per_second)
        };
        Some(RoundTimeline {
            downtime_ns: self.write_gap_ms * NANOS_PER_MILLI,
            undone_at_ns: timeline.undone_ms * NANOS_PER_MILLI,
            recovered_at_ns: timeline.returned_ms.map(|ms| ms * NANOS_PER_MILLI),
            writes: timeline.writes.iter().enumerate().map(point).collect(),
        })
    }
}
