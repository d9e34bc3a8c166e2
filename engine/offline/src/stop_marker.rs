//! The znode with which `takeover back` stops an ensemble permanently. It belongs to that ensemble, and would stop any
//! other one that got it with the data. Backups keep it, because their digests must match the server's.

use anyhow::Context as _;
use ringkeeper_core::frame::{Frame, FrameBuf, FrameHeader, encode};
use ringkeeper_core::ids::{SessionId, Tag, WallMs, Zxid};
use ringkeeper_core::tree::{Applied, ENDED_PATH, Tree};
use ringkeeper_core::txn::{self, TxnType, v1};

/// Warning for an operator who continues with a tree that had the marker.
pub const WARNING: &str = "this data was handed back to ZooKeeper (takeover back), so ZooKeeper may have newer writes: \
    make sure that only one of the two ensembles serves clients; the stop marker /zookeeper/ended is left out";

/// Deletes the marker by one more transaction, which advances the zxid by one. Returns false if there is no marker.
pub fn remove(tree: &mut Tree) -> anyhow::Result<bool> {
    if tree.get(ENDED_PATH).is_none() {
        return Ok(false);
    }
    let last = tree.last_zxid();
    let mut frame = FrameBuf::new();
    let header = FrameHeader {
        zxid: Zxid(last.0.saturating_add(1)),
        prev_zxid: last,
        session: SessionId::NONE,
        wall: WallMs(0),
        cxid: 0,
        txn_type: TxnType::Delete as i32,
        tag: Tag::NONE,
    };
    encode(&mut frame, &header, |out| txn::write_delete(out, &v1::Delete { path: ENDED_PATH }));
    tree.apply(&Frame::trusted(&frame), &mut Applied::default()).with_context(|| format!("deleting {ENDED_PATH}"))?;
    Ok(true)
}

/// Fails if the tree of a running ZooKeeper has the marker, as after an export by release 0.3.0 or earlier. A takeover
/// cannot leave it out, because its copy must keep ZooKeeper's zxids and digest.
pub fn check_absent_from_zookeeper(tree: &Tree) -> anyhow::Result<()> {
    anyhow::ensure!(
        tree.get(ENDED_PATH).is_none(),
        "ZooKeeper has the stop marker of an earlier rollback, with which Ringkeeper would not serve: run `delete \
         {ENDED_PATH}` in ZooKeeper's shell"
    );
    Ok(())
}
