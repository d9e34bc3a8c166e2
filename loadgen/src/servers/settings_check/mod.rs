//! Rejects settings that are misspelt, invalid or without effect, before anything is measured.
//!
//! Servers only warn about most of these, and a comparison of such variants would compare nothing.

mod problem;
mod ringkeeper;
mod zookeeper;

use crate::servers::settings::Settings;
use crate::servers::variant::{Software, System, Variant, WeakDurability};
use anyhow::{Context, Result, ensure};
use problem::{Checked, Problem};
use ringkeeper::check_with_ringkeeper;
use zookeeper::zookeeper_problems;

/// Servers on one machine cannot share these.
const PORT_KEYS: [&str; 4] =
    ["admin.serverPort", "secureClientPort", "metricsProvider.httpPort", "metricsProvider.httpsPort"];
const BUSY_POLL_KEY: &str = "executor.busy.poll.us";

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
