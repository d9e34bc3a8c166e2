//! Address hints: servers whose names resolve to outdated addresses find each other through a third server.

use crate::peers::{
    Seen, Server, blocking, config, greeting, incarnation, on_executor, port, read_rest, start, wait_until,
};
use ringkeeper_net::links::LinksConfig;
use ringkeeper_protocol::ids::ServerId;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

/// Returns an entry with the port of `addr`, and a name that resolves without DNS to 127.0.0.9, where nothing listens.
fn outdated(addr: SocketAddr) -> String {
    format!("127.9:{}", addr.port())
}

fn with_entries(own: u8, listen: TcpListener, entries: &[(u8, String)]) -> LinksConfig {
    let peers = entries.iter().map(|(id, entry)| (ServerId(*id), entry.parse().unwrap())).collect();
    LinksConfig { peers, ..config(own, listen, &[]) }
}

async fn wait_for_link(server: &Server, peer: u8) {
    wait_until("a link", || server.links.is_up(ServerId(peer)).to_string(), |is_up| is_up == "true").await;
}

fn hint(server: u8, addr: SocketAddr, incarnation: u64, entry: &str) -> Vec<u8> {
    let SocketAddr::V4(addr) = addr else { unreachable!("the tests use IPv4") };
    let crc = crc32c::crc32c(entry.as_bytes()).to_le_bytes();
    let ip = addr.ip().to_ipv6_mapped().octets();
    [&[server][..], &ip, &addr.port().to_le_bytes(), &incarnation.to_le_bytes(), &crc].concat()
}

fn hints_message(head: &[u8]) -> Vec<u8> {
    let envelope = [head.len() as u32, 0, 2].map(u32::to_le_bytes).concat();
    let crc = crc32c::crc32c(&[&envelope, head].concat());
    [&envelope[..], &crc.to_le_bytes(), head].concat()
}

/// Connects as server `sender`.
async fn connect(addr: SocketAddr, sender: u8, receiver: u8) -> TcpStream {
    blocking(move || {
        let mut stream = TcpStream::connect(addr).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        stream.write_all(&greeting(sender, receiver, |_| {})).unwrap();
        stream.read_exact(&mut [0; 64]).unwrap();
        stream
    })
    .await
}

/// Reads a list of hints, and returns the servers in it.
async fn hinted_servers(stream: &TcpStream) -> Vec<u8> {
    let mut stream = stream.try_clone().unwrap();
    blocking(move || {
        let mut envelope = [0; 16];
        stream.read_exact(&mut envelope).unwrap();
        assert_eq!(envelope[8], 2);
        let mut head = vec![0; envelope[0].into()];
        stream.read_exact(&mut head).unwrap();
        head.into_iter().step_by(31).collect()
    })
    .await
}

#[test]
fn two_servers_with_outdated_addresses_of_each_other_get_a_link() {
    on_executor(|| async {
        let ((listen1, addr1), (listen2, addr2), (listen3, addr3)) = (port(), port(), port());
        let entries = [(1, addr1.to_string()), (2, outdated(addr2)), (3, outdated(addr3))];
        let _one = start(with_entries(1, listen1, &entries));
        let (two, three) = (start(with_entries(2, listen2, &entries)), start(with_entries(3, listen3, &entries)));
        wait_for_link(&two, 3).await;
        wait_for_link(&three, 2).await;
        assert_eq!([two.links.handshake_failures(), three.links.handshake_failures()].concat(), [""; 0]);
    });
}

#[test]
fn only_direct_links_of_members_are_reported_and_only_to_members() {
    on_executor(|| async {
        let (listen, addr) = port();
        let entries = [2, 3, 4, 5].map(|id| (id, outdated(addr)));
        let one = start(LinksConfig { allows_non_members: true, ..with_entries(1, listen, &entries) });
        let receiver = connect(addr, 2, 1).await;
        assert_eq!(hinted_servers(&receiver).await, [1]);
        let translated = SocketAddr::from((Ipv4Addr::new(127, 0, 0, 9), addr.port()));
        let mut senders = Vec::new();
        for (id, announced) in [(9, addr), (4, translated), (3, addr)] {
            let mut sender = connect(addr, id, 1).await;
            sender.write_all(&hints_message(&hint(id, announced, incarnation(id), ""))).unwrap();
            senders.push(sender);
        }
        assert_eq!(hinted_servers(&receiver).await, [1, 3]);
        senders.pop();
        assert_eq!(hinted_servers(&receiver).await, [1], "a hint ends with its link");
        one.links.set_awaited_peers([ServerId(3)].into_iter().collect());
        assert_eq!(hinted_servers(&receiver).await, [], "a possible copy attracts no connections");
        one.links.stop();
        let mut guest = senders.remove(0);
        assert_eq!(blocking(move || read_rest(&mut guest)).await, []);
    });
}

#[test]
fn hints_from_guests_about_awaited_peers_or_for_other_entries_are_not_followed() {
    on_executor(|| async {
        let ((listen, addr), ports) = (port(), [port(), port(), port(), port()]);
        let mut entries: Vec<(u8, String)> = (1..).zip(&ports).map(|(id, port)| (id, outdated(port.1))).collect();
        let about = |id: u8, entry: &str| hint(id, ports[usize::from(id) - 1].1, incarnation(id), entry);
        let from_guest = about(1, &entries[0].1);
        let from_member = [about(2, &entries[1].1), about(3, "clone3:2888"), about(4, &entries[3].1)].concat();
        entries.push((8, outdated(addr)));
        let server = start(LinksConfig { allows_non_members: true, ..with_entries(7, listen, &entries) });
        server.links.set_awaited_peers([ServerId(2)].into_iter().collect());
        let (mut guest, mut member) = (connect(addr, 9, 7).await, connect(addr, 8, 7).await);
        guest.write_all(&hints_message(&from_guest)).unwrap();
        member.write_all(&hints_message(&from_member)).unwrap();
        // The others would be due before the second attempt at the valid hint.
        let [ignored @ .., (valid, _)] = ports;
        blocking(move || (0..2).for_each(|_| drop(valid.accept().unwrap()))).await;
        for (listener, _) in ignored {
            listener.set_nonblocking(true).unwrap();
            assert!(listener.accept().is_err());
        }
        assert_eq!(server.links.handshake_failures(), [""; 0]);
    });
}

#[test]
fn another_process_at_a_hinted_address_gets_no_link_and_reports_nothing() {
    on_executor(|| async {
        let ((listen2, addr2), (listen3, addr3)) = (port(), port());
        let entries = [(2, outdated(addr2)), (3, outdated(addr3)), (4, outdated(addr3))];
        let (three, mut member) = (start(with_entries(3, listen3, &entries)), connect(addr3, 4, 3).await);
        member.write_all(&hints_message(&hint(2, addr2, 77, &entries[0].1))).unwrap();
        // An ensemble of the same name has taken over the address. The test relays one attempt to its server 2.
        let (elsewhere, other_addr) = port();
        let other = start(with_entries(2, elsewhere, &entries));
        let relay = move || {
            let (mut attempt, mut bytes) = (listen2.accept().unwrap().0, [0; 64]);
            attempt.read_exact(&mut bytes).unwrap();
            let mut onward = TcpStream::connect(other_addr).unwrap();
            onward.write_all(&bytes).unwrap();
            assert_eq!(onward.read(&mut bytes).unwrap(), 0, "closed without a response");
            drop(attempt);
            // The next attempt shows that the failure has been handled.
            listen2.accept().unwrap()
        };
        let _attempt = blocking(relay).await;
        assert!(other.nothing_seen());
        assert_eq!([other.links.handshake_failures(), three.links.handshake_failures()].concat(), [""; 0]);
    });
}

#[test]
fn a_link_at_a_hinted_address_is_not_at_the_listed_address() {
    on_executor(|| async {
        let ((listen2, addr2), (listen3, addr3)) = (port(), port());
        let entries = [(2, outdated(addr2)), (3, outdated(addr3)), (4, outdated(addr3))];
        let (two, three) = (start(with_entries(2, listen2, &entries)), start(with_entries(3, listen3, &entries)));
        let mut member = connect(addr3, 4, 3).await;
        member.write_all(&hints_message(&hint(2, addr2, incarnation(2), &entries[0].1))).unwrap();
        wait_for_link(&three, 2).await;
        wait_for_link(&two, 3).await;
        assert_eq!(three.is_at_listed_address(2), Some(false));
    });
}

#[test]
fn malformed_hints_are_ignored() {
    on_executor(|| async {
        let (listen, addr) = port();
        let server = start(config(1, listen, &[(8, addr), (9, addr)]));
        let mut peer = connect(addr, 9, 1).await;
        server.expect(Seen::Up(9, incarnation(9))).await;
        for head in [vec![1; 30], vec![1; 62], vec![1; 31 * 257]] {
            peer.write_all(&hints_message(&head)).unwrap();
        }
        peer.write_all(&crate::peers::message(b"next", b"")).unwrap();
        assert_eq!(server.message(9).await, (b"next".to_vec(), None));
    });
}

#[test]
fn an_unanswered_attempt_delays_neither_the_peers_connection_nor_a_hint() {
    on_executor(|| async {
        for is_hinted in [false, true] {
            let ((listen2, addr2), (listen3, addr3)) = (port(), port());
            // A full accept queue drops SYNs, and the attempt has no timeout that the test could reach.
            let old_address = SocketAddr::from((Ipv4Addr::new(127, 0, 0, 9), addr2.port()));
            let full = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).unwrap();
            full.bind(&old_address.into()).and_then(|()| full.listen(0)).unwrap();
            let _queued = TcpStream::connect(old_address).unwrap();
            let entries = [(2, outdated(addr2)), (4, outdated(addr3))];
            let mut settings = with_entries(3, listen3, &entries);
            settings.limits.connect_timeout = Duration::from_secs(3600);
            let (three, mut member) = (start(settings), connect(addr3, 4, 3).await);
            let entry = if is_hinted { outdated(addr3) } else { addr3.to_string() };
            let _two = start(with_entries(2, listen2, &[(3, entry)]));
            if is_hinted {
                member.write_all(&hints_message(&hint(2, addr2, incarnation(2), &entries[0].1))).unwrap();
            }
            wait_for_link(&three, 2).await;
        }
    });
}
