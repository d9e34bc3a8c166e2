//! Writes from the console. The server sends them through an internal session that has the user's permissions.

use super::acl::{self, Entry};
use super::json::parse;
use super::permissions::Permissions;
use super::{ConsoleRequest, JsonResult, Rejection, tree};
use crate::admin::context::StatusError;
use crate::admin::http::Status;
use crate::internal_session::InternalSession;
use crate::monitoring::visibility::lacks_authentication;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use ringkeeper_config::keys;
use ringkeeper_core::acl::{Acl, Id, Schemes, fixup};
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::jute::{Create, List, OpCode, PREFIX_LEN, Request, Response, SetData, append_request};
use ringkeeper_monitoring::ServerStatus;
use serde::Deserialize;
use serde_json::json;
use std::time::Duration;

/// Timeout for each socket read and write of the internal session. After a timeout, a change's outcome is unknown.
pub(super) const TIMEOUT: Duration = Duration::from_secs(15);

/// Returns the identities of a user whom the client port would admit.
fn authenticated_identities(call: &ConsoleRequest<'_>) -> Result<Vec<Id>, Rejection> {
    let identities = call.reader_identities()?;
    if lacks_authentication(&call.context.server, &identities) {
        return Err(ErrorCode::SessionClosedRequireSaslAuth.into());
    }
    Ok(identities)
}

/// Opens a session with the user's identities.
pub(super) fn open_session(call: &ConsoleRequest<'_>) -> Result<InternalSession, Rejection> {
    Ok(InternalSession::open_for(
        &call.context.server.progress,
        TIMEOUT,
        call.caller.addr,
        &authenticated_identities(call)?,
    )?)
}

/// Rejects a request that is longer than a client's may be. An internal session has no such limit.
fn check_length(request: &Request<'_>, server: &ServerStatus) -> Result<(), Rejection> {
    let mut bytes = Vec::new();
    append_request(&mut bytes, 0, request);
    let length = bytes.len() - PREFIX_LEN;
    let limit = server.settings.int(&keys::MAX_BUFFER);
    if i64::try_from(length).is_ok_and(|length| length <= limit) {
        return Ok(());
    }
    let reason = format!("the request is too large: {length} bytes, but jute.maxbuffer allows {limit}");
    Err(Rejection::new(Status::PAYLOAD_TOO_LARGE, reason))
}

/// What the user saw of a znode in addition to its version. A version alone also fits a znode that was created again,
/// or whose ACL has changed.
#[derive(Debug, Default)]
struct Precondition<'a> {
    path: &'a str,
    czxid: Option<&'a str>,
    aversion: Option<i32>,
}

impl Precondition<'_> {
    /// The client protocol has no such condition for a write, so it is checked right before the write. A change between
    /// the check and the write goes unnoticed, which is acceptable: the purpose is to detect a page that is out of
    /// date, and the write itself still checks the version and the permissions.
    fn check(&self, session: &mut InternalSession) -> Result<(), Rejection> {
        if self.czxid.is_none() && self.aversion.is_none() {
            return Ok(());
        }
        session.send(&Request::Sync { path: Some(self.path.into()) })?;
        session.send(&Request::Exists { path: self.path.into(), watch: false })?;
        session.reply(|| "sync".to_owned())?;
        let reply = session.reply(|| "exists".to_owned())?;
        let Ok(Response::Stat(stat)) = Response::decode(OpCode::Exists, &reply.body) else {
            return Err(Rejection::new(
                Status::INTERNAL_SERVER_ERROR,
                "nothing was changed: invalid response to exists",
            ));
        };
        let is_unchanged = self.czxid.is_none_or(|czxid| czxid == tree::format_zxid(stat.czxid))
            && self.aversion.is_none_or(|aversion| aversion == stat.aversion);
        if is_unchanged { Ok(()) } else { Err(ErrorCode::BadVersion.into()) }
    }
}

/// Sends the request for the user, and waits for its reply.
fn send(call: &ConsoleRequest<'_>, request: &Request<'_>, precondition: &Precondition<'_>) -> JsonResult {
    check_length(request, &tree::query_status(call)?)?;
    let mut session = open_session(call)?;
    precondition.check(&mut session)?;
    session.send(request)?;
    session.reply(|| "write".to_owned())?;
    Ok(json!({}))
}

fn decode_base64(data: Option<String>) -> Result<Option<Vec<u8>>, Rejection> {
    let decoded = data.map(|text| BASE64.decode(text)).transpose();
    decoded.map_err(|_| Rejection::new(Status::BAD_REQUEST, "the data is not valid base64"))
}

/// Returns the version that the znode must have. Without one nobody would notice that a newer value is overwritten.
fn require_version(version: Option<i32>) -> Result<i32, Rejection> {
    version.filter(|version| *version >= 0).ok_or_else(|| Rejection::new(Status::BAD_REQUEST, "the version is missing"))
}

/// Body of `set` and `delete`. The latter ignores `data`.
#[derive(Deserialize)]
struct Change {
    path: String,
    data: Option<String>,
    version: Option<i32>,
    czxid: Option<String>,
    aversion: Option<i32>,
}

pub(super) fn set(call: &ConsoleRequest<'_>, body: &[u8]) -> JsonResult {
    let Change { path, data, version, czxid, aversion } = parse(body)?;
    let (data, version) = (decode_base64(data)?, require_version(version)?);
    let request = Request::SetData(SetData { path: (&path).into(), data: data.as_deref(), version });
    send(call, &request, &Precondition { path: &path, czxid: czxid.as_deref(), aversion })
}

pub(super) fn delete(call: &ConsoleRequest<'_>, body: &[u8]) -> JsonResult {
    let Change { path, version, czxid, aversion, .. } = parse(body)?;
    let request = Request::Delete { path: (&path).into(), version: require_version(version)? };
    send(call, &request, &Precondition { path: &path, czxid: czxid.as_deref(), aversion })
}

#[derive(Deserialize)]
struct NewZnode {
    path: String,
    data: Option<String>,
    acl: Option<Vec<Entry>>,
}

/// Creates a persistent znode. Its ACL is given, or that of its parent.
pub(super) fn create(call: &ConsoleRequest<'_>, body: &[u8]) -> JsonResult {
    let NewZnode { path, data, acl } = parse(body)?;
    let data = decode_base64(data)?;
    let acl = match acl {
        Some(entries) => acl::parse(&entries)?,
        None => acl_of_parent(call, &path)?,
    };
    let items = acl::items(&acl);
    let (data, acl) = (data.as_deref(), Some(List::new(&items)));
    let create = Create { op: OpCode::Create, path: Some((&path).into()), data, acl, flags: 0, ttl: None };
    send(call, &Request::Create(create), &Precondition::default())
}

fn acl_of_parent(call: &ConsoleRequest<'_>, path: &str) -> Result<Vec<Acl>, Rejection> {
    // The result reveals whether the parent exists, so the user must be authenticated first.
    authenticated_identities(call)?;
    let parent = ringkeeper_core::tree::path::parent(path).to_owned();
    let acl = call.reader("console: ACL").read(move |_, tree, _| tree.get(&parent).map(|node| node.acl().clone()));
    let acl = acl.ok_or(StatusError::Unresponsive)?.ok_or(ErrorCode::NoNode)?;
    Ok(acl.map_or_else(|| vec![Acl::open()], |acl| acl.to_vec()))
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct NewAcl {
    path: String,
    acl: Vec<Entry>,
    aversion: Option<i32>,
    czxid: Option<String>,
    /// Changes nothing, and only returns the permissions that the user would have.
    #[serde(default)]
    dry_run: bool,
}

/// Replaces a znode's ACL (except in a dry run), and returns the permissions that the new one gives the user.
pub(super) fn set_acl(call: &ConsoleRequest<'_>, body: &[u8]) -> JsonResult {
    let NewAcl { path, acl, aversion, czxid, dry_run } = parse(body)?;
    let (acl, version) = (acl::parse(&acl)?, require_version(aversion)?);
    let permissions = Permissions::for_user(call, &tree::query_status(call)?)?;
    // All schemes are accepted here: the leader rejects those that are not enabled.
    let schemes = Schemes { without_digest: false, x509: true, x509_names: true, sasl: true };
    let granted = permissions.granted(&fixup(&acl, &permissions.identities, schemes)?);
    if !dry_run {
        let items = acl::items(&acl);
        let request = Request::SetAcl { path: (&path).into(), acl: Some(List::new(&items)), version };
        send(call, &request, &Precondition { path: &path, czxid: czxid.as_deref(), aversion: None })?;
    }
    Ok(json!({ "permissions": granted }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn change_without_a_valid_version_is_rejected() {
        let read = |fields: &str| {
            let change: Change = parse(format!(r#"{{"path":"/a"{fields}}}"#).as_bytes()).ok()?;
            require_version(change.version).ok()
        };
        assert_eq!(read(r#","version":7"#), Some(7));
        assert_eq!(["", r#","version":-1"#, r#","version":"7""#].map(read), [None, None, None]);
    }
}
