//! The numbered list of executed lines that `history` prints and `redo` refers to.

use crate::failure::Failure;
use crate::{secrets, status, tokenize};

/// Number of earlier lines that `history` prints.
const MAX_LISTED_LINES: usize = 10;

#[derive(Default)]
pub(crate) struct History {
    lines: Vec<String>,
}

impl History {
    /// Returns the number that the next line gets.
    pub(crate) fn next_number(&self) -> usize {
        self.lines.len()
    }

    /// Appends a line. A valid `redo` is recorded as the line that it repeats.
    pub(crate) fn push(&mut self, line: &str) {
        let repeated = redo_number(line).and_then(|number| self.lines.get(number)).cloned();
        self.lines.push(repeated.unwrap_or_else(|| line.to_owned()));
    }

    /// Returns the line that `redo number` executes.
    pub(crate) fn line_to_redo(&self, number: usize) -> Result<String, Failure> {
        match self.lines.get(number) {
            None => Err(Failure::new(status::USAGE, "Command index out of range", Some("`history` lists the numbers"))),
            Some(line) if is_redo(line) => Err(Failure::new(status::USAGE, "No redoing redos", None)),
            Some(line) => Ok(line.clone()),
        }
    }

    /// Lists the latest lines with their numbers. The last one is `current`, which has not been appended yet.
    pub(crate) fn format(&self, current: &str) -> String {
        let first = self.lines.len().saturating_sub(MAX_LISTED_LINES);
        let latest = self.lines.iter().map(String::as_str).chain([current]).enumerate().skip(first);
        latest.map(|(number, line)| format!("{number} - {}", secrets::mask(line))).collect::<Vec<_>>().join("\n")
    }
}

fn is_redo(line: &str) -> bool {
    tokenize::command_name(line) == Some("redo")
}

/// Returns the number in `redo NUMBER`; `None` for any other line.
fn redo_number(line: &str) -> Option<usize> {
    if is_redo(line) { tokenize::split(line).ok()?.get(1)?.parse().ok() } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_redo_cannot_be_redone() {
        let mut history = History::default();
        history.push("'redo' 0");
        assert!(history.line_to_redo(0).is_err());
    }
}
