//! Reads key stores, trust stores and Kerberos credentials, for the server and its tools.
//!
//! This crate is internal: its API may change in any release.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

pub mod certificate;
mod chain;
mod jks;
pub mod kerberos;
pub mod pem;
pub mod random;
pub mod store;
