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
    ErrorReplies,
    ThresholdViolated,
    Interrupted,
}

impl Exit {
    /// Returns the exit status for the status of a measurement; `passed` means that a value was past a threshold.
    pub fn of(status: Status, passed: bool) -> Exit {
        match status {
            Status::Failed => Exit::Failed,
            Status::Interrupted => Exit::Interrupted,
            Status::Complete if passed => Exit::ThresholdViolated,
            Status::Complete => Exit::Success,
        }
    }
}
