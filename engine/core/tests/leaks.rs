//! Under memory pressure, a leak is rejected while other applications keep working.

use crate::support::{Server, create, delete, list, path_of, set};
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::frontend::SAMPLE;
use ringkeeper_core::ids::ConnId;
use ringkeeper_core::jute::{AclItem, Create, MultiOp, Request};
use ringkeeper_core::memory::Pressure;
use ringkeeper_core::replica::Input;
use ringkeeper_core::tree::NamespaceCursor;
use ringkeeper_core::work::Budget;

const ALLOWANCE: usize = 10_000;
const THROTTLED: i32 = ErrorCode::ThrottledOp.wire();

/// Runs a test twice: with pressure only at the client's server, and only at the leader.
fn under_pressure(test: impl Fn(&mut Server, ConnId)) {
    under_pressure_after(|_, _| {}, test);
}

fn under_pressure_after(prepare: impl Fn(&mut Server, ConnId), test: impl Fn(&mut Server, ConnId)) {
    for at_leader in [false, true] {
        let mut server = Server::start();
        let client = server.client();
        server.create_all(client, ["/leak", "/leak/a", "/leak/b", "/other"].map(String::from), 0);
        prepare(&mut server, client);
        let pressure = Pressure::Moderate { allowance: ALLOWANCE as u64 };
        match at_leader {
            true => server.input(Input::MemoryPressure(pressure)),
            false => server.limit_memory(|limits| limits.pressure = pressure),
        }
        test(&mut server, client);
        assert_eq!(server.tree.check_usage(), Ok(()));
    }
}

/// Repeats a write until it is rejected, which must be after about one allowance. Returns the reported paths.
fn leak(server: &mut Server, mut write: impl FnMut(&mut Server, usize) -> Result<Vec<u8>, i32>) -> Vec<String> {
    let memory = |server: &Server| server.tree.memory() + server.tree.acl_memory();
    let before = memory(server);
    assert_eq!((0..1_000).find_map(|round| write(server, round).err()), Some(THROTTLED));
    let grown = (memory(server) - before) as usize;
    assert!((ALLOWANCE - 100..ALLOWANCE + 1_000).contains(&grown), "{grown}");
    [server.frontend.take_exhausted_paths(), server.replica.take_exhausted_paths()]
        .concat()
        .into_iter()
        .map(|found| found.path)
        .collect()
}

/// A new session takes more locks than would fit into an allowance.
fn take_locks(server: &mut Server, parent: &str) {
    let client = server.client_from([10, 0, 0, 7]);
    for _ in 0..200 {
        let lock = path_of(&server.call(client, &create(&format!("{parent}/lock-"), b"", 3)).unwrap());
        server.call(client, &delete(&lock, -1)).unwrap();
    }
}

#[test]
fn a_leak_of_znodes_stops_only_its_namespace() {
    for (prefix, flags, blamed) in [("/leak/n-", 2, "/leak"), ("/leak/a/n-", 3, "/leak"), ("/n-", 2, "/")] {
        under_pressure(|server, client| {
            take_locks(server, "/other");
            assert_eq!(leak(server, |server, _| server.call(client, &create(prefix, b"", flags))), [blamed]);
            assert_eq!(server.call(client, &create("/other", b"", 0)), Err(ErrorCode::NodeExists.wire()));
            take_locks(server, "/other");
        });
    }
}

#[test]
fn high_pressure_leaves_each_namespace_enough_for_its_locks() {
    under_pressure(|server, client| {
        let grow = |server: &mut Server| {
            (0..1_000).take_while(|_| server.call(client, &create("/leak/n-", b"", 2)).is_ok()).count()
        };
        let set_pressure = |server: &mut Server, pressure| {
            server.input(Input::MemoryPressure(pressure));
            server.limit_memory(|limits| limits.pressure = pressure);
        };
        server.call(client, &create("/other/state", &[0; ALLOWANCE / 2], 0)).unwrap();
        set_pressure(server, Pressure::High { allowance: ALLOWANCE as u64 });
        // Each znode takes 80 bytes.
        assert_eq!(grow(server), 8);
        take_locks(server, "/other");
        set_pressure(server, Pressure::Moderate { allowance: ALLOWANCE as u64 });
        assert_eq!(grow(server), 117);
        set_pressure(server, Pressure::High { allowance: ALLOWANCE as u64 });
        assert_eq!(grow(server), 0);
    });
}

#[test]
fn high_pressure_bounds_the_sum_of_large_writes() {
    let mut server = Server::start();
    let client = server.client();
    server.create_all(client, (0..20).map(|number| format!("/{number}")), 0);
    server.input(Input::MemoryPressure(Pressure::High { allowance: ALLOWANCE as u64 }));
    let write = |number: &i32| server.call(client, &create(&format!("/{number}/n"), &[0; ALLOWANCE], 0)).is_ok();
    assert_eq!((0..20).filter(write).count(), 4);
    take_locks(&mut server, "/19");
}

#[test]
fn a_multi_that_deletes_more_than_it_creates_needs_no_allowance() {
    under_pressure(|server, client| {
        leak(server, |server, round| server.call(client, &create(&format!("/leak/{round}"), &[0; 500], 0)));
        server.call(client, &create("/other/job", &[0; 2_000], 0)).unwrap();
        let mut compact = |deleted: &[&str], bytes| {
            let data = vec![0; bytes];
            let Request::Create(summary) = create("/leak/all", &data, 0) else { unreachable!("it makes one") };
            let deletes = deleted.iter().map(|path| MultiOp::Delete { path: (*path).into(), version: -1 });
            _ = server.call(client, &Request::Multi(list(&Vec::from_iter(deletes.chain([MultiOp::Create(summary)])))));
            server.tree.get("/leak/all").is_some()
        };
        assert!(!compact(&["/leak/0"], 1_000));
        assert!(!compact(&["/other/job"], 1_000), "moving a znode into the leak enlarges that");
        assert!(compact(&["/leak/0", "/leak/1"], 1_000));
    });
}

#[test]
fn sessions_that_are_closed_again_do_not_use_up_their_allowance() {
    let mut server = Server::start();
    server.limit_memory(|limits| limits.session_allowance = Some(4));
    for _ in 0..10 {
        let client = server.client_from([10, 0, 0, 7]);
        server.call(client, &Request::CloseSession).unwrap();
        server.frontend.gone(server.now, client);
    }
    for _ in 0..10 {
        let client = server.frontend.open(server.now, "10.0.0.7:4711".parse().unwrap());
        server.connect(client, 0, &[0; 16]);
        server.sync();
    }
    assert_eq!(server.frontend.limit_counts().sessions_refused_for_memory, 8);
}

#[test]
fn a_growing_value_is_stopped_until_it_shrinks() {
    under_pressure(|server, client| {
        let grow = |server: &mut Server, round| server.call(client, &set("/leak/a", &vec![0; 100 * round], -1));
        assert_eq!(leak(server, grow), ["/leak"]);
        server.call(client, &set("/leak/a", &[0; ALLOWANCE - 100], -1)).unwrap();
        server.call(client, &set("/leak/b", &[0; 5 * ALLOWANCE], -1)).expect("a little of the allowance remains");
    });
}

/// Like [`under_pressure`], with 300 znodes in `/leak/a` whose records grow with their first change.
fn with_unchanged_znodes(test: impl Fn(&mut Server, ConnId)) {
    let prepare = |server: &mut Server, client| {
        (0..300).for_each(|number| _ = server.call(client, &create(&unchanged(number), &[0; 20], 0)).unwrap());
    };
    under_pressure_after(prepare, test);
}

fn unchanged(number: usize) -> String {
    format!("/leak/a/{number:05}")
}

fn acl_of(user: usize) -> [AclItem<'static>; 2] {
    let entry =
        |scheme: &'static str, id: String| AclItem { perms: 31, scheme: Some(scheme.into()), id: Some(id.into()) };
    [entry("world", "anyone".into()), entry("digest", format!("user{user:05}:hash"))]
}

fn set_acl(server: &mut Server, client: ConnId, path: &str, user: usize) -> Result<Vec<u8>, i32> {
    server.call(client, &Request::SetAcl { path: path.into(), acl: Some(list(&acl_of(user))), version: -1 })
}

fn create_with_acl(server: &mut Server, client: ConnId, path: &str, user: usize) -> Result<Vec<u8>, i32> {
    let (Request::Create(open), acl) = (create(path, b"", 0), acl_of(user)) else { unreachable!("it makes one") };
    server.call(client, &Request::Create(Create { acl: Some(list(&acl)), ..open }))
}

#[test]
fn first_changes_use_the_allowance_of_their_account() {
    for (quota, blamed) in [(None, "/leak"), (Some("/leak/a"), "/leak/a")] {
        with_unchanged_znodes(|server, client| {
            quota.into_iter().for_each(|quota| set_quota(server, client, quota));
            assert_eq!(
                leak(server, |server, round| server.call(client, &set(&unchanged(round), &[1; 10], -1))),
                [blamed]
            );
            server.call(client, &set(&unchanged(0), &[2; 10], -1)).expect("a second change takes no memory");
            server.call(client, &set(&unchanged(299), b"", -1)).expect("nor does one that fits into the record");
            take_locks(server, "/other");
        });
    }
}

#[test]
fn acls_that_are_not_stored_yet_use_the_allowance() {
    with_unchanged_znodes(|server, client| {
        assert_eq!(leak(server, |server, round| set_acl(server, client, &unchanged(round), round)), ["/leak"]);
        set_acl(server, client, &unchanged(0), 1_000).expect("it replaces one that no other znode has");
        set_acl(server, client, "/other", 1).expect("another account has its own allowance");
        set_acl(server, client, "/leak/b", 1).expect("this one is stored");
    });
    under_pressure(|server, client| {
        assert_eq!(leak(server, |server, round| create_with_acl(server, client, &unchanged(round), round)), ["/leak"]);
    });
}

#[test]
fn locks_of_two_namespaces_that_share_an_acl_use_no_allowance() {
    under_pressure(|server, client| {
        for _ in 0..100 {
            let locks = ["/other/lock", "/leak/lock"];
            locks.iter().for_each(|lock| _ = create_with_acl(server, client, lock, 1).unwrap());
            locks.iter().for_each(|lock| _ = server.call(client, &delete(lock, -1)).unwrap());
        }
        assert_eq!(leak(server, |server, _| server.call(client, &create("/leak/n-", b"", 2))), ["/leak"]);
    });
}

#[test]
fn two_writes_in_flight_cannot_both_count_on_one_acl() {
    for order in [[("/leak/a", 2), ("/leak/b", 1)], [("/leak/b", 1), ("/leak/a", 2)]] {
        let mut server = Server::start();
        let client = server.client();
        server.create_all(client, ["/leak", "/leak/a", "/leak/b"].map(String::from), 0);
        set_acl(&mut server, client, "/leak/a", 1).unwrap();
        let before = server.tree.acl_memory();
        server.input(Input::MemoryPressure(Pressure::Severe));
        for (path, user) in order {
            server.send(client, 1, &Request::SetAcl { path: path.into(), acl: Some(list(&acl_of(user))), version: -1 });
        }
        server.sync();
        assert_eq!((server.tree.acl_memory(), server.frontend.limit_counts().writes_refused_for_memory), (before, 1));
    }
}

#[test]
fn only_an_observer_rejects_a_write_that_an_earlier_one_makes_valid() {
    for is_observer in [false, true] {
        let mut server = Server::start();
        let client = server.client();
        server.call(client, &create("/head", b"", 0)).unwrap();
        server.limit_memory(|limits| (limits.pressure, limits.is_observer) = (Pressure::Severe, is_observer));
        server.send(client, 1, &set("/head", b"", 0));
        server.send(client, 2, &set("/head", &[0; 1000], 1));
        server.sync();
        assert_eq!(server.tree.get("/head").unwrap().stat().version, if is_observer { 1 } else { 2 });
    }
}

#[test]
fn an_invalid_write_gets_its_own_error_without_an_allowance() {
    under_pressure(|server, client| {
        leak(server, |server, _| server.call(client, &create("/leak/n-", b"", 2)));
        let writes = [create("/leak/missing/n", b"", 0), set("/leak/missing", b"1", -1), set("/leak/a", b"1", 7)];
        let errors = [ErrorCode::NoNode, ErrorCode::NoNode, ErrorCode::BadVersion];
        assert_eq!(writes.map(|write| server.call(client, &write)), errors.map(|error| Err(error.wire())));
    });
}

#[test]
fn new_top_level_znodes_share_the_allowance_of_the_root() {
    under_pressure(|server, client| {
        let run_job = |server: &mut Server, job| {
            server.call(client, &create(&format!("/job-{job}"), b"", 0))?;
            server.call(client, &create(&format!("/job-{job}/state"), &[0; 500], 0))
        };
        assert_eq!(leak(server, run_job), ["/"]);
        take_locks(server, "/other");
        (0..3).for_each(|job| _ = server.call(client, &delete(&format!("/job-{job}/state"), -1)).unwrap());
        take_locks(server, "/job-0");
    });
}

fn set_quota(server: &mut Server, client: ConnId, quota: &str) {
    for path in ["/leak".into(), quota.into(), format!("{quota}/zookeeper_limits"), format!("{quota}/zookeeper_stats")]
    {
        server.call(client, &create(&format!("/zookeeper/quota{path}"), b"count=5,bytes=-1", 0)).unwrap();
    }
}

#[test]
fn a_quota_on_either_application_separates_them_within_a_namespace() {
    for (quota, blamed) in [("/leak/a", "/leak/a"), ("/leak/b", "/leak")] {
        under_pressure(|server, client| {
            set_quota(server, client, quota);
            take_locks(server, "/leak/b");
            assert_eq!(leak(server, |server, _| server.call(client, &create("/leak/a/n-", b"", 2))), [blamed]);
            take_locks(server, "/leak/b");
        });
    }
}

#[test]
fn the_largest_namespaces_are_found_in_slices() {
    let mut server = Server::start();
    let client = server.client();
    server.create_all(client, (1..=150).flat_map(|n| [format!("/{n}"), format!("/{n}/{}", "x".repeat(100 * n))]), 0);
    let (mut next, mut listed) = (Some(NamespaceCursor::default()), Vec::new());
    while let Some(cursor) = next {
        let slice = server.tree.list_namespaces(cursor, &mut Budget::new(1));
        listed.extend(slice.entries.into_iter().map(|(path, usage)| (path, usage.znodes)));
        next = slice.next;
    }
    let expected = [("/".to_owned(), 152)].into_iter().chain((52..=150).rev().map(|n| (format!("/{n}"), 1)));
    assert_eq!(listed, expected.collect::<Vec<_>>());
}

#[test]
fn multis_count_for_their_namespace_and_as_hot_paths() {
    let mut server = Server::start();
    let client = server.client();
    server.create_all(client, ["/app", "/app/a"].map(String::from), 0);
    // Completes the first group of requests, from each of which one is sampled.
    server.create_all(client, (2..SAMPLE).map(|number| format!("/{number}")), 0);
    for path in ["/app/a", "/missing/a"] {
        let ops = [MultiOp::Check { path: path.into(), version: -1 }];
        (0..3 * SAMPLE).for_each(|_| _ = server.call(client, &Request::Multi(list(&ops))));
    }
    let totals = ["/app", "/missing"].map(|path| server.frontend.namespace_requests(path).total);
    assert_eq!(totals, [[0, u64::from(3 * SAMPLE)], [0, 0]]);
    let hottest = server.frontend.hot_paths(server.now).hottest().remove(0);
    assert_eq!((&*hottest.path, hottest.writes), ("/app/a", 3));
}
