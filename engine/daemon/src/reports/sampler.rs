//! The `reports` thread, which does the work for [`Reports`] that has to wait for the executors. Its periodic samples
//! also advance the window of the quantile metrics, and reveal leaks, and sequence numbers that are running out.

use super::clients::Ranking;
use super::growth::{Growth, Sizes};
use super::report::{Reporter, Usage};
use super::sequences::SequenceWarnings;
use super::{PeerResponse, Reports, encode, run_query};
use crate::executor::{Executors, ServerContext};
use ringkeeper_config::Admin;
use ringkeeper_core::peer::ConsoleMessage;
use ringkeeper_core::tree;
use ringkeeper_core::work::{self, Work};
use ringkeeper_event_loop::REPLICA;
use ringkeeper_monitoring::{Needs, TreeStatus};
use rustix::fs::statvfs;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

/// Time between two reports.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);
/// Number of reports between two points of the history.
const REPORTS_PER_POINT: u32 = 5;
/// Timeout for the responses of the executors.
const EXECUTOR_TIMEOUT: Duration = Duration::from_secs(5);

/// Starts the thread that makes the reports of this server, and responds to the others' queries.
pub(crate) fn start(
    reports: Arc<Reports>,
    context: Arc<ServerContext>,
    executors: Executors,
    admin: &Admin,
) -> io::Result<()> {
    let mut reporter = Reporter::new(admin);
    let needs = Needs { metrics: true, ..Needs::default() };
    thread::Builder::new().name("reports".to_owned()).spawn(move || {
        reports.responder.get_or_init(thread::current);
        let mut published = 0u32;
        let mut next_report_at = Instant::now() + REPORT_INTERVAL;
        let mut ranking = Ranking::new(Instant::now());
        let mut sequences = SequenceWarnings::default();
        let mut growth = Growth::default();
        loop {
            // Waiting for an executor also parks this thread, and may have consumed the wake-up of a query.
            if reports.incoming.is_empty() {
                thread::park_timeout(next_report_at.saturating_duration_since(Instant::now()));
            }
            respond_to_peers(&reports, &context, &executors);
            if Instant::now() < next_report_at {
                continue;
            }
            next_report_at = Instant::now() + REPORT_INTERVAL;
            if !context.progress.is_started() {
                continue;
            }
            rank_clients(&reports, &mut ranking, &executors);
            let Some(server) = executors.query(needs, None).wait(EXECUTOR_TIMEOUT) else { continue };
            context.quantile_window.lock().observe(&server);
            sequences.warn(Instant::now(), &server.tree.highest_sequences);
            // What a server loads or catches up with is no growth.
            if server.serving {
                let fastest = find_growth(&mut growth, &server.tree, &reports, &context, &executors);
                context.live.report_fastest_growing(fastest);
            }
            let server = context.add_process_status(server, Needs::default());
            let disk = disk_usage(&context.data.log_dir);
            let now = Instant::now();
            reports.publish(reporter.sample(&context, &server, disk, now), now);
            published += 1;
            if published.is_multiple_of(REPORTS_PER_POINT) {
                reports.add_history_point(now);
            }
        }
    })?;
    Ok(())
}

fn respond_to_peers(reports: &Reports, context: &ServerContext, executors: &Executors) {
    while let Some((from, query)) = reports.incoming.pop() {
        if let Some(response) = run_query(context, executors, &query.kind()) {
            let response = PeerResponse { number: query.number, ..response };
            reports.outgoing.push((from, encode(ConsoleMessage::Response, &response)));
            executors.wake(REPLICA);
        }
    }
}

fn rank_clients(reports: &Reports, ranking: &mut Ranking, executors: &Executors) {
    let usage = executors.reader("client ranking", EXECUTOR_TIMEOUT).read_each(|frontend, budget| {
        let usage = frontend.usage();
        budget.charge(usage.iter().map(|address| 1 + address.connections as Work).sum::<Work>() * work::NODE);
        usage
    });
    if let Some(usage) = usage {
        let ranked = ranking.sample(Instant::now(), &usage);
        *reports.busiest_clients.lock() = ranked;
    }
}

/// Returns the namespace that has grown most, unless the tree is too small to explain a high memory usage.
fn find_growth(
    growth: &mut Growth,
    tree: &TreeStatus,
    reports: &Reports,
    context: &ServerContext,
    executors: &Executors,
) -> Option<String> {
    let total = tree::Usage { znodes: tree.node_count as i64, bytes: tree.data_size as i64 }.memory();
    let memory = context.live.memory();
    if total.unsigned_abs() < memory.limit / 10 {
        *growth = Growth::default();
        return None;
    }
    let largest = executors.reader("namespace listing", EXECUTOR_TIMEOUT).largest_namespaces()?;
    let sizes = Sizes { total, largest: largest.into_iter().map(|(path, usage)| (path, usage.memory())).collect() };
    // Servers would otherwise keep confirming each other after the leak is gone.
    let named = if memory.is_high() { reports.growing_paths_of_peers() } else { Vec::new() };
    growth.sample(&sizes, memory.limit.cast_signed(), named)
}

/// Returns the usage of the file system of `dir`, without the blocks reserved for root. If it is unknown, the
/// limit is 0, because earlier releases cannot parse a report in which the field is null.
fn disk_usage(dir: &Path) -> Usage {
    let Ok(space) = statvfs(dir) else { return Usage::default() };
    let used_blocks = space.f_blocks - space.f_bfree;
    Usage { used: used_blocks * space.f_frsize, limit: (used_blocks + space.f_bavail) * space.f_frsize }
}
