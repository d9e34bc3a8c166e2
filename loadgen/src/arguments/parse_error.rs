//! Formats the errors of clap and toml for use in other messages.

use anyhow::anyhow;
use ringkeeper_config::user_file::{NotText, check_no_nul, check_text};
use ringkeeper_connect::redact;
use serde::de::DeserializeOwned;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

/// Returns clap's message without the usage text, for options that did not come from the command line.
pub fn error_message(error: &clap::Error) -> String {
    let text = error.to_string();
    let text = text.strip_prefix("error: ").unwrap_or(&text);
    let end = text.find("\n\nUsage").or_else(|| text.find("\n\nFor more")).unwrap_or(text.len());
    text[..end].trim_end().to_owned()
}

/// Parses a TOML file. An error has the position, but not the text of the line, which may contain a password.
pub fn parse_toml<T: DeserializeOwned>(text: &str) -> anyhow::Result<T> {
    check_document(text).map_err(|error| anyhow!(error.with_hint()))?;
    toml::from_str(text).map_err(|error: toml::de::Error| {
        let Some(before) = error.span().and_then(|span| text.get(..span.start)) else { return toml_error(error) };
        let line = before.matches('\n').count() + 1;
        let column = before.chars().rev().take_while(|c| *c != '\n').count() + 1;
        toml_error(error).context(format!("TOML parse error at line {line}, column {column}"))
    })
}

/// Checks that all keys and values are text. Other errors are left to the caller.
fn check_document(text: &str) -> Result<(), NotText> {
    check_no_nul(text)?;
    match DeTable::parse(text) {
        Ok(table) => check_table(text, table.get_ref()),
        Err(error) => check_text(text, error.span().unwrap_or_default()),
    }
}

fn check_table(text: &str, table: &DeTable<'_>) -> Result<(), NotText> {
    table.iter().try_for_each(|(key, value)| check_text(text, key.span()).and_then(|()| check_value(text, value)))
}

fn check_value(text: &str, value: &Spanned<DeValue<'_>>) -> Result<(), NotText> {
    match value.get_ref() {
        DeValue::Table(table) => check_table(text, table),
        DeValue::Array(items) => items.iter().try_for_each(|item| check_value(text, item)),
        _ => check_text(text, value.span()),
    }
}

/// Returns the cause and the key of an error, without the string that serde quotes if it expected another type.
pub fn toml_error(mut error: toml::de::Error) -> anyhow::Error {
    error.set_input(None);
    let mut text = error.to_string();
    if let Some((start, end)) =
        text.find("string \"").zip(text.rfind("\", expected")).filter(|(start, end)| start < end)
    {
        text.replace_range(start..=end, "string");
    }
    anyhow!("{}", redact(text.trim_end()).replace('\n', " "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_config::user_file::decode;

    #[test]
    fn only_a_comment_may_have_bytes_that_are_not_text() {
        let parse = |bytes: &[u8]| parse_toml::<toml::Table>(&decode(bytes)).map_err(|error| error.to_string());
        assert!(parse(b"# Pr\xfcfstand\na = [ # \xfc\n'#'] # \xfc").is_ok());
        let rejected: [&[u8]; 4] = [b"#\na = '#\xfc'", b"[[a]]\nb = [{ c = \"\xfc\" }]", b"#\n'\xfc' = 1", b"#\na\0"];
        for bytes in rejected {
            assert_eq!(
                parse(bytes).unwrap_err(),
                "line 2 is not UTF-8 text; save the file as UTF-8, without NUL or U+FFFD"
            );
        }
    }
}
