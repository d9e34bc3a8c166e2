//! Interprets values as ZooKeeper does, and warns where the result is probably not what the operator intended.

use super::key_type::{Fallback, Key, Kind, parse_int};
use super::problem::ValueWarning;
use super::values::list;
use super::{Setting, Source, keys};
use crate::four_letter::Word;
use ringkeeper_core::zookeeper_settings::{self, SettingLocation, ValueSyntax};

/// Settings for which ZooKeeper accepts numbers beyond the bounds, too; the server then uses the bound.
const CLAMPED_SETTINGS: [&str; 12] = [
    "autopurge.snapRetainCount",
    "clientPortListenBacklog",
    "fsync.warningthresholdms",
    "globalOutstandingLimit",
    "largeRequestThreshold",
    "maxClientCnxns",
    "maxCnxns",
    "netty.server.outstandingHandshake.limit",
    "nio.sessionlessCnxnTimeout",
    "request_throttle_max_requests",
    "snapCount",
    "snapSizeLimitInKb",
];

/// A value as the server uses it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EffectiveValue {
    pub value: String,
    /// Set if the value is probably not the one that the user meant.
    pub(crate) warning: Option<ValueWarning>,
}

/// Returns true if the value comes from a source that ZooKeeper also reads, so that its lenient syntax applies. Flags
/// and `RINGKEEPER_` variables are parsed strictly.
pub(super) fn has_zookeeper_syntax(given: &Setting) -> bool {
    !matches!(given.source, Source::Flag(_)) && !given.source.is_ringkeeper_variable()
}

/// Interprets a value as ZooKeeper does; `None` if it is used as written.
pub fn interpret(given: &Setting, key: &Key) -> Option<EffectiveValue> {
    let value = &given.value;
    let syntax = zookeeper_settings::find(key.name).map(|(_, syntax)| syntax);
    let has_zookeeper_syntax = has_zookeeper_syntax(given);
    match (key.kind, syntax) {
        (Kind::Int { min, max }, Some(ValueSyntax::AnyRadix)) if has_zookeeper_syntax => {
            interpret_java_integer(key, min, max, value)
        }
        (Kind::Int { min, max }, _) => clamp(key, min, max, value),
        (Kind::Bool, Some(ValueSyntax::LenientBool)) if has_zookeeper_syntax => interpret_boolean(value),
        // ZooKeeper disables the admin server only for `false`. Ringkeeper also accepts `no`, `off` and `0`.
        (Kind::Bool, Some(ValueSyntax::Word(_))) if has_zookeeper_syntax => {
            Some(EffectiveValue { value: (intended_boolean(value) != Some(false)).to_string(), warning: None })
        }
        (Kind::YesNo | Kind::OneOf(_), Some(ValueSyntax::Word(word))) if has_zookeeper_syntax => {
            interpret_exact_word(key, value, word)
        }
        (Kind::Text, Some(_)) if has_zookeeper_syntax && value.is_empty() && key.name.ends_with("Address") => {
            let reason = "is treated as 127.0.0.1: as in Java, an empty host is the loopback address";
            let warning = Some(ValueWarning::new(reason, "remove it to listen on all addresses"));
            Some(EffectiveValue { value: "127.0.0.1".to_owned(), warning })
        }
        // Java also knows SHA-256 as SHA256.
        (Kind::Shaped { .. }, _) if key.name == keys::DIGEST_ALGORITHM.name && !value.contains('-') => {
            let value = value.to_uppercase().replace("SHA", "SHA-");
            (key.check(&given.value).is_err() && key.check(&value).is_ok())
                .then_some(EffectiveValue { value, warning: None })
        }
        (Kind::Shaped { .. }, _) if key.name == keys::WORDS_WHITELIST.name && has_zookeeper_syntax => {
            drop_unknown_words(value)
        }
        _ => None,
    }
}

/// Returns true if ZooKeeper would start despite this invalid value. It is then ignored with a warning, so a value of
/// lower precedence or the default applies.
pub(super) fn is_tolerated_by_zookeeper(given: &Setting, key: &Key) -> bool {
    /// With a lower limit, ZooKeeper cannot even open a session.
    const MIN_BUFFER_BYTES: i32 = 129;
    if !has_zookeeper_syntax(given) {
        return false;
    }
    let Some((location, syntax)) = zookeeper_settings::find(key.name) else { return false };
    let number = parse_int(&given.value).and_then(|number| i32::try_from(number).ok());
    match (key.kind, number) {
        // `Integer.getInteger` returns the default for what it cannot parse.
        (Kind::Int { .. }, None) => syntax == ValueSyntax::AnyRadix || key.name.starts_with("ssl."),
        (Kind::Int { .. }, Some(number)) => match key.name {
            "jute.maxbuffer" => number >= MIN_BUFFER_BYTES,
            "tickTime" => false,
            // These ports are closed by default.
            "observerMasterPort" | "metricsProvider.httpsPort" => number < 0,
            name => !name.ends_with("Port"),
        },
        (Kind::OneOf(_), _) => key.name != keys::PEER_TYPE.name,
        (Kind::Shaped { .. }, _) if given.value.is_empty() => location != SettingLocation::File,
        (Kind::Shaped { .. }, _) => key.name == keys::SUPER_DIGEST.name,
        (Kind::Path, _) => {
            ![keys::DATA_DIR.name, keys::DATA_LOG_DIR.name, keys::DYNAMIC_CONFIG_FILE.name].contains(&key.name)
        }
        _ => false,
    }
}

/// Detects a trailing comment or enclosing quotes in a value from a file. Returns the reason and the hint to report.
pub(crate) fn find_comment_or_quotes(given: &Setting) -> Option<(&'static str, &'static str)> {
    let value = &given.value;
    if !matches!(given.source, Source::File { .. }) {
        return None;
    }
    if value.contains(" #") || value.contains("\t#") {
        let reason = "has a trailing comment, which the properties format treats as part of the value";
        return Some((reason, "move the comment to its own line"));
    }
    let is_quoted =
        value.len() > 1 && ['"', '\''].iter().any(|quote| value.starts_with(*quote) && value.ends_with(*quote));
    is_quoted.then_some(("has quotes, which the properties format treats as part of the value", "remove the quotes"))
}

/// Returns true if the setting counts as not given. Templates leave names without values, and ZooKeeper ignores an
/// empty value if it reads the setting as a Java property.
pub(crate) fn is_effectively_unset(given: &Setting, key: &Key) -> bool {
    let is_property = zookeeper_settings::find(key.name).is_some_and(|(location, _)| location != SettingLocation::File);
    given.value.is_empty()
        && is_property
        && has_zookeeper_syntax(given)
        && (matches!(key.kind, Kind::Path | Kind::OneOf(_) | Kind::Int { .. })
            || key.name.starts_with("ssl.") && !key.secret
            || key.name == keys::SASL_SUPER_PASSWORD.name)
}

/// Interprets a setting that ZooKeeper reads with `Integer.getInteger`.
fn interpret_java_integer(key: &Key, min: i64, max: i64, value: &str) -> Option<EffectiveValue> {
    let Some(decoded) = decode_java_integer(value) else { return clamp(key, min, max, value) };
    if let Some(clamped) = clamp(key, min, max, &decoded) {
        return Some(clamped);
    }
    let reason = format!("is treated as {decoded}: as in Java, a leading 0 means octal, and a leading # hexadecimal");
    let warning = ValueWarning::new(reason, "write the intended value in decimal, without the prefix");
    Some(EffectiveValue { value: decoded, warning: Some(warning) })
}

/// Returns the number that Java reads, in decimal, if it differs from the usual reading: `010` is 8 and `#10` is 16.
fn decode_java_integer(value: &str) -> Option<String> {
    if let Some(hex) = value.strip_prefix('#') {
        return i64::from_str_radix(hex, 16).ok().map(|number| number.to_string());
    }
    let digits = value.strip_prefix('0').filter(|rest| !rest.is_empty())?;
    let number = i64::from_str_radix(digits, 8).ok()?;
    (parse_int(value) != Some(number)).then(|| number.to_string())
}

/// Replaces an out-of-range value of one of the `CLAMPED_SETTINGS` with the nearest bound, if it fits a Java `int`.
fn clamp(key: &Key, min: i64, max: i64, value: &str) -> Option<EffectiveValue> {
    let number = parse_int(value).filter(|number| i32::try_from(*number).is_ok())?;
    let bound = number.clamp(min, max);
    if bound == number || !CLAMPED_SETTINGS.contains(&key.name) {
        return None;
    }
    // A number below a bound of 0 or less means the same as that bound, so it needs no warning.
    let warning = (bound > 0).then(|| ValueWarning::new(format!("is treated as {bound}"), ""));
    Some(EffectiveValue { value: bound.to_string(), warning })
}

/// Interprets the usual words for yes and no; `None` for any other word.
fn intended_boolean(value: &str) -> Option<bool> {
    match value.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Some(true),
        "false" | "no" | "off" | "0" => Some(false),
        _ => None,
    }
}

fn interpret_boolean(value: &str) -> Option<EffectiveValue> {
    if ["true", "false"].iter().any(|word| word.eq_ignore_ascii_case(value)) {
        return None;
    }
    let hint = "use true or false";
    let warning = (intended_boolean(value) != Some(false))
        .then(|| ValueWarning::new("is treated as false: as in ZooKeeper, only true enables it", hint));
    Some(EffectiveValue { value: "false".to_owned(), warning })
}

/// Interprets a setting that ZooKeeper compares with `word`: any other value means the default.
fn interpret_exact_word(key: &Key, value: &str, word: &str) -> Option<EffectiveValue> {
    let Fallback::Value(default) = key.default else { return None };
    if value == word || value == default {
        return None;
    }
    let warning = (intended_boolean(value) != intended_boolean(default)).then(|| {
        let reason = format!("is treated as {default}: ZooKeeper recognizes only lowercase `{word}`");
        ValueWarning::new(reason, format!("use {}={word} if that is intended, or remove it", key.name))
    });
    Some(EffectiveValue { value: default.to_owned(), warning })
}

fn drop_unknown_words(value: &str) -> Option<EffectiveValue> {
    let is_known = |word: &&str| *word == "*" || Word::named(word).is_some();
    let (known, unknown): (Vec<&str>, Vec<&str>) = list(value).partition(is_known);
    let reason = format!("contains unknown four-letter words: {}", unknown.join(", "));
    (!unknown.is_empty())
        .then(|| EffectiveValue { value: known.join(","), warning: Some(ValueWarning::new(reason, "")) })
}

/// Returns true if the value is the default or, for `authProvider.*`, is empty or names a built-in provider.
pub(crate) fn is_default(given: &Setting, key: &Key) -> bool {
    let is_built_in = |name: &str| {
        let class = given.value.strip_prefix("org.apache.zookeeper.server.auth.");
        class.is_some_and(|class| class == format!("{name}AuthenticationProvider"))
    };
    match key.name {
        "authProvider." => {
            given.value.is_empty() || ["Digest", "Ensemble", "IP", "SASL", "X509"].into_iter().any(is_built_in)
        }
        _ => matches!(key.default, Fallback::Value(default) if default.eq_ignore_ascii_case(&given.value)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the value that the server uses if a file has this one, with `!` behind it if there is a warning.
    fn effective(name: &str, value: &str) -> String {
        let key = keys::find(name).unwrap();
        let source = Source::File { path: "zoo.cfg".into(), line: 1 };
        let given = Setting { name: name.to_owned(), value: value.to_owned(), source };
        match interpret(&given, key) {
            None => value.to_owned(),
            Some(effective) => format!("{}{}", effective.value, if effective.warning.is_some() { "!" } else { "" }),
        }
    }

    #[test]
    fn numbers_are_interpreted_as_in_zookeeper() {
        for (name, value, expected) in [
            ("maxClientCnxns", "-1", "0"),
            ("maxCnxns", "-5", "0"),
            ("snapCount", "1", "2!"),
            ("snapCount", "010", "8!"),
            ("snapCount", "0x10", "0x10"),
            ("snapCount", "#10", "16!"),
            ("snapCount", "0", "2!"),
            ("snapCount", "7", "7"),
            // ZooKeeper reads these as decimal numbers.
            ("clientPort", "02181", "02181"),
            ("tickTime", "0010", "0010"),
            ("autopurge.snapRetainCount", "2147483647", "1000000!"),
            // Java cannot read this number either.
            ("maxClientCnxns", "99999999999", "99999999999"),
            ("clientPort", "-1", "-1"),
        ] {
            assert_eq!(effective(name, value), expected, "{name}={value}");
        }
    }

    #[test]
    fn booleans_are_interpreted_as_in_zookeeper() {
        for (name, value, expected) in [
            ("skipACL", "yes", "yes"),
            ("skipACL", "YES", "no!"),
            ("skipACL", "true", "no!"),
            ("skipACL", "No", "no"),
            ("forceSync", "no", "no"),
            ("forceSync", "No", "yes!"),
            ("forceSync", "false", "yes!"),
            ("forceSync", "true", "yes"),
            ("leaderServes", "no", "no"),
            ("leaderServes", "NO", "yes!"),
            ("leaderServes", "YES", "yes"),
            ("enforceQuota", "TRUE", "TRUE"),
            ("enforceQuota", "yes", "false!"),
            ("enforceQuota", "no", "false"),
            ("admin.enableServer", "False", "false"),
            ("admin.enableServer", "yes", "true"),
            // ZooKeeper does not start with any other word than true and false here, and neither does this server.
            ("sslQuorum", "yes", "yes"),
            // A setting that ZooKeeper does not have is taken literally.
            ("ensemble.bootstrap", "yes", "yes"),
        ] {
            assert_eq!(effective(name, value), expected, "{name}={value}");
        }
    }
}
