//! Removes passwords and keys from free-form text.

use regex::{Captures, Regex};
use std::borrow::Cow;
use std::sync::LazyLock;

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
pub(super) fn is_encoded(word: &str) -> bool {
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
