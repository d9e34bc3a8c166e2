//! Keeps secrets out of messages.

use regex::{Captures, Regex};
use std::borrow::Cow;
use std::fmt;
use std::path::{Component, Path};
use std::sync::LazyLock;

/// Replaces such an input in messages.
pub const NOT_SHOWN: &str = "(not shown: it may be a secret)";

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

/// Replaces the rest of each line after a name such as `password=`. This is for text in which a secret is not marked as
/// one: the output of other programs, and a value that contains the next setting because a line break is missing.
/// It includes [`redact_embedded`].
pub fn redact(text: &str) -> Cow<'_, str> {
    static ASSIGNMENT: LazyLock<Regex> = LazyLock::new(|| {
        let names = [
            r"(?:password|passwd|superdigest|jaas\.config)[ \t]*[=:]",
            r"(?:secret|passwords|super[_-]digest)[ \t]*=",
            r"--[\w-]*(?:password|super-digest)[ \t]",
            // A user in JAAS, and the credentials of `--auth` and `addauth`, which people also try with `--login`.
            r"\s(?-i:user_)[\w.@-]+[ \t]*=",
            r"(?:(?:^|[\s='\x22])digest:|addauth digest |--login[ =])[a-z_][\w.@-]*:",
        ];
        Regex::new(&format!(r"(?i-u:((?:{})[ \t]*))[^\n]+", names.join("|"))).expect("the pattern is valid")
    });
    // Settings are redacted at every start, and most are too plain to be worth compiling the patterns for.
    if !text.contains(['=', ':', ' ', '\t']) {
        return redact_embedded(text);
    }
    replace(redact_embedded(text), &ASSIGNMENT, "$1***")
}

/// Replaces the secrets that can be recognised without a name: credentials in URLs, PEM blocks and encoded files. It
/// leaves sentences about passwords alone, so it suits whole error messages.
pub fn redact_embedded(text: &str) -> Cow<'_, str> {
    static RULES: LazyLock<[(Regex, &str); 5]> = LazyLock::new(|| {
        [
            // The second form is a password with a slash, which differs from a port with a path.
            (r"://(?:[^/ \n]*|[^/ \n:\[]*:(?:/|[0-9]*[^0-9/ \n{])[^ \n]*)@", "://***@"),
            (r"(?-u:(^|[\s=,'\x22])[\w.-]+):[^ \n/\[,]+@((?-u:[\w.{}-]+:\d{1,5}\b))", "$1***@$2"),
            (r"(?i-u:([?&][\w-]*(?:token|key|secret|password|auth)=))[^ \n&'\x22]+", "$1***"),
            (r"(?m)-----BEGIN[^\n]*(?:\n[ \t]*[A-Za-z0-9+/=]+\r?$)*", "***"),
            // Logs of releases up to 0.3.0 can have a key as a list of bytes.
            (r"(section (?:end marker|start): )\[[0-9, ]*\]?", "$1***"),
        ]
        .map(|(pattern, mask)| (Regex::new(pattern).expect("the pattern is valid"), mask))
    });
    static WORD: LazyLock<Regex> = LazyLock::new(|| Regex::new("[A-Za-z0-9+/._-]+").expect("the pattern is valid"));
    let mut text = Cow::Borrowed(text);
    if text.contains(['@', '?', '[']) || text.contains("-----") {
        text = RULES.iter().fold(text, |text, (pattern, mask)| replace(text, pattern, *mask));
    }
    if text.len() < MIN_ENCODED_CHARS || !WORD.find_iter(&text).any(|word| is_encoded(word.as_str())) {
        return text;
    }
    replace(text, &WORD, |word: &Captures<'_>| if is_encoded(&word[0]) { "***" } else { &word[0] }.to_owned())
}

/// Length in base64 of the shortest private key, which is Ed25519's, and of a line of PEM.
const MIN_ENCODED_CHARS: usize = 64;

/// Returns true for a word that is binary data in base64 or hexadecimal, rather than a name, a hash or a path.
fn is_encoded(word: &str) -> bool {
    const JKS_MAGIC: &str = "/u3+7Q";
    let count = |is_counted: fn(&u8) -> bool| word.bytes().filter(is_counted).count();
    // About two in five characters of base64 are uppercase.
    let is_base64 = word.len() >= MIN_ENCODED_CHARS
        && count(|byte| byte.is_ascii_alphanumeric() || b"+/".contains(byte)) == word.len()
        && count(u8::is_ascii_uppercase) * 5 >= word.len()
        && (!word.starts_with('/') || word.starts_with(JKS_MAGIC));
    let is_hexadecimal = word.len() >= MIN_ENCODED_CHARS * 3 / 2 && count(u8::is_ascii_hexdigit) == word.len();
    is_base64 || is_hexadecimal && count(u8::is_ascii_digit) > 0 && count(u8::is_ascii_alphabetic) > 0
}

fn replace<'a>(text: Cow<'a, str>, pattern: &Regex, mask: impl regex::Replacer) -> Cow<'a, str> {
    match pattern.replace_all(&text, mask) {
        Cow::Borrowed(_) => text,
        Cow::Owned(replaced) => replaced.into(),
    }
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
    fn debug_omits_the_value() {
        assert_eq!(format!("{:?}", Some(Secret::from("hunter2"))), "Some(Secret(..))");
    }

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

    #[test]
    fn ordinary_values_are_not_redacted() {
        for value in [
            "zk-secret:2888:3888",
            "CN=a.b, O=c",
            "info,ringkeeper::admin=debug",
            "/etc/a.b=c",
            "http://zk1:7000/a@b",
            "RULE:[2:$1@$0](.*@A.COM)s/@.*//",
            "digest:2888:3888",
        ] {
            assert_eq!(redact_value(value), value);
        }
    }

    #[test]
    fn keys_in_the_logs_of_earlier_releases_are_redacted() {
        assert_eq!(redact("missing section end marker: [80, 82, 73]; fix"), "missing section end marker: ***; fix");
        assert_eq!(redact("in -----BEGIN PRIVATE KEY-----\nAAAA\nAA==\nnext line"), "in ***\nnext line");
    }

    #[test]
    fn redaction_covers_the_rest_of_the_line() {
        let text = "ssl.key.password = two \"words\"\nsnapCount=7\ntickTime=1 superDigest:super:x=\npasswordPath=/p";
        assert_eq!(redact(text), "ssl.key.password = ***\nsnapCount=7\ntickTime=1 superDigest:***\npasswordPath=/p");
    }
}
