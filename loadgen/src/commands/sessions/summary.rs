//! The text summary of `sessions`.

use super::args::SessionsArgs;
use super::results::SessionsResults;
use crate::arguments::server_list;
use crate::results::summary::footer;
use crate::units::{bytes, count, duration};
use loadgen_driver::times::Times;

pub fn summary(args: &SessionsArgs, results: &SessionsResults) -> String {
    let mut text =
        format!("{} sessions at {}\n\n", count(args.sessions as f64), server_list::format_addresses(&args.servers));
    text += &format!("{} sessions opened, {}/s", count(results.opened as f64), count(results.opened_per_second));
    if let Some(per_session) = results.rss_bytes_per_session {
        text += &format!("; {} of server memory each", bytes(per_session));
    }
    if let Some(percent) = results.server_core_percent {
        text += &format!("; holding them used {percent:.2} % of a core");
    }
    text += &format!("\n{} ping responses{}\n", count(results.pings as f64), percentiles_suffix(&results.ping_us));
    if results.lost_while_held > 0 {
        text += &format!("{} connections lost while the sessions were held\n", count(results.lost_while_held as f64));
    }
    if let Some(ms) = results.all_back_ms {
        text += &format!(
            "{} for {}: {} connections lost, all reconnected {} after the fault; {} attempts failed; reconnect \
             time{}\n",
            args.faults.kind().noun(),
            args.faults.target.noun(),
            count((results.connections_lost - results.lost_while_held) as f64),
            duration(ms * 1e6),
            count(results.failed_attempts as f64),
            percentiles_suffix(&results.back_us)
        );
    }
    text += &format!("{} sessions expired\n", count(results.sessions_expired as f64));
    text + &footer(results.status, &results.failures)
}

fn percentiles_suffix(times: &Times) -> String {
    times.percentiles().map_or_else(String::new, |times| format!(": {}", times.describe(["p50", "p99", "max"])))
}
