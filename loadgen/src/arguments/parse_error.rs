//! Formats clap's errors for use in other messages.

/// Returns clap's message without the usage text, for options that did not come from the command line.
pub fn error_message(error: &clap::Error) -> String {
    let text = error.to_string();
    let text = text.strip_prefix("error: ").unwrap_or(&text);
    let end = text.find("\n\nUsage").or_else(|| text.find("\n\nFor more")).unwrap_or(text.len());
    text[..end].trim_end().to_owned()
}
