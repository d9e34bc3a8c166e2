//! Shortens the history that is kept for its age alone, so that it takes only disk space that nothing else needs.

use super::{DATA_DISK, LOG_DISK, Measurement};
use crate::log::Log;
use crate::snapshot::purge;
use crate::space::{DiskUse, HISTORY_MAX_BYTES, history_budget};
use ringkeeper_protocol::ids::Zxid;

impl Log {
    /// Drops the oldest snapshots if the history takes too much space. The next measurement deletes them first.
    pub(super) fn trim_history(&mut self, measurement: &Measurement) {
        // Files that the operator has asked for outlast a brief use of the disk, and a download must not displace the
        // history that it is to save. The reserve still protects the log.
        let has_budget = self.reserve.disks.iter().flatten().any(|usage| usage.space.is_in_memory)
            || self.snapshot_config.is_history_capped;
        if self.reserve.has_history_fitted && !has_budget || measurement.has_download {
            return;
        }
        let required = purge::plan(&self.snapshots, self.snapshot_config.keep).log_through;
        let oldest = self.retention.plan(&self.snapshots, &self.snapshot_config).log_through;
        let taken = self.history_bytes(oldest, required, measurement);
        let kept = |base: Zxid| self.history_bytes(base, required, measurement);
        // A disk of unknown size has no other limit.
        let has_cap = self.snapshot_config.is_history_capped || self.reserve.disks.contains(&None);
        let exceeds_cap = |base: Zxid| has_cap && kept(base).iter().sum::<u64>() > HISTORY_MAX_BYTES;
        let exceeded_disk = |base: Zxid| self.exceeded_disk(kept(base), taken, measurement);
        let exceeds = |base: &Zxid| *base < required && (exceeds_cap(*base) || exceeded_disk(*base).is_some());
        if !exceeds(&oldest) {
            self.reserve.has_history_fitted = true;
            return;
        }
        let count = self.snapshots.partition_point(exceeds);
        if let Some(disk) = exceeded_disk(oldest) {
            let bytes = kept(self.snapshots[count]).iter().sum();
            self.log_shortened_history(disk, bytes);
        }
        self.retention.shorten_to(self.snapshots[count]);
        self.reserve.trimmed.get_or_insert_default().extend(self.snapshots.drain(..count));
        self.reserve.is_measurement_due = true;
    }

    /// Returns the bytes of the segments and of the snapshots that only the states from `base` until `end` need.
    fn history_bytes(&self, base: Zxid, end: Zxid, measurement: &Measurement) -> [u64; 2] {
        let segments = self.writer.segments.lengths().take(self.writer.segments_before(end));
        let snapshots = self.snapshots.iter().filter(|snapshot| (base..end).contains(snapshot));
        [
            segments.skip(self.writer.segments_before(base)).map(|(_, len)| len).sum(),
            snapshots.map(|snapshot| measurement.snapshot_len(snapshot)).sum(),
        ]
    }

    /// Returns a disk on which the history may not have the size `kept`. The disks were measured with the size `taken`.
    fn exceeded_disk(&self, kept: [u64; 2], taken: [u64; 2], measurement: &Measurement) -> Option<usize> {
        let (kept, taken) = (measurement.per_disk(kept), measurement.per_disk(taken));
        [LOG_DISK, DATA_DISK].into_iter().find(|&disk| match self.reserve.disks[disk] {
            None => false,
            // Whatever the operator has asked for, files in memory must not get the server killed.
            Some(usage) if self.snapshot_config.is_history_capped || usage.space.is_in_memory => {
                kept[disk] > self.history_budget(disk, usage, taken[disk], measurement)
            }
            Some(DiskUse { space, .. }) => space.free + taken[disk].saturating_sub(kept[disk]) < space.total / 2,
        })
    }

    /// Returns the bytes that the default history may take on a disk, on which it now has `taken`.
    fn history_budget(&self, disk: usize, usage: DiskUse, taken: u64, measurement: &Measurement) -> u64 {
        let files = [self.writer.segments.disk_bytes(), measurement.snapshot_bytes() + measurement.unfinished_bytes];
        let mut space = usage.space;
        space.free += taken;
        if let Some(quota) = self.reserve.quotas[disk] {
            space = space.within(quota.bytes, measurement.per_disk(files)[disk].saturating_sub(taken));
        }
        if space.is_in_memory {
            let is_in_memory = |disk: &usize| self.reserve.disks[*disk].is_some_and(|usage| usage.space.is_in_memory);
            let in_memory: u64 = [LOG_DISK, DATA_DISK].into_iter().filter(is_in_memory).map(|disk| files[disk]).sum();
            let used = measurement.process_bytes + in_memory.saturating_sub(taken);
            space = space.within(self.snapshot_config.memory_limit, used);
        }
        history_budget(space.total, space.free, usage.reserve)
    }

    /// A busy server shortens its history at each snapshot, so this is logged again only if less than half is left.
    fn log_shortened_history(&mut self, disk: usize, history_bytes: u64) {
        if self.reserve.logged_history_bytes.is_some_and(|logged| 2 * history_bytes >= logged) {
            return;
        }
        self.reserve.logged_history_bytes = Some(history_bytes);
        tracing::info!(
            dir = if disk == DATA_DISK { &self.dirs.data } else { &self.dirs.log }.describe(""),
            history_bytes,
            "disk space limits the history: old snapshots and transaction logs are deleted before they reach the age \
             in autopurge.purgeInterval (24 hours if it is not set). `ringkeeper doctor` shows what is kept"
        );
    }
}
