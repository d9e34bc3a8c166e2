//! Rejects settings that are misspelt, invalid or without effect, before anything is measured.
//!
//! Servers only warn about most of these, and a comparison of such variants would compare nothing.

use crate::servers::process::remove_settings;
use crate::servers::settings::Settings;
use crate::servers::variant::{
    DURABILITY, Software, System, Variant, WeakDurability, check_program_exists, default_binary,
};
use anyhow::{Context, Result, bail, ensure};
use ringkeeper_protocol::text::Risk;
use ringkeeper_protocol::zookeeper_settings::{self, SettingLocation, ValueSyntax};
use std::io::Write;
use std::process::{Command, Stdio};

/// Servers on one machine cannot share these.
const PORT_KEYS: [&str; 4] =
    ["admin.serverPort", "secureClientPort", "metricsProvider.httpPort", "metricsProvider.httpsPort"];
const BUSY_POLL_KEY: &str = "executor.busy.poll.us";

/// Prefixes of the system properties that ZooKeeper's scripts and logging use.
const SCRIPT_PROPERTY_PREFIXES: [&str; 5] = ["log.", "root.logger", "jmx.", "auditlog.", "console."];

/// What is wrong with a setting.
#[derive(PartialEq, Eq, Debug)]
enum Problem {
    /// The server would reject the setting, for this reason.
    Invalid(String),
    /// The server would ignore the setting, for this reason.
    NoEffect(String),
}

/// The result of checking one variant's settings.
#[derive(Default)]
struct Checked {
    /// Each with the key of its setting.
    pub problems: Vec<(String, Problem)>,
    /// The effective value of `log.durability`, if the server's program has reported it.
    pub durability: Option<String>,
}

/// A common setting that has no effect on one variant.
pub struct IgnoredSetting {
    /// Index of the variant.
    pub variant: usize,
    pub key: String,
    pub reason: String,
}

/// Checks the settings of all variants. A setting in `common` must affect at least one variant; the result lists the
/// variants that ignore it, and has the effective durability of each variant.
pub fn check_settings(
    variants: &[Variant],
    common: &Settings,
    servers: usize,
) -> Result<(Vec<IgnoredSetting>, Vec<Option<WeakDurability>>)> {
    let mut messages = Vec::new();
    let (mut ignored, mut durabilities) = (Vec::new(), Vec::new());
    for (index, variant) in variants.iter().enumerate() {
        let Checked { problems, durability } =
            check(variant, servers).with_context(|| format!("variant {:?}", variant.name))?;
        durabilities.push(match durability {
            Some(mode) => WeakDurability::effective(&mode, &variant.settings),
            None => WeakDurability::as_written(&variant.system, &variant.settings),
        });
        for (key, problem) in problems {
            let is_common = common.0.contains_key(&key) && common.0.get(&key) == variant.settings.0.get(&key);
            match problem {
                Problem::NoEffect(reason) if is_common && !variant.axes.0.contains_key(&key) => {
                    ignored.push(IgnoredSetting { variant: index, key, reason })
                }
                Problem::NoEffect(reason) | Problem::Invalid(reason) => {
                    messages.push(format!("variant {:?}: {reason}", variant.name));
                }
            }
        }
    }
    let configurable_count = variants.iter().filter(|variant| variant.system.takes_settings()).count();
    for key in common.0.keys() {
        let reasons: Vec<&String> =
            ignored.iter().filter(|setting| setting.key == *key).map(|setting| &setting.reason).collect();
        if configurable_count == 0 {
            messages.push(format!("[settings]: {key} has no effect: no command takes settings"));
        } else if reasons.len() >= configurable_count {
            messages.push(format!("[settings]: {}", reasons[0]));
        }
    }
    ensure!(messages.is_empty(), "nothing was run; correct or remove these settings:\n  {}", messages.join("\n  "));
    Ok((ignored, durabilities))
}

fn check(variant: &Variant, servers: usize) -> Result<Checked> {
    let Checked { mut problems, durability } = match variant.system.software() {
        Software::Ringkeeper if variant.settings.0.is_empty() => Checked::default(),
        Software::Ringkeeper => check_with_ringkeeper(variant, servers)?,
        Software::ZooKeeper => Checked { problems: zookeeper_problems(variant), durability: None },
        Software::Other => Checked::default(),
    };
    // The server does not warn of this one, because `--strict` would then reject a configuration that works.
    let setting = |key: &str| variant.settings.0.get(key).map(String::as_str);
    if setting("runtime") == Some("glommio") && setting(BUSY_POLL_KEY).is_some_and(|time| time != "0") {
        problems.push((
            BUSY_POLL_KEY.into(),
            Problem::NoEffect(format!("{BUSY_POLL_KEY} has no effect with this runtime")),
        ));
    }
    // Port 0 is not a fixed port, so it cannot collide.
    let is_fixed_port = |key: &str| setting(key).is_some_and(|port| port != "0");
    let shares_machine = servers > 1 && !matches!(variant.system, System::Command(_));
    for key in PORT_KEYS.iter().filter(|key| shares_machine && is_fixed_port(key)) {
        let reason = format!("{key}: {servers} servers on one machine cannot share a port");
        problems.push(((*key).to_owned(), Problem::Invalid(reason)));
    }
    Ok(Checked { problems, durability })
}

/// Validates the settings with `ringkeeper config` of the variant's binary, because builds differ in their settings. A
/// command variant is checked with the local default binary.
fn check_with_ringkeeper(variant: &Variant, servers: usize) -> Result<Checked> {
    const FILE: &str = "/dev/stdin";
    let (binary, servers) = match &variant.system {
        System::Ringkeeper { binary } => (binary.clone(), servers),
        System::Command(commands) => (default_binary(), commands.addresses.len()),
        System::ZooKeeper { .. } => return Ok(Checked::default()),
    };
    check_program_exists(&binary)
        .context("it is needed to check the settings, unless the variant has software = \"other\"")?;
    let settings = &variant.settings.0;
    let mut text = variant.settings.to_zoo_cfg();
    // Placeholders for `dataDir` and `server.N` complete the configuration. They come last, to keep the line numbers.
    if !settings.contains_key("dataDir") {
        text += "dataDir=data\n";
    }
    let mut command = Command::new(&binary);
    remove_settings(&mut command);
    command.args(["config", FILE]).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    if let Some(id) = settings.keys().find_map(|key| key.strip_prefix("server.")) {
        command.args(["--id", id]);
    } else if servers > 1 {
        text.extend((1..=servers).map(|id| format!("server.{id}=127.0.0.{id}:2888:3888\n")));
        command.args(["--id", "1"]);
    }
    let mut process = command.spawn().with_context(|| format!("cannot run {}", binary.display()))?;
    // If the program exits without reading its input, its standard error has the reason.
    let _ = process.stdin.take().context("no input")?.write_all(text.as_bytes());
    let output = process.wait_with_output().with_context(|| format!("cannot wait for {}", binary.display()))?;
    let messages = String::from_utf8_lossy(&output.stderr);
    let keys: Vec<&String> = settings.keys().collect();
    // A diagnostic has the form `LEVEL: FILE:LINE: REASON`, and line N of the file has the Nth key. Other output is
    // skipped.
    let parse_problem = |line: &str| {
        let (level, rest) = line.split_once(&format!(": {FILE}:"))?;
        let (number, reason) = rest.split_once(": ")?;
        let key = *keys.get(number.parse::<usize>().ok()?.checked_sub(1)?)?;
        // Files of other hosts cannot be checked from here.
        let is_remote_file = matches!(variant.system, System::Command(_)) && settings[key].starts_with('/');
        match level {
            "error" if !is_remote_file => Some((key.clone(), Problem::Invalid(reason.into()))),
            // A warning about a risk concerns a setting that does take effect.
            "warning" if !Risk::is_any_in(reason) => Some((key.clone(), Problem::NoEffect(reason.into()))),
            _ => None,
        }
    };
    let problems: Vec<_> = messages.lines().filter_map(parse_problem).collect();
    // The settings of a command variant are meant for other hosts, so a failure here proves nothing about them.
    if problems.is_empty() && !output.status.success() && !matches!(variant.system, System::Command(_)) {
        bail!("{} rejects the settings ({}): {}", binary.display(), output.status, messages.trim());
    }
    // Each line of the output has a name, its effective value, and the source of that.
    let effective = String::from_utf8_lossy(&output.stdout);
    let durability =
        effective.lines().find_map(|line| line.strip_prefix(DURABILITY)?.strip_prefix(' ')?.split_whitespace().next());
    Ok(Checked { problems, durability: durability.map(str::to_owned) })
}

/// Checks the settings against a built-in list, because ZooKeeper silently ignores unknown names and most invalid
/// values.
fn zookeeper_problems(variant: &Variant) -> Vec<(String, Problem)> {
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
