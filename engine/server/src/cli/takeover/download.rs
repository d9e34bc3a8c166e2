//! Downloads the tree that `takeover back` gives to ZooKeeper.

use crate::cli::admin_client::Address;
use anyhow::Context as _;
use ringkeeper_core::frame::{Frame, FrameBuf, FrameHeader, encode};
use ringkeeper_core::ids::{SessionId, Tag, WallMs, Zxid};
use ringkeeper_core::tree::{Applied, ENDED_PATH, Tree};
use ringkeeper_core::txn::{self, TxnType, v1};
use ringkeeper_host::scratch::private_dir;
use ringkeeper_offline::source::read_snapshot;
use ringkeeper_txnlog::snapshot::snapshot_name;
use std::fs::File;

/// Downloads the current tree of an ensemble that may still accept writes, for a rehearsal.
pub(super) fn download_current_tree(from: &Address) -> anyhow::Result<Tree> {
    download_tree(from, "takeover?state&rehearsal")
}

/// Downloads the tree of an ensemble that has permanently stopped its writes.
pub(super) fn download_final_tree(from: &Address) -> anyhow::Result<Tree> {
    download_tree(from, "takeover?state")
}

/// Returns the tree without the znode that marks the ensemble as stopped. Deleting that znode advances the zxid by one.
/// The snapshot passes through a file in the temporary directory.
fn download_tree(from: &Address, command: &str) -> anyhow::Result<Tree> {
    let temp_dir = std::env::temp_dir();
    let scratch = private_dir(&temp_dir, "ringkeeper-back")
        .with_context(|| format!("creating a directory in {}", temp_dir.display()))?;
    let mut response = from.get(command)?.error_for_status()?;
    let path = scratch.path().join(snapshot_name(response.last_zxid()?));
    let mut file = File::create(&path).with_context(|| format!("creating {}", path.display()))?;
    response
        .save(&mut file, &mut |_| {})
        .with_context(|| format!("downloading the tree from {} to {}", from.authority, path.display()))?;
    let mut tree = read_snapshot(&path, &mut || ())?;
    if tree.get(ENDED_PATH).is_some() {
        delete_stop_marker(&mut tree).with_context(|| format!("deleting {ENDED_PATH} from the downloaded tree"))?;
    }
    Ok(tree)
}

/// Deletes [`ENDED_PATH`] by applying one more transaction.
fn delete_stop_marker(tree: &mut Tree) -> anyhow::Result<()> {
    let last = tree.last_zxid();
    let mut frame = FrameBuf::new();
    let header = FrameHeader {
        zxid: Zxid(last.0 + 1),
        prev_zxid: last,
        session: SessionId::NONE,
        wall: WallMs(0),
        cxid: 0,
        txn_type: TxnType::Delete as i32,
        tag: Tag::NONE,
    };
    encode(&mut frame, &header, |out| txn::write_delete(out, &v1::Delete { path: ENDED_PATH }));
    tree.apply(&Frame::trusted(&frame), &mut Applied::default())?;
    Ok(())
}
