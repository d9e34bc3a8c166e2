//! The weights of the kinds of operations in a workload, as given by `--mix` or in a workload file.

use crate::op_kind::OpKind;
use serde::Deserialize;
use std::fmt;
use std::str::FromStr;

/// Maximum number of operations in a multi.
const MAX_MULTI_LEN: usize = 1_000;

/// Kinds of operations with their weights.
#[derive(Clone, PartialEq, Debug, Deserialize)]
#[serde(try_from = "toml::Value")]
pub struct Mix {
    /// Kinds with their weights, which may have any sum.
    weights: Vec<(OpKind, f64)>,
    /// The `N` of `multi:N`, even if its weight is 0. It is 0 if no multi was named.
    multi_len: usize,
    /// The same for `multi-create:N`.
    multi_create_len: usize,
}

impl Mix {
    /// Makes a mix of gets with the share `ratio` (0 to 1), and sets.
    pub fn reads(ratio: f64) -> Mix {
        let weights = [(OpKind::Get, ratio * 100.0), (OpKind::Set, 100.0 - ratio * 100.0)];
        Mix {
            weights: weights.into_iter().filter(|(_, weight)| *weight > 0.0).collect(),
            multi_len: 0,
            multi_create_len: 0,
        }
    }

    /// Returns the number of operations in a transaction of this kind; `None` if the kind takes no number.
    pub fn multi_len(&self, kind: OpKind) -> Option<usize> {
        match kind {
            OpKind::Multi => Some(self.multi_len),
            OpKind::MultiCreate => Some(self.multi_create_len),
            _ => None,
        }
    }

    /// Returns the kinds of the mix, and those that they imply: a delete becomes a create if there is nothing to
    /// delete, each ephemeral node is released, and a sync precedes each `sync-get`.
    pub fn kinds(&self) -> Vec<OpKind> {
        let mut kinds: Vec<OpKind> = self.weights.iter().map(|(kind, _)| *kind).collect();
        if kinds.contains(&OpKind::Delete) && !kinds.contains(&OpKind::Create) {
            kinds.push(OpKind::Create);
        }
        if kinds.contains(&OpKind::Ephemeral) {
            kinds.push(OpKind::Release);
        }
        if kinds.contains(&OpKind::SyncGet) {
            kinds.push(OpKind::Sync);
        }
        kinds
    }

    /// Returns true if any operation uses the key space.
    pub fn uses_keys(&self) -> bool {
        let uses_created_nodes =
            |kind| matches!(kind, OpKind::Create | OpKind::MultiCreate | OpKind::Delete | OpKind::Ephemeral);
        self.weights.iter().any(|(kind, _)| !uses_created_nodes(*kind))
    }

    /// Returns the cumulative weights, scaled to `u32::MAX`. A random `u32` selects the first kind whose bound it does
    /// not exceed.
    pub fn cumulative_weights(&self) -> Vec<(u32, OpKind)> {
        let total: f64 = self.weights.iter().map(|(_, weight)| weight).sum();
        let mut sum = 0.0;
        let mut cumulative_weights: Vec<(u32, OpKind)> = Vec::new();
        for (kind, weight) in &self.weights {
            sum += weight;
            cumulative_weights.push(((sum / total * f64::from(u32::MAX)) as u32, *kind));
        }
        // Every random number must select a kind, whatever the rounding.
        if let Some((last_bound, _)) = cumulative_weights.last_mut() {
            *last_bound = u32::MAX;
        }
        cumulative_weights
    }

    fn from_weights<'t>(parts: impl Iterator<Item = (&'t str, f64)>) -> Result<Mix, String> {
        let mut mix = Mix { weights: Vec::new(), multi_len: 0, multi_create_len: 0 };
        for (name, weight) in parts {
            let (kind, multi_len) = Mix::parse_kind(name)?;
            match multi_len {
                Some(len) if kind == OpKind::Multi => mix.multi_len = len,
                Some(len) => mix.multi_create_len = len,
                None => {}
            }
            if !(weight.is_finite() && weight >= 0.0) {
                return Err(format!("weight {weight} of {name}: it must be finite and not negative"));
            }
            if mix.weights.iter().any(|(known, _)| *known == kind) {
                return Err(format!("{} is named twice", kind.name()));
            }
            mix.weights.push((kind, weight));
        }
        mix.weights.retain(|(_, weight)| *weight > 0.0);
        if mix.weights.is_empty() {
            return Err("every weight is 0: there is nothing to do".into());
        }
        Ok(mix)
    }

    /// Parses `KIND` or `KIND:N`. Returns the kind, and `N` for a multi.
    fn parse_kind(name: &str) -> Result<(OpKind, Option<usize>), String> {
        let (name, length) = name.split_once(':').map_or((name, None), |(name, length)| (name, Some(length)));
        let is_selectable = |kind: &OpKind| !matches!(kind, OpKind::Release | OpKind::Ping | OpKind::Sync);
        let selectable = OpKind::ALL.into_iter().map(|(kind, ..)| kind).filter(is_selectable);
        let kind = selectable.clone().find(|kind| kind.name() == name).ok_or_else(|| {
            let known: Vec<_> = selectable.map(OpKind::name).collect();
            format!("unknown operation {name:?}; the operations are {}", known.join(", "))
        })?;
        if matches!(kind, OpKind::Multi | OpKind::MultiCreate) {
            let parts = if kind == OpKind::Multi { "sets" } else { "creates" };
            let length = length.and_then(|length| length.parse().ok()).filter(|n| (1..=MAX_MULTI_LEN).contains(n));
            let length = length
                .ok_or_else(|| format!("expected {name}:N, a transaction of N {parts} (1 to {MAX_MULTI_LEN})"))?;
            return Ok((kind, Some(length)));
        }
        if length.is_some() {
            return Err(format!("{name} takes no number; only multi and multi-create do"));
        }
        Ok((kind, None))
    }
}

impl fmt::Display for Mix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, (kind, weight)) in self.weights.iter().enumerate() {
            let comma = if i == 0 { "" } else { "," };
            write!(f, "{comma}{}", kind.name())?;
            if let Some(len) = self.multi_len(*kind) {
                write!(f, ":{len}")?;
            }
            write!(f, "={weight}")?;
        }
        Ok(())
    }
}

impl FromStr for Mix {
    type Err = String;

    fn from_str(text: &str) -> Result<Mix, String> {
        let mut parts = Vec::new();
        for part in text.split(',') {
            let (name, weight) = part.split_once('=').ok_or_else(|| format!("{part:?}: expected KIND=WEIGHT"))?;
            let weight: f64 =
                weight.trim().parse().map_err(|_| format!("{}: {weight:?} is not a number", name.trim()))?;
            parts.push((name.trim(), weight));
        }
        Mix::from_weights(parts.into_iter())
    }
}

/// Reads a text as on the command line, or a table of weights.
impl TryFrom<toml::Value> for Mix {
    type Error = String;

    fn try_from(value: toml::Value) -> Result<Mix, String> {
        use toml::Value::{Float, Integer, String as Text, Table};
        let weight = |name: &str, value: &toml::Value| {
            let number = match value {
                Integer(number) => Some(*number as f64),
                Float(number) => Some(*number),
                Text(text) => text.trim().parse().ok(),
                _ => None,
            };
            number.ok_or_else(|| format!("the weight of {name} must be a number, not {value}"))
        };
        match &value {
            Text(text) => text.parse(),
            Table(table) => {
                let parts = table.iter().map(|(name, value)| Ok((name.as_str(), weight(name, value)?)));
                Mix::from_weights(parts.collect::<Result<Vec<_>, String>>()?.into_iter())
            }
            _ => Err("expected \"get=80,set=20\" or { get = 80, set = 20 }".into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mixes_are_read_and_written() {
        let mix: Mix = "set=50,get=40,create=5,delete=5,children=0".parse().unwrap();
        assert_eq!(mix.to_string(), "set=50,get=40,create=5,delete=5");
        assert_eq!(Mix::reads(1.0).to_string(), "get=100");
        let mix: Mix = "multi:5=1,check-set=2,ephemeral=1,watch=1".parse().unwrap();
        assert_eq!(mix.to_string(), "multi:5=1,check-set=2,ephemeral=1,watch=1");
        assert_eq!(mix.multi_len(OpKind::Multi), Some(5));
        for (bad, why) in [
            ("set", "KIND=WEIGHT"),
            ("sat=1", "unknown operation"),
            ("set=x", "not a number"),
            ("set=-1", "negative"),
            ("set=1,set=2", "twice"),
            ("multi:2=1,multi:3=1", "twice"),
            ("multi=1", "multi:N"),
            ("multi:0=1", "multi:N"),
            ("multi:many=1", "multi:N"),
            ("get:3=1", "takes no number"),
            ("release=1", "unknown operation"),
            ("set=0", "nothing to do"),
        ] {
            let error = bad.parse::<Mix>().unwrap_err();
            assert!(error.contains(why), "{bad}: {error}");
        }
    }

    #[test]
    fn ephemeral_mix_records_releases_and_needs_no_keys() {
        let mix: Mix = "ephemeral=1".parse().unwrap();
        assert_eq!(mix.kinds(), [OpKind::Ephemeral, OpKind::Release]);
        assert!(!mix.uses_keys());
        assert!("multi:2=1".parse::<Mix>().unwrap().uses_keys());
    }
}
