//! The server software that a variant runs.

use serde::{Deserialize, Serialize};

/// Decides how the settings of a variant are checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Software {
    #[default]
    Ringkeeper,
    ZooKeeper,
    Other,
}
