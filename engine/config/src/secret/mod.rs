//! Keeps secrets out of messages.

mod misplaced;
mod redaction;

pub use misplaced::{
    NOT_SHOWN, hide_misplaced, is_file_content, may_be_secret, printable_password_path, printable_path,
};
pub(crate) use redaction::redact_value;
pub use redaction::{redact, redact_embedded};
use std::fmt;

/// A password, a password hash or a text that contains one. It has no `Display`, and its `Debug` omits the value.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(Box<str>);

impl Secret {
    /// Returns the value, for checking or sending it. It must not end up in a message.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl<T: Into<Box<str>>> From<T> for Secret {
    fn from(value: T) -> Secret {
        Secret(value.into())
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_omits_the_value() {
        assert_eq!(format!("{:?}", Some(Secret::from("hunter2"))), "Some(Secret(..))");
    }
}
