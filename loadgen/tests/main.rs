//! Tests that run loadgen as a process.

#![allow(clippy::unwrap_used, reason = "failing here is what a test is for")]

mod check;
mod commands;
mod compare;
mod distance;
mod errors;
mod failover;
mod hosts;
mod neighbours;
mod report;
mod run;
mod secured;
mod servers;
mod support;
mod tls;
