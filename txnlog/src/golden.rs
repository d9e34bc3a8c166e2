//! The bytes of everything that the log, snapshots and the epoch record begin with, frozen: they are on disks. A change
//! here is a new format, not a new expectation.

use crate::epochs::{self, Epochs};
use crate::format::{BATCH_HEADER, BatchHeader, BatchKind, SegmentHeader};
use crate::snapshot::block::{BlockHeader, Codec, Totals};
use crate::snapshot::{FileHead, Origin, SnapshotHead};
use ringkeeper_protocol::ids::Standing;
use ringkeeper_protocol::ids::{Epoch, ServerId, WallMs, Zxid};
use ringkeeper_protocol::voters::{ServerSet, VoterSet, VoterSets};

/// In hexadecimal, without the zeros at the end.
fn hex(name: &str, bytes: &[u8]) -> String {
    let used = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    let digits: String = bytes[..used].iter().map(|byte| format!("{byte:02x}")).collect();
    format!("{name} ({} bytes) {digits}\n", bytes.len())
}

#[test]
fn headers_are_frozen() {
    let zxid = Zxid::new(Epoch(3), 7);
    let segment = SegmentHeader { generation: 0x0102_0304_0506_0708, sequence: 42, len: 64 << 20 };
    let mut now = hex("segment", &segment.encode());
    for kind in [BatchKind::Frames, BatchKind::Seal, BatchKind::Cut, BatchKind::Restart] {
        let header = BatchHeader {
            kind,
            generation: segment.generation,
            sequence: 9,
            unsynced: 2,
            prev: Zxid::new(Epoch(3), 4),
            last: zxid,
            committed: Zxid::new(Epoch(3), 5),
            frames: 3,
            payload: 240,
            payload_crc: 0x1122_3344,
        };
        let mut bytes = [0; BATCH_HEADER];
        header.encode(&mut bytes);
        now += &hex(&format!("batch, {kind:?}"), &bytes);
    }
    for origin in [Origin::Local, Origin::Installed] {
        let head = SnapshotHead {
            zxid,
            digest: 0x5566,
            nodes: 11,
            sessions: 12,
            wall: WallMs(1_700_000_000_123),
            version: Default::default(),
        };
        now += &hex(&format!("snapshot, {origin:?}"), &FileHead { head, origin, log_batch: 13 }.encode());
    }
    for codec in [Codec::Raw, Codec::Zstd, Codec::End] {
        let header = BlockHeader { index: 5, raw: 4, stored: 4, codec, raw_crc: 0x7788 };
        now += &hex(&format!("block, {codec:?}"), &header.encode(zxid, b"data"));
    }
    now += &hex("totals", &Totals { blocks: 3, raw: 12, raw_crc: 0x99aa }.encode());
    let (accepted, current) = (Epoch(6), Epoch(5));
    for (standing, shared) in [(Standing::Joining, false), (Standing::Member, true), (Standing::LostData, false)] {
        let record = Epochs { ensemble: 0xabcd, standing, shared, accepted, current, ..Epochs::default() };
        now += &hex("epochs", &epochs::encode(record));
    }
    let voter_set = |ids: &[u8]| ids.iter().copied().map(ServerId).collect::<ServerSet>();
    let voter_sets =
        VoterSets::only(voter_set(&[1, 2, 3])).and(voter_set(&[1, 2, 3, 4, 255])).expect("there is room for two");
    now +=
        &hex("epochs, two voter sets", &epochs::encode(Epochs { accepted, current, voter_sets, ..Epochs::default() }));
    let grouped =
        VoterSet::weighted(voter_set(&[1, 2, 3]), |id| (i64::from(id.0) / 2, id.0.into())).expect("few voters");
    let voter_sets = voter_sets.and(grouped).expect("there is room for three");
    now += &hex("epochs, with groups", &epochs::encode(Epochs { accepted, current, voter_sets, ..Epochs::default() }));
    let lapsed = Epochs { accepted, current, standing: Standing::LostTail, ..Epochs::default() };
    now += &hex("epochs, without the end of the history", &epochs::encode(lapsed));
    assert_eq!(now, include_str!("golden.txt"), "the bytes of a header have changed:\n{now}");
}
