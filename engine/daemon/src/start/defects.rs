//! Lets tests inject a consensus bug into a debug build, to prove that they would detect it.

use ringkeeper_core::defect::Defects;

/// Returns the bug that the variable `PLANTED_DEFECT` names, if it is set.
#[cfg(debug_assertions)]
pub(super) fn from_environment() -> Defects {
    use ringkeeper_core::defect::Defect;
    let Ok(name) = std::env::var("PLANTED_DEFECT") else { return Defects::default() };
    let defect = match name.as_str() {
        "CommitWithoutQuorum" => Defect::CommitWithoutQuorum,
        "AckBeforeDurable" => Defect::AckBeforeDurable,
        "NoTruncation" => Defect::NoTruncation,
        "ElectionIgnoresZxid" => Defect::ElectionIgnoresZxid,
        _ => panic!("PLANTED_DEFECT={name}: this bug cannot be injected here"),
    };
    tracing::warn!("this server runs with an injected bug, for testing: {name}");
    Defects::injected(defect)
}

/// Release builds have no bugs to inject.
#[cfg(not(debug_assertions))]
pub(super) fn from_environment() -> Defects {
    Defects::default()
}
