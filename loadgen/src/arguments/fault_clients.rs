//! Flags of the clients that `failover` and `verify` keep running through faults.

use super::serialize::seconds;
use super::values::prefix;
use crate::units::parse_duration;
use clap::Args;
use serde::Serialize;
use std::time::Duration;

/// Timeouts with short defaults, so that a client soon leaves a failed server.
#[derive(Clone, Debug, Args, Serialize)]
pub struct TimeoutArgs {
    /// Session timeout to request; the server may negotiate a different one.
    #[arg(long, default_value = "6s", value_parser = parse_duration, value_name = "TIME")]
    #[serde(serialize_with = "seconds")]
    pub session_timeout: Duration,
    /// Timeout for a connection attempt, after which the next server is tried.
    #[arg(long, default_value = "500ms", value_parser = parse_duration, value_name = "TIME")]
    #[serde(serialize_with = "seconds")]
    pub connect_timeout: Duration,
}

/// Where the clients create their znodes, and whether these outlast the run.
#[derive(Clone, Debug, Args, Serialize)]
pub struct ZnodeArgs {
    /// Path under which all znodes are created.
    #[arg(long, default_value = "/loadgen", value_parser = prefix, value_name = "PATH")]
    pub prefix: String,
    /// Do not delete the znodes at the end.
    #[arg(long)]
    pub keep: bool,
}
