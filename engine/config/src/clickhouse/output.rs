//! Collects the result of a translation: settings, warnings, lost protections and invalid values. Typed values are
//! read through it, so that each invalid one is recorded.

use super::tracked::Node;
use super::{ClickHouseConfigError, Loss, Translated, scalar};
use crate::Key;
use std::collections::HashSet;
use std::fmt::Display;
use std::ops::RangeInclusive;

const HEADER: &str = "# Converted from a ClickHouse Keeper configuration. Each server needs its own server.id.\n";

#[derive(Default)]
pub(super) struct Output {
    result: Translated,
    /// Lost protections, each with the path of its setting and the explanation.
    losses: Vec<(Loss, String, &'static str)>,
    errors: Vec<String>,
}

impl Output {
    pub fn set(&mut self, key: &Key, value: impl Display) {
        self.set_named(key.name, value);
    }

    /// Adds a line. The value is escaped, so that it cannot continue on the next line or start another setting.
    pub fn set_named(&mut self, name: &str, value: impl Display) {
        let text = &mut self.result.text;
        text.push_str(name);
        text.push('=');
        for c in value.to_string().chars() {
            match c {
                '\\' => text.push_str("\\\\"),
                _ if c.is_control() => text.push_str(&format!("\\u{:04x}", u32::from(c))),
                _ => text.push(c),
            }
        }
        text.push('\n');
    }

    /// Warns that a setting behaves differently. `message` continues a sentence that begins with the path.
    pub fn warn_difference(&mut self, path: &str, message: &'static str) {
        self.result.differences.push((path.to_owned(), message));
    }

    pub fn warn_omitted(&mut self, path: &str, advice: &'static str) {
        self.result.left_out.push((path.to_owned(), advice));
    }

    /// Records a lost protection, which fails the conversion unless the operator accepts it.
    pub fn record_loss(&mut self, loss: Loss, path: &str, message: &'static str) {
        self.losses.push((loss, path.to_owned(), message));
    }

    pub fn reject(&mut self, path: &str, reason: &str) {
        self.errors.push(format!("{path} {reason}"));
    }

    /// Takes a Boolean value. Returns `None` if there is none, or if it is invalid, which is then an error.
    pub fn take_boolean(&mut self, parent: &Node<'_>, path: &str) -> Option<bool> {
        let node = parent.find(path)?;
        let value = scalar::parse_boolean(node.take()?);
        if value.is_none() {
            self.reject(&node.path, "is neither true nor false");
        }
        value
    }

    /// Takes an integer. Returns `None` if there is none, or if it is invalid, which is then an error.
    pub fn take_integer(&mut self, parent: &Node<'_>, path: &str, range: RangeInclusive<u64>) -> Option<u64> {
        let node = parent.find(path)?;
        let value = scalar::parse_integer(node.take()?).filter(|value| range.contains(value));
        if value.is_none() {
            self.reject(&node.path, &format!("is not an integer from {} to {}", range.start(), range.end()));
        }
        value
    }

    pub fn take_port(&mut self, parent: &Node<'_>, path: &str) -> Option<u16> {
        self.take_integer(parent, path, 0..=u16::MAX.into()).and_then(|port| port.try_into().ok())
    }

    /// Returns the result, or all errors. An accepted loss becomes a warning, and any other loss an error.
    pub fn finish(mut self, accepted: &[Loss]) -> Result<Translated, ClickHouseConfigError> {
        for (loss, path, message) in std::mem::take(&mut self.losses) {
            if accepted.contains(&loss) {
                self.warn_difference(&path, message);
            } else {
                self.reject(&path, &format!("{message}; to convert anyway, pass --accept-loss {}", loss.name()));
            }
        }
        if !self.errors.is_empty() {
            return Err(ClickHouseConfigError::Rejected(distinct(self.errors)));
        }
        let Translated { text, left_out, differences } = self.result;
        Ok(Translated {
            text: format!("{HEADER}{text}"),
            left_out: distinct(left_out),
            differences: distinct(differences),
        })
    }
}

/// Removes repetitions, and keeps the order.
pub(super) fn distinct<T: Clone + Eq + std::hash::Hash>(mut items: Vec<T>) -> Vec<T> {
    let mut seen = HashSet::new();
    items.retain(|item| seen.insert(item.clone()));
    items
}
