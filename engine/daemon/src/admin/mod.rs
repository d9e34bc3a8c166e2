//! HTTP server for ZooKeeper's admin commands, Prometheus' metrics, health checks and the web console.
//!
//! Handlers run on threads of their own. They query the executors, as four-letter words do, and never block one.

mod authorization;
mod call;
mod command_io;
mod commands;
mod console;
mod context;
mod health;
mod http;
mod json;
mod metrics;
mod rate_limit;
mod rejection;
mod restore;
mod rollback;
mod routes;
mod server_log;
mod snapshot;
mod stored_snapshots;
mod takeover;
mod temp_directory;
mod transactions;

pub(crate) use context::AdminContext;
pub(crate) use http::{PortTls, serve};
pub(crate) use routes::Site;
