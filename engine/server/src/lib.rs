//! The server around the pure core: configuration, command line, executors, and monitoring.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

mod admin;
mod admission;
mod audit;
pub mod cli;
mod config;
mod date;
mod directory;
mod doctor;
mod executor;
pub mod exit;
pub mod four_letter;
mod logging;
mod membership_files;
mod metrics;
mod offline;
mod reload;
mod reports;
mod sasl;
mod scratch;
mod secret;
mod start;
mod storage;
mod takeover;
mod tls;

mod version;
