//! Shortens the history that is kept for its age alone, so that it takes only disk space that nothing else needs.

use super::Measurement;
use crate::log::Log;
use crate::snapshot::purge;
use crate::space::{DiskUse, HISTORY_MAX_BYTES, HISTORY_PER_DISK};
use ringkeeper_protocol::ids::Zxid;

impl Log {
    /// Drops the oldest snapshots if the history takes too much space. The next measurement deletes them first.
    pub(super) fn trim_history(&mut self, measurement: &Measurement) {
        // Files that the operator has asked for outlast a brief use of the disk. The reserve still protects the log.
        if self.reserve.has_history_fitted && !self.snapshot_config.is_history_capped {
            return;
        }
        let required = purge::plan(&self.snapshots, self.snapshot_config.keep).log_through;
        let oldest = self.retention.plan(&self.snapshots, &self.snapshot_config).log_through;
        let taken = self.history_bytes(oldest, required, measurement);
        let exceeds = |base: &Zxid| {
            let kept = self.history_bytes(*base, required, measurement);
            *base < required && !self.allows_history(kept, taken, measurement)
        };
        if !exceeds(&oldest) {
            self.reserve.has_history_fitted = true;
            return;
        }
        let count = self.snapshots.partition_point(exceeds);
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

    /// Returns true if the history may have the size `kept`. The disks were measured with the size `taken`.
    fn allows_history(&self, kept: [u64; 2], taken: [u64; 2], measurement: &Measurement) -> bool {
        let is_capped = self.snapshot_config.is_history_capped;
        let is_within_cap = kept.iter().sum::<u64>() <= HISTORY_MAX_BYTES;
        let per_disk = |bytes: [u64; 2]| if measurement.is_one_disk() { [bytes.iter().sum(); 2] } else { bytes };
        let mut disks = self.reserve.disks.into_iter().zip(per_disk(kept)).zip(per_disk(taken));
        disks.all(|((disk, kept), taken)| {
            let Some(DiskUse { space, reserve }) = disk else { return is_within_cap };
            let free = space.free + taken.saturating_sub(kept);
            if !is_capped {
                return free >= space.total / 2;
            }
            // Below twice the reserve, the alert for low disk space fires. The next segment is created at any time.
            let needed = reserve.saturating_mul(2).max(space.total / 2).saturating_add(self.log_config.segment_bytes);
            is_within_cap && kept <= space.total / HISTORY_PER_DISK && free >= needed
        })
    }
}
