//! The result of checking one setting.

/// What is wrong with a setting.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum Problem {
    Invalid(String),
    NoEffect(String),
}
