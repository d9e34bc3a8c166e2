//! Masks the secrets in a line of input: the credentials of `addauth`, and the IDs of `auth` and `digest` ACL entries.
//!
//! It works on the text instead of a parsed command, because a line with a typo or in a comment has the same secrets.

use crate::parse::{ExtraArguments, parse_words};
use crate::tokenize::{command_name, split};
use crate::{acl, flags, table};
use ringkeeper_client::Acl;
use std::borrow::Cow;

const MASK: &str = "***";
const QUOTES: [char; 2] = ['"', '\''];
const SECRET_SCHEMES: [&str; 2] = ["auth", "digest"];
const PUBLIC_SCHEMES: [&str; 4] = ["world", "ip", "sasl", "x509"];

/// Returns the line in the form that may be printed. The result is borrowed if the line has no secret.
pub(crate) fn mask(line: &str) -> Cow<'_, str> {
    let words = split(line).unwrap_or_default();
    let is_valid = parse_words(&words, ExtraArguments::Reject).is_ok();
    if let Some(start) = credentials_start(line, is_valid) {
        return format!("{}{MASK}", &line[..start]).into();
    }
    let spec = words.first().and_then(|name| table::find(name));
    let parsed = spec.and_then(|spec| Some((spec.name, flags::parse(spec.flags, &words[1..]).ok()?.operands)));
    let from = |operand: &str| line.rfind(operand).unwrap_or_default();
    let has_password = |entries: Vec<Acl>| entries.iter().any(|entry| entry.id.contains(':'));
    match parsed.as_ref().map(|(name, operands)| (*name, operands.as_slice())) {
        Some(("setAcl", [_, acl])) if is_valid => mask_acl_entries(line, from(acl), true),
        Some(("create", [_, _, acl, ..])) => mask_acl_entries(line, from(acl), true),
        // Without data, `create` takes the ACL as its data.
        Some(("create", [_, data])) if acl::parse(data).is_ok_and(has_password) => {
            mask_acl_entries(line, from(data), false)
        }
        _ if is_valid => line.into(),
        _ => {
            let command =
                words_of(line).find(|(_, word)| resembles(word, "setacl") || word.eq_ignore_ascii_case("acl"));
            mask_acl_entries(line, command.map_or(0, |(start, _)| start), command.is_some())
        }
    }
}

/// Returns true for the ACL schemes whose ID may contain a password or its hash, also with a typo before them.
pub(crate) fn is_secret_scheme(scheme: &str) -> bool {
    SECRET_SCHEMES.iter().any(|secret| scheme.to_lowercase().ends_with(secret))
}

/// Returns the words of a line with their offsets, without quotes and comment marks.
fn words_of(line: &str) -> impl Iterator<Item = (usize, &str)> {
    let offset = move |word: &str| word.as_ptr().addr() - line.as_ptr().addr();
    line.split_whitespace()
        .map(move |word| (offset(word), word.trim_start_matches('#').trim_matches(QUOTES)))
        .filter(|(_, word)| !word.is_empty())
}

fn resembles(word: &str, command: &str) -> bool {
    let word = word.to_lowercase();
    word.starts_with(command) || strsim::damerau_levenshtein(&word, command) <= 2
}

/// Returns the offset from which the rest of the line is credentials.
fn credentials_start(line: &str, is_valid: bool) -> Option<usize> {
    let name = command_name(line).filter(|name| !name.starts_with('#') && resembles(name, "addauth"));
    let mut words = words_of(line);
    if let Some(name) = name {
        return match words.find(|(_, word)| *word != name || word.contains(':'))? {
            (_, "ip" | "ensemble") => None,
            (_, "digest" | "sasl" | "x509") => words.next().map(|(start, _)| start),
            // The scheme may be missing.
            (start, _) => Some(start),
        };
    }
    // A comment, or a line that was pasted with its prompt.
    words.find(|(_, word)| !is_valid && (*word == "digest" || resembles(word, "addauth")))?;
    words.find(|(_, word)| word.trim_end_matches(':').contains(':')).map(|(start, _)| start)
}

/// Masks the entries from the offset `from` on. If that text `is_acl`, an unknown scheme is taken for a typo.
fn mask_acl_entries(line: &str, from: usize, is_acl: bool) -> Cow<'_, str> {
    let (mut masked, mut copied) = (String::new(), 0);
    for (colon, _) in line.match_indices(':') {
        if colon < copied.max(from) {
            continue;
        }
        let (scheme, rest) = (line[..colon].rsplit(is_separator).next().unwrap_or_default(), &line[colon + 1..]);
        let end = rest.match_indices(':').map(|(at, _)| at).find(|at| ends_id(rest, *at));
        let is_unknown =
            scheme.starts_with(char::is_alphabetic) && !scheme.contains(':') && !PUBLIC_SCHEMES.contains(&scheme);
        let id = &rest[..end.unwrap_or(rest.len())];
        let is_secret = is_secret_scheme(scheme) || is_acl && is_unknown && end.is_some();
        if is_secret && id.starts_with(|c: char| !c.is_whitespace()) {
            let user = id.find(':').filter(|_| scheme == "digest").map_or(0, |at| at + 1);
            masked.extend([&line[copied..colon + 1 + user], MASK]);
            copied = colon + 1 + id.len();
        }
    }
    if copied == 0 { line.into() } else { (masked + &line[copied..]).into() }
}

/// Returns true if the colon at `at` ends the ID with which `rest` begins. A password may contain any character, so
/// that takes permissions, and after them either another entry or no further colon.
fn ends_id(rest: &str, at: usize) -> bool {
    let text = &rest[at + 1..];
    let (perms, after) = text.split_at(text.find(is_separator).unwrap_or(text.len()));
    if at == 0 {
        return !perms.contains(':');
    }
    let is_scheme = |word: &str| is_secret_scheme(word) || PUBLIC_SCHEMES.contains(&word);
    let is_last = after.split_once(':').is_none_or(|(word, _)| is_scheme(word.trim_start_matches(is_separator)));
    perms.chars().all(|letter| "cdrwa".contains(letter)) && (!perms.is_empty() || after.is_empty()) && is_last
}

fn is_separator(c: char) -> bool {
    c.is_whitespace() || c == ',' || QUOTES.contains(&c)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_masked() {
        for (line, expected) in [
            ("addauth digest u:plum", "addauth digest ***"),
            ("  'addauth' digest 'u:plum tree", "  'addauth' digest ***"),
            ("\"addauth\"digest u:plum", "***"),
            ("addauth u:plum", "addauth ***"),
            ("addAuth digest u plum", "addAuth digest ***"),
            ("addauthdigest u:plum", "addauthdigest ***"),
            ("ls /; addauth digest u:plum", "ls /; addauth digest ***"),
            ("set acl /a auth:u:plum:r", "set acl /a auth:***:r"),
            ("setAcl /a digets:u:plum:r", "setAcl /a digets:***:r"),
            ("setAcl /a auth u:plum:r", "setAcl /a auth u:***:r"),
            ("setAcl /a world:anyone:r;auth:u:plum:r", "setAcl /a world:anyone:r;auth:***:r"),
            ("#addauth digest u:plum", "#addauth digest ***"),
            ("add auth digest u:plum", "add auth digest ***"),
            ("[zk: a:1(CONNECTED) 0] addauth digest u:plum", "[zk: a:1(CONNECTED) 0] addauth digest ***"),
            ("setAcl /a auth:u:plum:cdrwa -v 3", "setAcl /a auth:***:cdrwa -v 3"),
            ("setAcl /a ip:::1:r,digest:u:h=:rw,Auth:u:plum:a", "setAcl /a ip:::1:r,digest:u:***:rw,Auth:***:a"),
            ("setAcl /a 'auth:u:p, l:u: m:cdrwa'", "setAcl /a 'auth:***:cdrwa'"),
            ("setAcl /a auth:u:a,auth:plum:r", "setAcl /a auth:***:a,auth:***:r"),
            ("setAcl /a auth:u:a,plum:r", "setAcl /a auth:***:r"),
            ("setAcl /a auth:u:plüm", "setAcl /a auth:***"),
            ("create /a data digest:u:plum:", "create /a data digest:u:***:"),
            ("create /a auth:u:plum:r", "create /a auth:***:r"),
            ("# setacl /a auth:u:plum:r", "# setacl /a auth:***:r"),
        ] {
            assert_eq!(mask(line), expected);
        }
    }

    #[test]
    fn lines_without_secrets_are_unchanged() {
        for line in [
            "",
            "addauth",
            "addauth x509",
            "addauth ip ::1",
            "help addauth",
            "# addauth comes first",
            "create /a 'addauth digest a:b'",
            "create /a x auth::cdrwa,world:anyone:r",
            "create /image digest:sha256:12ab",
            "set /image digest:sha256:a",
            "get /auth:a:r",
            "create -e /host auth:8080",
            "create /hosts db:5432,auth:8080 world:anyone:cdrwa",
            "create /a {\"url\": \"http://a:80\", \"b\": 1}",
            "setAcl /auth:a auth::rw",
            "setAcl /a auth::rwx",
            "# auth: see the digest of the image: abc",
        ] {
            assert!(matches!(mask(line), Cow::Borrowed(_)), "{line}");
        }
    }
}
