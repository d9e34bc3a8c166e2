//! The admin command takeover: tells how far the copy of a ZooKeeper ensemble is, and takes receipts and votes.

use super::context::{AdminContext, Caller, Refusal};
use super::http::{Body, Method, Request, Response, Status, Upload};
use super::{answer, snapshot};
use crate::monitoring::visibility::Viewer;
use crate::own_session::{OwnSession, OwnSessionError};
use crate::takeover::Takeover;
use crate::takeover::receipt::{MOST_BYTES, Receipt};
use crate::takeover::record::{Record, Standing};
use ringkeeper_status::Needs;
use serde_json::{Value, json};

/// Longest message of a command that decides.
const MOST_VOTE_BYTES: u64 = 64 << 10;

pub(super) fn answer(
    name: &'static str,
    request: &Request,
    upload: &mut Upload<'_>,
    caller: &Caller,
    context: &AdminContext,
) -> Response {
    let argument = |name| request.argument(name);
    let done = match request.method {
        Method::GET | Method::HEAD if argument("state").is_some() => match last_state(request, upload, caller, context)
        {
            Ok(state) => return state,
            Err(refusal) => Err(refusal),
        },
        Method::GET | Method::HEAD => visible_facts(request, caller, context),
        Method::POST if argument("back").is_some() => back(request, caller, context),
        Method::POST if argument("check").is_some() => admit(request, caller, context).and_then(|()| facts(context)),
        Method::POST if argument("probe").is_some() => probe(request, caller, context),
        _ => match (argument("undo"), argument("vote")) {
            (Some(fence), _) => undo(fence, request, caller, context),
            (None, Some(disk)) => vote(disk, request, upload, caller, context),
            (None, None) => take(request, upload, caller, context),
        },
    };
    match done {
        Ok(fields) => answer::response(name, Status::OK, None, fields),
        Err(refusal) => refusal.response(name, caller),
    }
}

/// Returns the facts for any caller. An error in the copied data may name a znode.
fn visible_facts(request: &Request, caller: &Caller, context: &AdminContext) -> Result<Value, Refusal> {
    let mut facts = facts(context)?;
    // A failure to store the record names only a file.
    let fields: &[&str] =
        if facts["cannot_store"] == true { &["contradiction"] } else { &["contradiction", "trouble"] };
    for field in fields {
        if let Some(Value::String(text)) = facts.get_mut(field) {
            *text = Viewer::of_request(request, caller, context)?.message(text);
        }
    }
    Ok(facts)
}

fn facts(context: &AdminContext) -> Result<Value, Refusal> {
    let server = context.query(Needs::default(), None)?;
    let mut facts = match &context.takeover {
        Some(takeover) => takeover.facts(server.consensus.ensemble_id),
        // The rollback needs the decision long after `takeover.from` was removed. This server does not vote any more.
        None => match Record::read(&context.data().dir) {
            Some(record) => {
                let (voters, progress) = Default::default();
                json!({"state": "none", "decision": Standing { server: server.consensus.server_id, voters, progress, record }})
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

fn take(request: &Request, upload: &mut Upload<'_>, caller: &Caller, context: &AdminContext) -> Result<Value, Refusal> {
    admit(request, caller, context)?;
    let Some(length) = upload.length else {
        return Err(Refusal::new(Status::LENGTH_REQUIRED, "the Content-Length header is required to upload a receipt"));
    };
    if length > MOST_BYTES {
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
fn probe(request: &Request, caller: &Caller, context: &AdminContext) -> Result<Value, Refusal> {
    admit(request, caller, context)?;
    let running = context.takeover.as_ref().map(|takeover| takeover.running());
    let mut facts = facts(context)?;
    facts["running"] = running.into();
    Ok(facts)
}

fn vote(
    disk: &str,
    request: &Request,
    upload: &mut Upload<'_>,
    caller: &Caller,
    context: &AdminContext,
) -> Result<Value, Refusal> {
    admit(request, caller, context)?;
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
fn undo(fence: &str, request: &Request, caller: &Caller, context: &AdminContext) -> Result<Value, Refusal> {
    admit(request, caller, context)?;
    if !takeover(context)?.is_unaffected_by(fence) {
        let why = "Ringkeeper may have taken over: run `takeover fence --undo` with the release that this server runs";
        return Err(Refusal::new(Status::CONFLICT, why));
    }
    facts(context)
}

/// Ends the service of the whole ensemble for good, so that the old one can go on.
fn back(request: &Request, caller: &Caller, context: &AdminContext) -> Result<Value, Refusal> {
    admit(request, caller, context)?;
    if !context.query(Needs::default(), None)?.has_ended {
        warn!(
            peer = %caller.addr,
            "stopping the service permanently: a ZooKeeper ensemble will continue with this data"
        );
        let ended = OwnSession::open(&context.progress).and_then(|mut session| session.end_service());
        // The connection may end with the service, before the answer.
        if let Err(OwnSessionError::Refused { what, code }) = ended {
            return Err(Refusal::new(Status::SERVICE_UNAVAILABLE, format!("{what}: {code:?}")));
        }
    }
    facts(context)
}

/// Sends the state with which the service has ended or, for a rehearsal, the present one.
fn last_state(
    request: &Request,
    upload: &Upload<'_>,
    caller: &Caller,
    context: &AdminContext,
) -> Result<Response, Refusal> {
    admit(request, caller, context)?;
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
    let (content_type, headers) = ("application/octet-stream", vec![("last_zxid", zxid.to_string())]);
    Ok(Response { status: Status::OK, content_type, headers, body: Body::File(file, size) })
}

/// Admits callers who may replace all data: a receipt decides what Ringkeeper goes on with.
fn admit(request: &Request, caller: &Caller, context: &AdminContext) -> Result<(), Refusal> {
    let server = context.query(Needs { root_acl: true, ..Needs::default() }, None)?;
    Ok(context.check(request, caller, &server)?)
}
