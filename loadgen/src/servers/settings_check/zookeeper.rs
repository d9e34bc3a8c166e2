//! Finds the settings that ZooKeeper would ignore.

use super::problem::Problem;
use crate::servers::variant::{System, Variant};
use ringkeeper_protocol::zookeeper_settings::{self, SettingLocation, ValueSyntax};

/// Prefixes of the system properties that ZooKeeper's scripts and logging use.
const SCRIPT_PROPERTY_PREFIXES: [&str; 5] = ["log.", "root.logger", "jmx.", "auditlog.", "console."];

/// Checks the settings against a built-in list, because ZooKeeper silently ignores unknown names and most invalid
/// values.
pub(super) fn zookeeper_problems(variant: &Variant) -> Vec<(String, Problem)> {
    let in_file =
        variant.settings.0.iter().filter_map(|(key, value)| Some((key.clone(), zoo_cfg_problem(key, value)?)));
    let flags = match &variant.system {
        System::ZooKeeper { jvm, .. } => jvm.as_slice(),
        _ => &[],
    };
    let properties = flags.iter().filter_map(|flag| Some((flag.clone(), property_problem(flag)?)));
    in_file.chain(properties).map(|(key, reason)| (key, Problem::NoEffect(reason))).collect()
}

/// Looks up a setting. Numbered keys such as `server.1` are listed as `server.N`.
fn zookeeper_setting(name: &str) -> Option<(SettingLocation, ValueSyntax)> {
    let find_numbered = || zookeeper_settings::find(&format!("{}.N", name.split_once('.')?.0));
    zookeeper_settings::find(name).or_else(find_numbered)
}

fn zoo_cfg_problem(key: &str, value: &str) -> Option<String> {
    match zookeeper_setting(key) {
        None => Some(format!("{key} is not a setting of ZooKeeper")),
        Some((SettingLocation::Bare, _)) => {
            Some(format!("{key} has no effect in zoo.cfg: put -D{key}={value} into jvm"))
        }
        Some((_, syntax)) => syntax_problem(key, value, syntax),
    }
}

fn property_problem(flag: &str) -> Option<String> {
    let property = flag.strip_prefix("-Dzookeeper.")?;
    let (name, value) = property.split_once('=').unwrap_or((property, ""));
    match zookeeper_setting(name) {
        _ if SCRIPT_PROPERTY_PREFIXES.iter().any(|prefix| name.starts_with(prefix)) => None,
        None => Some(format!("{flag} is not a setting of ZooKeeper")),
        Some((SettingLocation::File, _)) => Some(format!("{flag} has no effect: put {name} into settings")),
        Some((SettingLocation::Bare, _)) => Some(format!("{flag} has no effect: write -D{property}")),
        Some((_, syntax)) => syntax_problem(name, value, syntax),
    }
}

fn syntax_problem(name: &str, value: &str, syntax: ValueSyntax) -> Option<String> {
    let is_boolean = ["true", "false"].iter().any(|word| value.eq_ignore_ascii_case(word));
    let (is_valid, form) = match syntax {
        ValueSyntax::Text => return None,
        ValueSyntax::Decimal => (value.parse::<i64>().is_ok(), "an integer"),
        ValueSyntax::AnyRadix => (value.parse::<i64>().is_ok() || value.starts_with("0x"), "an integer"),
        ValueSyntax::StrictBool | ValueSyntax::LenientBool => (is_boolean, "true or false"),
        ValueSyntax::Word("yes" | "no") => (["yes", "no"].contains(&value), "yes or no"),
        ValueSyntax::Word(_) => (["true", "false"].contains(&value), "true or false"),
    };
    (!is_valid).then(|| format!("{name}={value} has no effect on ZooKeeper, which expects {form}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_that_zookeeper_would_ignore_are_named() {
        for (key, value) in [("flushDelay", "10"), ("forceSync", "no"), ("authProvider.1", "x"), ("snapCount", "9")] {
            assert_eq!(zoo_cfg_problem(key, value), None);
        }
        for (key, value, expected) in [
            ("log.durability", "os", "not a setting of ZooKeeper"),
            ("flushdelay", "10", "not a setting"),
            ("forceSync", "false", "yes or no"),
            ("snapCount", "500k", "an integer"),
            ("jute.maxbuffer", "9", "-Djute.maxbuffer=9"),
        ] {
            assert!(zoo_cfg_problem(key, value).is_some_and(|reason| reason.contains(expected)), "{key}={value}");
        }
        for flag in ["-Xmx2g", "-Dzookeeper.forceSync=no", "-Dzookeeper.log.dir=/x"] {
            assert_eq!(property_problem(flag), None);
        }
        for flag in ["-Dzookeeper.forcesync=no", "-Dzookeeper.tickTime=200", "-Dzookeeper.jute.maxbuffer=9"] {
            assert!(property_problem(flag).is_some(), "{flag}");
        }
    }
}
