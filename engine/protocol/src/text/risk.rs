//! Warnings of `ringkeeper config` about risky settings. `loadgen compare` must distinguish them from warnings about
//! settings that have no effect.

use thiserror::Error;

/// The texts of [`Risk`], without the numbers that vary.
const PHRASES: [&str; 6] = [
    "can lose acknowledged writes if the machine crashes",
    "disables all ACL checks, so every client has full access",
    "lets anyone who can reach the quorum port impersonate a server",
    "slows down every fsync, to emulate a slow disk",
    "has 2 voters, so it loses quorum when either of them is down",
    "voters, and tolerates no more failures than",
];

/// Consequence of a setting that takes effect, but is risky. Its text follows the name of the setting.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum Risk {
    #[error("can lose acknowledged writes if the machine crashes")]
    LostWrites,
    #[error("disables all ACL checks, so every client has full access")]
    NoAcls,
    #[error("slows down every fsync, to emulate a slow disk")]
    SlowFsync,
    #[error("has 2 voters, so it loses quorum when either of them is down")]
    TwoVoters,
    #[error("has {0} voters, and tolerates no more failures than {fewer} voters would", fewer = .0 - 1)]
    EvenVoters(usize),
}

impl Risk {
    /// Returns true if a warning states a risk.
    pub fn is_any_in(warning: &str) -> bool {
        PHRASES.iter().any(|phrase| warning.contains(phrase))
    }
}
