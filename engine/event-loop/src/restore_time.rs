//! Estimates how long an online restore blocks the event loop, so that the watchdog does not take it for a hang.

use ringkeeper_core::ids::SessionId;
use ringkeeper_core::tree::{RESTORE_PATH, Tree};
use std::time::Duration;

/// Bytes of a tree that a slow machine replaces in a second: it loads the new one, compares them, and frees the old
/// one.
const RESTORE_BYTES_PER_SECOND: u64 = 20 << 20;

/// Returns the time for which an online restore may block the event loop, if one is being prepared in `tree`. Without
/// heartbeats meanwhile, a large restore would depose each leader that attempts it.
pub fn restore_time(tree: &Tree) -> Option<Duration> {
    // The snapshot is uploaded to a znode whose name is the uploading session's ID, in hex. An interrupted restore
    // leaves that znode behind, so it counts only while the session exists.
    let writer = u64::from_str_radix(tree.get(RESTORE_PATH)?.children().next()?, 16).ok()?;
    let is_prepared = tree.session(SessionId(writer.cast_signed())).is_some();
    is_prepared.then(|| Duration::from_secs(tree.approximate_memory() / RESTORE_BYTES_PER_SECOND))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_core::ids::{Tag, Zxid};
    use ringkeeper_core::tree::{Builder, NodeState, SessionEntry};

    #[test]
    fn a_restore_gets_time_only_while_the_session_that_prepares_it_exists() {
        let time = |session| {
            let (mut builder, data) = (Builder::default(), vec![0; RESTORE_BYTES_PER_SECOND as usize]);
            let path = ["", "zookeeper", "restore", "ff00000000000007"];
            let node = |name| NodeState { name, data: Some(&data), ..NodeState::default() };
            path.into_iter().fold(0, |parent, name| builder.node(parent, &node(name)).unwrap());
            let entry = SessionEntry { timeout_ms: 5000, passwd: [0; 16], owner: Tag::NONE };
            builder.session(SessionId(session), entry).unwrap();
            restore_time(&builder.finish(Zxid(1)).unwrap())
        };
        assert_eq!([time(-1 << 56 | 7), time(8)], [Some(Duration::from_secs(4)), None]);
        assert_eq!(restore_time(&Tree::new()), None);
    }
}
