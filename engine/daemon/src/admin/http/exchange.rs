//! One request and its response: the checks, the body, then the handler. Nothing here blocks.

use super::connections::Slot;
use super::listener::Port;
use super::request::Request;
use super::response::{Body, Outgoing, Response, Status};
use super::upload::{PendingBody, Upload};
use super::workers::WorkerError;
use crate::admin::authorization::Caller;
use crate::admin::call::Call;
use crate::admin::routes::Route;
use hyper::body::Incoming;
use hyper::header::CONTENT_LENGTH;
use std::io::ErrorKind;
use std::sync::Arc;
use tracing::warn;

pub(super) async fn respond(
    port: &Port,
    slot: &Arc<Slot>,
    caller: Caller,
    request: hyper::Request<Incoming>,
) -> hyper::http::Result<hyper::Response<Outgoing>> {
    let (head, body) = request.into_parts();
    let body = PendingBody::new(body, head.headers.contains_key(CONTENT_LENGTH));
    let response = match Request::new(&head) {
        Ok(_) if port.requires_tls() && !caller.secure => {
            Response::text(Status::BAD_REQUEST, "this port requires TLS: use https://\n")
        }
        Ok(request) => handle(port, slot, caller, request, body).await.unwrap_or_else(|rejection| rejection),
        Err(rejection) => rejection,
    };
    match &response.body {
        Body::Bytes(bytes) => slot.reserve_or_evict(bytes.capacity()),
        // Listings need no accounting: their permits allow only one of each kind in memory.
        Body::Listing(_) => {}
        Body::File(..) => slot.protect(),
    }
    let mut response = response.into_hyper()?;
    *response.extensions_mut() = port.header_spellings.clone();
    Ok(response)
}

/// Checks the request, and runs its handler. The error is the response that rejects it.
async fn handle(
    port: &Port,
    slot: &Arc<Slot>,
    caller: Caller,
    request: Request,
    mut body: PendingBody,
) -> Result<Response, Response> {
    let route = Route::for_path(port.site, &request.path, &port.context.settings);
    if route.checks_origin() {
        port.hosts.check(&request.provenance, caller.secure).map_err(|foreign| {
            let (host, origin) = request.provenance.host_and_origin();
            warn!(peer = %caller.addr, host, origin, error = %foreign, "admin request rejected");
            route.reject(Status::FORBIDDEN, foreign)
        })?;
    }
    let mut received = Vec::new();
    if let Some(limit) = route.check_head(&request, &port.context)? {
        let collected = body.collect(limit.bytes, port.request_timeout(), |bytes| slot.reserve_or_evict(bytes));
        received = collected.await.map_err(|error| match error.kind() {
            ErrorKind::FileTooLarge => route.reject(Status::PAYLOAD_TOO_LARGE, limit.error),
            ErrorKind::TimedOut => {
                warn!(peer = %caller.addr, %error, "admin request timed out in its body");
                route.reject(Status::REQUEST_TIMEOUT, format!("cannot receive the request body: {error}"))
            }
            _ => route.reject(Status::BAD_REQUEST, format!("cannot receive the request body: {error}")),
        })?;
    }
    let context = Arc::clone(&port.context);
    // A handler may outlive its connection, whose slot must then be free.
    let slot = Arc::downgrade(slot);
    let handler_route = route.clone();
    let handler = move || {
        let protect = || {
            if let Some(slot) = slot.upgrade() {
                slot.protect();
            }
        };
        // A reload may have changed the super user since the handshake.
        let caller =
            Caller { identities: context.server.live.current().authentication.grant(caller.identities), ..caller };
        let mut upload = Upload::new(body, context.settings.idle, &protect);
        handler_route.handle(Call { request: &request, caller: &caller, context: &context }, &received, &mut upload)
    };
    port.workers.run(route.pool(), handler).await.map_err(|error| match error {
        WorkerError::Overloaded => route.reject(Status::SERVICE_UNAVAILABLE, error),
        WorkerError::Panicked => route.reject(Status::INTERNAL_SERVER_ERROR, error),
    })
}
