//! Collects the failures and warnings that qualify the results of a measurement.

use crate::results::metric::{ERROR_PATHS, Metric, Unit};
use serde_json::Value;

/// Returns what a reader of the metrics must know about the repetitions of a measurement.
pub fn caveats(results: &[Value]) -> Vec<String> {
    // Each counter is the sum of the values at its paths, which are separated by spaces.
    let counters = [
        ("/unsent", "scheduled operations were never sent: the latencies are lower bounds"),
        ("/unanswered", "operations were sent but received no response"),
        ("/reconnections", "connections lost"),
        (ERROR_PATHS, "error replies"),
        ("/rows/*/setup_elections", "elections during setup and warm-up"),
        ("/rows/*/setup_connections_lost", "connections lost during setup and warm-up"),
        ("/verification/lost", "ACKNOWLEDGED WRITES LOST"),
    ];
    let counter_remarks = counters.into_iter().filter_map(|(paths, description)| {
        let sum: f64 = results.iter().filter_map(|result| Metric::sum("", paths).value_in(result)).sum();
        (sum > 0.0).then(|| format!("{} {description}", Unit::Count.show(sum)))
    });
    let warning_lists =
        results.iter().filter_map(|result| result["warnings"].as_array()).filter(|list| !list.is_empty());
    let with_warnings = warning_lists.clone().count();
    let repetitions = results.len();
    let how_often = if repetitions > 1 {
        format!(" ({with_warnings} of {repetitions} repetitions had warnings)")
    } else {
        String::new()
    };
    // Repetitions tend to repeat their warnings, so only the first list is included.
    let warnings =
        warning_lists.take(1).flatten().filter_map(Value::as_str).map(|warning| format!("{warning}{how_often}"));
    results.iter().flat_map(status_remarks).chain(counter_remarks).chain(warnings).collect()
}

/// Returns the status of a measurement that did not complete, and its failures.
pub fn status_remarks(result: &Value) -> Vec<String> {
    let status = result.get("status").and_then(Value::as_str).filter(|status| *status != "complete");
    let failures = result.get("failures").and_then(Value::as_array).into_iter().flatten();
    let failures = failures.filter_map(Value::as_str).map(str::to_owned);
    status.map(|status| format!("status: {status}")).into_iter().chain(failures).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn caveats_add_up_over_the_repetitions() {
        let results = [
            json!({"unsent": 1_200, "all": {"errors": {"NoNode": 2, "BadVersion": 1}},
                   "status": "failed", "failures": ["no disk"]}),
            json!({"unsent": 0, "all": {"errors": {"NoNode": 1}}, "warnings": ["behind"], "verification": {"lost": 1}}),
        ];
        let unsent = "1,200 scheduled operations were never sent: the latencies are lower bounds";
        let rest = ["4 error replies", "1 ACKNOWLEDGED WRITES LOST", "behind (1 of 2 repetitions had warnings)"];
        assert_eq!(caveats(&results), [["status: failed", "no disk", unsent], rest].concat());
    }
}
