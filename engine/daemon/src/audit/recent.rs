//! Keeps the newest audit records in memory, for the console.

use super::limits;
use parking_lot::Mutex;
use ringkeeper_core::frontend::AuditRecord;
use ringkeeper_core::ids::WallMs;
use serde_json::{Value, json};
use std::collections::VecDeque;

/// Records that are kept for the console.
const RECENT_RECORDS: usize = 200;
/// Bytes of a path that are kept for the console.
pub(super) const RECENT_PATH_BYTES: usize = 4 << 10;

/// The records with their times, oldest first.
#[derive(Debug, Default)]
pub(super) struct RecentRecords(Mutex<VecDeque<(WallMs, AuditRecord)>>);

impl RecentRecords {
    pub(super) fn add(&self, now: WallMs, mut records: Vec<AuditRecord>) {
        let newest = records.split_off(records.len().saturating_sub(RECENT_RECORDS));
        let mut recent = self.0.lock();
        let shortened = |path: Box<str>| match path.len() > RECENT_PATH_BYTES {
            true => format!("{}…", &path[..path.floor_char_boundary(RECENT_PATH_BYTES)]).into(),
            false => path,
        };
        let for_console = |record: AuditRecord| AuditRecord { path: record.path.map(shortened), acl: None, ..record };
        recent.extend(newest.into_iter().map(|record| (now, for_console(record))));
        let surplus = recent.len().saturating_sub(RECENT_RECORDS);
        recent.drain(..surplus);
    }

    pub(super) fn to_json(&self) -> Vec<Value> {
        let recent = self.0.lock();
        let fields = |(at, record): &(WallMs, AuditRecord)| {
            json!({
                "at": at.0,
                "user": limits::users(record),
                "address": record.host(),
                "operation": record.operation,
                "path": record.path,
                "result": record.outcome.name(),
            })
        };
        recent.iter().map(fields).collect()
    }
}
