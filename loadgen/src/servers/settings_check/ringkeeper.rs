//! Finds the settings that Ringkeeper would reject or ignore.

use super::problem::{Checked, Problem};
use crate::servers::process::remove_settings;
use crate::servers::variant::{DURABILITY, System, Variant, check_program_exists, default_binary};
use anyhow::{Context, Result, bail};
use ringkeeper_protocol::text::Risk;
use std::io::Write;
use std::process::{Command, Stdio};

/// Validates the settings with `ringkeeper config` of the variant's binary, because builds differ in their settings. A
/// command variant is checked with the local default binary.
pub(super) fn check_with_ringkeeper(variant: &Variant, servers: usize) -> Result<Checked> {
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
