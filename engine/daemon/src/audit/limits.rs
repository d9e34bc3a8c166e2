//! Limits the space that failed requests and long user names can take in the audit log.

use crate::logging::{RateLimit, TRUNCATED};
use parking_lot::Mutex;
use ringkeeper_core::acl::{Id, user_name};
use ringkeeper_core::frontend::{AuditOutcome, AuditRecord};
use std::time::Instant;
use tracing::warn;

/// Maximum bytes of the path and of the ACL of a failed request, and of the user names in any record.
const MAX_FIELD_BYTES: usize = 1 << 10;
/// Number of failed requests that are recorded in a burst.
const FAILURE_BURST: u32 = 1_000;
/// Rate at which failed requests are recorded once the burst is used up.
const FAILURES_PER_SECOND: u32 = 100;

/// Limit on the records of failed requests. Without it they could displace the records of changes, in the queue and in
/// the rotated files.
#[derive(Debug)]
pub(super) struct FailureLimit(Mutex<RateLimit>);

impl Default for FailureLimit {
    fn default() -> FailureLimit {
        FailureLimit(Mutex::new(RateLimit::new(FAILURE_BURST, FAILURES_PER_SECOND)))
    }
}

impl FailureLimit {
    /// Removes the failures that exceed the rate, and truncates the others.
    pub(super) fn apply(&self, records: &mut Vec<AuditRecord>) {
        records.retain_mut(|record| {
            if record.outcome != AuditOutcome::Failure {
                return true;
            }
            for text in [&mut record.path, &mut record.acl].into_iter().flatten() {
                if text.len() > MAX_FIELD_BYTES {
                    *text = format!("{}{TRUNCATED}", &text[..text.floor_char_boundary(MAX_FIELD_BYTES)]).into();
                }
            }
            self.0.lock().admit(Instant::now())
        });
    }

    /// Logs how many failures were not recorded, if a report is due at this time.
    pub(super) fn report(&self, now: Instant) {
        let suppressed = self.0.lock().take_suppressed(now);
        if let Some(suppressed) = suppressed {
            warn!(suppressed, "audit log rate limit reached: some failed requests were not recorded");
        }
    }
}

/// Returns the client's user names, joined by commas; `None` for the server itself.
///
/// A client can make up `digest` users of any length. If the list is too long they come last, so that they cannot
/// displace a verified identity.
pub(super) fn users(record: &AuditRecord) -> Option<String> {
    let (identities, _) = record.client.as_ref()?;
    if identities.iter().map(|id| id.id.len()).sum::<usize>() <= MAX_FIELD_BYTES {
        return record.users();
    }
    let is_digest = |id: &&Id| &*id.scheme == "digest";
    let ids = identities.iter().filter(|id| !is_digest(id)).chain(identities.iter().filter(is_digest));
    let mut users = String::new();
    for name in ids.map(user_name).filter(|name| !name.is_empty()) {
        users.push_str(if users.is_empty() { "" } else { "," });
        let kept = name.floor_char_boundary(MAX_FIELD_BYTES.saturating_sub(users.len()));
        users.push_str(&name[..kept]);
        if kept < name.len() {
            return Some(users + TRUNCATED);
        }
    }
    Some(users)
}

#[cfg(test)]
mod tests {
    use super::super::server_record;
    use super::*;

    #[test]
    fn failures_are_limited_and_changes_are_not() {
        let record =
            |outcome| AuditRecord { path: Some("ü".repeat(1_000).into()), ..server_record("create", outcome) };
        let outcomes = [AuditOutcome::Failure, AuditOutcome::Success, AuditOutcome::Invoked];
        let mut records: Vec<_> = (0..10_000).flat_map(|_| outcomes.map(record)).collect();
        FailureLimit::default().apply(&mut records);
        let (failures, changes): (Vec<_>, Vec<_>) = records.iter().partition(|one| one.outcome == outcomes[0]);
        assert!((FAILURE_BURST as usize..10_000).contains(&failures.len()));
        assert!(failures.iter().all(|one| one.path.as_ref().unwrap().len() == MAX_FIELD_BYTES + TRUNCATED.len()));
        assert!(changes.len() == 20_000 && changes.iter().all(|one| **one == record(one.outcome)));
    }

    #[test]
    fn made_up_users_do_not_displace_a_verified_one() {
        let identities = [Id::new("digest", &format!("{}:hash", "u".repeat(100_000))), Id::new("sasl", "app")];
        let client = Some((identities.into(), ([10, 0, 0, 7], 1).into()));
        let users = users(&AuditRecord { client, ..server_record("create", AuditOutcome::Success) }).unwrap();
        assert!(users.starts_with("app,uuu") && users.len() == MAX_FIELD_BYTES + TRUNCATED.len(), "{users}");
    }
}
