//! Finds the deletions and overwrites in a subtree that an operator may want to undo.

use super::history::MAX_PAUSE_MS;
use super::{Write, is_within};
use crate::frame::Frame;
use crate::ids::{SessionId, WallMs, Zxid};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Changes of each kind that are kept because they are the last.
const LAST_KEPT: usize = 10;
/// Earlier ones that are kept because they are the largest: an application that still runs soon pushes a mistake out of
/// the last ones.
const LARGEST_KEPT: usize = 3;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ChangeKind {
    Deleted,
    Overwritten,
}

/// Deletes, or overwrites, that one session has made in a row.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Change {
    pub kind: ChangeKind,
    pub session: SessionId,
    pub began_at: WallMs,
    /// The last transaction before it.
    pub after: Zxid,
    pub count: u64,
    /// For a recursive delete, this is its root.
    pub last_path: String,
    first_path: String,
    last: (Zxid, WallMs),
}

#[derive(Debug)]
pub struct Changes {
    root: String,
    /// The last transaction that was added.
    last: Zxid,
    open: BTreeMap<(SessionId, ChangeKind), Change>,
    ended: Vec<Change>,
}

impl Changes {
    pub fn new(root: &str) -> Changes {
        Changes { root: root.to_owned(), last: Zxid::ZERO, open: BTreeMap::new(), ended: Vec::new() }
    }

    /// Adds a transaction of Ringkeeper.
    pub fn add_frame(&mut self, frame: &Frame<'_>) {
        self.last = self.last.max(frame.prev_zxid());
        self.add((frame.zxid(), frame.wall(), frame.session()), Write::all_of(frame));
    }

    /// Adds the next transaction. Files may overlap, so one that is not newer than the last is ignored.
    pub fn add<'a>(&mut self, header: (Zxid, WallMs, SessionId), writes: impl IntoIterator<Item = Write<'a>>) {
        let (zxid, _, session) = header;
        if zxid <= self.last {
            return;
        }
        // The server's own deletes of containers and TTL znodes have no session.
        for write in writes.into_iter().filter(|_| session != SessionId::NONE) {
            match write {
                Write::Create { path, .. } if is_within(path, &self.root) => self.end(session, ChangeKind::Deleted),
                Write::Delete { path } if is_within(path, &self.root) => self.extend(ChangeKind::Deleted, path, header),
                Write::SetData { path, .. } if is_within(path, &self.root) => {
                    self.extend(ChangeKind::Overwritten, path, header);
                }
                Write::CloseSession => {
                    self.end(session, ChangeKind::Deleted);
                    self.end(session, ChangeKind::Overwritten);
                }
                _ => {}
            }
        }
        self.last = zxid;
    }

    fn extend(&mut self, kind: ChangeKind, path: &str, (zxid, wall, session): (Zxid, WallMs, SessionId)) {
        // The value between two overwrites of a znode may be the wanted one. Remembering two paths bounds the memory.
        let is_over = |change: &Change| {
            wall.0.saturating_sub(change.last.1.0) > MAX_PAUSE_MS
                || kind == ChangeKind::Overwritten && (change.first_path == path || change.last_path == path)
        };
        if self.open.get(&(session, kind)).is_some_and(is_over) {
            self.end(session, kind);
        }
        let change = self.open.entry((session, kind)).or_insert_with(|| {
            let (first_path, last_path) = (path.to_owned(), String::new());
            Change {
                kind,
                session,
                began_at: wall,
                after: self.last,
                count: 0,
                last_path,
                first_path,
                last: (zxid, wall),
            }
        });
        path.clone_into(&mut change.last_path);
        (change.count, change.last) = (change.count + 1, (zxid, wall));
    }

    fn end(&mut self, session: SessionId, kind: ChangeKind) {
        self.ended.extend(self.open.remove(&(session, kind)));
        if self.ended.len() > 100 * LAST_KEPT {
            self.ended = select(core::mem::take(&mut self.ended));
        }
    }

    /// Returns the last and the largest changes of each kind, in the order in which they ended.
    pub fn finish(mut self) -> Vec<Change> {
        self.ended.extend(self.open.into_values());
        select(self.ended)
    }
}

fn select(mut changes: Vec<Change>) -> Vec<Change> {
    changes.sort_by_key(|change| Reverse(change.last.0));
    let mut selected = Vec::new();
    for kind in [ChangeKind::Deleted, ChangeKind::Overwritten] {
        let mut of_kind = changes.iter().filter(|change| change.kind == kind);
        selected.extend(of_kind.by_ref().take(LAST_KEPT).cloned());
        let mut earlier: Vec<&Change> = of_kind.filter(|change| change.count > 1).collect();
        earlier.sort_by_key(|change| Reverse(change.count));
        selected.extend(earlier.into_iter().take(LARGEST_KEPT).cloned());
    }
    selected.sort_by_key(|change| change.last.0);
    selected
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each line is a transaction: its second, its session, `c`, `d` or `s` for create, delete or setData, and a path.
    fn find(lines: impl IntoIterator<Item = (i64, i64, char, &'static str)>) -> Vec<(u64, u64, String)> {
        let mut changes = Changes::new("/app");
        for (zxid, (second, session, operation, path)) in (1..).zip(lines) {
            let write = match operation {
                'c' => Write::Create { path, data: None, parent_counter: 0 },
                'd' => Write::Delete { path },
                _ => Write::SetData { path, data: None, version: 0 },
            };
            changes.add((Zxid(zxid), WallMs(second * 1000), SessionId(session)), [write]);
        }
        changes.finish().into_iter().map(|change| (change.after.0, change.count, change.last_path)).collect()
    }

    #[test]
    fn a_deletion_ends_with_a_pause_or_a_create_of_its_session() {
        let found = find([
            (0, 1, 'd', "/app/a"),
            (0, 1, 'c', "/app/b"),
            (0, 1, 'd', "/app/b"),
            (61, 1, 'd', "/app/c"),
            (62, 2, 'c', "/app/d"),
            (62, 1, 'd', "/application"),
            (62, 0, 'd', "/app/container"),
            (120, 1, 'd', "/app"),
        ]);
        assert_eq!(found, [(0, 1, "/app/a".into()), (2, 1, "/app/b".into()), (3, 2, "/app".into())]);
    }

    #[test]
    fn a_second_overwrite_of_a_znode_is_listed_by_itself() {
        let found = find(["/app/a", "/app/b", "/app/b", "/app/c", "/app/b"].map(|path| (0, 1, 's', path)));
        assert_eq!(found, [(0, 2, "/app/b".into()), (2, 2, "/app/c".into()), (4, 1, "/app/b".into())]);
    }

    #[test]
    fn a_large_deletion_stays_listed_while_the_application_keeps_taking_locks() {
        let mistake = [(0, 1, 'd', "/app/config/a"), (0, 1, 'd', "/app/config"), (0, 1, 'c', "/app/later")];
        let locks = [(1, 2, 'c', "/app/lock"), (1, 2, 'd', "/app/lock")].into_iter().cycle().take(5000);
        let found = find(mistake.into_iter().chain(locks));
        assert_eq!((found.len(), &found[0]), (LAST_KEPT + 1, &(0, 2, "/app/config".into())));
        assert_eq!(found[LAST_KEPT].0, 5002);
    }
}
