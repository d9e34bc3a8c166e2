//! The admin command `takeover`, through which `ringkeeper takeover` observes and controls the takeover of a ZooKeeper
//! ensemble. The query parameters select the step.

use super::call::Call;
use super::context::AdminContext;
use super::http::{Method, Response, Status, Upload};
use super::rejection::Rejection;
use super::{command_io, rollback};
use crate::takeover::Takeover;
use crate::takeover::decision::{DecisionState, Progress, Vote};
use crate::takeover::receipt::{MAX_RECEIPT_BYTES, Receipt};
use crate::takeover::record::Record;
use crate::takeover::requests::RequestError;
use ringkeeper_monitoring::Needs;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use tracing::info;

/// Maximum size of the body of a vote request.
const MAX_VOTE_BYTES: u64 = 64 << 10;

pub(super) fn handle(name: &str, call: Call<'_>, upload: &mut Upload<'_>) -> Result<Response, Rejection> {
    let context = call.context;
    let is_post = call.request.method == Method::POST;
    let argument = |name| call.request.argument(name);
    if !is_post && argument("state").is_none() {
        return Ok(command_io::response(name, Status::OK, None, visible_status(call)?));
    }
    // The rest is for callers who may replace all data: a receipt decides which data Ringkeeper continues with.
    call.authorize()?;
    // Fails while the server is starting or stuck.
    context.query(Needs::default(), None)?;
    if !is_post {
        return rollback::send_final_state(call, upload);
    }
    let fields = if argument("back").is_some() {
        rollback::stop_service(call)?;
        status(context)
    } else if argument("check").is_some() {
        status(context)
    } else if argument("probe").is_some() {
        probe(context)
    } else if let Some(record_id) = argument("vote") {
        handle_vote(record_id, upload, context)
    } else {
        receive_receipt(upload, context)
    };
    Ok(command_io::response(name, Status::OK, None, fields?))
}

/// Returns the status for any caller. Errors may name a znode, so only super users get all their text.
fn visible_status(call: Call<'_>) -> Result<Value, Rejection> {
    let mut status = status(call.context)?;
    // The message about a failure to store the copy names no znode.
    // `trouble` is the released name of the replication error; `contradiction` is the reason why the takeover is stuck.
    let fields: &[&str] =
        if status["cannot_store"] == true { &["contradiction"] } else { &["contradiction", "trouble"] };
    for field in fields {
        if let Some(Value::String(text)) = status.get_mut(field) {
            *text = call.viewer().redact(text);
        }
    }
    Ok(status)
}

fn status(context: &AdminContext) -> Result<Value, Rejection> {
    let server = context.query(Needs::default(), None)?;
    let mut status = match &context.takeover {
        Some(takeover) => takeover.status(server.consensus.ensemble_id),
        // The rollback needs the decision long after `takeover.from` was removed. This server does not vote any more.
        None => match Record::read(&context.server.data.dir) {
            Ok(Some(record)) => {
                let decision = DecisionState {
                    server: server.consensus.server_id,
                    voters: BTreeSet::new(),
                    progress: Progress::default(),
                    record,
                };
                json!({"state": "none", "decision": decision})
            }
            Ok(None) => json!({"state": "none"}),
            Err(error) => return Err(Rejection::new(Status::INTERNAL_SERVER_ERROR, error)),
        },
    };
    status["ensemble_id"] = server.consensus.ensemble_id.into();
    status["serving"] = server.serving.into();
    status["has_ended"] = server.has_ended.into();
    status["session_passwords"] = if server.consensus.is_takeover_pending { "derived" } else { "random" }.into();
    status["nodes"] = server.tree.node_count.into();
    status["sessions"] = server.clients.global_sessions.into();
    Ok(status)
}

/// Stores the receipt that proves that a ZooKeeper server is fenced. Without a takeover, the receipt is ignored.
fn receive_receipt(upload: &mut Upload<'_>, context: &AdminContext) -> Result<Value, Rejection> {
    let Some(length) = upload.length else {
        return Err(Rejection::new(
            Status::LENGTH_REQUIRED,
            "the Content-Length header is required to upload a receipt",
        ));
    };
    if length > MAX_RECEIPT_BYTES {
        let reason = format!(
            "this server is missing {length} bytes of the transaction log: wait for the copy to catch up, then run the \
             fence command again"
        );
        return Err(Rejection::new(Status::PAYLOAD_TOO_LARGE, reason));
    }
    let mut bytes = Vec::new();
    upload.save(&mut bytes).map_err(|error| bad_request(format!("cannot receive the fence receipt: {error}")))?;
    if let Some(takeover) = &context.takeover {
        let Receipt { server, epoch, last, .. } = takeover.store_receipt(&bytes)?;
        info!(server, epoch, last = format!("0x{last:x}"), "a ZooKeeper server is fenced");
    }
    status(context)
}

fn require_takeover(context: &AdminContext) -> Result<&Takeover, Rejection> {
    let not_configured =
        || Rejection::new(Status::CONFLICT, "no takeover is configured on this server (takeover.from)");
    context.takeover.as_deref().ok_or_else(not_configured)
}

/// Connects to each ZooKeeper server, and returns the status with those that are running, except known observers.
fn probe(context: &AdminContext) -> Result<Value, Rejection> {
    let running = context.takeover.as_ref().map(|takeover| takeover.probe_voters());
    let mut status = status(context)?;
    status["running"] = running.into();
    Ok(status)
}

/// Handles a request for this server's vote. `record_id` identifies the takeover record that the caller expects here.
fn handle_vote(record_id: &str, upload: &mut Upload<'_>, context: &AdminContext) -> Result<Value, Rejection> {
    let takeover = require_takeover(context)?;
    if upload.length.is_none_or(|length| length > MAX_VOTE_BYTES) {
        return Err(bad_request("the vote is missing or too long"));
    }
    let mut bytes = Vec::new();
    upload.save(&mut bytes).map_err(bad_request)?;
    let record_id: u64 = record_id.parse().map_err(bad_request)?;
    let vote: Vote = serde_json::from_slice(&bytes).map_err(bad_request)?;
    let is_granted = takeover.vote(record_id, &vote)?;
    let mut status = status(context)?;
    status["granted"] = is_granted.into();
    Ok(status)
}

fn bad_request(reason: impl ToString) -> Rejection {
    Rejection::new(Status::BAD_REQUEST, reason)
}

impl From<RequestError> for Rejection {
    fn from(error: RequestError) -> Rejection {
        match error {
            RequestError::InvalidReceipt(_) | RequestError::OtherDirectory => bad_request(error),
            RequestError::Storage(_) => Rejection::new(Status::INTERNAL_SERVER_ERROR, error),
        }
    }
}
