//! The loop that reads commands at a terminal, through a line editor with a persistent history.

use crate::completion::Completion;
use crate::secrets;
use crate::shell::{Next, Shell};
use crate::tokenize::is_blank_or_comment;
use rustyline::error::ReadlineError;
use rustyline::history::FileHistory;
use rustyline::{CompletionType, Config, Editor, ExternalPrinter};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// Number of lines that the history file keeps.
const MAX_HISTORY_LINES: usize = 1000;

type LineEditor = Editor<Completion, FileHistory>;

/// Runs until the user leaves, and returns the status of the last command (0 for `quit`). Ends early with a failure if
/// the terminal cannot be used, or if waiting for the first connection fails.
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
    shell.await_first_connection_attempt();
    println!("`help` lists the commands, Tab completes commands and paths, Ctrl-D exits.");
    let history_file = prepare_history_file();
    if let Some(file) = &history_file {
        load_history(&mut editor, file, shell);
    }
    let mut has_reported_save_error = false;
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
        if is_blank_or_comment(&line) {
            continue;
        }
        if add_to_history(&mut editor, &line)
            && let Some(file) = &history_file
            && let Err(error) = editor.append_history(file)
            && !has_reported_save_error
        {
            shell.screen.print_notice(&format!("cannot save the history to {}: {error}", file.display()));
            has_reported_save_error = true;
        }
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

/// Loads the history of earlier runs. A failure only prints a notice.
fn load_history(editor: &mut LineEditor, file: &Path, shell: &Shell) {
    match editor.load_history(file) {
        Ok(()) => {}
        // The file does not exist the first time.
        Err(ReadlineError::Io(error)) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => shell.screen.print_notice(&format!("cannot load the history from {}: {error}", file.display())),
    }
}

/// Adds a line to the editor's history, unless it is a repeat, begins with whitespace or contains a secret, which the
/// next append would write to the file. `redo` can still repeat it. Returns true if the line was added.
fn add_to_history(editor: &mut LineEditor, line: &str) -> bool {
    let has_password = secrets::mask(line) != line;
    // The command runs even if the history cannot take it.
    !has_password && editor.add_history_entry(line).unwrap_or(false)
}

/// Returns the path of the history file in the XDG state directory, which it creates. If that fails, the shell works
/// without a persistent history.
fn prepare_history_file() -> Option<PathBuf> {
    let absolute = |name: &str| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let state = absolute("XDG_STATE_HOME").or_else(|| Some(absolute("HOME")?.join(".local/state")))?;
    let directory = state.join("ringkeeper");
    std::fs::create_dir_all(&directory).ok()?;
    Some(directory.join("cli-history"))
}
