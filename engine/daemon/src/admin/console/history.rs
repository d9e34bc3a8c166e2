//! The load of each server in the last hour, for the console's charts.

use super::ConsoleRequest;
use crate::reports::Load;
use serde_json::{Value, json};

/// Returns the points whose index is at least the argument `after`. Each load is an array, to keep the response small.
pub(super) fn handle(call: &ConsoleRequest<'_>) -> Value {
    let (first, points) = call.context.reports.history(call.argument("after").parse().unwrap_or(0));
    let points = points.iter().map(|point| {
        let loads: serde_json::Map<String, Value> =
            point.loads.iter().map(|(server, load)| (server.to_string(), load_values(load))).collect();
        json!({ "at": point.at, "leader": point.leader, "loads": loads })
    });
    json!({ "first": first, "points": points.collect::<Vec<_>>() })
}

/// Returns the five rates and latencies, then the stages. The page's scripts read them by index, so keep this order.
fn load_values(load: &Load) -> Value {
    let Load { reads_per_second, writes_per_second, read_p99, write_p50, write_p99, stages } = load;
    let numbers = [reads_per_second, writes_per_second, read_p99, write_p50, write_p99].into_iter().chain(stages);
    // Converting through text avoids the spurious digits that widening an `f32` adds.
    numbers.map(|number| number.to_string().parse::<f64>().unwrap_or(0.0)).collect()
}
