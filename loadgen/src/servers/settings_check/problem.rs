//! The result of checking one setting.

/// What is wrong with a setting.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum Problem {
    /// The server would reject the setting, for this reason.
    Invalid(String),
    /// The server would ignore the setting, for this reason.
    NoEffect(String),
}
