//! HTTP server for ZooKeeper's admin commands, Prometheus' metrics and health checks.
//!
//! Handlers run on threads of their own. They query the executors, as four-letter words do, and never block one.

mod authorization;
mod command_io;
mod commands;
mod console;
mod context;
mod health;
mod http;
mod json;
mod rate_limit;
mod restore;
mod routes;
mod snapshot;
mod takeover;
mod temp_directory;
mod transactions;

pub(crate) use context::AdminContext;
pub(crate) use http::{PortTls, serve};
pub(crate) use routes::Site;
