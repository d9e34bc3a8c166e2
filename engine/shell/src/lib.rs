//! The shell of ZooKeeper's `zkCli.sh`: the same commands and words, for a person at a terminal, for scripts, and for machines.
//!
//! ```text
//! a line ── words ──► parse ──► Command ── execute ──► Output ── text or json ──► the screen
//! ```
//!
//! The steps between a line and a [`table::Command`], and between an [`text::Output`] and its text, are pure. A failure has
//! ZooKeeper's words, a remedy, and an exit status ([`failure`]).

#![forbid(unsafe_code)]

pub mod execute;
pub mod failure;
pub mod flags;
mod interactive;
pub mod json;
pub mod parse;
mod quotas;
mod shell;
pub mod table;
pub mod text;

pub use failure::{EXIT_STATUSES, status};
pub use shell::{Settings, Source, run};
pub use text::Format;
