//! A leader of a few packets, as bytes that real ones have sent.

use super::packet::{
    ACK, ACK_EPOCH, COMMIT, DIFF, INFORM, INFORM_AND_ACTIVATE, LEADER_INFO, NEW_LEADER, OBSERVER_INFO, PING, PROPOSAL,
    SNAP, TRUNC, UP_TO_DATE,
};
use super::{Error, Joined, LeaderEvent, Learner, Start, State, Vote, find_leader, request_vote};
use std::io::{self, Cursor, Read, Write};

/// A connection whose other end has said everything already.
#[derive(Default)]
struct Wire {
    says: Cursor<Vec<u8>>,
    heard: Vec<u8>,
}

impl Read for &mut Wire {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        self.says.read(buf)
    }
}

impl Write for &mut Wire {
    fn write(&mut self, buf: &[u8]) -> io::Result<usize> {
        self.heard.write(buf)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn hex(text: &str) -> Vec<u8> {
    let digits: Vec<u8> = text.bytes().filter(|byte| !byte.is_ascii_whitespace()).collect();
    digits.chunks(2).map(|two| u8::from_str_radix(std::str::from_utf8(two).unwrap(), 16).unwrap()).collect()
}

fn packet(kind: i32, zxid: i64, data: Option<&[u8]>) -> Vec<u8> {
    let length = data.map_or(-1, |data| data.len() as i32);
    let (kind, zxid, length) = (kind.to_be_bytes(), zxid.to_be_bytes(), length.to_be_bytes());
    [&kind[..], &zxid, &length, data.unwrap_or_default(), &[0xFF; 4]].concat()
}

fn wire(packets: &[Vec<u8>]) -> Wire {
    Wire { says: Cursor::new(packets.concat()), heard: Vec::new() }
}

const E1: i64 = 1 << 32;

/// A create of a server of 3.9, `create /c x`, with another zxid.
fn create(zxid: i64) -> Vec<u8> {
    let mut bytes =
        hex("01000049d3110001 00000001 0000000100000002 000001a29ca7a2a3 00000001 00000002 2f63 00000001 78
         00000001 0000001f 00000005 776f726c64 00000006 616e796f6e65 00 00000001 00000002 0000000231d9f683");
    bytes[12..20].copy_from_slice(&zxid.to_be_bytes());
    bytes
}

/// A state with the root alone.
fn state() -> Vec<u8> {
    let node = [
        "00000000 00000000 ffffffffffffffff",
        &"0000000000000000".repeat(4),
        &"00000000".repeat(3),
        &"0000000000000000".repeat(2),
    ];
    let end = "00000001 2f 0000000a 42656e576173486572 65";
    hex(&["00000001 0100000000000007 00001770 00000000", &node.concat(), end].concat())
}

fn begin() -> Vec<u8> {
    packet(LEADER_INFO, E1, Some(&[0, 1, 0, 0]))
}

/// Reads the packets that the learner has sent: kind and zxid.
fn heard(mut bytes: &[u8]) -> Vec<(i32, i64)> {
    let mut packets = Vec::new();
    while !bytes.is_empty() {
        let (head, rest) = bytes.split_at(16);
        let number = |at: usize| i32::from_be_bytes(*head[at..].first_chunk().unwrap());
        packets.push((number(0), i64::from_be_bytes(*head[4..].first_chunk().unwrap())));
        bytes = &rest[usize::try_from(number(12)).unwrap_or(0) + 4..];
    }
    packets
}

fn zxids(event: &LeaderEvent) -> Vec<i64> {
    let LeaderEvent::Transactions(entries) = event else { panic!("{event:?}") };
    entries.iter().map(|entry| entry.header.zxid).collect()
}

#[test]
fn new_learner_gets_a_snapshot_and_concurrent_commits() {
    let mut wire = wire(&[
        begin(),
        packet(SNAP, E1 + 3, None),
        state(),
        // These came while the state was written; it has the first one.
        packet(INFORM, E1 + 3, Some(&create(E1 + 3))),
        packet(NEW_LEADER, E1, Some(b"server.1=a:2888:3888:participant\nversion=0")),
        packet(INFORM, E1 + 4, Some(&create(E1 + 4))),
        packet(UP_TO_DATE, -1, None),
        packet(INFORM, E1 + 4, Some(&create(E1 + 4))),
        packet(INFORM, E1 + 5, Some(&create(E1 + 5))),
        packet(INFORM, E1 + 6, Some(&create(E1 + 6))),
        packet(PING, E1 + 9, None),
        packet(INFORM, E1 + 8, Some(&create(E1 + 8))),
    ]);
    let Joined { mut learner, start, epoch, membership } = Learner::join(&mut wire, 120, 0).unwrap();
    let Start::Snapshot(tree) = start else { panic!("no state") };
    assert_eq!((tree.last_zxid(), epoch), (E1 + 4, 1));
    assert!(membership.unwrap().starts_with("server.1=a"));
    assert_eq!(zxids(&learner.next_event().unwrap()), [E1 + 5, E1 + 6], "what comes again is left out");
    assert!(matches!(learner.next_event().unwrap(), LeaderEvent::Proposed(zxid) if zxid == E1 + 9));
    assert!(
        matches!(learner.next_event().unwrap_err(), Error::Protocol(why) if why.contains("in between are missing"))
    );
    drop(learner);
    let expected = [(OBSERVER_INFO, 0), (ACK_EPOCH, 0), (ACK, E1), (ACK, E1), (PING, E1 + 9)];
    assert_eq!(heard(&wire.heard), expected);
    assert_eq!(wire.heard[..16], hex("00000010 0000000000000000 00000014"));
}

#[test]
fn returning_learner_gets_a_diff() {
    let mut wire = wire(&[
        begin(),
        packet(DIFF, E1 + 7, None),
        packet(PROPOSAL, E1 + 5, Some(&create(E1 + 5))),
        packet(COMMIT, E1 + 5, None),
        packet(PROPOSAL, E1 + 6, Some(&create(E1 + 6))),
        packet(COMMIT, E1 + 6, None),
        packet(NEW_LEADER, E1, None),
        packet(UP_TO_DATE, -1, None),
        packet(INFORM_AND_ACTIVATE, E1 + 7, Some(&[&[0; 8][..], &create(E1 + 7)].concat())),
    ]);
    let Joined { mut learner, start, membership, .. } = Learner::join(&mut wire, 120, E1 + 4).unwrap();
    let Start::Transactions(entries) = start else { panic!("a state") };
    assert_eq!(zxids(&LeaderEvent::Transactions(entries)), [E1 + 5, E1 + 6]);
    assert_eq!(membership, None);
    assert!(matches!(learner.next_event().unwrap(), LeaderEvent::Membership(entry) if entry.header.zxid == E1 + 7));
    assert!(matches!(learner.next_event().unwrap_err(), Error::Lost(_)));
}

#[test]
fn trunc_from_the_leader_is_reported_as_divergence() {
    let mut wire = wire(&[begin(), packet(TRUNC, E1 + 2, None)]);
    let error = Learner::join(&mut wire, 120, E1 + 4).err().unwrap();
    assert!(matches!(error, Error::Diverged { to, last } if (to, last) == (E1 + 2, E1 + 4)), "{error}");
}

#[test]
fn corrupt_bytes_from_the_leader_never_panic() {
    let whole = [begin(), packet(SNAP, E1 + 3, None), state(), packet(UP_TO_DATE, -1, None)].concat();
    assert!(Learner::join(&mut wire(std::slice::from_ref(&whole)), 120, 0).is_ok());
    for at in 0..whole.len() {
        for change in [0x01, 0x80, 0xFF] {
            let mut bytes = whole.clone();
            bytes[at] ^= change;
            let _ = Learner::join(&mut wire(&[bytes]), 120, 0);
        }
        assert!(Learner::join(&mut wire(&[whole[..at].to_vec()]), 120, 0).is_err(), "{at}");
    }
}

fn vote(state: State, leader: i64) -> Option<Vote> {
    Some(Vote { state, leader, zxid: 0, epoch: 1, membership: None })
}

#[test]
fn leader_is_recognized_only_if_a_majority_names_it() {
    let (leading, following) = (vote(State::Leading, 3), vote(State::Following, 3));
    assert_eq!(find_leader(&[following.clone(), None, leading.clone()]), Some(2));
    assert_eq!(find_leader(&[None, None, leading.clone()]), None);
    assert_eq!(find_leader(&[vote(State::Looking, 3), None, leading.clone()]), None, "it is only wished for");
    assert_eq!(find_leader(&[following.clone(), following, None]), None, "the leader itself is silent");
    assert_eq!(find_leader(&[vote(State::Leading, 1), vote(State::Following, 1), leading]), Some(0), "one of before");
}

#[test]
fn a_vote_is_read_in_the_form_of_each_version() {
    let old = hex("00000028 00000002 0000000000000003 0000000100000005 0000000000000001 0000000000000001 00000000");
    let membership = "00000008 7365727665722e31";
    let new = hex(&format!(
        "00000034 00000001 0000000000000003 0000000100000005 0000000000000001 0000000000000001 00000002 {membership}"
    ));
    let told = |bytes| request_vote(&mut wire(&[bytes]), 120, None).unwrap();
    assert_eq!(told(old), Vote { state: State::Leading, leader: 3, zxid: E1 + 5, epoch: 1, membership: None });
    assert_eq!(told(new).membership.as_deref(), Some("server.1"));
}
