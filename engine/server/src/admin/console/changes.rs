//! Changes of the tree, which the server makes in a session of its own for the visitor, with the visitor's rights.

use super::tree::LETTERS;
use super::{Asked, Refused, Told};
use crate::admin::http::status;
use crate::admin::own_session::{Failed, OwnSession};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use ringkeeper_core::acl::Acl;
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::jute::{AclItem, Create, List, OpCode, Request, SetData};
use serde_json::{Value, json};
use std::borrow::Cow;
use std::time::Duration;

/// Time limit for a change. After that its outcome is unknown.
pub(super) const PATIENCE: Duration = Duration::from_secs(15);

impl From<Failed> for Refused {
    fn from(failed: Failed) -> Refused {
        match failed {
            Failed::Refused { code: Some(code), .. } => code.into(),
            refused @ Failed::Refused { .. } => Refused::new(status::CONFLICT, refused),
            Failed::Lost(error) => {
                tracing::info!(%error, "no response to a write from the console");
                let why = "no response, possibly because there is no leader: check whether the change was applied";
                Refused::new(status::SERVICE_UNAVAILABLE, why)
            }
        }
    }
}

/// Sends the request for the visitor, and waits for its reply.
fn send(asked: &Asked<'_>, request: &Request<'_>) -> Told {
    let who = asked.reader()?;
    let mut session = OwnSession::open_for(&asked.context.progress, PATIENCE, asked.caller.addr, &who)?;
    session.ask(request)?;
    session.reply(String::new)?;
    Ok(json!({}))
}

fn path(body: &Value) -> Result<&str, Refused> {
    body["path"].as_str().ok_or_else(|| ErrorCode::BadArguments.into())
}

fn data(body: &Value) -> Result<Option<Vec<u8>>, Refused> {
    let Some(text) = body["data"].as_str() else { return Ok(None) };
    BASE64.decode(text).map(Some).map_err(|_| Refused::new(status::BAD_REQUEST, "the data is not valid base64"))
}

/// Returns the version that the node must have. Without one nobody would notice that a newer value is overwritten.
fn version(body: &Value) -> Result<i32, Refused> {
    let version = body["version"].as_i64().and_then(|version| i32::try_from(version).ok());
    version.filter(|version| *version >= 0).ok_or_else(|| Refused::new(status::BAD_REQUEST, "the version is missing"))
}

pub(super) fn set(asked: &Asked<'_>, body: &Value) -> Told {
    let (path, data, version) = (path(body)?, data(body)?, version(body)?);
    send(asked, &Request::SetData(SetData { path: path.into(), data: data.as_deref(), version }))
}

pub(super) fn delete(asked: &Asked<'_>, body: &Value) -> Told {
    let (path, version) = (path(body)?, version(body)?);
    send(asked, &Request::Delete { path: path.into(), version })
}

/// Creates a persistent node. Its ACL is given, or that of its parent.
pub(super) fn create(asked: &Asked<'_>, body: &Value) -> Told {
    let (path, data) = (path(body)?, data(body)?);
    let acl = match &body["acl"] {
        Value::Null => acl_of_parent(asked, path)?,
        Value::Array(entries) => entries.iter().map(entry).collect::<Option<_>>().ok_or(ErrorCode::InvalidAcl)?,
        _ => return Err(ErrorCode::InvalidAcl.into()),
    };
    let items: Vec<AclItem<'_>> = acl.iter().map(item).collect();
    let (data, acl) = (data.as_deref(), Some(List::new(&items)));
    send(
        asked,
        &Request::Create(Create { op: OpCode::Create, path: Some(path.into()), data, acl, flags: 0, ttl: None }),
    )
}

fn acl_of_parent(asked: &Asked<'_>, path: &str) -> Result<Vec<Acl>, Refused> {
    let parent = path.rsplit_once('/').map_or("/", |(parent, _)| parent).to_owned();
    let parent = if parent.is_empty() { "/".to_owned() } else { parent };
    let acl = asked.state("console: ACL").read(move |_, tree, _| tree.get(&parent).map(|node| node.acl().clone()));
    let acl = acl.flatten().ok_or(ErrorCode::NoNode)?;
    Ok(acl.map_or_else(|| vec![Acl::open()], |acl| acl.to_vec()))
}

fn item(entry: &Acl) -> AclItem<'_> {
    AclItem { perms: entry.perms, scheme: Some(Cow::Borrowed(&entry.scheme)), id: Some(Cow::Borrowed(&entry.id)) }
}

/// Reads an entry of an ACL in the form in which the console shows it.
fn entry(entry: &Value) -> Option<Acl> {
    let letter = |letter| LETTERS.iter().find(|(known, _)| *known == letter).map(|(_, bit)| *bit);
    let perms = entry["perms"].as_str()?.chars().map(letter).sum::<Option<i32>>()?;
    Some(Acl::new(perms, entry["scheme"].as_str()?, entry["id"].as_str()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn access_lists_are_read_as_they_are_shown() {
        let read = |perms: &str| entry(&json!({ "scheme": "world", "id": "anyone", "perms": perms }));
        assert_eq!(read("cdrwa"), Some(Acl::open()));
        assert_eq!(read("r"), Some(Acl::new(1, "world", "anyone")));
        assert_eq!((read("x"), entry(&json!({ "scheme": "world" }))), (None, None));
    }

    #[test]
    fn no_change_goes_without_a_version() {
        let read = |body: Value| version(&body).ok();
        assert_eq!(read(json!({ "version": 7 })), Some(7));
        assert_eq!([json!({}), json!({ "version": -1 }), json!({ "version": "7" })].map(read), [None, None, None]);
    }
}
