//! Describes transactions as JSON objects, with the same fields for Ringkeeper's format as for ZooKeeper's.

use super::{Object, acl_entries, acl_or_open, data, kind, object, utc_time, zxid};
use ringkeeper_core::frame::Frame;
use ringkeeper_core::ids::{SessionId, WallMs};
use ringkeeper_core::tree::Kind;
use ringkeeper_core::txn::{self, TxnType, v1};
use ringkeeper_zookeeper::{Entry, Txn};
use serde_json::{Value, json};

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
