//! Exports the gauges again, under the names that the JMX exporter gives to the attributes of ZooKeeper's beans:
//! dashboards of Kafka's distributions use these. (Source: the exporter's configurations that Strimzi and Confluent
//! publish. If the two differ, a gauge has both names. Labels are Confluent's; Strimzi's dashboards use none.)

use super::family::{Family, Labels, Series};
use super::zookeeper::Gauge;
use crate::model::{Mode, ServerStatus};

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

pub(super) fn families(server: &ServerStatus, gauges: &[Gauge]) -> Vec<Family> {
    let labels = labels(server);
    let family = |(name, source): (&'static str, &str)| {
        let gauge = gauges.iter().find(|gauge| gauge.name == source);
        // A server without a leader has no such beans, unless it is read-only.
        let value = if server.serves_reads { gauge.and_then(Gauge::number) } else { None };
        let series = value.map(|value| (labels.clone(), value));
        let help = "ZooKeeper MBean attribute, under the JMX exporter's name.";
        Family { name, help, series: Series::Gauge(series.into_iter().collect()) }
    };
    ATTRIBUTES.into_iter().map(family).collect()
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
