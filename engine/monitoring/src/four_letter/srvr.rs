//! The four-letter words srvr, stat and hash: the server's role and counters, and the digest of its tree.

use super::cons::{Detail, write_connections};
use crate::metrics::decimals;
use crate::model::{Latency, Mode, ServerStatus};
use crate::version;
use ringkeeper_config::keys;
use ringkeeper_core::text::{MemberIds, Notice};
use std::collections::BTreeSet;

pub(super) fn srvr(server: &ServerStatus, out: &mut String) {
    write_version(server, out);
    write_counters(server, out);
    write_notices(server, out);
    if let Some(ids) = member_ids(server) {
        line!(out, "{ids}");
    }
}

/// Returns the line with the IDs of the members. ZooKeeper has no such line, so it appears only if there is a problem,
/// or if `ringkeeper status` may lack the port or the credentials to query each member.
fn member_ids(server: &ServerStatus) -> Option<MemberIds> {
    let all = &server.consensus.members.as_ref()?.all;
    let server_id = server.consensus.server_id;
    let learners = server.consensus.learners.iter().map(|learner| &learner.status);
    let present: BTreeSet<u8> =
        learners.filter(|learner| learner.up_to_date).map(|learner| learner.id.0).chain([server_id]).collect();
    let members: Vec<u8> = all.iter().map(|member| member.id).collect();
    let absent = members.iter().copied().filter(|id| server.mode == Mode::Leader && !present.contains(id)).collect();
    let ids = MemberIds { server_id, members, absent };

    let is_secured = server.clients.secure_client_port.is_some()
        || [&keys::SESSION_REQUIRE_SASL, &keys::ENFORCE_AUTH].iter().any(|key| server.settings.is_on(key));
    (is_secured || !ids.absent.is_empty() || !ids.is_member()).then_some(ids)
}

pub(super) fn stat(server: &ServerStatus, out: &mut String) {
    write_version(server, out);
    line!(out, "Clients:");
    write_connections(server, Detail::Brief, out);
    write_counters(server, out);
    write_notices(server, out);
}

pub(super) fn hash(server: &ServerStatus, out: &mut String) {
    for (zxid, digest) in &server.tree.digests {
        line!(out, "{:x}: {digest}", zxid.0);
    }
}

fn write_version(server: &ServerStatus, out: &mut String) {
    line!(out, "Zookeeper version: {}", version::zookeeper());
    if server.mode == Mode::ReadOnly {
        line!(out, "READ-ONLY mode; serving only read-only clients");
    }
}

fn write_counters(server: &ServerStatus, out: &mut String) {
    let Latency { min_us, avg_us, max_us } = server.clients.latency;
    line!(out, "Latency min/avg/max: {}/{}/{}", min_us / 1000, decimals(avg_us / 1000.0), max_us / 1000);
    line!(out, "Received: {}", server.clients.received);
    line!(out, "Sent: {}", server.clients.sent);
    line!(out, "Connections: {}", server.clients.alive_connections);
    line!(out, "Outstanding: {}", server.clients.outstanding);
    line!(out, "Zxid: {}", server.tree.zxid);
    line!(out, "Mode: {}", server.mode.name());
    line!(out, "Node count: {}", server.zookeeper_node_count());
    if server.mode == Mode::Leader {
        let sizes = server.consensus.proposal_size;
        line!(out, "Proposal sizes last/min/max: {}/{}/{}", sizes.last, sizes.min, sizes.max);
    }
}

/// ZooKeeper has no such lines. They appear only while something needs attention.
fn write_notices(server: &ServerStatus, out: &mut String) {
    server.warnings.iter().for_each(|warning| line!(out, "{}", Notice::Warning(warning)));
    server.notes.iter().for_each(|note| line!(out, "{}", Notice::Note(note)));
    if server.consensus.is_upgrade_pending {
        line!(out, "{}", Notice::UpgradePending);
    }
    if server.consensus.is_takeover_pending && server.serving {
        line!(out, "{}", Notice::TakeoverPending);
    }
}
