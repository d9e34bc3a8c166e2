//! Interprets the takeover status of one Ringkeeper server. Its *copy* is its replica of ZooKeeper's data.

use crate::cli::admin_client::Address;
use ringkeeper_core::takeover::Fences;
use ringkeeper_core::text::ErrorPhrase;
use ringkeeper_daemon::takeover::decision::DecisionState;
use ringkeeper_daemon::takeover::ids::is_successor;
use ringkeeper_daemon::takeover::status::lag;
use ringkeeper_monitoring::TakeoverStage;
use serde_json::Value;

/// The `state` of a server without `takeover.from`. Other servers report the name of their stage.
const STATE_NOT_CONFIGURED: &str = "none";

/// A new server that has responded.
pub(super) struct NewServer {
    pub(super) address: Address,
    /// Its response to the admin command `takeover`.
    pub(super) status: Value,
    /// Its state in the vote on the takeover. `None` if it has never had a copy, or runs a release whose status lacks
    /// the field or has it in another format.
    pub(super) decision: Option<DecisionState>,
}

impl NewServer {
    pub(super) fn new(address: Address, status: Value) -> NewServer {
        NewServer { address, decision: serde_json::from_value(status["decision"].clone()).ok(), status }
    }

    pub(super) fn is_in_stage(&self, stage: TakeoverStage) -> bool {
        self.status["state"] == stage.name()
    }

    /// Returns true if it runs without `takeover.from`.
    pub(super) fn lacks_takeover_setting(&self) -> bool {
        self.status["state"] == STATE_NOT_CONFIGURED
    }

    /// Returns true if it replicates ZooKeeper, or is completing the takeover and still reports its copy.
    pub(super) fn is_copying(&self) -> bool {
        self.is_in_stage(TakeoverStage::Copying)
            || (self.is_in_stage(TakeoverStage::Completing) && self.status["last_zxid"].is_string())
    }

    /// Returns true if `takeover back` has permanently stopped its writes.
    pub(super) fn is_rolled_back(&self) -> bool {
        self.status["has_ended"] == true
    }

    pub(super) fn is_serving(&self) -> bool {
        self.status["serving"] == true
    }

    /// Returns true if its data comes from the takeover with these fences.
    pub(super) fn is_successor(&self, fences: &Fences) -> bool {
        self.status["ensemble_id"].as_u64().is_some_and(|ensemble| is_successor(ensemble, fences))
    }

    /// Returns true if it gives new sessions the passwords that ZooKeeper expects.
    pub(super) fn derives_passwords(&self) -> bool {
        self.status["session_passwords"] != "random"
    }

    /// Returns true if it cannot copy the ZooKeeper ensemble because of the ID of one of its servers.
    pub(super) fn has_unusable_source(&self) -> bool {
        self.status["trouble"].as_str().is_some_and(|error| ErrorPhrase::UnusableServerId.is_in(error))
    }

    /// Returns the last transaction of its copy; 0 if the copy is empty, or the server reports none.
    pub(super) fn last_zxid(&self) -> i64 {
        zxid_field(&self.status, "last_zxid")
    }

    /// Returns true if it has a nonempty copy, with no digest mismatch and no storage failure. The receipts may still
    /// contradict that copy.
    pub(super) fn has_copy(&self) -> bool {
        let is_intact = self.status["digests_differ_since"].is_null() && self.status["cannot_store"] != true;
        self.is_copying() && self.last_zxid() > 0 && is_intact
    }
}

/// Reads a hexadecimal zxid from a status; 0 if the field is missing or malformed.
pub(super) fn zxid_field(status: &Value, name: &str) -> i64 {
    let text = status[name].as_str().and_then(|text| text.strip_prefix("0x"));
    text.and_then(|hex| i64::from_str_radix(hex, 16).ok()).unwrap_or(0)
}

/// Reads a list of server IDs from a status. It is empty if the field is missing.
pub(super) fn ids_field(status: &Value, name: &str) -> Vec<i64> {
    status[name].as_array().into_iter().flatten().filter_map(Value::as_i64).collect()
}

/// Returns the number of transactions by which a copy is behind the last proposal that its server knows of. Across
/// epochs they cannot be counted, and the result is at most 1.
pub(super) fn replication_lag(status: &Value) -> i64 {
    lag(zxid_field(status, "last_zxid"), zxid_field(status, "proposed_zxid"))
}
