//! Masks the secrets in a line of input: the credentials of `addauth`, and the IDs of `auth` and `digest` ACL entries.
//!
//! It works on the text instead of a parsed command, because a line with a typo or in a comment has the same secrets.

use crate::table;
use crate::tokenize::{command_name, split};
use std::borrow::Cow;

const MASK: &str = "***";
const QUOTES: [char; 2] = ['"', '\''];
/// Schemes of `addauth` whose argument is not a secret.
const PUBLIC_SCHEMES: [&str; 2] = ["ip", "ensemble"];

/// Returns the line in the form that may be printed. The result is borrowed if the line has no secret.
pub(crate) fn mask(line: &str) -> Cow<'_, str> {
    if let Some(start) = credentials_start(line) {
        return format!("{}{MASK}", &line[..start]).into();
    }
    if has_only_data(line) { line.into() } else { mask_acl_entries(line) }
}

/// Returns true for the ACL schemes whose ID may contain a password or its hash.
pub(crate) fn is_secret_scheme(scheme: &str) -> bool {
    ["auth", "digest"].iter().any(|secret| scheme.eq_ignore_ascii_case(secret))
}

/// Returns the words of a line with their offsets, without quotes and comment marks.
fn words(line: &str) -> impl Iterator<Item = (usize, &str)> {
    let offset = move |word: &str| word.as_ptr().addr() - line.as_ptr().addr();
    line.split_whitespace()
        .map(move |word| (offset(word), word.trim_start_matches('#').trim_matches(QUOTES)))
        .filter(|(_, word)| !word.is_empty())
}

/// Returns the offset from which the rest of the line is credentials.
fn credentials_start(line: &str) -> Option<usize> {
    let name = command_name(line)?;
    let mut words = words(line);
    if name == "addauth" {
        let (start, scheme) = words.find(|(_, word)| *word != name)?;
        return match scheme {
            _ if PUBLIC_SCHEMES.contains(&scheme) => None,
            "digest" | "sasl" | "x509" => words.next().map(|(start, _)| start),
            // The scheme may be missing.
            _ => Some(start),
        };
    }
    if table::find(name).is_some() {
        return None;
    }
    // A misspelled command, a comment, or a line that was pasted with its prompt.
    words.find(|(_, word)| *word == "digest" || strsim::damerau_levenshtein(&word.to_lowercase(), "addauth") <= 2)?;
    words.find(|(_, word)| word.contains(':')).map(|(start, _)| start)
}

/// Returns true if whatever looks like an ACL entry in the line is the data of a znode, such as `digest:sha256:…`.
fn has_only_data(line: &str) -> bool {
    match split(line).as_deref() {
        Ok([name, ..]) if name == "set" => true,
        // Without data, `create` takes the ACL as its data.
        Ok([name, _, data]) if name == "create" => crate::acl::parse(data).is_err(),
        _ => false,
    }
}

fn mask_acl_entries(line: &str) -> Cow<'_, str> {
    let (mut masked, mut copied) = (String::new(), 0);
    for (colon, _) in line.match_indices(':') {
        if colon < copied {
            continue;
        }
        let is_separator = |c: char| c.is_whitespace() || c == ',' || QUOTES.contains(&c);
        let scheme = line[..colon].rsplit(is_separator).next().unwrap_or_default();
        if !is_secret_scheme(scheme) {
            continue;
        }
        // A password may contain any character, so only the permissions mark its end.
        let rest = &line[colon + 1..];
        let ends_id = |at: &usize| {
            let perms = rest[at + 1..].split(is_separator).next().unwrap_or_default();
            perms.chars().all(|letter| "cdrwa".contains(letter)) && (!perms.is_empty() || at + 1 == rest.len())
        };
        let id = &rest[..rest.match_indices(':').map(|(at, _)| at).find(ends_id).unwrap_or(rest.len())];
        let user = id.find(':').filter(|_| scheme.eq_ignore_ascii_case("digest")).map_or(0, |at| at + 1);
        if !id.is_empty() {
            masked.extend([&line[copied..colon + 1 + user], MASK]);
            copied = colon + 1 + id.len();
        }
    }
    if copied == 0 { line.into() } else { (masked + &line[copied..]).into() }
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
            ("addAuth digest u:plum tree", "addAuth digest ***"),
            ("#addauth digest u:plum", "#addauth digest ***"),
            ("add auth digest u:plum", "add auth digest ***"),
            ("[zk: a:1(CONNECTED) 0] addauth digest u:plum", "[zk: a:1(CONNECTED) 0] addauth digest ***"),
            ("setAcl /a auth:u:plum:cdrwa -v 3", "setAcl /a auth:***:cdrwa -v 3"),
            ("setAcl /a ip:::1:r,digest:u:h=:rw,Auth:u:plum:a", "setAcl /a ip:::1:r,digest:u:***:rw,Auth:***:a"),
            ("setAcl /a 'auth:u:p, l:u: m:cdrwa'", "setAcl /a 'auth:***:cdrwa'"),
            ("setAcl /a auth:u:a,auth:plum:r", "setAcl /a auth:***:a,auth:***:r"),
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
        ] {
            assert!(matches!(mask(line), Cow::Borrowed(_)), "{line}");
        }
    }
}
