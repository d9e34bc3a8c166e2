//! Deletes a backup's oldest chains for `--keep`: those that have expired, and those whose space the server needs.

use super::{DataFile, Run};
use crate::reserve::{Reserve, is_disk_full};
use ringkeeper_core::ids::{WallMs, Zxid};
use ringkeeper_txnlog::disk::space_of;

/// Early deletion leaves a backup at least 1/N of its disk. A smaller one is not what fills the disk, and the fault
/// that does may be the reason why its history is needed.
const PROTECTED_SHARE_DIVISOR: u64 = 16;
/// Space beyond the reserve that the first retry asks for. Each further one doubles it.
const FIRST_RETRY_BYTES: u64 = 64 << 10;

impl Run<'_> {
    fn update_reserve(&mut self) {
        let Some(server_dirs) = &self.server_dirs else { return };
        let mut reserve = Reserve::for_backups(server_dirs, &self.dir.path);
        reserve.grow(self.inventory.files().map(|file| self.dir.disk_bytes(file)));
        self.dir.reserve = reserve;
    }

    /// Repeats a step that runs into the server's reserve, as long as old chains can be deleted for it.
    pub(super) fn retry_with_pruning(&mut self, step: impl Fn(&mut Self) -> anyhow::Result<()>) -> anyhow::Result<()> {
        let mut wanted_bytes = FIRST_RETRY_BYTES;
        loop {
            self.update_reserve();
            let result = step(self);
            if self.dir.reserve.bytes == 0 || !result.as_ref().is_err_and(is_disk_full) {
                return result;
            }
            // The step's size is not known in advance, only that what is free now was too little.
            while self.dir.reserve.shortage(wanted_bytes) == 0 && wanted_bytes < u64::MAX {
                wanted_bytes = wanted_bytes.saturating_mul(2);
            }
            if !self.prune(wanted_bytes)? {
                return result;
            }
        }
    }

    /// Deletes expired chains, and then more until `wanted_bytes` bytes can be written. Returns true if anything was
    /// deleted. The newest chain and the protected share stay, so the space may still be lacking. Does nothing without
    /// `keep_from`.
    pub(super) fn prune(&mut self, wanted_bytes: u64) -> anyhow::Result<bool> {
        let Some(keep_from) = self.keep_from else { return Ok(false) };
        let mut has_deleted = false;
        if let Some(oldest_kept) = self.newest_snapshot_at(keep_from) {
            has_deleted |= self.delete_before(oldest_kept)?;
        }
        self.update_reserve();
        if let Some(oldest_kept) = self.oldest_snapshot_to_keep(wanted_bytes) {
            has_deleted |= self.delete_early(oldest_kept)?;
        }
        Ok(has_deleted)
    }

    /// Returns the size below which the backup is not pruned early.
    fn protected_bytes(&self) -> u64 {
        space_of(&self.dir.path).map_or(u64::MAX, |space| space.total / PROTECTED_SHARE_DIVISOR)
    }

    /// Returns the newest snapshot that has the protected size together with the files after it.
    fn oldest_protected_snapshot(&self) -> Option<Zxid> {
        let mut missing = self.protected_bytes();
        let newest_first = self.inventory.obsolete_files(Zxid(u64::MAX));
        let oldest = newest_first.into_iter().find(|file| {
            missing = missing.saturating_sub(self.dir.disk_bytes(*file));
            missing == 0
        })?;
        self.inventory.snapshots.iter().copied().rfind(|snapshot| *snapshot <= oldest.last())
    }

    /// As [`Run::delete_before`], with a warning, for states that have not expired yet. Spares the protected share.
    fn delete_early(&mut self, oldest_kept: Zxid) -> anyhow::Result<bool> {
        let Some(protected) = self.oldest_protected_snapshot() else { return Ok(false) };
        let oldest_kept = oldest_kept.min(protected);
        let has_deleted = self.delete_before(oldest_kept)?;
        if has_deleted {
            (self.warn)(format!(
                "deleted the states before {oldest_kept} earlier than --keep asks for, because the server needs the \
                 disk space: move {} to another file system",
                self.dir.path.display()
            ));
        }
        Ok(has_deleted)
    }

    /// Skips to a newer snapshot of the server, for a newest chain that has no space to grow. Otherwise every later run
    /// would fail, too. Deletes the states before that snapshot, unless they are protected.
    ///
    /// Returns true if this run may continue from the snapshot. If nothing could be deleted, only the next one does:
    /// the failure raises the alert, and the gap is still filled if the operator frees space in time.
    pub(super) fn replace_newest_chain(&mut self) -> anyhow::Result<bool> {
        let (chain, reserve) = (self.inventory.newest_chain(), &self.dir.reserve);
        let may_help = self.keep_from.is_some() && reserve.bytes > 0 && reserve.shortage(0) <= self.sizes.log;
        if !may_help || chain.last() == Zxid::ZERO {
            return Ok(false);
        }
        let Some(server_dirs) = &self.server_dirs else { return Ok(false) };
        // The old chain is about to be deleted, so it does not count.
        self.dir.reserve = Reserve::for_backups(server_dirs, &self.dir.path);
        let was_skipped = self.anchor.take_if(|anchor| anchor.span.last < chain.first()).is_some();
        // If this fails, the caller reports the full disk that led here.
        let Ok(zxid) = self.source.snapshot(chain.first(), &self.dir) else { return Ok(was_skipped) };
        self.record_snapshot(zxid)?;
        if zxid > chain.last() {
            let last = chain.last();
            (self.warn)(format!("skipped the states between {last} and {zxid}, for which there is no disk space"));
        }
        let has_deleted = self.delete_early(zxid)?;
        self.anchor.take_if(|anchor| anchor.span.last < zxid);
        Ok(has_deleted || was_skipped)
    }

    /// Returns the newest snapshot up to this time. Unreadable ones are skipped, so that older files are kept instead.
    fn newest_snapshot_at(&self, time: WallMs) -> Option<Zxid> {
        let dated = self.inventory.snapshots.iter().filter_map(|zxid| {
            let file_info = self.dir.check_length(DataFile::Snapshot(*zxid)).ok()?;
            Some((*zxid, file_info.wall))
        });
        dated.take_while(|(_, wall)| *wall <= time).last().map(|(zxid, _)| zxid)
    }

    /// Returns the oldest snapshot to keep so that `wanted_bytes` bytes fit, or the newest if that is not enough.
    /// Returns `None` if there is no shortage.
    fn oldest_snapshot_to_keep(&self, wanted_bytes: u64) -> Option<Zxid> {
        let shortage = self.dir.reserve.shortage(wanted_bytes);
        if shortage == 0 {
            return None;
        }
        let newest = *self.inventory.snapshots.last()?;
        let mut freed = 0;
        for file in self.inventory.obsolete_files(newest).into_iter().rev() {
            // Small files occupy far more disk space than their length.
            freed += self.dir.disk_bytes(file);
            if freed >= shortage {
                return self.inventory.snapshots.iter().copied().find(|snapshot| *snapshot > file.last());
            }
        }
        Some(newest)
    }

    /// Deletes the files that only states before a snapshot need. Returns true if it deleted any. Deletes nothing
    /// unless the newest chain is complete, and fails if that chain or the snapshot does not pass a verification.
    fn delete_before(&mut self, oldest_kept: Zxid) -> anyhow::Result<bool> {
        let mut obsolete = self.inventory.obsolete_files(oldest_kept);
        obsolete.splice(..0, self.excluded.iter().copied().filter(|file| file.last() < oldest_kept));
        let newest = self.inventory.newest_chain();
        if obsolete.is_empty() || newest.last() < self.inventory.reached {
            return Ok(false);
        }
        // The older files are the only substitute for a corrupt snapshot.
        let kept = (newest.base != Some(oldest_kept)).then_some(DataFile::Snapshot(oldest_kept));
        self.verify_and_mark_files(newest.files().chain(kept))?;
        self.result.deleted += obsolete.len() as u64;
        obsolete.into_iter().try_for_each(|file| self.dir.remove(&file.name()))?;
        self.excluded.retain(|file| file.last() >= oldest_kept);
        self.inventory.forget_before(oldest_kept);
        Ok(true)
    }
}
