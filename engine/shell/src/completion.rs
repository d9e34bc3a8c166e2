//! Tab completion in the interactive shell.

use crate::shell::SharedSession;
use crate::table::{self, COMMANDS};
use crate::tokenize;
use rustyline::completion::{Completer, Pair};
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::validate::Validator;
use rustyline::{Context, Helper};

pub(crate) struct Completion {
    pub(crate) session: SharedSession,
}

impl Completion {
    /// Returns the names of a znode's children. An error, as for a mistyped path, means that there are no completions.
    fn fetch_children(&self, parent: &str) -> Vec<String> {
        let session = self.session.borrow();
        // Completion must not wait for a connection.
        let client = session.as_ref().filter(|client| client.state().is_connected());
        client.and_then(|client| client.children(parent, false).ok()).map_or_else(Vec::new, |(names, _)| names)
    }
}

impl Completer for Completion {
    type Candidate = Pair;

    fn complete(&self, line: &str, at: usize, _: &Context<'_>) -> rustyline::Result<(usize, Vec<Pair>)> {
        let (start, words) = completions(&line[..at], |parent| self.fetch_children(parent));
        Ok((start, to_candidates(words)))
    }
}

impl Hinter for Completion {
    type Hint = String;
}

impl Highlighter for Completion {}
impl Validator for Completion {}
impl Helper for Completion {}

/// Converts words to rustyline's candidates. A space follows the only candidate, unless it is a path, which may
/// continue.
fn to_candidates(words: Vec<String>) -> Vec<Pair> {
    let suffix = if words.len() == 1 && !words[0].contains('/') { " " } else { "" };
    words.into_iter().map(|word| Pair { replacement: format!("{word}{suffix}"), display: word }).collect()
}

/// Returns the position in bytes of the word at the end of `line`, and its completions: commands, flags, or paths, each
/// quoted if need be. `children` returns the names of a node's children.
fn completions(line: &str, children: impl FnOnce(&str) -> Vec<String>) -> (usize, Vec<String>) {
    let start =
        line.rfind(char::is_whitespace).map_or(0, |at| at + line[at..].chars().next().map_or(1, char::len_utf8));
    let (before, prefix) = line.split_at(start);
    let mut earlier = before.split_whitespace();
    let (command, previous_word) = (earlier.next(), earlier.next_back());
    let owned = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
    let words: Vec<String> = match (command, command.and_then(table::find)) {
        (None | Some("help"), _) => COMMANDS.iter().map(|spec| spec.name.to_owned()).collect(),
        (Some("addWatch"), _) if previous_word == Some("-m") => owned(&["PERSISTENT", "PERSISTENT_RECURSIVE"]),
        (Some("printwatches"), _) => owned(&["on", "off"]),
        (_, Some(spec)) if prefix.starts_with('-') => spec.flags.iter().map(|flag| format!("-{}", flag.name)).collect(),
        (_, Some(spec)) if prefix.is_empty() && spec.synopsis.contains("path") => owned(&["/"]),
        _ if prefix.starts_with('/') => {
            let (parent, _) = prefix.rsplit_once('/').unwrap_or(("", prefix));
            let names = children(if parent.is_empty() { "/" } else { parent });
            // ClickHouse Keeper allows control characters in names. No command accepts such a path.
            names
                .iter()
                .filter(|name| !name.contains(char::is_control))
                .map(|name| format!("{parent}/{name}"))
                .collect()
        }
        _ => Vec::new(),
    };
    (start, words.iter().filter(|word| word.starts_with(prefix)).map(|word| tokenize::quote(word)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offered(line: &str) -> Vec<String> {
        let children = |parent: &str| {
            let names: &[&str] = match parent {
                "/" => &["app", "apple", "zookeeper"],
                "/app" => &["config", "my node"],
                _ => &[],
            };
            names.iter().map(|name| (*name).to_owned()).collect()
        };
        completions(line, children).1
    }

    #[test]
    fn commands_flags_and_choices_are_completed() {
        assert_eq!(offered("getA"), ["getAcl", "getAllChildrenNumber"]);
        assert_eq!(offered("  qu"), ["quit"]);
        assert_eq!(offered("ls -"), ["-s", "-w", "-R", "-l"]);
        assert_eq!(offered("reconfig -r"), ["-remove"]);
        assert_eq!(offered("printwatches o"), ["on", "off"]);
        assert_eq!(offered("addWatch -m P"), ["PERSISTENT", "PERSISTENT_RECURSIVE"]);
        assert_eq!(offered("help he"), ["help"]);
        assert_eq!(offered("nonsense x"), Vec::<String>::new());
    }

    #[test]
    fn paths_are_completed() {
        assert_eq!(offered("ls "), ["/"]);
        assert_eq!(offered("ls /"), ["/app", "/apple", "/zookeeper"]);
        assert_eq!(offered("get -s /app"), ["/app", "/apple"]);
        assert_eq!(offered("get /app/"), ["/app/config", "'/app/my node'"]);
        assert_eq!(offered("get /nowhere/x"), Vec::<String>::new());
        assert_eq!(offered("whoami "), Vec::<String>::new());
    }

    #[test]
    fn completion_replaces_the_word_at_the_cursor() {
        assert_eq!(completions("get -s /ü/x", |_| Vec::new()).0, 7);
    }

    #[test]
    fn unique_command_completion_appends_a_space() {
        let written = |words: &[&str]| -> Vec<String> {
            to_candidates(words.iter().map(|word| (*word).to_owned()).collect())
                .into_iter()
                .map(|pair| pair.replacement)
                .collect()
        };
        assert_eq!(written(&["create"]), ["create "]);
        assert_eq!(written(&["/app"]), ["/app"]);
        assert_eq!(written(&["get", "getAcl"]), ["get", "getAcl"]);
    }
}
