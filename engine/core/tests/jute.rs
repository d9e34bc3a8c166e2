//! The fuzz target of the client protocol over its corpus and over seeded mutations of it.
//!
//! The corpus is generated, except for inputs that a fuzzer has found: those are in `jute-corpus.txt`, a line of
//! hexadecimal digits for each.

use ringkeeper_base::rng::SplitMix64;
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::frame::{FrameBuf, FrameHeader, encode};
use ringkeeper_core::ids::Stat;
use ringkeeper_core::ids::{Epoch, SessionId, Tag, WallMs, Zxid};
use ringkeeper_core::jute::arbitrary::{CONNECT, EVENT, Parts, RECORD, REQUEST, STREAM, Source, fuzz_one};
use ringkeeper_core::jute::*;
use ringkeeper_core::txn::{self, TxnType, v1};
use std::alloc::{GlobalAlloc, Layout, System};
use std::borrow::Cow;
use std::cell::Cell;
use std::panic::catch_unwind;

const MUTATIONS_PER_FILE: u64 = 300;

const FOUND: &str = include_str!("jute-corpus.txt");

fn corpus() -> Vec<(String, Vec<u8>)> {
    let byte = |two: &[u8]| {
        let digits = std::str::from_utf8(two).expect("digits are ASCII");
        u8::from_str_radix(digits, 16).expect("hexadecimal digits")
    };
    let found = FOUND.lines().enumerate();
    let found = found.map(|(n, line)| (format!("found-{n}"), line.as_bytes().chunks(2).map(byte).collect()));
    let all: Vec<(String, Vec<u8>)> = seeds().into_iter().chain(found).collect();
    assert!(all.len() > 300, "{} inputs are not the corpus", all.len());
    all
}

/// Draws indices and bytes.
struct Rng(SplitMix64);

impl Rng {
    fn next(&mut self) -> u64 {
        self.0.next_u64()
    }

    fn below(&mut self, n: usize) -> usize {
        (self.next() % n as u64) as usize
    }

    fn bytes(&mut self, len: usize) -> Vec<u8> {
        self.0.bytes(len)
    }
}

#[test]
fn fuzz_corpus_does_not_panic() {
    for (name, bytes) in corpus() {
        assert!(catch_unwind(|| fuzz_one(&bytes)).is_ok(), "{name}");
    }
}

#[test]
fn mutated_fuzz_corpus_does_not_panic() {
    for (name, bytes) in corpus() {
        for seed in 0..MUTATIONS_PER_FILE {
            let mutated = mutate(&bytes, &mut Rng(SplitMix64::new(seed)));
            assert!(catch_unwind(|| fuzz_one(&mutated)).is_ok(), "seed {seed} of {name}: {mutated:02x?}");
        }
    }
}

/// Returns the bytes with one to four changes. The first one stays: it selects the decoder.
fn mutate(bytes: &[u8], rng: &mut Rng) -> Vec<u8> {
    let mut out = bytes.to_vec();
    for _ in 0..=rng.below(4) {
        if out.len() < 2 {
            out.extend(rng.bytes(8));
        }
        let at = 1 + rng.below(out.len() - 1);
        match rng.below(6) {
            0 => out[at] ^= 1 << rng.below(8),
            1 => out[at] = rng.next() as u8,
            2 => out.truncate(at),
            3 => {
                let int = [-1, -2, 0, 1, i32::MAX, i32::MIN, out.len() as i32, rng.next() as i32][rng.below(8)];
                for (byte, new) in out[at..].iter_mut().zip(int.to_be_bytes()) {
                    *byte = new;
                }
            }
            4 => {
                let len = rng.below(out.len() - at) + 1;
                let piece = out[at..at + len].to_vec();
                let to = 1 + rng.below(out.len() - 1);
                out.splice(to..to, piece);
            }
            _ => {
                let len = rng.below(9);
                let new = rng.bytes(len);
                out.splice(at..at, new);
            }
        }
    }
    out
}

fn encoded(first: u8, write: impl FnOnce(&mut Writer<'_>)) -> Vec<u8> {
    let mut out = vec![first];
    write(&mut Writer::new(&mut out));
    out
}

/// Returns bytes that make records with a few entries in every list.
fn parts(op: OpCode, salt: u64) -> Vec<u8> {
    let mut bytes = SplitMix64::new(salt << 32 | op.wire() as u32 as u64).bytes(400);
    bytes[0] = OpCode::ALL.iter().position(|&o| o == op).expect("ALL has every opcode") as u8;
    bytes
}

fn seeds() -> Vec<(String, Vec<u8>)> {
    let mut seeds = connection_seeds();
    for (index, op) in OpCode::ALL.into_iter().enumerate() {
        let index = index as u8;
        let choices = parts(op, 1);
        seeds.push((format!("record-{op:?}"), [&[RECORD], &choices[..]].concat()));
        let parts = Parts::take(&mut Source::new(&choices));
        if let Some(body) = parts.with_request(op, |request| encoded(index, |w| request.encode(w))) {
            seeds.extend(hostile(&format!("request-{op:?}"), &body));
            seeds.push((format!("request-{op:?}"), body));
        }
        if let Some(body) = parts.with_response(op, |response| encoded(index, |w| response.encode(w)))
            && body.len() > 1
        {
            seeds.push((format!("response-{op:?}"), body));
        }
    }
    seeds
}

/// Returns a body cut short, and one whose first length is impossible, where it has one.
fn hostile(name: &str, body: &[u8]) -> Vec<(String, Vec<u8>)> {
    if body.len() < 6 {
        return Vec::new();
    }
    let mut huge = body.to_vec();
    huge[1..5].copy_from_slice(&i32::MAX.to_be_bytes());
    let mut null = body.to_vec();
    null[1..5].copy_from_slice(&(-1_i32).to_be_bytes());
    vec![
        (format!("{name}-cut"), body[..body.len() * 2 / 3].to_vec()),
        (format!("{name}-huge"), huge),
        (format!("{name}-null"), null),
    ]
}

fn connection_seeds() -> Vec<(String, Vec<u8>)> {
    let passwd = [9; 16];
    let request = ConnectRequest {
        protocol_version: 0,
        last_zxid_seen: 5,
        timeout_ms: 30_000,
        session_id: 7,
        passwd: Some(&passwd),
        read_only: Some(false),
    };
    let response =
        ConnectResponse { protocol_version: 0, timeout_ms: 30_000, session_id: 7, passwd: &passwd, read_only: None };
    let event = WatcherEvent { kind: WatcherEvent::CREATED, state: 3, path: Cow::Borrowed("/a") };
    let get = Request::GetData { path: Cow::Borrowed("/a"), watch: true };
    let mut stream = vec![STREAM];
    append_request(&mut stream, 1, &get);
    append_request(&mut stream, ReplyHeader::PING, &Request::Ping);
    append_request(&mut stream, 2, &Request::CloseSession);
    stream.extend_from_slice(&[0, 0x20]);
    vec![
        ("connect-request".into(), encoded(CONNECT, |w| request.encode(w))),
        ("connect-response".into(), encoded(CONNECT, |w| response.encode(w))),
        ("event".into(), encoded(EVENT, |w| event.encode(w))),
        ("payload".into(), [&[REQUEST], &stream[5..20]].concat()),
        ("payload-short".into(), vec![REQUEST, 0, 0, 0, 1, 0, 0, 0]),
        ("payload-unknown".into(), vec![REQUEST, 0, 0, 0, 1, 0, 0, 0, 10, 0, 0, 0, 0]),
        ("stream".into(), stream),
    ]
}

// The bytes of frames and bodies, frozen: they are on disks. A change here is a new format, not a new expectation.

fn frame(txn_type: TxnType, body: impl FnOnce(&mut FrameBuf)) -> String {
    let mut out = FrameBuf::new();
    let header = FrameHeader {
        zxid: Zxid::new(Epoch(3), 7),
        prev_zxid: Zxid::new(Epoch(3), 6),
        session: SessionId(0x0102_0304_0506_0708),
        wall: WallMs(1_700_000_000_123),
        cxid: 42,
        txn_type: txn_type as i32,
        tag: Tag(0x0911_2233_4455_6677),
    };
    encode(&mut out, &header, body);
    let rows = out.chunks(16).map(|row| row.iter().map(|b| format!("{b:02x}")).collect::<String>());
    rows.collect::<Vec<_>>().join("\n")
}

fn all() -> Vec<(&'static str, String)> {
    let acl = [v1::AclEntry { perms: 31, scheme: "digest", id: "bob:0123456789abcdefghijklmnopq=" }];
    let create =
        v1::Create { path: "/app/node-0000000001", data: Some(b"data"), acl: &acl, owner: 9, parent_cversion: 2 };
    let open = v1::Create { path: "/a", data: None, acl: &[], owner: 0, parent_cversion: 1 };
    let delete = v1::Delete { path: "/a/b" };
    let set = v1::SetData { path: "/a/b", data: Some(&[1, 2, 3, 4, 5, 6, 7, 8, 9, 10]), version: 5 };
    let empty = v1::SetData { path: "/a", data: Some(&[]), version: 1 };
    let set_acl = v1::SetAcl { path: "/a/b", acl: &acl, aversion: 6 };
    let moved = v1::MoveSession { timeout_ms: 20_000, reserved: &[] };
    let restore = v1::Restore { path: "/zookeeper/restore/1", digest: 0x1122_3344_5566_7788 };
    let reconfig = v1::Reconfig { text: "server.1=a:1:2:participant;0.0.0.0:3\nversion=300000007" };
    let session = v1::CreateSession { timeout_ms: 30_000, passwd: &[7; 16] };
    let ops = [
        v1::Op::Check,
        v1::Op::Create { txn: open.clone(), create2: true },
        v1::Op::SetData(set.clone()),
        v1::Op::Delete(delete.clone()),
    ];
    vec![
        ("create", frame(TxnType::Create, |b| txn::write_create(b, &create))),
        ("create, open, no data", frame(TxnType::Create, |b| txn::write_create(b, &open))),
        ("delete", frame(TxnType::Delete, |b| txn::write_delete(b, &delete))),
        ("setData", frame(TxnType::SetData, |b| txn::write_set_data(b, &set))),
        ("setData, empty", frame(TxnType::SetData, |b| txn::write_set_data(b, &empty))),
        ("setACL", frame(TxnType::SetAcl, |b| txn::write_set_acl(b, &set_acl))),
        ("multi", frame(TxnType::Multi, |b| txn::write_multi(b, &v1::Multi { ops: &ops }))),
        ("moveSession", frame(TxnType::MoveSession, |b| txn::write_move_session(b, &moved))),
        ("restore", frame(TxnType::Restore, |b| txn::write_restore(b, &restore))),
        ("reconfig", frame(TxnType::Reconfig, |b| txn::write_reconfig(b, &reconfig))),
        ("createSession", frame(TxnType::CreateSession, |b| txn::write_create_session(b, &session))),
        ("closeSession", frame(TxnType::CloseSession, |_| {})),
        ("finalize", frame(TxnType::Finalize, |b| txn::write_finalize(b, &v1::Finalize { level: 1 }))),
        ("admit", frame(TxnType::Admit, |b| txn::write_admit(b, &v1::Admit { server: 3 }))),
    ]
}

#[test]
fn frames_are_frozen() {
    let now = all().into_iter().map(|(name, bytes)| format!("{name}\n{bytes}\n")).collect::<Vec<_>>().join("\n");
    assert_eq!(now, include_str!("golden.txt"), "the bytes of a frame have changed:\n{now}");
}

// Decoding and encoding allocate nothing for valid text, and never much more than the received bytes.

thread_local! {
    static ALLOCATED: Cell<usize> = const { Cell::new(0) };
}

/// Counts the bytes that each thread asks for.
struct Counting;

// SAFETY: hands everything through to the system's allocator.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATED.with(|sum| sum.set(sum.get() + layout.size()));
        // SAFETY: the caller's promise.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, ptr: *mut u8, layout: Layout) {
        // SAFETY: the caller's promise.
        unsafe { System.dealloc(ptr, layout) }
    }

    unsafe fn realloc(&self, ptr: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        ALLOCATED.with(|sum| sum.set(sum.get() + new_size));
        // SAFETY: the caller's promise.
        unsafe { System.realloc(ptr, layout, new_size) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Returns the bytes that `f` asks the allocator for.
fn allocated(f: impl FnOnce()) -> usize {
    let before = ALLOCATED.with(Cell::get);
    f();
    ALLOCATED.with(Cell::get) - before
}

fn body(request: &Request<'_>) -> (i32, Vec<u8>) {
    let mut out = Vec::new();
    request.encode(&mut Writer::new(&mut out));
    (request.op().wire(), out)
}

fn path() -> Cow<'static, str> {
    Cow::Borrowed("/services/w\u{f6}rker/0000000042")
}

#[test]
fn allocation_counter_sees_allocations() {
    assert!(allocated(|| drop(std::hint::black_box(Vec::<u8>::with_capacity(1000)))) >= 1000);
}

#[test]
fn decoding_valid_requests_does_not_allocate() {
    let data = [7; 100];
    let create = |op| Create { op, path: Some(path()), data: Some(&data), acl: Some(OPEN_ACL), flags: 0, ttl: None };
    let ops = [
        MultiOp::Create(create(OpCode::Create)),
        MultiOp::SetData(SetData { path: path(), data: Some(&data), version: 3 }),
        MultiOp::Delete { path: path(), version: -1 },
    ];
    let paths = [path(), path()];
    let watches = SetWatches {
        relative_zxid: 1,
        data: List::new(&paths),
        exist: List::new(&paths),
        child: List::new(&paths),
        persistent: List::new(&paths),
        persistent_recursive: List::new(&paths),
    };
    let requests = [
        Request::GetData { path: path(), watch: true },
        Request::SetData(SetData { path: path(), data: Some(&data), version: 3 }),
        Request::Create(create(OpCode::Create2)),
        Request::Multi(List::new(&ops)),
        Request::SetWatches2(watches),
        Request::Ping,
    ];
    for request in &requests {
        let (op, body) = body(request);
        let cost = allocated(|| {
            let decoded = Request::decode(op, &body).expect("a whole request");
            assert_eq!(&decoded, request, "comparing reads every list to its end");
        });
        assert_eq!(cost, 0, "{request:?}");
    }
}

#[test]
fn decoding_hostile_counts_does_not_allocate() {
    for op in OpCode::ALL {
        for count in [i32::MAX, i32::MIN, -2, 1 << 20] {
            // Counts and lengths of this value everywhere, also behind an empty path and null data.
            let everywhere = count.to_be_bytes().repeat(64);
            let behind = [&[0; 4][..], &[0xFF; 4], &everywhere].concat();
            for body in [&everywhere, &behind] {
                let cost = allocated(|| drop(Request::decode(op.wire(), body)));
                assert_eq!(cost, 0, "{op:?} {count}");
                let cost = allocated(|| drop(Response::decode(op, body)));
                assert_eq!(cost, 0, "{op:?} {count}");
            }
        }
    }
}

#[test]
fn invalid_text_costs_a_few_times_its_length() {
    let text = vec![0xFF; 10_000];
    let mut body = Vec::new();
    let mut w = Writer::new(&mut body);
    w.buffer(Some(&text));
    w.bool(false);
    let cost = allocated(|| drop(Request::decode(OpCode::GetData.wire(), &body)));
    assert!(cost > 0 && cost <= 8 * text.len(), "{cost}");
}

#[test]
fn encoding_replies_into_a_large_enough_buffer_does_not_allocate() {
    let mut out = Vec::with_capacity(4096);
    let (data, stat) = ([7; 100], Stat::default());
    let cost = allocated(|| {
        for xid in 0..10 {
            let mut reply = ReplyFrame::begin(&mut out, xid);
            reply.data(Some(&data), &stat);
            reply.finish(9, ErrorCode::Ok);
        }
        let mut reply = ReplyFrame::begin(&mut out, 11);
        reply.strings(["a", "b"]);
        reply.stat(&stat);
        reply.finish(9, ErrorCode::Ok);
        append_notification(&mut out, 9, WatcherEvent::DELETED, "/a");
        ReplyFrame::bare(&mut out, 12, 9, ErrorCode::NoNode);
    });
    assert_eq!(cost, 0);
}
