//! Interactive shell at a terminal: line editing, a persistent history, completion, and events above the prompt.

use crate::shell::{self, Next, SharedSession, Shell};
use crate::table::{self, COMMANDS};
use crate::tokenize;
use rustyline::completion::{Completer, Pair};
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::FileHistory;
use rustyline::validate::Validator;
use rustyline::{CompletionType, Config, Context, Editor, ExternalPrinter, Helper};
use std::path::PathBuf;

/// Number of lines that the history file keeps.
const MAX_HISTORY_LINES: usize = 1000;

type LineEditor = Editor<Completion, FileHistory>;

/// Runs until the user leaves; returns the status of the last command.
pub(crate) fn run(shell: &mut Shell) -> u8 {
    let mut editor = match create_editor(shell) {
        Ok(editor) => editor,
        Err(error) => {
            shell.screen.print_notice(&format!("cannot use the terminal: {error}"));
            return crate::status::FAILED;
        }
    };
    // Without this printer, events go directly to standard output.
    if let Ok(mut printer) = editor.create_external_printer() {
        shell.screen.set_prompt_printer(Box::new(move |text| {
            // If the terminal has failed, reading the next line reports it.
            let _ = printer.print(text);
        }));
    }
    println!("Connecting to {}", shell.settings.servers);
    if let Err(failure) = shell.connect() {
        shell.screen.print_failure(&failure);
        return failure.status;
    }
    shell.try_connect();
    println!("`help` lists the commands, Tab completes commands and paths, Ctrl-D exits.");
    let file = history_file();
    if let Some(file) = &file {
        // The file does not exist the first time.
        let _ = editor.load_history(file);
    }
    let mut last_status = 0;
    loop {
        let line = match editor.readline(&shell.prompt()) {
            Ok(line) => line,
            Err(ReadlineError::Interrupted) => continue,
            Err(ReadlineError::Eof) => break,
            Err(error) => {
                shell.screen.print_notice(&format!("cannot read from the terminal: {error}"));
                return crate::status::FAILED;
            }
        };
        if shell::is_blank_or_comment(&line) {
            continue;
        }
        add_to_history(&mut editor, &line, file.as_ref());
        let (next, status) = shell.execute_line(&line);
        last_status = status;
        if next == Next::Quit {
            break;
        }
    }
    last_status
}

fn create_editor(shell: &Shell) -> rustyline::Result<LineEditor> {
    let config = Config::builder()
        .completion_type(CompletionType::List)
        .max_history_size(MAX_HISTORY_LINES)?
        .history_ignore_space(true)
        .auto_add_history(false)
        .build();
    let mut editor = Editor::with_config(config)?;
    editor.set_helper(Some(Completion { session: shell.session.clone() }));
    Ok(editor)
}

/// Adds a line to the history and its file, unless it holds a password. Such a line is not even kept in memory, because
/// the next append would write it to the file.
fn add_to_history(editor: &mut LineEditor, line: &str, file: Option<&PathBuf>) {
    let has_password = line.split_whitespace().next() == Some("addauth");
    let added = !has_password && editor.add_history_entry(line).unwrap_or(false);
    if let Some(file) = file
        && added
    {
        // The shell continues if the history cannot be saved.
        let _ = editor.append_history(file);
    }
}

/// Returns the path of the history file in the XDG state directory, which it creates. If that fails, the shell works
/// without a persistent history.
fn history_file() -> Option<PathBuf> {
    let absolute = |name: &str| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let state = absolute("XDG_STATE_HOME").or_else(|| Some(absolute("HOME")?.join(".local/state")))?;
    let directory = state.join("ringkeeper");
    std::fs::create_dir_all(&directory).ok()?;
    Some(directory.join("cli-history"))
}

struct Completion {
    session: SharedSession,
}

impl Completion {
    /// Returns the names of a znode's children. An error, as for a mistyped path, means that there are no completions.
    fn children(&self, parent: &str) -> Vec<String> {
        let session = self.session.borrow();
        // Completion must not wait for a connection.
        let client = session.as_ref().filter(|client| client.state().is_connected());
        client.and_then(|client| client.children(parent, false).ok()).map_or_else(Vec::new, |(names, _)| names)
    }
}

impl Completer for Completion {
    type Candidate = Pair;

    fn complete(&self, line: &str, at: usize, _: &Context<'_>) -> rustyline::Result<(usize, Vec<Pair>)> {
        let (start, words) = completions(&line[..at], |parent| self.children(parent));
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
    let end = if words.len() == 1 && !words[0].contains('/') { " " } else { "" };
    words.into_iter().map(|word| Pair { replacement: format!("{word}{end}"), display: word }).collect()
}

/// Returns the position in bytes of the word at the end of `line`, and its completions: commands, flags, or paths, each
/// quoted if need be. `children` returns the names of a node's children.
fn completions(line: &str, children: impl FnOnce(&str) -> Vec<String>) -> (usize, Vec<String>) {
    let start =
        line.rfind(char::is_whitespace).map_or(0, |at| at + line[at..].chars().next().map_or(1, char::len_utf8));
    let (before, prefix) = line.split_at(start);
    let mut earlier = before.split_whitespace();
    let (command, last) = (earlier.next(), earlier.next_back());
    let owned = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
    let words: Vec<String> = match (command, command.and_then(table::find)) {
        (None | Some("help"), _) => COMMANDS.iter().map(|spec| spec.name.to_owned()).collect(),
        (Some("addWatch"), _) if last == Some("-m") => owned(&["PERSISTENT", "PERSISTENT_RECURSIVE"]),
        (Some("printwatches"), _) => owned(&["on", "off"]),
        (_, Some(spec)) if prefix.starts_with('-') => spec.flags.iter().map(|flag| format!("-{}", flag.name)).collect(),
        (_, Some(spec)) if prefix.is_empty() && spec.synopsis.contains("path") => owned(&["/"]),
        _ if prefix.starts_with('/') => {
            let (parent, _) = prefix.rsplit_once('/').unwrap_or(("", prefix));
            let names = children(if parent.is_empty() { "/" } else { parent });
            names.iter().map(|name| format!("{parent}/{name}")).collect()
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
