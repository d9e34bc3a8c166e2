//! The peer handshake: a scripted peer talks to the links of server 2 over loopback sockets. It sends greetings, SASL
//! frames and messages, with valid checksums or as raw bytes, and may open further connections.
//!
//! Properties: no link comes up without the SASL proof where one is required, or for an unlisted server where those are
//! not allowed; and no message is delivered outside a link.

use crate::sasl::{DIGEST, SCRAM, SERVER_NONCE, digest_client, has_proof};
use crate::script;
use ringkeeper_core::frame::FrameBuf;
use ringkeeper_core::ids::{Epoch, ServerId, Zxid};
use ringkeeper_core::peer;
use ringkeeper_core::sasl::{Exchange, Initiator};
use ringkeeper_core::zab::Message;
use ringkeeper_net::links::{LinkDown, LinkLimits, LinkSasl, LinkService, Links, LinksConfig, PeerAuthenticator};
use ringkeeper_runtime::{Executor, Runtime, spawn_local, yield_to_io};
use socket2::SockRef;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

// Actions. The highest bit of the action byte splits the bytes into two writes.

/// Sends the data unchanged.
const RAW: u8 = 0;
/// Sends a greeting with a valid checksum. The data is XORed onto a valid greeting, from its refusal code on.
const GREETING: u8 = 1;
/// Sends a SASL frame: the first byte of the data is the status, the rest the token.
const TOKEN: u8 = 2;
/// Sends a message with a valid checksum. The data: flags, length of the head, KiB of padding, head, tail.
const MESSAGE: u8 = 3;
/// Opens another connection. The previous one stays open.
const CONNECT: u8 = 4;
const DISCONNECT: u8 = 5;
const ACTIONS: u8 = 6;
const SPLIT: u8 = 0x80;

// Options.

const SASL: u8 = 1;
const SASL_REQUIRED: u8 = 2;
const UNLISTED_ALLOWED: u8 = 4;
/// The server opens the first connection, to server 1. Otherwise the script connects as server 3.
const OUTGOING: u8 = 8;

const ENSEMBLE: &str = "fuzz";
const OWN: u8 = 2;
const LISTED: [u8; 2] = [1, 3];
/// Time limit for the server's connection, and for a token, which it computes on another thread.
const TIMEOUT: Duration = Duration::from_millis(250);

/// Plays an input. Returns the number of valid messages that were delivered.
pub fn run(input: &[u8]) -> usize {
    thread_local! {
        static EXECUTOR: (Sender<Vec<u8>>, Receiver<usize>) = start_executor();
    }
    EXECUTOR.with(|(inputs, results)| {
        inputs.send(input.to_vec()).expect("the executor runs");
        results.recv().expect("the executor has not panicked")
    })
}

/// Starts the executor on which the links run. All inputs share it and its ports.
fn start_executor() -> (Sender<Vec<u8>>, Receiver<usize>) {
    let ((inputs, received), (played, results)) = (channel::<Vec<u8>>(), channel());
    let main = move || async move {
        let ports = [(); 2].map(|()| {
            let port = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
            port.set_nonblocking(true).expect("a valid socket");
            port
        });
        for input in received {
            let delivered = play(&input, &ports).await;
            ports.iter().for_each(|port| while port.accept().is_ok() {});
            played.send(delivered).expect("the caller waits");
        }
    };
    drop(Executor::start(Runtime::Epoll, "fuzz", main).expect("an executor"));
    (inputs, results)
}

async fn play(input: &[u8], [own_port, peer_port]: &[TcpListener; 2]) -> usize {
    let (options, steps) = script::parse(input);
    let has = |option| options & option != 0;
    let address = |port: &TcpListener| port.local_addr().expect("a bound socket");
    let long = Duration::from_secs(3600);
    let config = LinksConfig {
        local_id: ServerId(OWN),
        ensemble: ENSEMBLE.to_owned(),
        incarnation: 1,
        listen: vec![own_port.try_clone().expect("a free descriptor")],
        peers: LISTED.map(|id| (ServerId(id), address(peer_port).into())).into(),
        allows_non_members: has(UNLISTED_ALLOWED),
        seed: 1,
        tls: None,
        limits: LinkLimits { retry_min: long, retry_max: long, ..LinkLimits::default() },
    };
    let sasl =
        has(SASL).then(|| LinkSasl { authenticator: Arc::new(Passwords), dial: true, required: has(SASL_REQUIRED) });
    let checker = Rc::new(Checker { options, ..Checker::default() });
    let links = Links::new(config, sasl, Rc::clone(&checker) as Rc<dyn LinkService>).expect("free descriptors");
    if !has(OUTGOING) {
        links.set_awaited_peers(LISTED.map(ServerId).into_iter().collect());
    }
    let task = spawn_local(Rc::clone(&links).run());
    let connect = || prepare(TcpStream::connect(address(own_port)).expect("the server listens"));
    let mut connections = Vec::new();
    settle().await;
    // The number of tokens that the server sends on its own connection, as long as the script is in step.
    let mut tokens_due = 0;
    if has(OUTGOING) {
        connections.extend(wait_for(|| peer_port.accept().ok()).await.map(|(stream, _)| prepare(stream)));
        tokens_due = if has(SASL) { DIGEST.responses.len() } else { 0 };
        settle().await;
    }
    for (action, data) in steps {
        let kind = (action & !SPLIT) % ACTIONS;
        if ![GREETING, TOKEN].contains(&kind) || (kind == GREETING) != checker.sent.borrow().is_empty() {
            tokens_due = 0;
        }
        let bytes = match kind {
            RAW => data.to_vec(),
            GREETING => greeting(options, data),
            TOKEN => token_frame(data),
            MESSAGE => message(data),
            CONNECT => {
                connections.push(connect());
                continue;
            }
            _ => {
                connections.pop();
                continue;
            }
        };
        if connections.is_empty() {
            connections.push(connect());
        }
        let mut stream: &TcpStream = connections.last().expect("there is a connection");
        discard_input(stream);
        checker.sent.borrow_mut().extend_from_slice(&bytes);
        let parts = bytes.split_at(if action & SPLIT == 0 { 0 } else { bytes.len() / 3 });
        for part in [parts.0, parts.1].into_iter().filter(|part| !part.is_empty()) {
            // The server may have closed the connection.
            let _ = stream.write_all(part);
            settle().await;
        }
        if tokens_due > 0 {
            tokens_due -= 1;
            wait_for(|| discard_input(stream).then_some(())).await;
        }
    }
    drop(connections);
    settle().await;
    links.stop();
    task.await;
    assert!(checker.up.borrow().is_empty(), "every link is reported down");
    checker.delivered.get()
}

fn prepare(stream: TcpStream) -> TcpStream {
    // A reset leaves no socket in TIME_WAIT, so that millions of inputs do not use up the ports.
    let prepared = SockRef::from(&stream).set_linger(Some(Duration::ZERO));
    prepared.and_then(|()| stream.set_nodelay(true)).and_then(|()| stream.set_nonblocking(true)).expect("a socket");
    stream
}

async fn wait_for<T>(mut attempt: impl FnMut() -> Option<T>) -> Option<T> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let result = attempt();
        if result.is_some() || Instant::now() >= deadline {
            return result;
        }
        ringkeeper_runtime::sleep(Duration::from_micros(100)).await;
    }
}

/// Lets the server handle what was sent.
async fn settle() {
    for _ in 0..4 {
        yield_to_io().await;
    }
}

/// Reads what the server has sent. Returns true if there was something, or the connection is closed.
fn discard_input(mut stream: &TcpStream) -> bool {
    !stream.read(&mut [0; 1 << 14]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
}

fn greeting(options: u8, changes: &[u8]) -> Vec<u8> {
    let mut bytes = vec![0; 60];
    bytes[..6].copy_from_slice(b"RKPEER");
    bytes[7..14].copy_from_slice(&[options & SASL, 1, 0, 10, 0, if options & OUTGOING == 0 { 3 } else { 1 }, OWN]);
    bytes[24..24 + ENSEMBLE.len()].copy_from_slice(ENSEMBLE.as_bytes());
    bytes[56..].copy_from_slice(&crc32c::crc32c(ENSEMBLE.as_bytes()).to_le_bytes());
    bytes[6..].iter_mut().zip(changes).for_each(|(byte, change)| *byte ^= change);
    [&bytes[..], &crc32c::crc32c(&bytes).to_le_bytes()].concat()
}

fn token_frame(data: &[u8]) -> Vec<u8> {
    let (status, token) = data.split_first().unwrap_or((&0, &[]));
    [&[*status, 0, 0, 0], &(token.len() as u32).to_le_bytes(), token].concat()
}

fn message(data: &[u8]) -> Vec<u8> {
    let ([flags, head_len, padding], rest) = data.split_first_chunk().map_or(([0; 3], data), |(a, b)| (*a, b));
    let (head, tail) = rest.split_at(rest.len().min(head_len.into()));
    let tail = [tail, &vec![0; usize::from(padding) << 10]].concat();
    let envelope = [head.len() as u32, tail.len() as u32, flags.into()].map(u32::to_le_bytes).concat();
    let summed_tail = if flags == 1 { 0 } else { crc32c::crc32c(&tail) };
    let checksum = crc32c::crc32c_append(summed_tail, &[&envelope, head].concat());
    [&envelope, &checksum.to_le_bytes()[..], head, &tail].concat()
}

/// Accepts SCRAM, as servers do. Its own authentication uses DIGEST-MD5, which costs no key derivation per input.
#[derive(Debug)]
struct Passwords;

impl PeerAuthenticator for Passwords {
    fn accept(&self) -> Box<dyn Exchange> {
        SCRAM.mechanism.begin(SERVER_NONCE.to_owned())
    }

    fn authorize(&self, _principal: &str, _hosts: &[String]) -> Result<(), String> {
        Ok(())
    }

    fn initiate(&self, _hosts: &[String]) -> Result<Box<dyn Initiator>, String> {
        Ok(digest_client())
    }
}

/// Checks the events of the links.
#[derive(Default)]
struct Checker {
    options: u8,
    /// Everything that the script has sent.
    sent: RefCell<Vec<u8>>,
    up: RefCell<BTreeSet<ServerId>>,
    delivered: Cell<usize>,
}

impl LinkService for Checker {
    fn up(&self, peer: ServerId, _: ringkeeper_net::links::Handshake) {
        assert!(self.up.borrow_mut().insert(peer), "a peer has one link");
        assert!(peer.0 != OWN && (LISTED.contains(&peer.0) || self.options & UNLISTED_ALLOWED != 0));
        if self.options & (SASL | SASL_REQUIRED) == SASL | SASL_REQUIRED {
            let sent = self.sent.borrow();
            assert!(has_proof(&sent, &SCRAM.responses) || has_proof(&sent, &DIGEST.challenges), "up without a proof");
        }
    }

    fn message(&self, peer: ServerId, head: &[u8], tail: Option<FrameBuf>) {
        assert!(self.up.borrow().contains(&peer), "a message without a link");
        self.delivered.update(|count| count + usize::from(peer::decode(head, tail).is_ok()));
    }

    fn down(&self, peer: ServerId, _why: &LinkDown) {
        assert!(self.up.borrow_mut().remove(&peer), "a link that was not up");
    }

    fn received(&self) {}
}

/// Returns the initial corpus: a complete handshake and messages for all options, a second process with the same
/// server ID, address hints, and other protocols.
pub fn seeds() -> Vec<Vec<u8>> {
    let encoded = |message: Message, padding| {
        let head = peer::encode(&message).0;
        [&[0, u8::try_from(head.len()).expect("heads are short"), padding], &head[..]].concat()
    };
    let (epoch, through) = (Epoch(1), Zxid(1));
    let messages = [
        encoded(Message::Ping, 0),
        encoded(Message::Ack { epoch, through }, 0),
        encoded(
            Message::SnapChunk {
                epoch,
                chunk: ringkeeper_core::zab::SnapshotChunk { bytes: [].into(), last: true, file_bytes: Some(100) },
            },
            100,
        ),
    ];
    let mut seeds = Vec::new();
    for options in 0..16 {
        let mut steps = vec![(GREETING, Vec::new())];
        let with_status = |status, token: &[u8]| (TOKEN, [&[status], token].concat());
        match (options & SASL != 0, options & OUTGOING != 0) {
            (false, _) => {}
            (true, false) => steps.extend(SCRAM.responses.iter().map(|token| with_status(0, token))),
            (true, true) => {
                steps.extend((0..).zip(&DIGEST.challenges).map(|(status, token)| with_status(status, token)))
            }
        }
        steps.extend(messages.iter().map(|message| (MESSAGE, message.clone())));
        for split in [0, SPLIT] {
            let steps: Vec<(u8, &[u8])> = steps.iter().map(|(action, data)| (action | split, &data[..])).collect();
            seeds.push(script::build(options, &steps));
        }
    }
    let (other_process, unlisted): (&[u8], &[u8]) = (&[0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 9], &[0, 0, 0, 0, 0, 0, 8]);
    seeds.push(script::build(0, &[(GREETING, &[]), (CONNECT, &[]), (GREETING, other_process), (DISCONNECT, &[])]));
    seeds.push(script::build(UNLISTED_ALLOWED, &[(GREETING, unlisted), (MESSAGE, &messages[0])]));
    // The entries have no host names, so the server never connects to an address from the input.
    let hint = |server: u8| [&[server][..], &Ipv4Addr::LOCALHOST.to_ipv6_mapped().octets(), &[1; 14]].concat();
    let hints = [vec![2, 62, 0], hint(3), hint(1)].concat();
    seeds.push(script::build(0, &[(GREETING, &[]), (MESSAGE, &hints), (MESSAGE, &messages[0])]));
    let others: [&[u8]; 4] = [b"GET / ", b"\x16\x03\x01", b"\0\0\0\x2c", b"\xff\xff\xff\xff\xff\xff\0\0"];
    seeds.extend(others.map(|bytes| script::build(0, &[(RAW, bytes)])));
    seeds
}
