//! Downloads the tree that `takeover back` gives to ZooKeeper.

use crate::cli::admin_client::Address;
use anyhow::Context as _;
use ringkeeper_core::tree::Tree;
use ringkeeper_host::scratch::private_dir;
use ringkeeper_offline::source::read_snapshot;
use ringkeeper_offline::stop_marker;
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
    stop_marker::remove(&mut tree)?;
    Ok(tree)
}
