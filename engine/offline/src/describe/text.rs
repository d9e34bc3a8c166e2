//! Prints a description as one line.

use super::Object;
use ringkeeper_core::text::escape_controls;
use serde_json::Value;
use std::io::{self, Write};

/// Characters of the `data` field that a line of text shows. Other fields are not truncated.
const MAX_DATA_CHARS: usize = 60;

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
    use crate::describe::{object, utc_time, zxid};
    use ringkeeper_core::ids::WallMs;
    use serde_json::json;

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
