//! Output that several takeover commands share.

use super::survey::Survey;
use std::path::Path;

/// Prints where a command has written.
pub(super) fn print_directory(dir: &Path) {
    println!("directory  {}", std::path::absolute(dir).as_deref().unwrap_or(dir).display());
}

/// Prints that the takeover is complete, and the step that remains.
pub(super) fn print_taken_over(survey: &Survey) {
    println!("serving    Ringkeeper has taken over");
    if survey.successors().any(|server| server.is_serving() && server.derives_passwords()) {
        eprintln!(
            "note: when a rollback to ZooKeeper no longer has to keep the sessions, run `ringkeeper members finalize` \
             as the super user: `restore --path` needs that step"
        );
    }
}

pub(super) fn format_ids(ids: &[i64]) -> String {
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}
