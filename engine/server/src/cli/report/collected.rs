//! The contents of a report. Secrets are masked as each file is added.

use super::archive::ArchiveFile;
use regex::Regex;
use ringkeeper_config::masked_file;
use ringkeeper_config::secret::redact;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// Files of the archive, and a list of the missing ones.
#[derive(Default)]
pub(super) struct Collected {
    pub(super) files: Vec<ArchiveFile>,
    /// Missing items by reason.
    pub(super) missing: BTreeMap<String, Vec<String>>,
}

impl Collected {
    /// Adds a file, with its secrets masked.
    pub(super) fn add(&mut self, path: &str, text: String) {
        let text = match serde_json::from_str(&text) {
            Ok(mut json) if path.ends_with(".json") => {
                mask_json(&mut json);
                format!("{json:#}\n")
            }
            _ => mask_secrets(&text),
        };
        self.files.push(ArchiveFile { path: path.to_owned(), text });
    }

    pub(super) fn record_missing(&mut self, item: String, reason: impl ToString) {
        self.missing.entry(reason.to_string()).or_default().push(item);
    }

    pub(super) fn append(&mut self, other: Collected) {
        self.files.extend(other.files);
        other.missing.into_iter().for_each(|(reason, items)| self.missing.entry(reason).or_default().extend(items));
    }
}

/// Masks passwords, which ZooKeeper shows among its settings. Also masks what the logs of earlier releases have: the
/// values of ignored settings, and `auth` entries in audit records. It works by pattern, so a secret in another form is
/// not masked.
fn mask_secrets(text: &str) -> String {
    static RULES: LazyLock<[(Regex, &str); 2]> = LazyLock::new(|| {
        [
            (r"=.*( has no effect( yet)?: )", "=***$1"),
            (r#"(?m-u:((?:\bacl=|"acl":")(?u:.*?)(?i:auth):))(?m:.*?((?:[ \t]|#011)result=[a-z]+)?\r?$)"#, "$1***$2"),
        ]
        .map(|(pattern, mask)| (Regex::new(pattern).expect("the pattern is valid"), mask))
    });
    let text =
        RULES.iter().fold(text.to_owned(), |text, (pattern, mask)| pattern.replace_all(&text, *mask).into_owned());
    redact(&text).into_owned()
}

fn mask_json(json: &mut Value) {
    match json {
        Value::String(text) => *text = mask_secrets(text),
        Value::Array(items) => items.iter_mut().for_each(mask_json),
        Value::Object(fields) => fields.iter_mut().for_each(|(name, value)| match value {
            // ZooKeeper returns its configuration file as it is.
            Value::String(file) if name == "initial_configuration" => *file = masked_file(file),
            value => mask_json(value),
        }),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_in_audit_records_of_earlier_releases_are_masked() {
        for (record, expected) in [
            ("znode=/a\tacl=auth:u:p lüm:r\tresult=success\nok", "znode=/a\tacl=auth:***\tresult=success\nok"),
            ("acl=ip:::1:r,auth:u:plum:r#011result=failure", "acl=ip:::1:r,auth:***#011result=failure"),
            (r#"{"acl":"auth:u:plum:r","result":"success"}"#, r#"{"acl":"auth:***"#),
            ("znode=/auth:a\tacl=world:anyone:r\tresult=success", "znode=/auth:a\tacl=world:anyone:r\tresult=success"),
        ] {
            assert_eq!(mask_secrets(record), expected);
        }
    }

    #[test]
    fn secrets_are_masked() {
        let mut collected = Collected::default();
        let file = "# old: hunter2\nsnapCount=7\nssl.key.pw=hunter2\nssl.trustStore.password = a hunter2\n";
        let json = serde_json::json!({"initial_configuration": file, "paths": ["/secret=hunter2"]});
        collected.add("settings.json", json.to_string());
        collected
            .add("log.txt", "zoo.cfg:3: ssl.pw=a hunter2 has no effect: why\nsuperDigest=a hunter2\nok".to_owned());
        let json: serde_json::Value = serde_json::from_str(&collected.files[0].text).unwrap();
        let file = "snapCount=7\nssl.key.pw=(set, not shown)\nssl.trustStore.password=(set, not shown)\n";
        assert_eq!(json, serde_json::json!({"initial_configuration": file, "paths": ["/secret=***"]}));
        assert_eq!(collected.files[1].text, "zoo.cfg:3: ssl.pw=*** has no effect: why\nsuperDigest=***\nok");
    }
}
