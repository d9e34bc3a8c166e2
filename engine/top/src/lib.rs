//! A live view of an ensemble in the terminal.
//!
//! ```text
//! four-letter words ── sample ──► Sample ──┐
//!                    of each server        ├── model ──► Row, Summary ── columns ──► screen, plain text, JSON
//! their clock ─────────────────────────────┘
//! ```
//!
//! A [`sample::Sample`] holds the responses of one server at one time; [`model`] compares samples for rates and lags.
//! Samples, the model and drawing are pure. The view shows only values that servers report: a missing one is `-`.

#![forbid(unsafe_code)]

pub mod clients;
mod columns;
pub mod discovery;
pub mod health;
pub mod hot_paths;
mod membership;
pub mod model;
mod output;
mod poller;
pub mod ranking;
mod run;
pub mod sample;
mod screen;

pub use run::{Options, run};
