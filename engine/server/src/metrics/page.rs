//! Text of the page `docs/metrics.md`: a test writes it, and compares it with the file.

use super::jmx::ATTRIBUTES;
use super::{Family, Series};
use std::fmt::Write;

const HEAD: &str = "\
# Metrics

<!-- Made by `WRITE_DOCS=1 cargo test -p ringkeeper --lib metrics` from engine/server/src/metrics; a test compares. -->

The server exports metrics at `/metrics` in Prometheus' text format, by the four-letter word `mntr`, and by the admin
command `monitor`. [Monitoring](monitoring.md) says how to turn them on, and which ones to watch.

The word `srst` and the admin command `stat_reset` set counters, summaries and histograms back to zero, which Prometheus
takes for a restart.
";

const OWN: &str = "
## Ringkeeper's own

Only `/metrics` has these. Times are in seconds.

";

const ZOOKEEPERS: &str = "
## ZooKeeper's names

`mntr` and `monitor` have these, too, `mntr` with `zk_` before the name. Quantiles of summaries are at most a quarter
too large.

";

const MNTR: &str = "
## Only in mntr and monitor

`mntr` has these with `zk_` before the name, `monitor` without. ZooKeeper lacks them.

| Name | Meaning |
|---|---|
";

/// Lines of mntr that ZooKeeper lacks, with their meaning.
pub(super) const OWN_LINES: [(&str, &str); 20] = [
    ("clock_difference_ms", "`ringkeeper_clock_difference_seconds` in milliseconds."),
    ("clock_us", "The server's clock at the answer, in microseconds since 1970."),
    ("connections_rejected_by_rate", "`ringkeeper_connections_closed_total` for `rate`."),
    ("impossible_requests_closed", "`ringkeeper_connections_closed_total` for `bad_length`."),
    ("leader_change_elect_us", "`ringkeeper_leader_change_seconds` for `elect`, in microseconds."),
    ("leader_change_first_commit_us", "`ringkeeper_leader_change_seconds` for `first_commit`, in microseconds."),
    ("leader_change_noticed_us", "`ringkeeper_leader_change_noticed_timestamp_seconds` in microseconds."),
    ("leader_change_synchronise_us", "`ringkeeper_leader_change_seconds` for `synchronise`, in microseconds."),
    ("long_iterations", "`ringkeeper_executor_long_iterations_total`, summed over the executors."),
    ("memory_limit", "`ringkeeper_memory_limit_bytes`."),
    ("memory_rejected_sessions", "`ringkeeper_connections_closed_total` for `memory`."),
    ("memory_rejected_writes", "`ringkeeper_requests_rejected_total` for `memory`."),
    ("memory_short", "`ringkeeper_memory_short`."),
    ("memory_used", "`ringkeeper_memory_used_bytes`."),
    ("process_resident_memory_bytes", "The metric of the same name."),
    ("runtime", "1 for io_uring, 0 for epoll. `monitor` has the word."),
    ("sessions_rejected", "`ringkeeper_connections_closed_total` for `sessions`."),
    ("slow_clients_closed", "`ringkeeper_connections_closed_total` for `not_reading`."),
    ("tls_certificate_expiry_seconds", "`ringkeeper_tls_certificate_expiry_seconds`."),
    ("watches_rejected", "`ringkeeper_requests_rejected_total` for `watches`."),
];

const BEANS: &str = "
## Names of the JMX exporter

These gauges are attributes of ZooKeeper's beans, for dashboards that ask for them. In an ensemble they have the labels
`server_id` and `member_type` (`Leader`, `Follower`, `Observer` or `ReadOnlyServer`). A server without a leader has none
of them, unless it serves read-only clients.

| Name | Same value as |
|---|---|
";

const PROCESS: &str = "
## Process

Prometheus' client libraries have the same names for every process.

";

const MISSING: &str = "
## Missing metrics of ZooKeeper

`/metrics`, `mntr` and `monitor` lack these: a 0 would look like a measurement.

| ZooKeeper's metrics | Here |
|---|---|
";

/// Returns the page. `families` are all metrics that any server has, each with at least one series; `missing` are groups
/// of ZooKeeper's metrics that this server lacks, each with what to use instead.
pub(super) fn page(families: &[Family], missing: &[(&str, Vec<&str>)]) -> String {
    let mut page = HEAD.to_owned();
    let is_own = |name: &str| name.starts_with("ringkeeper_");
    let is_of_beans = |name: &str| name.starts_with("zookeeper_");
    let is_of_process = |name: &str| name.starts_with("process_");
    table(&mut page, OWN, families, is_own);
    table(&mut page, ZOOKEEPERS, families, |name| !is_own(name) && !is_of_beans(name) && !is_of_process(name));
    page.push_str(MNTR);
    OWN_LINES.iter().for_each(|(name, meaning)| row(&mut page, &[&format!("`{name}`"), meaning]));
    page.push_str(BEANS);
    ATTRIBUTES.iter().for_each(|(name, gauge)| row(&mut page, &[&format!("`{name}`"), &format!("`{gauge}`")]));
    table(&mut page, PROCESS, families, is_of_process);
    page.push_str(MISSING);
    for (instead, names) in missing {
        let names: Vec<String> = names.iter().map(|name| format!("`{name}`")).collect();
        row(&mut page, &[&names.join(", "), instead]);
    }
    page
}

/// Adds a section with the chosen families, by name.
fn table(page: &mut String, head: &str, families: &[Family], is_chosen: impl Fn(&str) -> bool) {
    page.push_str(head);
    page.push_str("| Name | Kind | Meaning |\n|---|---|---|\n");
    let mut chosen: Vec<&Family> = families.iter().filter(|family| is_chosen(family.name)).collect();
    chosen.sort_unstable_by_key(|family| family.name);
    chosen.iter().for_each(|family| row(page, &[&format!("`{}`", family.name), &kind(family), family.help]));
}

fn row(page: &mut String, cells: &[&str]) {
    let _ = writeln!(page, "| {} |", cells.join(" | "));
}

/// Returns the type, and the labels that distinguish the series.
fn kind(family: &Family) -> String {
    let labels = match &family.series {
        Series::Counter(all) | Series::Gauge(all) => all.first().map(|(labels, _)| labels),
        Series::Histogram(all, _) => all.first().map(|(labels, _)| labels),
        Series::Summary(..) => Some(&Vec::new()),
    };
    let labels = labels.unwrap_or_else(|| panic!("{} needs a series, which has its labels", family.name));
    let names: Vec<String> = labels.iter().map(|(name, _)| format!("`{name}`")).collect();
    let by = if names.is_empty() { "" } else { " by " };
    format!("{}{by}{}", family.series.kind(), names.join(", "))
}
