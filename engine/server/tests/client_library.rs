//! `ringkeeper-client` against a real server: `multi`, and the code of its examples.

#![allow(clippy::duplicate_mod, reason = "each example includes the queue recipe")]

#[path = "../../client/examples/leader_election.rs"]
#[allow(dead_code, reason = "its main function")]
mod leader_election;
#[path = "../../client/examples/lock.rs"]
#[allow(dead_code, reason = "its main function")]
mod lock;
#[path = "../../client/examples/queue/mod.rs"]
#[allow(dead_code, reason = "the token")]
mod queue;

use crate::support::server::{Server, Target};
use crate::support::{TIMEOUT, wait_until};
use leader_election::Role;
use ringkeeper_client::{Acl, Client, CreateMode, Error, HostList, MultiError, Op, OpResult, Options, code};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::ops::ControlFlow;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, mpsc};
use std::time::Duration;
use std::{fs, thread};

fn start() -> Server {
    let settings = [("tickTime", "200"), ("maxSessionTimeout", "60000"), ("extendedTypesEnabled", "true")];
    Server::start(Target::from_env(), &settings)
}

fn options(servers: impl ToString) -> Options {
    Options::new(HostList::parse(&servers.to_string()).unwrap()).with_connection_timeout(TIMEOUT)
}

fn open(servers: impl ToString) -> Client {
    Client::open(options(servers), |_| ())
}

/// Starts a proxy. It closes a connection instead of forwarding a response for which `drops` returns true, and accepts
/// none while it returns true for no bytes.
fn proxy(server: SocketAddr, drops: impl Fn(&[u8]) -> bool + Clone + Send + 'static) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for mut client in listener.incoming().flatten().filter(|_| !drops(&[])) {
            let Ok(mut upstream) = TcpStream::connect(server) else { return };
            let (mut from, mut to, drops) = (client.try_clone().unwrap(), upstream.try_clone().unwrap(), drops.clone());
            thread::spawn(move || std::io::copy(&mut from, &mut to));
            thread::spawn(move || {
                let mut buffer = [0; 4096];
                while let Ok(n @ 1..) = upstream.read(&mut buffer)
                    && !drops(&buffer[..n])
                    && client.write_all(&buffer[..n]).is_ok()
                {}
                let _ = (client.shutdown(Shutdown::Both), upstream.shutdown(Shutdown::Both));
            });
        }
    });
    address
}

#[test]
fn multi_applies_all_operations_below_the_chroot() {
    use CreateMode::*;
    let (server, acl, ttl) = (start(), [Acl::open()], Duration::from_secs(600));
    let root = open(server.addr());
    root.create("/app", None, &acl, Persistent).unwrap();
    let client = open(format!("{}/app", server.addr()));
    assert_eq!(client.multi(&[]), Ok(Vec::new()));
    let create = |path, mode| Op::Create { path, data: Some(b"old"), acl: &acl, mode };
    let ops = [
        create("/", PersistentSequential),
        create("/s", EphemeralSequential),
        create("/t", SequentialTtl(ttl)),
        create("/a", Persistent),
        create("/b", Ephemeral),
        create("/c", Container),
        create("/d", Ttl(ttl)),
        Op::SetData { path: "/a", data: b"new", version: 0 },
        Op::Check { path: "/a", version: 1 },
        Op::Delete { path: "/d", version: 0 },
    ];
    let results = client.multi(&ops[1..]).unwrap();
    let created = ["/s0000000000", "/t0000000001", "/a", "/b", "/c", "/d"].map(|path| OpResult::Created(path.into()));
    let (data, stat) = root.get_data("/app/a", false).unwrap();
    assert_eq!(results, [&created[..], &[OpResult::DataSet(stat), OpResult::Checked, OpResult::Deleted]].concat());
    assert_eq!(data.unwrap(), b"new");
    assert_eq!(client.ephemerals("/").unwrap().len(), 2);
    assert!(matches!(&root.multi(&ops[..1]).unwrap()[..], [OpResult::Created(path)] if path.starts_with("/000")));
}

#[test]
fn a_failed_multi_applies_nothing() {
    let (server, acl) = (start(), [Acl::open()]);
    let client = open(server.addr());
    let create = |path, data| Op::Create { path, data, acl: &acl, mode: CreateMode::Persistent };
    let failed = client.multi(&[create("/a", None), Op::Check { path: "/a", version: 7 }, create("/b", None)]);
    assert_eq!(failed, Err(MultiError::Operation { index: 1, error: Error::refused(code::BAD_VERSION, Some("/a")) }));
    let invalid = client.multi(&[create("/a", None), create("b", None)]);
    assert!(matches!(invalid, Err(MultiError::Operation { index: 1, error: Error::Path(_) })), "{invalid:?}");
    let large = vec![0; 600 << 10];
    let oversize = client.multi(&[create("/a", Some(&large)), create("/b", Some(&large))]);
    assert_eq!(oversize, Err(MultiError::Request(Error::ConnectionLost { path: None })));
    assert_eq!(client.children("/", false).unwrap().0, ["zookeeper"]);
}

#[test]
fn the_lock_is_exclusive_even_if_the_response_to_a_create_is_lost() {
    let (server, directory) = (start(), tempfile::tempdir().unwrap());
    let dropped = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&dropped);
    // Only the response to the create has the full path of a contender's znode.
    let address = proxy(server.addr(), move |bytes| {
        String::from_utf8_lossy(bytes).contains("/locks/job/") && !flag.swap(true, SeqCst)
    });
    let script = "mkdir held && echo $LOCK_TOKEN >> tokens && sleep 0.05 && rmdir held";
    thread::scope(|scope| {
        for _ in 0..6 {
            scope.spawn(|| {
                let mut command = Command::new("sh");
                command.args(["-c", script]).current_dir(&directory);
                assert!(lock::run_locked(&options(address), "/locks/job", &mut command).unwrap().success());
            });
        }
    });
    let tokens = fs::read_to_string(directory.path().join("tokens")).unwrap();
    let tokens: Vec<i64> = tokens.lines().map(|line| line.parse().unwrap()).collect();
    assert!(dropped.load(SeqCst) && tokens.len() == 6 && tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
}

#[test]
fn lost_lock_kills_the_commands_child_processes() {
    let server = start();
    let (observer, (output, writer)) = (open(server.addr()), std::io::pipe().unwrap());
    let options = options(server.addr());
    let holder = thread::spawn(move || {
        let mut command = Command::new("sh");
        command.args(["-c", "(echo started; sleep 20; echo survived) & wait"]).stdout(writer);
        lock::run_locked(&options, "/job", &mut command).map_err(|error| error.to_string())
    });
    let mut lines = BufReader::new(output).lines().map(Result::unwrap);
    assert_eq!(lines.next().as_deref(), Some("started"));
    observer.delete(&format!("/job/{}", observer.children("/job", false).unwrap().0[0]), -1).unwrap();
    assert!(holder.join().unwrap().unwrap_err().contains("the lock was lost"));
    assert_eq!(lines.next(), None);
}

#[test]
fn a_lease_needs_no_access_to_existing_ancestors_and_stays_lost() {
    let server = start();
    let observer = open(server.addr());
    observer.create("/app", None, &[Acl::open()], CreateMode::Persistent).unwrap();
    observer.set_acl("/", &[Acl { perms: 1, ..Acl::open() }], -1).unwrap();
    let mut lease = queue::Lease::acquire(&options(server.addr()), "/app/job", b"").unwrap();
    assert!(!lease.is_lost_within(Duration::ZERO));
    observer.delete(&format!("/app/job/{}", observer.children("/app/job", false).unwrap().0[0]), -1).unwrap();
    assert!(lease.is_lost_within(TIMEOUT) && lease.is_lost_within(Duration::ZERO));
    assert!(queue::Lease::acquire(&options(server.addr()), "/other/job", b"").is_err());
}

#[test]
fn a_partitioned_leader_steps_down_and_the_next_candidate_leads() {
    let server = start();
    let (observer, (sender, changes)) = (open(server.addr()), mpsc::channel());
    let partitioned = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&partitioned);
    let unreliable = proxy(server.addr(), move |_| flag.load(SeqCst));
    let first = options(unreliable).with_session_timeout(Duration::from_secs(5));
    let candidates = [("a", first), ("b", options(server.addr())), ("c", options(server.addr()))];
    for (index, (name, options)) in candidates.into_iter().enumerate() {
        let (sender, partitioned) = (sender.clone(), Arc::clone(&partitioned));
        // Candidates resign as soon as they are elected, except for the first leader.
        let on_change = move |role| {
            let resigns = role != Role::Follower && partitioned.load(SeqCst);
            sender.send((name, role)).unwrap();
            if resigns || role == Role::Follower { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        };
        thread::spawn(move || leader_election::campaign(&options, "/election", name, on_change).unwrap());
        wait_until("it has joined", || observer.children("/election", false).is_ok_and(|(all, _)| all.len() > index));
    }
    let next = || changes.recv_timeout(TIMEOUT).unwrap();
    assert!(matches!(next(), ("a", Role::Leader(_))));
    partitioned.store(true, SeqCst);
    assert_eq!(next(), ("a", Role::Follower));
    assert!(matches!([next(), next()], [("b", Role::Leader(b)), ("c", Role::Leader(c))] if b < c));
}
