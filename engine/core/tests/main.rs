//! The core as a whole: servers without sockets, disks and clocks.

#![allow(clippy::unwrap_used, reason = "failing here is what a test is for")]
#![allow(clippy::disallowed_types, reason = "the bans are for what decides; tests measure")]

mod access;
mod answers;
mod back_pressure;
mod clickhouse;
mod console_users;
mod fairness;
mod held_clients;
mod jute;
mod large_deletions;
mod large_values;
mod leaks;
mod limits;
mod listings;
mod local_sessions;
mod memory;
mod one_server;
mod pipelines;
mod read_only;
mod session_passwords;
mod spread;
mod subtree_restore;
mod support;
mod takeover;
mod work_budget;
