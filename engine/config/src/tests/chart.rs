//! Tests that the schema of the Helm chart refuses the values that the server refuses, so that a wrong setting does not restart a
//! pod for ever.

use super::*;
use crate::settings::key_type::{Effect, Key, Kind};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The schema of the chart. `WRITE_SCHEMA=1` writes the settings into it.
const SCHEMA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/helm/ringkeeper/values.schema.json");

/// Beginning of the generated part. It allows unknown names: the server warns about those.
const HEAD: &str = r#"    "config": {
      "type": "object",
      "additionalProperties": {"type": ["string", "number", "boolean", "null"]},
      "properties": {
"#;
/// First line behind the generated part.
const NEXT: &str = "    \"extraEnvVars\":";

/// Returns true if the server rejects this value of the setting or ignores it as invalid, whatever the other settings are.
fn refuses(key: &Key, value: &str) -> bool {
    let lines = format!("dataDir=/d\nclientPort=2181\n{}={value}", key.name);
    let problems = load(&lines, &[]).map_or_else(|problems| problems, |(_, problems)| problems);
    let ignored = told(&problems.warnings).into_iter().filter(|warning| warning.contains("is ignored, because"));
    told(&problems.errors).into_iter().chain(ignored).any(|error| error.contains(&format!("{}={value}", key.name)))
}

/// Returns a pattern for these words in the usual spellings: `true`, `True`, `TRUE`.
fn pattern(words: &[&str]) -> String {
    let spellings = words.iter().flat_map(|word| {
        let capital = format!("{}{}", word[..1].to_uppercase(), &word[1..]);
        BTreeSet::from([word.to_string(), capital, word.to_uppercase(), word.to_lowercase()])
    });
    format!("^({})?$", spellings.collect::<Vec<_>>().join("|"))
}

fn schema(key: &Key) -> Option<Value> {
    if !refuses(key, "never") {
        return None;
    }
    Some(match key.kind {
        Kind::Int { min, max } => {
            let suffix = if crate::settings::units::has_suffixes(key.unit) { "|^[0-9.]+ ?[a-zA-Zµ]+$" } else { "" };
            let mut schema =
                json!({"type": ["integer", "string", "null"], "pattern": format!("^[-+#0-9a-fA-FxX ]*${suffix}")});
            if min.checked_sub(1).is_some_and(|low| refuses(key, &low.to_string())) {
                schema["minimum"] = min.into();
            }
            if max.checked_add(1).is_some_and(|high| refuses(key, &high.to_string())) {
                schema["maximum"] = max.into();
            }
            schema
        }
        Kind::Bool => json!({"type": ["boolean", "string", "null"], "pattern": pattern(&["true", "false"])}),
        Kind::YesNo => json!({"type": ["string", "null"], "pattern": pattern(&["yes", "no"])}),
        Kind::OneOf(words) => json!({"type": ["string", "number", "null"], "pattern": pattern(words)}),
        Kind::Path | Kind::Text | Kind::Shaped { .. } if matches!(key.effect, Effect::Rejected(_)) => {
            json!({"type": ["string", "null"], "maxLength": 0})
        }
        // A pattern cannot describe the syntax of these values.
        Kind::Path | Kind::Text | Kind::Shaped { .. } => return None,
    })
}

#[test]
fn helm_chart_schema_matches_the_settings_table() {
    let keys = keys::all().filter(|key| !key.family);
    let settings: BTreeMap<&str, Value> = keys.filter_map(|key| Some((key.name, schema(key)?))).collect();
    assert!(settings.len() > 50 && settings["tickTime"]["minimum"] == 1, "{settings:#?}");
    let lines: Vec<String> = settings.iter().map(|(name, schema)| format!("        \"{name}\": {schema}")).collect();
    let expected = format!("{HEAD}{}\n      }}\n    }},\n", lines.join(",\n"));
    let written = std::fs::read_to_string(SCHEMA).unwrap();
    // Not a skip: the variable rewrites the expected file.
    if std::env::var_os("WRITE_SCHEMA").is_some() {
        let (before, rest) = written.split_once("    \"config\": {").unwrap();
        let (_, after) = rest.split_once(NEXT).unwrap();
        std::fs::write(SCHEMA, format!("{before}{expected}{NEXT}{after}")).unwrap();
    } else {
        assert!(written.contains(&expected), "run this test with WRITE_SCHEMA=1 for {SCHEMA}");
    }
}
