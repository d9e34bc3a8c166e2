//! The configuration advice in the result of a comparison.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Advice {
    /// The overall recommendation, which covers all disks.
    pub recommendation: String,
    pub disks: Vec<DiskAdvice>,
}

/// The advice for one of the measured disks.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DiskAdvice {
    pub disk: String,
    pub items: Vec<Item>,
}

/// One point of the advice.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Item {
    pub heading: String,
    pub text: String,
    /// Lines of `zoo.cfg` that follow the text.
    pub lines: Vec<String>,
}

impl Item {
    pub fn new(heading: impl Into<String>, text: String) -> Item {
        Item { heading: heading.into(), text, lines: Vec::new() }
    }
}
