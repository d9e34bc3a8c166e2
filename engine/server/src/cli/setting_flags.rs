//! Generates command-line flags from the table of settings. Families such as `server.N` are set with `--set`.

use clap::{Arg, ArgAction, ArgMatches, Command};
use ringkeeper_config::key_type::{Effect, Fallback, Key, Kind};
use ringkeeper_config::secret::may_be_secret;
use ringkeeper_config::{SettingFlag, common, keys};

const SET: &str = "set";

/// Returns the flags of all settings, and `--set` for any of them. Flags of settings without effect exist, but are
/// hidden.
pub(super) fn definitions() -> Vec<Arg> {
    let set = Arg::new(SET).long(SET).value_name("KEY=VALUE").action(ArgAction::Append).value_parser(parse_key_value);
    let set = set.help("Set any setting by its zoo.cfg name; can be repeated");
    std::iter::once(set).chain(keys::all().filter_map(define_flag)).collect()
}

/// Returns the settings of the command line: those of `--set` in order, and then those of dedicated flags.
pub(super) fn collect(arguments: &ArgMatches) -> Vec<SettingFlag> {
    let set = arguments.get_many::<KeyValue>(SET).into_iter().flatten();
    // Without the `=` before it, a secret that contains one becomes a part of the key.
    let written =
        |key: &str| if key.contains(' ') || may_be_secret(key) { format!("--{SET}") } else { format!("--{SET} {key}") };
    let mut flags: Vec<_> = set.map(|KeyValue { key, value }| SettingFlag::new(key, value, &written(key))).collect();
    for key in keys::all().filter(|key| !key.family) {
        if let (Some(value), Some(flag)) = (arguments.get_one::<String>(key.name), key.flag()) {
            flags.push(SettingFlag::new(key.name, value, &format!("--{flag}")));
        }
    }
    flags
}

fn define_flag(key: &'static Key) -> Option<Arg> {
    let arg = Arg::new(key.name).long(key.flag()?).value_name(placeholder(key)).help_heading(key.group.title());
    Some(arg.hide(key.effect != Effect::Supported).allow_negative_numbers(true).help(help_text(key)))
}

/// Shortens the help of a command that lists settings: the common ones get one line each, and the others are hidden.
pub(super) fn with_common_settings(command: Command) -> Command {
    if !["serve", "config"].contains(&command.get_name()) {
        return command;
    }
    let after_help = command.get_after_help().cloned().unwrap_or_default();
    let full_help_hint =
        format!("`ringkeeper help {}` lists all settings, as does docs/reference/settings.md.", command.get_name());
    command.after_help(format!("{after_help}\n\n{full_help_hint}")).mut_args(|arg| {
        let Some(key) = keys::find(arg.get_id().as_str()) else { return arg };
        match common::summary(key) {
            Some(summary) => arg.help(format!("{summary}{}", default_suffix(key))).help_heading("Common settings"),
            None => arg.hide(true),
        }
    })
}

fn placeholder(key: &Key) -> String {
    match (key.kind, key.unit) {
        (Kind::OneOf(choices), _) => choices.join("|"),
        (Kind::Bool, _) => "true|false".to_owned(),
        (Kind::YesNo, _) => "yes|no".to_owned(),
        (Kind::Path, _) => "PATH".to_owned(),
        (Kind::Shaped { .. } | Kind::Text, _) => "TEXT".to_owned(),
        (Kind::Int { .. }, "") => "N".to_owned(),
        (Kind::Int { .. }, unit) => unit.to_ascii_uppercase(),
    }
}

fn help_text(key: &Key) -> String {
    let values = match key.kind {
        Kind::Shaped { shape, .. } => format!(" [values: {shape}]"),
        _ => String::new(),
    };
    format!("{}{values}{}", key.meaning, default_suffix(key))
}

fn default_suffix(key: &Key) -> String {
    match key.default {
        Fallback::Required => " [required]".to_owned(),
        Fallback::Unset => String::new(),
        Fallback::Value(value) => format!(" [default: {value}]"),
        Fallback::Derived(rule) => format!(" [default: {rule}]"),
    }
}

/// The argument of one `--set`.
#[derive(Clone)]
struct KeyValue {
    key: String,
    value: String,
}

fn parse_key_value(text: &str) -> Result<KeyValue, String> {
    match text.split_once('=') {
        Some((key, value)) if !key.trim().is_empty() => {
            Ok(KeyValue { key: key.trim().to_owned(), value: value.trim().to_owned() })
        }
        _ => Err("expected KEY=VALUE, for example --set tickTime=2000".to_owned()),
    }
}
