//! Runs loads and records what happens.
//!
//! [`prepare`] creates the znodes, [`load`] runs the load threads, and [`totals`] adds up what they report.
//! [`scheduled`] is a light client for commands that measure latency during a disturbance.

mod catch_up;
pub mod error_codes;
pub mod latency_log;
pub mod load;
pub mod prepare;
pub mod progress;
pub mod scheduled;
pub mod seed;
pub mod setup;
pub mod totals;
