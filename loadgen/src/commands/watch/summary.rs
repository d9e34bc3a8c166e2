//! The text summary of `watch`.

use super::args::WatchArgs;
use super::results::WatchResults;
use crate::results::summary::footer;
use crate::units::count;

pub fn summary(args: &WatchArgs, results: &WatchResults) -> String {
    let kind = if args.persistent { "persistent watches" } else { "watches" };
    let watchers = count(args.watchers as f64);
    let servers = args.target.servers.join(",");
    let mut text = format!("{watchers} {kind} at {servers}; {} changes\n\n", results.rounds);
    for (name, times) in [
        ("event after the change was sent", &results.from_sending_us),
        ("event after the change's response", &results.from_answer_us),
        ("last event of a round", &results.last_event_us),
    ] {
        if let Some(times) = times.percentiles() {
            text += &format!("{name:<38} {}\n", times.describe(["p50", "p99", "max"]));
        }
    }
    text += &format!("{} events, {}/s during delivery", count(results.events as f64), count(results.events_per_second));
    if let Some(us) = results.server_cpu_us_per_event {
        text += &format!("; {us:.2} µs of server CPU time each");
    }
    text + "\n" + &footer(results.status, &results.failures)
}
