//! Suggests a known name for a misspelled one.

/// Returns the candidate with the fewest edits from `name`, ignoring case; `None` if none is close enough to be a
/// typing error. The prefix `zookeeper.` of a Java system property is ignored in `name`.
pub fn closest_match(name: &str, candidates: impl Iterator<Item = String>) -> Option<String> {
    /// Bounds the time spent on a very long line.
    const MAX_COMPARED_CHARS: usize = 200;
    /// A longer name may have more typing errors.
    const CHARS_PER_EDIT: usize = 4;
    const MAX_EDITS: usize = 4;
    let lower = |name: &str| name.chars().take(MAX_COMPARED_CHARS).collect::<String>().to_ascii_lowercase();
    let wanted = lower(name.strip_prefix("zookeeper.").unwrap_or(name));
    let tolerance = (wanted.chars().count() / CHARS_PER_EDIT).clamp(1, MAX_EDITS);
    let scored = candidates.map(|candidate| (strsim::levenshtein(&wanted, &lower(&candidate)), candidate));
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
        check("", None);
    }
}
