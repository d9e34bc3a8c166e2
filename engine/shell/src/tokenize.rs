//! Splits a line into words as `zkCli.sh` does, and quotes words for that syntax.
//!
//! A word ends at whitespace. Quotes inside it are literal, so JSON needs no escaping. A word that begins with a single
//! or double quote ends at the next quote of the same kind. There are no escape sequences.

use thiserror::Error;

/// A quote without its counterpart.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
#[error("unterminated quote: {quote} at column {column}")]
pub struct UnterminatedQuote {
    quote: char,
    /// Position of the quote in characters, starting at 1.
    column: usize,
}

pub fn split(line: &str) -> Result<Vec<String>, UnterminatedQuote> {
    let (mut words, mut rest) = (Vec::new(), line.trim_start());
    while let Some(first) = rest.chars().next() {
        let (word, after) = if matches!(first, '"' | '\'') {
            let column = line[..line.len() - rest.len()].chars().count() + 1;
            rest[1..].split_once(first).ok_or(UnterminatedQuote { quote: first, column })?
        } else {
            rest.split_at(rest.find(char::is_whitespace).unwrap_or(rest.len()))
        };
        words.push(word.to_owned());
        rest = after.trim_start();
    }
    Ok(words)
}

/// Quotes a word so that [`split`] reads it back. That does not work for a word that contains both kinds of quotes, if
/// it has whitespace or begins with a quote.
pub fn quote(word: &str) -> String {
    let plain = !word.is_empty() && !word.starts_with(['"', '\'']) && !word.contains(char::is_whitespace);
    match plain {
        true => word.to_owned(),
        false if word.contains('\'') => format!("\"{word}\""),
        false => format!("'{word}'"),
    }
}

/// Returns the command of a line without its quotes. Unlike [`split`], it accepts an unterminated quote.
pub(crate) fn command_name(line: &str) -> Option<&str> {
    line.split(|c: char| c.is_whitespace() || matches!(c, '"' | '\'')).find(|word| !word.is_empty())
}

/// Returns true if a line is empty or a comment.
pub(crate) fn is_blank_or_comment(line: &str) -> bool {
    line.trim().is_empty() || line.trim_start().starts_with('#')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<String> {
        split(line).unwrap()
    }

    #[test]
    fn whitespace_separates_words_except_in_quotes() {
        assert_eq!(words("  get   -s\t/a "), ["get", "-s", "/a"]);
        assert_eq!(words("create /a 'x y' \"it's\""), ["create", "/a", "x y", "it's"]);
        assert_eq!(words("create /a ''"), ["create", "/a", ""]);
        assert_eq!(words(" "), Vec::<String>::new());
    }

    #[test]
    fn quotes_within_a_word_are_literal() {
        assert_eq!(words(r#"set /a {"k":"v"}"#), ["set", "/a", r#"{"k":"v"}"#]);
        assert_eq!(words(r#"set /a ab"c d""#), ["set", "/a", "ab\"c", "d\""]);
        assert_eq!(words(r"set /a a\ b"), ["set", "/a", r"a\", "b"]);
        assert_eq!(words(r#""a"b"#), ["a", "b"]);
    }

    #[test]
    fn unterminated_quote_is_reported_with_its_column() {
        let error = split("create /ü \"open").unwrap_err();
        assert_eq!(error.to_string(), "unterminated quote: \" at column 11");
    }

    #[test]
    fn quoted_words_are_read_back() {
        for word in ["/a", "", "x y", "it's mine", "'", "\"x\"", "a'b"] {
            assert_eq!(words(&quote(word)), [word], "{word}");
        }
    }

    #[test]
    fn command_name_ignores_quotes() {
        for line in ["addauth digest u:p", " 'addauth' digest u:p", "\"addauth\"digest u:p", "addauth digest 'u:p"] {
            assert_eq!(command_name(line), Some("addauth"), "{line}");
        }
        assert_eq!(command_name(" "), None);
    }
}
