//! Limits on the resources that clients may use. A running server can change all of them.

use crate::settings::key_type::Key;
use crate::settings::problem::{Problem, Problems};
use crate::settings::{Settings, keys};
use ringkeeper_core::frontend;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Limits {
    /// `None` is no limit.
    pub connections_per_address: Option<u32>,
    /// `None` is no limit.
    pub connections: Option<u32>,
    /// Limits on connections, requests and watches, for all client executors together.
    pub clients: frontend::Limits,
    pub memory: Memory,
}

/// Threshold at which the server is under memory pressure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Memory {
    /// Memory limit in bytes; `None`: that of the machine or its cgroup.
    pub bytes: Option<u64>,
    /// Percentage of the limit at which memory pressure begins; 0 is never.
    pub percent: u8,
}

/// Reads the limits. 0 is no limit, as in ZooKeeper, except that `memory.limit.bytes=0` selects the machine's or the
/// cgroup's.
pub fn build(settings: &Settings, problems: &mut Problems) -> Limits {
    check_large_requests(settings, problems);
    let limit_or_none = |key: &Key| Some(settings.count(key)).filter(|limit| *limit > 0);
    let size = |key: &Key| usize::try_from(settings.size(key)).unwrap_or(usize::MAX);
    let limit_or_max = |key: &Key| Some(size(key)).filter(|limit| *limit > 0).unwrap_or(usize::MAX);
    // Both -1 and 0 disable the threshold.
    let large_threshold = usize::try_from(settings.int(&keys::LARGE_REQUEST)).ok().filter(|bytes| *bytes > 0);
    Limits {
        connections_per_address: limit_or_none(&keys::MAX_CLIENT_CNXNS),
        connections: limit_or_none(&keys::MAX_CNXNS),
        clients: frontend::Limits {
            connection_pending: size(&keys::CONNECTION_OUTSTANDING),
            pending: limit_or_max(&keys::OUTSTANDING_LIMIT).min(limit_or_max(&keys::REQUEST_THROTTLE)),
            pending_bytes: size(&keys::OUTSTANDING_BYTES),
            sessionless_timeout: settings.millis(&keys::SESSIONLESS_TIMEOUT),
            large_request: large_threshold.unwrap_or(usize::MAX),
            large_bytes: size(&keys::LARGE_REQUEST_BYTES),
            watches: limit_or_max(&keys::WATCHES_MAX),
            connection_watches: limit_or_max(&keys::CONNECTION_WATCHES_MAX),
            sessions: limit_or_max(&keys::SESSIONS_MAX),
            connects: frontend::ConnectRate {
                tokens: settings.count(&keys::CONNECT_TOKENS),
                fill_time: settings.millis(&keys::CONNECT_FILL_TIME),
                fill_count: settings.count(&keys::CONNECT_FILL_COUNT),
            },
        },
        memory: Memory {
            bytes: Some(settings.size(&keys::MEMORY_LIMIT)).filter(|bytes| *bytes > 0),
            percent: u8::try_from(settings.size(&keys::MEMORY_REFUSE)).expect("the table bounds it to 100"),
        },
    }
}

fn check_large_requests(settings: &Settings, problems: &mut Problems) {
    let (threshold, max_total) = (settings.int(&keys::LARGE_REQUEST), settings.int(&keys::LARGE_REQUEST_BYTES));
    if threshold <= 0 {
        return;
    }
    let Some(given) = settings.given(&keys::LARGE_REQUEST) else { return };
    if max_total <= threshold {
        let reason =
            format!("would reject every large request, because it is not below largeRequestMaxBytes={max_total}");
        problems.reject(Problem::new(given, reason, "adjust one of the two settings"));
    } else if threshold >= settings.int(&keys::MAX_BUFFER) {
        let reason =
            format!("has no effect: jute.maxbuffer={} already rejects such requests", settings.int(&keys::MAX_BUFFER));
        problems.warn(Problem::new(given, reason, "lower it, or remove it"));
    }
}
