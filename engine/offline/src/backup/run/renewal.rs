//! Adds a new snapshot to a backup, either by replaying its newest chain or by copying one from the server.

use super::{MAX_CHAIN_FILES, MAX_REPLAY_LOG_BYTES, MAX_REPLAY_SNAPSHOT_BYTES, NEW_DIRECTORY_ADVICE, Run, Sizes};
use crate::Directories;
use crate::backup::identity::IDENTITY_FILE;
use crate::backup::restore::replay;
use crate::backup::verify::is_io_error;
use crate::backup::{Chain, NoNewerSnapshot, Restored};
use crate::memory::NotEnoughMemory;
use crate::reserve::is_disk_full;
use crate::source::{TreeReader, write_snapshot};
use ringkeeper_core::ids::{WallMs, Zxid};
use ringkeeper_host::scratch::private_dir;
use std::fs::File;
use std::io;

/// A log up to this size needs no new snapshot, however small the last one is.
const SMALL_LOG_BYTES: u64 = 1 << 20;

impl Run<'_> {
    /// Starts a new chain if the newest one is too long, which bounds the restore time and allows pruning. A chain
    /// whose history is unverified is replayed to check it, or replaced if it is too large for that. If the server
    /// provides no newer snapshot, the chain stays as it is, even if unverified.
    pub(super) fn renew_snapshot(&mut self) -> anyhow::Result<()> {
        let chain = self.inventory.newest_chain();
        let Sizes { snapshot: snapshot_bytes, log: log_bytes } = self.sizes;
        let is_long = log_bytes > snapshot_bytes.max(SMALL_LOG_BYTES) || chain.spans.len() > MAX_CHAIN_FILES;
        // A copy of the history is kept for its oldest states, and is never pruned.
        let is_long = is_long && self.source.history().is_none();
        if self.result.snapshot.is_some() || (!is_long && !self.is_unverified) {
            return Ok(());
        }
        let mut replayed = None;
        if snapshot_bytes <= MAX_REPLAY_SNAPSHOT_BYTES
            && log_bytes <= MAX_REPLAY_LOG_BYTES
            && let Some(restored) = self.replay_or_mark_corrupt(&chain)?
        {
            if !is_long {
                return Ok(());
            }
            // If this fails, as without a writable temporary directory, the server's snapshot is used instead.
            replayed = self.add_replayed(restored).ok();
        }
        match replayed.map_or_else(|| self.source.snapshot(chain.first(), &self.dir), Ok) {
            Ok(zxid) => self.record_snapshot(zxid)?,
            Err(error) if error.is::<NoNewerSnapshot>() => {}
            Err(error) if is_disk_full(&error) => return Err(error),
            // The backup is up to date even without a new snapshot.
            Err(error) => (self.warn)(format!("cannot add a new snapshot: {error:#}")),
        }
        if self.inventory.reached > chain.last() {
            // The snapshot is newer than the last transaction.
            self.extend()?;
            self.dir.mark_reached(&mut self.inventory, None)?;
        }
        Ok(())
    }

    /// Replays a chain. If that fails although its files are intact, the backup mixes two histories, and is marked as
    /// corrupt. Returns `None` if the tree does not fit into memory.
    fn replay_or_mark_corrupt(&self, chain: &Chain) -> anyhow::Result<Option<Restored>> {
        let (expected, reader) = (self.inventory.reported.as_slice(), &mut TreeReader::new(None));
        replay(&self.dir, chain, None, expected, reader, &mut || ()).map(Some).or_else(|error| {
            if error.is::<NotEnoughMemory>() {
                return Ok(None);
            }
            self.verify_and_mark_files(chain.files())?;
            if is_io_error(&error) {
                return Err(error);
            }
            self.dir.set_corrupt_marker(IDENTITY_FILE, true);
            let path = self.dir.path.display();
            anyhow::bail!("{path} is a backup of another history ({error:#}): {NEW_DIRECTORY_ADVICE}")
        })
    }

    /// Adds a snapshot of a replayed state to the backup, and returns its zxid.
    fn add_replayed(&self, Restored { mut tree, wall, .. }: Restored) -> anyhow::Result<Zxid> {
        // Only the empty state has no time.
        let wall = wall.unwrap_or(WallMs(0));
        let scratch = private_dir(&std::env::temp_dir(), "ringkeeper-backup")?;
        let path = write_snapshot(&Directories::new(scratch.path(), None), &mut tree, wall)?;
        self.dir.add_snapshot(tree.last_zxid(), |copy| Ok(io::copy(&mut File::open(path)?, copy).map(drop)?))?;
        Ok(tree.last_zxid())
    }
}
