//! Builds the JSON fields of each admin command's response. Commands that ZooKeeper has use its format.

mod clients;
mod ensemble;
mod requests;
mod server;

pub(super) use clients::*;
pub(super) use ensemble::*;
pub(super) use requests::*;
pub(super) use server::*;

use crate::admin::command_io::{CommandInput, Fields};
use serde_json::Value;

/// Returns no fields, for commands whose response has only `command` and `error`.
pub(super) fn no_fields(_: &CommandInput<'_>) -> Fields {
    Ok(Value::Null)
}
