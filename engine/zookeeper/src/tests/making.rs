//! Builds files of ZooKeeper's, and trees. Tests export, unusual snapshots and damaged files.

use crate::load::Files;
use crate::output::Output;
use crate::txn::TxnHeader;
use crate::{DataTree, DigestCheck, FileError, Loaded, into_tree, load, write_snapshot};
use ringkeeper_base::rng::SplitMix64;
use ringkeeper_core::acl::{Acl, perms};
use ringkeeper_core::frame::MAX_LEN;
use ringkeeper_core::ids::{SessionId, Tag, Zxid};
use ringkeeper_core::session::password;
use ringkeeper_core::tree::{Builder, Kind, NodeState, SessionEntry, Tree};
use std::collections::BTreeMap;
use std::io::{self, Read, Write as _};

/// Files by name.
#[derive(Clone, Default)]
pub struct Memory(pub BTreeMap<String, Vec<u8>>);

impl Memory {
    pub fn with(files: &[(&str, &[u8])]) -> Memory {
        Memory(files.iter().map(|(name, bytes)| ((*name).to_owned(), bytes.to_vec())).collect())
    }

    pub fn load(&self) -> Result<Loaded, crate::FileError> {
        load(self, None, &mut || ())
    }
}

impl Files for Memory {
    fn names(&self) -> io::Result<Vec<String>> {
        Ok(self.0.keys().cloned().collect())
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn Read + '_>> {
        Ok(Box::new(&self.0[name][..]))
    }
}

/// A tree with nodes of all kinds, lists, sessions, quotas, null and empty data, and stats that are all different.
pub fn tree(seed: u64, nodes: u64) -> Tree {
    let mut rng = SplitMix64::new(seed);
    let mut builder = Builder::default();
    let lists: Vec<u32> = (0..5)
        .map(|n| builder.list(&[Acl::new(1 + n, "digest", &format!("user{n}:hash")), Acl::new(31, "ip", "10.0.0.1")]))
        .chain([0])
        .collect();
    for id in 1..=4 {
        let id = SessionId(id << 56 | id);
        let entry = SessionEntry { timeout_ms: 4000 + id.0 as i32, passwd: password(id), owner: Tag::NONE };
        builder.session(id, entry).unwrap();
    }
    let mut numbers = vec![("".to_owned(), builder.node(0, &state("", 0, 0, None, &mut rng)).unwrap())];
    for path in ["/zookeeper", "/zookeeper/quota", "/zookeeper/config"] {
        add(&mut builder, &mut numbers, path, Kind::Persistent, 0, Some(b""), &mut rng);
    }
    for n in 0..nodes {
        let parent = rng.below(numbers.len() as u64 / 2 + 1) as usize;
        let path = format!("{}/node-{n}", numbers[parent].0);
        if path.starts_with("/zookeeper") {
            continue;
        }
        let data = vec![n as u8; rng.below(50) as usize];
        let data = (rng.below(5) > 0).then_some(&data[..]);
        let list = lists[rng.below(lists.len() as u64) as usize];
        let kind = match rng.below(8) {
            0 => Kind::Container,
            1 => Kind::Ttl(1 + rng.below(1 << 40)),
            _ => Kind::Persistent,
        };
        add(&mut builder, &mut numbers, &path, kind, list, data, &mut rng);
    }
    for session in 1..=4 {
        let path = format!("/ephemeral-{session:010}");
        let kind = Kind::Ephemeral(SessionId(session << 56 | session));
        add(&mut builder, &mut numbers, &path, kind, lists[1], Some(b"x"), &mut rng);
    }
    builder.finish(Zxid(0x3_0000_0123)).unwrap()
}

fn add(
    builder: &mut Builder,
    numbers: &mut Vec<(String, u32)>,
    path: &str,
    kind: Kind,
    list: u32,
    data: Option<&[u8]>,
    rng: &mut SplitMix64,
) {
    let (parent, name) = path.rsplit_once('/').unwrap();
    let above = numbers.iter().find(|(path, _)| path == parent).unwrap().1;
    let number = builder.node(above, &state(name, list, kind.owner(), data, rng)).unwrap();
    numbers.push((path.to_owned(), number));
}

fn state<'a>(name: &'a str, acl: u32, owner: i64, data: Option<&'a [u8]>, rng: &mut SplitMix64) -> NodeState<'a> {
    NodeState {
        name,
        data,
        acl,
        czxid: rng.below(1 << 40),
        mzxid: rng.below(1 << 40),
        pzxid: rng.below(1 << 40),
        ctime: rng.below(1 << 40) as i64,
        mtime: rng.below(1 << 40) as i64,
        version: rng.next_u64() as i32,
        create_count: rng.below(1 << 30) as i32,
        aversion: rng.next_u64() as i32,
        owner,
    }
}

pub fn snapshot(tree: &Tree) -> Vec<u8> {
    let mut bytes = Vec::new();
    write_snapshot(tree, true, &mut bytes).unwrap();
    bytes
}

pub fn imported(tree: DataTree) -> Tree {
    into_tree(tree).unwrap().0
}

/// A log file of these payloads.
pub fn log(payloads: &[Vec<u8>]) -> Vec<u8> {
    let mut bytes = b"ZKLG\0\0\0\x02\0\0\0\0\0\0\0\0".to_vec();
    for payload in payloads {
        bytes.extend(entry(payload));
    }
    bytes
}

pub fn entry(payload: &[u8]) -> Vec<u8> {
    let mut bytes = i64::from(simd_adler32::adler32(&payload)).to_be_bytes().to_vec();
    bytes.extend((payload.len() as i32).to_be_bytes());
    bytes.extend(payload);
    bytes.push(0x42);
    bytes
}

pub fn header(zxid: i64, kind: i32) -> TxnHeader {
    TxnHeader { session: 0x77, cxid: 5, zxid, time: 1_700_000_000_000 + zxid, kind }
}

/// A header, then the body.
pub fn payload(zxid: i64, kind: i32, body: &[u8]) -> Vec<u8> {
    let TxnHeader { session, cxid, time, .. } = header(zxid, kind);
    let mut bytes = session.to_be_bytes().to_vec();
    bytes.extend(cxid.to_be_bytes());
    bytes.extend(zxid.to_be_bytes());
    bytes.extend(time.to_be_bytes());
    bytes.extend(kind.to_be_bytes());
    bytes.extend(body);
    bytes
}

pub fn int(n: i32) -> Vec<u8> {
    n.to_be_bytes().to_vec()
}

pub fn string(text: &str) -> Vec<u8> {
    [&int(text.len() as i32)[..], text.as_bytes()].concat()
}

/// An access control list of one entry.
pub fn acl(perms: i32, scheme: &str, id: &str) -> Vec<u8> {
    [int(1), int(perms), string(scheme), string(id)].concat()
}

pub fn open_acl() -> Vec<u8> {
    acl(31, "world", "anyone")
}

/// Body of a create of today.
pub fn create(path: &str, ephemeral: bool, parent_cversion: i32) -> Vec<u8> {
    [create_of_3_3(path, ephemeral), int(parent_cversion)].concat()
}

pub fn create_of_3_3(path: &str, ephemeral: bool) -> Vec<u8> {
    [string(path), string("data"), open_acl(), vec![ephemeral.into()]].concat()
}

pub fn set_data(path: &str, data: &str, version: i32) -> Vec<u8> {
    [string(path), string(data), int(version)].concat()
}

/// A snapshot with nothing in it but what every server has, of zxid 0.
pub fn first_snapshot() -> Vec<u8> {
    snapshot(&Tree::new())
}

/// A snapshot as 3.9 ends it: with the newest transaction that was applied when it was complete.
pub fn with_last_zxid(mut snapshot: Vec<u8>, zxid: i64) -> Vec<u8> {
    snapshot.extend(zxid.to_be_bytes());
    let sum = i64::from(simd_adler32::adler32(&&snapshot[..]));
    snapshot.extend(sum.to_be_bytes());
    snapshot.extend(string("/"));
    snapshot
}

/// A snapshot of a root and these nodes (path, number of the list, data), with one list of number 1, which none of them need
/// have. Nothing is checked.
pub fn raw_snapshot(list: &[Acl], nodes: &[(&str, i64, &[u8])]) -> Vec<u8> {
    let mut out = Output::new(Vec::new());
    let mut write = || -> io::Result<()> {
        out.int(i32::from_be_bytes(*b"ZKSN"))?;
        out.int(2)?;
        out.long(-1)?;
        out.int(0)?;
        out.int(1)?;
        out.long(1)?;
        out.acl(list)?;
        for (path, acl, data) in [("", -1, &b""[..])].iter().chain(nodes) {
            out.string(path)?;
            out.buffer(Some(data))?;
            out.long(*acl)?;
            // Its stat.
            (0..4).try_for_each(|_| out.long(0))?;
            (0..3).try_for_each(|_| out.int(0))?;
            (0..2).try_for_each(|_| out.long(0))?;
        }
        out.string("/")?;
        out.long(out.checksum().into())?;
        out.string("/")
    };
    write().unwrap();
    out.into_inner()
}

// An exported tree is the same after its import.

#[test]
fn exported_tree_imports_unchanged() {
    for seed in 0..20 {
        let tree = tree(seed, 300);
        let files = Memory::with(&[("snapshot.300000123", &snapshot(&tree))]);
        let loaded = files.load().unwrap();
        assert!(matches!(loaded.report.digest, DigestCheck::Agrees(_)), "seed {seed}: {:?}", loaded.report);
        assert_eq!(crate::tree_digest(&tree), loaded.tree.digest());
        let back = imported(loaded.tree);
        assert_eq!((back.digest(), back.last_zxid()), (tree.digest(), tree.last_zxid()), "seed {seed}");
        assert_eq!(snapshot(&back), snapshot(&tree), "seed {seed}");
    }
}

#[test]
fn a_digest_can_be_left_out() {
    let (tree, mut bytes) = (tree(1, 50), Vec::new());
    write_snapshot(&tree, false, &mut bytes).unwrap();
    let loaded = Memory::with(&[("snapshot.300000123", &bytes)]).load().unwrap();
    assert_eq!(loaded.report.digest, DigestCheck::Absent);
    assert_eq!(imported(loaded.tree).digest(), tree.digest());
}

#[test]
fn compressed_snapshots_are_read() {
    let tree = tree(2, 500);
    let plain = snapshot(&tree);
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(&plain).unwrap();
    let mut snappy = b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01".to_vec();
    for chunk in plain.chunks(32 << 10) {
        let compressed = snap::raw::Encoder::new().compress_vec(chunk).unwrap();
        snappy.extend((compressed.len() as u32).to_be_bytes());
        snappy.extend(compressed);
    }
    for (name, bytes) in [("snapshot.300000123.gz", gzip.finish().unwrap()), ("snapshot.300000123.snappy", snappy)] {
        let loaded = Memory::with(&[(name, &bytes)]).load().unwrap();
        assert_eq!(imported(loaded.tree).digest(), tree.digest(), "{name}");
        let mut newer = bytes.clone();
        newer[15] ^= 3;
        let same = |loaded: Loaded| imported(loaded.tree).digest() == tree.digest();
        // The version of a snappy stream; a byte of gzip's that is compressed already.
        assert!(!Memory::with(&[(name, &newer)]).load().is_ok_and(same), "{name}");
        for cut in [0, 1, 15, 17, 30, bytes.len() / 2, bytes.len() - 1] {
            let result = Memory::with(&[(name, &bytes[..cut])]).load();
            assert!(matches!(result, Err(FileError::Incomplete(_))), "{name} cut to {cut}");
        }
        let mut rng = SplitMix64::new(7);
        for _ in 0..200 {
            let mut bad = bytes.clone();
            let at = rng.below(bad.len() as u64) as usize;
            bad[at] ^= 1 << rng.below(8);
            // Some bits have no meaning, such as those of the time in gzip's header: flipping them changes nothing.
            if let Ok(loaded) = Memory::with(&[(name, &bad)]).load() {
                assert_eq!(imported(loaded.tree).digest(), tree.digest(), "{name}, byte {at}");
            }
        }
    }
}

// Unusual snapshots: of early versions, or written under load.

fn list() -> Vec<Acl> {
    vec![Acl::new(1, "digest", "a:b")]
}

#[test]
fn acl_missing_from_the_snapshot_is_supplied_by_the_log() {
    // The one node had got the list as number 2 when it was written, after the last node that had it as number 1 was gone.
    let snapshot = raw_snapshot(&list(), &[("/a", 2, b"")]);
    let create = [string("/a"), string(""), acl(1, "digest", "a:b"), vec![0], int(1)].concat();
    let files = Memory::with(&[("snapshot.5", &snapshot), ("log.6", &log(&[payload(6, 1, &create)]))]);
    let tree = imported(files.load().unwrap().tree);
    assert_eq!(tree.get("/a").unwrap().acl().as_deref(), Some(&list()[..]));
}

#[test]
fn snapshot_with_an_orphan_znode_is_skipped_as_corrupt() {
    let snapshot = raw_snapshot(&list(), &[("/a", -1, b""), ("/b/c", -1, b"")]);
    let files = Memory::with(&[("snapshot.0", &first_snapshot()), ("snapshot.5", &snapshot)]);
    let report = files.load().unwrap().report;
    assert!(
        report.snapshot.as_deref() == Some("snapshot.0") && report.skipped_snapshots[0].contains("/b/c has no parent"),
        "{report:?}"
    );
}

#[test]
fn nodes_that_an_early_version_did_not_have_are_added() {
    let files = Memory::with(&[("snapshot.5", &raw_snapshot(&list(), &[("/zookeeper", -1, b"")]))]);
    let tree = imported(files.load().unwrap().tree);
    let config = tree.get("/zookeeper/config").unwrap();
    assert_eq!(config.acl().as_deref(), Some(&[Acl::new(perms::READ, "world", "anyone")][..]));
    assert!(tree.get("/zookeeper/quota").unwrap().acl().is_none());
}

#[test]
fn oversized_znode_is_reported_with_its_path() {
    let load = |list: i64, data: &[u8]| {
        let files = Memory::with(&[("snapshot.5", &raw_snapshot(&self::list(), &[("/a", list, data)]))]);
        into_tree(files.load().unwrap().tree).map(drop)
    };
    let refusal = |result| match result {
        Err(FileError::Node { path, reason }) => format!("{path}: {reason}"),
        other => panic!("{other:?}"),
    };
    assert!(refusal(load(-1, &vec![0; MAX_LEN - 500])).contains("/a: it is too large"));
    load(1, &vec![0; MAX_LEN / 2]).unwrap();
}

// Damaged files: loading fails with the place of the damage, or gives the right state.

/// Returns true for the header bytes that are never checked: the id of a database, which ZooKeeper does not use either.
fn means_nothing(at: usize) -> bool {
    (8..16).contains(&at)
}

#[test]
fn every_flipped_bit_of_a_snapshot_is_detected() {
    let tree = tree(3, 12);
    // Each part behind the nodes has a checksum of its own, and may be the last one.
    let mut short = Vec::new();
    write_snapshot(&tree, false, &mut short).unwrap();
    let forms = [snapshot(&tree), with_last_zxid(short.clone(), 7), short];
    for good in forms {
        assert!(Memory::with(&[("snapshot.300000123", &good)]).load().is_ok());
        for bit in 0..good.len() * 8 {
            let mut bad = good.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            match Memory::with(&[("snapshot.300000123", &bad)]).load() {
                Err(_) => {}
                Ok(_) => panic!("bit {bit} of {}", good.len()),
            }
        }
    }
}

#[test]
fn every_snapshot_truncation_is_detected_except_where_older_formats_end() {
    let good = snapshot(&tree(4, 12));
    for len in 0..good.len() {
        let loaded = Memory::with(&[("snapshot.300000123", &good[..len])]).load();
        // Without the digest: 33 bytes less.
        assert_eq!(loaded.is_ok(), len == good.len() - 33, "{len} of {}", good.len());
    }
}

#[test]
fn flipped_bits_of_a_log_are_detected_or_look_like_a_torn_tail() {
    let tree = tree(5, 12);
    let snapshot = snapshot(&tree);
    let payloads: Vec<Vec<u8>> = (0x3_0000_0124..0x3_0000_012a)
        .map(|zxid| match zxid % 2 {
            0 => payload(zxid, 1, &create(&format!("/new-{zxid}"), false, -1)),
            _ => payload(zxid, 5, &set_data("/ephemeral-0000000001", "changed", 9)),
        })
        .collect();
    let mut good = log(&payloads);
    let end = good.len();
    good.extend([0; 200]);
    let files = |log: &[u8]| Memory::with(&[("snapshot.300000123", &snapshot), ("log.300000124", log)]);
    let whole = imported(files(&good).load().unwrap().tree).digest();
    let last = end - payloads.last().unwrap().len() - 13;
    for bit in 0..good.len() * 8 {
        let mut bad = good.clone();
        bad[bit / 8] ^= 1 << (bit % 8);
        let Ok(loaded) = files(&bad).load() else { continue };
        let torn = !loaded.report.torn.is_empty();
        let digest = imported(loaded.tree).digest();
        let excused = means_nothing(bit / 8) || bit / 8 >= end && digest == whole || bit / 8 >= last && torn;
        assert!(excused, "bit {bit}: torn {torn}");
    }
}

#[test]
fn randomly_corrupted_files_never_panic() {
    for seed in 0..2000 {
        eprintln!("seed {seed}");
        let mut rng = SplitMix64::new(seed);
        let mut good = snapshot(&tree(6, 20));
        let mut log = log(&[payload(0x3_0000_0124, 1, &create("/new", true, 7))]);
        let bytes = if rng.below(2) == 0 { &mut good } else { &mut log };
        for _ in 0..1 + rng.below(20) {
            let at = rng.below(bytes.len() as u64) as usize;
            bytes[at] = rng.next_u64() as u8;
        }
        // Must not panic: a state that loads becomes a tree or is refused.
        let files = Memory::with(&[("snapshot.300000123", &good), ("log.300000124", &log)]);
        if let Ok(loaded) = files.load() {
            let _ = into_tree(loaded.tree);
        }
    }
}

#[test]
fn malformed_transactions_with_a_valid_checksum_never_panic() {
    for seed in 0..3000 {
        eprintln!("seed {seed}");
        let mut rng = SplitMix64::new(seed);
        let mut body = payload(0x3_0000_0124, [1, 2, 5, 7, 14, 15, 19, 20, 21, -1, -10, -11][seed as usize % 12], &{
            let mut body = create("/new", true, 7);
            body.extend(set_data("/other", "data", 3));
            body
        });
        for _ in 0..1 + rng.below(8) {
            let at = 32 + rng.below(body.len() as u64 - 32) as usize;
            body[at] = if rng.below(2) == 0 { 0 } else { rng.next_u64() as u8 };
        }
        body.truncate(32 + rng.below(body.len() as u64 - 31) as usize);
        let files = Memory::with(&[("snapshot.300000123", &snapshot(&tree(6, 20))), ("log.300000124", &log(&[body]))]);
        if let Ok(loaded) = files.load() {
            let _ = into_tree(loaded.tree);
        }
    }
}
