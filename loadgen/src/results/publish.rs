//! Publishes the result of a load.

use super::document::Document;
use super::measured::Measured;
use super::status::Exit;
use super::summary::summary;
use super::threshold::Thresholds;
use crate::arguments::output::OutputArgs;
use crate::measurement::latency_log::LatencyLog;
use crate::measurement::totals::Totals;
use anyhow::Result;
use serde::Serialize;

/// Prints the summary, writes the files, and returns the exit status. Any error reply fails the run, unless the user
/// has set a threshold for `errors`.
pub fn publish_load<S: Serialize>(
    title: &str,
    output: &OutputArgs,
    thresholds: &Thresholds<Measured>,
    document: &Document<S, Measured>,
    totals: &Totals,
) -> Result<Exit> {
    let measured = &document.result;
    let empty = LatencyLog::default();
    document.publish_log(
        &output.files,
        &summary(title, measured),
        totals.started_at,
        totals.log.as_ref().unwrap_or(&empty),
    )?;
    Ok(match thresholds.check(measured.status, measured) {
        Exit::Success if measured.error_replies() > 0 && !thresholds.covers_metric("errors") => Exit::ErrorReplies,
        exit => exit,
    })
}
