//! Servers that log in to each other: which ones get a link, and which are refused.

use crate::peers::{
    Seen, Server, blocking, config, greeting, incarnation, on_executor, port, read_rest, start_logging_in,
};
use ringkeeper_net::links::{LinkSasl, LinksConfig, PeerAuthenticator, Tail};
use ringkeeper_protocol::sasl::scram::{Scram, ScramLogin};
use ringkeeper_protocol::sasl::{Exchange, Initiator, Mechanism};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;

/// Lets one user in, and logs in with a password.
#[derive(Debug)]
struct Password {
    users: Scram,
    own: &'static str,
    /// Users that are servers.
    servers: &'static [&'static str],
}

impl PeerAuthenticator for Password {
    fn accept(&self) -> Box<dyn Exchange> {
        self.users.begin("theirs".to_owned())
    }

    fn authorize(&self, principal: &str, hosts: &[String]) -> Result<(), String> {
        // The host of a guest is not known.
        assert!(hosts.is_empty() || hosts == ["127.0.0.1"]);
        if self.servers.contains(&principal) { Ok(()) } else { Err("and no server".to_owned()) }
    }

    fn initiate(&self, hosts: &[String]) -> Result<Box<dyn Initiator>, String> {
        assert_eq!(hosts, ["127.0.0.1"]);
        Ok(Box::new(ScramLogin::new("zk", self.own, "ours".to_owned())))
    }
}

fn sasl(own: &'static str, dial: bool, required: bool) -> Option<LinkSasl> {
    let users = ["zk", "alice"].map(|user| (user.to_owned(), "secret".to_owned()));
    let login = Arc::new(Password { users: Scram::new(users, [7; 32]), own, servers: &["zk"] });
    Some(LinkSasl { authenticator: login, dial, required })
}

fn two(one: Option<LinkSasl>, two: Option<LinkSasl>) -> (Server, Server) {
    let ((listen1, addr1), (listen2, addr2)) = (port(), port());
    let all = [(1, addr1), (2, addr2)];
    (start_logging_in(config(1, listen1, &all), one), start_logging_in(config(2, listen2, &all), two))
}

#[test]
fn servers_are_linked_once_one_has_logged_in() {
    on_executor(|| async {
        let off = || None;
        let (able, dials, insists) =
            (|| sasl("secret", false, false), || sasl("secret", true, false), || sasl("secret", true, true));
        // Each pair occurs while an ensemble is changed over.
        for (accepts, connects) in
            [(off(), able()), (able(), off()), (able(), dials()), (dials(), able()), (insists(), dials())]
        {
            let (one, two) = two(accepts, connects);
            one.expect(Seen::Up(2, incarnation(2))).await;
            two.expect(Seen::Up(1, incarnation(1))).await;
            two.links.send(ringkeeper_protocol::ids::ServerId(1), b"hello", Tail::Shared(vec![7; 100_000].into()));
            two.links.flush();
            assert_eq!(one.message(2).await, (b"hello".to_vec(), Some(vec![7; 100_000])));
        }
    });
}

#[test]
fn a_guest_logs_in_too() {
    on_executor(|| async {
        for (password, lower_is_guest) in [("secret", true), ("secret", false), ("guess", true)] {
            let ((listen1, addr1), (listen2, addr2)) = (port(), port());
            let (list1, list2) = if lower_is_guest { (vec![(2, addr2)], vec![]) } else { (vec![], vec![(1, addr1)]) };
            let open = |own, listen, list: &[_]| LinksConfig { allows_non_members: true, ..config(own, listen, list) };
            let one = start_logging_in(open(1, listen1, &list1), sasl(password, true, true));
            let two = start_logging_in(open(2, listen2, &list2), sasl("secret", true, true));
            if password == "guess" {
                one.refused(2, "the peer rejected this server's SASL authentication").await;
                assert!(one.nothing_seen() && two.nothing_seen());
                continue;
            }
            one.expect(Seen::Up(2, incarnation(2))).await;
            two.expect(Seen::Up(1, incarnation(1))).await;
        }
    });
}

#[test]
fn missing_or_wrong_sasl_credentials_prevent_a_link() {
    on_executor(|| async {
        for (accepts, connects, why) in [
            (sasl("secret", true, true), None, "it requires SASL authentication"),
            (sasl("secret", true, true), sasl("secret", false, false), "it requires SASL authentication"),
            (None, sasl("secret", true, false), "it does not have SASL authentication enabled"),
            (
                sasl("secret", true, true),
                sasl("guess", true, true),
                "the peer rejected this server's SASL authentication",
            ),
        ] {
            let (one, two) = two(accepts, connects);
            two.refused(1, why).await;
            assert!(one.nothing_seen() && two.nothing_seen(), "{why}");
        }
    });
}

fn frame(status: u8, token: &[u8]) -> Vec<u8> {
    [&[status, 0, 0, 0], &(token.len() as u32).to_le_bytes()[..], token].concat()
}

fn token(stream: &mut TcpStream) -> (u8, Vec<u8>) {
    let mut head = [0; 8];
    stream.read_exact(&mut head).unwrap();
    let mut token = vec![0; u32::from_le_bytes(head[4..].try_into().unwrap()) as usize];
    stream.read_exact(&mut token).unwrap();
    (head[0], token)
}

/// Greets as server 2, which wants to log in.
fn greeted(addr: SocketAddr) -> TcpStream {
    let mut stream = TcpStream::connect(addr).unwrap();
    stream.write_all(&greeting(2, 1, |bytes| bytes[7] = 1)).unwrap();
    let mut theirs = [0; 64];
    stream.read_exact(&mut theirs).unwrap();
    assert_eq!((theirs[6], theirs[7]), (0, 1));
    stream
}

/// Sends these tokens, each after the answer to the one before. Returns the last status, unless the other side just
/// closes.
fn say(addr: SocketAddr, tokens: &[&[u8]]) -> Option<u8> {
    let mut stream = greeted(addr);
    for (place, each) in tokens.iter().enumerate() {
        stream.write_all(each).unwrap();
        if place + 1 < tokens.len() {
            assert_eq!(token(&mut stream).0, 0);
        }
    }
    let rest = read_rest(&mut stream);
    rest.first().copied()
}

#[test]
fn replayed_or_malformed_sasl_frames_are_rejected() {
    on_executor(|| async {
        let ((listen, addr), (_, other)) = (port(), port());
        let one = start_logging_in(config(1, listen, &[(1, addr), (2, other)]), sasl("secret", true, true));
        // A valid exchange, recorded.
        let recorded = blocking(move || {
            let (mut login, mut stream) = (ScramLogin::new("zk", "secret", "ours".to_owned()), greeted(addr));
            let first = frame(0, &login.answer(b"").unwrap());
            stream.write_all(&first).unwrap();
            let last = frame(0, &login.answer(&token(&mut stream).1).unwrap());
            stream.write_all(&last).unwrap();
            assert_eq!(token(&mut stream).0, 1);
            (first, last)
        })
        .await;
        one.expect(Seen::Up(2, incarnation(2))).await;
        one.down(2).await;
        let (first, last) = recorded;
        blocking(move || {
            // Alice has a valid password, and is no server.
            let mut alice = ScramLogin::new("alice", "secret", "ours".to_owned());
            let mut stream = greeted(addr);
            stream.write_all(&frame(0, &alice.answer(b"").unwrap())).unwrap();
            let challenge = token(&mut stream).1;
            stream.write_all(&frame(0, &alice.answer(&challenge).unwrap())).unwrap();
            assert_eq!(token(&mut stream), (2, Vec::new()), "alice");

            assert_eq!(say(addr, &[&last]), Some(2), "the end before the beginning");
            assert_eq!(say(addr, &[&first, &first]), Some(2), "the beginning twice");
            assert_eq!(say(addr, &[&frame(1, b"")]), Some(2), "whoever logs in does not say that he has");
            assert_eq!(say(addr, &[&[0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff]]), None, "an impossible length");
            // Its rest may close the connection before its first frame is checked.
            let status = say(addr, &[&crate::peers::message(b"head", b"")]);
            assert!(matches!(status, None | Some(2)), "a message in the place of a login: {status:?}");
        })
        .await;
        assert!(one.nothing_seen());
    });
}
