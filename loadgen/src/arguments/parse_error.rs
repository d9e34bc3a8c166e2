//! Formats the errors of clap and toml for use in other messages.

use anyhow::anyhow;
use ringkeeper_connect::redact;
use serde::de::DeserializeOwned;

/// Returns clap's message without the usage text, for options that did not come from the command line.
pub fn error_message(error: &clap::Error) -> String {
    let text = error.to_string();
    let text = text.strip_prefix("error: ").unwrap_or(&text);
    let end = text.find("\n\nUsage").or_else(|| text.find("\n\nFor more")).unwrap_or(text.len());
    text[..end].trim_end().to_owned()
}

/// Parses a TOML file. An error has the position, but not the text of the line, which may contain a password.
pub fn parse_toml<T: DeserializeOwned>(text: &str) -> anyhow::Result<T> {
    toml::from_str(text).map_err(|error: toml::de::Error| {
        let Some(before) = error.span().and_then(|span| text.get(..span.start)) else { return toml_error(error) };
        let line = before.matches('\n').count() + 1;
        let column = before.chars().rev().take_while(|c| *c != '\n').count() + 1;
        toml_error(error).context(format!("TOML parse error at line {line}, column {column}"))
    })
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
