//! The JSON bodies of the console's requests and responses.

use super::Rejection;
use crate::admin::http::{Response, Status};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// Maximum length of a JSON parse error in a response.
const MAX_ERROR_CHARS: usize = 200;

/// Parses a request body. Unknown fields are skipped without taking memory.
pub(super) fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, Rejection> {
    serde_json::from_slice(body).map_err(|error| {
        // The error may quote a string of the body.
        let error: String = error.to_string().chars().take(MAX_ERROR_CHARS).collect();
        Rejection::new(Status::BAD_REQUEST, format!("invalid request body: {error}"))
    })
}

pub(super) type JsonResult = Result<Value, Rejection>;

pub(super) fn error(status: Status, reason: impl ToString) -> Response {
    serialize::<()>(Err(Rejection::new(status, reason)))
}

/// Builds the response for a value or a rejection. A rejection's `header` is not sent.
pub(super) fn serialize<T: Serialize>(result: Result<T, Rejection>) -> Response {
    let (status, body) = match result {
        Ok(value) => (Status::OK, serde_json::to_vec(&value)),
        Err(Rejection { status, reason, .. }) => (status, serde_json::to_vec(&json!({ "error": reason }))),
    };
    Response::new(status, "application/json; charset=utf-8", body.expect("all keys are strings"))
}
