//! ClickHouse Keeper's four-letter responses, for its operators and for ClickHouse's table `system.zookeeper_info`.

use super::mntr::MntrLine;
use crate::model::{Mode, ServerStatus};
use ringkeeper_config::keys;
use ringkeeper_core::ids::Zxid;
use ringkeeper_core::jute::clickhouse::Feature;

/// Version of the protocol that ClickHouse Keeper states.
pub(super) const API_VERSION: &str = "2";

/// ftfl: the extensions of the protocol, with 1 for those that clients may use.
pub(super) fn ftfl(server: &ServerStatus, out: &mut String) {
    for feature in Feature::ALL {
        line!(out, "{}\t{}", feature.name(), u8::from(server.clients.features.has(feature)));
    }
}

/// csnp: the last applied zxid. The snapshot that this word requests includes at least that transaction.
pub(super) fn csnp(server: &ServerStatus, out: &mut String) {
    out.push_str(&server.tree.zxid.0.to_string());
}

/// lgif: positions in the log. Keeper counts entries; here the numbers are zxids, and their epochs.
pub(super) fn lgif(server: &ServerStatus, out: &mut String) {
    if server.has_clickhouse_form() {
        // Zxids have gaps between epochs, so this is a lower bound.
        let first = Zxid(server.storage.log_base.0 + 1).min(server.storage.logged);
        line!(out, "first_log_idx\t{}", first.0);
        line!(out, "first_log_term\t{}", first.epoch().0);
    }
    line!(out, "last_log_idx\t{}", server.storage.logged.0);
    line!(out, "last_log_term\t{}", server.storage.logged.epoch().0);
    line!(out, "last_committed_log_idx\t{}", server.tree.zxid.0);
    if server.has_clickhouse_form() {
        // A server answers only after it has caught up, and applies each commit as soon as it learns of it.
        line!(out, "leader_committed_log_idx\t{}", server.tree.zxid.0);
        line!(out, "target_committed_log_idx\t{}", server.tree.zxid.0);
    }
    line!(out, "last_snapshot_idx\t{}", server.storage.newest_snapshot.map_or(0, |zxid| zxid.0));
}

/// dirs: the sizes of the directories, under Keeper's names.
pub(super) fn dirs(server: &ServerStatus, out: &mut String) {
    line!(out, "snapshot_dir_size: {}", server.storage.directories.data_bytes);
    line!(out, "log_dir_size: {}", server.storage.directories.log_bytes);
}

/// Brings the values of mntr into Keeper's form. ClickHouse fails on a fraction, and its operator discards the response
/// of a leader without `followers`.
pub(super) fn adapt_mntr(server: &ServerStatus, values: &mut Vec<MntrLine>) {
    for (name, value) in values.iter_mut() {
        if name == "server_state" {
            server.clickhouse_role().clone_into(value);
        } else if let Some(point) = value.find('.')
            && value.parse::<f64>().is_ok()
        {
            value.truncate(point);
        }
    }
    if matches!(server.mode, Mode::Leader | Mode::Standalone) {
        let followers = server.consensus.learners.iter().filter(|learner| learner.status.votes).count();
        values.push(("followers".to_owned(), followers.to_string()));
    }
    if server.mode == Mode::Standalone {
        values.push(("synced_followers".to_owned(), "0".to_owned()));
    }
}

impl ServerStatus {
    /// Returns true if operators get Keeper's form of the responses that both Keeper and ZooKeeper have.
    pub fn has_clickhouse_form(&self) -> bool {
        self.settings.is_on(&keys::CLICKHOUSE_COMPATIBILITY)
    }

    /// Returns Keeper's name of the role, for which the only member of an ensemble is standalone.
    pub fn clickhouse_role(&self) -> &'static str {
        let is_only_member = self.consensus.members.as_ref().is_some_and(|members| members.all.len() == 1);
        if self.mode == Mode::Leader && is_only_member { Mode::Standalone.name() } else { self.mode.name() }
    }
}
