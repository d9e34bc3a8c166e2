//! Parses the syntax of `zoo.cfg`: Java's properties format.
//!
//! One logical line is one entry. `#` or `!` as the first visible character makes a comment. A key ends at the first
//! unescaped `=`, `:` or white space. A line that ends with an odd number of backslashes continues on the next one,
//! whose indentation is dropped. Keys and values are trimmed, as ZooKeeper does after reading them.

use crate::user_file::{NotText, check_no_nul, is_text};
use std::ops::Range;

/// One `key=value` of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub key: String,
    /// The value, unescaped and trimmed; empty if the line has none.
    pub value: String,
    /// The line on which the entry starts, counted from 1.
    pub line: u32,
    /// Bytes of the text that belong to the entry: all its lines, with their ends.
    pub range: Range<usize>,
}

/// An entry that is not text, or not in the properties syntax.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {reason}; {hint}")]
pub struct SyntaxError {
    /// The line on which the entry starts, counted from 1.
    pub line: u32,
    pub reason: &'static str,
    pub hint: &'static str,
}

impl SyntaxError {
    fn not_text(line: u32) -> SyntaxError {
        // ZooKeeper reads these files as Latin-1, so only an escape means the same to both.
        SyntaxError {
            line,
            reason: NotText::REASON,
            hint: "save the file as UTF-8, without NUL or U+FFFD, or write \\u00e4 for ä",
        }
    }

    fn invalid_escape(line: u32) -> SyntaxError {
        let reason = "`\\u` must be followed by four hexadecimal digits";
        SyntaxError { line, reason, hint: "write a backslash as \\\\" }
    }
}

/// Returns all entries of a file in their order, duplicates included.
pub fn parse(text: &str) -> Result<Vec<Entry>, SyntaxError> {
    check_no_nul(text).map_err(|NotText { line }| SyntaxError::not_text(line as u32))?;
    let mut entries = Vec::new();
    let mut lines = natural_lines(text);
    while let Some((number, first, mut range)) = lines.next() {
        let first = trim_start(first);
        if first.is_empty() || first.starts_with(['#', '!']) {
            continue;
        }
        let mut logical = first.to_owned();
        while ends_with_odd_backslashes(&logical) {
            logical.pop();
            let Some((_, next, more)) = lines.next() else { break };
            logical.push_str(trim_start(next));
            range.end = more.end;
        }
        if !is_text(&logical) {
            return Err(SyntaxError::not_text(number));
        }
        if !logical.is_empty() {
            let (key, value) = split(&logical, number)?;
            entries.push(Entry { key, value, line: number, range });
        }
    }
    Ok(entries)
}

/// Splits the text into lines that end with `\n`, `\r` or `\r\n`. Returns the number of each line, its text, and its
/// range with the line end.
fn natural_lines(text: &str) -> impl Iterator<Item = (u32, &str, Range<usize>)> {
    let mut next = Some(0);
    let mut number = 0;
    std::iter::from_fn(move || {
        let start = next?;
        let rest = &text[start..];
        number += 1;
        let Some(length) = rest.find(['\n', '\r']) else {
            next = None;
            return Some((number, rest, start..text.len()));
        };
        let end = start + length + if rest[length..].starts_with("\r\n") { 2 } else { 1 };
        next = Some(end);
        Some((number, &rest[..length], start..end))
    })
}

/// Returns true for Java's white space within a line.
fn is_blank(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\u{c}')
}

fn trim_start(line: &str) -> &str {
    line.trim_start_matches(is_blank)
}

fn ends_with_odd_backslashes(line: &str) -> bool {
    line.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1
}

/// Splits a logical line into key and value, and resolves the escapes in both.
fn split(logical: &str, line: u32) -> Result<(String, String), SyntaxError> {
    let mut escaped = false;
    let ends_key = |&(_, c): &(usize, char)| {
        let is_end = !escaped && (is_blank(c) || matches!(c, '=' | ':'));
        escaped = !escaped && c == '\\';
        is_end
    };
    let key_end = logical.char_indices().find(ends_key).map_or(logical.len(), |(at, _)| at);
    let after = trim_start(&logical[key_end..]);
    let value = trim_start(after.strip_prefix(['=', ':']).unwrap_or(after));
    let key = unescape(&logical[..key_end], line)?.trim().to_owned();
    let value = unescape(value, line)?.trim().to_owned();
    Ok((key, value))
}

fn unescape(raw: &str, line: u32) -> Result<String, SyntaxError> {
    if !raw.contains('\\') {
        return Ok(raw.to_owned());
    }
    let mut units: Vec<u16> = Vec::with_capacity(raw.len());
    let mut chars = raw.chars();
    let push = |units: &mut Vec<u16>, c: char| units.extend_from_slice(c.encode_utf16(&mut [0; 2]));
    while let Some(c) = chars.next() {
        if c != '\\' {
            push(&mut units, c);
            continue;
        }
        match chars.next() {
            Some('t') => push(&mut units, '\t'),
            Some('n') => push(&mut units, '\n'),
            Some('r') => push(&mut units, '\r'),
            Some('f') => push(&mut units, '\u{c}'),
            Some('u') => {
                let digits: String = chars.by_ref().take(4).collect();
                // `from_str_radix` alone would accept a sign, or fewer digits.
                if digits.len() != 4 || !digits.bytes().all(|byte| byte.is_ascii_hexdigit()) {
                    return Err(SyntaxError::invalid_escape(line));
                }
                units.push(u16::from_str_radix(&digits, 16).expect("four hexadecimal digits fit into 16 bits"));
            }
            Some(other) => push(&mut units, other),
            None => {}
        }
    }
    // Java's format allows a lone surrogate, which is not a character.
    Ok(String::from_utf16_lossy(&units))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Compares with the result of Java's `Properties.load` and ZooKeeper's trimming.
    fn check(text: &str, expected: &[(&str, &str, u32)]) {
        let entries = parse(text).unwrap();
        let got: Vec<_> = entries.iter().map(|e| (e.key.as_str(), e.value.as_str(), e.line)).collect();
        assert_eq!(got, expected, "{text:?}");
    }

    #[test]
    fn plain_lines_comments_and_blank_lines() {
        check(
            "tickTime=2000\n\n# a comment \\\n ! another\r\n\tdataDir=/x\r",
            &[("tickTime", "2000", 1), ("dataDir", "/x", 5)],
        );
    }

    #[test]
    fn key_and_value_are_split_at_exactly_one_separator() {
        check(
            "a=1\nb:2\nc 3\nd = 4\ne  :  5\nf==6\ng\nh = : 7",
            &[
                ("a", "1", 1),
                ("b", "2", 2),
                ("c", "3", 3),
                ("d", "4", 4),
                ("e", "5", 5),
                ("f", "=6", 6),
                ("g", "", 7),
                ("h", ": 7", 8),
            ],
        );
    }

    #[test]
    fn continuation_lines_lose_their_indentation_and_count_from_the_first() {
        check("list=a,\\\n   b,\\\n\tc\nnext=1", &[("list", "a,b,c", 1), ("next", "1", 4)]);
        check("even=x\\\\\nnext=1", &[("even", "x\\", 1), ("next", "1", 2)]);
        check("last=x\\", &[("last", "x", 1)]);
        check("a=b\\\n#not a comment", &[("a", "b#not a comment", 1)]);
    }

    #[test]
    fn backslash_and_unicode_escapes_are_decoded() {
        check("a\\ b\\=c=d\\te\\u0041\\q", &[("a b=c", "d\teAq", 1)]);
        check("emoji=\\ud83d\\ude00", &[("emoji", "\u{1f600}", 1)]);
        assert_eq!(parse("x=1\ny=\\u12g4"), Err(SyntaxError::invalid_escape(2)));
        assert_eq!(parse("y=\\u12"), Err(SyntaxError::invalid_escape(1)));
    }

    #[test]
    fn trailing_space_is_trimmed_and_server_lines_keep_their_colons() {
        check(
            "tickTime=2000  \t\nserver.1=a:2888:3888;2181",
            &[("tickTime", "2000", 1), ("server.1", "a:2888:3888;2181", 2)],
        );
    }

    #[test]
    fn entries_know_their_lines() {
        let text = "# x\r\na=1\\\r\n  2\r\n\r\nb=ä\rlast=\\";
        let entries = parse(text).unwrap();
        let parts: Vec<&str> = entries.iter().map(|entry| &text[entry.range.clone()]).collect();
        assert_eq!(parts, ["a=1\\\r\n  2\r\n", "b=ä\r", "last=\\"]);
    }
}
