//! Prints the results and findings of the offline commands.

use ringkeeper_core::text::{escape_controls, escape_controls_in_lines};
use ringkeeper_offline::describe;
use ringkeeper_zookeeper::Finding;
use serde_json::{Value, json};
use std::io::{self, Write as _};
use std::path::Path;
use std::process::ExitCode;

pub(in crate::cli) fn print_findings(findings: &[Finding]) {
    for finding in findings {
        // After `2>&1 | head`, `eprintln!` would panic, and so replace the exit status of a check.
        let _ = writeln!(io::stderr(), "warning: {}", escape_controls(&finding.text));
    }
}

/// Prints the warnings of a check, and fails it if a file is corrupt or missing.
pub(in crate::cli) fn fail_on_defects(findings: Vec<Finding>) -> anyhow::Result<()> {
    let (defects, warnings): (Vec<Finding>, Vec<Finding>) = findings.into_iter().partition(|finding| finding.is_defect);
    print_findings(&warnings);
    let defects: Vec<String> = defects.into_iter().map(|defect| defect.text).collect();
    anyhow::ensure!(defects.is_empty(), "{}", defects.join("; "));
    Ok(())
}

/// Prints the fields of all these objects in order, as one JSON object or as aligned lines. In lines, underscores in
/// names become spaces. Lines omit nulls, empty arrays, and array items that are not strings.
pub(in crate::cli) fn print_result<const N: usize>(summary: [Value; N], json: bool) -> anyhow::Result<ExitCode> {
    print_fields(summary.into_iter().flat_map(describe::object).collect(), json)?;
    Ok(ExitCode::SUCCESS)
}

/// Prints a part of a result, in the format of [`print_result`].
pub(in crate::cli) fn print_fields(fields: describe::Object, json: bool) -> io::Result<()> {
    ignore_broken_pipe(write_fields(fields, json))
}

/// Treats a reader that has exited, as `head` does, as success: the result of a command does not depend on it.
pub(in crate::cli) fn ignore_broken_pipe(written: io::Result<()>) -> io::Result<()> {
    match written {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        written => written,
    }
}

fn write_fields(summary: describe::Object, json: bool) -> io::Result<()> {
    let mut out = io::stdout().lock();
    if json {
        return writeln!(out, "{}", Value::Object(summary));
    }
    let width = summary.keys().map(String::len).max().unwrap_or(0);
    for (name, value) in &summary {
        let text = match value {
            Value::String(text) => text.clone(),
            Value::Array(list) if list.is_empty() => continue,
            Value::Array(list) => {
                let lines: Vec<&str> = list.iter().filter_map(Value::as_str).collect();
                lines.join(&format!("\n{:width$}  ", ""))
            }
            Value::Null => continue,
            other => other.to_string(),
        };
        writeln!(out, "{:width$}  {}", name.replace('_', " "), escape_controls_in_lines(&text))?;
    }
    Ok(())
}

/// Returns the `directories` field of a command's result.
pub(in crate::cli) fn written_directories(dirs: impl IntoIterator<Item = impl AsRef<Path>>) -> Value {
    json!({"directories": dirs.into_iter().map(display_absolute).collect::<Vec<_>>()})
}

/// Formats a path as an absolute one. It stays relative if the working directory is unknown.
pub(in crate::cli) fn display_absolute(dir: impl AsRef<Path>) -> String {
    // The parent of a bare file name is empty.
    let dir = Path::new(".").join(dir);
    std::path::absolute(&dir).unwrap_or(dir).display().to_string()
}
