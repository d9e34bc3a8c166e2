//! Parse errors, with hints that suggest what the user meant.

use crate::acl::AclError;
use crate::flags::FlagError;
use crate::table::{self, COMMANDS};
use thiserror::Error;

/// Flags of the program, which users often write after the command.
const PROGRAM_FLAGS: &[&str] = &[
    "server",
    "timeout",
    "read-only",
    "waitforconnection",
    "client-configuration",
    "file",
    "stop",
    "json",
    "tls-ca",
    "tls-cert",
    "tls-key",
    "login",
    "auth",
];

/// An invalid command. Where a variant has two fields, the first is the command's name.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum ParseError {
    #[error("Command not found: {0}")]
    Unknown(String),
    #[error("{1}")]
    Flag(&'static str, FlagError),
    /// An argument is missing, or there are too many.
    #[error("{1}")]
    Usage(&'static str, String),
    /// The arguments contradict each other, or one is malformed or out of range.
    #[error("{1}")]
    Value(&'static str, String),
    #[error(transparent)]
    Acl(#[from] AclError),
    /// The cause is within credentials, or within an ACL entry that contains a password.
    #[error("invalid argument (not shown: it may be a secret)")]
    Secret,
}

impl ParseError {
    /// Returns the suggestion that is printed below the error.
    pub fn hint(&self) -> String {
        let usage = |name: &str| table::find(name).map_or_else(String::new, |spec| format!("usage: {}", spec.usage()));
        match self {
            ParseError::Unknown(words) if is_whole_command(words) => {
                "pass the command and its arguments separately: leave out the quotes around the command".to_owned()
            }
            // `rmr` and `ls2` are commands of older ZooKeeper releases.
            ParseError::Unknown(word) if word == "rmr" => "use `deleteall` instead".to_owned(),
            ParseError::Unknown(word) if word == "ls2" => "use `ls -s` instead".to_owned(),
            // The word looks like a host name or an address.
            ParseError::Unknown(word)
                if word.contains(|c: char| c.is_ascii_digit() || ".:".contains(c)) || word == "localhost" =>
            {
                format!("to name a server, use `-s {word}`; `help` lists the commands")
            }
            ParseError::Unknown(word) => {
                let nearest = || nearest(word, COMMANDS.iter().map(|spec| spec.name));
                match equivalent_command(word).or_else(nearest) {
                    Some(name) => format!("did you mean `{name}`? `help` lists the commands"),
                    None => "`help` lists the commands".to_owned(),
                }
            }
            ParseError::Flag(_, FlagError::Unknown(flag)) if is_program_flag(flag) => {
                format!("{flag} goes before the command, as in `ringkeeper cli {flag} ...`")
            }
            ParseError::Flag(name, FlagError::Unknown(flag)) if flag.trim_start_matches('-').len() == 1 => {
                let other_case =
                    if flag.chars().any(char::is_uppercase) { flag.to_lowercase() } else { flag.to_uppercase() };
                let other_case = other_case.trim_start_matches('-');
                let known = table::find(name).is_some_and(|spec| spec.flags.iter().any(|flag| flag.name == other_case));
                let suggestion = if known { format!("did you mean -{other_case}? ") } else { String::new() };
                format!("{suggestion}{}; put -- before data that begins with a dash", usage(name))
            }
            ParseError::Flag(name, _) | ParseError::Usage(name, _) => usage(name),
            ParseError::Value(name, _) => format!("`help {name}` explains the flags"),
            ParseError::Secret => {
                "quote an argument that contains spaces, and put -- before one that begins with a dash; an ACL entry \
                 is scheme:id:perms without commas, and auth::perms needs no password"
                    .to_owned()
            }
            ParseError::Acl(_) => {
                "an ACL is scheme:id:perms,..., where perms is a subset of cdrwa (create delete read write admin): \
                 world:anyone:r or auth::cdrwa; quote data that contains spaces, and if it contains quotes, \
                 wrap it in the other kind: '{\"a\": 1}'"
                    .to_owned()
            }
        }
    }
}

/// Returns the command that does what this name does in other shells.
fn equivalent_command(name: &str) -> Option<&'static str> {
    Some(match name {
        "cat" | "read" => "get",
        "rm" | "del" | "rmdir" | "unlink" => "delete",
        "mkdir" | "touch" | "add" => "create",
        "put" | "write" | "echo" => "set",
        "dir" | "list" => "ls",
        "tree" | "find" => "ls -R",
        "exists" => "stat",
        "man" | "?" => "help",
        _ => return None,
    })
}

/// Returns true if quotes were put around a command with its words.
fn is_whole_command(text: &str) -> bool {
    text.split_once(char::is_whitespace).is_some_and(|(name, _)| table::find(name).is_some())
}

fn is_program_flag(flag: &str) -> bool {
    let name = flag.trim_start_matches('-').split('=').next();
    name.is_some_and(|name| PROGRAM_FLAGS.contains(&name))
}

/// Returns the name that is nearest to `input`, ignoring case: within two typos, or one for a short input.
fn nearest<'n>(input: &str, names: impl IntoIterator<Item = &'n str>) -> Option<&'n str> {
    let input = input.to_lowercase();
    let max_distance = if input.chars().count() > 4 { 2 } else { 1 };
    names
        .into_iter()
        .map(|name| (strsim::damerau_levenshtein(&input, &name.to_lowercase()), name))
        .filter(|(distance, _)| *distance <= max_distance)
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typos_suggest_the_nearest_command() {
        let names = ["get", "getAcl", "getAllChildrenNumber", "ls", "delete", "deleteall"];
        let nearest = |input| nearest(input, names);
        assert_eq!(nearest("getacl"), Some("getAcl"));
        assert_eq!(nearest("gte"), Some("get"));
        assert_eq!(nearest("lss"), Some("ls"));
        assert_eq!(nearest("delet"), Some("delete"));
        assert_eq!(nearest("deletall"), Some("deleteall"));
        assert_eq!(nearest("frobnicate"), None);
        assert_eq!(nearest("xy"), None);
    }
}
