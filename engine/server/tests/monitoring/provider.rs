//! Compares our metrics with those of ZooKeeper's Prometheus provider. `provider.txt` has the names, types and labels
//! of its metrics, and says which are served here, too, and what there is instead of the others.

use crate::support::client::Client;
use crate::support::ensemble::{Ensemble, Plan};
use crate::support::http::get;
use crate::support::server::ADMIN;
use std::collections::{BTreeMap, BTreeSet};

const LIST: &str = include_str!("../../../monitoring/src/metrics/provider.txt");

/// Type and labels by name. Quantiles are labels with their values.
type Metrics<'a> = BTreeMap<&'a str, (&'a str, BTreeSet<&'a str>)>;

/// Returns the listed metrics that are served here, or those that are not.
fn listed(served: bool) -> Metrics<'static> {
    let mut counts = false;
    let mut all = Metrics::new();
    for line in LIST.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        if let Some(heading) = line.strip_prefix("= ") {
            counts = (heading == "served") == served;
        } else if counts {
            let mut words = line.split(' ');
            let (name, kind) = (words.next().unwrap(), words.next().expect(line));
            assert!(all.insert(name, (kind, words.collect())).is_none(), "{name} twice");
        }
    }
    all
}

/// Returns the metrics in a server's response.
fn parse(text: &str) -> Metrics<'_> {
    let types = text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '));
    let mut all: Metrics<'_> = types.map(|(name, kind)| (name, (kind, BTreeSet::new()))).collect();
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        let Some((name, rest)) = line.split_once('{') else { continue };
        let Some((_, labels)) = all.get_mut(name) else { continue };
        let (pairs, _) = rest.rsplit_once('}').expect(line);
        // Values of these metrics have no commas.
        for pair in pairs.split(',') {
            labels.insert(if pair.starts_with("quantile=") { pair } else { pair.split('=').next().expect(line) });
        }
    }
    all
}

#[test]
fn every_zookeeper_prometheus_metric_is_served_or_listed_as_absent() {
    let ensemble = Ensemble::of(&Plan { observers: 1, settings: &[ADMIN], ..Plan::default() });
    let mut client = Client::connect(ensemble[ensemble.leader()].addr());
    for (path, data) in [
        ("/app", ""),
        ("/zookeeper/quota/app", ""),
        ("/zookeeper/quota/app/zookeeper_limits", "count=9,bytes=999"),
        ("/zookeeper/quota/app/zookeeper_stats", "count=1,bytes=0"),
    ] {
        client.create(path, data.as_bytes(), 0).unwrap();
    }
    ensemble.wait_until_equal();
    let responses: Vec<_> = ensemble.iter().map(|server| get(server.admin(), "/metrics")).collect();
    let mut ours = Metrics::new();
    for (name, (kind, labels)) in responses.iter().flat_map(|response| parse(response.text())) {
        ours.entry(name).or_insert((kind, BTreeSet::new())).1.extend(labels);
    }
    let counters = ours.iter().filter(|(name, (kind, _))| *kind == "counter" && !name.ends_with("_total"));
    for name in counters.map(|(name, _)| *name).collect::<Vec<_>>() {
        let with_suffix = ours.remove(format!("{name}_total").as_str());
        assert_eq!(with_suffix.as_ref(), ours.get(name), "{name} under the name of ZooKeeper 3.10");
    }
    let (served, absent) = (listed(true), listed(false));
    // This metric has labels only after a refused write, which this test does not make.
    let never = "quota_exceeded_error_per_namespace";
    let differs = |(name, theirs): &(&&str, &(&str, BTreeSet<&str>))| {
        let ours = ours.get(*name);
        ours != Some(theirs) && !(**name == never && ours.is_some_and(|ours| ours.0 == theirs.0))
    };
    let wrong: Vec<_> = served.iter().filter(differs).map(|(name, theirs)| (name, theirs, ours.get(name))).collect();
    assert!(wrong.is_empty(), "name, ZooKeeper's, ours: {wrong:#?}");
    let own =
        |name: &str| name.starts_with("ringkeeper_") || name.starts_with("zookeeper_") || name == "process_threads";
    let unknown: Vec<_> = ours.keys().filter(|name| !served.contains_key(*name) && !own(name)).collect();
    assert!(unknown.is_empty(), "not on the list as served: {unknown:?}; absent are {:?}", absent.keys());
    let page = include_str!("../../../../docs/reference/metrics.md");
    let undocumented: Vec<_> = ours.keys().filter(|name| !page.contains(&format!("`{name}`"))).collect();
    assert!(undocumented.is_empty(), "docs/reference/metrics.md lacks {undocumented:?}");
}

/// The manual names each metric that is missing here.
#[test]
fn manual_lists_every_absent_metric() {
    let page = include_str!("../../../../docs/reference/metrics.md");
    let missing: Vec<&str> = listed(false).into_keys().filter(|name| !page.contains(&format!("`{name}`"))).collect();
    assert_eq!(missing, Vec::<&str>::new(), "docs/reference/metrics.md lacks them");
}

/// Returns true if a line of ZooKeeper's mntr (`zk_avg_1_ack_latency`) belongs to a metric that is not served here.
pub fn is_left_out(line: &str) -> bool {
    const PARTS: [&str; 9] = ["avg_", "min_", "max_", "cnt_", "sum_", "p50_", "p95_", "p99_", "p999_"];
    let name = line.strip_prefix("zk_").unwrap_or(line);
    let name = PARTS.iter().find_map(|part| name.strip_prefix(part)).unwrap_or(name);
    // The key of a value stands before the metric's name.
    let of_metric = |(metric, (_, labels)): (&str, &(&str, BTreeSet<&str>))| {
        name == metric || labels.contains("key") && name.strip_suffix(metric).is_some_and(|of| of.ends_with('_'))
    };
    !listed(true).contains_key(name) && listed(false).iter().any(|(metric, form)| of_metric((*metric, form)))
}
