//! Links that speak TLS: messages pass as without it, and servers without the right certificate are refused.

use crate::peers::Authority;
use crate::peers::{Seen, Server, batch, blocking, config, greeting, incarnation, on_executor, port, start};
use ringkeeper_net::links::{LinkDown, LinkTls, LinksConfig, Tail};
use ringkeeper_net::{ListenerProtocol, TlsConfig, TlsEndpoint};
use ringkeeper_protocol::ids::ServerId;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;

const ONE: ServerId = ServerId(1);
const TWO: ServerId = ServerId(2);
const HOST: &str = "127.0.0.1";
/// Timeout of reads: bytes that have not come by then never come.
const PATIENCE: Duration = Duration::from_secs(60);
/// Longer than any test takes.
const NEVER: Duration = Duration::from_secs(3600);

/// TLS settings of the server that is connected to, and of the one that connects.
struct Sides {
    accept: (TlsConfig, ListenerProtocol),
    /// Terms, and true if it speaks TLS to the other one.
    dial: (TlsConfig, bool),
}

impl Sides {
    /// Both sides have certificates that the other one trusts.
    fn trusting() -> Sides {
        let authority = Authority::new();
        let terms = || authority.terms(HOST, &authority, true);
        Sides { accept: (terms(), ListenerProtocol::Tls), dial: (terms(), true) }
    }

    fn start(self) -> (Server, Server) {
        let ((listen1, addr1), (listen2, addr2)) = (port(), port());
        let all = [(1, addr1), (2, addr2)];
        let side = |own, listen, terms, dial, accept| with_tls(own, listen, &all, terms, dial, accept);
        let one = side(1, listen1, self.accept.0, true, self.accept.1);
        let two = side(2, listen2, self.dial.0, self.dial.1, ListenerProtocol::Tls);
        (start(one), start(two))
    }

    /// Starts both, and waits for the link.
    async fn linked(self) -> (Server, Server) {
        let (one, two) = self.start();
        one.expect(Seen::Up(2, incarnation(2))).await;
        two.expect(Seen::Up(1, incarnation(1))).await;
        (one, two)
    }

    /// Starts both, which get no link; the one that connects learns the reason.
    async fn apart(self, why: &str) {
        let (one, two) = self.start();
        two.refused(1, why).await;
        assert!(one.nothing_seen() && two.nothing_seen(), "{why}");
    }
}

fn with_tls(
    own: u8,
    listen: TcpListener,
    all: &[(u8, SocketAddr)],
    terms: TlsConfig,
    dial: bool,
    accept: ListenerProtocol,
) -> LinksConfig {
    let tls = Some(LinkTls { endpoint: TlsEndpoint::new(terms), dial, accept });
    LinksConfig { tls, ..config(own, listen, all) }
}

#[test]
fn messages_of_all_sizes_pass_in_order() {
    on_executor(|| async {
        let (one, two) = Sides::trusting().linked().await;
        let long: Arc<[u8]> = (0..6_000_000u32).map(|n| (n / 251) as u8).collect();
        let batch = batch(7, 3, &[9; 40_000]);
        for n in 0..60u8 {
            let tail = || match n % 4 {
                0 => Tail::None,
                1 => Tail::Shared(vec![n; n.into()].into()),
                2 => Tail::Batch(Arc::clone(&batch)),
                _ if n == 23 => Tail::Shared(Arc::clone(&long)),
                _ => Tail::Shared(vec![n; 3000].into()),
            };
            assert!(one.links.send(TWO, &[n; 100], tail()) && two.links.send(ONE, &vec![n; n as usize * 500], tail()));
            if n % 7 == 0 {
                one.links.flush();
                two.links.flush();
            }
        }
        one.links.flush();
        two.links.flush();
        for n in 0..60u8 {
            let ((head1, tail1), (head2, tail2)) = (two.message(1).await, one.message(2).await);
            assert_eq!((head1, head2), (vec![n; 100], vec![n; n as usize * 500]));
            assert_eq!(tail1, tail2);
            let expected = match n % 4 {
                0 => None,
                1 => Some(vec![n; n.into()]),
                2 => Some(batch.as_bytes().to_vec()),
                _ if n == 23 => Some(long.to_vec()),
                _ => Some(vec![n; 3000]),
            };
            assert_eq!(tail1, expected, "message {n}");
        }
    });
}

#[test]
fn unified_port_accepts_tls_and_plaintext_peers() {
    on_executor(|| async {
        for dial in [false, true] {
            let mut sides = Sides::trusting();
            (sides.accept.1, sides.dial.1) = (ListenerProtocol::Either, dial);
            let (one, two) = sides.linked().await;
            two.links.send(ONE, b"with or without", Tail::None);
            two.links.flush();
            assert_eq!(one.message(2).await, (b"with or without".to_vec(), None));
        }
    });
}

#[test]
fn tls_and_plaintext_mismatch_is_reported() {
    on_executor(|| async {
        let mut sides = Sides::trusting();
        sides.dial.1 = false;
        sides.apart("it requires TLS").await;
        let mut sides = Sides::trusting();
        sides.accept.1 = ListenerProtocol::Plain;
        sides.apart("check that it has sslQuorum=true or portUnification=true").await;
    });
}

#[test]
fn untrusted_or_mismatched_certificates_are_rejected() {
    on_executor(|| async {
        let (ours, foreign) = (Authority::new(), Authority::new());
        let good = || ours.terms(HOST, &ours, true);
        let apart = |accept, dial, why: &'static str| {
            Sides { accept: (accept, ListenerProtocol::Tls), dial: (dial, true) }.apart(why)
        };
        apart(good(), ours.terms(HOST, &ours, false), "rejected this server's certificate").await;
        apart(good(), foreign.terms(HOST, &ours, true), "rejected this server's certificate").await;
        apart(foreign.terms(HOST, &ours, true), good(), "issued by an untrusted CA").await;
        let elsewhere = || ours.terms("127.0.0.9", &ours, true);
        apart(elsewhere(), good(), "certificate is for IpAddress(127.0.0.9), but server 1 is at 127.0.0.1").await;
        apart(good(), elsewhere(), "this server's certificate does not match the host").await;
    });
}

#[test]
fn hostname_mismatch_is_accepted_if_verification_is_off() {
    on_executor(|| async {
        let ours = Authority::new();
        let terms = |host, verify_accepted, verify_connected| TlsConfig {
            verify_accepted,
            verify_connected,
            ..ours.terms(host, &ours, true)
        };
        let sides = |accept, dial| Sides { accept: (accept, ListenerProtocol::Tls), dial: (dial, true) };
        sides(terms(HOST, false, true), terms("somewhere", true, true)).linked().await;
        sides(terms("somewhere", true, true), terms(HOST, true, false)).linked().await;
    });
}

#[test]
fn renewed_certificate_applies_to_the_next_link() {
    on_executor(|| async {
        let (ours, foreign) = (Authority::new(), Authority::new());
        let ((listen1, addr1), (listen2, addr2)) = (port(), port());
        let all = [(1, addr1), (2, addr2)];
        let good = || ours.terms(HOST, &ours, true);
        let endpoint = TlsEndpoint::new(good());
        let tls = Some(LinkTls { endpoint: endpoint.clone(), dial: true, accept: ListenerProtocol::Tls });
        let one = start(LinksConfig { tls, ..config(1, listen1, &all) });
        let two = start(with_tls(2, listen2, &all, good(), true, ListenerProtocol::Tls));
        one.expect(Seen::Up(2, incarnation(2))).await;
        two.expect(Seen::Up(1, incarnation(1))).await;
        endpoint.replace(foreign.terms(HOST, &ours, true));
        two.links.send(ONE, b"still there", Tail::None);
        two.links.flush();
        assert_eq!(one.message(2).await.0, b"still there");
        one.links.disconnect(TWO);
        two.down(1).await;
        two.refused(1, "issued by an untrusted CA").await;
    });
}

/// Connects with TLS as a server would, but sends no greeting.
fn connected(config: Arc<ClientConfig>, addr: SocketAddr) -> StreamOwned<ClientConnection, TcpStream> {
    let session = ClientConnection::new(config, ServerName::try_from(HOST).unwrap()).unwrap();
    let stream = TcpStream::connect(addr).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    StreamOwned::new(session, stream)
}

/// The beginning of a handshake, and no more.
fn stall(addr: SocketAddr) -> TcpStream {
    let mut stream = TcpStream::connect(addr).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream.write_all(&[0x16, 3, 1, 2, 0, 1]).unwrap();
    stream
}

/// Waits until the other side has ended the connection.
async fn ended(mut stream: TcpStream) {
    let end = blocking(move || io::copy(&mut stream, &mut io::sink())).await;
    let reset = end.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::ConnectionReset);
    assert!(reset || end.is_ok(), "{end:?}");
}

#[test]
fn stalled_handshakes_do_not_block_peers_and_are_closed() {
    on_executor(|| async {
        let authority = Authority::new();
        let ((listen1, addr1), (listen2, addr2)) = (port(), port());
        let all = [(1, addr1), (2, addr2)];
        let terms = |handshake_timeout| TlsConfig { handshake_timeout, ..authority.terms(HOST, &authority, true) };
        let one = start(with_tls(1, listen1, &all, terms(NEVER), true, ListenerProtocol::Either));
        let mut stalled = blocking(move || (0..100).map(|_| stall(addr1)).collect::<Vec<_>>()).await;
        let two = start(with_tls(2, listen2, &all, terms(Duration::from_secs(1)), true, ListenerProtocol::Tls));
        one.expect(Seen::Up(2, incarnation(2))).await;
        two.expect(Seen::Up(1, incarnation(1))).await;
        // Server 1 has too many stalled handshakes, and ends the oldest. Server 2 ends each at its deadline.
        ended(stalled.remove(0)).await;
        ended(blocking(move || stall(addr2)).await).await;
    });
}

#[test]
fn silent_peer_times_out_after_tls_handshake() {
    on_executor(|| async {
        let authority = Authority::new();
        let (listen, addr) = port();
        let terms = TlsConfig { handshake_timeout: NEVER, ..authority.terms(HOST, &authority, true) };
        let connect = terms.connect.clone().unwrap();
        let mut settings = with_tls(1, listen, &[(9, addr)], terms, true, ListenerProtocol::Tls);
        settings.limits.hello_timeout = Duration::from_secs(1);
        let _server = start(settings);
        let stream = blocking(move || {
            let mut stream = connected(connect, addr);
            stream.conn.complete_io(&mut stream.sock).unwrap();
            stream.sock
        });
        ended(stream.await).await;
    });
}

/// Server 1 is none: it ends the connection in the middle of the handshake, or falls silent there.
#[test]
fn dialling_server_reports_a_closed_or_timed_out_tls_handshake() {
    on_executor(|| async {
        for (ends, why) in
            [(true, "closed the connection during the TLS handshake"), (false, "TLS handshake with the peer timed out")]
        {
            let authority = Authority::new();
            let ((listen1, addr1), (listen2, addr2)) = (port(), port());
            let all = [(1, addr1), (2, addr2)];
            let terms = TlsConfig {
                handshake_timeout: if ends { PATIENCE } else { Duration::from_millis(50) },
                ..authority.terms(HOST, &authority, true)
            };
            let two = start(with_tls(2, listen2, &all, terms, true, ListenerProtocol::Tls));
            let held = blocking(move || {
                let (mut stream, _) = listen1.accept().unwrap();
                let mut first = [0; 1];
                stream.read_exact(&mut first).unwrap();
                assert_eq!(first, [0x16]);
                (listen1, (!ends).then_some(stream))
            })
            .await;
            two.refused(1, why).await;
            drop(held);
        }
    });
}

#[test]
fn tampered_tls_record_closes_only_the_link() {
    on_executor(|| async {
        let authority = Authority::new();
        let (listen, addr) = port();
        let terms = authority.terms(HOST, &authority, true);
        let connect = terms.connect.clone().unwrap();
        let server = start(with_tls(1, listen, &[(9, addr)], terms, true, ListenerProtocol::Tls));
        let mut peer = blocking(move || {
            let mut stream = connected(connect, addr);
            stream.write_all(&greeting(9, 1, |_| {})).unwrap();
            stream.read_exact(&mut [0; 64]).unwrap();
            stream
        })
        .await;
        server.expect(Seen::Up(9, incarnation(9))).await;
        server.links.send(ServerId(9), b"", Tail::Shared(vec![1; 32 << 20].into()));
        server.links.flush();
        assert!(server.links.queued_bytes(ServerId(9)) > 0, "so that something waits to be encrypted");
        peer.sock.write_all(&[&[0x17, 3, 3, 0, 40][..], &[7; 40]].concat()).unwrap();
        assert!(matches!(server.down(9).await, LinkDown::Tls(why) if why.contains("decrypt")));
        drop(peer);
    });
}
