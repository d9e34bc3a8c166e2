//! Settings of consensus.

use super::{Defects, Quorum};
use crate::ids::ServerId;
use crate::settings;
use core::time::Duration;

/// What a server starts consensus with.
#[derive(Clone, Hash, Debug)]
pub struct ZabConfig {
    pub id: ServerId,
    pub quorum: Quorum,
    /// True if the voters are those of a membership in the history, and not of the server's configuration.
    pub replicated: bool,
    /// True if the voters can change while the ensemble runs.
    pub reconfigurable: bool,
    /// True if this server, as long as it does not vote, gets its transactions from a follower: an observer master.
    pub uses_observer_master: bool,
    pub timing: Timing,
    /// The zxid counter at which an epoch ends; `u32::MAX` except in tests.
    pub last_counter: u32,
    /// Bytes of recent transactions that are kept for learners that must catch up.
    pub history_bytes: u64,
    /// ID of an ensemble that this server bootstraps; random, not 0.
    pub new_ensemble_id: u64,
    /// True if the ensemble is to be bootstrapped from this server's data, provided that the server has been standalone
    /// until now or is the last one with data.
    pub bootstrap: bool,
    /// True if a server without an ensemble first copies a ZooKeeper ensemble: see [`Zab::copy`](super::Zab::copy).
    pub copies: bool,
    pub defects: Defects,
}

settings! {
    /// Timeouts of consensus.
    #[derive(Clone, Copy, Hash, Debug)]
    pub struct Timing {
        /// Longest time that a link is left idle, unless no server depends on it.
        pub heartbeat: Duration = Duration::from_millis(40),
        /// Lower bound of the failure-detection timeout.
        pub silence_min: Duration = Duration::from_millis(250),
        /// Upper bound of the failure-detection timeout.
        pub silence_max: Duration = Duration::from_millis(1500),
        /// The failure-detection timeout, as a multiple of the largest recent gap between a peer's messages.
        pub silence_factor: u32 = 3,
        /// Time that a candidate waits for other voters after the first quorum of votes.
        pub finalize: Duration = Duration::from_millis(10),
        /// A leader steps down if no quorum joins it in this time.
        pub join: Duration = Duration::from_millis(500),
        /// A leader steps down if its quorum makes no progress in catching up for this time.
        pub sync: Duration = Duration::from_secs(20),
        /// Longest time that a server keeps its role without contact to its leader or quorum.
        pub interruption: Duration = Duration::from_secs(5),
        /// A disk that keeps a write waiting for this time is stalled.
        pub disk_stall: Duration = Duration::from_secs(2),
        /// A follower stops serving if it lacks committed transactions for this time; if its disk is full, for a tenth of
        /// it.
        pub lag: Duration = Duration::from_secs(5),
    }
}

/// The part of [`ZabConfig`] that never changes while a server runs.
#[derive(Clone, Copy, Hash, Debug)]
pub(super) struct Settings {
    pub(super) id: ServerId,
    pub(super) reconfigurable: bool,
    pub(super) uses_observer_master: bool,
    pub(super) last_counter: u32,
    pub(super) new_ensemble_id: u64,
    pub(super) bootstrap: bool,
    pub(super) defects: Defects,
}

impl From<&ZabConfig> for Settings {
    fn from(config: &ZabConfig) -> Settings {
        let ZabConfig {
            id,
            reconfigurable,
            uses_observer_master,
            last_counter,
            new_ensemble_id,
            bootstrap,
            defects,
            ..
        } = *config;
        assert!(new_ensemble_id != 0, "an ensemble has an ID");
        Settings { id, reconfigurable, uses_observer_master, last_counter, new_ensemble_id, bootstrap, defects }
    }
}
