//! What this server knows about each server of the ensemble.

use crate::reports::Report;
use serde::Serialize;
use std::time::Duration;

/// A server as this one knows it.
#[derive(Debug)]
pub(super) struct Server {
    pub(super) id: u8,
    /// Its quorum address, or a placeholder for a standalone server.
    pub(super) name: String,
    pub(super) votes: bool,
    pub(super) state: State,
    /// Age of its last report, if there was one.
    pub(super) age: Option<Duration>,
    /// Its last report; `None` if that is missing or stale, or if `state` is not `Reporting`.
    pub(super) report: Option<Report>,
}

/// Reachability of a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum State {
    /// It is this server, or sends reports.
    Reporting,
    /// There is no link to it.
    Unreachable,
    /// It is linked, but has not reported for a while: it is starting, or hangs.
    Unresponsive,
}
