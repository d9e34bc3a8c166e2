//! Errors and warnings about a configuration, each with its source and a hint.

use super::{Setting, Source};
use crate::exit::Status;
use crate::secret::redact_value;
use ringkeeper_core::text::escape_controls_in_lines;
use std::fmt;

/// An error or a warning about the configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// Source of the value.
    pub source: Source,
    /// Name and value of the setting, or empty.
    pub subject: String,
    /// Name of the setting as it was given; `None` if the problem is not about one, or the name may be a secret.
    pub setting_name: Option<String>,
    /// Description of the problem; it continues the sentence that begins with the subject.
    pub reason: String,
    /// Advice for the user, or empty.
    pub hint: String,
    /// Exit status of the program if the problem is an error.
    pub status: Status,
    /// True if a change to the JAAS configuration could fix the problem.
    pub depends_on_jaas: bool,
}

impl Problem {
    /// Describes a problem with a given value. Secrets are not repeated.
    pub fn new(given: &Setting, reason: impl Into<String>, hint: impl Into<String>) -> Problem {
        // The texts may quote a part of the value, and a stray backslash makes the next line a part of it.
        let has_secret = redact_value(&given.value) != given.value.as_str();
        let redact = |text: String| if has_secret { redact_value(&text).into_owned() } else { text };
        Problem::at(given.source.clone(), &given.printable(), redact(reason.into()), redact(hint.into()))
            .with_setting_name(given)
    }

    /// Describes a problem whose subject is not a single setting. Nothing is redacted.
    pub fn at(source: Source, subject: &str, reason: impl Into<String>, hint: impl Into<String>) -> Problem {
        let (subject, reason, hint) = (subject.to_owned(), reason.into(), hint.into());
        Problem {
            source,
            subject,
            setting_name: None,
            reason,
            hint,
            status: Status::Configuration,
            depends_on_jaas: false,
        }
    }

    pub(crate) fn with_setting_name(self, given: &Setting) -> Problem {
        Problem { setting_name: given.printable_name().map(str::to_owned), ..self }
    }

    /// Replaces the exit status, which is otherwise that of a wrong configuration.
    pub fn with_status(self, status: Status) -> Problem {
        Problem { status, ..self }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.source != Source::Default {
            write!(f, "{}: ", self.source)?;
        }
        if !self.subject.is_empty() {
            write!(f, "{} ", self.subject)?;
        }
        f.write_str(&self.reason)?;
        if self.hint.is_empty() { Ok(()) } else { write!(f, "; {}", self.hint) }
    }
}

/// What is suspicious about a value. Together with its setting, it becomes a [`Problem`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ValueWarning {
    /// Continues a sentence that begins with the setting.
    reason: String,
    /// Advice for the user, or empty.
    hint: String,
}

impl ValueWarning {
    pub(crate) fn new(reason: impl Into<String>, hint: impl Into<String>) -> ValueWarning {
        ValueWarning { reason: reason.into(), hint: hint.into() }
    }

    pub(crate) fn to_problem(&self, given: &Setting) -> Problem {
        Problem::new(given, &self.reason, &self.hint)
    }
}

/// All problems of a configuration, so that the user can fix them in one go.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Problems {
    /// Problems that keep the server from starting.
    pub errors: Vec<Problem>,
    /// Problems that the server logs when it starts.
    pub warnings: Vec<Problem>,
}

impl Problems {
    /// Adds an error, if there is one.
    pub fn reject(&mut self, problem: impl Into<Option<Problem>>) {
        self.errors.extend(problem.into());
    }

    /// Adds a warning, if there is one.
    pub fn warn(&mut self, problem: impl Into<Option<Problem>>) {
        self.warnings.extend(problem.into());
    }

    /// Returns the exit status of the first error.
    pub fn status(&self) -> Status {
        self.errors.first().map_or(Status::Configuration, |problem| problem.status)
    }
}

impl fmt::Display for Problems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for error in &self.errors {
            writeln!(f, "error: {}", escape_controls_in_lines(&error.to_string()))?;
        }
        for warning in &self.warnings {
            writeln!(f, "warning: {}", escape_controls_in_lines(&warning.to_string()))?;
        }
        Ok(())
    }
}
