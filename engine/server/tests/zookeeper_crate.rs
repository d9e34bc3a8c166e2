//! Tests the `zookeeper-client` crate: all its operations and kinds of watches, with three servers, of which its
//! clients choose one at random. The differential test compares the meaning of the responses; here the crate must accept
//! them.
//!
//! Clients of different servers see each other's writes in order, but not at once: to read a write of another client, a
//! client calls `sync` first, as with ZooKeeper. Runs against Debian's ZooKeeper too, with
//! `RINGKEEPER_TARGET=zookeeper`.

use crate::support::TIMEOUT;
use crate::support::ensemble::{Ensemble, Plan};
use crate::support::server::{SUPER, Server, Target};
use std::time::Duration;
use zookeeper_client::{
    Acls, AddWatchMode, CheckWriteError, Client, Connector, CreateMode, CreateOptions, EnsembleUpdate, Error,
    EventType, LockOptions, LockPrefix, MultiReadResult, MultiWriteError, MultiWriteResult, PersistentWatcher,
    SessionState,
};

const OPEN: CreateOptions<'static> = CreateMode::Persistent.with_acls(Acls::anyone_all());
const EPHEMERAL: CreateOptions<'static> = CreateMode::Ephemeral.with_acls(Acls::anyone_all());
const SEQUENTIAL: CreateOptions<'static> = CreateMode::PersistentSequential.with_acls(Acls::anyone_all());
const CONTAINER: CreateOptions<'static> = CreateMode::Container.with_acls(Acls::anyone_all());

fn connector() -> Connector {
    let connector = Client::connector().with_session_timeout(Duration::from_secs(30));
    if Target::from_env() == Target::ZooKeeper { connector.with_server_version(3, 8, 0) } else { connector }
}

/// Returns two clients with this root.
async fn two(hosts: &str, root: &str) -> [Client; 2] {
    let (one, other) = (connector().connect(hosts).await.unwrap(), connector().connect(hosts).await.unwrap());
    one.create(root, b"", &OPEN).await.unwrap();
    other.sync("/").await.unwrap();
    [one, other].map(|client| client.chroot(root).unwrap())
}

/// Checks the next events about nodes. A persistent watch also gets events about its client's connection, which are skipped.
async fn expect(watcher: &mut PersistentWatcher, events: &[(EventType, &str)]) {
    for expected in events {
        let mut event = watcher.changed().await;
        while event.event_type == EventType::Session {
            event = watcher.changed().await;
        }
        assert_eq!((event.event_type, event.path.as_str()), *expected);
    }
}

#[tokio::test]
async fn zookeeper_client_crate_works_against_an_ensemble() {
    let target = Target::from_env();
    if target.is_available("zookeeper_client_crate_works_against_an_ensemble") {
        let mut ensemble = Ensemble::of(&Plan { target, settings: &[SUPER], ..Plan::default() });
        let hosts = ensemble.hosts();
        let all = async {
            every_mode_of_create(two(&hosts, "/create").await).await;
            nodes_are_read_changed_and_deleted(two(&hosts, "/nodes").await).await;
            access_control_lists_hold(two(&hosts, "/acl").await).await;
            several_operations_at_once(two(&hosts, "/multi").await).await;
            one_shot_watches_fire_once(two(&hosts, "/watches").await).await;
            persistent_watches_stay(two(&hosts, "/persistent").await).await;
            locks_exclude(two(&hosts, "/locks").await).await;
            sessions_are_taken_over_and_outlive_the_server(two(&hosts, "/sessions").await, &mut ensemble).await;
        };
        tokio::time::timeout(TIMEOUT, all).await.expect("the test has an end");
    }
}

async fn every_mode_of_create([client, other]: [Client; 2]) {
    let session = client.session_id().0;
    assert_eq!(client.create("/s-", b"", &SEQUENTIAL).await.unwrap().1.into_i64(), 0);
    let ephemeral_sequential = CreateMode::EphemeralSequential.with_acls(Acls::anyone_all());
    let (stat, number) = client.create("/e-", b"", &ephemeral_sequential).await.unwrap();
    assert_eq!((stat.ephemeral_owner, number.to_string().as_str()), (session, "0000000001"));
    assert_eq!(client.create("/e", b"", &EPHEMERAL).await.unwrap().0.ephemeral_owner, session);
    assert_eq!(client.create("/c", b"", &CONTAINER).await.unwrap().0.ephemeral_owner, 0);
    let hour = Duration::from_secs(3600);
    assert_eq!(client.create("/t", b"", &OPEN.with_ttl(hour)).await.unwrap().0.ephemeral_owner, 0);
    assert_eq!(client.create("/ts-", b"", &SEQUENTIAL.with_ttl(hour)).await.unwrap().1.into_i64(), 5);
    client.mkdir("/x/y/z", &OPEN).await.unwrap();
    assert_eq!(client.count_descendants_number("/x").await.unwrap(), 2);
    assert_eq!(client.list_ephemerals("/").await.unwrap().len(), 2);

    other.sync("/").await.unwrap();
    let (_, watcher) = other.check_and_watch_stat("/e").await.unwrap();
    // The session ends with its last client; its nodes go with it.
    drop(client);
    assert_eq!(watcher.changed().await.event_type, EventType::NodeDeleted);
    let mut left = other.list_children("/").await.unwrap();
    left.sort();
    assert_eq!(left, ["c", "s-0000000000", "t", "ts-0000000005", "x"]);
}

async fn nodes_are_read_changed_and_deleted([client, _]: [Client; 2]) {
    let (stat, _) = client.create("/a", b"one", &OPEN).await.unwrap();
    assert_eq!((stat.version, stat.data_length, stat.czxid), (0, 3, stat.mzxid));
    assert_eq!(client.get_data("/a").await.unwrap(), (b"one".to_vec(), stat));
    assert_eq!(client.check_stat("/a").await.unwrap(), Some(stat));
    assert_eq!(client.check_stat("/b").await.unwrap(), None);
    let set = client.set_data("/a", b"other", Some(0)).await.unwrap();
    assert!((set.version, set.data_length, set.czxid) == (1, 5, stat.czxid) && set.mzxid > stat.mzxid);
    client.create("/a/b", b"", &OPEN).await.unwrap();
    let (names, stat) = client.get_children("/a").await.unwrap();
    assert_eq!((names, stat.num_children, stat.cversion), (vec!["b".to_owned()], 1, 1));
    assert_eq!(client.set_data("/a", b"", Some(0)).await.unwrap_err(), Error::BadVersion);
    assert_eq!(client.delete("/a", None).await.unwrap_err(), Error::NotEmpty);
    assert_eq!(client.create("/a", b"", &OPEN).await.unwrap_err(), Error::NodeExists);
    client.delete("/a/b", Some(0)).await.unwrap();
    client.delete("/a", Some(1)).await.unwrap();
    assert_eq!(client.get_data("/a").await.unwrap_err(), Error::NoNode);

    let (config, stat) = client.get_config().await.unwrap();
    let (same, _, _watcher) = client.get_and_watch_config().await.unwrap();
    assert_eq!((config, stat.ephemeral_owner), (same, 0));
    let (joining, leaving) = (vec!["server.5=127.0.0.1:1:2;3"], vec![]);
    let update = EnsembleUpdate::Incremental { joinings: joining.into_iter(), leavings: leaving.into_iter() };
    let refused = client.update_ensemble(update, None).await.unwrap_err();
    assert!(matches!(refused, Error::ReconfigDisabled | Error::Unimplemented), "{refused:?}");
}

async fn access_control_lists_hold([client, stranger]: [Client; 2]) {
    assert_eq!(client.get_acl("/").await.unwrap().0, Acls::anyone_all().to_vec());
    let creator = CreateMode::Persistent.with_acls(Acls::creator_all());
    assert_eq!(client.create("/mine", b"", &creator).await.unwrap_err(), Error::InvalidAcl);
    client.auth("digest", b"me:secret").await.unwrap();
    client.create("/mine", b"x", &creator).await.unwrap();
    let (acl, stat) = client.get_acl("/mine").await.unwrap();
    assert_eq!((acl[0].scheme(), acl.len(), stat.aversion), ("digest", 1, 0));
    stranger.sync("/").await.unwrap();
    assert_eq!(stranger.get_data("/mine").await.unwrap_err(), Error::NoAuth);
    stranger.auth("digest", b"super:admin").await.unwrap();
    assert_eq!(stranger.set_acl("/mine", &Acls::anyone_all(), Some(0)).await.unwrap().aversion, 1);
    let users = client.list_auth_users().await.unwrap();
    let mut users: Vec<(&str, &str)> = users.iter().map(|user| (user.scheme(), user.user())).collect();
    users.sort_unstable();
    assert_eq!(users, [("digest", "me"), ("ip", "127.0.0.1")]);
    assert_eq!(client.auth("nothing", b"").await.unwrap_err(), Error::AuthFailed);
}

async fn several_operations_at_once([client, _]: [Client; 2]) {
    let mut writer = client.new_multi_writer();
    writer.add_check_version("/", 0).unwrap();
    writer.add_create("/a", b"data", &OPEN).unwrap();
    writer.add_set_data("/a", b"newer", Some(0)).unwrap();
    writer.add_create("/s-", b"", &SEQUENTIAL).unwrap();
    writer.add_create("/c", b"", &CONTAINER).unwrap();
    writer.add_create("/t", b"", &OPEN.with_ttl(Duration::from_secs(60))).unwrap();
    writer.add_delete("/c", None).unwrap();
    let results = writer.commit().await.unwrap();
    assert_eq!((results.len(), &results[0], &results[6]), (7, &MultiWriteResult::Check, &MultiWriteResult::Delete));
    assert!(matches!(&results[2], MultiWriteResult::SetData { stat } if stat.version == 1));
    assert!(matches!(&results[3], MultiWriteResult::Create { path, .. } if path == "/s-0000000001"));

    let mut writer = client.new_multi_writer();
    writer.add_set_data("/", b"lost", None).unwrap();
    writer.add_create("/a", b"", &OPEN).unwrap();
    let failed = writer.commit().await.unwrap_err();
    assert_eq!(failed, MultiWriteError::OperationFailed { index: 1, source: Error::NodeExists });
    let mut writer = client.new_check_writer("/", Some(7)).unwrap();
    writer.add_delete("/t", None).unwrap();
    assert_eq!(writer.commit().await.unwrap_err(), CheckWriteError::CheckFailed { source: Error::BadVersion });

    let mut reader = client.new_multi_reader();
    reader.add_get_data("/a").unwrap();
    reader.add_get_children("/a").unwrap();
    reader.add_get_data("/none").unwrap();
    let results = reader.commit().await.unwrap();
    assert!(matches!(&results[0], MultiReadResult::Data { data, stat } if data == b"newer" && stat.version == 1));
    assert!(matches!(&results[1], MultiReadResult::Children { children } if children.is_empty()));
    assert!(matches!(&results[2], MultiReadResult::Error { err: Error::NoNode }));
}

async fn one_shot_watches_fire_once([client, other]: [Client; 2]) {
    let (none, created) = client.check_and_watch_stat("/w").await.unwrap();
    assert_eq!(none, None);
    let (stat, _) = other.create("/w", b"", &OPEN).await.unwrap();
    let event = created.changed().await;
    assert_eq!((event.event_type, event.path.as_str()), (EventType::NodeCreated, "/w"));
    if Target::from_env() == Target::Ringkeeper {
        assert_eq!(event.zxid, stat.czxid);
    }
    let (_, _, data) = client.get_and_watch_data("/w").await.unwrap();
    let (_, exists) = client.check_and_watch_stat("/w").await.unwrap();
    other.set_data("/w", b"x", None).await.unwrap();
    assert_eq!(
        [data.changed().await, exists.changed().await].map(|event| event.event_type),
        [EventType::NodeDataChanged, EventType::NodeDataChanged]
    );
    let (_, children) = client.list_and_watch_children("/w").await.unwrap();
    let (_, _, same) = client.get_and_watch_children("/w").await.unwrap();
    other.create("/w/x", b"", &OPEN).await.unwrap();
    assert_eq!(
        [children.changed().await, same.changed().await].map(|event| event.event_type),
        [EventType::NodeChildrenChanged, EventType::NodeChildrenChanged]
    );
    // Dropped watchers remove their watches, and no others.
    let (_, _, first) = client.get_and_watch_data("/w").await.unwrap();
    let (_, second) = client.list_and_watch_children("/w").await.unwrap();
    drop(first);
    #[allow(deprecated, reason = "an operation that the crate has")]
    second.remove().await.unwrap();
    let (_, _, third) = client.get_and_watch_data("/w").await.unwrap();
    other.set_data("/w", b"", None).await.unwrap();
    assert_eq!(third.changed().await.event_type, EventType::NodeDataChanged);
}

async fn persistent_watches_stay([client, other]: [Client; 2]) {
    use EventType::{NodeChildrenChanged, NodeCreated, NodeDataChanged, NodeDeleted};
    let mut persistent = client.watch("/p", AddWatchMode::Persistent).await.unwrap();
    let mut recursive = client.watch("/r", AddWatchMode::PersistentRecursive).await.unwrap();
    for top in ["/p", "/r"] {
        other.create(top, b"", &OPEN).await.unwrap();
        other.set_data(top, b"x", None).await.unwrap();
        other.create(&format!("{top}/x"), b"", &OPEN).await.unwrap();
        other.delete(&format!("{top}/x"), None).await.unwrap();
        other.delete(top, None).await.unwrap();
    }
    let kinds = [NodeCreated, NodeDataChanged, NodeChildrenChanged, NodeChildrenChanged, NodeDeleted];
    expect(&mut persistent, &kinds.map(|kind| (kind, "/p"))).await;
    let events = [(NodeCreated, "/r"), (NodeDataChanged, "/r"), (NodeCreated, "/r/x"), (NodeDeleted, "/r/x")];
    expect(&mut recursive, &events).await;
    // Dropped watchers take the server's watch with them; a new one starts afresh.
    drop(persistent);
    client.sync("/").await.unwrap();
    let mut again = client.watch("/p", AddWatchMode::Persistent).await.unwrap();
    other.create("/p", b"", &OPEN).await.unwrap();
    expect(&mut again, &[(NodeCreated, "/p")]).await;
}

async fn locks_exclude([client, other]: [Client; 2]) {
    client.create("/curator", b"", &OPEN).await.unwrap();
    other.sync("/").await.unwrap();
    let prefix = || LockPrefix::new_curator("/curator", "latch").unwrap();
    let lock = client.lock(prefix(), b"me", Acls::anyone_all()).await.unwrap();
    let waiting = other.lock(prefix(), b"you", Acls::anyone_all());
    tokio::pin!(waiting);
    let early = tokio::time::timeout(Duration::from_millis(50), &mut waiting).await;
    assert!(early.is_err(), "the lock is taken");
    lock.create("/made-under-lock", b"", &OPEN).await.unwrap();
    drop(lock);
    assert!(waiting.await.unwrap().lock_path().starts_with("/curator/_c_"));
    let shared = LockPrefix::new_shared("/made/n-").unwrap();
    let options = LockOptions::new(Acls::anyone_all()).with_ancestor_options(OPEN).unwrap();
    assert_eq!(client.lock(shared, b"", options).await.unwrap().lock_path(), "/made/n-0000000000");
}

async fn sessions_are_taken_over_and_outlive_the_server([client, other]: [Client; 2], ensemble: &mut Ensemble) {
    client.create("/e", b"", &EPHEMERAL).await.unwrap();
    let id = client.session_id();
    let mut states = client.state_watcher();
    let (_, _, watcher) = client.get_and_watch_data("/e").await.unwrap();
    let at = |server: &Server| server.query("cons").contains(&format!("sid=0x{:x},", id.0));
    let at = ensemble.iter().position(at).expect("a server has the session");
    ensemble[at].stop();
    while states.changed().await != SessionState::Disconnected {}
    while states.changed().await != SessionState::SyncConnected {}
    assert_eq!(client.check_stat("/e").await.unwrap().unwrap().ephemeral_owner, id.0);
    // One-shot watches have been set again.
    client.set_data("/e", b"x", None).await.unwrap();
    assert_eq!(watcher.changed().await.event_type, EventType::NodeDataChanged);

    // Another client continues a detached session.
    let hosts = ensemble.hosts();
    let detached = connector().with_detached().connect(&hosts).await.unwrap();
    detached.create("/kept", b"", &EPHEMERAL).await.unwrap();
    let session = detached.into_session();
    let second = connector().with_session(session.clone()).connect(&hosts).await.unwrap();
    second.sync("/").await.unwrap();
    assert_eq!(second.check_stat("/kept").await.unwrap().unwrap().ephemeral_owner, session.id().0);
    let mut states = second.state_watcher();
    drop((second, other));
    while !states.changed().await.is_terminated() {}
    let late = connector().with_session(session).connect(&hosts).await;
    assert_eq!(late.unwrap_err(), Error::SessionExpired);
}
