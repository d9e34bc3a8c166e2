//! Describes stored data as JSON objects, for the commands that dump it.

mod text;
mod transactions;

pub use text::write;
pub use transactions::{entry, frame};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use ringkeeper_core::acl::{Acl, perms};
use ringkeeper_core::ids::WallMs;
use ringkeeper_core::tree::{Kind, Node};
use serde_json::{Map, Value, json};
use std::time::{Duration, UNIX_EPOCH};

/// Last millisecond of the year 9999: RFC 3339 has four-digit years.
const MAX_RFC3339_MS: u64 = 253_402_300_799_999;

/// JSON object whose fields keep their order.
pub type Object = Map<String, Value>;

/// Unwraps the result of `json!({..})`. Panics on any other value.
pub fn object(value: Value) -> Object {
    let Value::Object(fields) = value else { unreachable!("{value} is no object") };
    fields
}

/// Formats a zxid in hexadecimal.
pub fn zxid(zxid: impl Into<i128>) -> Value {
    format!("0x{:x}", zxid.into()).into()
}

/// Formats a time in UTC, to the millisecond. Times before 1970 appear as its start, and those after 9999 as its end.
pub fn utc_time(at: WallMs) -> String {
    let since_epoch = Duration::from_millis(u64::try_from(at.0).unwrap_or(0).min(MAX_RFC3339_MS));
    humantime::format_rfc3339_millis(UNIX_EPOCH + since_epoch).to_string()
}

/// Returns data as text if it is printable, else in base 64.
fn data(bytes: Option<&[u8]>) -> Value {
    let Some(bytes) = bytes else { return Value::Null };
    match std::str::from_utf8(bytes) {
        Ok(text) if !text.chars().any(|character| character.is_control() && character != '\n' && character != '\t') => {
            text.into()
        }
        _ => format!("base64:{}", BASE64.encode(bytes)).into(),
    }
}

/// Formats an ACL as ZooKeeper's shell does: `world:anyone:cdrwa`.
fn acl_entries<'a>(entries: impl Iterator<Item = (i32, &'a str, &'a str)>) -> Value {
    let letters =
        [(perms::CREATE, 'c'), (perms::DELETE, 'd'), (perms::READ, 'r'), (perms::WRITE, 'w'), (perms::ADMIN, 'a')];
    let text =
        |bits: i32| letters.iter().filter(|(bit, _)| bits & bit != 0).map(|(_, letter)| *letter).collect::<String>();
    let entries: Vec<String> = entries.map(|(bits, scheme, id)| format!("{scheme}:{id}:{}", text(bits))).collect();
    entries.join(",").into()
}

/// Formats a node's ACL; `None` is the open one.
pub fn acl_or_open(entries: Option<&[Acl]>) -> Value {
    entries.map_or("world:anyone:cdrwa".into(), |entries| {
        acl_entries(entries.iter().map(|entry| (entry.perms, &*entry.scheme, &*entry.id)))
    })
}

/// Returns a node's kind in one word, with its session or time to live. `None` is an unknown kind.
pub fn kind(kind: Option<Kind>) -> (&'static str, Value) {
    match kind {
        Some(Kind::Persistent) => ("persistent", Value::Null),
        Some(Kind::Ephemeral(id)) => ("ephemeral", id.to_string().into()),
        Some(Kind::Container) => ("container", Value::Null),
        Some(Kind::Ttl(ms)) => ("ttl", ms.into()),
        None => ("unknown", Value::Null),
    }
}

/// Describes a node with all fields of its stat.
pub fn node(path: &str, node: &Node<'_>, with_data: bool) -> Object {
    let stat = node.stat();
    let (kind_name, session_or_ttl) = kind(Some(node.kind()));
    let mut fields = object(json!({
        "path": if path.is_empty() { "/" } else { path },
        "kind": kind_name,
        "session_or_ttl": session_or_ttl,
        "length": stat.data_length,
        "children": stat.num_children,
        "czxid": zxid(stat.czxid),
        "mzxid": zxid(stat.mzxid),
        "pzxid": zxid(stat.pzxid),
        "ctime": utc_time(WallMs(stat.ctime)),
        "mtime": utc_time(WallMs(stat.mtime)),
        "version": stat.version,
        "cversion": stat.cversion,
        "aversion": stat.aversion,
        "created": node.create_count(),
        "acl": acl_or_open(node.acl().as_deref()),
    }));
    if with_data {
        fields.insert("data".to_owned(), data(node.data()));
    }
    fields
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_is_text_or_base_64() {
        assert_eq!(data(None), Value::Null);
        assert_eq!(data(Some("grün\n".as_bytes())), Value::from("grün\n"));
        assert_eq!(data(Some(b"\xff\x00")), Value::from("base64:/wA="));
        assert_eq!(data(Some(b"a\x07")), Value::from("base64:YQc="));
    }

    #[test]
    fn acls_are_formatted_as_in_zkcli() {
        assert_eq!(acl_or_open(None), Value::from("world:anyone:cdrwa"));
        let list = [Acl::new(perms::READ | perms::ADMIN, "digest", "u:h"), Acl::new(31, "ip", "::1")];
        assert_eq!(acl_or_open(Some(&list)), Value::from("digest:u:h:ra,ip:::1:cdrwa"));
    }
}
