//! Formats audit records: as ZooKeeper's lines, for programs that read those already, or as JSON.
//!
//! Source: `AuditEvent`, `AuthUtil`, and the pattern in ZooKeeper's `logback.xml`.

use jiff::Timestamp;
use jiff::tz::TimeZone;
use ringkeeper_core::frontend::{AuditOutcome, AuditRecord};
use ringkeeper_core::ids::{SessionId, WallMs};
use ringkeeper_core::text::escape_controls;
use serde_json::{Map, Value};
use std::borrow::Cow;
use std::fmt::Write;

pub(super) struct LineFormat {
    pub(super) json: bool,
    /// User that the server runs as, for records of its own operations.
    pub(super) user: String,
}

impl LineFormat {
    /// Formats a timestamp for `write`: in UTC for JSON, and in local time for ZooKeeper's format.
    pub(super) fn time(&self, now: WallMs) -> String {
        let now = Timestamp::from_millisecond(now.0).unwrap_or(Timestamp::MAX);
        match self.json {
            true => now.strftime("%Y-%m-%dT%H:%M:%S.%3fZ").to_string(),
            false => now.to_zoned_datetime(TimeZone::system()).strftime("%Y-%m-%d %H:%M:%S,%3f").to_string(),
        }
    }

    /// Appends the record's line. Writing to a `String` cannot fail, so those results are ignored.
    pub(super) fn write(&self, out: &mut String, time: &str, record: &AuditRecord) {
        let fields = self.fields(record).into_iter().filter_map(|(name, value)| Some((name, value?)));
        if self.json {
            let fields = std::iter::once(("time", Cow::Borrowed(time))).chain(fields);
            let object: Map<String, Value> = fields.map(|(name, value)| (name.to_owned(), value.into())).collect();
            let _ = writeln!(out, "{}", Value::Object(object));
            return;
        }
        let level = if record.outcome == AuditOutcome::Failure { "ERROR" } else { "INFO" };
        let _ = write!(out, "{time} {level} audit.Slf4jAuditLogger: ");
        for (index, (name, value)) in fields.enumerate() {
            let _ = write!(out, "{}{name}=", if index == 0 { "" } else { "\t" });
            // A value must not contain the separators of fields and lines.
            out.push_str(&escape_controls(&value));
        }
        out.push('\n');
    }

    /// Returns the fields in ZooKeeper's order.
    fn fields<'a>(&'a self, record: &'a AuditRecord) -> [(&'static str, Option<Cow<'a, str>>); 8] {
        let session = (record.session != SessionId::NONE).then(|| format!("0x{:x}", record.session.0));
        [
            ("session", session.map(Cow::Owned)),
            ("user", Some(super::limits::users(record).map_or(Cow::Borrowed(&*self.user), Cow::Owned))),
            ("ip", record.host().map(Cow::Owned)),
            ("operation", Some(record.operation.into())),
            ("znode", record.path.as_deref().map(Cow::Borrowed)),
            ("znode_type", record.node_type.map(Cow::Borrowed)),
            ("acl", record.acl.as_deref().map(Cow::Borrowed)),
            ("result", Some(record.outcome.name().into())),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_core::acl::Id;

    #[test]
    fn record_is_one_line_despite_control_characters() {
        let identities = [Id::new("ip", "10.0.0.7"), Id::new("digest", "app:aGFzaA=="), Id::new("super", "")];
        let record = AuditRecord {
            session: SessionId(0x10_2030),
            client: Some((identities.into(), ([10, 0, 0, 7], 4711).into())),
            operation: "create",
            path: Some("/b\u{fc}cher\tx".into()),
            node_type: Some("persistent"),
            acl: None,
            outcome: AuditOutcome::Failure,
        };
        let written = |json| {
            let mut line = String::new();
            let format = LineFormat { json, user: "zk".to_owned() };
            format.write(&mut line, &format.time(WallMs(1_795_257_686_007)), &record);
            line
        };
        let (time, fields) = (written(false)[..23].to_owned(), written(false)[23..].to_owned());
        assert!(time.ends_with(":26,007"), "{time}");
        assert_eq!(
            fields,
            " ERROR audit.Slf4jAuditLogger: session=0x102030\tuser=10.0.0.7,app\tip=10.0.0.7\toperation=create\t\
             znode=/b\u{fc}cher\\tx\tznode_type=persistent\tresult=failure\n"
        );
        let object: Value = serde_json::from_str(&written(true)).unwrap();
        assert_eq!(object["time"], "2026-11-21T10:41:26.007Z");
        assert_eq!((&object["znode"], &object["user"]), (&"/b\u{fc}cher\tx".into(), &"10.0.0.7,app".into()));
    }
}
