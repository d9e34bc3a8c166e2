//! Removes passwords from free-form text.

use regex::Regex;
use std::borrow::Cow;
use std::sync::LazyLock;

/// Replaces the rest of each line after a name such as `password=`. This is for text in which a secret is not marked as
/// one: the output of other programs, and a value that contains the next setting because a line break is missing.
pub fn redact(text: &str) -> Cow<'_, str> {
    static ASSIGNMENT: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"(?i-u:((?:(?:password|passwd|superdigest|jaas\.config)[ \t]*[=:]|secret[ \t]*=)[ \t]*))[^\n]+")
            .expect("the pattern is valid")
    });
    ASSIGNMENT.replace_all(text, "$1***")
}

/// As [`redact`], for the value of a setting. It also replaces the value of any other setting that a missing
/// line break has made a part of it, because that may be a misspelled password setting.
pub(crate) fn redact_value(value: &str) -> Cow<'_, str> {
    // Matches `dotted.name=` at the start, or after whitespace, a comma, a backtick, a double quote or a digit.
    static SETTING: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"(?-u:((?:^|[\s,`\x22\d])[A-Za-z]\w*(?:\.\w+)+=))[^\n]+").expect("the pattern is valid")
    });
    match SETTING.replace_all(value, "$1***") {
        Cow::Borrowed(value) => redact(value),
        Cow::Owned(value) => redact(&value).into_owned().into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ordinary_values_are_not_redacted() {
        for value in ["zk-secret:2888:3888", "CN=a.b, O=c", "info,ringkeeper::admin=debug", "/etc/a.b=c"] {
            assert_eq!(redact_value(value), value);
        }
    }

    #[test]
    fn redaction_covers_the_rest_of_the_line() {
        let text = "ssl.key.password = two \"words\"\nsnapCount=7\ntickTime=1 superDigest:super:x=\npasswordPath=/p";
        assert_eq!(redact(text), "ssl.key.password = ***\nsnapCount=7\ntickTime=1 superDigest:***\npasswordPath=/p");
    }
}
