//! Results of `neighbours`: one row per load, the metrics for thresholds, and the summary.

use super::load::Load;
use crate::measurement::error_codes::format_errors;
use crate::results::metric::{Metric, Unit};
use crate::results::status::Status;
use crate::results::summary::footer;
use crate::results::threshold::Metrics;
use crate::units::{count, duration};
use loadgen_driver::times::Times;
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt::Write as _;

#[derive(Clone, Debug, Default, Serialize)]
pub struct NeighboursResults {
    pub status: Status,
    pub failures: Vec<String>,
    pub rows: Vec<Row>,
}

#[derive(Clone, Debug, Serialize)]
pub struct Row {
    pub load: Load,
    pub title: String,
    pub failures: Vec<String>,
    /// Length of the period in which the light client was measured.
    pub seconds: f64,
    /// Increase of the epoch.
    pub elections: i64,
    /// Connections that the heavy clients and the light client lost.
    pub connections_lost: u64,
    pub light_connections_lost: u64,
    /// Elections during setup and warm-up.
    pub setup_elections: i64,
    pub setup_connections_lost: u64,
    /// Error replies to all clients, by name.
    pub errors: BTreeMap<String, u64>,
    /// Latency of the light client's reads, from their scheduled time.
    pub read_us: Times,
    pub write_us: Times,
    /// Results of the loads count, list and write.
    pub heavy: Option<HeavyResults>,
    /// Time from the close requests or the session timeout until the ephemeral znodes were gone. `None` for other
    /// loads, and if the znodes outlasted `--timeout` or expired early.
    pub gone_ms: Option<f64>,
    /// CPU time of loadgen itself per second.
    pub loadgen_cores: f64,
}

/// Successful requests of the heavy clients, including those that were in flight at the end of the duration.
#[derive(Clone, Debug, Serialize)]
pub struct HeavyResults {
    pub operations: u64,
    pub per_second: f64,
    pub slowest_client_per_second: f64,
    /// Latency from sending, including the wait for the client's earlier requests.
    pub latency_us: Times,
}

impl NeighboursResults {
    pub fn add(&mut self, row: Row) {
        self.failures.extend(row.failures.iter().map(|failure| format!("{}: {failure}", row.load.name())));
        self.rows.push(row);
    }

    pub fn error_replies(&self) -> u64 {
        self.rows.iter().flat_map(|row| row.errors.values()).sum()
    }

    /// Returns the light client's latencies, with their tags for an HdrHistogram log.
    pub fn latencies(&self) -> Vec<(String, &Times)> {
        let tag = |row: &Row, kind: &str| format!("{}.{kind}", row.load.name());
        self.rows
            .iter()
            .flat_map(|row| [(tag(row, "read"), &row.read_us), (tag(row, "write"), &row.write_us)])
            .collect()
    }

    pub fn summary(&self, servers: &str) -> String {
        let mut text = format!("A light client and heavy clients at the leader of {servers}\n\n");
        if !self.rows.is_empty() {
            let headers = ["elections", "lost", "read p50", "p99", "max", "write p50", "p99", "max"];
            text += &table_line("load", headers.map(str::to_owned));
            self.rows.iter().for_each(|row| text += &table_line(row.load.name(), row.cells()));
            text.push('\n');
            self.rows.iter().for_each(|row| row.describe(&mut text));
        }
        text + &footer(self.status, &self.failures)
    }
}

fn table_line(name: &str, cells: impl IntoIterator<Item = String>) -> String {
    cells.into_iter().fold(format!("{name:<7}"), |line, cell| format!("{line}{cell:>11}")) + "\n"
}

impl Row {
    fn cells(&self) -> impl Iterator<Item = String> {
        let latency_cells = [&self.read_us, &self.write_us].map(|times| match times.percentiles() {
            Some(percentiles) => percentiles.cells(["p50", "p99", "max"]),
            None => ["-"; 3].map(str::to_owned),
        });
        [count(self.elections as f64), count(self.connections_lost as f64)].into_iter().chain(latency_cells.concat())
    }

    /// Appends what the heavy clients achieved, and anything unusual.
    fn describe(&self, text: &mut String) {
        let _ = writeln!(text, "{:<8}{}", self.load.name(), self.title);
        let mut note = |note: String| *text += &format!("{:<8}{note}\n", "");
        if let Some(heavy) = &self.heavy {
            let (all, slowest) = (count(heavy.per_second), count(heavy.slowest_client_per_second));
            let longest = heavy.latency_us.percentiles().map_or_else(|| "-".into(), |times| duration(times.max * 1e3));
            let cores = self.loadgen_cores;
            note(format!("{all}/s, slowest client {slowest}/s, max latency {longest}; loadgen used {cores:.2} cores"));
        }
        if let Some(ms) = self.gone_ms {
            let start = if self.load == Load::Expire { "the session timeout" } else { "the close requests" };
            note(format!("znodes deleted {} after {start}", duration(ms * 1e6)));
        }
        if !self.errors.is_empty() {
            note(format_errors(&self.errors));
        }
        let (elections, lost) = (self.setup_elections, self.setup_connections_lost);
        if elections > 0 || lost > 0 {
            note(format!("during setup and warm-up: elections {elections}, lost connections {lost}"));
        }
    }
}

impl Metrics for NeighboursResults {
    fn metrics() -> Vec<Metric> {
        let mut metrics = vec![
            Metric::sum("elections", "/rows/*/elections /rows/*/setup_elections"),
            Metric::sum("lost", "/rows/*/connections_lost /rows/*/setup_connections_lost"),
            Metric::sum("errors", "/rows/*/errors/*"),
            Metric::new("gone", "/rows/*/gone_ms", Unit::MILLIS),
        ];
        metrics.extend(Metric::latencies(&[("read", "/rows/*/read_us"), ("write", "/rows/*/write_us")]));
        metrics
    }
}
