//! Escapes the control characters in text that a client, a peer or a file supplies. Printed as they are, they could
//! control a terminal, or forge a line or a column.
//!
//! Backslashes stay as they are, so ordinary text never changes, and escaping twice is the same as escaping once. The
//! escapes are not JSON's, so do not apply these functions to serialized JSON.

use std::borrow::Cow;

/// Escapes a value within a line: `\t`, `\n`, `\r`, and the form `\u{1b}` for the other control characters.
pub fn escape_controls(text: &str) -> Cow<'_, str> {
    escape_except(text, &[])
}

/// As [`escape_controls`], for text that has a layout of its own: line feeds and tabs stay.
pub fn escape_controls_in_lines(text: &str) -> Cow<'_, str> {
    escape_except(text, &['\n', '\t'])
}

fn escape_except<'a>(text: &'a str, kept: &[char]) -> Cow<'a, str> {
    let needs_escape = |character: char| character.is_control() && !kept.contains(&character);
    if !text.contains(needs_escape) {
        return Cow::Borrowed(text);
    }
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        if needs_escape(character) {
            escaped.extend(character.escape_default());
        } else {
            escaped.push(character);
        }
    }
    Cow::Owned(escaped)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_control_characters_change() {
        let ordinary = "CN=O'Neil\\, \"grün\" e\u{301} \\n";
        assert_eq!(escape_controls(ordinary), ordinary);
        assert_eq!(escape_controls("ü\0\t\n\r\x1b\x7f\u{9b}"), r"ü\u{0}\t\n\r\u{1b}\u{7f}\u{9b}");
        assert_eq!(escape_controls_in_lines("a\tb\r\n\x1b"), "a\tb\\r\n\\u{1b}");
    }
}
