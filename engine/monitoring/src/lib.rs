//! The status of a running server as plain data ([`ServerStatus`]), and its formats: [`four_letter`] words, [`metrics`]
//! and [`json`]. The daemon collects the status; nothing here queries a server.
//!
//! This crate is internal: its API may change in any release.

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

pub mod four_letter;
pub mod json;
pub mod metrics;
mod model;
pub mod version;

pub use model::*;
