//! Truncates the running log, when a new leader does not have its last transactions.

use super::Log;
use crate::error::{IoContext, OpenError};
use crate::fsync::sync_dir;
use crate::snapshot::snapshot_name;
use ringkeeper_protocol::ids::Zxid;

impl Log {
    /// Truncates the log after `to`, see [`LogWriter::truncate`](crate::writer::LogWriter::truncate). Later
    /// [`Durable`](super::LogEvent::Durable) events carry a new generation. A snapshot that is being made is aborted.
    /// Snapshots of later transactions are removed first, and durably: if there are any, this call blocks on the disk.
    ///
    /// # Errors
    /// If neither a snapshot nor the log reaches back that far (then the state must come from the leader as a whole),
    /// if an installed snapshot is being published (wait for its result), or if the disk fails.
    ///
    /// # Panics
    /// If that would remove a [committed](Self::set_committed) transaction, or if `to` is after the last appended one.
    pub fn truncate(&mut self, to: Zxid) -> Result<(), OpenError> {
        let committed = self.writer.known_committed();
        assert!(to >= committed, "cannot truncate to {to}: {committed} is committed");
        let has_base = self.snapshots.iter().any(|&snapshot| snapshot <= to)
            || self.writer.segments.reaches_back_to() == Some(Zxid::ZERO);
        if !has_base {
            return Err(OpenError::NotAllowed(format!("no snapshot or log segment reaches back to {to}")));
        }
        if self.is_publishing_installed_snapshot() {
            return Err(OpenError::NotAllowed(
                "the transaction log is being restarted from an installed snapshot".into(),
            ));
        }
        self.abort_snapshot_for_truncation(to);
        let data = &*self.dirs.data;
        let newer: Vec<Zxid> = self.snapshots.iter().copied().filter(|&snapshot| snapshot > to).collect();
        for zxid in &newer {
            let name = snapshot_name(*zxid);
            data.remove(&name).context(|| format!("removing {}", data.describe(&name)))?;
        }
        if !newer.is_empty() {
            sync_dir(data, self.log_config.bug).context(|| format!("syncing {}", data.describe("")))?;
        }
        self.snapshots.retain(|&snapshot| snapshot <= to);
        self.generation += 1;
        self.writer.truncate(to);
        self.release_unneeded();
        self.invariants();
        Ok(())
    }
}
