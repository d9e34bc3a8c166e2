//! Links whose executor is blocked: another thread sends heartbeats, and input is read afterwards.

use crate::peers::{Authority, Seen, Server, config, incarnation, on_executor, port, start};
use ringkeeper_net::links::{LinkTls, LinksConfig, Tail};
use ringkeeper_net::{ListenerProtocol, TlsEndpoint};
use ringkeeper_protocol::ids::ServerId;
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

const ONE: ServerId = ServerId(1);
const TWO: ServerId = ServerId(2);

/// Returns the settings of two servers.
fn configs(encrypted: bool) -> [LinksConfig; 2] {
    let ((listen1, addr1), (listen2, addr2)) = (port(), port());
    let (all, authority) = ([(1, addr1), (2, addr2)], Authority::new());
    [(1, listen1), (2, listen2)].map(|(own, listen)| {
        let endpoint = TlsEndpoint::new(authority.terms("127.0.0.1", &authority, true));
        let tls = encrypted.then_some(LinkTls { endpoint, dial: true, accept: ListenerProtocol::Tls });
        LinksConfig { tls, ..config(own, listen, &all) }
    })
}

async fn linked(config: LinksConfig, peer: u8) -> Server {
    let server = start(config);
    server.expect(Seen::Up(peer, incarnation(peer))).await;
    server
}

#[test]
fn heartbeats_follow_a_partly_sent_message_while_the_executor_is_blocked() {
    for encrypted in [false, true] {
        let [first, second] = configs(encrypted);
        let long: Arc<[u8]> = (0..12_000_000u32).map(|n| (n / 251) as u8).collect();
        let expected = long.to_vec();
        let (heard, has_heard) = channel();
        let receiver = std::thread::spawn(move || {
            on_executor(move || async move {
                let two = linked(second, 1).await;
                assert!(two.message(1).await == (b"long".to_vec(), Some(expected)));
                assert!(two.partial_messages() > 0, "the parts of the message were signs of life");
                assert_eq!(two.message(1).await, (b"ping".to_vec(), None));
                heard.send(()).unwrap();
                while two.message(1).await.0 != b"back" {}
                two.links.stop();
            });
        });
        on_executor(move || async move {
            let one = linked(first, 2).await;
            one.links.send(TWO, b"long", Tail::Shared(long));
            one.links.flush();
            assert!(one.links.queued_bytes(TWO) > 0, "a part of the message is unsent");
            let heartbeats = one.links.heartbeats();
            let watchdog = std::thread::spawn(move || {
                (0..6_000).any(|_| {
                    heartbeats.send(b"ping");
                    has_heard.recv_timeout(Duration::from_millis(10)).is_ok()
                })
            });
            // This blocks the executor.
            assert!(watchdog.join().unwrap(), "no heartbeat has arrived");
            one.links.send(TWO, b"back", Tail::None);
            one.links.flush();
            one.down(2).await;
        });
        receiver.join().unwrap();
    }
}

#[test]
fn input_is_read_on_demand_before_the_task_runs() {
    for encrypted in [false, true] {
        let [first, second] = configs(encrypted);
        on_executor(move || async move {
            let one = start(first);
            let two = linked(second, 1).await;
            one.expect(Seen::Up(2, incarnation(2))).await;
            two.links.send(ONE, b"meanwhile", Tail::None);
            two.links.flush();
            let began = Instant::now();
            while one.nothing_seen() {
                assert!(began.elapsed() < Duration::from_secs(60), "the message is not read");
                one.links.receive_now();
            }
            assert_eq!(one.message(2).await.0, b"meanwhile");
            // The handle for heartbeats does not keep the connection open.
            let _heartbeats = one.links.heartbeats();
            one.links.disconnect(TWO);
            two.down(1).await;
        });
    }
}
