//! Output as JSON: one object per line, for programs.
//!
//! Zxids and session IDs are strings of hexadecimal digits, because not every reader of JSON has 64-bit integers; times
//! are milliseconds since 1970. Data is text under `data`, or under `base64` if it is not UTF-8 or the command
//! has `-b` or `-x`.

use crate::acl;
use crate::command::{DataFormat, Limit};
use crate::failure::Failure;
use crate::output::Output;
use crate::quota_format::{Quota, UNLIMITED};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ringkeeper_client::{Acl, Child, Event, Stat};
use serde_json::{Value, json};

pub fn render(output: &Output) -> Value {
    match output {
        Output::Created { path } => json!({ "created": path }),
        Output::Children { path, names, stat } => with_stat(json!({ "path": path, "children": names }), stat.as_ref()),
        Output::Listing { path, children } => {
            let child = |child: &Child| {
                let named = with_data(json!({ "name": child.name }), child.data.as_deref(), DataFormat::Plain);
                with_stat(named, Some(&child.stat))
            };
            json!({ "path": path, "children": children.iter().map(child).collect::<Vec<_>>() })
        }
        Output::Node { path } => json!({ "path": path }),
        Output::Data { path, data, format, stat } => {
            with_stat(with_data(json!({ "path": path }), data.as_deref(), *format), stat.as_ref())
        }
        Output::Stat { path, stat } => with_stat(json!({ "path": path }), Some(stat)),
        Output::Acl { path, acl, stat } => {
            let acl: Vec<Value> = acl.iter().map(acl_entry_json).collect();
            with_stat(json!({ "path": path, "acl": acl }), stat.as_ref())
        }
        Output::Count { path, count } => json!({ "path": path, "count": count }),
        Output::Ephemerals { paths } => json!({ "ephemerals": paths }),
        Output::Quota { path, limits, used } => {
            json!({ "path": path, "limits": limits_json(limits), "used": usage_json(used) })
        }
        Output::NoQuota { path } => json!({ "path": path, "limits": null }),
        Output::QuotaExceeded { resource, used } => {
            json!({ "warning": format!("the {resource} limit is exceeded"), "used": usage_json(used) })
        }
        Output::Identities { identities } => {
            let identities: Vec<Value> =
                identities.iter().map(|(scheme, user)| json!({ "scheme": scheme, "user": user })).collect();
            json!({ "identities": identities })
        }
        Output::Synced { path } => json!({ "synced": path }),
        Output::Config { text, stat, .. } => with_stat(json!({ "config": text }), stat.as_ref()),
        Output::Connect { version, servers } => json!({ "version": version, "servers": servers }),
        Output::Deleted { path, nodes } => json!({ "deleted": path, "nodes": nodes }),
        Output::Notice(text) | Output::Text(text) => json!({ "text": text }),
    }
}

pub fn render_failure(failure: &Failure) -> Value {
    let Failure { message, hint, code, status, .. } = failure;
    json!({ "error": { "message": message, "hint": hint, "code": code, "status": status } })
}

pub fn render_event(event: &Event) -> Value {
    json!({ "event": event.kind.to_string(), "state": event.state.event_name(), "path": event.path })
}

fn with_data(mut object: Value, data: Option<&[u8]>, format: DataFormat) -> Value {
    match data.map(|bytes| (bytes, std::str::from_utf8(bytes))) {
        None => object["data"] = Value::Null,
        Some((_, Ok(text))) if format == DataFormat::Plain => object["data"] = text.into(),
        Some((bytes, _)) => object["base64"] = STANDARD.encode(bytes).into(),
    }
    object
}

fn with_stat(mut object: Value, stat: Option<&Stat>) -> Value {
    let Some(stat) = stat else { return object };
    let hex = |number: i64| format!("{number:#x}");
    object["stat"] = json!({
        "czxid": hex(stat.czxid), "mzxid": hex(stat.mzxid), "pzxid": hex(stat.pzxid),
        "ctime": stat.ctime, "mtime": stat.mtime,
        "version": stat.version, "cversion": stat.cversion, "aversion": stat.aversion,
        "ephemeralOwner": hex(stat.ephemeral_owner),
        "dataLength": stat.data_length, "numChildren": stat.num_children,
    });
    object
}

fn acl_entry_json(entry: &Acl) -> Value {
    json!({ "scheme": entry.scheme, "id": entry.id, "perms": acl::format_permissions(entry.perms) })
}

fn limits_json(quota: &Quota) -> Value {
    let limit = |limit| Some(quota.get(limit)).filter(|value| *value != UNLIMITED);
    json!({
        "count": limit(Limit::Count),
        "bytes": limit(Limit::Bytes),
        "countHardLimit": limit(Limit::CountHard),
        "byteHardLimit": limit(Limit::BytesHard),
    })
}

fn usage_json(quota: &Quota) -> Value {
    json!({ "count": quota.get(Limit::Count), "bytes": quota.get(Limit::Bytes) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn data(data: Option<&[u8]>, format: DataFormat) -> Value {
        render(&Output::Data { path: "/a".into(), data: data.map(<[u8]>::to_vec), format, stat: None })
    }

    #[test]
    fn data_is_text_where_it_can_be() {
        assert_eq!(data(Some(b"x\n"), DataFormat::Plain), json!({"data":"x\n","path":"/a"}));
        assert_eq!(data(Some(b"\xff"), DataFormat::Plain), json!({"base64":"/w==","path":"/a"}));
        assert_eq!(data(Some(b"x"), DataFormat::Base64), json!({"base64":"eA==","path":"/a"}));
        assert_eq!(data(None, DataFormat::Plain), json!({"data":null,"path":"/a"}));
    }

    #[test]
    fn numbers_that_may_be_large_are_strings() {
        let stat = Stat { ephemeral_owner: i64::MIN, czxid: 0x27, ..Stat::default() };
        let object = render(&Output::Stat { path: "/a".into(), stat });
        assert_eq!(object["stat"]["ephemeralOwner"], "0x8000000000000000");
        assert_eq!(object["stat"]["czxid"], "0x27");
    }

    #[test]
    fn unlimited_quota_values_are_null() {
        let mut limits = Quota::unlimited();
        limits.set(Limit::CountHard, 5);
        let object = render(&Output::Quota { path: "/a".into(), limits, used: Quota::new(1, 2) });
        assert_eq!(object["limits"]["count"], Value::Null);
        assert_eq!(object["limits"]["countHardLimit"], 5);
        assert_eq!(object["used"]["bytes"], 2);
    }
}
