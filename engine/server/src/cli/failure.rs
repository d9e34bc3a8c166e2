//! The error type of all subcommands.

use ringkeeper_config::Problems;
use ringkeeper_config::exit::Status;
use ringkeeper_config::secret::redact_embedded;
use std::fmt::Display;

/// Reason why a command has failed.
pub(super) struct Failure {
    pub(super) status: Status,
    /// Message for standard error.
    pub(super) lines: Vec<String>,
}

impl Failure {
    pub(super) fn new(status: Status, error: impl Display) -> Failure {
        // Any path or address in the message may be a URL with a password.
        Failure { status, lines: vec![format!("error: {}", redact_embedded(&error.to_string()))] }
    }

    pub(super) fn usage(error: impl Display) -> Failure {
        Failure::new(Status::Usage, error)
    }
}

impl From<Problems> for Failure {
    fn from(problems: Problems) -> Failure {
        Failure { status: problems.status(), lines: problems.to_string().lines().map(str::to_owned).collect() }
    }
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Failure {
        Failure::new(Status::Failed, format!("{error:#}"))
    }
}
