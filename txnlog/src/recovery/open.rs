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
    /// Reads names, headers and the epoch record, or its copy.
    pub fn open(dirs: Dirs, log: LogConfig, snapshot: SnapshotConfig) -> Result<Recovery, OpenError> {
        Recovery::open_for(Purpose::Start, dirs, log, snapshot)
    }

    /// Like [`open`](Self::open). If neither the epoch record nor its copy can be read, a standalone server
    /// needs none: no other server relies on its accepted epoch.
    pub fn open_alone(dirs: Dirs, log: LogConfig, snapshot: SnapshotConfig) -> Result<Recovery, OpenError> {
        Recovery::open_for(Purpose::StartStandalone, dirs, log, snapshot)
    }

    /// Opens corrupt directories to take out what can be saved: the newest good snapshot, and the log after it up to
    /// the first corruption. [The loss](super::Summary::loss) names the corruption that was skipped. The directories
    /// can then be read, and nothing else.
    pub fn open_for_salvage(dirs: Dirs) -> Result<Recovery, OpenError> {
        let mut recovery = Recovery::open_for(Purpose::Salvage, dirs, LogConfig::default(), SnapshotConfig::default())?;
        // Segments behind a gap are of use only with a snapshot that covers it.
        while let Some(after_gap) = recovery.index_after_gap() {
            let first = recovery.segments[after_gap..].iter().find_map(|segment| segment.first.as_ref());
            let is_covered = |first: &BatchHeader| {
                recovery.snapshots.iter().any(|c| !c.void && c.head.is_ok() && c.zxid >= first.prev)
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

    fn open_for(purpose: Purpose, dirs: Dirs, log: LogConfig, snapshot: SnapshotConfig) -> Result<Recovery, OpenError> {
        log.check().and_then(|()| snapshot.check()).map_err(OpenError::Config)?;
        let (epochs, record_corruption) = match epochs::load(&*dirs.data) {
            Err(OpenError::Corrupt(corruption)) if !corruption.unreadable => {
                (epochs::load_copy(&*dirs.data), Some(corruption))
            }
            // A new server has no record either, so it counts as lost only if its copy exists.
            Ok(None) => {
                let copy = epochs::load_copy(&*dirs.data);
                (copy, copy.map(|_| Corruption::new(EPOCHS, 0, "the epoch record is missing")))
            }
            loaded => (loaded?, None),
        };
        let entered = inventory::load(&*dirs.data);
        let mut skipped = Vec::new();
        let segments = open_segments(&dirs.log, (purpose == Purpose::Salvage).then_some(&mut skipped))?;
        let snapshots = snapshots::list(&*dirs.data)?;
        let mut recovery = Recovery {
            purpose,
            skipped,
            dirs,
            log_config: log,
            snapshot_config: snapshot,
            epochs,
            record_corruption,
            entered,
            segments,
            snapshots,
            outcome: None,
            tail: Vec::new(),
            corrupt_range: None,
        };
        recovery.void_snapshots();
        recovery.handle_missing_record()?;
        if purpose != Purpose::Salvage {
            recovery.check_completeness()?;
        }
        Ok(recovery)
    }

    /// Handles the loss of both the epoch record and its copy. A standalone server can derive its epochs from its
    /// history.
    fn handle_missing_record(&mut self) -> Result<(), OpenError> {
        let has_history = self.segments.iter().any(|segment| segment.first.is_some()) || !self.snapshots.is_empty();
        if self.epochs.is_some() || !has_history && self.record_corruption.is_none() {
            return Ok(());
        }
        let missing = || Corruption::new(EPOCHS, 0, "the epoch record is missing");
        match self.purpose {
            Purpose::StartStandalone | Purpose::Salvage if has_history => {
                self.record_corruption.get_or_insert_with(missing);
                self.epochs = Some(Epochs::default());
                Ok(())
            }
            _ => self.record_corruption.clone().map_or(Ok(()), |corruption| Err(corruption.into())),
        }
    }

    /// Checks that neither the log nor the epoch record is missing. A log without batches is valid only on a new
    /// server.
    fn check_completeness(&self) -> Result<(), OpenError> {
        let started = self.segments.iter().any(|s| s.first.is_some());
        if started {
            return match self.epochs {
                Some(_) => Ok(()),
                None => {
                    Err(OpenError::Incomplete("there is a transaction log, but the epoch record is missing".into()))
                }
            };
        }
        // The record is made before the log is begun, with zeros; a server that starts over has an accepted epoch, but
        // no current one.
        let used_epochs = self.epochs.filter(|e| e.current.0 > 0);
        if used_epochs.is_none() && self.snapshots.is_empty() {
            return Ok(());
        }
        let Some(first) = self.segments.first() else {
            return self.check_no_history(used_epochs);
        };
        let what = "this segment does not begin with a batch, although the epoch record or a snapshot shows that the \
                    log was started";
        let any = Expected { offset: BLOCK as u64, sequence: 0, last: Zxid::ZERO };
        let (_, until) = Scanner::new(first, self.log_config.bug).search(any, BLOCK as u64);
        Err(Corruption::new(&first.name, BLOCK as u64, what).between(None, until).into())
    }

    /// Checks that neither a snapshot nor the epoch record shows that there once was a log.
    fn check_no_history(&self, used_epochs: Option<Epochs>) -> Result<(), OpenError> {
        if let Some(snapshot) = self.snapshots.last() {
            return Err(OpenError::Incomplete(format!(
                "there is a snapshot at {} but no transaction log in {}",
                snapshot.zxid,
                self.dirs.log.describe("")
            )));
        }
        if let Some(epochs) = used_epochs {
            return Err(OpenError::Incomplete(format!(
                "the epoch record shows that this server participated up to epoch {}, but there is neither a snapshot \
                 nor a transaction log",
                epochs.current.0
            )));
        }
        Ok(())
    }
}
