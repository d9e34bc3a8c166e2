//! Collects the result of a translation: settings, warnings, lost protections and invalid values.

use super::tracked::Node;
use super::{ClickHouseConfigError, Loss, Translated};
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

    /// Warns that a setting behaves differently. `how` continues a sentence that begins with the path.
    pub fn warn_difference(&mut self, path: &str, how: &'static str) {
        self.result.differences.push((path.to_owned(), how));
    }

    pub fn warn_omitted(&mut self, path: &str, advice: &'static str) {
        self.result.left_out.push((path.to_owned(), advice));
    }

    /// Records a lost protection, which fails the conversion unless the operator accepts it.
    pub fn record_loss(&mut self, loss: Loss, path: &str, how: &'static str) {
        self.losses.push((loss, path.to_owned(), how));
    }

    pub fn reject(&mut self, path: &str, reason: &str) {
        self.errors.push(format!("{path} {reason}"));
    }

    /// Takes a Boolean value. Returns `None` if there is none, or if it is invalid, which is then an error.
    pub fn boolean(&mut self, parent: &Node<'_>, path: &str) -> Option<bool> {
        let node = parent.find(path)?;
        let value = boolean(node.take()?);
        if value.is_none() {
            self.reject(&node.path, "is neither true nor false");
        }
        value
    }

    /// Takes an integer. Returns `None` if there is none, or if it is invalid, which is then an error.
    pub fn integer(&mut self, parent: &Node<'_>, path: &str, range: RangeInclusive<u64>) -> Option<u64> {
        let node = parent.find(path)?;
        let value = integer(node.take()?).filter(|value| range.contains(value));
        if value.is_none() {
            self.reject(&node.path, &format!("is not an integer from {} to {}", range.start(), range.end()));
        }
        value
    }

    pub fn port(&mut self, parent: &Node<'_>, path: &str) -> Option<u16> {
        self.integer(parent, path, 0..=u16::MAX.into()).and_then(|port| port.try_into().ok())
    }

    /// Returns the result, or all errors. An accepted loss becomes a warning, and any other loss an error.
    pub fn finish(mut self, accepted: &[Loss]) -> Result<Translated, ClickHouseConfigError> {
        for (loss, path, how) in std::mem::take(&mut self.losses) {
            if accepted.contains(&loss) {
                self.warn_difference(&path, how);
            } else {
                self.reject(&path, &format!("{how}; to convert anyway, pass --accept-loss {}", loss.name()));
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

/// Parses a Boolean value as ClickHouse does.
pub(super) fn boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" => Some(true),
        "false" | "no" | "off" => Some(false),
        number => number.parse::<i64>().ok().map(|number| number != 0),
    }
}

/// Parses a decimal or hexadecimal integer, or one with a size suffix such as `M` or `Gi`.
fn integer(text: &str) -> Option<u64> {
    if let Some(digits) = text.strip_prefix("0x") {
        return u64::from_str_radix(digits, 16).ok();
    }
    let (text, base) = text.strip_suffix('i').map_or((text, 1000_u64), |text| (text, 1024));
    let mut suffixes = [('k', 1), ('K', 1), ('M', 2), ('G', 3), ('T', 4)].into_iter();
    match suffixes.find_map(|(suffix, power)| Some((text.strip_suffix(suffix)?, power))) {
        Some((digits, power)) => digits.parse::<u64>().ok()?.checked_mul(base.pow(power)),
        None if base == 1000 => text.parse().ok(),
        None => None,
    }
}

/// Removes repetitions, and keeps the order.
pub(super) fn distinct<T: Clone + Eq + std::hash::Hash>(mut items: Vec<T>) -> Vec<T> {
    let mut seen = HashSet::new();
    items.retain(|item| seen.insert(item.clone()));
    items
}
