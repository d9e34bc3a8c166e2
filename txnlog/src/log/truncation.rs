//! Truncates the running log, when a new leader does not have its last transactions.

use super::Log;
use crate::error::{IoContext, OpenError};
use crate::fsync::sync_dir;
use crate::snapshot::snapshot_name;
use ringkeeper_protocol::ids::Zxid;

impl Log {
    /// Truncates the log after `last_kept`, see [`LogWriter::truncate`](crate::writer::LogWriter::truncate). Later
    /// [`Durable`](super::LogEvent::Durable) events carry a new generation. A snapshot that is being made is aborted.
    /// Snapshots of later transactions are removed first, and durably: if there are any, this call blocks on the disk.
    ///
    /// # Errors
    /// If neither a snapshot nor the log reaches back that far (then the state must come from the leader as a whole),
    /// if an installed snapshot is being published (wait for its result), or if the disk fails.
    ///
    /// # Panics
    /// If that would remove a [committed](Self::set_committed) transaction, or if `last_kept` is after the last
    /// appended one.
    pub fn truncate(&mut self, last_kept: Zxid) -> Result<(), OpenError> {
        let committed = self.writer.known_committed();
        assert!(last_kept >= committed, "cannot truncate to {last_kept}: {committed} is committed");
        let has_base = self.snapshots.iter().any(|&snapshot| snapshot <= last_kept)
            || self.writer.segments.reaches_back_to() == Some(Zxid::ZERO);
        if !has_base {
            return Err(OpenError::NotAllowed(format!("no snapshot or log segment reaches back to {last_kept}")));
        }
        if self.is_publishing_installed_snapshot() {
            return Err(OpenError::NotAllowed(
                "the transaction log is being restarted from an installed snapshot".into(),
            ));
        }
        self.abort_snapshot_for_truncation(last_kept);
        let data = &*self.dirs.data;
        let newer: Vec<Zxid> = self.snapshots.iter().copied().filter(|&snapshot| snapshot > last_kept).collect();
        for zxid in &newer {
            let name = snapshot_name(*zxid);
            data.remove(&name).context(|| format!("removing {}", data.describe(&name)))?;
        }
        if !newer.is_empty() {
            sync_dir(data, self.log_config.bug).context(|| format!("syncing {}", data.describe("")))?;
        }
        self.snapshots.retain(|&snapshot| snapshot <= last_kept);
        self.generation += 1;
        self.has_work = true;
        self.writer.truncate(last_kept);
        self.release_unneeded();
        self.invariants();
        Ok(())
    }
}
