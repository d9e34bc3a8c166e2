//! How a measurement ended, and the exit status that follows from it.

use serde::Serialize;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    #[default]
    Complete,
    Interrupted,
    Failed,
}

impl Status {
    /// Returns the status of a measurement that has ended. A failure takes precedence over an interrupt.
    pub fn of(failures: &[String], interrupted: bool) -> Status {
        match (failures.is_empty(), interrupted) {
            (false, _) => Status::Failed,
            (true, true) => Status::Interrupted,
            (true, false) => Status::Complete,
        }
    }
}

/// Exit status of a command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Exit {
    Success,
    Failed,
    /// The measurement completed, but some operations returned an error code.
    ErrorReplies,
    ThresholdViolated,
    Interrupted,
}

impl Exit {
    /// Returns the exit status of a measurement. A failure or an interrupt takes precedence over a violated threshold.
    pub fn of(status: Status, threshold_violated: bool) -> Exit {
        match status {
            Status::Failed => Exit::Failed,
            Status::Interrupted => Exit::Interrupted,
            Status::Complete if threshold_violated => Exit::ThresholdViolated,
            Status::Complete => Exit::Success,
        }
    }
}
