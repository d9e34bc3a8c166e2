//! The admin commands for slow requests and the busiest paths, which ZooKeeper does not have.

use crate::admin::command_io::{CommandInput, Fields};
use ringkeeper_config::keys;
use ringkeeper_core::frontend::SAMPLE;
use ringkeeper_monitoring::json::{hot, slow};
use serde_json::json;

/// Returns the last slow requests, newest first.
pub(in crate::admin) fn slow_requests(input: &CommandInput<'_>) -> Fields {
    let server = input.server;
    Ok(json!({
        "threshold_ms": server.settings.int(&keys::SLOW_REQUEST),
        "total": server.measures.frontend.slow,
        "requests": slow(server).collect::<Vec<_>>(),
    }))
}

/// Lists the busiest paths. Rates are estimates from the samples that certainly belong to the path; `samples_missed` is
/// the maximum number of others.
pub(in crate::admin) fn hot_paths(input: &CommandInput<'_>) -> Fields {
    let paths = hot(input.server);
    let seconds = input.server.clients.hot.period.as_secs_f64();
    Ok(json!({"sampled_one_in": SAMPLE, "period_seconds": seconds, "paths": paths}))
}
