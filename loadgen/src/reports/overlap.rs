//! Detects runs that loaded the same servers at the same time.

use super::document::Document;
use super::sections::Source;
use itertools::Itertools;
use serde_json::Value;

/// The approximate period of a run's load. It counts from the start of the command, and ignores the time for setup.
struct RunSpan {
    start_ms: f64,
    end_ms: f64,
    servers: Value,
}

/// Warns of runs with identical server lists that overlap in time: as repetitions, each would show only a part of the
/// load.
pub fn overlap_warning(sources: &[Source]) -> Option<&'static str> {
    let runs = sources.iter().map(|source| &source.document).filter(|document| document.command == "run");
    let span = |run: &Document| {
        let seconds = run.result["seconds"].as_f64()? + run.settings.get("warmup")?.as_f64()?;
        let start_ms = run.started_ms as f64;
        Some(RunSpan { start_ms, end_ms: start_ms + seconds * 1e3, servers: run.settings.get("servers")?.clone() })
    };
    let spans = runs.filter_map(span).collect_vec();
    let overlap = |[a, b]: [&RunSpan; 2]| a.servers == b.servers && a.start_ms < b.end_ms && b.start_ms < a.end_ms;
    spans.iter().array_combinations().any(overlap).then_some(
        "Some runs loaded the same servers at the same time. Their rates are not added here: use loadgen run \
         --generator for one result from several load machines.",
    )
}
