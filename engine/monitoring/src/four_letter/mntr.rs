//! The four-letter word mntr: one metric per line, as `zk_<name>`, a tab and the value.

use crate::metrics::{DetailLevel, Family, Labels, Series, Unit, decimals};
use crate::model::{Mode, ServerStatus};
use crate::{metrics, version};
use ringkeeper_core::histogram::Histogram;
use ringkeeper_core::text::escape_controls;
use ringkeeper_runtime::Runtime;

/// A metric's name without the prefix `zk_`, and its formatted value.
pub(super) type MntrLine = (String, String);

pub(super) fn mntr(server: &ServerStatus, out: &mut String) {
    let mut values = mntr_values(server);
    if server.has_clickhouse_form() {
        super::clickhouse::adapt_mntr(server, &mut values);
    }
    for (name, value) in values {
        // Monitoring agents expect numbers, except for versions and states.
        let value = if name == "runtime" { u8::from(value == Runtime::Glommio.name()).to_string() } else { value };
        line!(out, "zk_{}\t{value}", escape_controls(&name));
    }
}

/// Returns names and values for mntr, before it adds the prefix, turns `runtime` into a number, and applies ClickHouse
/// Keeper's form.
pub fn mntr_values(server: &ServerStatus) -> Vec<MntrLine> {
    let mut lines = vec![
        ("version".to_owned(), version::zookeeper().to_owned()),
        ("server_state".to_owned(), server.mode.name().to_owned()),
    ];
    lines.extend(peer_state(server).map(|state| ("peer_state".to_owned(), state.to_owned())));
    if server.mode == Mode::Observer
        && let Some(source) = server.consensus.source
    {
        lines.push(("observer_master_id".to_owned(), source.0.to_string()));
    }
    lines.extend(metrics::gauges(server).into_iter().map(|gauge| (gauge.name.to_owned(), gauge.value)));
    metrics::zookeeper_families(server).iter().for_each(|family| add_family(family, &mut lines));
    if !server.process.runtime.is_empty() {
        lines.push(("runtime".to_owned(), server.process.runtime.to_owned()));
    }
    lines.extend(server.metrics.iter().map(|(name, count)| (name.clone(), count.to_string())));
    lines
}

/// Returns ZooKeeper's term for the state of an ensemble's member.
fn peer_state(server: &ServerStatus) -> Option<&'static str> {
    match server.mode {
        Mode::Leader => Some("leading - broadcast"),
        Mode::Follower => Some("following - broadcast"),
        Mode::Observer => Some("observing - broadcast"),
        Mode::Standalone | Mode::ReadOnly => None,
    }
}

fn add_family(family: &Family, lines: &mut Vec<MntrLine>) {
    match &family.series {
        Series::Counter(numbers) | Series::Gauge(numbers) => {
            // The label's value stands before the metric's name.
            let name =
                |labels: &Labels| labels.iter().map(|(_, value)| format!("{value}_")).collect::<String>() + family.name;
            lines.extend(numbers.iter().map(|(labels, number)| (name(labels), format!("{number:.0}"))));
        }
        Series::Summary(histogram, unit, detail) => add_summary(family.name, &histogram.all, *unit, *detail, lines),
        Series::Histogram(..) => {}
    }
}

/// Adds five lines for a distribution, and four quantiles at [`DetailLevel::Advanced`]. ZooKeeper counts whole
/// milliseconds.
fn add_summary(name: &str, histogram: &Histogram, unit: Unit, detail: DetailLevel, lines: &mut Vec<MntrLine>) {
    let integer = |value: u128| format!("{:.0}", unit.convert(value as f64).floor());
    let mut add = |prefix: &str, value: String| lines.push((format!("{prefix}_{name}"), value));
    add("avg", decimals(unit.convert(histogram.mean())));
    add("min", integer(histogram.min().into()));
    add("max", integer(histogram.max().into()));
    add("cnt", histogram.count().to_string());
    add("sum", integer(histogram.sum()));
    if detail == DetailLevel::Advanced {
        for (prefix, quantile) in [("p50", 0.5), ("p95", 0.95), ("p99", 0.99), ("p999", 0.999)] {
            add(prefix, integer(histogram.quantile(quantile).into()));
        }
    }
}
