//! The text summary of `verify`.

use super::args::VerifyArgs;
use super::results::{FaultRecord, VerifyResults};
use crate::arguments::server_list;
use crate::results::summary::footer;
use crate::units::{count, duration};
use std::fmt::Write as _;

fn title(args: &VerifyArgs) -> String {
    if let Some(path) = &args.check {
        return format!("the history in {}", path.display());
    }
    let VerifyArgs { clients, depth, keys, .. } = args;
    let (servers, rate, target) =
        (server_list::format_addresses(&args.servers), count(args.rate), args.faults.target.noun());
    let faults = args.faults.chosen().map_or("no faults".into(), |kind| format!("{} for {target}", kind.noun()));
    format!(
        "{clients} clients x depth {depth} at {servers}; {rate} operations per second offered on {keys} keys; {faults}"
    )
}

pub fn summary(args: &VerifyArgs, results: &VerifyResults) -> String {
    let report = &results.report;
    let number = |n: u64| count(n as f64);
    let mut text = format!("{}\n\n", title(args));
    let [succeeded, failed, unknown] = [report.done, report.refused, report.unknown].map(number);
    let [seen, events, sessions] = [report.unknown_done, report.events, report.sessions].map(number);
    let _ =
        write!(text, "{succeeded} operations succeeded, {failed} returned an error, {unknown} with unknown outcome ");
    let _ = writeln!(text, "({seen} of these were seen to be applied); {events} watch events; {sessions} sessions");
    for FaultRecord { server, led, at_s, back_s } in &results.faults {
        let role = if *led { "leader" } else { "follower" };
        let (at, downtime) = (duration(at_s * 1e9), duration((back_s - at_s) * 1e9));
        let _ = writeln!(text, "fault at {at}: {server} ({role}), recovered {downtime} later");
    }
    let (lost, expired) = (number(results.connections_lost), number(results.sessions_expired));
    let time = duration(results.check_seconds * 1e9);
    let _ = writeln!(text, "{lost} connections lost, {expired} sessions expired; checked in {time}");
    text += &footer(results.status, &results.failures);
    if report.counts.is_empty() && results.failures.is_empty() {
        text.push_str("No consistency violations found.\n");
    } else {
        for (guarantee, n) in &report.counts {
            let _ = writeln!(text, "VIOLATED {} times: {guarantee}", number(*n));
        }
    }
    text
}
