//! Tests loading of whole directories in memory: states that load, and files that are refused.

mod making;

use crate::{DigestCheck, FileError, Loaded, LogReader, Txn, load, write_snapshot};
use making::{
    Memory, acl, create, create_of_3_3, entry, first_snapshot, imported, int, log, open_acl, payload, set_data,
    snapshot, string, with_last_zxid,
};
use ringkeeper_core::ids::SessionId;
use ringkeeper_core::tree::{Kind, Tree};

// Rules of logs: the choice of files, their ends, and the effects of transactions.

fn nodes(zxids: impl Iterator<Item = i64>) -> Vec<Vec<u8>> {
    zxids.map(|zxid| payload(zxid, 1, &create(&format!("/n{zxid}"), false, -1))).collect()
}

fn files(logs: &[(&str, Vec<u8>)]) -> Memory {
    let mut files = Memory::with(&[("snapshot.0", &first_snapshot())]);
    files.0.extend(logs.iter().map(|(name, bytes)| ((*name).to_owned(), bytes.clone())));
    files
}

fn tree(payloads: &[Vec<u8>]) -> Tree {
    imported(files(&[("log.1", log(payloads))]).load().unwrap().tree)
}

fn refusal(files: &Memory) -> String {
    refused(files.load())
}

fn refused(result: Result<Loaded, FileError>) -> String {
    match result {
        Ok(loaded) => panic!("{:?}", loaded.report),
        Err(error) => error.to_string(),
    }
}

#[test]
fn torn_tail_is_dropped_and_corruption_in_the_middle_is_an_error() {
    let whole = log(&nodes(1..4));
    let last = whole.len() - entry(&nodes(3..4)[0]).len();
    for cut in last + 1..whole.len() {
        for padding in [0, 300] {
            let torn = [&whole[..cut], &vec![0; padding][..]].concat();
            let loaded = files(&[("log.1", torn)]).load().unwrap();
            // Only the zeros that the checksum begins with: a file that was just extended looks the same.
            assert!(loaded.report.torn.len() == 1 || cut <= last + 4, "cut at {cut}");
            assert_eq!(loaded.tree.last_zxid(), 2);
        }
    }
    let behind = [&whole[..last - 3], &[0; 3][..], &whole[last..]].concat();
    assert!(refusal(&files(&[("log.1", behind)])).contains("transaction 0x3 follows at offset"));
    let gap = [&whole[..last], &[0; 5000][..], &whole[last..]].concat();
    let refusal = refusal(&files(&[("log.1", gap)]));
    assert!(refusal.contains("log.1 at offset") && refusal.contains("zeros, but transaction 0x3"), "{refusal}");
    let stale = [&whole[..last], &[0; 100][..], &entry(&nodes(1..2)[0])].concat();
    assert_eq!(files(&[("log.1", stale)]).load().unwrap().tree.last_zxid(), 2, "an older one is no loss");
}

#[test]
fn a_transaction_behind_zeros_is_found_wherever_it_begins() {
    let whole = log(&nodes(1..3));
    let last = whole.len() - entry(&nodes(2..3)[0]).len();
    // The first block that is read ends within the zeros at the beginning of the checksum.
    for zeros in (1 << 20) + 4..(1 << 20) + 14 {
        let gap = [&whole[..last], &vec![0; zeros], &whole[last..]].concat();
        assert!(refusal(&files(&[("log.1", gap)])).contains("transaction 0x2 follows at offset"), "{zeros}");
    }
}

#[test]
fn complete_last_transaction_with_a_bad_checksum_is_corruption() {
    let mut bytes = log(&nodes(1..4));
    let at = bytes.len() - 10;
    bytes[at] ^= 1;
    assert!(refusal(&files(&[("log.1", bytes)])).contains("checksum"));
}

#[test]
fn gap_between_log_files_is_detected() {
    let torn = |mut bytes: Vec<u8>| {
        bytes.truncate(bytes.len() - 3);
        bytes
    };
    let complete = [("log.1", log(&nodes(1..4))), ("log.4", log(&nodes(4..6)))];
    assert_eq!(files(&complete).load().unwrap().tree.last_zxid(), 5);
    let gap = [("log.1", torn(log(&nodes(1..4)))), ("log.4", log(&nodes(4..6)))];
    assert!(refusal(&files(&gap)).contains("transaction 0x4 follows 0x2"));
    let epoch = 1 << 32;
    let new_epoch = [("log.1", torn(log(&nodes(1..4)))), ("log.100000001", log(&nodes(epoch + 1..epoch + 3)))];
    assert_eq!(files(&new_epoch).load().unwrap().tree.last_zxid(), epoch + 2, "the old leader lost it");
    let late = [("log.1", log(&nodes(1..4))), ("log.100000002", log(&nodes(epoch + 2..epoch + 3)))];
    assert!(refusal(&files(&late)).contains("follows"));
}

#[test]
fn load_falls_back_to_an_older_snapshot_if_the_log_reaches_back_to_it() {
    let mut all = files(&[("log.1", log(&nodes(1..4)))]);
    all.0.insert("snapshot.2".to_owned(), b"ZKSN\0\0\0\x02cut".to_vec());
    let loaded = all.load().unwrap();
    assert_eq!((loaded.tree.last_zxid(), loaded.report.skipped_snapshots.len()), (3, 1));
    all.0.insert("snapshot.2".to_owned(), b"ZKSN\0\0\0\x03cut".to_vec());
    assert!(matches!(all.load(), Err(FileError::Version { version: 3, .. })), "a newer format is not damage");
    all.0.remove("snapshot.2");
    assert!(refusal(&Memory::default()).contains("neither snapshots"));
    assert!(refusal(&files(&[("log.1", b"ZKSNxxxxxxxxxxxx".to_vec())])).contains("not a ZooKeeper transaction log"));
    let empty = files(&[("log.1", log(&nodes(1..4))), ("log.4", Vec::new())]);
    assert_eq!(empty.load().unwrap().tree.last_zxid(), 3, "made just before a crash");
    for len in 1..16 {
        let cut = files(&[("log.1", log(&nodes(1..4))), ("log.4", log(&[])[..len].to_vec())]);
        let loaded = cut.load().unwrap();
        assert_eq!((loaded.tree.last_zxid(), loaded.report.torn.len()), (3, 1), "a header of {len} bytes");
    }
}

#[test]
fn snapshot_newer_than_the_target_zxid_is_skipped() {
    let mut all = files(&[("log.1", log(&nodes(1..9)))]);
    let through = |all: &Memory, zxid| {
        let loaded = through(all, zxid).unwrap();
        (loaded.tree.last_zxid(), loaded.report.snapshot.unwrap())
    };
    let mut plain = Vec::new();
    write_snapshot(&tree(&nodes(1..6)), false, &mut plain).unwrap();
    all.0.insert("snapshot.5".to_owned(), plain);
    assert_eq!([3, 5].map(|zxid| through(&all, zxid).1), ["snapshot.0", "snapshot.5"]);
    assert_eq!((through(&all, 4).0, through(&all, 5).0), (4, 5));
    // The snapshot was begun at 2, and written while 3 and 4 were applied. Its end names the last complete transaction,
    // or none: in older versions, or with `digest.enabled=false`.
    let mut plain = Vec::new();
    write_snapshot(&tree(&nodes(1..5)), false, &mut plain).unwrap();
    for taken in [snapshot(&tree(&nodes(1..5))), plain.clone(), with_last_zxid(plain, 3)] {
        all.0.insert("snapshot.2".to_owned(), taken);
        assert_eq!([2, 3, 4].map(|zxid| through(&all, zxid).1), ["snapshot.0", "snapshot.0", "snapshot.2"]);
        assert_eq!(through(&all, 3).0, 3);
    }
}

#[test]
fn log_that_ends_before_the_snapshot_is_reported() {
    let mut plain = Vec::new();
    write_snapshot(&tree(&nodes(1..5)), false, &mut plain).unwrap();
    let beyond = |snapshot: Vec<u8>, log_to: i64| {
        let mut all = files(&[("log.1", log(&nodes(1..log_to + 1)))]);
        all.0.insert("snapshot.2".to_owned(), snapshot);
        all.load().unwrap().report.fuzzy_through
    };
    let with_digest = snapshot(&tree(&nodes(1..5)));
    assert_eq!([3, 4, 6].map(|log_to| beyond(with_digest.clone(), log_to)), [Some(4), None, None]);
    let of_3_9 = with_last_zxid(plain, 4);
    assert_eq!([3, 4].map(|log_to| beyond(of_3_9.clone(), log_to)), [Some(4), None]);
}

#[test]
fn the_digest_is_that_of_the_last_transaction_that_has_changed_something() {
    let first = nodes(1..2).remove(0);
    let value = files(&[("log.1", log(std::slice::from_ref(&first)))]).load().unwrap().tree.digest().value;
    let refused = payload(2, -1, &int(-101));
    let check = |value: u64| {
        let stated = [&first[..], &int(2), &value.to_be_bytes()].concat();
        files(&[("log.1", log(&[stated, refused.clone()]))]).load().unwrap().report.digest
    };
    assert!(matches!(check(value), DigestCheck::Agrees(_)));
    assert!(matches!(check(value + 1), DigestCheck::Differs { .. }));
}

#[test]
fn invalid_transactions_are_rejected() {
    let says = |kind: i32, body: &[u8]| refusal(&files(&[("log.1", log(&[payload(1, kind, body)]))]));
    for kind in [14, -10, -11, 7, 16_i32] {
        let step = [&int(1)[..], &kind.to_be_bytes(), &string("\0\0\0\0")].concat();
        assert!(says(14, &step).contains("within a multi"), "{kind}");
    }
    // Only 3.3's create, and no later kind of it, leaves the count of the parent out.
    assert!(says(15, &create_of_3_3("/a", false)).contains("unexpected end of file"));
    for ttl in [-1_i64, 0, 1 << 40] {
        let body = [string("/t"), string(""), open_acl(), vec![0; 4], ttl.to_be_bytes().to_vec()].concat();
        assert!(says(21, &body).contains("invalid TTL of"), "{ttl}");
    }
}

#[test]
fn close_session_paths_are_not_mistaken_for_a_digest_of_equal_length() {
    let body = [&int(1)[..], &string("/abc")].concat();
    assert_eq!(body.len(), 12);
    let bytes = log(&[payload(1, -11, &body)]);
    let txn = LogReader::open("log.1", &bytes[..]).unwrap().next_entry().unwrap().unwrap().txn;
    assert_eq!(txn, Txn::CloseSession { paths: Some(vec!["/abc".to_owned()]) });
}

#[test]
fn transactions_are_replayed_as_in_zookeeper() {
    let multi = |zxid: i64, steps: &[(i32, Vec<u8>)]| {
        let mut body = (steps.len() as i32).to_be_bytes().to_vec();
        for (kind, step) in steps {
            body.extend(kind.to_be_bytes());
            body.extend((step.len() as i32).to_be_bytes());
            body.extend(step);
        }
        payload(zxid, 14, &body)
    };
    let no_node = int(-101);
    let container = [string("/c"), string(""), open_acl(), int(3)].concat();
    let ttl = |ttl: i64| [string("/t"), string(""), open_acl(), int(4), ttl.to_be_bytes().to_vec()].concat();
    let tree = tree(&[
        payload(1, -10, &int(30_000)),
        payload(2, 1, &create("/a", false, 1)),
        payload(3, 1, &create_of_3_3("/a/e", true)),
        payload(4, 15, &create("/b", false, 2)),
        payload(5, 19, &container),
        payload(6, 21, &ttl(77_000)),
        payload(7, -1, &no_node),
        multi(
            8,
            &[(1, create("/m", false, 5)), (13, set_data("/a", "", 0)[..10].to_vec()), (5, set_data("/a", "new", 1))],
        ),
        multi(9, &[(-1, no_node.clone()), (-1, no_node)]),
        payload(10, 7, &[string("/b"), acl(1, "digest", "a:b"), int(1)].concat()),
        payload(11, 2, &string("/m")),
        payload(12, 5, &set_data("/", "root", 3)),
    ]);
    assert_eq!(tree.last_zxid().0, 12);
    let stat = |path: &str| tree.get(path).unwrap().stat();
    assert_eq!((stat("/a").version, stat("/a").mzxid, stat("/a").pzxid, stat("/a").num_children), (1, 8, 3, 1));
    assert_eq!(tree.get("/a").unwrap().data(), Some(&b"new"[..]));
    assert_eq!(tree.ephemerals(SessionId(0x77)), ["/a/e"]);
    assert_eq!(tree.get("/c").unwrap().kind(), Kind::Container);
    assert_eq!(tree.get("/t").unwrap().kind(), Kind::Ttl(77_000));
    assert_eq!((stat("/b").aversion, tree.get("/b").unwrap().acl().as_ref().unwrap().len()), (1, 1));
    assert!(tree.get("/m").is_none());
    assert_eq!((tree.get("/").unwrap().data(), stat("/").version, stat("/").pzxid), (Some(&b"root"[..]), 3, 11));
    assert_eq!(tree.get("/").unwrap().create_count(), 5);
    assert!(refusal(&files(&[("log.1", log(&[payload(1, 21, &ttl(0))]))])).contains("invalid TTL of 0"));
    assert!(refusal(&files(&[("log.1", log(&[payload(1, 22, &[])]))])).contains("type 22"));
}

#[test]
fn close_session_deletes_its_ephemerals() {
    let paths = [&int(1)[..], &string("/e")].concat();
    let digest = [&int(2)[..], &[7; 8]].concat();
    let bodies = [vec![], digest.clone(), paths.clone(), [paths, digest].concat()];
    for (at, body) in bodies.iter().enumerate() {
        let tree = tree(&[
            payload(1, -10, &int(30_000)),
            payload(2, 1, &create("/e", true, 1)),
            payload(3, -11, body),
            payload(4, 5, &set_data("/", "later", 1)),
        ]);
        assert!(tree.get("/e").is_none() && tree.session_count() == 0, "{at}");
        assert_eq!(tree.get("/").unwrap().stat().pzxid, 3, "{at}: with the session, and not for want of one");
    }
    // Nodes that the transaction lists are deleted, even if the session does not own them.
    let paths = [&int(1)[..], &string("/p")].concat();
    let tree = tree(&[payload(1, 1, &create("/p", false, 1)), payload(2, -11, &paths)]);
    assert!(tree.get("/p").is_none());
}

#[test]
fn close_session_spares_a_znode_recreated_at_an_ephemerals_path() {
    let tree = tree(&[
        payload(1, -10, &int(30_000)),
        payload(2, 1, &create("/e", true, 1)),
        payload(3, 1, &create("/f", true, 2)),
        payload(4, 2, &string("/e")),
        payload(5, 1, &create("/e", false, 3)),
        payload(6, -11, &[]),
    ]);
    assert!(tree.get("/e").is_some() && tree.get("/f").is_none());
}

#[test]
fn ephemerals_without_a_session_are_dropped() {
    let exists_after = |first: Vec<u8>| tree(&[first, payload(2, 1, &create("/e", true, 2))]).get("/e").is_some();
    assert!(exists_after(payload(1, -10, &int(30_000))), "with a session");
    assert!(!exists_after(payload(1, 1, &create("/other", false, 1))), "without one");
}

#[test]
fn replaying_transactions_already_in_the_snapshot_is_idempotent() {
    let payloads = [
        payload(1, 1, &create("/a", false, 1)),
        payload(2, 1, &create("/a/b", false, 1)),
        payload(3, 2, &string("/a/b")),
    ];
    let first = files(&[("log.1", log(&payloads))]);
    let mut tree = first.load().unwrap().tree;
    let digest = tree.digest();
    let bytes = log(&payloads);
    let mut reader = LogReader::open("log.1", &bytes[..]).unwrap();
    while let Some(entry) = reader.next_entry().unwrap() {
        assert!(!matches!(entry.txn, Txn::Error(_)));
        tree.apply(&entry.header, &entry.txn);
        assert_eq!(tree.last_zxid(), 3, "it goes back nowhere");
    }
    assert_eq!(tree.digest(), digest);
}

#[test]
fn usage_of_quotas_is_counted() {
    let quota = "/zookeeper/quota/a";
    let tree = tree(&[
        payload(1, 1, &create("/a", false, 1)),
        payload(2, 1, &create("/a/b", false, 1)),
        payload(3, 1, &create("/ab", false, 2)),
        payload(4, 1, &create(quota, false, 1)),
        payload(5, 1, &create(&format!("{quota}/zookeeper_limits"), false, 1)),
        payload(6, 1, &create(&format!("{quota}/zookeeper_stats"), false, 2)),
    ]);
    let stats = tree.get(&format!("{quota}/zookeeper_stats")).unwrap();
    assert_eq!(stats.data(), Some(&b"count=2,bytes=8"[..]));
}

// Directories after years of service: without a snapshot, with transactions logged twice, with old damage, with names
// in Java's own encoding.

fn through(files: &Memory, zxid: i64) -> Result<Loaded, FileError> {
    load(files, Some(zxid), &mut || ())
}

#[test]
fn logs_from_the_first_transaction_load_without_a_snapshot() {
    let epoch = 1 << 32;
    for first in [1, epoch + 1] {
        let name = format!("log.{first:x}");
        let bytes = log(&nodes(first..=first + 4));
        let loaded = Memory::with(&[(&name, &bytes)]).load().unwrap();
        assert_eq!((loaded.report.snapshot.as_deref(), loaded.report.transactions), (None, 5));
        let with_snapshot = Memory::with(&[("snapshot.0", &first_snapshot()), (&name, &bytes)]).load().unwrap();
        assert_eq!(imported(loaded.tree).digest(), imported(with_snapshot.tree).digest());
    }
    // An empty snapshot file is passed over.
    let emptied = Memory::with(&[("snapshot.3", b""), ("log.1", &log(&nodes(1..=5)))]).load().unwrap();
    assert_eq!((emptied.tree.last_zxid(), emptied.report.skipped_snapshots.len()), (5, 1));
}

#[test]
fn logs_that_begin_later_need_the_snapshot_that_is_gone() {
    let later = Memory::with(&[("log.5", &log(&nodes(5..=9)))]);
    assert!(refused(later.load()).contains("the logs begin with transaction 0x5, and there is no snapshot"));
    assert!(refused(through(&later, 4)).contains("0x4 is no longer available: the transaction logs begin at 0x5"));
    let newer = Memory::with(&[("snapshot.5", &first_snapshot())]);
    assert!(refused(through(&newer, 3)).contains("0x3 is no longer available: the oldest snapshot is at 0x5"));
    // The first transaction of an epoch does not show that earlier ones are missing; the node that it needs does.
    let zxid = (7 << 32) + 1;
    let orphan = payload(zxid, 5, &set_data("/app/config", "new", 3));
    let epoch = Memory::with(&[(&format!("log.{zxid:x}"), &log(&[orphan]))]);
    assert!(refused(epoch.load()).contains("refers to /app/config, which does not exist"));
}

#[test]
fn transactions_that_stand_in_the_log_twice_are_applied_twice() {
    // With the count of the parent, as every version since 3.4 writes it.
    let create_one = |zxid: i64| payload(zxid, 1, &create(&format!("/n{zxid}"), false, zxid as i32));
    let mut all: Vec<Vec<u8>> = (1..=3).map(create_one).collect();
    all.push(payload(4, 2, &string("/n2")));
    all.push(payload(5, 5, &set_data("/n1", "last", 1)));
    let once = tree(&all);
    // Each transaction twice in a row, then the sequence repeated as a whole; below, an overlap of two files.
    let twice: Vec<_> = all.iter().flat_map(|payload| [payload.clone(), payload.clone()]).collect();
    let again = [&all[..], &all[1..]].concat();
    for payloads in [twice, again] {
        let files = Memory::with(&[("snapshot.0", &first_snapshot()), ("log.1", &log(&payloads))]);
        let loaded = files.load().unwrap();
        assert_eq!(loaded.report.repeated as usize, payloads.len() - all.len());
        assert_eq!(imported(loaded.tree).digest(), once.digest());
    }
    let overlap = [("snapshot.0", &first_snapshot()), ("log.1", &log(&all[..4])), ("log.3", &log(&all[2..]))];
    let loaded = Memory::with(&overlap.map(|(name, bytes)| (name, &bytes[..]))).load().unwrap();
    assert_eq!((loaded.report.repeated, imported(loaded.tree).digest()), (2, once.digest()));
}

#[test]
fn log_corruption_before_the_snapshot_is_ignored() {
    let all = nodes(1..=9);
    let whole = log(&all);
    let size = entry(&all[0]).len();
    let expected = tree(&all).digest();
    let at = |zxid: usize| 16 + (zxid - 1) * size;
    let load = |snapshot_of: i64, bytes: &[u8]| {
        let taken = snapshot(&tree(&nodes(1..=snapshot_of)));
        Memory::with(&[(&format!("snapshot.{snapshot_of:x}"), &taken), ("log.1", bytes)]).load()
    };
    // Zeros in place of the third and fourth transaction, a flipped bit in the fourth, and a type that ZooKeeper does not know.
    let mut hole = whole.clone();
    hole[at(3)..at(5)].fill(0);
    let mut flipped = whole.clone();
    flipped[at(4) + 50] ^= 1;
    let mut unknown = all.clone();
    unknown[3] = payload(4, 99, b"");
    for bytes in [&hole, &flipped, &log(&unknown)] {
        for snapshot_of in [4, 6, 9] {
            let loaded = load(snapshot_of, bytes).unwrap();
            assert_eq!(loaded.report.skipped_corruption.len(), 1, "{:?}", loaded.report);
            assert_eq!((loaded.tree.last_zxid(), imported(loaded.tree).digest()), (9, expected));
        }
        let said = refused(load(3, bytes));
        assert!(said.contains("log.1 at offset") && said.contains("the data is complete through 0x3"), "{said}");
    }
    // Here the damaged transaction is the last one of the log.
    let cut = |bytes: &[u8]| bytes[..at(5)].to_vec();
    assert_eq!(load(4, &cut(&flipped)).unwrap().tree.last_zxid(), 4);
    assert!(refused(load(3, &cut(&flipped))).contains("checksum"));
}

#[test]
fn corrupt_end_of_a_log_is_ignored_only_if_the_snapshot_covers_all_of_it() {
    const EPOCH: i64 = 1 << 32;
    let intact = |zxid: i64| entry(&nodes(zxid..=zxid)[0]);
    let flipped = |zxid: i64, index: usize| {
        let mut bytes = intact(zxid);
        bytes[index] ^= 1;
        bytes
    };
    let corrupt = |zxid: i64| flipped(zxid, 50);
    let with_end = |snapshot_zxid: i64, end: &[Vec<u8>]| {
        let bytes = [log(&nodes(1..=2)), end.concat(), vec![0; 100]].concat();
        Memory::with(&[(&format!("snapshot.{snapshot_zxid:x}"), &first_snapshot()), ("log.1", &bytes)])
    };
    for (case, snapshot_zxid, end, is_covered) in [
        ("both covered", 4, vec![corrupt(3), corrupt(4)], true),
        ("one of two covered", 3, vec![corrupt(3), corrupt(4)], false),
        ("then a torn write", 3, vec![corrupt(3), intact(4)[..40].to_vec()], true),
        ("then garbage", 4, vec![corrupt(3), vec![0x55; 500]], false),
        ("then a corrupt length", 3, vec![corrupt(3), flipped(4, 9), corrupt(5)], false),
        ("overwritten", 2, vec![intact(3)[..40].to_vec(), vec![0xA5; 500]], false),
        ("then a hole", 3, vec![corrupt(3), vec![0; 50], corrupt(5)], false),
        ("before a new epoch", EPOCH, vec![corrupt(3)], true),
        ("in a new epoch", EPOCH, vec![corrupt(EPOCH + 1)], false),
        ("after the leader's snapshot", 100, vec![corrupt(101)], false),
    ] {
        assert_eq!(with_end(snapshot_zxid, &end).load().is_ok(), is_covered, "{case}");
        assert!(through(&with_end(snapshot_zxid, &end), snapshot_zxid).is_ok(), "{case}");
    }
    // Every byte of the payload, including those of the zxid.
    for index in 12..intact(3).len() - 1 {
        assert!(with_end(3, &[flipped(3, index)]).load().is_ok(), "{index}");
        assert!(with_end(2, &[flipped(3, index)]).load().is_err(), "{index}");
    }
    let mut continued = with_end(4, &[corrupt(3), vec![0x55; 500]]);
    continued.0.extend([("log.5".to_owned(), log(&nodes(5..=6)))]);
    assert_eq!(continued.load().unwrap().tree.last_zxid(), 6, "the next file has all that the snapshot lacks");
}

#[test]
fn corruption_after_the_target_zxid_is_ignored() {
    let mut bytes = log(&nodes(1..=9));
    let size = entry(&nodes(1..=1)[0]).len();
    bytes[16 + 5 * size + 50] ^= 1;
    let files = Memory::with(&[("snapshot.0", &first_snapshot()), ("log.1", &bytes)]);
    let said = refused(files.load());
    assert!(said.contains("the data is complete through 0x5"), "{said}");
    assert_eq!(through(&files, 5).unwrap().tree.last_zxid(), 5, "exactly what it says");
    assert!(through(&files, 6).is_err());
}

#[test]
fn acl_ids_may_have_supplementary_unicode_characters() {
    let javas = b"key\xED\xA0\xBD\xED\xB4\x91:hash";
    let list = [&int(1)[..], &int(31), &string("digest"), &int(javas.len() as i32), &javas[..]];
    let body = [string("/a"), string("x"), list.concat(), vec![0], int(1)].concat();
    let tree = tree(&[payload(1, 1, &body)]);
    let acl = tree.get("/a").unwrap().acl().clone().unwrap();
    assert_eq!(&*acl[0].id, "key\u{1F511}:hash");
    // And back: Java reads regular UTF-8, too.
    let back = Memory::with(&[("snapshot.1", &snapshot(&tree))]).load().unwrap();
    assert_eq!(imported(back.tree).digest(), tree.digest());
}

#[test]
fn unknown_trailing_snapshot_sections_are_skipped() {
    let tree = tree(&nodes(1..=4));
    let known = with_last_zxid(snapshot(&tree), 4);
    let newer = with_last_zxid(known.clone(), 77);
    let loaded = Memory::with(&[("snapshot.4", &newer)]).load().unwrap();
    assert!(matches!(loaded.report.digest, DigestCheck::Agrees(_)), "{:?}", loaded.report);
    for len in known.len() + 1..newer.len() {
        assert!(Memory::with(&[("snapshot.4", &newer[..len])]).load().is_err(), "cut to {len}");
    }
}

#[test]
fn a_copy_keeps_ephemeral_znodes_whose_session_is_gone() {
    let with_orphan = || {
        let mut state = crate::DataTree::initial();
        let entry = crate::Entry::read("a test", &payload(1, 1, &create("/orphan", true, -1))).unwrap();
        state.apply(&entry.header, &entry.txn);
        state
    };
    let (mut state, sent) = (with_orphan(), with_orphan().digest().value);
    assert_ne!(crate::into_tree(with_orphan()).unwrap().0.zookeeper_digest(), sent, "an import drops it");
    state.adopt_orphans(1_000);
    let (tree, _) = crate::into_tree(state).unwrap();
    assert_eq!((tree.zookeeper_digest(), tree.session_count()), (sent, 1));
}
