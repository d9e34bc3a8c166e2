//! The admin command takeover: tells how far the copy of a ZooKeeper ensemble is, and takes receipts and votes.

use super::context::{AdminContext, Call, Refusal};
use super::http::{Body, Method, Response, Status, Upload};
use super::{answer, snapshot};
use crate::own_session::{OwnSession, OwnSessionError};
use crate::takeover::Takeover;
use crate::takeover::receipt::{MAX_RECEIPT_BYTES, Receipt};
use crate::takeover::record::{DecisionState, Record};
use ringkeeper_status::Needs;
use serde_json::{Value, json};

/// Longest message of a command that decides.
const MOST_VOTE_BYTES: u64 = 64 << 10;

pub(super) fn answer(name: &str, call: Call<'_>, upload: &mut Upload<'_>) -> Result<Response, Refusal> {
    let (context, is_post) = (call.context, call.request.method == Method::POST);
    let argument = |name| call.request.argument(name);
    if !is_post && argument("state").is_none() {
        return Ok(answer::response(name, Status::OK, None, visible_facts(call)?));
    }
    // The rest is for callers who may replace all data: a receipt decides what Ringkeeper goes on with.
    call.check(&context.query_root_acl()?)?;
    let fields = match (argument("undo"), argument("vote")) {
        _ if !is_post => return last_state(call, upload),
        _ if argument("back").is_some() => back(call),
        _ if argument("check").is_some() => facts(context),
        _ if argument("probe").is_some() => probe(context),
        (Some(fence), _) => undo(fence, context),
        (None, Some(disk)) => vote(disk, upload, context),
        (None, None) => take(upload, context),
    };
    Ok(answer::response(name, Status::OK, None, fields?))
}

/// Returns the facts for any caller. An error in the copied data may name a znode.
fn visible_facts(call: Call<'_>) -> Result<Value, Refusal> {
    let mut facts = facts(call.context)?;
    // A failure to store the record names only a file.
    let fields: &[&str] =
        if facts["cannot_store"] == true { &["contradiction"] } else { &["contradiction", "trouble"] };
    for field in fields {
        if let Some(Value::String(text)) = facts.get_mut(field) {
            *text = call.viewer()?.message(text);
        }
    }
    Ok(facts)
}

fn facts(context: &AdminContext) -> Result<Value, Refusal> {
    let server = context.query(Needs::default(), None)?;
    let mut facts = match &context.takeover {
        Some(takeover) => takeover.facts(server.consensus.ensemble_id),
        // The rollback needs the decision long after `takeover.from` was removed. This server does not vote any more.
        None => match Record::read(&context.status.data.dir) {
            Some(record) => {
                let (voters, progress) = Default::default();
                json!({"state": "none", "decision": DecisionState { server: server.consensus.server_id, voters, progress, record }})
            }
            None => json!({"state": "none"}),
        },
    };
    facts["ensemble_id"] = server.consensus.ensemble_id.into();
    facts["serving"] = server.serving.into();
    facts["has_ended"] = server.has_ended.into();
    facts["session_passwords"] = if server.consensus.is_takeover_pending { "derived" } else { "random" }.into();
    facts["nodes"] = server.tree.node_count.into();
    facts["sessions"] = server.clients.global_sessions.into();
    Ok(facts)
}

fn take(upload: &mut Upload<'_>, context: &AdminContext) -> Result<Value, Refusal> {
    let Some(length) = upload.length else {
        return Err(Refusal::new(Status::LENGTH_REQUIRED, "the Content-Length header is required to upload a receipt"));
    };
    if length > MAX_RECEIPT_BYTES {
        let why = format!(
            "this server is missing {length} bytes of the transaction log: wait for the copy to catch up, then run the \
             fence command again"
        );
        return Err(Refusal::new(Status::PAYLOAD_TOO_LARGE, why));
    }
    let bad = |why: String| Refusal::new(Status::BAD_REQUEST, why);
    let mut bytes = Vec::new();
    upload.save(&mut bytes).map_err(|error| bad(format!("cannot receive the fence receipt: {error}")))?;
    if let Some(takeover) = &context.takeover {
        let Receipt { server, epoch, last, .. } =
            takeover.take_receipt(&bytes).map_err(|why| bad(format!("{why:#}")))?;
        info!(server, epoch, last = format!("0x{last:x}"), "a ZooKeeper server is fenced");
    }
    facts(context)
}

fn takeover(context: &AdminContext) -> Result<&Takeover, Refusal> {
    let none = || Refusal::new(Status::CONFLICT, "no takeover is configured on this server (takeover.from)");
    context.takeover.as_deref().ok_or_else(none)
}

/// Adds the ZooKeeper servers that run to the facts.
fn probe(context: &AdminContext) -> Result<Value, Refusal> {
    let running = context.takeover.as_ref().map(|takeover| takeover.running());
    let mut facts = facts(context)?;
    facts["running"] = running.into();
    Ok(facts)
}

fn vote(disk: &str, upload: &mut Upload<'_>, context: &AdminContext) -> Result<Value, Refusal> {
    let (takeover, mut bytes) = (takeover(context)?, Vec::new());
    let mut cast = || {
        anyhow::ensure!(
            upload.length.is_some_and(|length| length <= MOST_VOTE_BYTES),
            "the vote is missing or too long"
        );
        upload.save(&mut bytes)?;
        takeover.vote(disk.parse()?, &serde_json::from_slice(&bytes)?)
    };
    let is_granted = cast().map_err(|why| Refusal::new(Status::BAD_REQUEST, format!("{why:#}")))?;
    let mut facts = facts(context)?;
    facts["granted"] = is_granted.into();
    Ok(facts)
}

/// Answers the undo of a command of release 0.1, which asks every server instead of a majority.
fn undo(fence: &str, context: &AdminContext) -> Result<Value, Refusal> {
    if !takeover(context)?.is_unaffected_by(fence) {
        let why = "Ringkeeper may have taken over: run `takeover fence --undo` with the release that this server runs";
        return Err(Refusal::new(Status::CONFLICT, why));
    }
    facts(context)
}

/// Ends the service of the whole ensemble for good, so that the old one can go on.
fn back(Call { caller, context, .. }: Call<'_>) -> Result<Value, Refusal> {
    if !context.query(Needs::default(), None)?.has_ended {
        warn!(
            peer = %caller.addr,
            "stopping the service permanently: a ZooKeeper ensemble will continue with this data"
        );
        let ended = OwnSession::open(&context.status.progress).and_then(|mut session| session.end_service());
        // The connection may end with the service, before the answer.
        if let Err(OwnSessionError::Refused { what, code }) = ended {
            return Err(Refusal::new(Status::SERVICE_UNAVAILABLE, format!("{what}: {code:?}")));
        }
    }
    facts(context)
}

/// Sends the state with which the service has ended or, for a rehearsal, the present one.
fn last_state(Call { request, context, .. }: Call<'_>, upload: &Upload<'_>) -> Result<Response, Refusal> {
    upload.protect_connection();
    let server = context.query(Needs::default(), None)?;
    // Only a rollback needs this. Otherwise it is a snapshot like any other, with all data and session passwords.
    if !(context.settings.snapshots || server.consensus.is_takeover_pending || server.has_ended) {
        let why = "no takeover is pending, and snapshots over HTTP are disabled (admin.snapshot.enabled=false)";
        return Err(Refusal::new(Status::SERVICE_UNAVAILABLE, why));
    }
    if request.argument("rehearsal").is_none() && !server.has_ended {
        return Err(Refusal::new(
            Status::CONFLICT,
            "this server has not yet learned that the ensemble has stopped serving: try again",
        ));
    }
    let (zxid, file, size) = snapshot::take_now(context)?;
    Ok(Response::download(vec![("last_zxid", zxid.to_string())], Body::File(file, size)))
}
