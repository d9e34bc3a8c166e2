//! Servers whose links only record events, all on one executor, and peers made of bare sockets.

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use ringkeeper_certificates::authority_verifier;
use ringkeeper_net::links::{Handshake, LinkDown, LinkLimits, LinkSasl, LinkService, Links, LinksConfig, PeerAddress};
use ringkeeper_net::{Signal, TlsConfig};
use ringkeeper_protocol::frame::{self, FrameBatch, FrameBuf, FrameHeader};
use ringkeeper_protocol::ids::{ServerId, SessionId, Tag, WallMs, Zxid};
use ringkeeper_protocol::link_rules::EnsembleKey;
use ringkeeper_runtime::{Executor, Runtime};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::pin;
use std::rc::{Rc, Weak};
use std::sync::{Arc, Mutex};
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};

pub const ENSEMBLE: &str = "test";

/// Event that a server's links have reported.
#[derive(Clone, PartialEq, Debug)]
pub enum Seen {
    Up(u8, u64),
    Message(u8, Vec<u8>, Option<Vec<u8>>),
    Down(u8, LinkDown),
}

type Hook = Box<dyn Fn(&Links, u8, &[u8])>;

/// Records all events; a hook may answer messages at once.
#[derive(Default)]
struct Recorder {
    seen: RefCell<VecDeque<Seen>>,
    something: Signal,
    links: OnceCell<Weak<Links>>,
    hook: OnceCell<Hook>,
    partial_messages: std::cell::Cell<usize>,
    at_listed_address: RefCell<BTreeMap<u8, bool>>,
    former_ensembles: RefCell<BTreeMap<u8, u64>>,
    may_vote: RefCell<BTreeMap<u8, bool>>,
    key: std::cell::Cell<Option<EnsembleKey>>,
}

impl LinkService for Recorder {
    fn up(&self, peer: ServerId, handshake: Handshake) {
        self.seen.borrow_mut().push_back(Seen::Up(peer.0, handshake.incarnation));
        self.at_listed_address.borrow_mut().insert(peer.0, handshake.is_at_listed_address);
        self.may_vote(peer, handshake.may_vote);
    }

    fn may_vote(&self, peer: ServerId, may_vote: bool) {
        self.may_vote.borrow_mut().insert(peer.0, may_vote);
    }

    fn key_changed(&self, key: EnsembleKey) {
        self.key.set(Some(key));
    }

    fn message(&self, peer: ServerId, head: &[u8], tail: Option<FrameBuf>) {
        let tail = tail.map(|tail| {
            assert!(tail.as_ptr().addr().is_multiple_of(frame::ALIGN) && !tail.is_empty());
            tail.to_vec()
        });
        self.seen.borrow_mut().push_back(Seen::Message(peer.0, head.to_vec(), tail));
        if let Some(hook) = self.hook.get() {
            hook(&self.links.get().unwrap().upgrade().unwrap(), peer.0, head);
        }
    }

    fn partial_message(&self, _: ServerId) {
        self.partial_messages.update(|count| count + 1);
    }

    fn down(&self, peer: ServerId, why: &LinkDown) {
        self.seen.borrow_mut().push_back(Seen::Down(peer.0, why.clone()));
    }

    fn address_answered(&self, peer: ServerId, former_ensemble: Option<u64>) {
        self.former_ensembles.borrow_mut().extend(former_ensemble.map(|ensemble| (peer.0, ensemble)));
    }

    fn received(&self) {
        self.something.raise();
    }
}

/// A server that runs on the executor of the test.
pub struct Server {
    pub links: Rc<Links>,
    pub task: ringkeeper_runtime::Task<()>,
    recorder: Rc<Recorder>,
}

pub fn on_executor<F: Future<Output = ()> + 'static>(test: impl FnOnce() -> F + Send + 'static) {
    let body = move || async move {
        let ticking = async {
            loop {
                ringkeeper_runtime::sleep(Duration::from_millis(5)).await;
            }
        };
        ringkeeper_runtime::spawn_local(ticking).detach();
        test().await;
    };
    Executor::start(Runtime::Epoll, "test", body).expect("an executor").join().expect("the test passes");
}

/// A free port, and a listening socket on it.
pub fn port() -> (TcpListener, SocketAddr) {
    let listener = ringkeeper_net::listen((Ipv4Addr::LOCALHOST, 0).into(), 64).unwrap();
    let addr = listener.local_addr().unwrap();
    (listener, addr)
}

/// A listening socket on a port that one had before.
///
/// A process that another test has just started holds the port until it runs its own program.
pub async fn listen_again(addr: SocketAddr) -> TcpListener {
    let start = Instant::now();
    loop {
        match ringkeeper_net::listen(addr, 64) {
            Err(error) if error.kind() == ErrorKind::AddrInUse && start.elapsed() < Duration::from_secs(30) => {
                ringkeeper_runtime::sleep(Duration::from_millis(10)).await;
            }
            listener => return listener.unwrap(),
        }
    }
}

/// Settings of a test's server.
pub fn config(own: u8, listen: TcpListener, peers: &[(u8, SocketAddr)]) -> LinksConfig {
    let peers = peers.iter().map(|(id, addr)| (ServerId(*id), PeerAddress::from(*addr))).collect();
    // A slow peer must not be refused, unless a test says so.
    let long = Duration::from_secs(60);
    let limits = LinkLimits { connect_timeout: long, hello_timeout: long, ..LinkLimits::default() };
    let ensemble = ENSEMBLE.to_owned();
    LinksConfig {
        local_id: ServerId(own),
        ensemble,
        incarnation: incarnation(own),
        listen: vec![listen],
        peers,
        allows_non_members: false,
        seed: 1,
        tls: None,
        limits,
    }
}

pub fn incarnation(id: u8) -> u64 {
    1000 + u64::from(id)
}

pub fn start(config: LinksConfig) -> Server {
    start_with(config, None)
}

/// Starts a server that calls `hook` with each message.
pub fn start_with(config: LinksConfig, hook: Option<Hook>) -> Server {
    start_all(config, None, hook)
}

/// Starts one that logs in to others, or has them log in.
pub fn start_logging_in(config: LinksConfig, sasl: Option<LinkSasl>) -> Server {
    start_all(config, sasl, None)
}

fn start_all(config: LinksConfig, sasl: Option<LinkSasl>, hook: Option<Hook>) -> Server {
    let recorder = Rc::new(Recorder::default());
    let links = Links::new(config, sasl, Rc::clone(&recorder) as Rc<dyn LinkService>).unwrap();
    recorder.links.set(Rc::downgrade(&links)).unwrap();
    if let Some(hook) = hook {
        assert!(recorder.hook.set(hook).is_ok());
    }
    let task = ringkeeper_runtime::spawn_local(Rc::clone(&links).run());
    Server { links, task, recorder }
}

impl Server {
    /// Returns the former ensemble that the server at a peer's listed address has named.
    pub fn former_ensemble_of(&self, peer: u8) -> Option<u64> {
        self.recorder.former_ensembles.borrow().get(&peer).copied()
    }

    /// Returns what was reported about the last link to `peer`.
    pub fn is_at_listed_address(&self, peer: u8) -> Option<bool> {
        self.recorder.at_listed_address.borrow().get(&peer).copied()
    }

    /// Returns what was last reported about `peer`.
    pub fn may_vote(&self, peer: u8) -> Option<bool> {
        self.recorder.may_vote.borrow().get(&peer).copied()
    }

    /// Returns the last key that the server has been given or has created.
    pub fn key(&self) -> Option<EnsembleKey> {
        self.recorder.key.get()
    }

    pub fn partial_messages(&self) -> usize {
        self.recorder.partial_messages.get()
    }

    /// Returns the next event. The test fails if there is none within a minute.
    pub async fn next(&self) -> Seen {
        let mut limit = pin!(ringkeeper_runtime::sleep(Duration::from_secs(60)));
        loop {
            let seen = self.recorder.seen.borrow_mut().pop_front();
            if let Some(seen) = seen {
                return seen;
            }
            let mut event = pin!(self.recorder.something.wait());
            let is_late = poll_fn(|cx| match event.as_mut().poll(cx) {
                Poll::Ready(()) => Poll::Ready(false),
                Poll::Pending => limit.as_mut().poll(cx).map(|()| true),
            });
            assert!(!is_late.await, "no event");
        }
    }

    pub async fn expect(&self, expected: Seen) {
        assert_eq!(self.next().await, expected);
    }

    /// The next message, which must be from `peer`.
    pub async fn message(&self, peer: u8) -> (Vec<u8>, Option<Vec<u8>>) {
        match self.next().await {
            Seen::Message(from, head, tail) if from == peer => (head, tail),
            other => panic!("instead of a message: {}", brief(&other)),
        }
    }

    /// Returns the reason for the end of the link to `peer`, which must be the next event.
    pub async fn down(&self, peer: u8) -> LinkDown {
        match self.next().await {
            Seen::Down(from, why) if from == peer => why,
            other => panic!("instead of the end: {}", brief(&other)),
        }
    }

    /// Waits until the last error on the way to `peer` contains `why`.
    pub async fn refused(&self, peer: u8, why: &str) {
        let last = || self.links.stats(ServerId(peer)).unwrap().last_error.unwrap_or_default();
        wait_until(why, last, |last| last.contains(why)).await;
    }

    pub fn nothing_seen(&self) -> bool {
        self.recorder.seen.borrow().is_empty()
    }
}

fn brief(seen: &Seen) -> String {
    format!("{seen:?}").chars().take(200).collect()
}

/// Waits until `told` returns an expected text.
pub async fn wait_until(what: &str, told: impl Fn() -> String, is_expected: impl Fn(&str) -> bool) {
    let started = Instant::now();
    while !is_expected(&told()) {
        assert!(started.elapsed() < Duration::from_secs(60), "not {what:?}, but {:?}", told());
        ringkeeper_runtime::sleep(Duration::from_millis(5)).await;
    }
}

/// Runs blocking work on a thread of its own.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let shared = Arc::new(Mutex::new((None, None::<Waker>)));
    let theirs = Arc::clone(&shared);
    std::thread::spawn(move || {
        let result = catch_unwind(AssertUnwindSafe(work));
        let waker = {
            let mut shared = theirs.lock().unwrap();
            shared.0 = Some(result);
            shared.1.take()
        };
        waker.inspect(Waker::wake_by_ref);
    });
    let result = poll_fn(|cx| {
        let mut shared = shared.lock().unwrap();
        shared.1 = Some(cx.waker().clone());
        shared.0.take().map_or(Poll::Pending, Poll::Ready)
    });
    result.await.unwrap_or_else(|panic| resume_unwind(panic))
}

/// A batch of `count` frames behind `prev`.
pub fn batch(prev: u64, count: u64, body: &[u8]) -> Arc<FrameBatch> {
    let mut bytes = FrameBuf::new();
    for zxid in prev + 1..=prev + count {
        let header = FrameHeader {
            zxid: Zxid(zxid),
            prev_zxid: Zxid(zxid - 1),
            session: SessionId(7),
            wall: WallMs(8),
            cxid: 9,
            txn_type: 5,
            tag: Tag::NONE,
        };
        frame::encode(&mut bytes, &header, |out| out.extend_from_slice(body));
    }
    Arc::new(FrameBatch::new(bytes))
}

/// Returns a valid greeting of version 10; `change` may spoil it before its checksum is computed.
pub fn greeting(sender: u8, receiver: u8, change: impl FnOnce(&mut [u8; 64])) -> [u8; 64] {
    let mut bytes = [0; 64];
    bytes[..6].copy_from_slice(b"RKPEER");
    bytes[8] = 10;
    bytes[10] = 10;
    bytes[12] = sender;
    bytes[13] = receiver;
    bytes[16..24].copy_from_slice(&incarnation(sender).to_le_bytes());
    bytes[24..24 + ENSEMBLE.len()].copy_from_slice(ENSEMBLE.as_bytes());
    bytes[56..60].copy_from_slice(&crc32c::crc32c(ENSEMBLE.as_bytes()).to_le_bytes());
    change(&mut bytes);
    let crc = crc32c::crc32c(&bytes[..60]);
    bytes[60..64].copy_from_slice(&crc.to_le_bytes());
    bytes
}

/// Returns a valid message.
pub fn message(head: &[u8], tail: &[u8]) -> Vec<u8> {
    let mut envelope = [0; 12];
    envelope[0..4].copy_from_slice(&(head.len() as u32).to_le_bytes());
    envelope[4..8].copy_from_slice(&(tail.len() as u32).to_le_bytes());
    let crc = crc32c::crc32c(&[tail, &envelope, head].concat());
    [&envelope[..], &crc.to_le_bytes(), head, tail].concat()
}

/// Connects as server `sender` and exchanges greetings with `receiver`.
pub fn greet(addr: SocketAddr, sender: u8, receiver: u8, incarnation: u64) -> TcpStream {
    let mut stream = TcpStream::connect(addr).unwrap();
    let ours = greeting(sender, receiver, |bytes| bytes[16..24].copy_from_slice(&incarnation.to_le_bytes()));
    stream.write_all(&ours).unwrap();
    let mut theirs = [0; 64];
    stream.read_exact(&mut theirs).unwrap();
    assert_greets(&theirs, receiver, sender);
    stream
}

/// Checks a server's greeting, whatever port it listens on.
pub fn assert_greets(found: &[u8], sender: u8, receiver: u8) {
    assert_ne!(found[14..16], [0, 0], "it names its port");
    assert_eq!(
        found,
        greeting(sender, receiver, |bytes| {
            bytes[10] = 11;
            bytes[14..16].copy_from_slice(&found[14..16]);
        })
    );
}

/// Returns all bytes until the other side closes; a reset counts as a close.
pub fn read_rest(stream: &mut TcpStream) -> Vec<u8> {
    let (mut rest, mut buffer) = (Vec::new(), [0; 4096]);
    while let Ok(n @ 1..) = stream.read(&mut buffer) {
        rest.extend_from_slice(&buffer[..n]);
    }
    rest
}

// Authorities, and the TLS terms of servers with certificates of theirs.

pub struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    pub fn new() -> Authority {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Authority(
            CertifiedIssuer::self_signed(params, KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap())
                .unwrap(),
        )
    }

    fn issue(&self, host: &str) -> (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>) {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let certificate = CertificateParams::new([host.to_owned()]).unwrap().signed_by(&key, &self.0).unwrap();
        (vec![certificate.der().clone()], PrivateKeyDer::try_from(key.serialize_der()).unwrap())
    }

    fn roots(&self) -> Arc<RootCertStore> {
        let mut roots = RootCertStore::empty();
        roots.add(self.0.der().clone()).unwrap();
        Arc::new(roots)
    }

    /// Returns the terms of a server that has a certificate of this authority for `host`, and trusts the authority
    /// `trusted`. `shows`: it sends its certificate when it connects.
    pub fn terms(&self, host: &str, trusted: &Authority, shows: bool) -> TlsConfig {
        let provider = Arc::new(ringkeeper_net::crypto_provider());
        let (chain, key) = self.issue(host);
        let verifier = WebPkiClientVerifier::builder_with_provider(trusted.roots(), Arc::clone(&provider));
        let accept = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_client_cert_verifier(verifier.build().unwrap())
            .with_single_cert(chain.clone(), key.clone_key())
            .unwrap();
        let connect = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .unwrap()
            .dangerous()
            .with_custom_certificate_verifier(authority_verifier(trusted.roots(), &provider));
        let connect = match shows {
            true => connect.with_client_auth_cert(chain, key).unwrap(),
            false => connect.with_no_client_auth(),
        };
        TlsConfig {
            accept: Arc::new(accept),
            connect: Some(Arc::new(connect)),
            handshake_timeout: Duration::from_secs(60),
            max_handshakes: 0,
            verify_accepted: true,
            verify_connected: true,
        }
    }
}
