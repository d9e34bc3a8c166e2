//! Monitors an ensemble through four-letter words: continuously for `top` ([`run()`]), or once for `status`
//! ([`health`]).
//!
//! ```text
//! four-letter words ── sample ──► Sample ──┐
//!                    of each server        ├── model ──► Row, Summary ── columns ──► screen, plain text, JSON
//! poll times ──────────────────────────────┘
//! ```
//!
//! A [`sample::Sample`] holds the responses of one server at one time; [`model`] compares samples for rates and lags.
//! The view shows only values that servers report: a missing one is `-`.

#![forbid(unsafe_code)]

pub mod clients;
mod columns;
pub mod discovery;
pub mod health;
pub mod hot_paths;
pub mod membership;
pub mod model;
pub mod namespaces;
mod output;
mod parallel;
mod poller;
pub mod ranking;
mod run;
pub mod sample;
mod screen;

pub use parallel::in_parallel;
pub use run::{Options, run};
