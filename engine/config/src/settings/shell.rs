//! Finds the variables that a shell script such as `java.env` sets, without running it.
//!
//! Evaluates assignments, with quotes and variables, as `zkEnv.sh` does when it sources such a file. Parts that need a
//! shell (the output of a command, the result of a condition) are not guessed but marked as unknown.
//!
//! Only a subset of the syntax is recognized. Other commands, including `source` and `unset`, are skipped. The default
//! in `${NAME:-default}` is taken literally. `&&` and `||` make only the next statement on their line conditional, and
//! braces do not group statements. Extending the subset would change the settings of existing servers on an upgrade.

use crate::user_file::is_text;
use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::Chars;

/// Where a character of a value was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// In the environment of this process.
    Environment,
    /// In a script: its index, and the line number.
    Script { index: usize, line: u32 },
}

/// A word of a value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Word {
    /// Its text, with U+FFFC for each part that only a shell can evaluate.
    pub text: String,
    pub origin: Origin,
    /// True if the word is set for certain and all of its text is known.
    pub certain: bool,
}

/// A character of a value.
#[derive(Debug, Clone, Copy)]
struct TracedChar {
    character: char,
    origin: Origin,
    certain: bool,
}

/// Placeholder for text that only a shell can evaluate.
const UNKNOWN: char = '\u{fffc}';

/// Variables as the environment and the scripts read so far have set them.
#[derive(Debug, Default)]
pub(crate) struct Variables {
    values: BTreeMap<String, Vec<TracedChar>>,
    script_count: usize,
}

impl Variables {
    /// Reads the environment variables.
    pub fn from_env(env: &[(String, String)]) -> Variables {
        let traced = |c| TracedChar { character: c, origin: Origin::Environment, certain: true };
        let values = env.iter().map(|(name, text)| (name.clone(), text.chars().map(traced).collect()));
        Variables { values: values.collect(), script_count: 0 }
    }

    /// Applies the assignments of a script. The first script has index 0 in [`Origin::Script`].
    ///
    /// # Errors
    /// The number of the first line that is not text, apart from its comment.
    pub fn apply_script(&mut self, script: &str) -> Result<(), u32> {
        let (chars, script_index) = (script.chars().peekable(), self.script_count);
        let mut reader = Reader { chars, line: 1, non_text_line: None, script_index, variables: self };
        let mut conditions = Conditions::default();
        while let Some(statement) = reader.read_statement() {
            reader.variables.evaluate(statement, &mut conditions);
        }
        reader.variables.script_count += 1;
        reader.non_text_line.map_or(Ok(()), Err)
    }

    /// Splits a variable into words, as a shell does for a variable without quotes.
    pub fn words(&self, name: &str) -> Vec<Word> {
        let value = self.values.get(name).map(Vec::as_slice).unwrap_or_default();
        let words = words(value).map(|word| Word {
            text: text(word),
            origin: word[0].origin,
            certain: word.iter().all(|traced| traced.certain),
        });
        words.collect()
    }

    /// Applies the assignments of a statement. A conditional one keeps the old words, and adds its words as uncertain.
    fn evaluate(&mut self, statement: Statement, conditions: &mut Conditions) {
        let is_conditional = conditions.is_guarded || conditions.depth > 0;
        conditions.is_guarded = statement.guards_next;
        let mut tokens = statement.tokens.into_iter().peekable();
        let mut exports = false;
        while let Some(first) = tokens.next_if(|token| token.assigned_variable.is_none()) {
            match text(&first.value).as_str() {
                "if" | "for" | "while" | "until" | "case" => conditions.depth += 1,
                "fi" | "done" | "esac" => conditions.depth = conditions.depth.saturating_sub(1),
                "then" | "else" | "do" => {}
                "export" | "declare" | "typeset" | "readonly" | "-x" => exports = true,
                _ => return,
            }
        }
        let tokens: Vec<Token> = tokens.collect();
        // Variables before a command are set only for that command.
        if !exports && tokens.iter().any(|token| token.assigned_variable.is_none()) {
            return;
        }
        for token in tokens {
            let Some(name) = token.assigned_variable else { continue };
            let mut value = if token.appends || is_conditional {
                self.values.remove(&name).unwrap_or_default()
            } else {
                Vec::new()
            };
            if is_conditional {
                append_uncertain(&mut value, &token.value);
            } else {
                value.extend(token.value);
            }
            self.values.insert(name, value);
        }
    }
}

/// Adds the words that `value` does not have yet, and marks them as uncertain.
fn append_uncertain(value: &mut Vec<TracedChar>, new: &[TracedChar]) {
    let known: Vec<String> = words(value).map(text).collect();
    for word in words(new).filter(|word| !known.contains(&text(word))) {
        let space = TracedChar { character: ' ', ..word[0] };
        value.extend([space].iter().chain(word).map(|traced| TracedChar { certain: false, ..*traced }));
    }
}

fn words(value: &[TracedChar]) -> impl Iterator<Item = &[TracedChar]> {
    value.split(|traced| traced.character.is_whitespace()).filter(|word| !word.is_empty())
}

fn text(chars: &[TracedChar]) -> String {
    chars.iter().map(|traced| traced.character).collect()
}

/// State that decides if the next statement runs for certain.
#[derive(Debug, Default)]
struct Conditions {
    /// Open `if`, `for`, `while`, `case`.
    depth: u32,
    /// The statement before ended in `&&` or `||`.
    is_guarded: bool,
}

#[derive(Debug)]
struct Statement {
    tokens: Vec<Token>,
    /// The statement ended in `&&` or `||`, so the next one depends on its result.
    guards_next: bool,
}

/// A word of a statement.
#[derive(Debug, Default)]
struct Token {
    /// The variable, if this is an assignment.
    assigned_variable: Option<String>,
    /// The assignment appends (`+=`).
    appends: bool,
    value: Vec<TracedChar>,
}

impl Token {
    /// Starts an assignment if the text read so far is a variable name.
    fn assignment(&self) -> Option<Token> {
        let name = text(&self.value);
        let (name, appends) = name.strip_suffix('+').map_or((name.as_str(), false), |name| (name, true));
        let is_name = self.assigned_variable.is_none()
            && name.starts_with(|c: char| !c.is_ascii_digit())
            && name.chars().all(is_name_char);
        is_name.then(|| Token { assigned_variable: Some(name.to_owned()), appends, value: Vec::new() })
    }
}

const fn is_name_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

/// Splits a script into statements, and expands the variables in them.
struct Reader<'a> {
    chars: Peekable<Chars<'a>>,
    line: u32,
    non_text_line: Option<u32>,
    script_index: usize,
    variables: &'a mut Variables,
}

impl Reader<'_> {
    fn next_char(&mut self) -> Option<char> {
        let next = self.chars.next();
        if next.is_some_and(|c| !is_text(c.encode_utf8(&mut [0; 4]))) {
            self.non_text_line = self.non_text_line.or(Some(self.line));
        }
        self.line += u32::from(next == Some('\n'));
        next
    }

    fn traced(&self, c: char) -> TracedChar {
        TracedChar {
            character: c,
            origin: Origin::Script { index: self.script_index, line: self.line },
            certain: c != UNKNOWN,
        }
    }

    /// Reads the next statement, which may be empty; `None` at the end of the script.
    fn read_statement(&mut self) -> Option<Statement> {
        self.chars.peek()?;
        let mut tokens: Vec<Token> = Vec::new();
        let mut token: Option<Token> = None;
        let mut guards_next = false;
        while let Some(&c) = self.chars.peek() {
            match c {
                '#' if token.is_none() => while self.chars.next_if(|c| !matches!(c, '\n' | '\0')).is_some() {},
                '\n' | ';' | '&' | '|' | '(' | ')' => {
                    self.next_char();
                    guards_next = matches!(c, '&' | '|') && self.chars.next_if_eq(&c).is_some();
                    break;
                }
                ' ' | '\t' | '\r' => {
                    self.next_char();
                    tokens.extend(token.take());
                }
                '=' if token.as_ref().and_then(Token::assignment).is_some() => {
                    self.next_char();
                    token = token.as_ref().and_then(Token::assignment);
                }
                _ => self.read_segment(&mut token.get_or_insert_default().value),
            }
        }
        tokens.extend(token);
        Some(Statement { tokens, guards_next })
    }

    /// Reads a character, a quoted text or a variable.
    fn read_segment(&mut self, value: &mut Vec<TracedChar>) {
        match self.next_char() {
            Some('\'') => {
                while let Some(c) = self.next_char().filter(|c| *c != '\'') {
                    value.push(self.traced(c));
                }
            }
            Some('"') => self.read_double_quoted(value),
            Some('\\') => {
                let next = self.next_char().filter(|c| *c != '\n');
                value.extend(next.map(|c| self.traced(c)));
            }
            Some('`') => {
                while self.next_char().is_some_and(|c| c != '`') {}
                value.push(self.traced(UNKNOWN));
            }
            Some('$') => self.read_expansion(value),
            Some(c) => value.push(self.traced(c)),
            None => {}
        }
    }

    /// Reads the rest of a text in double quotes; the opening quote is already read.
    fn read_double_quoted(&mut self, value: &mut Vec<TracedChar>) {
        while let Some(&c) = self.chars.peek() {
            if matches!(c, '$' | '`') {
                self.read_segment(value);
                continue;
            }
            self.next_char();
            match c {
                '"' => return,
                // Within double quotes a backslash escapes only the characters that are special there.
                '\\' if self.chars.peek().is_some_and(|next| "\"\\$`\n".contains(*next)) => {
                    let next = self.next_char().filter(|next| *next != '\n');
                    value.extend(next.map(|next| self.traced(next)));
                }
                _ => value.push(self.traced(c)),
            }
        }
    }

    /// Reads an expansion; the dollar sign is already read.
    fn read_expansion(&mut self, value: &mut Vec<TracedChar>) {
        match self.chars.peek() {
            Some('(') => {
                self.read_enclosed('(', ')');
                value.push(self.traced(UNKNOWN));
            }
            Some('{') => {
                let inner = self.read_enclosed('{', '}');
                let (name, rest) = inner.split_at(inner.find(|c| !is_name_char(c)).unwrap_or(inner.len()));
                let current = self.variables.values.get(name).filter(|value| !value.is_empty());
                match (current, rest.strip_prefix(":-").or(rest.strip_prefix('-'))) {
                    (Some(current), Some(_)) => value.extend(current),
                    (None, Some(default)) => value.extend(default.trim_matches('"').chars().map(|c| self.traced(c))),
                    (current, None) if rest.is_empty() => value.extend(current.into_iter().flatten()),
                    _ => value.push(self.traced(UNKNOWN)),
                }
            }
            Some(c) if is_name_char(*c) => {
                let mut name = String::new();
                while let Some(c) = self.chars.next_if(|c| is_name_char(*c)) {
                    name.push(c);
                }
                value.extend(self.variables.values.get(&name).into_iter().flatten());
            }
            _ => value.push(self.traced('$')),
        }
    }

    /// Returns the text between a pair of brackets, nested pairs of the same kind included.
    fn read_enclosed(&mut self, open: char, close: char) -> String {
        let (mut depth, mut inner) = (0, String::new());
        while let Some(c) = self.next_char() {
            depth += i32::from(c == open) - i32::from(c == close);
            if depth == 0 {
                break;
            }
            inner.push(c);
        }
        // Drop the opening bracket.
        inner.split_off(1.min(inner.len()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the words of `FLAGS`, with `?` after the uncertain ones, and the line of each.
    fn flags(script: &str) -> Vec<(String, u32)> {
        let env = [("FLAGS", "-from=env"), ("HOME", "/root")].map(|(name, value)| (name.to_owned(), value.to_owned()));
        let mut variables = Variables::from_env(&env);
        variables.apply_script(script).unwrap();
        let line = |origin| if let Origin::Script { line, .. } = origin { line } else { 0 };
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
        check("FLAGS=\"-a=$(cat /secret) -b\"", &[("-a=\u{fffc}?", 1), ("-b", 1)]);
        check("FLAGS=-a`date`", &[("-a\u{fffc}?", 1)]);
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
