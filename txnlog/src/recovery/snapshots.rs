//! Lists the snapshots, invalidates those of a discarded history, and loads the one that recovery starts from.

use super::{Base, Outcome, Purpose, Rebuild, Recovery};
use crate::disk::Disk;
use crate::error::{Corruption, IoContext, OpenError};
use crate::format::BatchKind;
use crate::snapshot::{FileHead, Origin, SnapshotReader, snapshot_zxid};
use ringkeeper_base::progress::Stage;
use ringkeeper_base::workers::Workers;
use ringkeeper_protocol::ids::Zxid;

/// A snapshot file under its final name.
pub(crate) struct Candidate {
    pub(crate) name: String,
    pub(crate) zxid: Zxid,
    /// The file's header, or the error from reading it.
    pub(crate) head: Result<FileHead, OpenError>,
    /// True if a later truncation or restart of the log has discarded the snapshot's history.
    pub(crate) is_invalidated: bool,
}

/// The snapshots of a directory, oldest first.
pub(crate) fn list(disk: &dyn Disk, readers: &dyn Workers) -> Result<Vec<Candidate>, OpenError> {
    let entries = disk.list().context(|| format!("listing {}", disk.describe("")))?;
    let files = entries.into_iter().filter_map(|entry| Some((snapshot_zxid(&entry.name)?, entry.name)));
    Ok(readers.map(files, |(zxid, name)| {
        let head = SnapshotReader::open(disk, &name).map(|reader| *reader.file_head());
        Candidate { name, zxid, head, is_invalidated: false }
    }))
}

impl Recovery {
    /// Marks the snapshots whose history a later truncation or restart of the log has discarded.
    pub(super) fn mark_invalidated_snapshots(&mut self) {
        for segment in &self.segments {
            let Some(first) = segment.first_batch.as_ref() else { continue };
            for candidate in &mut self.snapshots {
                let Ok(head) = &candidate.head else { continue };
                // A marker does not affect snapshots that were started after it was durable.
                if head.log_batch > first.sequence {
                    continue;
                }
                let survives = match first.kind {
                    BatchKind::Frames | BatchKind::Seal => true,
                    BatchKind::Cut => candidate.zxid <= first.prev,
                    BatchKind::Restart => candidate.zxid == first.prev && head.origin == Origin::Installed,
                };
                candidate.is_invalidated |= !survives;
            }
        }
        // A lost segment may have begun with a marker. Snapshots that the log does not reach are never loaded anyway.
        if let Some(&next) = self.batch_after_lost_segment() {
            for candidate in self.snapshots.iter_mut().filter(|candidate| candidate.zxid >= next.prev) {
                candidate.is_invalidated |= candidate.head.as_ref().is_ok_and(|head| head.log_batch < next.sequence);
            }
        }
        self.invalidate_before_installed();
    }

    /// Marks the snapshots that precede the newest installed one, even if the log has no restart marker for it yet.
    fn invalidate_before_installed(&mut self) {
        let head = |candidate: &Candidate| candidate.head.as_ref().ok().copied();
        let heads = self.snapshots.iter().filter(|candidate| !candidate.is_invalidated).filter_map(head);
        let installed_at_batch = heads.filter(|head| head.origin == Origin::Installed).map(|head| head.log_batch).max();
        let Some(installed_at_batch) = installed_at_batch else { return };
        for candidate in &mut self.snapshots {
            let Some(head) = head(candidate) else { continue };
            candidate.is_invalidated |= head.log_batch < installed_at_batch
                || head.log_batch == installed_at_batch && head.origin == Origin::Local;
        }
    }

    /// Loads the newest snapshot that is intact and that the log reaches back to. Without one, it starts from the empty
    /// state if the log is complete, and otherwise fails with `Incomplete`. Skipped snapshots are noted in `outcome`.
    pub(super) fn load_snapshot(&self, state: &mut impl Rebuild, outcome: &mut Outcome) -> Result<Base, OpenError> {
        for candidate in self.snapshots.iter().rev().filter(|candidate| !candidate.is_invalidated) {
            match self.try_load(candidate, state) {
                Ok(base) => {
                    outcome.summary.snapshot = Some(base.zxid);
                    return Ok(base);
                }
                Err(UnusableSnapshot::Corrupt(e)) => {
                    tracing::warn!(
                        snapshot = %candidate.name, error = %e,
                        "snapshot cannot be used, trying an older one"
                    );
                    outcome.summary.unusable_snapshots.push(format!("{}: {e}", candidate.name));
                    outcome.corrupt_snapshots.push(candidate.name.clone());
                }
                Err(UnusableSnapshot::Unreadable(read_error)) => {
                    let e = OpenError::from(read_error.clone());
                    tracing::warn!(
                        snapshot = %candidate.name, error = %e,
                        "snapshot cannot be read, trying an older one"
                    );
                    outcome.summary.unusable_snapshots.push(format!("{}: {e}", candidate.name));
                    outcome.unreadable_snapshots.push(read_error);
                }
                Err(UnusableSnapshot::OlderThanLog) => outcome
                    .summary
                    .unusable_snapshots
                    .push(format!("{}: the log does not reach back to it", candidate.name)),
                Err(UnusableSnapshot::Fatal(e)) => return Err(e),
            }
        }
        if let Some(corruption) = self.lost_segment() {
            return Err(corruption.clone().into());
        }
        if !self.has_batches() || self.replay_start_index(Zxid::ZERO).is_some() {
            state.empty();
            return Ok(Base::default());
        }
        let reasons = match &outcome.summary.unusable_snapshots[..] {
            [] => "there is no snapshot".to_string(),
            reasons => reasons.join("; "),
        };
        let missing = match self.index_after_gap() {
            Some(after_gap) => self.describe_gap(after_gap),
            None => "the log does not reach back to the beginning".to_owned(),
        };
        Err(OpenError::Incomplete(format!("{missing}, and {reasons}")))
    }

    fn try_load(&self, candidate: &Candidate, state: &mut impl Rebuild) -> Result<Base, UnusableSnapshot> {
        let head = match &candidate.head {
            Ok(head) => head,
            Err(OpenError::Version { file, version, known }) => {
                let (file, version, known) = (file.clone(), *version, *known);
                return Err(UnusableSnapshot::Fatal(OpenError::Version { file, version, known }));
            }
            Err(e) => return Err(UnusableSnapshot::classify(candidate, e)),
        };
        let installed = head.origin == Origin::Installed;
        let base = Base { zxid: candidate.zxid, installed, log_batch: head.log_batch };
        // An installed snapshot needs no log until the log has been restarted at it.
        let begins_log = installed && !self.restarted_since(head.log_batch);
        if !begins_log && self.replay_start_index(base.zxid).is_none() && self.purpose != Purpose::Salvage {
            return Err(UnusableSnapshot::OlderThanLog);
        }
        let reader = SnapshotReader::open(&*self.dirs.data, &candidate.name).map_err(|e| match e {
            // The file could be opened when it was listed, so the next attempt is likely to succeed.
            OpenError::Io { .. } => UnusableSnapshot::Fatal(e),
            _ => UnusableSnapshot::classify(candidate, &e),
        })?;
        state.begin(reader.head());
        let (progress, mut loaded_bytes) = (&self.snapshot_config.recovery_progress, 0);
        let read = reader.read_in_parallel(&self.snapshot_config, |chunk, position| {
            loaded_bytes += chunk.len() as u64;
            progress.expect_at_least(loaded_bytes.max(position.1));
            progress.set(Stage::LoadingSnapshot, position);
            state.chunk(chunk)
        });
        let crc = read.map_err(|e| UnusableSnapshot::classify(candidate, &e))?;
        state.end(crc).map_err(UnusableSnapshot::Corrupt)?;
        Ok(base)
    }
}

/// Reason why a snapshot is not the one to start from.
enum UnusableSnapshot {
    Corrupt(String),
    /// The file is not moved aside, because the read error may be transient. If the state is rebuilt without it, it is
    /// redundant, and the next purge deletes it.
    Unreadable(Corruption),
    OlderThanLog,
    Fatal(OpenError),
}

impl UnusableSnapshot {
    /// Distinguishes a failed I/O operation, which proves nothing about the file's content, from corruption.
    fn classify(candidate: &Candidate, error: &OpenError) -> UnusableSnapshot {
        match error {
            OpenError::Corrupt(corruption) if corruption.unreadable => UnusableSnapshot::Unreadable(corruption.clone()),
            OpenError::Io { source, .. } => {
                UnusableSnapshot::Unreadable(Corruption::unreadable(&candidate.name, 0, source))
            }
            _ => UnusableSnapshot::Corrupt(error.to_string()),
        }
    }
}
