//! What the server's configuration requires of the host.

use ringkeeper_config::{Config, DriverKind, Durability, Problems, driver_name, durability_note, keys};
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The serialized names are keys of `doctor --json`.
#[derive(Clone, Debug, Serialize)]
pub(in crate::doctor) struct Requirements {
    /// Errors of the configuration, with which the server would not start.
    pub config_errors: Vec<String>,
    /// Warnings about the configuration.
    pub config_warnings: Vec<String>,
    pub data_dir: PathBuf,
    pub log_dir: PathBuf,
    /// The value of `log.driver`.
    pub driver: &'static str,
    /// True if the configuration requires writes to be on disk before they are acknowledged.
    pub durable: bool,
    /// Says what can be lost otherwise.
    #[serde(skip)]
    pub durability_note: Option<String>,
    /// Number of executors besides the replica's.
    pub client_cores: u16,
    /// Size of a log file, bytes.
    pub segment_bytes: u64,
    /// Limit on the recent transactions that are kept in memory, bytes; 0 for a standalone server.
    pub history_bytes: u64,
    /// Number of other members of the ensemble.
    pub peers: usize,
    /// Lower bound of the failure-detection timeout.
    pub min_failure_timeout_ms: u64,
    /// Upper bound of the failure-detection timeout.
    pub max_failure_timeout_ms: u64,
    /// Number of connections that the server must be able to accept; `None` if it is not limited.
    pub connections: Option<u32>,
    /// Length of the queue of connections that are not yet accepted.
    pub backlog: u32,
    /// Effective value of every setting; empty if the configuration is invalid. Secrets are masked.
    pub effective: BTreeMap<String, String>,
}

impl Default for Requirements {
    /// Returns the values that are assumed without a valid configuration: a standalone server with default settings.
    fn default() -> Requirements {
        Requirements {
            config_errors: Vec::new(),
            config_warnings: Vec::new(),
            data_dir: PathBuf::from("/var/lib/ringkeeper"),
            log_dir: PathBuf::from("/var/lib/ringkeeper"),
            driver: driver_name(DriverKind::Auto),
            durable: true,
            durability_note: None,
            client_cores: 0,
            segment_bytes: 64 << 20,
            history_bytes: 0,
            peers: 0,
            min_failure_timeout_ms: 170,
            max_failure_timeout_ms: 1500,
            connections: None,
            backlog: ringkeeper_net::DEFAULT_BACKLOG.unsigned_abs(),
            effective: BTreeMap::new(),
        }
    }
}

impl Requirements {
    /// Returns true if the server would not start without io_uring.
    pub(in crate::doctor) fn requires_uring(&self) -> bool {
        self.driver.starts_with("uring") || self.uses_glommio()
    }

    /// Returns true if the setting `runtime` selects glommio; false if the configuration is invalid.
    pub(in crate::doctor) fn uses_glommio(&self) -> bool {
        self.effective.get(keys::RUNTIME.name).is_some_and(|name| name.eq_ignore_ascii_case("glommio"))
    }

    pub(in crate::doctor) fn from_config(config: &Config, problems: &Problems) -> Requirements {
        let defaults = Requirements::default();
        let ensemble = config.ensemble.as_ref();
        let millis = |time: std::time::Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        Requirements {
            config_warnings: problems.warnings.iter().map(ToString::to_string).collect(),
            data_dir: config.data.dir.clone(),
            log_dir: config.data.log_dir.clone(),
            driver: driver_name(config.log.driver),
            durable: config.log.durability == Durability::Always,
            durability_note: durability_note(config.log.durability),
            client_cores: config.executors.client_cores,
            segment_bytes: config.log.segment_bytes,
            history_bytes: ensemble.map_or(0, |ensemble| ensemble.history_bytes),
            peers: ensemble.map_or(0, |ensemble| ensemble.members.len().saturating_sub(1)),
            min_failure_timeout_ms: ensemble
                .map_or(defaults.min_failure_timeout_ms, |ensemble| millis(ensemble.silence_min)),
            max_failure_timeout_ms: ensemble
                .map_or(defaults.max_failure_timeout_ms, |ensemble| millis(ensemble.silence_max)),
            connections: config.limits.connections,
            backlog: config.clients.backlog.unwrap_or(defaults.backlog),
            effective: config.settings.effective().into_iter().map(|setting| (setting.name, setting.value)).collect(),
            ..defaults
        }
    }

    /// Uses default settings, so that the host and these directories can be checked despite the errors.
    pub(in crate::doctor) fn from_invalid_config(problems: &Problems, data_dir: &Path, log_dir: &Path) -> Requirements {
        Requirements {
            config_errors: problems.errors.iter().map(ToString::to_string).collect(),
            config_warnings: problems.warnings.iter().map(ToString::to_string).collect(),
            data_dir: data_dir.to_owned(),
            log_dir: log_dir.to_owned(),
            ..Requirements::default()
        }
    }
}
