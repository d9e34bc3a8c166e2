//! What the clients of a member see while it stops, loads its data and catches up.

use crate::support::client::{Client, Conn, ConnectError, create_body, get_body};
use crate::support::disk_and_clock::{self, DiskAndClock};
use crate::support::ensemble::{Ensemble, Plan};
use crate::support::pki::TlsFiles;
use crate::support::program::ringkeeper;
use crate::support::server::{Server, Settings};
use crate::support::wait_until;
use crate::support::wire::{Acl, ConnectRequest, multi, op, open_acl};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Barrier;
use std::thread;
use std::time::Duration;

const SEQUENTIAL: i32 = 2;

/// Starts servers that accept TLS and plaintext on one port, and hold clients for longer than a test takes.
fn start(files: &TlsFiles, more: Settings<'_>) -> Ensemble {
    let (key, trust) = (files.path("server.pem"), files.path("ca.pem"));
    let common = [
        ("client.portUnification", "true"),
        ("ssl.keyStore.location", &key),
        ("ssl.trustStore.location", &trust),
        ("ensemble.hold.clients.ms", "60000"),
    ];
    Ensemble::of(&Plan { settings: &[&common, more].concat(), ..Plan::default() })
}

fn open(addr: SocketAddr, tls: Option<&TlsFiles>) -> Conn {
    let Some(TlsFiles { ca, .. }) = tls else { return Conn::open(addr) };
    let stream = ca.connect(addr, Some(&ca.issue("app"))).unwrap();
    let socket = stream.sock.try_clone().unwrap();
    Conn::over(Box::new(stream), socket)
}

fn connect(addr: SocketAddr, tls: Option<&TlsFiles>) -> Result<Client, ConnectError> {
    Client::over(open(addr, tls), &ConnectRequest::default())
}

fn assert_handshakes_are_closed(server: &Server, files: &TlsFiles) {
    for tls in [None, Some(files)] {
        assert_eq!(connect(server.addr(), tls).err(), Some(ConnectError::NoResponse));
    }
}

#[test]
fn a_stopping_member_closes_each_connection_without_waiting_for_the_others() {
    let files = TlsFiles::new();
    for cores in ["0", "2"] {
        let mut ensemble = start(&files, &[("client.cores", cores)]);
        Client::connect(ensemble[0].addr()).create("/large", &vec![7; 500_000], 0).unwrap();
        for (offset, tls) in [(0, None), (1, Some(&files))] {
            let stopped = (ensemble.leader() + offset) % 3;
            let server = &mut ensemble[stopped];
            let [mut slow, mut first, mut second] = [(); 3].map(|()| connect(server.addr(), tls).unwrap());
            let mut sessionless = open(server.addr(), tls);
            slow.send(op::MULTI_READ, &multi(&vec![(op::GET_DATA, get_body("/large")); 20]).0);
            wait_until("a response that fills the socket", || server.metric("response_bytes") > 500_000);

            server.signal(libc::SIGTERM);
            for conn in [&mut first.conn, &mut second.conn, &mut sessionless] {
                assert_eq!(conn.frame(), None);
            }
            // The server would have dropped this response if it had closed the others only at its exit.
            assert_eq!(slow.conn.drain().len(), 1, "{cores} client executors");
            assert_eq!(server.wait_for_exit(), Some(0));
            server.restart();
        }
    }
}

/// Creates children of `parent` until the connection is closed. Returns the number of responses.
fn write_until_closed(mut client: Client, parent: &str, depth: usize, is_running: &Barrier) -> usize {
    let body = create_body(&format!("{parent}/n"), b"", &open_acl(), SEQUENTIAL).0;
    (0..depth).for_each(|_| _ = client.send(op::CREATE, &body));
    is_running.wait();
    let mut answered = 0;
    while let Ok((header, _)) = client.reply() {
        assert_eq!(header.err, 0);
        answered += 1;
        client.send(op::CREATE, &body);
    }
    answered
}

#[test]
fn a_graceful_stop_answers_every_write_that_takes_effect() {
    let files = TlsFiles::new();
    for cores in ["0", "2"] {
        let mut ensemble = start(&files, &[("client.cores", cores), ("log.sync.delay.us", "2000")]);
        for offset in [0, 1] {
            let stopped = (ensemble.leader() + offset) % 3;
            let (server, is_running) = (&mut ensemble[stopped], &Barrier::new(5));
            let answered = thread::scope(|scope| {
                let writers = [(1, None), (32, None), (1, Some(&files)), (32, Some(&files))].map(|(depth, tls)| {
                    let addr = server.addr();
                    scope.spawn(move || {
                        let mut client = connect(addr, tls).unwrap();
                        let parent = client.create("/writer", b"", SEQUENTIAL).unwrap();
                        (write_until_closed(client, &parent, depth, is_running), parent)
                    })
                });
                is_running.wait();
                let before = server.metric("znode_count");
                wait_until("writes", || server.metric("znode_count") > before + 200);
                server.stop();
                writers.map(|writer| writer.join().unwrap())
            });
            server.restart();
            let mut reader = Client::connect(server.addr());
            for (count, parent) in answered {
                assert_eq!(reader.children(&parent, false).unwrap().len(), count, "{parent}, {cores} client executors");
            }
        }
    }
}

#[test]
fn a_loading_member_closes_handshakes_and_keeps_four_letter_words() {
    let files = TlsFiles::new();
    for cores in ["0", "2"] {
        let mut ensemble = start(&files, &[("client.cores", cores), ("ssl.handshake.timeout.ms", "60000")]);
        let server = &mut ensemble[0];
        let acl = [Acl::new(31, "x509", "CN=app,O=Example")];
        connect(server.addr(), Some(&files)).unwrap().create_acl("/app", b"", &acl, 0).unwrap();
        server.stop();
        // The slow fsyncs come before the start knows how much it has to load, so only its time makes it long.
        server.configure(&[("ensemble.hold.clients.ms", "100")]);
        let library = disk_and_clock::compile(server.dir());
        let disk = DiskAndClock::prepare(server, &library);
        disk.delay_syncs(Duration::from_secs(2));
        server.launch();
        wait_until("the client port", || TcpStream::connect(server.addr()).is_ok());

        let address = server.addr().to_string();
        let command = thread::spawn(move || ringkeeper(&[&"cli", &"-s", &address, &"ls", &"/"]));
        let mut plain = TcpStream::connect(server.addr()).unwrap();
        let mut secure = files.ca.connect(server.addr(), Some(&files.ca.issue("probe"))).unwrap();
        plain.write_all(b"ruok").and_then(|()| secure.write_all(b"ruok")).unwrap();
        let silent = open(server.addr(), Some(&files));
        assert_handshakes_are_closed(server, &files);
        assert_eq!(server.output().matches("state recovered").count(), 1, "the second start has not ended");

        disk.delay_syncs(Duration::ZERO);
        for mut stream in [&mut plain as &mut dyn Read, &mut secure] {
            assert_eq!(std::io::read_to_string(&mut stream).unwrap(), "imok");
        }
        server.wait_until_serving();
        let mut early = Client::over(silent, &ConnectRequest::default()).unwrap();
        early.get("/app", false).expect("the connection has kept the identity of its certificate");
        let listed = command.join().unwrap();
        assert!(listed.out.contains("app"), "{}", listed.err);
    }
}

#[test]
fn a_member_with_little_to_load_holds_handshakes_for_a_limited_time() {
    let files = TlsFiles::new();
    let mut ensemble = start(&files, &[("ssl.handshake.timeout.ms", "60000")]);
    let server = &mut ensemble[0];
    server.stop();
    let library = disk_and_clock::compile(server.dir());
    let disk = DiskAndClock::prepare(server, &library);
    disk.delay_syncs(Duration::from_millis(200));
    server.launch();
    let addr = server.addr();
    wait_until("the client port", || TcpStream::connect(addr).is_ok());
    thread::scope(|scope| {
        for tls in [None, Some(&files)] {
            scope.spawn(move || connect(addr, tls).expect("the first attempt succeeds"));
        }
    });

    server.kill();
    server.configure(&[("ensemble.hold.clients.ms", "300")]);
    disk.delay_syncs(Duration::from_secs(5));
    server.launch();
    wait_until("the client port", || TcpStream::connect(addr).is_ok());
    assert_handshakes_are_closed(server, &files);
    assert_eq!(server.output().matches("state recovered").count(), 2, "the third start has not ended");
}

#[test]
fn a_member_that_catches_up_closes_handshakes_unless_the_quorum_needs_it() {
    let files = TlsFiles::new();
    for cores in ["0", "2"] {
        let mut ensemble = start(&files, &[("client.cores", cores)]);
        ensemble.kill_all();
        let library = disk_and_clock::compile(ensemble[0].dir());
        let disk = DiskAndClock::prepare(&mut ensemble[0], &library);
        ensemble[0].launch();
        wait_until("an election", || ensemble[0].try_query("srvr").contains("Reason: no leader"));
        let mut held = Conn::open(ensemble[0].addr());
        held.send(&ConnectRequest::default().framed());
        disk.delay_syncs(Duration::from_millis(300));
        ensemble[1].restart();
        assert!(held.frame().is_some(), "a client is held during an election and its synchronisation");

        disk.delay_syncs(Duration::ZERO);
        ensemble[2].restart();
        ensemble[0].pause();
        (1..3).for_each(|other| ensemble[other].kill());
        (1..3).for_each(|other| ensemble[other].launch());
        (1..3).for_each(|other| ensemble[other].wait_until_serving());
        disk.delay_syncs(Duration::from_secs(5));
        ensemble[0].resume();
        ensemble[0].wait_until_without_leader();
        assert_handshakes_are_closed(&ensemble[0], &files);
    }
}
