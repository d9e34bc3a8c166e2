//! The result of one check: its severity, what was found, why it matters, and how to fix it.

use serde::Serialize;

/// Severity of a finding, in rising order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Severity {
    /// No action is needed.
    Ok,
    /// Could be better.
    Note,
    /// The server runs, but is slower or less safe than it could be.
    Warning,
    /// The server does not start, or breaks its guarantees.
    Error,
}

impl Severity {
    /// Returns the name as in JSON.
    pub(super) fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }
}

/// The outcome of a check. The serialized names are keys of `doctor --json`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(super) struct CheckResult {
    pub severity: Severity,
    /// Value that was read or measured.
    pub found: String,
    /// Consequence for the server; empty if the check passed or gives none.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub why: String,
    /// Steps of the fix, each a sentence or a command.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub fixes: Vec<String>,
}

impl CheckResult {
    pub(super) fn new(severity: Severity, found: impl Into<String>) -> CheckResult {
        CheckResult { severity, found: found.into(), why: String::new(), fixes: Vec::new() }
    }

    pub(super) fn ok(found: impl Into<String>) -> CheckResult {
        CheckResult::new(Severity::Ok, found)
    }

    pub(super) fn note(found: impl Into<String>) -> CheckResult {
        CheckResult::new(Severity::Note, found)
    }

    pub(super) fn warning(found: impl Into<String>) -> CheckResult {
        CheckResult::new(Severity::Warning, found)
    }

    pub(super) fn error(found: impl Into<String>) -> CheckResult {
        CheckResult::new(Severity::Error, found)
    }

    /// Sets the consequence for the server.
    pub(super) fn because(mut self, reason: impl Into<String>) -> CheckResult {
        self.why = reason.into();
        self
    }

    /// Adds a sentence or a command.
    pub(super) fn with_fix(mut self, step: impl Into<String>) -> CheckResult {
        self.fixes.push(step.into());
        self
    }

    /// Returns this result if there is a problem, otherwise an ok result with the same `found` text.
    pub(super) fn only_if(self, is_problem: bool) -> CheckResult {
        if is_problem { self } else { CheckResult::ok(self.found) }
    }
}

/// A result, with the check that produced it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(super) struct Finding {
    /// Part of the host.
    pub area: &'static str,
    /// Name of the check.
    pub check: &'static str,
    #[serde(flatten)]
    pub result: CheckResult,
}
