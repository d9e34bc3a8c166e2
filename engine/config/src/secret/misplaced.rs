//! Recognises a secret that was given instead of something else, usually instead of the path of its file.

use super::redaction::{is_encoded, redact};
use std::borrow::Cow;
use std::path::{Component, Path};

/// Replaces such an input in messages.
pub const NOT_SHOWN: &str = "(not shown: it may be a secret)";

/// Returns true for PEM, a JAAS configuration, or a file in base64 or hexadecimal.
pub fn is_file_content(text: &str) -> bool {
    let is_control_flag = |word| ["required", "requisite", "sufficient", "optional"].contains(&word);
    ["--BEGIN", "--END", "PRIVATE KEY-"].iter().any(|marker| text.contains(marker))
        || text.contains('=') && text.contains([';', '{']) && text.split_whitespace().any(is_control_flag)
        || text.split(|c: char| c.is_whitespace() || "=:,\"'\\".contains(c)).any(is_encoded)
}

/// Returns true if an error must not quote this input. It errs on the safe side, so it is no reason to reject one.
pub fn may_be_secret(text: &str) -> bool {
    is_file_content(text) || text.contains('@') && text.contains(':') || redact(text) != text
}

/// Returns the value of a setting, unless it is a secret that belongs into a file.
pub fn hide_misplaced<'a>(name: &str, value: &'a str) -> &'a str {
    let is_password = name.ends_with("passwordPath") && may_be_password(Path::new(value));
    if is_password || is_file_content(value) { NOT_SHOWN } else { value }
}

/// Returns the path of a file with credentials for a message, unless it may be the credentials themselves.
pub fn printable_path(path: &Path) -> Cow<'_, str> {
    let text = path.to_string_lossy();
    let is_binary = text.trim().contains(|c: char| c.is_control() || c == char::REPLACEMENT_CHARACTER);
    let is_user_and_password = text.split_once(':').is_some_and(|(_, rest)| !rest.starts_with(['/', '\\']));
    let is_suspect = is_binary || is_user_and_password || !text.contains(['/', '.']) || may_be_secret(&text);
    if is_file_content(&text) || is_suspect && !begins_in_file_system(path) { NOT_SHOWN.into() } else { text }
}

/// As [`printable_path`] for a file with a password, which can look like any name.
pub fn printable_password_path(path: &Path) -> Cow<'_, str> {
    if may_be_password(path) { NOT_SHOWN.into() } else { path.to_string_lossy() }
}

/// A plain path need not exist: its volume may be unmounted, or on another host. Passwords with slashes are usually
/// base64, which has uppercase letters.
fn may_be_password(path: &Path) -> bool {
    let text = path.to_string_lossy();
    let text = text.trim_matches(['"', '\'']);
    let is_plain = text.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || "/._-~".contains(c));
    let has_directory = text.trim_matches('/').contains('/') && (text.starts_with(['/', '~']) || text.contains('.'));
    !(is_plain && has_directory || begins_in_file_system(path))
}

/// Returns true if the first name in the path exists. The others do not matter, so that a typo in them can be seen.
fn begins_in_file_system(path: &Path) -> bool {
    let has_name = |part: &&Path| part.components().any(|component| component != Component::RootDir);
    path.ancestors().filter(has_name).last().is_none_or(|first| first.symlink_metadata().is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ordinary_paths_are_shown_even_if_they_do_not_exist() {
        let volume = format!("/no/docker/volumes/{}/data", "0aB1".repeat(16));
        for path in ["ca.pem", "~/ca.pem", "/no/such", "my certificates/a.pem", "file:/no/a", r"C:\a.pem", &volume] {
            assert_eq!(printable_path(Path::new(path)), path);
            assert_eq!(hide_misplaced("dataDir", path), path);
        }
        for path in ["/etc/no/such", "./password", ""] {
            assert_eq!(hide_misplaced("ssl.keyStore.passwordPath", path), path);
        }
    }
}
