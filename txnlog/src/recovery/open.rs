//! The first phase of recovery: finds the stored files, and checks that no kind of file is missing altogether.

use super::scan::{Expected, Scanner};
use super::segment_file::open_segments;
use super::{Dirs, Purpose, Recovery, snapshots};
use crate::config::{LogConfig, SnapshotConfig};
use crate::epochs::{self, EPOCHS, Epochs};
use crate::error::{Corruption, OpenError};
use crate::format::{BLOCK, BatchHeader};
use crate::inventory;
use ringkeeper_protocol::ids::Zxid;

impl Recovery {
    /// Lists the segments and snapshots, and reads their headers and the epoch record. A missing or corrupt record is
    /// read from its copy. Nothing is written.
    pub fn open(dirs: Dirs, log: LogConfig, snapshot: SnapshotConfig) -> Result<Recovery, OpenError> {
        Recovery::open_for(Purpose::Start, dirs, log, snapshot)
    }

    /// Like [`open`](Self::open), but tolerates the loss of both the epoch record and its copy. That is safe for a
    /// standalone server, because no peer relies on its accepted epoch.
    pub fn open_standalone(dirs: Dirs, log: LogConfig, snapshot: SnapshotConfig) -> Result<Recovery, OpenError> {
        Recovery::open_for(Purpose::StartStandalone, dirs, log, snapshot)
    }

    /// Opens corrupt directories to salvage their intact data: the newest valid snapshot, and the log after it up to
    /// the first corruption. [The loss](super::Summary::loss) names the corruption that was skipped. The result is only
    /// for reading: a log must not be started from it.
    pub fn open_for_salvage(dirs: Dirs) -> Result<Recovery, OpenError> {
        let mut recovery = Recovery::open_for(Purpose::Salvage, dirs, LogConfig::default(), SnapshotConfig::default())?;
        // Segments after a gap can be replayed only onto a snapshot that covers the gap.
        while let Some(after_gap) = recovery.index_after_gap() {
            let first = recovery.segments[after_gap..].iter().find_map(|segment| segment.first_batch.as_ref());
            let is_covered = |first: &BatchHeader| {
                recovery.snapshots.iter().any(|candidate| {
                    !candidate.is_invalidated && candidate.head.is_ok() && candidate.zxid >= first.prev
                })
            };
            if first.is_some_and(is_covered) {
                break;
            }
            let missing = recovery.describe_gap(after_gap);
            recovery.skipped.push(missing);
            recovery.segments.truncate(after_gap);
        }
        Ok(recovery)
    }

    /// Opens directories to list their transactions, also if no snapshot covers a corrupt segment: see
    /// [`gaps`](Self::gaps). A log must not be started from the result.
    pub fn open_history(dirs: Dirs) -> Result<Recovery, OpenError> {
        Recovery::open_for(Purpose::History, dirs, LogConfig::default(), SnapshotConfig::default())
    }

    fn open_for(purpose: Purpose, dirs: Dirs, log: LogConfig, snapshot: SnapshotConfig) -> Result<Recovery, OpenError> {
        log.check().and_then(|()| snapshot.check()).map_err(OpenError::Config)?;
        let (epochs, record_corruption) = match epochs::load(&*dirs.data) {
            // A read error may be transient, so only proven corruption justifies using the possibly stale copy.
            Err(OpenError::Corrupt(corruption)) if !corruption.unreadable => {
                (epochs::load_copy(&*dirs.data), Some(corruption))
            }
            // A new server has no record either, so it counts as lost only if its copy exists.
            Ok(None) => {
                let copy = epochs::load_copy(&*dirs.data);
                (copy, copy.map(|_| missing_record_error()))
            }
            loaded => (loaded?, None),
        };
        let (recorded_segments, recorded_stop) = inventory::load(&*dirs.data);
        let mut skipped = Vec::new();
        let segments =
            open_segments(&dirs.log, snapshot.header_readers(), (purpose == Purpose::Salvage).then_some(&mut skipped))?;
        let snapshots = snapshots::list(&*dirs.data, snapshot.header_readers())?;
        let mut recovery = Recovery {
            purpose,
            skipped,
            dirs,
            log_config: log,
            snapshot_config: snapshot,
            epochs,
            record_corruption,
            recorded_segments,
            recorded_stop,
            segments,
            snapshots,
            outcome: None,
            tail: Vec::new(),
            corrupt_range: None,
            applied: None,
            valid_limit: Zxid(u64::MAX),
        };
        recovery.mark_invalidated_snapshots();
        recovery.check_lost_segment()?;
        recovery.handle_missing_record()?;
        if purpose != Purpose::Salvage {
            recovery.check_completeness()?;
        }
        Ok(recovery)
    }

    /// Fails for a lost segment, unless the log continues after it, and reaches back to a snapshot.
    fn check_lost_segment(&self) -> Result<(), OpenError> {
        let Some(corruption) = self.lost_segment() else { return Ok(()) };
        let is_covered = self.snapshots().any(|(_, zxid)| self.replay_start_index(zxid).is_some());
        let may_skip = self.batch_after_lost_segment().is_some() && (is_covered || self.purpose == Purpose::History);
        if may_skip { Ok(()) } else { Err(corruption.clone().into()) }
    }

    /// Handles the loss of both the epoch record and its copy. A standalone server can derive its epochs from its
    /// history.
    fn handle_missing_record(&mut self) -> Result<(), OpenError> {
        let has_history = self.has_batches() || !self.snapshots.is_empty();
        let is_new_server = !has_history && self.record_corruption.is_none();
        if self.epochs.is_some() || is_new_server {
            return Ok(());
        }
        match self.purpose {
            Purpose::StartStandalone | Purpose::Salvage if has_history => {
                self.record_corruption.get_or_insert_with(missing_record_error);
                self.epochs = Some(Epochs::default());
                Ok(())
            }
            // A record that is missing rather than corrupt is reported by `check_completeness`.
            _ => self.record_corruption.clone().map_or(Ok(()), |corruption| Err(corruption.into())),
        }
    }

    /// Checks that neither the log nor the epoch record is missing. A log without batches is valid only on a new
    /// server.
    fn check_completeness(&self) -> Result<(), OpenError> {
        if self.has_batches() {
            return match self.epochs {
                Some(_) => Ok(()),
                None => {
                    Err(OpenError::Incomplete("there is a transaction log, but the epoch record is missing".into()))
                }
            };
        }
        // Only a nonzero current epoch proves that a log existed. A new server saves a zeroed record before it creates
        // the log, and `start_over` resets the current epoch.
        let nonzero_epochs = self.epochs.filter(|epochs| epochs.current.0 > 0);
        if nonzero_epochs.is_none() && self.snapshots.is_empty() {
            return Ok(());
        }
        let Some(oldest) = self.segments.first() else {
            return self.check_no_history(nonzero_epochs);
        };
        let description = "this segment does not begin with a batch, although the epoch record or a snapshot shows \
                           that the log was started";
        // Batches are numbered from 1, so all of them count as later ones. They bound the range of lost zxids.
        let before_first_batch = Expected { offset: BLOCK as u64, sequence: 0, last: Zxid::ZERO };
        let (_, until) = Scanner::new(oldest, self.log_config.bug).search(before_first_batch, BLOCK as u64..u64::MAX);
        Err(Corruption::new(&oldest.name, BLOCK as u64, description).between(None, until).into())
    }

    /// For a server without segments: fails if a snapshot or a current epoch proves that a log existed.
    fn check_no_history(&self, nonzero_epochs: Option<Epochs>) -> Result<(), OpenError> {
        if let Some(snapshot) = self.snapshots.last() {
            return Err(OpenError::Incomplete(format!(
                "there is a snapshot at {} but no transaction log in {}",
                snapshot.zxid,
                self.dirs.log.describe("")
            )));
        }
        if let Some(epochs) = nonzero_epochs {
            return Err(OpenError::Incomplete(format!(
                "the epoch record shows that this server participated up to epoch {}, but there is neither a snapshot \
                 nor a transaction log",
                epochs.current.0
            )));
        }
        Ok(())
    }
}

fn missing_record_error() -> Corruption {
    Corruption::new(EPOCHS, 0, "the epoch record is missing")
}
