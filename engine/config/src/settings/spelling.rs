//! Suggests a known name for a misspelled one.

/// Returns the candidate with the fewest edits from `name`, ignoring case; `None` if none is close enough to be a
/// typing error. The prefix `zookeeper.` of a Java system property is ignored in `name`. Candidates are ASCII.
pub fn closest_match<C: AsRef<str> + Ord>(name: &str, candidates: impl Iterator<Item = C>) -> Option<C> {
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
