//! Finds out whether a variant acknowledges writes before their fsync, and what it can lose.

use super::system::System;
use crate::servers::settings::Settings;
use std::fmt;

pub const DURABILITY: &str = "log.durability";
pub const FORCE_SYNC: &str = "forceSync";
/// Ringkeeper accepts a setting also under the name of the Java property.
const PROPERTY_PREFIX: &str = "zookeeper.";

pub fn is_durability_key(key: &str) -> bool {
    [DURABILITY, FORCE_SYNC].contains(&key.strip_prefix(PROPERTY_PREFIX).unwrap_or(key))
}

/// A durability other than `always`. It is displayed as the acknowledged writes that a power failure can take.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct WeakDurability {
    /// `None` if nothing limits the time until an fsync.
    interval: Option<String>,
    /// The setting that causes it, as `KEY=VALUE`.
    setting: String,
}

impl WeakDurability {
    /// Takes the effective value of `log.durability`, as `ringkeeper config` prints it for these settings.
    pub fn effective(mode: &str, settings: &Settings) -> Option<WeakDurability> {
        let written = settings.0.iter().find(|(key, _)| is_durability_key(key));
        let (key, value) = written.map_or((DURABILITY, mode), |(key, value)| (key, value));
        let interval = mode.strip_prefix("interval:").map(str::to_owned);
        (mode != "always").then(|| WeakDurability { interval, setting: format!("{key}={value}") })
    }

    /// Reads the settings and JVM flags of servers that cannot report their effective configuration.
    pub fn as_written(system: &System, settings: &Settings) -> Option<WeakDurability> {
        let flags = if let System::ZooKeeper { jvm, .. } = system { jvm.as_slice() } else { &[] };
        if let Some(flag) = flags.iter().find(|flag| *flag == "-Dzookeeper.forceSync=no") {
            return Some(WeakDurability { interval: None, setting: flag.clone() });
        }
        let force_sync = settings.0.get(FORCE_SYNC).filter(|value| *value == "no").map(|_| "os");
        WeakDurability::effective(settings.0.get(DURABILITY).map(String::as_str).or(force_sync)?, settings)
    }
}

impl fmt::Display for WeakDurability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.interval {
            Some(millis) if millis.parse::<u32>().is_ok() => write!(f, "those of about the last {millis} ms")?,
            Some(time) => write!(f, "those of about the last {time}")?,
            None => f.write_str("all that no quorum has fsynced")?,
        }
        write!(f, " with {}", self.setting)
    }
}
