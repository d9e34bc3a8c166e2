//! Reads optional attributes from `/sys`.

use std::fs;
use std::path::Path;

/// Returns the trimmed value; `None` if it is missing, unreadable or empty, as is common in containers.
pub fn read_attribute(path: impl AsRef<Path>) -> Option<String> {
    let text = fs::read_to_string(path).ok()?;
    let text = text.trim();
    (!text.is_empty()).then(|| text.to_owned())
}
