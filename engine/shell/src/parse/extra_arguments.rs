//! Detects extra operands, and suggests the command that was probably meant.

use super::error::ParseError;
use crate::acl;
use crate::flags::Parsed;
use crate::table::Spec;
use crate::tokenize::quote;

/// Creates the error for extra operands, which zkCli.sh would ignore. `limit` is the number that the command accepts.
pub(super) fn extra_arguments_error(spec: &Spec, parsed: &Parsed, limit: usize) -> ParseError {
    let (accepted, extra) = parsed.operands.split_at(limit);
    let message = match (spec.name, extra) {
        // The words may be parts of a password.
        ("addauth", _) => "unexpected arguments after the credentials".to_owned(),
        (_, [word]) => format!("unexpected argument: {word}"),
        (_, words) => format!("{} unexpected arguments: {}", words.len(), words.join(" ")),
    };
    let suggestion = suggest_correction(spec.name, parsed, accepted, extra)
        .map_or_else(String::new, |suggestion| format!("; {suggestion}"));
    ParseError::Usage(spec.name, message + &suggestion)
}

/// Returns the number of operands that a command takes, including those of ZooKeeper 3.4's syntax.
pub(super) fn max_operands(name: &str) -> usize {
    match name {
        "close" | "config" | "exit" | "history" | "quit" | "reconfig" | "version" | "whoami" => 0,
        "addauth" | "delete" | "get" | "ls" | "set" | "setAcl" | "stat" => 2,
        "create" => 3,
        _ => 1,
    }
}

/// Formats a command's name and flags. A suggestion without them would drop a version check, or the type of a znode.
fn name_with_flags(name: &str, parsed: &Parsed) -> String {
    let mut words = vec![name.to_owned()];
    for (flag, value) in &parsed.flags {
        words.push(format!("-{flag}"));
        words.extend(value.as_deref().map(quote));
    }
    words.join(" ")
}

/// Names the form that was probably meant.
fn suggest_correction(name: &str, parsed: &Parsed, accepted: &[String], extra: &[String]) -> Option<String> {
    let command = name_with_flags(name, parsed);
    let joined = |words: &[String], more: &[String]| quote(&[words, more].concat().join(" "));
    match (name, accepted) {
        ("addauth", _) => Some("quote credentials that contain spaces".to_owned()),
        ("set", [path, data]) => {
            let path = quote(path);
            let quoting_hint =
                format!("quote data that contains spaces: {command} {path} {}", joined(&accepted[1..], extra));
            Some(match extra {
                [version] if !parsed.has("v") && version.parse::<i32>().is_ok() => {
                    format!(
                        "{quoting_hint}; to specify a version, use -v: {command} {path} {} -v {version}",
                        quote(data)
                    )
                }
                _ => quoting_hint,
            })
        }
        ("create", [_, _, acl]) if acl::parse(acl).is_ok() => Some("ACL entries are separated by commas".to_owned()),
        ("create", [path, ..]) => Some(format!(
            "quote data that contains spaces: {command} {} {}",
            quote(path),
            joined(&accepted[1..], extra)
        )),
        ("setAcl", _) => Some("ACL entries are separated by commas; to specify a version, use -v".to_owned()),
        ("connect", _) => Some("servers are separated by commas".to_owned()),
        (_, [path, ..]) if path.starts_with('/') => Some(match extra.iter().any(|word| word.starts_with('/')) {
            true => "the command takes only one path".to_owned(),
            false => format!("quote a path that contains spaces: {command} {}", joined(accepted, extra)),
        }),
        _ => None,
    }
}
