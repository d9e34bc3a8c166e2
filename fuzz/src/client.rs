//! The client protocol: bytes of up to four connections pass through the framer into a standalone server (frontend,
//! replica and tree, without I/O).
//!
//! Properties: framing does not depend on how the bytes are split, a decoded record survives encoding, every response
//! is a complete frame that matches its request, and the server does not halt.

use crate::script;
use crate::simulated::{self, Rng, Server};
use ringkeeper_core::authentication::Authentication;
use ringkeeper_core::frontend::FrontendConfig;
use ringkeeper_core::ids::ConnId;
use ringkeeper_core::jute::arbitrary::{Parts, Source, fuzz_one};
use ringkeeper_core::jute::{OpCode, PREFIX_LEN, Request, append_request, first_payload};
use ringkeeper_core::replica::ReplicaConfig;
use ringkeeper_core::sasl::digest_md5::DigestMd5;
use ringkeeper_core::sasl::{NameRules, Sasl};
use ringkeeper_net::{Framer, Outcome, Rules, Word};
use std::sync::Arc;
use std::time::Duration;

// Actions. The two highest bits of the action byte select the connection.

/// Sends the data unchanged.
const RAW: u8 = 0;
/// Sends the data with a length prefix.
const FRAME: u8 = 1;
/// Sends a well-formed request that is generated from the data.
const GENERATED: u8 = 2;
/// Requests a new session.
const CONNECT: u8 = 3;
/// Makes the log durable, and advances the time by a second per byte of data.
const SYNC: u8 = 4;
const DISCONNECT: u8 = 5;
/// Passes the data to the decoders alone, which include those of responses.
const DECODE: u8 = 6;
const ACTIONS: u8 = 7;
const CONNECTION_SHIFT: u8 = 6;

// Options. The two highest bits select the size of the chunks that are received.

const LOCAL_SESSIONS: u8 = 1;
const WITH_SASL: u8 = 2;
const WITHOUT_CLICKHOUSE: u8 = 4;
const AUDIT: u8 = 8;
const CHUNK_BYTES: [usize; 4] = [usize::MAX, 1, 7, 64];

/// Inputs for the decoders that earlier fuzzing has found, a line of hexadecimal digits each.
const DECODER_CORPUS: &str = include_str!("../../engine/core/tests/jute-corpus.txt");

struct Connection {
    id: ConnId,
    framer: Framer,
    received: Vec<u8>,
    frames: Vec<Vec<u8>>,
    outcome: Outcome,
}

/// Plays an input. Returns the number of frames that the server has sent.
pub fn run(input: &[u8]) -> usize {
    let (options, steps) = script::parse(input);
    let words = [Word { name: *b"ruok", argument_bytes: 0 }, Word { name: *b"stmk", argument_bytes: 8 }];
    let rules = Rules { max_frame: 4096, words: words.into() };
    let mut server = start(options);
    let mut connections: [Option<Connection>; 4] = Default::default();
    for (xid, (action, data)) in (1..).zip(steps) {
        let slot = &mut connections[usize::from(action >> CONNECTION_SHIFT)];
        let bytes = match (action & ((1 << CONNECTION_SHIFT) - 1)) % ACTIONS {
            RAW => data.to_vec(),
            FRAME => [&(data.len() as u32).to_be_bytes(), data].concat(),
            GENERATED => generated(xid, data),
            CONNECT => simulated::connect_request(0, 0, &[0; 16], Some(false)),
            SYNC => {
                server.sync();
                server.pass(Duration::from_secs(data.len().min(100) as u64));
                continue;
            }
            DISCONNECT => {
                slot.take().into_iter().for_each(|connection| connection.close(&mut server, &rules));
                continue;
            }
            _ => {
                fuzz_one(data);
                continue;
            }
        };
        let connection = slot.get_or_insert_with(|| Connection::open(&mut server));
        for chunk in bytes.chunks(CHUNK_BYTES[usize::from(options >> 6)]) {
            connection.receive(&mut server, &rules, chunk);
        }
        server.iterate();
    }
    server.sync();
    connections.into_iter().flatten().for_each(|connection| connection.close(&mut server, &rules));
    server.sync();
    assert_eq!(server.halted, None);
    assert!(server.frontend.take_mismatched().is_empty(), "a response did not match its request");
    server.sent.values().map(|output| count_frames(output)).sum()
}

fn start(options: u8) -> Server {
    let has = |option| options & option != 0;
    let mut replica = ReplicaConfig { local_sessions: has(LOCAL_SESSIONS), ..ReplicaConfig::default() };
    (replica.prepare.extended_types, replica.prepare.enforce_quota) = (true, true);
    let sasl = has(WITH_SASL).then(|| Sasl {
        mechanism: Box::new(DigestMd5::new([("user".to_owned(), "secret".to_owned())])),
        names: NameRules::default(),
        any_user: None,
        allow_failed: true,
        secret: [7; 32],
    });
    let default = FrontendConfig::default();
    let frontend = FrontendConfig {
        authentication: Authentication { sasl: sasl.map(Arc::new), ..Authentication::default() },
        clickhouse: default.clickhouse.clone().filter(|_| !has(WITHOUT_CLICKHOUSE)),
        upgrade_sessions: true,
        ensemble_names: Some(vec!["ensemble".to_owned()]),
        audit: has(AUDIT),
        ..default
    };
    Server::start_with(replica, frontend)
}

impl Connection {
    fn open(server: &mut Server) -> Connection {
        let (id, framer) = (server.open(), Framer::default());
        Connection { id, framer, received: Vec::new(), frames: Vec::new(), outcome: Outcome::More }
    }

    fn receive(&mut self, server: &mut Server, rules: &Rules, chunk: &[u8]) {
        if self.outcome != Outcome::More {
            return;
        }
        self.received.extend_from_slice(chunk);
        let mut frames = self.framer.feed(rules, chunk);
        while let Some(frame) = frames.next() {
            server.frontend.receive_shareable(server.now, self.id, frame, &server.tree);
            self.frames.push(frame.to_vec());
        }
        self.outcome = frames.finish();
        if self.outcome == Outcome::More {
            // The socket layer asks this after each read.
            std::hint::black_box(self.framer.missing());
        }
    }

    /// Closes the connection, and compares its frames with those of the same bytes in one chunk.
    fn close(self, server: &mut Server, rules: &Rules) {
        server.frontend.gone(server.now, self.id);
        let (mut framer, mut expected) = (Framer::default(), Vec::<Vec<u8>>::new());
        let mut frames = framer.feed(rules, &self.received);
        while let Some(frame) = frames.next() {
            expected.push(frame.to_vec());
        }
        assert_eq!((self.frames, self.outcome), (expected, frames.finish()));
    }
}

fn generated(xid: i32, choices: &[u8]) -> Vec<u8> {
    let (mut source, mut bytes) = (Source::new(choices), Vec::new());
    let op = OpCode::ALL[source.below(OpCode::ALL.len())];
    Parts::take(&mut source).with_request(op, |request| append_request(&mut bytes, xid, request));
    bytes
}

fn count_frames(mut output: &[u8]) -> usize {
    let mut count = 0;
    while !output.is_empty() {
        let payload = first_payload(output, usize::MAX).ok().flatten().expect("the output consists of whole frames");
        output = &output[PREFIX_LEN + payload.len()..];
        count += 1;
    }
    count
}

/// Returns the initial corpus: a session for each request type, the variants of the connect request, and other
/// protocols.
pub fn seeds() -> Vec<Vec<u8>> {
    let payload = |request: &Request<'_>| {
        let mut bytes = Vec::new();
        append_request(&mut bytes, 1, request);
        bytes.split_off(PREFIX_LEN)
    };
    let (parent, child) = (payload(&simulated::create("/a", b"1", 0)), payload(&simulated::create("/a/b", b"", 1)));
    let (watch, write) = (payload(&simulated::get("/a", true)), payload(&simulated::set("/a", b"2", -1)));
    let session = [(CONNECT, &[][..]), (SYNC, &[]), (FRAME, &parent), (FRAME, &child), (FRAME, &watch)];
    let in_session = |options, step: (u8, &[u8])| {
        script::build(options, &[&session[..], &[step, (FRAME, &write), (SYNC, b".")]].concat())
    };
    let (mut seeds, mut rng) = (Vec::new(), Rng::new(1));
    for op in (0..OpCode::ALL.len() as u8).flat_map(|op| [op; 3]) {
        let choices: Vec<u8> = [op].into_iter().chain((0..200).map(|_| rng.below(256) as u8)).collect();
        let options = rng.below(256) as u8;
        seeds.push(in_session(options, (GENERATED, &choices)));
        if let Some(request) = generated(1, &choices).get(PREFIX_LEN..) {
            seeds.push(in_session(options, (FRAME, request)));
        }
    }
    for (scheme, credential) in
        [("digest", "user:secret"), ("ip", "10.0.0.0/8"), ("ensemble", "ensemble"), ("x509", "")]
    {
        seeds.push(in_session(0, (FRAME, &payload(&simulated::auth(scheme, credential.as_bytes())))));
    }
    for path in ["/keeper/feature_flags", "/keeper/config", "/zookeeper/config"] {
        seeds.push(in_session(0, (FRAME, &payload(&simulated::get(path, true)))));
    }
    let connect = simulated::connect_request(0, 0, &[0; 16], Some(false));
    seeds.push(script::build(0, &[(RAW, &connect), (SYNC, &[]), (FRAME, &watch), (DISCONNECT, &[])]));
    // ClickHouse's handshakes, with 64-bit xids and with traces.
    let wide = [&[0; 4], &watch[..]].concat();
    for (version, flags, trace) in [(11, &[0][..], &b""[..]), (12, &[1, 0], b"\0"), (12, &[1, 0], b"\x01a\nb\nc\nd\n")]
    {
        let connect = [&connect[..7], &[version], flags, &connect[8..]].concat();
        seeds.push(script::build(0x40, &[(RAW, &connect), (SYNC, &[]), (FRAME, &wide), (RAW, trace)]));
    }
    let others: [&[u8]; 6] = [b"ruok", b"stmk12345678", b"GET / ", b"PROXY ", b"\x16\x03\x01\0", b"\xff\xf4\xff\xfd"];
    seeds.extend(others.map(|bytes| script::build(0x40, &[(RAW, bytes)])));
    seeds.extend(DECODER_CORPUS.lines().map(|line| script::build(0, &[(DECODE, &from_hex(line))])));
    seeds
}

fn from_hex(line: &str) -> Vec<u8> {
    let byte = |at| u8::from_str_radix(&line[at..at + 2], 16).expect("the corpus consists of hexadecimal digits");
    (0..line.len()).step_by(2).map(byte).collect()
}
