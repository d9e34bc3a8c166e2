//! Parses the syntax of Java's login configurations, which hold ZooKeeper's users:
//!
//! ```text
//! Server {
//!     org.apache.zookeeper.server.auth.DigestLoginModule required
//!     user_app="secret";
//! };
//! ```

use crate::user_file::{NotText, check_no_nul, check_text};
use std::iter::Peekable;
use std::str::CharIndices;
use thiserror::Error;

/// A section with its modules.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Section {
    pub name: String,
    pub(crate) modules: Vec<Module>,
}

#[derive(PartialEq, Eq)]
pub(crate) struct Module {
    /// Name of the Java class.
    pub class: String,
    pub flag: ControlFlag,
    /// Names and values, in the order of the file.
    pub options: Vec<(String, String)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ControlFlag {
    /// Also `requisite`, which differs only in when a failure is reported.
    Required,
    Sufficient,
    Optional,
}

impl Module {
    /// Returns the last value of an option.
    pub(crate) fn option(&self, name: &str) -> Option<&str> {
        self.options.iter().rfind(|(given, _)| given == name).map(|(_, value)| value.as_str())
    }

    pub(crate) fn is_on(&self, name: &str) -> bool {
        self.option(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }
}

/// Omits the options: their values may be passwords.
impl std::fmt::Debug for Module {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Module").field("class", &self.class).finish_non_exhaustive()
    }
}

#[derive(Debug, PartialEq, Eq, Error)]
#[error("line {line}: {reason}")]
pub(crate) struct SyntaxError {
    line: usize,
    reason: String,
    pub(crate) hint: &'static str,
}

impl From<NotText> for SyntaxError {
    fn from(NotText { line }: NotText) -> SyntaxError {
        SyntaxError { line, reason: NotText::REASON.to_owned(), hint: NotText::HINT }
    }
}

/// Parses all sections of a file.
pub fn parse(text: &str) -> Result<Vec<Section>, SyntaxError> {
    check_no_nul(text)?;
    let mut tokens = Tokens { text, chars: text.char_indices().peekable() };
    let mut sections = Vec::new();
    while let Some(token) = tokens.next()? {
        // A lone semicolon is an empty statement.
        if token == Token::Symbol(';') {
            continue;
        }
        let name = tokens.expect_word(Some(token), "the name of a section")?;
        tokens.expect_symbol('{')?;
        let mut modules = Vec::new();
        loop {
            match tokens.next()? {
                Some(Token::Symbol('}')) => break,
                token => modules.push(tokens.read_module(token)?),
            }
        }
        tokens.expect_symbol(';')?;
        sections.push(Section { name, modules });
    }
    Ok(sections)
}

#[derive(Debug, PartialEq, Eq)]
enum Token {
    Word(String),
    /// One of `{};=`.
    Symbol(char),
}

struct Tokens<'a> {
    text: &'a str,
    chars: Peekable<CharIndices<'a>>,
}

impl Tokens<'_> {
    fn position(&mut self) -> usize {
        self.chars.peek().map_or(self.text.len(), |(at, _)| *at)
    }

    fn error<T>(&mut self, reason: String) -> Result<T, SyntaxError> {
        let at = self.position();
        Err(SyntaxError { line: self.text[..at].lines().count().max(1), reason, hint: "fix the syntax" })
    }

    /// Checks the word that was just read. Java would replace its invalid bytes, and so change a password.
    fn check_word(&mut self, start: usize) -> Result<(), SyntaxError> {
        let end = self.position();
        Ok(check_text(self.text, start..end)?)
    }

    fn next(&mut self) -> Result<Option<Token>, SyntaxError> {
        while let Some((at, c)) = self.chars.next() {
            let rest = &self.text[at..];
            match c {
                '/' if rest.starts_with("//") => {
                    while self.chars.next_if(|(_, c)| !matches!(*c, '\n' | '\r')).is_some() {}
                }
                '/' if rest.starts_with("/*") => {
                    let Some(end) = rest[2..].find("*/") else {
                        return self.error("a comment is not closed".to_owned());
                    };
                    while self.chars.next_if(|(position, _)| *position < at + end + "/**/".len()).is_some() {}
                }
                '{' | '}' | ';' | '=' => return Ok(Some(Token::Symbol(c))),
                '"' | '\'' => {
                    let token = self.read_quoted(c)?;
                    return self.check_word(at).map(|()| Some(token));
                }
                _ if c.is_whitespace() => {}
                _ => {
                    let mut word = String::from(c);
                    let is_word_char = |c: char| !c.is_whitespace() && !matches!(c, '{' | '}' | ';' | '=' | '"' | '\'');
                    // In Java every slash ends a word. Here `//` and `/*` do so only before white space or after
                    // `true` or `false`, so that unquoted paths and passwords stay whole.
                    let text = self.text;
                    let is_comment = |end: usize| match text.as_bytes()[end..] {
                        [b'/', b'/' | b'*', next, ..] => {
                            next.is_ascii_whitespace() || matches!(&text[at..end], "true" | "false")
                        }
                        _ => false,
                    };
                    while let Some((_, c)) = self.chars.next_if(|(at, c)| is_word_char(*c) && !is_comment(*at)) {
                        word.push(c);
                    }
                    return self.check_word(at).map(|()| Some(Token::Word(word)));
                }
            }
        }
        Ok(None)
    }

    /// Reads the rest of a quoted text; the opening quote is already read.
    fn read_quoted(&mut self, quote: char) -> Result<Token, SyntaxError> {
        let mut text = String::new();
        loop {
            match self.chars.next().map(|(_, c)| c) {
                Some(c) if c == quote => return Ok(Token::Word(text)),
                Some('\\') => match self.chars.next().map(|(_, c)| c) {
                    Some('n') => text.push('\n'),
                    Some('r') => text.push('\r'),
                    Some('t') => text.push('\t'),
                    Some('a') => text.push('\x07'),
                    Some('b') => text.push('\x08'),
                    Some('v') => text.push('\x0b'),
                    Some('f') => text.push('\x0c'),
                    Some(first @ '0'..='7') => text.push(self.read_octal(first)),
                    Some(c) => text.push(c),
                    None => return self.error("a quoted string is not closed".to_owned()),
                },
                Some('\n') | None => return self.error("a quoted string is not closed".to_owned()),
                Some(c) => text.push(c),
            }
        }
    }

    /// Reads the rest of an octal escape sequence, which has up to three digits and a value of at most 255.
    fn read_octal(&mut self, first: char) -> char {
        let mut code = first as u8 - b'0';
        for _ in 0..if first <= '3' { 2 } else { 1 } {
            let Some((_, digit)) = self.chars.next_if(|(_, c)| c.is_digit(8)) else { break };
            code = code * 8 + (digit as u8 - b'0');
        }
        code.into()
    }

    fn expect_word(&mut self, token: Option<Token>, expected: &str) -> Result<String, SyntaxError> {
        match token {
            Some(Token::Word(word)) => Ok(word),
            Some(Token::Symbol(symbol)) => self.error(format!("{expected} is missing before {symbol:?}")),
            None => self.error(format!("unexpected end of file, expected {expected}")),
        }
    }

    fn expect_symbol(&mut self, symbol: char) -> Result<(), SyntaxError> {
        match self.next()? {
            Some(Token::Symbol(found)) if found == symbol => Ok(()),
            // The message does not repeat the unexpected token: it may be a password.
            _ => self.error(format!("{symbol:?} is missing")),
        }
    }

    /// Reads a module whose class is this token: its flag and its options.
    fn read_module(&mut self, class: Option<Token>) -> Result<Module, SyntaxError> {
        let class = self.expect_word(class, "the class of a module")?;
        let token = self.next()?;
        let flag = self.expect_word(token, "required, requisite, sufficient or optional")?;
        let flag = match flag.to_ascii_lowercase().as_str() {
            "required" | "requisite" => ControlFlag::Required,
            "sufficient" => ControlFlag::Sufficient,
            "optional" => ControlFlag::Optional,
            // The message omits the class: after a stray `;`, it may be the rest of a password.
            _ => {
                return self
                    .error("the control flag (such as required) is missing after the module's class".to_owned());
            }
        };
        let mut options = Vec::new();
        loop {
            match self.next()? {
                Some(Token::Symbol(';')) => return Ok(Module { class, flag, options }),
                Some(Token::Symbol('}')) => return self.error("';' is missing after the last option".to_owned()),
                token => {
                    let name = self.expect_word(token, "the name of an option")?;
                    self.expect_symbol('=')?;
                    let value = self.next()?;
                    options.push((name, self.expect_word(value, "the value of an option")?));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(text: &str) -> Vec<(String, String)> {
        parse(text).unwrap().remove(0).modules.remove(0).options
    }

    fn reason(text: &str) -> String {
        parse(text).unwrap_err().to_string()
    }

    #[test]
    fn jaas_files_are_parsed_with_comments_and_any_quoting() {
        let text = "// users\r\nServer {\r\n\torg.example.Digest REQUIRED\r\n  user_super=\"a;b}\" user_b = plain /* old */ ;\r\n};\r\n\
                    Client { a.B required useKeyTab=true\nkeyTab='/x/y' ; c.D optional; };";
        let sections = parse(text).unwrap();
        assert_eq!(sections.iter().map(|section| &*section.name).collect::<Vec<_>>(), ["Server", "Client"]);
        assert_eq!(sections[0].modules[0].class, "org.example.Digest");
        let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        assert_eq!(sections[0].modules[0].options, [pair("user_super", "a;b}"), pair("user_b", "plain")]);
        assert_eq!(sections[1].modules[0].options, [pair("useKeyTab", "true"), pair("keyTab", "/x/y")]);
        assert_eq!(sections[1].modules.len(), 2);
        assert_eq!(options(r#"S { m required p="a\"b\\c ü" ; };"#), [pair("p", r#"a"b\c ü"#)]);
        assert_eq!(options(r#"S { m required p="\101\477\0\b"; };"#), [pair("p", "A'7\0\x08")]);
        assert_eq!(options("S { m required a=b// c=d\n e=true/*/ g=h */; };"), [pair("a", "b"), pair("e", "true")]);
        assert_eq!(options("S { m required a=b//c; };"), [pair("a", "b//c")]);
        assert_eq!(options("// users\rS { m required a=b; };"), [pair("a", "b")]);
        assert_eq!(parse(" \n// nothing\n"), Ok(Vec::new()));
    }

    #[test]
    fn syntax_errors_name_the_line_and_omit_passwords() {
        assert_eq!(
            reason("Server {\n a.B required\n user_a=\"secret\"\n};"),
            "line 4: ';' is missing after the last option"
        );
        assert_eq!(reason("Server {\n a.B required;\n}"), "line 3: ';' is missing");
        assert_eq!(
            reason("Server {\n a.B user_a=\"secret\";\n};"),
            "line 2: the control flag (such as required) is missing after the module's class"
        );
        assert_eq!(reason("Server {\n a.B required user_a \"secret\";\n};"), "line 2: '=' is missing");
        assert_eq!(reason("Server {\n a.B required user_a=\"secret;\n};"), "line 2: a quoted string is not closed");
        assert_eq!(reason("Server { a.B required; "), "line 1: unexpected end of file, expected the class of a module");
        assert_eq!(reason("{"), "line 1: the name of a section is missing before '{'");
        assert_eq!(reason("/* Server"), "line 1: a comment is not closed");
    }

    #[test]
    fn any_text_can_be_read() {
        let pieces = ["Server", "{", "}", ";", "=", "\"", "'", "\\", "/*", "*/", "//", "\n", " ", "required", "ü"];
        let mut state = 1_u64;
        for _ in 0..20_000 {
            let text: String = (0..12)
                .map(|_| {
                    state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
                    pieces[(state >> 33) as usize % pieces.len()]
                })
                .collect();
            let _ = parse(&text);
        }
    }
}
