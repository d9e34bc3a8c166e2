//! Describes stored data as JSON objects, for the commands that dump it.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use ringkeeper_core::acl::{Acl, perms};
use ringkeeper_core::frame::Frame;
use ringkeeper_core::ids::{SessionId, WallMs};
use ringkeeper_core::text::escape_controls;
use ringkeeper_core::tree::{Kind, Node};
use ringkeeper_core::txn::{self, TxnType, v1};
use ringkeeper_zookeeper::{Entry, Txn};
use serde_json::{Map, Value, json};
use std::io::{self, Write};
use std::time::{Duration, UNIX_EPOCH};

/// Last millisecond of the year 9999: RFC 3339 has four-digit years.
const MAX_RFC3339_MS: u64 = 253_402_300_799_999;

/// Characters of the `data` field that a line of text shows. Other fields are not truncated.
const MAX_DATA_CHARS: usize = 60;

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

/// Describes a transaction of Ringkeeper. If its body cannot be read, the type is `damaged`.
pub fn frame(frame: &Frame<'_>, committed: bool) -> Object {
    let mut fields = header_fields(frame.zxid().0.into(), frame.wall(), frame.session().0, frame.cxid());
    if !committed {
        fields.insert("committed".to_owned(), false.into());
    }
    fields.extend(object(body(frame).unwrap_or_else(|| json!({"type": "damaged"}))));
    fields
}

/// Describes a transaction of ZooKeeper.
pub fn entry(entry: &Entry) -> Object {
    let header = &entry.header;
    let mut fields = header_fields(header.zxid.into(), WallMs(header.time), header.session, header.cxid);
    fields.extend(object(zookeeper_txn(&entry.txn)));
    if let Some(digest) = entry.digest {
        fields.insert("digest".to_owned(), format!("{:x}", digest.value).into());
    }
    fields
}

fn header_fields(raw_zxid: i128, at: WallMs, session: i64, cxid: i32) -> Object {
    object(
        json!({"zxid": zxid(raw_zxid), "time": utc_time(at), "session": SessionId(session).to_string(), "cxid": cxid}),
    )
}

/// Returns `None` if the type is unknown or the body cannot be decoded, so that a dump continues past it.
fn body(frame: &Frame<'_>) -> Option<Value> {
    let body = frame.body();
    Some(match TxnType::from_wire(frame.txn_type())? {
        TxnType::Create => archived_create(txn::read_create(body).ok()?),
        TxnType::Delete => delete(&txn::read_delete(body).ok()?.path),
        TxnType::SetData => archived_set_data(txn::read_set_data(body).ok()?),
        TxnType::SetAcl => {
            let txn = txn::read_set_acl(body).ok()?;
            let entries = txn.acl.iter().map(|entry| (entry.perms.to_native(), &*entry.scheme, &*entry.id));
            set_acl(&txn.path, acl_entries(entries), txn.aversion.to_native())
        }
        TxnType::Multi => {
            let steps = txn::read_multi(body).ok()?.ops.iter().map(|op| match op {
                v1::ArchivedOp::Create { txn, .. } => archived_create(txn),
                v1::ArchivedOp::Delete(txn) => delete(&txn.path),
                v1::ArchivedOp::SetData(txn) => archived_set_data(txn),
                v1::ArchivedOp::Check => json!({"type": "check"}),
            });
            json!({"type": "multi", "steps": steps.collect::<Vec<_>>()})
        }
        TxnType::CreateSession => {
            let timeout = txn::read_create_session(body).ok()?.timeout_ms.to_native();
            json!({"type": "createSession", "timeout_ms": timeout})
        }
        TxnType::Restore => {
            let txn = txn::read_restore(body).ok()?;
            json!({"type": "restore", "path": &*txn.path, "digest": format!("{:016x}", txn.digest.to_native())})
        }
        TxnType::Reconfig => {
            let lines: Vec<&str> = txn::read_reconfig(body).ok()?.text.lines().collect();
            json!({"type": "reconfig", "members": lines})
        }
        TxnType::Finalize => json!({"type": "finalize", "level": txn::read_finalize(body).ok()?.level.to_native()}),
        TxnType::Admit => json!({"type": "admit", "server": txn::read_admit(body).ok()?.server}),
        TxnType::CloseSession => json!({"type": "closeSession"}),
        TxnType::MoveSession => {
            let timeout = txn::read_move_session(body).ok()?.timeout_ms.to_native();
            json!({"type": "moveSession", "timeout_ms": timeout})
        }
    })
}

fn archived_create(txn: &v1::ArchivedCreate<'_>) -> Value {
    // The open ACL is stored as an empty list.
    let acl = match txn.acl.is_empty() {
        true => acl_or_open(None),
        false => acl_entries(txn.acl.iter().map(|entry| (entry.perms.to_native(), &*entry.scheme, &*entry.id))),
    };
    let value = txn.data.as_ref().map(|data| &**data);
    create(&txn.path, txn.owner.to_native(), txn.parent_cversion.to_native(), acl, value)
}

fn archived_set_data(txn: &v1::ArchivedSetData<'_>) -> Value {
    set_data(&txn.path, txn.version.to_native(), txn.data.as_ref().map(|data| &**data))
}

fn zookeeper_txn(txn: &Txn) -> Value {
    match txn {
        Txn::Create { path, data, acl, owner, parent_cversion } => {
            create(path, *owner, *parent_cversion, acl_or_open(acl.as_deref()), data.as_deref())
        }
        Txn::Delete { path } => delete(path),
        Txn::SetData { path, data, version } => set_data(path, *version, data.as_deref()),
        Txn::SetAcl { path, acl, aversion } => set_acl(path, acl_or_open(acl.as_deref()), *aversion),
        Txn::Check { path, version } => json!({"type": "check", "path": path, "version": version}),
        Txn::CreateSession { timeout_ms } => json!({"type": "createSession", "timeout_ms": timeout_ms}),
        Txn::CloseSession { paths } => json!({"type": "closeSession", "paths": paths}),
        Txn::Error(code) => json!({"type": "error", "code": code}),
        Txn::Multi(steps) => json!({"type": "multi", "steps": steps.iter().map(zookeeper_txn).collect::<Vec<_>>()}),
    }
}

fn create(path: &str, owner: i64, parent_cversion: i32, acl: Value, value: Option<&[u8]>) -> Value {
    let (kind_name, session_or_ttl) = kind(Kind::from_owner(owner));
    json!({
        "type": "create", "path": path, "kind": kind_name, "session_or_ttl": session_or_ttl,
        "parent_created": parent_cversion, "acl": acl, "data": data(value),
    })
}

fn delete(path: &str) -> Value {
    json!({"type": "delete", "path": path})
}

fn set_data(path: &str, version: i32, value: Option<&[u8]>) -> Value {
    json!({"type": "setData", "path": path, "version": version, "data": data(value)})
}

fn set_acl(path: &str, acl: Value, aversion: i32) -> Value {
    json!({"type": "setACL", "path": path, "acl": acl, "aversion": aversion})
}

/// Writes an object as one line: JSON, or text for people, in which long data is truncated.
pub fn write(out: &mut impl Write, fields: Object, json: bool) -> io::Result<()> {
    match json {
        true => writeln!(out, "{}", Value::Object(fields)),
        false => writeln!(out, "{}", escape_controls(&line(&fields))),
    }
}

/// Formats an object as text. Omits null values and self-explanatory field names, and truncates long data.
fn line(fields: &Object) -> String {
    let format_field = |(name, value): (&String, &Value)| {
        let text = match value {
            Value::Null => return None,
            Value::String(text) if name == "data" => format!("{:?}", truncate(text)),
            Value::String(text) => text.clone(),
            Value::Array(list) => {
                let items: Vec<String> = list.iter().map(|v| v.as_object().map_or(v.to_string(), line)).collect();
                format!("[{}]", items.join("; "))
            }
            other => other.to_string(),
        };
        let is_self_explanatory = matches!(name.as_str(), "zxid" | "time" | "type" | "path" | "kind" | "steps");
        Some(if is_self_explanatory { text } else { format!("{name}={text}") })
    };
    fields.iter().filter_map(format_field).collect::<Vec<_>>().join(" ")
}

fn truncate(text: &str) -> String {
    match text.char_indices().nth(MAX_DATA_CHARS) {
        Some((at, _)) => format!("{}...", &text[..at]),
        None => text.to_owned(),
    }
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

    #[test]
    fn lines_omit_null_fields_and_truncate_long_data() {
        let steps = [json!({"type": "delete", "path": "/a"})];
        let fields = object(json!({
            "zxid": zxid(26), "session": null, "type": "multi", "steps": steps, "data": "x".repeat(100),
        }));
        assert_eq!(line(&fields), format!("0x1a multi [delete /a] data=\"{}...\"", "x".repeat(60)));
        assert_eq!(utc_time(WallMs(1_700_000_000_123)), "2023-11-14T22:13:20.123Z");
    }

    #[test]
    fn times_out_of_range_are_clamped() {
        assert_eq!(utc_time(WallMs(i64::MIN)), "1970-01-01T00:00:00.000Z");
        assert_eq!(utc_time(WallMs(i64::MAX)), "9999-12-31T23:59:59.999Z");
    }
}
