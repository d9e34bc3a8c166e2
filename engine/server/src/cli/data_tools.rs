//! Dispatches the commands that work on stored state.
//!
//! Only `backup` and `restore` can talk to a server, and only if one is given.

use super::Failure;
use super::backup::{create, restore};
use super::offline::{export, import, log, snapshot};
use clap::Subcommand;
use ringkeeper_txnlog::error::OpenError;
use ringkeeper_zookeeper::FileError;
use std::io;
use std::process::ExitCode;

const LOG_DIR_HINT: &str =
    "hint: if the server has a dataLogDir, pass its zoo.cfg instead of the directory, or also pass --log-dir";
const FROM_LOG_DIR_HINT: &str =
    "hint: if the server has a dataLogDir, pass its zoo.cfg, or its dataDir with the dataLogDir in --from-log-dir";
const CORRUPT_IMPORT_HINT: &str = "hint: import from another server of the ensemble; if there is none, use \
    --through ZXID to stop before the corruption";

#[derive(Subcommand)]
pub(super) enum Tool {
    Import(import::Arguments),
    Export(export::Arguments),
    Backup(create::Arguments),
    Restore(restore::Arguments),
    #[command(subcommand)]
    Snapshot(snapshot::Action),
    #[command(subcommand)]
    Log(log::Action),
}

pub(super) fn run(tool: &Tool) -> Result<ExitCode, Failure> {
    let result = match tool {
        Tool::Import(arguments) => import::run(arguments),
        Tool::Export(arguments) => export::run(arguments),
        Tool::Backup(arguments) => create::run(arguments),
        Tool::Restore(arguments) => restore::run(arguments),
        Tool::Snapshot(action) => snapshot::run(action),
        Tool::Log(action) => log::run(action),
    };
    let error = match result {
        Ok(code) => return Ok(code),
        Err(error) => error,
    };
    let is_broken_pipe =
        error.downcast_ref::<io::Error>().is_some_and(|error| error.kind() == io::ErrorKind::BrokenPipe);
    // For `log` and `snapshot`, a broken pipe means that the reader has exited, as `head` does. Commands whose
    // exit status reports a finding (`check`, `diff`) handle it themselves.
    if matches!(tool, Tool::Log(_) | Tool::Snapshot(_)) && is_broken_pipe {
        return Ok(ExitCode::SUCCESS);
    }
    let lacks_log = !matches!(tool, Tool::Log(_)) && matches!(error.downcast_ref(), Some(OpenError::Incomplete(_)));
    let is_corrupt = matches!(tool, Tool::Import(_)) && matches!(error.downcast_ref(), Some(FileError::Damaged { .. }));
    let needs_salvage = matches!(tool, Tool::Export(_)) && matches!(error.downcast_ref(), Some(OpenError::Corrupt(_)));
    let mut failure = Failure::from(error);
    let log_dir_hint = if matches!(tool, Tool::Restore(_)) { FROM_LOG_DIR_HINT } else { LOG_DIR_HINT };
    failure.lines.extend(lacks_log.then(|| log_dir_hint.to_owned()));
    failure.lines.extend(is_corrupt.then(|| CORRUPT_IMPORT_HINT.to_owned()));
    failure.lines.extend(needs_salvage.then(|| format!("hint: {}", export::SALVAGE_HINT)));
    Err(failure)
}
