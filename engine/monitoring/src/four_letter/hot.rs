//! The four-letter words hotp and hotc: the most requested paths, and the busiest clients. ZooKeeper lacks them.

use crate::model::{ClientLoad, Namespace, ServerStatus};
use ringkeeper_core::frontend::{HotPath, HotPaths, SAMPLE};
use ringkeeper_core::text::escape_controls;

/// Maximum number of paths in a response.
const MAX_PATHS: usize = 50;

/// Path with its request rates. They are estimates: only samples that were certainly of this path count.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct HotRate {
    pub path: HotPath,
    pub reads_per_second: f64,
    pub writes_per_second: f64,
}

/// Returns up to `MAX_PATHS` paths with the most requests, the most frequent first.
pub(crate) fn rates(hot: &HotPaths) -> Vec<HotRate> {
    let seconds = hot.period.as_secs_f64();
    // One request in `SAMPLE` is sampled. Rates are rounded to one decimal.
    let rate = |samples: u64| match seconds > 0.0 {
        true => (samples as f64 * f64::from(SAMPLE) / seconds * 10.0).round() / 10.0,
        false => 0.0,
    };
    let with_rates =
        |path: HotPath| HotRate { reads_per_second: rate(path.reads), writes_per_second: rate(path.writes), path };
    hot.clone().hottest().into_iter().take(MAX_PATHS).map(with_rates).collect()
}

/// hotp: a line of column names, then reads per second, writes per second and path, separated by tabs. The path extends
/// to the end of its line. Paths with a single sample are left out, since it says nothing about the rate.
///
/// `hotp --usage` adds an empty line, and a table of the largest namespaces.
pub(super) fn hotp(server: &ServerStatus, out: &mut String) {
    line!(out, "reads_per_second\twrites_per_second\tpath");
    let significant = rates(&server.clients.hot).into_iter().filter(|rate| rate.path.samples() > 1);
    for HotRate { path, reads_per_second, writes_per_second } in significant {
        line!(out, "{reads_per_second}\t{writes_per_second}\t{}", escape_controls(&path.path));
    }
    let Some(namespaces) = &server.tree.namespaces else { return };
    line!(out, "\nznodes\tbytes\treads_per_second\twrites_per_second\tpath");
    for Namespace { path, usage, requests } in namespaces {
        let [reads, writes] = requests.per_second;
        line!(out, "{}\t{}\t{reads:.1}\t{writes:.1}\t{}", usage.znodes, usage.bytes, escape_controls(path));
    }
}

/// hotc: a line of column names, then the busiest client addresses with their load and connections, separated by tabs.
pub(super) fn hotc(server: &ServerStatus, out: &mut String) {
    line!(out, "estimated_load\tconnections\taddress");
    for ClientLoad { address, connections, load } in &server.clients.busiest_clients {
        line!(out, "{load}\t{connections}\t{address}");
    }
}
