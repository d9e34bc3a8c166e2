//! Exports the gauges again, under the names that the JMX exporter gives to the attributes of ZooKeeper's beans:
//! dashboards of Kafka's distributions use these. (Source: the exporter's configurations that Strimzi and Confluent
//! publish. If the two differ, a gauge has both names. Labels are Confluent's; Strimzi's dashboards use none.)

use super::family::{Family, Labels, Series};
use super::zookeeper::Gauge;
use crate::model::{Mode, ServerStatus};
use ringkeeper_config::key_type::Key;
use ringkeeper_config::keys;

/// Names of attributes, each with the gauge that has its value.
pub(super) const ATTRIBUTES: [(&str, &str); 13] = [
    ("zookeeper_avgrequestlatency", "avg_latency"),
    ("zookeeper_inmemorydatatree_nodecount", "znode_count"),
    ("zookeeper_inmemorydatatree_watchcount", "watch_count"),
    ("zookeeper_maxrequestlatency", "max_latency"),
    ("zookeeper_minrequestlatency", "min_latency"),
    ("zookeeper_nodecount", "znode_count"),
    ("zookeeper_numaliveconnections", "num_alive_connections"),
    ("zookeeper_outstandingrequests", "outstanding_requests"),
    ("zookeeper_packetsreceived", "packets_received"),
    ("zookeeper_packetssent", "packets_sent"),
    ("zookeeper_quorumsize", "quorum_size"),
    ("zookeeper_status_quorumsize", "quorum_size"),
    ("zookeeper_watchcount", "watch_count"),
];

/// Names of attributes, each with the setting that has its value. Confluent's dashboard combines them with the gauges.
pub(super) const SETTINGS: [(&str, &Key); 2] =
    [("zookeeper_maxclientcnxnsperhost", &keys::MAX_CLIENT_CNXNS), ("zookeeper_ticktime", &keys::TICK_TIME)];

pub(super) fn families(server: &ServerStatus, gauges: &[Gauge]) -> Vec<Family> {
    let labels = labels(server);
    let gauge = |source: &str| gauges.iter().find(|gauge| gauge.name == source).and_then(Gauge::number);
    let measured = ATTRIBUTES.map(|(name, source)| (name, gauge(source)));
    let configured = SETTINGS.map(|(name, key)| (name, Some(server.settings.int(key) as f64)));
    let family = |(name, value): (&'static str, Option<f64>)| {
        // A server without a leader has no such beans, unless it is read-only.
        let series = value.filter(|_| server.serves_reads).map(|value| (labels.clone(), value));
        let help = "ZooKeeper MBean attribute, under the JMX exporter's name.";
        Family { name, help, series: Series::Gauge(series.into_iter().collect()) }
    };
    measured.into_iter().chain(configured).map(family).collect()
}

/// Returns labels with the server's ID in its ensemble and its role there; none for a standalone server.
fn labels(server: &ServerStatus) -> Labels {
    let member_type = match server.mode {
        Mode::Standalone => return Labels::new(),
        Mode::Leader => "Leader",
        Mode::Follower => "Follower",
        Mode::Observer => "Observer",
        Mode::ReadOnly => "ReadOnlyServer",
    };
    vec![("server_id", server.consensus.server_id.to_string()), ("member_type", member_type.to_owned())]
}
