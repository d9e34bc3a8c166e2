//! Decides from the head of a POST request whether the console accepts it, and how long its body may be.

use super::{browser_sessions, reject};
use crate::admin::context::AdminContext;
use crate::admin::http::{Method, Request, Response, Status};
use crate::admin::routes::BodyLimit;
use ringkeeper_config::keys;

/// Error for a request without a valid session cookie and CSRF token.
pub(super) const EXPIRED: &str = "the console session has expired: reload the page";

/// Limit of a body with credentials or a session ID.
const MAX_SHORT_BODY_BYTES: usize = 4 << 10;
/// Limit of a body with a path and an ACL.
const MAX_METADATA_BYTES: usize = 64 << 10;

/// Checks the CSRF token of a POST request, and that the console may make the requested change.
///
/// Returns the limit of the request's body; `None` if no body is read. `path` is below the console's root.
///
/// # Errors
/// The response that rejects the request.
pub(in crate::admin) fn check_head(
    path: &str,
    request: &Request,
    context: &AdminContext,
) -> Result<Option<BodyLimit>, Response> {
    // `visit` starts the browser session, so it has no token to check yet.
    let name = match path.strip_prefix("/api/") {
        Some(name) if request.method == Method::POST && name != "visit" => name,
        _ => return Ok(None),
    };
    if !browser_sessions::resume_from_cookie(request, context)
        .is_some_and(|browser_session| browser_session.has_token(request.token.as_deref()))
    {
        return Err(reject(Status::FORBIDDEN, EXPIRED));
    }
    let limit_to = |bytes| BodyLimit { bytes, error: format!("the request is larger than {} KiB", bytes >> 10) };
    match name {
        "logout" => Ok(None),
        "login" => Ok(Some(limit_to(MAX_SHORT_BODY_BYTES))),
        _ if !context.settings.console_writes => {
            Err(reject(Status::FORBIDDEN, "the console is read-only: set admin.console.write=true to allow changes"))
        }
        "end-session" => Ok(Some(limit_to(MAX_SHORT_BODY_BYTES))),
        "create" | "set" => {
            let max_buffer =
                usize::try_from(context.server.live.current().settings.int(&keys::MAX_BUFFER)).unwrap_or(0);
            let error = format!("the data is too large for a znode: the limit is {max_buffer} bytes (jute.maxbuffer)");
            // The data is sent in base64, which takes four bytes for every three.
            Ok(Some(BodyLimit { bytes: max_buffer.div_ceil(3) * 4 + MAX_METADATA_BYTES, error }))
        }
        _ => Ok(Some(limit_to(MAX_METADATA_BYTES))),
    }
}
