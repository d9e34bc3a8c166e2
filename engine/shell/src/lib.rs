//! A shell with the commands and messages of ZooKeeper's `zkCli.sh`, for interactive use and for scripts.
//!
//! ```text
//! a line ── tokenize ──► parse ──► Command ── execute ──► Output ── text or json ──► the screen
//! ```
//!
//! The steps between a line and a [`command::Command`], and between an [`output::Output`] and its text, are pure. A
//! failure has ZooKeeper's wording, a hint, and an exit status ([`failure::Failure`]).

#![forbid(unsafe_code)]

mod acl;
pub mod command;
mod completion;
mod ensemble_config;
pub mod execute;
pub mod failure;
pub mod flags;
mod help;
mod history;
mod interactive;
pub mod json;
pub mod output;
pub mod parse;
mod quota_format;
mod quotas;
mod run;
mod screen;
mod secrets;
mod settings;
mod shell;
pub mod status;
pub mod table;
pub mod text;
mod tokenize;

pub use run::{Source, run};
pub use screen::Format;
pub use settings::Settings;
pub use status::EXIT_STATUSES;
