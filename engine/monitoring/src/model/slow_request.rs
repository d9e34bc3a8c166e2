//! An entry in the list of slow requests.

use ringkeeper_core::ids::{SessionId, WallMs, Zxid};
use ringkeeper_event_loop::Stages;
use std::net::SocketAddr;
use std::time::Duration;

/// A slow request, with wall clock time.
#[derive(Debug, Clone, PartialEq)]
pub struct SlowEntry {
    /// Time of the response.
    pub at: WallMs,
    /// Time from the request's arrival to its response.
    pub took: Duration,
    pub peer: SocketAddr,
    pub session: SessionId,
    /// ZooKeeper's name of the operation.
    pub op: String,
    /// Path of the request, if it is known.
    pub path: Option<String>,
    /// Transaction that the request became, if it was a write.
    pub zxid: Option<Zxid>,
    /// Time of each stage, if the request became a transaction whose times were still retained.
    pub stages: Option<Stages>,
}

/// Returns the stages by name, in order.
pub fn named_stages(stages: &Stages) -> Vec<(&'static str, Duration)> {
    let Stages { queue, prepare, log, quorum, apply, reply } = *stages;
    let mut all = vec![("queue", queue), ("prepare", prepare)];
    all.extend(log.map(|log| ("log", log)));
    all.extend([("quorum", quorum), ("apply", apply), ("reply", reply)]);
    all
}
