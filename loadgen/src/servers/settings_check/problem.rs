//! The result of checking one setting.

/// What is wrong with a setting.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum Problem {
    /// The server would reject the setting, for this reason.
    Invalid(String),
    /// The server would ignore the setting, for this reason.
    NoEffect(String),
}

/// The result of checking one variant's settings.
#[derive(Default)]
pub(super) struct Checked {
    /// Each with the key of its setting.
    pub problems: Vec<(String, Problem)>,
    /// The effective value of `log.durability`, if the server's program has reported it.
    pub durability: Option<String>,
}
