//! Validates a single setting: its name, its value, and whether it has an effect.

use super::key_type::{ENV_PREFIX, Effect, Key, Kind, parse_int};
use super::problem::{Problem, Problems};
use super::{Setting, Source, keys, plausibility, reading, units};
use ringkeeper_core::zookeeper_settings;

/// Reports an unknown key. Outside the command line it is a warning, because ZooKeeper hands unknown keys on to Java
/// and the key may have a meaning there. On the command line it is an error: the key can only be meant for this server.
pub(super) fn report_unknown(given: &Setting, problems: &mut Problems) {
    let suggestion = intended_key(given).and_then(|key| match given.source.is_ringkeeper_variable() {
        true => key.env(),
        false => Some(key.name.to_owned()),
    });
    let hint = suggestion.map_or_else(|| "remove it".to_owned(), |name| format!("did you mean {name}?"));
    let problem = Problem::new(given, "is not a known setting", hint);
    match given.source {
        Source::Flag(_) => problems.reject(problem),
        _ => problems.warn(problem),
    }
}

/// Returns the setting with the value that the server uses, and reports its problems. Returns `None` if the value is
/// invalid or counts as not given.
pub(super) fn normalize_value(given: Setting, key: &Key, problems: &mut Problems) -> Option<Setting> {
    if reading::is_effectively_unset(&given, key) {
        return None;
    }
    let interpreted = reading::interpret(&given, key);
    if let Some(warning) = interpreted.as_ref().and_then(|interpreted| interpreted.warning.as_ref()) {
        problems.warn(warning.to_problem(&given));
    }
    let given = Setting { value: interpreted.map_or(given.value, |interpreted| interpreted.value), ..given };
    let comment_or_quotes = reading::find_comment_or_quotes(&given);
    if let Err(reason) = key.check(&given.value) {
        let correction = plausibility::missing_unit_hint(key, &given.value)
            .or_else(|| plausibility::float_notation_hint(key, &given.value));
        let hint = correction.unwrap_or_else(|| describe_expected(key));
        // A trailing comment or quotes are the likely cause, so they are reported instead.
        let (reason, hint) =
            comment_or_quotes.unwrap_or((if given.value.is_empty() { "is empty" } else { &reason }, &hint));
        if reading::is_tolerated_by_zookeeper(&given, key) {
            problems.warn(Problem::new(&given, format!("is ignored, because it {reason}"), hint));
        } else {
            problems.reject(Problem::new(&given, reason, hint));
        }
        return None;
    }
    if let Some(warning) = plausibility::check(key, &given.value) {
        problems.warn(warning.to_problem(&given));
    }
    // The unit is resolved here, so that all readers, such as `conf`, see a plain number.
    let has_suffix = parse_int(&given.value).is_none() && matches!(key.kind, Kind::Int { .. });
    if has_suffix && let Ok(number) = units::parse(&given.value, key.unit) {
        return Some(Setting { value: number.to_string(), ..given });
    }
    // Server entries are checked together later, and a password may contain any character.
    if let Some((reason, hint)) = comment_or_quotes
        && !key.secret
        && key.name != keys::SERVER.name
    {
        problems.warn(Problem::new(&given, reason, hint));
    }
    Some(given)
}

/// Reports an ignored or unsupported setting, unless it has its default value.
pub(super) fn check_effect(given: &Setting, key: &Key, problems: &mut Problems) {
    match key.effect {
        Effect::Supported => {}
        _ if reading::is_default(given, key) => {}
        Effect::Ignored(_) | Effect::Planned(_)
            if key.family
                && let Some(Key { name, .. }) = intended_key(given) =>
        {
            problems.warn(Problem::new(given, "is not a known setting", format!("did you mean {name}?")));
        }
        Effect::Ignored(reason) => problems.warn(Problem::new(given, format!("has no effect: {reason}"), "")),
        Effect::Planned(reason) => problems.warn(Problem::new(given, format!("has no effect yet: {reason}"), "")),
        Effect::Rejected(reason) => {
            problems.reject(Problem::new(given, format!("is not supported: {reason}"), "remove the setting"));
        }
    }
}

/// Returns the setting that an unknown name is probably a misspelling of. A member of an ignored family counts as
/// unknown unless ZooKeeper reads it, because the family's reason for having no effect would mislead.
pub(super) fn intended_key(given: &Setting) -> Option<&'static Key> {
    let name = given.name.strip_prefix("zookeeper.").unwrap_or(&given.name);
    let closest = match (keys::find(name), &given.source) {
        (None, Source::Env(variable)) if given.source.is_ringkeeper_variable() => {
            // The common prefix would make all variables look alike.
            let bare = |variable: &str| variable.strip_prefix(ENV_PREFIX).unwrap_or(variable).to_owned();
            let closest = closest_match(&bare(variable), keys::all().filter_map(|key| Some(bare(&key.env()?))))?;
            return keys::all().find(|key| key.env().is_some_and(|variable| bare(&variable) == closest));
        }
        (None, _) => closest_match(name, keys::all().map(|key| key.name)),
        (Some(family), _) if family.effect != Effect::Supported && zookeeper_settings::find(name).is_none() => {
            // Only two of the four stores have their role in their name.
            let name = name.replace(".server.key", ".key").replace(".client.trust", ".trust");
            closest_match(&name, keys::all().filter(|key| !key.family).map(|key| key.name))
        }
        _ => None,
    };
    keys::find(closest?)
}

fn describe_expected(key: &Key) -> String {
    let unit = if key.unit.is_empty() { String::new() } else { format!(" ({})", key.unit) };
    let example = match key.example() {
        None => String::new(),
        Some(example) => format!(", for example {}={example}", key.name),
    };
    format!("expected {}{unit}{example}", key.validity())
}

/// Returns the candidate with the fewest edits from `name`, ignoring case; `None` if none is close enough to be a
/// typing error. The prefix `zookeeper.` of a Java system property is ignored in `name`. Candidates are ASCII.
fn closest_match<C: AsRef<str> + Ord>(name: &str, candidates: impl Iterator<Item = C>) -> Option<C> {
    /// Bounds the time spent on a very long line.
    const MAX_COMPARED_CHARS: usize = 200;
    /// A longer name may have more typing errors.
    const CHARS_PER_EDIT: usize = 4;
    const MAX_EDITS: usize = 4;
    let lower = |name: &str| name.chars().take(MAX_COMPARED_CHARS).collect::<String>().to_ascii_lowercase();
    let wanted = lower(name.strip_prefix("zookeeper.").unwrap_or(name));
    let length = wanted.chars().count();
    let tolerance = (length / CHARS_PER_EDIT).clamp(1, MAX_EDITS);
    let mut is_wanted = [false; 256];
    for byte in wanted.bytes() {
        is_wanted[usize::from(byte)] = true;
    }
    // Counting edits is slow, so two lower bounds exclude most candidates first: the difference in length, and the
    // number of characters that `wanted` does not contain.
    let may_be_close = |candidate: &str| {
        let mut foreign = candidate.bytes().filter(|byte| !is_wanted[usize::from(byte.to_ascii_lowercase())]);
        candidate.len().abs_diff(length) <= tolerance && foreign.nth(tolerance).is_none()
    };
    let scored = candidates
        .filter(|candidate| may_be_close(candidate.as_ref()))
        .map(|candidate| (strsim::levenshtein(&wanted, &lower(candidate.as_ref())), candidate));
    scored.filter(|(distance, _)| *distance <= tolerance).min().map(|(_, candidate)| candidate)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typos_get_a_suggestion_and_unrelated_names_do_not() {
        let names = || ["dataDir", "dataLogDir", "tickTime", "maxClientCnxns"].map(str::to_owned).into_iter();
        let check =
            |name, expected: Option<&str>| assert_eq!(closest_match(name, names()).as_deref(), expected, "{name}");
        check("datadir", Some("dataDir"));
        check("dataLogdirs", Some("dataLogDir"));
        check("maxClientConns", Some("maxClientCnxns"));
        check("zookeeper.tickTim", Some("tickTime"));
        check("java.security.auth.login.config", None);
        check("tickTimeXY", Some("tickTime"));
        check("tiXYTime", Some("tickTime"));
        check("tXYZTime", None);
        check("", None);
    }
}
