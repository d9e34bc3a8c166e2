//! A variant that is ready to run, with one value for each setting.

use super::commands::DIR_PLACEHOLDER;
use super::durability::WeakDurability;
use super::system::System;
use crate::arguments::placeholder;
use crate::servers::settings::Settings;
use anyhow::{Context, Result};
use serde::Serialize;

/// A system with one combination of settings.
#[derive(Clone, Debug, Serialize)]
pub struct Variant {
    pub name: String,
    #[serde(flatten)]
    pub system: System,
    pub settings: Settings,
    /// Name of the entry in the file from which this variant was expanded.
    #[serde(skip)]
    pub entry_name: String,
    /// The settings that come from that entry's matrix.
    #[serde(skip)]
    pub axes: Settings,
    /// `None` if the variant is durable, and until its settings are checked.
    #[serde(skip)]
    pub weak_durability: Option<WeakDurability>,
}

impl Variant {
    /// Returns true if the servers keep their data below `--dir`. A command variant is assumed to do so if its start
    /// command contains the placeholder `{dir}`.
    pub fn uses_local_disk(&self) -> bool {
        let System::Command(commands) = &self.system else { return true };
        commands.start.iter().chain(&commands.start_each).any(|command| placeholder::contains(command, DIR_PLACEHOLDER))
    }

    /// Returns the number of servers: `default_count`, unless a command's addresses determine it.
    pub fn server_count(&self, default_count: u8) -> usize {
        match &self.system {
            System::Command(commands) => commands.addresses.len(),
            _ => usize::from(default_count),
        }
    }

    /// Checks that the programs exist, or that the commands and addresses are complete.
    pub fn check(&self) -> Result<()> {
        self.system.check().with_context(|| format!("variant {:?}", self.name))
    }
}
