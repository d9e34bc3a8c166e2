//! The watches of a server, as `wchc`, `wchp` and `wchs` report them.

use ringkeeper_core::ids::SessionId;
use std::collections::BTreeMap;

/// Paths that sessions watch. (ZooKeeper leaves out paths on which there is only a watch of getChildren.)
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Watches {
    /// Paths by session, each path once.
    pub by_session: Vec<(SessionId, Vec<String>)>,
}

impl Watches {
    /// Regroups watches by session. A path may occur more than once in `by_path`, which must be sorted by path:
    /// only adjacent duplicates are removed.
    pub fn from_sorted_paths<'a>(by_path: impl IntoIterator<Item = (&'a str, Vec<SessionId>)>) -> Watches {
        let mut by_session: BTreeMap<SessionId, Vec<String>> = BTreeMap::new();
        for (path, sessions) in by_path {
            for session in sessions {
                let paths = by_session.entry(session).or_default();
                if paths.last().is_none_or(|last| last != path) {
                    paths.push(path.to_owned());
                }
            }
        }
        Watches { by_session: by_session.into_iter().collect() }
    }
}

/// Numbers that `wchs` shows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WatchCounts {
    /// Sessions with a watch.
    pub sessions: usize,
    pub paths: usize,
    /// Pairs of session and path, whatever kinds of watches they have.
    pub watches: usize,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn watches_are_grouped_by_session_without_duplicate_paths() {
        let (a, b) = (SessionId(1), SessionId(2));
        let watches = Watches::from_sorted_paths([("/x", vec![b, a]), ("/x", vec![a]), ("/y", vec![a])]);
        assert_eq!(watches.by_session, [(a, vec!["/x".to_owned(), "/y".to_owned()]), (b, vec!["/x".to_owned()])]);
    }
}
