//! Tests the listings for operators: slices are bounded, and miss nothing that exists throughout.

use crate::support::{Server, create, delete, exists};
use ringkeeper_core::ids::SessionId;
use ringkeeper_core::listing::Slice;
use ringkeeper_core::replica::DeadlineCursor;
use ringkeeper_core::tree::{ChildCursor, EphemeralCursor, NamespaceQuota};
use ringkeeper_core::watch::WatchCursor;
use ringkeeper_core::work::{Budget, Work};
use std::collections::{BTreeMap, BTreeSet};

const LIMIT: Work = 500;
const EPHEMERAL: i32 = 1;

/// Runs a listing to its end. It must take several slices, none of which exceeds the budget by much.
fn listed<T, C>(start: C, mut slice: impl FnMut(C, &mut Budget) -> Slice<T, C>) -> Vec<T> {
    let (mut all, mut next, mut slices) = (Vec::new(), Some(start), 0);
    while let Some(cursor) = next {
        let mut budget = Budget::new(LIMIT);
        let slice = slice(cursor, &mut budget);
        assert!(budget.spent() < 2 * LIMIT && slice.entries.len() <= 5, "{} units", budget.spent());
        all.extend(slice.entries);
        (next, slices) = (slice.next, slices + 1);
        assert!(slices < 1_000, "the listing ends");
    }
    assert!(slices > 1);
    all
}

#[test]
fn slices_add_up_to_the_whole_state() {
    let mut server = Server::start();
    for client in 0..12 {
        let conn = server.client();
        for n in 0..client {
            server.call(conn, &create(&format!("/e{client}-{n}"), b"", EPHEMERAL)).unwrap();
            server.call(conn, &exists(&format!("/w{n}"), true)).unwrap_err();
        }
    }
    let Server { frontend, tree, replica, .. } = &server;

    let connections = listed(0, |from, budget| frontend.list_connections(from, budget));
    assert_eq!(connections.iter().map(|info| info.id.slot).collect::<Vec<_>>(), (0..12).collect::<Vec<_>>());
    for (watched, info) in connections.iter().enumerate() {
        assert_eq!((frontend.watched_count(info.id), frontend.watched_by(info.id).count()), (watched, watched));
    }

    let watches = listed(WatchCursor::default(), |from, budget| frontend.list_watches(from, usize::MAX, budget));
    let pairs =
        |path: &str, sessions: &[SessionId]| sessions.iter().map(|id| (path.to_owned(), *id)).collect::<Vec<_>>();
    let mut watches: Vec<_> = watches.iter().flat_map(|(path, sessions)| pairs(path, sessions)).collect();
    let mut whole: Vec<_> = (0..12)
        .flat_map(|client| (0..client).map(move |n| (client, n)))
        .map(|(client, n)| (format!("/w{n}"), connections[client].session))
        .collect();
    watches.sort_unstable();
    whole.sort_unstable();
    assert_eq!(watches, whole);
    assert_eq!(listed(WatchCursor::default(), |from, budget| frontend.list_watches(from, 1, budget)).len(), 11);

    let sessions = listed(SessionId(i64::MIN), |from, budget| tree.list_sessions(from, budget));
    assert_eq!(sessions.iter().map(|session| session.ephemerals).collect::<Vec<_>>(), (0..12).collect::<Vec<_>>());

    let mut ephemerals = listed(EphemeralCursor::ALL, |from, budget| tree.list_ephemerals(from, budget));
    ephemerals.sort_unstable();
    let whole: Vec<String> = sessions.iter().flat_map(|session| tree.ephemerals(session.id)).collect();
    assert_eq!(ephemerals.into_iter().map(|ephemeral| ephemeral.path).collect::<Vec<_>>(), whole);
    assert_eq!(listed(EphemeralCursor::of(sessions[9].id), |from, budget| tree.list_ephemerals(from, budget)).len(), 9);

    let deadlines = listed(DeadlineCursor::START, |from, budget| replica.list_deadlines(from, budget));
    assert!(deadlines.iter().all(|deadline| deadline.expires > server.now && !deadline.local));
    let ids: Vec<SessionId> = sessions.iter().map(|session| session.id).collect();
    assert_eq!(deadlines.iter().map(|deadline| deadline.session).collect::<Vec<_>>(), ids);
}

#[test]
fn quotas_add_up_by_namespace() {
    let mut server = Server::start();
    let conn = server.client();
    for namespace in ["a", "b"] {
        let roots = (0..6).map(|n| format!("/{namespace}/{n}"));
        for root in [format!("/{namespace}")].into_iter().chain(roots) {
            let quota = format!("/zookeeper/quota{root}");
            for (path, data) in [
                (root.clone(), "data"),
                (quota.clone(), ""),
                (format!("{quota}/zookeeper_limits"), "count=7,bytes=-1"),
                (format!("{quota}/zookeeper_stats"), "count=0,bytes=0"),
            ] {
                server.call(conn, &create(&path, data.as_bytes(), 0)).unwrap();
            }
        }
    }
    let mut sums: BTreeMap<String, NamespaceQuota> = BTreeMap::new();
    for (namespace, quota) in listed(String::new(), |from, budget| server.tree.list_quotas(&from, budget)) {
        sums.entry(namespace).or_default().add(&quota);
    }
    // A child counts twice: it was created before its own quota, so that of the namespace has it, too.
    let expected = NamespaceQuota { count_limit: 49, bytes_limit: -7, count: 13, bytes: 52 };
    assert!(sums.contains_key("b") && sums.values().all(|sum| *sum == expected), "{sums:?}");
}

#[test]
fn watchers_that_stay_are_listed_while_others_leave() {
    let mut server = Server::start();
    let mut conns: Vec<_> = (0..90).map(|_| server.client()).collect();
    conns.iter().for_each(|conn| _ = server.call(*conn, &exists("/herd", true)));
    let watches = listed(WatchCursor::default(), |from, budget| {
        server.frontend.gone(server.now, conns.remove(0));
        server.frontend.list_watches(from, usize::MAX, budget)
    });
    let seen: BTreeSet<SessionId> = watches.into_iter().flat_map(|(_, sessions)| sessions).collect();
    let connections = listed(0, |from, budget| server.frontend.list_connections(from, budget));
    assert!(connections.iter().all(|info| seen.contains(&info.session)));
}

#[test]
fn children_that_stay_are_listed_while_those_at_the_cursor_are_deleted() {
    // Deleting one child leaves other anchors; deleting a whole slice restarts the listing.
    for deleted in [1, usize::MAX] {
        let mut server = Server::start();
        let conn = server.client();
        server.call(conn, &create("/p", b"", 0)).unwrap();
        (0..40).for_each(|n| _ = server.call(conn, &create(&format!("/p/{n}"), b"", 0)).unwrap());
        let mut slices = 0;
        let children = listed(ChildCursor::default(), |from, budget| {
            let slice = server.tree.get("/p").unwrap().list_children("/p", &from, budget);
            slices += 1;
            for child in slice.entries.iter().rev().take(if slices % 4 == 2 { deleted } else { 0 }) {
                server.call(conn, &delete(&format!("/p/{}", child.name), -1)).unwrap();
            }
            slice
        });
        let seen: BTreeSet<&str> = children.iter().map(|child| &*child.name).collect();
        assert_eq!(seen.len(), 40);
        assert!(deleted > 1 || children.len() == 40, "no child is listed twice: {}", children.len());
    }
}
