//! Builds small backups for the tests.

use super::frames_file::FramesWriter;
use super::{BackupDir, FramesHeader};
use ringkeeper_core::frame::{Frame, FrameBuf, FrameHeader, encode};
use ringkeeper_core::ids::{SessionId, Tag, WallMs, Zxid};
use std::path::Path;

pub(super) fn begin(dir: &Path, ensemble: u64) -> BackupDir {
    let mut backup = BackupDir::open_for_writing(dir).unwrap();
    backup.set_ensemble(ensemble).unwrap();
    backup
}

/// Returns a transaction that closes a session that does not exist.
pub(super) fn frame(prev: u64, zxid: u64, wall: i64) -> FrameBuf {
    let (mut bytes, zxid, prev_zxid) = (FrameBuf::new(), Zxid(zxid), Zxid(prev));
    let (session, wall, tag) = (SessionId(1), WallMs(wall), Tag::NONE);
    encode(&mut bytes, &FrameHeader { zxid, prev_zxid, session, wall, cxid: 0, txn_type: -11, tag }, |_| {});
    bytes
}

/// Writes a file of transactions, which are given by zxid and time.
pub(super) fn frames_file(dir: &Path, ensemble: u64, mut prev: u64, transactions: &[(u64, i64)]) -> FramesHeader {
    let mut writer = FramesWriter::new(dir, Zxid(prev), crate::reserve::Reserve::default());
    for (zxid, wall) in transactions {
        writer.add(&Frame::parse(&frame(prev, *zxid, *wall)).unwrap());
        prev = *zxid;
    }
    writer.finish(ensemble).unwrap()
}
