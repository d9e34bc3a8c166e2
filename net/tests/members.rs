//! Lists of servers that change while the links run, and guests: servers outside the list.

use crate::peers::{
    Authority, Seen, Server, blocking, config, greet, greeting, incarnation, on_executor, port, start, wait_until,
};
use ringkeeper_net::links::{LinkDown, LinkTls, LinksConfig, PeerAddress, Tail};
use ringkeeper_net::{ListenerProtocol, TlsEndpoint};
use ringkeeper_protocol::ids::ServerId;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};

const ONE: ServerId = ServerId(1);
const TWO: ServerId = ServerId(2);

type List = Vec<(ServerId, PeerAddress)>;

/// Settings of a server that lets guests in.
fn open(own: u8, listen: TcpListener, peers: &[(u8, SocketAddr)]) -> LinksConfig {
    LinksConfig { allows_non_members: true, ..config(own, listen, peers) }
}

fn list(peers: &[(u8, SocketAddr)]) -> List {
    peers.iter().map(|(id, addr)| (ServerId(*id), PeerAddress::from(*addr))).collect()
}

async fn linked(one: &Server, two: &Server) {
    one.expect(Seen::Up(2, incarnation(2))).await;
    two.expect(Seen::Up(1, incarnation(1))).await;
}

/// Sends a message each way. No other event may come first.
async fn exchange(one: &Server, two: &Server) {
    for (from, to, id) in [(one, two, TWO), (two, one, ONE)] {
        assert!(from.links.send(id, b"hello", Tail::None));
        from.links.flush();
        let sender = if id == TWO { 1 } else { 2 };
        assert_eq!(to.message(sender).await, (b"hello".to_vec(), None));
    }
}

fn remote(server: &Server, peer: ServerId) -> SocketAddr {
    server.links.stats(peer).unwrap().up.unwrap().remote
}

#[test]
fn a_guest_is_linked_whatever_its_id_and_forgotten_when_it_leaves() {
    on_executor(|| async {
        // Either the server with the lower id or the other one is the guest; released servers have `allows_non_members` off.
        for (guest, released) in [(1, false), (2, false), (1, true), (2, true)] {
            let ((listen1, addr1), (listen2, addr2)) = (port(), port());
            let (list1, list2) = if guest == 1 { (vec![(2, addr2)], vec![]) } else { (vec![], vec![(1, addr1)]) };
            let (mut settings1, mut settings2) = (open(1, listen1, &list1), open(2, listen2, &list2));
            (if guest == 1 { &mut settings1 } else { &mut settings2 }).allows_non_members = !released;
            let (one, two) = (start(settings1), start(settings2));
            linked(&one, &two).await;
            exchange(&one, &two).await;
            let (host, id) = if guest == 1 { (&two, ONE) } else { (&one, TWO) };
            assert_eq!(host.links.stats(id).unwrap().connects, 1);
            let leaver = if guest == 1 { &one } else { &two };
            leaver.links.stop();
            assert_eq!(host.down(guest).await, LinkDown::Closed);
            assert_eq!(host.links.stats(id), None);
        }
    });
}

#[test]
fn a_guest_that_is_listed_keeps_its_link_and_is_dialled_for_the_next() {
    on_executor(|| async {
        let ((listen1, addr1), (listen2, addr2)) = (port(), port());
        let (one, two) = (start(open(1, listen1, &[(2, addr2)])), start(open(2, listen2, &[])));
        linked(&one, &two).await;
        assert_eq!(remote(&one, TWO), addr2, "the guest has connected");
        two.links.set_peers(list(&[(1, addr1), (2, addr2)]));
        exchange(&one, &two).await;
        two.links.disconnect(ONE);
        assert_eq!(two.down(1).await, LinkDown::Dropped);
        assert_eq!(one.down(2).await, LinkDown::Closed);
        linked(&one, &two).await;
        assert_eq!(remote(&two, ONE), addr1, "the server with the higher id has connected");
        exchange(&one, &two).await;
    });
}

#[test]
fn removed_peer_keeps_its_link_until_it_disconnects() {
    on_executor(|| async {
        for allows_non_members in [false, true] {
            let ((listen1, addr1), (listen2, addr2)) = (port(), port());
            let all = [(1, addr1), (2, addr2)];
            let one = start(LinksConfig { allows_non_members, ..config(1, listen1, &all) });
            let two = start(config(2, listen2, &all));
            linked(&one, &two).await;
            one.links.set_peers(list(&all[..1]));
            exchange(&one, &two).await;
            one.links.disconnect(TWO);
            assert_eq!((one.down(2).await, two.down(1).await), (LinkDown::Dropped, LinkDown::Closed));
            if allows_non_members {
                linked(&one, &two).await;
                exchange(&one, &two).await;
            } else {
                assert_eq!(one.links.stats(TWO), None);
                two.refused(1, "this server is not in its member list").await;
                assert!(one.nothing_seen() && two.nothing_seen());
                one.links.set_peers(list(&all));
                linked(&one, &two).await;
            }
        }
    });
}

#[test]
fn new_peers_are_dialled_and_removed_ones_are_not() {
    on_executor(|| async {
        let ((listen1, addr1), (listen2, addr2)) = (port(), port());
        let (one, two) = (start(config(1, listen1, &[(2, addr2)])), start(config(2, listen2, &[])));
        assert_eq!(two.links.stats(ONE), None);
        two.links.set_peers(list(&[(1, addr1)]));
        linked(&one, &two).await;
        // Nothing listens there.
        let nowhere = port().1;
        two.links.set_peers(list(&[(1, addr1), (0, nowhere)]));
        let error = || two.links.stats(ServerId(0)).and_then(|stats| stats.last_error).unwrap_or_default();
        wait_until("an attempt", error, |error| !error.is_empty()).await;
        two.links.set_peers(list(&[(1, addr1)]));
        assert_eq!(two.links.stats(ServerId(0)), None);
        exchange(&one, &two).await;
    });
}

#[test]
fn link_is_closed_only_if_none_of_its_addresses_is_still_listed() {
    on_executor(|| async {
        let ((listen1, addr1), (listen2, addr2), (listen3, addr3)) = (port(), port(), port());
        let all = [(2, addr2)];
        let (one, two) = (start(config(1, listen1, &all)), start(config(2, listen2, &[(1, addr1)])));
        // The server's next place: there it is another process.
        let moved = start(LinksConfig { incarnation: 77, ..config(1, listen3, &all) });
        linked(&one, &two).await;
        let further: PeerAddress = format!("{}|{addr1}", port().1).parse().unwrap();
        two.links.set_peers(vec![(ONE, further)]);
        exchange(&one, &two).await;
        two.links.set_peers(list(&[(1, addr3)]));
        assert_eq!((two.down(1).await, one.down(2).await), (LinkDown::Dropped, LinkDown::Closed));
        two.expect(Seen::Up(1, 77)).await;
        moved.expect(Seen::Up(2, incarnation(2))).await;
        assert!(one.nothing_seen());
    });
}

#[test]
fn servers_with_different_lists_are_linked() {
    on_executor(|| async {
        /// Address of the other server in a list.
        #[derive(Clone, Copy, PartialEq, Debug)]
        enum Entry {
            Right,
            Outdated,
            Missing,
        }
        use Entry::{Missing, Outdated, Right};
        let cases = [(Right, Right), (Right, Outdated), (Right, Missing), (Outdated, Right), (Missing, Right)];
        for (of_two, of_one) in cases {
            let ((listen1, addr1), (listen2, addr2)) = (port(), port());
            let entry = |id: u8, addr: SocketAddr, entry: Entry| match entry {
                Right => vec![(id, addr)],
                Outdated => vec![(id, port().1)],
                Missing => vec![],
            };
            // A stale DNS cache gives outdated addresses to servers that take no guests, too.
            let allows_non_members = [of_two, of_one].contains(&Missing);
            let one = start(LinksConfig { allows_non_members, ..config(1, listen1, &entry(2, addr2, of_two)) });
            let two = start(LinksConfig { allows_non_members, ..config(2, listen2, &entry(1, addr1, of_one)) });
            linked(&one, &two).await;
            exchange(&one, &two).await;
            assert_eq!(one.links.stats(TWO).unwrap().connects, 1, "server 1 has {of_two:?}, server 2 has {of_one:?}");
        }
    });
}

/// Waits until both have a link that carries messages. Links that ended before are skipped.
async fn settled(one: &Server, two: &Server, round: u8) {
    loop {
        let told = || format!("{}{}", one.links.is_up(TWO), two.links.is_up(ONE));
        wait_until("a link", told, |told| told == "truetrue").await;
        one.links.send(TWO, &[round], Tail::None);
        one.links.flush();
        loop {
            match two.next().await {
                Seen::Message(1, head, None) if head == [round] => return,
                Seen::Down(..) => break,
                _ => {}
            }
        }
    }
}

#[test]
fn lists_that_change_on_both_sides_end_with_a_link() {
    on_executor(|| async {
        let ((listen1, addr1), (listen2, addr2)) = (port(), port());
        let (mut settings1, mut settings2) = (open(1, listen1, &[]), open(2, listen2, &[]));
        // Both sides connect often, and at the same time.
        settings1.limits.retry_max = std::time::Duration::from_millis(2);
        settings2.limits.retry_max = std::time::Duration::from_millis(2);
        let (one, two) = (start(settings1), start(settings2));
        let nowhere = port().1;
        for round in 0..60u8 {
            let of = |id: u8, addr: SocketAddr, choice: u8| match choice % 3 {
                0 => list(&[(id, addr)]),
                1 => list(&[(id, nowhere)]),
                _ => list(&[]),
            };
            one.links.set_peers(of(2, addr2, round));
            two.links.set_peers(of(1, addr1, round / 3));
            ringkeeper_runtime::sleep(std::time::Duration::from_millis(u64::from(round % 7))).await;
            if round % 2 == 0 {
                one.links.disconnect(TWO);
            }
            match round % 3 {
                0 => one.links.set_peers(of(2, addr2, 0)),
                _ => two.links.set_peers(of(1, addr1, 0)),
            }
            settled(&one, &two, round).await;
        }
    });
}

#[test]
fn two_guests_with_one_id_do_not_take_the_link_from_each_other_for_ever() {
    on_executor(|| async {
        let (listen, addr) = port();
        let server = start(open(5, listen, &[]));
        for id in [1, 9] {
            let first = blocking(move || greet(addr, id, 5, 100)).await;
            server.expect(Seen::Up(id, 100)).await;
            // The process may have restarted.
            let second = blocking(move || greet(addr, id, 5, 200)).await;
            assert_eq!(server.down(id).await, LinkDown::Replaced);
            server.expect(Seen::Up(id, 200)).await;
            assert_eq!(refusal(addr, id, 100).await, 3);
            let linked = format!("already connected from {}", second.local_addr().unwrap());
            let told = || server.links.handshake_failures().join("\n");
            wait_until(&linked, told, |all| all.contains(&linked) && all.contains("connection from 127.0.0.1")).await;
            assert!(server.nothing_seen());
            drop((first, second));
            assert_eq!(server.down(id).await, LinkDown::Closed);
        }
    });
}

/// Connects to server 5 as server `id`, and returns the refusal code of its answer.
async fn refusal(addr: SocketAddr, id: u8, incarnation: u64) -> u8 {
    let answer = blocking(move || {
        let mut stream = TcpStream::connect(addr).unwrap();
        let ours = greeting(id, 5, |bytes| bytes[16..24].copy_from_slice(&incarnation.to_le_bytes()));
        stream.write_all(&ours).unwrap();
        let mut answer = [0; 64];
        stream.read_exact(&mut answer).unwrap();
        answer
    });
    answer.await[6]
}

#[test]
fn a_joining_server_cannot_take_the_id_of_a_linked_peer() {
    on_executor(|| async {
        let ((listen1, addr1), (listen5, addr5)) = (port(), port());
        let one = start(open(1, listen1, &[(5, addr5)]));
        let five = start(open(5, listen5, &[(1, addr1)]));
        five.expect(Seen::Up(1, incarnation(1))).await;
        one.expect(Seen::Up(5, incarnation(5))).await;
        assert_eq!(refusal(addr5, 1, 100).await, 3);
        let linked = format!("already connected from {addr1}");
        let told = || five.links.handshake_failures().join("\n");
        wait_until(&linked, told, |all| all.contains(&linked)).await;
        assert_eq!(refusal(addr5, 1, incarnation(1)).await, 6, "this server connects to that process");
        assert!(one.nothing_seen() && five.nothing_seen());
    });
}

#[test]
fn a_server_that_awaits_its_peer_does_not_dial_it() {
    on_executor(|| async {
        let ((listen1, addr1), (listen2, addr2), (listen3, addr3)) = (port(), port(), port());
        let one = start(config(1, listen1, &[(2, port().1)]));
        let two = start(config(2, listen2, &[(1, addr1), (3, addr3)]));
        two.links.set_awaited_peers([ONE].into_iter().collect());
        // Server 2 dials the higher ID later than it would have dialled the lower one.
        let three = start(open(3, listen3, &[]));
        three.expect(Seen::Up(2, incarnation(2))).await;
        two.expect(Seen::Up(3, incarnation(3))).await;
        assert!(one.nothing_seen());
        one.links.set_peers(list(&[(2, addr2)]));
        linked(&one, &two).await;
    });
}

#[test]
fn the_process_at_the_listed_address_takes_the_link_from_a_copy() {
    on_executor(|| async {
        let ((listen1, addr1), (listen2, addr2), (elsewhere, _)) = (port(), port(), port());
        let one = start(config(1, listen1, &[(2, addr2)]));
        one.links.set_awaited_peers([TWO].into_iter().collect());
        let copy = start(LinksConfig { incarnation: 77, ..config(2, elsewhere, &[(1, addr1)]) });
        one.expect(Seen::Up(2, 77)).await;
        let two = start(config(2, listen2, &[(1, addr1)]));
        assert_eq!(one.down(2).await, LinkDown::Replaced);
        linked(&one, &two).await;
        copy.refused(1, "id").await;
        exchange(&one, &two).await;
    });
}

#[test]
fn a_peer_is_reached_at_another_address_and_port_when_one_fails() {
    on_executor(|| async {
        let ((listen_a, addr_a), (listen_b, addr_b), (listen2, addr2)) = (port(), port(), port());
        let again_b = listen_b.try_clone().unwrap();
        let mut settings = config(1, listen_a, &[(2, addr2)]);
        settings.listen.push(listen_b);
        let one = start(settings);
        let both: PeerAddress = format!("{addr_a}|{addr_b}").parse().unwrap();
        let two = start(LinksConfig { peers: vec![(ONE, both)], ..config(2, listen2, &[]) });
        linked(&one, &two).await;
        assert_eq!(remote(&two, ONE), addr_a);
        // Both ports are served.
        let other = blocking(move || greet(addr_b, 2, 1, 7)).await;
        assert_eq!(one.down(2).await, LinkDown::Replaced);
        one.expect(Seen::Up(2, 7)).await;
        drop(other);
        one.links.stop();
        one.task.await;
        two.down(1).await;
        // The first address is gone.
        let one = start(config(1, again_b, &[(2, addr2)]));
        linked(&one, &two).await;
        assert_eq!(remote(&two, ONE), addr_b);
    });
}

#[test]
fn the_name_in_a_certificate_counts_only_for_listed_servers() {
    on_executor(|| async {
        let (ours, foreign) = (Authority::new(), Authority::new());
        let ((listen1, addr1), (listen2, addr2), (listen3, _)) = (port(), port(), port());
        let with_tls = |settings: LinksConfig, host: &str, authority: &Authority| {
            let endpoint = TlsEndpoint::new(authority.terms(host, &ours, true));
            LinksConfig { tls: Some(LinkTls { endpoint, dial: true, accept: ListenerProtocol::Tls }), ..settings }
        };
        let one = start(with_tls(open(1, listen1, &[]), "127.0.0.1", &ours));
        let two = start(with_tls(open(2, listen2, &[(1, addr1)]), "elsewhere", &ours));
        let stranger = start(with_tls(open(3, listen3, &[(1, addr1)]), "127.0.0.1", &foreign));
        linked(&one, &two).await;
        stranger.refused(1, "rejected this server's certificate").await;
        one.links.set_peers(list(&[(2, addr2)]));
        exchange(&one, &two).await;
        one.links.disconnect(TWO);
        assert_eq!((one.down(2).await, two.down(1).await), (LinkDown::Dropped, LinkDown::Closed));
        two.refused(1, "this server's certificate does not match the host").await;
        assert!(one.nothing_seen() && two.nothing_seen() && stranger.nothing_seen());
    });
}
