//! Variables that a shell script sets, such as `java.env`: read, never run.
//!
//! Evaluates assignments, with quotes and variables, as `zkEnv.sh` does when it sources such a file. Parts that need a shell (the
//! output of a command, the result of a condition) are not guessed but marked as unknown.

use super::java::JavaProperties;
use super::problem::{Problem, Problems};
use super::zookeeper::{self, SettingLocation};
use super::{Inputs, Setting, Source, keys};
use crate::properties;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::iter::Peekable;
use std::path::{Path, PathBuf};
use std::str::Chars;

/// Place where a piece of a value was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// In the environment of this process.
    Environment,
    /// In a script: its number, and the line.
    Script(usize, u32),
}

/// A word of a value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Word {
    /// The known part of its text.
    pub text: String,
    pub origin: Origin,
    /// True if the word is set for certain and all of its text is known.
    pub certain: bool,
}

/// A character of a value.
#[derive(Debug, Clone, Copy)]
struct Letter {
    c: char,
    origin: Origin,
    certain: bool,
}

/// Placeholder for text that only a shell can evaluate.
const UNKNOWN: char = '\u{fffd}';

/// Variables as the environment and the scripts read so far have set them.
#[derive(Debug, Default)]
pub(crate) struct Variables {
    values: BTreeMap<String, Vec<Letter>>,
    scripts: usize,
}

impl Variables {
    /// Reads the environment variables.
    pub fn of(env: &[(String, String)]) -> Variables {
        let letter = |c| Letter { c, origin: Origin::Environment, certain: true };
        let values = env.iter().map(|(name, text)| (name.clone(), text.chars().map(letter).collect()));
        Variables { values: values.collect(), scripts: 0 }
    }

    /// Reads a script. The first one has number 0 in [`Origin::Script`].
    pub fn read(&mut self, script: &str) {
        let mut reader = Reader { chars: script.chars().peekable(), line: 1, script: self.scripts, variables: self };
        let mut conditions = Conditions::default();
        while let Some(statement) = reader.statement() {
            reader.variables.carry_out(statement, &mut conditions);
        }
        self.scripts += 1;
    }

    /// Splits a variable into words, as a shell does for a variable without quotes.
    pub fn words(&self, name: &str) -> Vec<Word> {
        let value = self.values.get(name).map(Vec::as_slice).unwrap_or_default();
        let words = words(value).map(|word| Word {
            text: text(word),
            origin: word[0].origin,
            certain: word.iter().all(|letter| letter.certain),
        });
        words.collect()
    }

    fn carry_out(&mut self, statement: Statement, conditions: &mut Conditions) {
        let doubtful = conditions.follows || conditions.depth > 0;
        conditions.follows = statement.decides;
        let mut parts = statement.parts.into_iter().peekable();
        let mut exports = false;
        while let Some(first) = parts.next_if(|part| part.assigns.is_none()) {
            match text(&first.value).as_str() {
                "if" | "for" | "while" | "until" | "case" => conditions.depth += 1,
                "fi" | "done" | "esac" => conditions.depth = conditions.depth.saturating_sub(1),
                "then" | "else" | "do" => {}
                "export" | "declare" | "typeset" | "readonly" | "-x" => exports = true,
                _ => return,
            }
        }
        let parts: Vec<Part> = parts.collect();
        // Variables before a command are set for it alone.
        if !exports && parts.iter().any(|part| part.assigns.is_none()) {
            return;
        }
        for part in parts {
            let Some(name) = part.assigns else { continue };
            let mut value =
                if part.adds || doubtful { self.values.remove(&name).unwrap_or_default() } else { Vec::new() };
            if doubtful {
                add_doubtful(&mut value, &part.value);
            } else {
                value.extend(part.value);
            }
            self.values.insert(name, value);
        }
    }
}

/// Adds the words that `value` does not have yet, and marks them as uncertain.
fn add_doubtful(value: &mut Vec<Letter>, new: &[Letter]) {
    let known: Vec<String> = words(value).map(text).collect();
    for word in words(new).filter(|word| !known.contains(&text(word))) {
        let blank = Letter { c: ' ', ..word[0] };
        value.extend([blank].iter().chain(word).map(|letter| Letter { certain: false, ..*letter }));
    }
}

fn words(value: &[Letter]) -> impl Iterator<Item = &[Letter]> {
    value.split(|letter| letter.c.is_whitespace()).filter(|word| !word.is_empty())
}

fn text(letters: &[Letter]) -> String {
    letters.iter().map(|letter| letter.c).collect()
}

/// State that decides if the next statement runs for certain.
#[derive(Debug, Default)]
struct Conditions {
    /// Open `if`, `for`, `while`, `case`.
    depth: u32,
    /// The statement before ended in `&&` or `||`.
    follows: bool,
}

#[derive(Debug)]
struct Statement {
    parts: Vec<Part>,
    /// The statement ended in `&&` or `||`, so the next one depends on its result.
    decides: bool,
}

/// A word of a statement.
#[derive(Debug, Default)]
struct Part {
    /// The variable, if this is an assignment.
    assigns: Option<String>,
    /// The assignment appends (`+=`).
    adds: bool,
    value: Vec<Letter>,
}

impl Part {
    /// Starts an assignment if the text read so far is a variable name.
    fn assignment(&self) -> Option<Part> {
        let name = text(&self.value);
        let (name, adds) = name.strip_suffix('+').map_or((name.as_str(), false), |name| (name, true));
        let is_name =
            self.assigns.is_none() && name.starts_with(|c: char| !c.is_ascii_digit()) && name.chars().all(is_of_name);
        is_name.then(|| Part { assigns: Some(name.to_owned()), adds, value: Vec::new() })
    }
}

const fn is_of_name(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

struct Reader<'a> {
    chars: Peekable<Chars<'a>>,
    line: u32,
    script: usize,
    variables: &'a mut Variables,
}

impl Reader<'_> {
    fn next(&mut self) -> Option<char> {
        let next = self.chars.next();
        self.line += u32::from(next == Some('\n'));
        next
    }

    fn letter(&self, c: char) -> Letter {
        Letter { c, origin: Origin::Script(self.script, self.line), certain: c != UNKNOWN }
    }

    /// Reads the next statement, which may be empty; `None` at the end of the script.
    fn statement(&mut self) -> Option<Statement> {
        self.chars.peek()?;
        let mut parts: Vec<Part> = Vec::new();
        let mut part: Option<Part> = None;
        let mut decides = false;
        while let Some(&c) = self.chars.peek() {
            match c {
                '#' if part.is_none() => while self.chars.next_if(|c| *c != '\n').is_some() {},
                '\n' | ';' | '&' | '|' | '(' | ')' => {
                    self.next();
                    decides = matches!(c, '&' | '|') && self.chars.next_if_eq(&c).is_some();
                    break;
                }
                ' ' | '\t' | '\r' => {
                    self.next();
                    parts.extend(part.take());
                }
                '=' if part.as_ref().and_then(Part::assignment).is_some() => {
                    self.next();
                    part = part.as_ref().and_then(Part::assignment);
                }
                _ => self.piece(&mut part.get_or_insert_default().value),
            }
        }
        parts.extend(part);
        Some(Statement { parts, decides })
    }

    /// Reads a character, a quoted text or a variable.
    fn piece(&mut self, value: &mut Vec<Letter>) {
        match self.next() {
            Some('\'') => {
                while let Some(c) = self.next().filter(|c| *c != '\'') {
                    value.push(self.letter(c));
                }
            }
            Some('"') => self.quoted(value),
            Some('\\') => {
                let next = self.next().filter(|c| *c != '\n');
                value.extend(next.map(|c| self.letter(c)));
            }
            Some('`') => {
                while self.next().is_some_and(|c| c != '`') {}
                value.push(self.letter(UNKNOWN));
            }
            Some('$') => self.expansion(value),
            Some(c) => value.push(self.letter(c)),
            None => {}
        }
    }

    /// Reads the rest of a text in double quotes; the opening quote is already read.
    fn quoted(&mut self, value: &mut Vec<Letter>) {
        while let Some(&c) = self.chars.peek() {
            if matches!(c, '$' | '`') {
                self.piece(value);
                continue;
            }
            self.next();
            match c {
                '"' => return,
                // Within double quotes a backslash escapes only the characters that are special there.
                '\\' if self.chars.peek().is_some_and(|next| "\"\\$`\n".contains(*next)) => {
                    let next = self.next().filter(|next| *next != '\n');
                    value.extend(next.map(|next| self.letter(next)));
                }
                _ => value.push(self.letter(c)),
            }
        }
    }

    /// Reads an expansion; the dollar sign is already read.
    fn expansion(&mut self, value: &mut Vec<Letter>) {
        match self.chars.peek() {
            Some('(') => {
                self.enclosed('(', ')');
                value.push(self.letter(UNKNOWN));
            }
            Some('{') => {
                let inner = self.enclosed('{', '}');
                let (name, rest) = inner.split_at(inner.find(|c| !is_of_name(c)).unwrap_or(inner.len()));
                let set = self.variables.values.get(name).filter(|value| !value.is_empty());
                match (set, rest.strip_prefix(":-").or(rest.strip_prefix('-'))) {
                    (Some(set), Some(_)) => value.extend(set),
                    (None, Some(other)) => value.extend(other.trim_matches('"').chars().map(|c| self.letter(c))),
                    (set, None) if rest.is_empty() => value.extend(set.into_iter().flatten()),
                    _ => value.push(self.letter(UNKNOWN)),
                }
            }
            Some(c) if is_of_name(*c) => {
                let mut name = String::new();
                while let Some(c) = self.chars.next_if(|c| is_of_name(*c)) {
                    name.push(c);
                }
                value.extend(self.variables.values.get(&name).into_iter().flatten());
            }
            _ => value.push(self.letter('$')),
        }
    }

    /// Returns the text between a pair of brackets, nested pairs of the same kind included.
    fn enclosed(&mut self, open: char, close: char) -> String {
        let (mut depth, mut inner) = (0, String::new());
        while let Some(c) = self.next() {
            depth += i32::from(c == open) - i32::from(c == close);
            if depth == 0 {
                break;
            }
            inner.push(c);
        }
        inner.split_off(1.min(inner.len()))
    }
}

// Reads flags for Java that carry ZooKeeper's settings, from the variables of its start scripts and from the files that these
// scripts source beside the configuration.

/// Variables whose flags a ZooKeeper server gets, in rising precedence. Java itself reads the first two and the last.
/// `KAFKA_OPTS` is for `zookeeper-server-start.sh` of Kafka and for Confluent's image.
const FLAGS: [&str; 7] = [
    "JAVA_TOOL_OPTIONS",
    "JDK_JAVA_OPTIONS",
    DEBIAN_FLAGS,
    "KAFKA_OPTS",
    "SERVER_JVMFLAGS",
    "JVMFLAGS",
    "_JAVA_OPTIONS",
];
/// The same for a client. `zkCli.sh` adds `JVMFLAGS` to `CLIENT_JVMFLAGS`.
const CLIENT_FLAGS: [&str; 4] = ["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "CLIENT_JVMFLAGS", "_JAVA_OPTIONS"];
/// Variable of Debian's service. It counts only if one of the scripts sets it, not in the environment.
const DEBIAN_FLAGS: &str = "JAVA_OPTS";
/// If this variable has any value, `zkServer.sh` adds the flag that keeps the server from creating directories.
const NO_DIRECTORIES: &str = "ZOO_DATADIR_AUTOCREATE_DISABLE";
/// Scripts beside the configuration file, in the order in which they are read: Debian's first, then those of `zkEnv.sh`.
const SCRIPTS: [&str; 3] = ["environment", "zookeeper-env.sh", "java.env"];

/// Returns ZooKeeper's properties among the flags for Java. The other flags tune the virtual machine, which this server does not
/// have.
pub fn settings(inputs: &Inputs, problems: &mut Problems) -> Vec<Setting> {
    let (variables, scripts) = server_variables(inputs, problems);
    let place = |word: &Word, variable| match word.origin {
        Origin::Environment => format!("environment {variable}"),
        Origin::Script(number, line) => format!("{}:{line}", scripts[number].display()),
    };
    let mut settings = Vec::new();
    if let Some(word) = variables.words(NO_DIRECTORIES).first() {
        let name = keys::DATADIR_AUTOCREATE.name;
        let source = Source::Java(format!("{}, -Dzookeeper.{name}", place(word, NO_DIRECTORIES)));
        settings.push(Setting { name: name.to_owned(), value: "false".to_owned(), source });
    }
    for (variable, word) in server_flags(&variables) {
        settings.extend(property(&word, &place(&word, variable), problems));
    }
    settings
}

pub(super) fn server_properties(inputs: &Inputs) -> JavaProperties {
    let (variables, _) = server_variables(inputs, &mut Problems::default());
    let mut properties = JavaProperties::predefined(&inputs.env);
    server_flags(&variables).for_each(|(_, word)| properties.add_flag(&word.text, word.certain));
    properties
}

pub(crate) fn client_properties(env: &[(String, String)]) -> JavaProperties {
    let (variables, mut properties) = (Variables::of(env), JavaProperties::predefined(env));
    let words = CLIENT_FLAGS.into_iter().flat_map(|variable| flags(&variables.words(variable)));
    words.for_each(|word| properties.add_flag(&word.text, true));
    properties
}

/// Returns the variables after the scripts beside the configuration file, and the paths of those scripts.
fn server_variables(inputs: &Inputs, problems: &mut Problems) -> (Variables, Vec<PathBuf>) {
    let Some(dir) = inputs.file.as_ref().and_then(|(path, _)| path.parent()) else {
        return (Variables::of(&inputs.env), Vec::new());
    };
    // `zkEnv.sh` sets this variable before it reads them.
    let own = ("ZOOCFGDIR".to_owned(), Path::new(".").join(dir).display().to_string());
    let mut variables = Variables::of(&[&[own], &inputs.env[..]].concat());
    let scripts = read_scripts(dir, &mut variables, problems);
    (variables, scripts)
}

/// Returns each flag with its variable, in rising precedence.
fn server_flags(variables: &Variables) -> impl Iterator<Item = (&'static str, Word)> {
    let of = |variable| flags(&variables.words(variable)).into_iter().map(move |word| (variable, word));
    let counts = |(variable, word): &(&str, Word)| *variable != DEBIAN_FLAGS || word.origin != Origin::Environment;
    FLAGS.into_iter().flat_map(of).filter(counts)
}

/// Reads the scripts that exist; returns their paths in the order of their numbers in [`Origin::Script`].
fn read_scripts(dir: &Path, variables: &mut Variables, problems: &mut Problems) -> Vec<PathBuf> {
    let mut read = Vec::new();
    for path in SCRIPTS.map(|name| dir.join(name)) {
        let text = match std::fs::read(&path) {
            Ok(bytes) => properties::decode(&bytes).map(|decoded| decoded.text).map_err(|error| error.to_string()),
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::IsADirectory) => continue,
            Err(error) => Err(format!("cannot be read: {error}")),
        };
        match text {
            Ok(text) => {
                variables.read(&text);
                read.push(path);
            }
            Err(wrong) => {
                let remedy = "make it readable by the server if it contains settings, or remove it";
                problems.warn(Problem::at(Source::File { path, line: 1 }, "", wrong, remedy));
            }
        }
    }
    read
}

/// Joins words that quotes keep together. A shell would not do so for a variable, but people expect it.
fn flags(mut words: &[Word]) -> Vec<Word> {
    let mut flags = Vec::new();
    while let Some(first) = words.first() {
        let unquoted = |count: usize| {
            let text = words[..count].iter().map(|word| word.text.as_str()).collect::<Vec<_>>().join(" ");
            Some((count, shlex::split(&text)?.pop()?))
        };
        // A word without quotes keeps its backslashes, which rules for Kerberos names are full of.
        let quoted = first.text.contains(['"', '\'']).then(|| (1..=words.len()).find_map(unquoted)).flatten();
        let (count, text) = quoted.unwrap_or_else(|| (1, first.text.clone()));
        flags.push(Word { text, origin: first.origin, certain: words[..count].iter().all(|word| word.certain) });
        words = &words[count..];
    }
    flags
}

fn property(word: &Word, written: &str, problems: &mut Problems) -> Option<Setting> {
    let (name, value) = word.text.strip_prefix("-D")?.split_once('=')?;
    let place = zookeeper::find(name).map(|(place, _)| place);
    if !name.starts_with("zookeeper.") && place.is_none() {
        return None;
    }
    let source = Source::Java(format!("{written}, -D{name}"));
    let mut lost = |wrong: &str, remedy: &str| {
        problems.warn(Problem::at(source.clone(), "", wrong, remedy));
        None
    };
    if matches!(place, Some(SettingLocation::File | SettingLocation::Property)) {
        return lost(
            "has no effect without the zookeeper. prefix, as in ZooKeeper",
            &format!("use -Dzookeeper.{name}"),
        );
    }
    if !word.certain {
        let wrong = "is ignored: its value depends on running the script, and scripts are only parsed";
        return lost(wrong, "use a literal value, or set it in the configuration file");
    }
    Some(Setting { name: name.to_owned(), value: value.trim().to_owned(), source })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The words of `FLAGS`, with `?` behind those that only a shell could tell, and the line of each.
    fn flags(script: &str) -> Vec<(String, u32)> {
        let env = [("FLAGS", "-from=env"), ("HOME", "/root")].map(|(name, value)| (name.to_owned(), value.to_owned()));
        let mut variables = Variables::of(&env);
        variables.read(script);
        let line = |origin| if let Origin::Script(_, line) = origin { line } else { 0 };
        let words = variables.words("FLAGS").into_iter();
        words.map(|word| (word.text + if word.certain { "" } else { "?" }, line(word.origin))).collect()
    }

    fn check(script: &str, expected: &[(&str, u32)]) {
        let expected: Vec<_> = expected.iter().map(|(word, line)| ((*word).to_owned(), *line)).collect();
        assert_eq!(flags(script), expected, "{script}");
    }

    #[test]
    fn shell_assignments_are_expanded() {
        check("FLAGS=-a", &[("-a", 1)]);
        check("\n# FLAGS=-x\nexport FLAGS=\"-a $FLAGS\"  # as before\n", &[("-a", 3), ("-from=env", 0)]);
        check("A='-a $x'\nFLAGS=\"${A} -b=\\\"c\\\"\" ; export FLAGS", &[("-a", 1), ("$x", 1), ("-b=\"c\"", 2)]);
        check("FLAGS+=\" -a\"\r\n", &[("-from=env", 0), ("-a", 1)]);
        check("A=1; export B=2 FLAGS=-a$A$HOME/x\\ -b", &[("-a1/root/x", 1), ("-b", 1)]);
        check("FLAGS=\"-a \\\n  -b\"", &[("-a", 1), ("-b", 2)]);
        check("FLAGS=\"${NONE:-\"-a -b\"} ${HOME:-x}\"", &[("-a", 1), ("-b", 1), ("/root", 0)]);
        check("FLAGS=", &[]);
    }

    #[test]
    fn values_that_need_a_shell_to_evaluate_are_marked_uncertain() {
        check("FLAGS=\"-a=$(cat /secret) -b\"", &[("-a=\u{fffd}?", 1), ("-b", 1)]);
        check("FLAGS=-a`date`", &[("-a\u{fffd}?", 1)]);
        check(
            "if [ -z \"$X\" ]; then\n  FLAGS=\"$FLAGS -a\"\nfi\nFLAGS=\"$FLAGS -b\"",
            &[("-from=env", 0), ("-a?", 2), ("-b", 4)],
        );
        check("[ -f /x ] && FLAGS=-a\nB=1", &[("-from=env", 0), ("-a?", 1)]);
        // The assignment holds for that command alone.
        check("FLAGS=-a java -version", &[("-from=env", 0)]);
    }

    #[test]
    fn any_text_can_be_read() {
        for script in ["'", "\"", "\"$", "${", "$(", "`", "\\", "=", "A==\n&&", "fi", "\"\\"] {
            flags(script);
        }
    }
}
