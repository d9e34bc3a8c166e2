//! Test program in Rust, which uses ZooKeeper by the `zookeeper-client` crate. clients.py describes its arguments.

use std::fs::{File, OpenOptions};
use std::io::{Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use zookeeper_client::{
    Acl, Acls, AuthId, Client, CreateMode, CreateOptions, Error, EventType, MultiWriteError, Permission, SessionState,
    Stat,
};

const OPEN: CreateOptions<'static> = CreateMode::Persistent.with_acls(Acls::anyone_all());
const EPHEMERAL: CreateOptions<'static> = CreateMode::Ephemeral.with_acls(Acls::anyone_all());
const SEQUENTIAL: CreateOptions<'static> = CreateMode::PersistentSequential.with_acls(Acls::anyone_all());
const ENTRY: CreateOptions<'static> = CreateMode::EphemeralSequential.with_acls(Acls::anyone_all());

async fn connect(hosts: &str, timeout: Duration) -> Client {
    Client::connector().with_session_timeout(timeout).connect(hosts).await.unwrap()
}

async fn operations(hosts: &str) {
    let long = Duration::from_secs(30);
    let (one, other) = (connect(hosts, long).await, connect(hosts, long).await);

    one.create("/rust", b"", &OPEN).await.unwrap();
    assert_eq!(one.create("/rust", b"", &OPEN).await.unwrap_err(), Error::NodeExists);
    one.create("/rust/ephemeral", b"", &EPHEMERAL).await.unwrap();
    assert_eq!(one.create("/rust/ephemeral/child", b"", &OPEN).await.unwrap_err(), Error::NoChildrenForEphemerals);
    assert_eq!(one.create("/rust/n-", b"", &SEQUENTIAL).await.unwrap().1.into_i64(), 1);
    assert_eq!(one.create("/rust/n-", b"", &ENTRY).await.unwrap().1.into_i64(), 2);
    assert_eq!(one.delete("/rust", None).await.unwrap_err(), Error::NotEmpty);
    assert_eq!(one.delete("/rust/none", None).await.unwrap_err(), Error::NoNode);
    println!("ok nodes");

    assert_eq!(one.set_data("/rust", b"a", Some(0)).await.unwrap().version, 1);
    assert_eq!(one.set_data("/rust", b"b", Some(0)).await.unwrap_err(), Error::BadVersion);
    assert_eq!(one.delete("/rust/n-0000000001", Some(7)).await.unwrap_err(), Error::BadVersion);
    assert_eq!(one.get_data("/rust").await.unwrap().0, b"a");
    println!("ok versions");

    other.sync("/").await.unwrap();
    let (_, _, changed) = other.get_and_watch_data("/rust").await.unwrap();
    let (_, children) = other.list_and_watch_children("/rust").await.unwrap();
    let (found, created) = other.check_and_watch_stat("/rust/new").await.unwrap();
    assert_eq!(found, None);
    one.set_data("/rust", b"c", None).await.unwrap();
    one.create("/rust/new", b"", &OPEN).await.unwrap();
    assert_eq!(changed.changed().await.event_type, EventType::NodeDataChanged);
    assert_eq!(children.changed().await.event_type, EventType::NodeChildrenChanged);
    assert_eq!(created.changed().await.event_type, EventType::NodeCreated);
    println!("ok watches");

    let mut half = one.new_multi_writer();
    half.add_create("/rust/multi", b"", &OPEN).unwrap();
    half.add_set_data("/rust", b"d", Some(7)).unwrap();
    assert_eq!(
        half.commit().await.unwrap_err(),
        MultiWriteError::OperationFailed { index: 1, source: Error::BadVersion }
    );
    assert_eq!(one.check_stat("/rust/multi").await.unwrap(), None);
    let mut whole = one.new_multi_writer();
    whole.add_check_version("/rust", 2).unwrap();
    whole.add_create("/rust/multi", b"", &OPEN).unwrap();
    whole.add_set_data("/rust", b"d", Some(2)).unwrap();
    whole.add_delete("/rust/new", Some(0)).unwrap();
    assert_eq!(whole.commit().await.unwrap().len(), 4);
    println!("ok multi");

    one.auth("digest", b"me:secret").await.unwrap();
    one.create("/rust/mine", b"x", &CreateMode::Persistent.with_acls(Acls::creator_all())).await.unwrap();
    other.sync("/").await.unwrap();
    assert_eq!(other.get_data("/rust/mine").await.unwrap_err(), Error::NoAuth);
    other.auth("digest", b"me:secret").await.unwrap();
    other.get_data("/rust/mine").await.unwrap();
    let readable = [Acl::new(Permission::READ, AuthId::anyone())];
    other.set_acl("/rust/mine", &readable, Some(0)).await.unwrap();
    assert_eq!(other.get_acl("/rust/mine").await.unwrap().0, readable);
    assert_eq!(one.set_data("/rust/mine", b"y", None).await.unwrap_err(), Error::NoAuth);
    println!("ok acl");

    let (_, _, gone) = other.get_and_watch_data("/rust/ephemeral").await.unwrap();
    drop(one);
    assert_eq!(gone.changed().await.event_type, EventType::NodeDeleted);
    println!("ok sessions");
}

/// Returns true if the connection was lost before the answer. A reset is reported as an error of the system.
fn lost(error: &Error) -> bool {
    matches!(error, Error::ConnectionLoss | Error::Custom(_))
}

/// Repeats a request whenever its connection was lost.
async fn again<T>(mut what: impl AsyncFnMut() -> Result<T, Error>) -> Result<T, Error> {
    loop {
        match what().await {
            Err(error) if lost(&error) => tokio::time::sleep(Duration::from_millis(50)).await,
            // The task that watches the session ends the program.
            Err(Error::SessionExpired) => std::future::pending().await,
            answer => return answer,
        }
    }
}

struct Worker {
    client: Client,
    name: String,
    log: File,
}

impl Worker {
    /// Returns the entries of the lock in the order of their numbers, and those of them that are ours.
    async fn entries(&self) -> (Vec<String>, Vec<String>) {
        let mut all = again(async || self.client.list_children("/work/lock").await).await.unwrap();
        all.sort_by_key(|entry| entry.rsplit('-').next().map(str::to_owned));
        let mine = all.iter().filter(|entry| entry.starts_with(&format!("{}-", self.name))).cloned().collect();
        (all, mine)
    }

    async fn lock(&self) {
        loop {
            let (all, mine) = self.entries().await;
            let Some(first) = mine.first() else {
                match self.client.create(&format!("/work/lock/{}-", self.name), b"", &ENTRY).await {
                    Ok(_) => continue,
                    // The next look at the lock shows if the entry is there.
                    Err(error) if lost(&error) => continue,
                    Err(Error::SessionExpired) => std::future::pending().await,
                    Err(error) => panic!("no entry in the lock: {error}"),
                }
            };
            let at = all.iter().position(|entry| entry == first).unwrap();
            if at == 0 {
                return;
            }
            match again(async || self.client.get_and_watch_data(&format!("/work/lock/{}", all[at - 1])).await).await {
                Ok((_, _, gone)) => drop(gone.changed().await),
                Err(error) => assert_eq!(error, Error::NoNode),
            }
        }
    }

    async fn unlock(&self) {
        for entry in self.entries().await.1 {
            let deleted = again(async || self.client.delete(&format!("/work/lock/{entry}"), None).await).await;
            assert!(matches!(deleted, Ok(()) | Err(Error::NoNode)), "{deleted:?}");
        }
    }

    async fn stored(&self) -> (i64, Stat) {
        let (data, stat) = again(async || self.client.get_data("/work/count").await).await.unwrap();
        (String::from_utf8(data).unwrap().parse().unwrap(), stat)
    }

    /// Adds one. Under the lock, a version that has changed means that our own write came through, and its answer did not.
    async fn count(&self) -> i64 {
        let (before, stat) = self.stored().await;
        let next = before + 1;
        match again(async || self.client.set_data("/work/count", next.to_string().as_bytes(), Some(stat.version)).await)
            .await
        {
            Err(Error::BadVersion) => {
                assert_eq!(self.stored().await.0, next, "somebody else has counted under the lock")
            }
            answer => drop(answer.unwrap()),
        }
        next
    }
}

async fn work(hosts: &str, name: &str, timeout: Duration, log: &str) {
    let client = connect(hosts, timeout).await;
    let (id, mut states) = (client.session_id().0, client.state_watcher());
    println!("session {id:x}");
    tokio::spawn(async move {
        loop {
            match states.changed().await {
                SessionState::SyncConnected => println!("session {id:x}"),
                SessionState::Expired => {
                    println!("expired");
                    std::process::exit(0);
                }
                _ => {}
            }
        }
    });
    let finish = Arc::new(AtomicBool::new(false));
    let ended = finish.clone();
    std::thread::spawn(move || {
        std::io::stdin().read_to_end(&mut Vec::new()).unwrap();
        ended.store(true, Ordering::Relaxed);
    });
    for path in ["/work", "/work/lock", "/work/count"] {
        let created = client.create(path, b"0", &OPEN).await;
        assert!(matches!(created, Ok(_) | Err(Error::NodeExists)), "{created:?}");
    }
    let log = OpenOptions::new().append(true).create(true).open(log).unwrap();
    let mut worker = Worker { client, name: name.to_owned(), log };
    while !finish.load(Ordering::Relaxed) {
        worker.lock().await;
        worker.log.write_all(format!("enter {name}\n").as_bytes()).unwrap();
        println!("counted {}", worker.count().await);
        worker.log.write_all(format!("leave {name}\n").as_bytes()).unwrap();
        worker.unlock().await;
    }
    println!("stored {}", worker.stored().await.0);
}

#[tokio::main]
async fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["operations", hosts] => operations(hosts).await,
        ["work", hosts, name, timeout, log] => {
            work(hosts, name, Duration::from_millis(timeout.parse().unwrap()), log).await
        }
        _ => panic!("neither operations nor work"),
    }
}
