//! Translates the configuration of ClickHouse Keeper into `zoo.cfg`.
//!
//! The files are merged into one document as ClickHouse does it (`load`). The translation reads that document through
//! `tracked`, which records every access, and `report` names whatever was not read. An element therefore cannot be
//! dropped silently, even if this release does not know it.

mod budget;
mod ciphers;
mod element;
mod listeners;
mod load;
mod loss;
mod machine;
mod members;
mod output;
mod page;
mod report;
mod scalar;
mod source;
mod storage;
mod substitute;
#[cfg(test)]
mod tests;
mod tls;
mod tracked;
mod translation;
mod xml;
mod yaml;

pub use loss::Loss;
pub(super) use page::section;

use crate::exit::Status;
use crate::{Config, Inputs};
use machine::{Machine, ThisMachine};
use output::Output;
use thiserror::Error;
use tracked::Node;

/// Reason why no configuration was produced. It never contains the value of a secret.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum ClickHouseConfigError {
    #[error("{file}: cannot be read: {reason}")]
    Unreadable { file: String, reason: String },
    #[error("{file}: {reason}")]
    Text { file: String, reason: String },
    #[error("{file}: not valid XML: {reason}")]
    Xml { file: String, reason: String },
    #[error("{file}: not valid YAML: {reason}")]
    Yaml { file: String, reason: String },
    #[error("{file}: cannot be merged: {reason}")]
    Merge { file: String, reason: String },
    #[error("{0}: no <keeper_server> element found below the root element")]
    NoKeeperServer(String),
    /// Invalid values, and lost protections that were not accepted. Each is one line.
    #[error("{}", .0.join("\n"))]
    Rejected(Vec<String>),
}

/// A configuration for Ringkeeper, and how it differs from Keeper's. The explanations are static texts, so they cannot
/// contain a secret. `text` can: the key's password and the super user's digest.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Translated {
    pub text: String,
    /// Path of each setting that was not converted, and what to do instead.
    pub left_out: Vec<(String, &'static str)>,
    /// Path of each setting that behaves differently after the conversion, and the rest of a sentence that says how.
    pub differences: Vec<(String, &'static str)>,
}

impl Translated {
    /// Returns one line for each difference and for each setting that was not converted.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        let differences = self.differences.iter().map(|(path, message)| format!("{path} {message}"));
        differences.chain(self.left_out.iter().map(|(path, advice)| format!("{path} is not converted: {advice}")))
    }
}

/// Translates Keeper's files, given by path and content, together with their override directories and includes. A
/// later file overrides the earlier ones. Fails if a protection would be lost, unless that loss is accepted.
pub fn translate(files: &[(String, Vec<u8>)], accepted: &[Loss]) -> Result<Translated, ClickHouseConfigError> {
    translate_on(&ThisMachine, files, accepted)
}

fn translate_on(
    machine: &dyn Machine,
    files: &[(String, Vec<u8>)],
    accepted: &[Loss],
) -> Result<Translated, ClickHouseConfigError> {
    let document = load::read_and_merge(machine, files)?;
    let root = Node::root(&document);
    let Some(keeper_server) = root.find("keeper_server") else {
        return Err(ClickHouseConfigError::NoKeeperServer(
            files.iter().map(|(file, _)| file.as_str()).collect::<Vec<_>>().join(", "),
        ));
    };
    let source = source::Source::new(&root, keeper_server, machine);
    let mut output = Output::default();
    translation::translate(&source, &mut output);
    report::report_untranslated(&source, &mut output);
    let translated = output.finish(accepted)?;
    validate(&translated.text)?;
    Ok(translated)
}

/// Checks the result with the server's own parser, which also finds conflicts between settings.
fn validate(text: &str) -> Result<(), ClickHouseConfigError> {
    let inputs = Inputs { file: Some(("converted zoo.cfg".into(), text.into())), ..Inputs::default() };
    // The number of cores affects only defaults, so any value will do.
    let errors = Config::load(&inputs, 1).err().map(|problems| problems.errors).unwrap_or_default();
    // The ID may still come from `--id`, and a myid file on this machine may belong to another server.
    let errors = errors.iter().filter(|problem| problem.status != Status::Identity);
    let errors: Vec<String> = errors.map(ToString::to_string).collect();
    if errors.is_empty() { Ok(()) } else { Err(ClickHouseConfigError::Rejected(errors)) }
}
