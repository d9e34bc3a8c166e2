//! Rules about the server's configuration, including the TLS files that it names.

use crate::doctor::facts::{Certificates, Facts};
use crate::doctor::finding::CheckResult;

pub(super) fn settings(facts: &Facts) -> Vec<CheckResult> {
    let requirements = &facts.requirements;
    let errors = requirements.config_errors.iter().map(|problem| {
        CheckResult::error(problem.as_str())
            .because("the server will not start with this configuration")
            .with_fix("run ringkeeper config --check to list all problems")
    });
    let warnings = requirements.config_warnings.iter().map(|problem| CheckResult::note(problem.as_str()));
    let results: Vec<_> = errors.chain(warnings).collect();
    if results.is_empty() { vec![CheckResult::ok("valid")] } else { results }
}

/// This is only a note, because the operator has chosen it.
pub(super) fn durability(facts: &Facts) -> Vec<CheckResult> {
    let note = |found| {
        CheckResult::note(found)
            .because("writes are acknowledged before their fsync, and a power failure of one server can lose them")
            .with_fix("unless you can rebuild the data, set log.durability=always on all servers")
    };
    facts.requirements.durability_note.iter().map(note).collect()
}

/// A rejection is not an error, because the server starts, and its peers may have other trust stores.
pub(super) fn certificates(facts: &Facts) -> Vec<CheckResult> {
    let Certificates { rejected, expiring, first_expiry } = &facts.certificates;
    let rejected = rejected.iter().map(|problem| {
        CheckResult::warning(problem)
            .because("new TLS connections fail; between servers, a restarted one cannot rejoin")
            .with_fix("replace the file, and run systemctl reload ringkeeper")
    });
    rejected.chain(expiring.iter().map(CheckResult::note)).chain(first_expiry.iter().map(CheckResult::ok)).collect()
}
