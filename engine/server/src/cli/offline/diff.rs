//! `ringkeeper snapshot diff`: prints the differences between two trees.

use super::tree::client_path;
use ringkeeper_core::text::escape_controls;
use ringkeeper_core::tree::{Node, Tree};
use ringkeeper_offline::describe;
use ringkeeper_zookeeper::nodes;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io::{self, BufWriter, Write};
use std::process::ExitCode;

/// Exit status if two states differ.
const EXIT_DIFFERENT: u8 = 3;

/// A field of a znode that differs. The names are keys of the JSON output.
#[derive(Serialize)]
struct FieldChange {
    field: String,
    from: Value,
    to: Value,
}

/// Prints a line for each session or znode that is only in `left` (`-`) or only in `right` (`+`), and for each znode
/// that has changed (`~`). Sessions are compared by ID only.
pub(super) fn print_diff(left: &Tree, right: &Tree, json: bool) -> anyhow::Result<ExitCode> {
    let is_identical = match write_diff(&mut BufWriter::new(io::stdout().lock()), left, right, json) {
        // The reader has exited, as `head` does. Only differences are written, so there is one.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => false,
        written => written?,
    };
    Ok(if is_identical { ExitCode::SUCCESS } else { ExitCode::from(EXIT_DIFFERENT) })
}

/// Writes the differences. Returns true if there are none.
fn write_diff(out: &mut impl Write, left: &Tree, right: &Tree, json: bool) -> io::Result<bool> {
    let mut is_identical = true;
    // For a session, `path` is the text `session ID`.
    let mut print_change = |sign: &str, path: &str, changes: Vec<FieldChange>| {
        is_identical = false;
        let path = client_path(path);
        if json {
            writeln!(out, "{}", json!({"change": sign, "path": path, "fields": changes}))
        } else {
            let changes: Vec<String> = changes.iter().map(format_change).collect();
            let gap = if changes.is_empty() { "" } else { "  " };
            writeln!(out, "{sign} {}{gap}{}", escape_controls(path), escape_controls(&changes.join(" ")))
        }
    };
    let sessions =
        |tree: &Tree| -> BTreeSet<String> { tree.sessions().map(|(id, _)| format!("session {id}")).collect() };
    let (before, after) = (sessions(left), sessions(right));
    for (sign, these, others) in [("-", &before, &after), ("+", &after, &before)] {
        these.difference(others).try_for_each(|name| print_change(sign, name, Vec::new()))?;
    }
    for (path, node) in nodes(left) {
        match right.get(client_path(&path)).map(|other| changed_fields(&node, &other)) {
            None => print_change("-", &path, Vec::new())?,
            Some(changes) if changes.is_empty() => {}
            Some(changes) => print_change("~", &path, changes)?,
        }
    }
    for (path, _) in nodes(right).filter(|(path, _)| left.get(client_path(path)).is_none()) {
        print_change("+", &path, Vec::new())?;
    }
    out.flush()?;
    Ok(is_identical)
}

/// Returns the fields that differ, each with both values.
fn changed_fields(left: &Node<'_>, right: &Node<'_>) -> Vec<FieldChange> {
    // Both znodes have the same path, so it is left empty.
    let with_data = true;
    let (before, after) = (describe::node("", left, with_data), describe::node("", right, with_data));
    let differs = |name: &String| before[name] != after[name];
    before
        .keys()
        .filter(|name| differs(name))
        .map(|name| FieldChange { field: name.clone(), from: before[name].clone(), to: after[name].clone() })
        .collect()
}

/// Formats a changed field as `name:old->new`. Data may be large, so it is only named.
fn format_change(FieldChange { field, from, to }: &FieldChange) -> String {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    match field.as_str() {
        "data" => field.clone(),
        _ => format!("{field}:{}->{}", text(from), text(to)),
    }
}
