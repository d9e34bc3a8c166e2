//! ZooKeeper's gauges, with which the response to mntr begins.

use crate::metrics::decimals;
use crate::model::{Mode, ServerStatus};
use ringkeeper_core::zab::LearnerStatus;
use std::fmt::Display;

/// One of ZooKeeper's gauges.
pub struct Gauge {
    pub name: &'static str,
    pub help: &'static str,
    /// The value, formatted as mntr shows it.
    pub value: String,
}

impl Gauge {
    /// Returns the value as a number. All gauges of this module have one.
    pub(crate) fn number(&self) -> Option<f64> {
        self.value.parse().ok()
    }
}

/// Returns the gauges in the order of ZooKeeper's mntr, followed by those of a leader and, in an ensemble,
/// `quorum_size`.
pub fn gauges(server: &ServerStatus) -> Vec<Gauge> {
    let clients = &server.clients;
    let descriptors = &server.process.descriptors;
    let latency = &clients.latency;
    let responses = &clients.response_size;
    let rows: &[(_, _, &dyn Display)] = &[
        ("ephemerals_count", "Number of ephemeral znodes.", &server.tree.ephemeral_count),
        ("num_alive_connections", "Open client connections.", &clients.alive_connections),
        ("avg_latency", "Mean request latency, in milliseconds.", &decimals(latency.avg_us / 1000.0)),
        ("outstanding_requests", "Requests awaiting a response.", &clients.outstanding),
        ("znode_count", "Number of znodes. As in ZooKeeper, the root counts twice.", &server.zookeeper_node_count()),
        ("global_sessions", "Sessions in the ensemble.", &clients.global_sessions),
        (
            "non_mtls_remote_conn_count",
            "Plaintext connections from remote hosts since startup. Counted only if TLS is enabled.",
            &server.measures.sockets.plain_remote,
        ),
        ("last_client_response_size", "Size of the last response, in bytes.", &responses.last),
        ("packets_sent", "Responses and watch events sent.", &clients.sent),
        ("packets_received", "Requests received.", &clients.received),
        ("max_client_response_size", "Size of the largest response, in bytes.", &responses.max),
        (
            "connection_drop_probability",
            "Always 0: connection_throttle_tokens applies a rate limit instead of dropping connections at random.",
            &"0.0",
        ),
        ("watch_count", "Watches set by this server's clients.", &clients.watch_count),
        ("auth_failed_count", "Failed authentications.", &clients.auth_failed),
        ("min_latency", "Minimum request latency, in milliseconds.", &(latency.min_us / 1000)),
        ("max_file_descriptor_count", "Maximum number of open file descriptors.", &descriptors.max),
        ("approximate_data_size", "Total size of all znode paths and data, in bytes.", &server.tree.data_size),
        ("open_file_descriptor_count", "Open file descriptors.", &descriptors.open),
        ("local_sessions", "Local sessions, which exist only on this server.", &clients.local_sessions),
        ("uptime", "Milliseconds since the server started.", &server.process.uptime_ms),
        ("max_latency", "Maximum request latency, in milliseconds.", &(latency.max_us / 1000)),
        ("outstanding_tls_handshake", "TLS handshakes in progress.", &server.measures.handshakes),
        ("min_client_response_size", "Size of the smallest response, in bytes.", &responses.min),
        (
            "non_mtls_local_conn_count",
            "Plaintext connections from the local host since startup. Counted only if TLS is enabled.",
            &server.measures.sockets.plain_local,
        ),
    ];
    let mut all: Vec<Gauge> =
        rows.iter().map(|&(name, help, value)| Gauge { name, help, value: value.to_string() }).collect();
    if server.mode == Mode::Leader {
        all.extend(leader_gauges(server));
    }
    if let Some(members) = &server.consensus.members {
        all.push(Gauge {
            name: "quorum_size",
            help: "Number of voters. Only in an ensemble.",
            value: members.voters().count().to_string(),
        });
    }
    all
}

fn leader_gauges(server: &ServerStatus) -> [Gauge; 9] {
    let count = |predicate: &dyn Fn(&LearnerStatus) -> bool| {
        server.consensus.learners.iter().filter(|learner| predicate(&learner.status)).count().to_string()
    };
    let observes = |learner: &LearnerStatus| !learner.votes && server.is_member(learner.id);
    let sizes = server.consensus.proposal_size;
    [
        ("learners", "On the leader: connected learners (followers and observers).", count(&|_| true)),
        (
            "synced_followers",
            "On the leader: voting followers that have caught up.",
            count(&|learner| learner.votes && learner.up_to_date),
        ),
        (
            "synced_non_voting_followers",
            "On the leader: learners that have caught up but are not members of the ensemble.",
            count(&|learner| !server.is_member(learner.id) && learner.up_to_date),
        ),
        (
            "synced_observers",
            "On the leader: observers that have caught up.",
            count(&|learner| observes(learner) && learner.up_to_date),
        ),
        ("pending_syncs", "On the leader: learners that are still catching up.", count(&|learner| !learner.up_to_date)),
        (
            "leader_uptime",
            "On the leader: milliseconds since it became leader.",
            server.consensus.role_duration_ms.to_string(),
        ),
        ("last_proposal_size", "On the leader: size of the last transaction, in bytes.", sizes.last.to_string()),
        ("max_proposal_size", "On the leader: size of the largest transaction, in bytes.", sizes.max.to_string()),
        ("min_proposal_size", "On the leader: size of the smallest transaction, in bytes.", sizes.min.to_string()),
    ]
    .map(|(name, help, value)| Gauge { name, help, value })
}
