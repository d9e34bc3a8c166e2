//! Warnings of `ringkeeper config` that `loadgen compare` tells from those about settings without effect.

use thiserror::Error;

/// Consequence of a setting that takes effect, but is risky. Its text follows the name of the setting.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum Risk {
    #[error("can lose acknowledged writes if the machine crashes")]
    LostWrites,
    #[error("disables all ACL checks, so every client has full access")]
    NoAcls,
    #[error("lets anyone who can reach the quorum port impersonate a server")]
    Impersonation,
    #[error("slows down every fsync, to emulate a slow disk")]
    SlowFsync,
    #[error("has 2 voters, so it loses quorum when either of them is down")]
    TwoVoters,
    #[error("has {0} voters, and tolerates no more failures than {fewer} voters would", fewer = .0 - 1)]
    EvenVoters(usize),
}

impl Risk {
    /// Returns true if a warning states a risk, in the words of any release.
    pub fn is_any_in(warning: &str) -> bool {
        const PARTS: [&str; 6] = [
            " can lose acknowledged writes",
            " disables all ACL checks",
            " lets ",
            " slows down every fsync",
            " voters, so ",
            " voters, and ",
        ];
        PARTS.iter().any(|part| warning.contains(part))
    }
}
