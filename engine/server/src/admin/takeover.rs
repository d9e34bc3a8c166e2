//! The admin command takeover: tells how far the copy of a ZooKeeper ensemble is, and takes the receipts of its fenced servers.

use super::context::{AdminContext, Caller, Refusal};
use super::http::{Body, Method, Request, Response, Upload, status};
use super::own_session::{Failed, OwnSession};
use super::{answer, snapshot};
use crate::four_letter::Needs;
use crate::takeover::receipt::Receipt;
use serde_json::{Value, json};

/// Longest receipt with the end of a log. A copy that is further behind is not ready for a takeover.
const MOST: u64 = 256 << 20;

pub(super) fn answer(
    name: &'static str,
    request: &Request,
    upload: &mut Upload<'_>,
    caller: &Caller,
    context: &AdminContext,
) -> Response {
    let argument = |name| request.argument(name);
    let done = match request.method {
        Method::Get | Method::Head if argument("state").is_some() => match last_state(request, caller, context) {
            Ok(state) => return state,
            Err(refusal) => Err(refusal),
        },
        Method::Get | Method::Head => facts(context),
        Method::Post if argument("back").is_some() => back(request, caller, context),
        Method::Post => match argument("undo") {
            Some(fence) => undo(fence, request, caller, context),
            None => take(request, upload, caller, context),
        },
    };
    match done {
        Ok(fields) => answer::response(name, status::OK, None, fields),
        Err(refusal) => refusal.response(name, caller),
    }
}

fn facts(context: &AdminContext) -> Result<Value, Refusal> {
    let server = context.ask(Needs::default(), None)?;
    let mut facts =
        context.status.takeover.as_ref().map_or_else(|| json!({"state": "none"}), |takeover| takeover.facts());
    facts["serving"] = server.serving.into();
    facts["has_ended"] = server.has_ended.into();
    facts["nodes"] = server.node_count.into();
    facts["sessions"] = server.global_sessions.into();
    Ok(facts)
}

fn take(request: &Request, upload: &mut Upload<'_>, caller: &Caller, context: &AdminContext) -> Result<Value, Refusal> {
    admit(request, caller, context)?;
    let Some(length) = upload.length else {
        return Err(Refusal::new(status::LENGTH_REQUIRED, "the Content-Length header is required to upload a receipt"));
    };
    if length > MOST {
        let why = format!(
            "this server is missing {length} bytes of the transaction log: wait for the copy to catch up, then run the \
             fence command again"
        );
        return Err(Refusal::new(status::CONTENT_TOO_LARGE, why));
    }
    let bad = |why: String| Refusal::new(status::BAD_REQUEST, why);
    let mut bytes = Vec::new();
    upload.save(&mut bytes).map_err(|error| bad(format!("cannot receive the fence receipt: {error}")))?;
    if let Some(takeover) = &context.status.takeover {
        let Receipt { server, epoch, last, .. } =
            takeover.take_receipt(&bytes).map_err(|why| bad(format!("{why:#}")))?;
        tracing::info!(server, epoch, last = format!("0x{last:x}"), "a ZooKeeper server is fenced");
    }
    facts(context)
}

fn undo(fence: &str, request: &Request, caller: &Caller, context: &AdminContext) -> Result<Value, Refusal> {
    admit(request, caller, context)?;
    let Some(takeover) = &context.status.takeover else {
        return Err(Refusal::new(status::CONFLICT, "no takeover is configured on this server (takeover.from)"));
    };
    takeover.undo(fence).map_err(|why| Refusal::new(status::CONFLICT, why))?;
    facts(context)
}

/// Ends the service of the whole ensemble for good, so that the old one can go on.
fn back(request: &Request, caller: &Caller, context: &AdminContext) -> Result<Value, Refusal> {
    admit(request, caller, context)?;
    if !context.ask(Needs::default(), None)?.has_ended {
        tracing::warn!(
            peer = %caller.addr,
            "stopping the service permanently: a ZooKeeper ensemble will continue with this data"
        );
        let ended = OwnSession::open(&context.progress).and_then(|mut session| session.end_service());
        // The connection may end with the service, before the answer.
        if let Err(Failed::Refused { what, code }) = ended {
            return Err(Refusal::new(status::SERVICE_UNAVAILABLE, format!("{what}: {code:?}")));
        }
    }
    facts(context)
}

/// Sends the state with which the service has ended.
fn last_state(request: &Request, caller: &Caller, context: &AdminContext) -> Result<Response, Refusal> {
    admit(request, caller, context)?;
    if !context.ask(Needs::default(), None)?.has_ended {
        return Err(Refusal::new(
            status::CONFLICT,
            "this server has not yet learned that the ensemble has stopped serving: try again",
        ));
    }
    let (zxid, file, size) = snapshot::take_now(context)?;
    let (content_type, headers) = ("application/octet-stream", vec![("last_zxid", zxid.to_string())]);
    Ok(Response { status: status::OK, content_type, headers, body: Body::File(file, size) })
}

/// Admits callers who may replace all data: a receipt decides what Ringkeeper goes on with.
fn admit(request: &Request, caller: &Caller, context: &AdminContext) -> Result<(), Refusal> {
    let server = context.ask(Needs { root_acl: true, ..Needs::default() }, None)?;
    Ok(context.check(request, caller, &server)?)
}
