//! Selects numbers from a JSON result by their path.

use serde_json::Value;

/// Returns the numbers at a path. It is a JSON pointer with two more kinds of step: `*` continues at every item or
/// field, and `FIELD=VALUE` or `FIELD!=VALUE` continues only if that holds.
pub fn select(result: &Value, path: &str) -> Vec<f64> {
    let mut matches = vec![result];
    for step in path.split('/').skip(1) {
        matches = matches.into_iter().flat_map(|value| apply_path_step(value, step)).collect();
    }
    matches.into_iter().filter_map(Value::as_f64).collect()
}

fn apply_path_step<'v>(value: &'v Value, step: &str) -> Vec<&'v Value> {
    match (value, step.split_once('=')) {
        (_, Some((field, wanted))) => {
            let is_equal = value[field.trim_end_matches('!')].to_string().trim_matches('"') == wanted;
            let is_negated = field.ends_with('!');
            let holds = is_equal != is_negated;
            if holds { vec![value] } else { Vec::new() }
        }
        (Value::Array(items), _) if step == "*" => items.iter().collect(),
        (Value::Object(fields), _) if step == "*" => fields.values().collect(),
        _ => value.pointer(&format!("/{step}")).into_iter().collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn paths_select_fields_items_and_matching_objects() {
        let result =
            json!({"cuts": [{"led": true, "way": "a", "ms": 5}, {"led": false, "way": "b", "ms": 7}, {"ms": null}]});
        for (path, values) in [
            ("/cuts/*/ms", &[5.0, 7.0][..]),
            ("/cuts/1/ms", &[7.0]),
            ("/cuts/0/*", &[5.0]),
            ("/cuts/*/led=true/ms", &[5.0]),
            ("/cuts/*/way=b/ms", &[7.0]),
            ("/cuts/*/ms!=5/ms", &[7.0]),
            ("/missing/*/ms", &[]),
        ] {
            assert_eq!(select(&result, path), values, "{path}");
        }
    }
}
