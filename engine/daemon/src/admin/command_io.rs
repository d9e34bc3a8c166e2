//! The input of an admin command, and the format of its response.

use super::http::{Request, Response, Status};
use crate::executor::ServerContext;
use ringkeeper_monitoring::ServerStatus;
use serde_json::Value;

/// The data from which a command builds its response.
pub(super) struct CommandInput<'a> {
    /// The status, restricted to what the caller may see.
    pub(super) server: &'a ServerStatus,
    pub(super) context: &'a ServerContext,
    pub(super) request: &'a Request,
}

/// The fields of a response as a JSON object, or the text of its field `error`.
pub(super) type Fields = Result<Value, String>;

/// Builds a response from its fields, if there are any, the name of the command, and the error.
///
/// # Panics
/// `fields` is neither an object nor null.
pub(super) fn response(name: &str, status: Status, error: Option<String>, mut fields: Value) -> Response {
    fields["command"] = name.into();
    fields["error"] = error.into();
    let mut text = serde_json::to_vec_pretty(&fields).expect("a JSON value can always be serialized");
    text.push(b'\n');
    Response::new(status, "application/json; charset=utf-8", text)
}
