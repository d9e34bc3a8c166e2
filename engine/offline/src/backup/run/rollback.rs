//! Lets a backup continue after its server has dropped transactions in an ordinary way: in a power failure without
//! fsync, or by joining an ensemble after it had run standalone without data.

use super::{Anchor, DataFile, MAX_REPLAY_LOG_BYTES, MAX_REPLAY_SNAPSHOT_BYTES, Run, Span};
use crate::backup::restore::replay;
use crate::backup::{Reach, frames_file};
use crate::source::TreeReader;
use anyhow::Context as _;
use ringkeeper_core::ids::{WallMs, Zxid};
use ringkeeper_event_loop::WRITE_BACK;

/// Later than every transaction.
const NO_TIME_LIMIT: WallMs = WallMs(i64::MAX);

/// The server's history does not continue that of the backup.
#[derive(Debug, thiserror::Error)]
pub(super) enum Discontinued {
    #[error("{0}")]
    OtherEnsemble(String),
    #[error("{0}")]
    OtherHistory(String),
}

impl Run<'_> {
    /// Rolls the backup back to the history that it shares with the server. Returns false, and changes nothing, if
    /// neither a power failure nor joining an ensemble explains the error.
    ///
    /// After a power failure, the dropped files are renamed to `lost.*`. After joining an ensemble they are deleted,
    /// because they hold no client data.
    pub(super) fn roll_back_for(&mut self, error: &anyhow::Error) -> anyhow::Result<bool> {
        match error.downcast_ref() {
            Some(Discontinued::OtherEnsemble(_)) if self.has_only_sessions() => {
                self.rewind_to(Zxid::ZERO)?.iter().try_for_each(|name| self.dir.remove(name))?;
            }
            Some(Discontinued::OtherHistory(_)) if self.source.defers_fsync() => {
                let Some(shared) = self.end_before_power_failure()? else { return Ok(false) };
                for name in self.rewind_to(shared)? {
                    let [from, to] = [&name, &format!("lost.{name}")].map(|name| self.dir.path.join(name));
                    std::fs::rename(&from, to).with_context(|| format!("renaming {}", from.display()))?;
                }
                (self.warn)(format!(
                    "the server has lost its newest transactions, as log.durability allows in a power failure: the \
                     backup continues without them, and keeps them in {}/lost.*",
                    self.dir.path.display()
                ));
            }
            _ => return Ok(false),
        }
        self.inventory = self.dir.inventory()?;
        self.anchor = None;
        self.excluded.clear();
        self.prepare().map(|()| true)
    }

    /// Returns true if no client has written a znode, so that the backup may be discarded. One that cannot be replayed
    /// is kept.
    fn has_only_sessions(&self) -> bool {
        let chain = self.inventory.newest_chain();
        let is_small = self.sizes.snapshot <= MAX_REPLAY_SNAPSHOT_BYTES && self.sizes.log <= MAX_REPLAY_LOG_BYTES;
        let is_complete =
            self.excluded.is_empty() && chain.last() == self.inventory.reached && self.inventory.ranges().len() == 1;
        is_small
            && is_complete
            && replay(&self.dir, &chain, None, &[], &mut TreeReader::new(None), &mut || ())
                .is_ok_and(|restored| restored.tree.is_unwritten() && !restored.tree.was_restored())
    }

    /// Returns the zxid to roll back to. Files are dropped, newest first, as long as the server is known to lack their
    /// last transaction. Returns `None` if no file is dropped, or if the server lacks transactions that are too old to
    /// be lost in a power failure.
    fn end_before_power_failure(&mut self) -> anyhow::Result<Option<Zxid>> {
        let spans =
            self.inventory.files().filter_map(|file| if let DataFile::Frames(span) = file { Some(span) } else { None });
        let spans: Vec<Span> = spans.collect();
        let Some(newest) = spans.last() else { return Ok(None) };
        // Older transactions had been written back to the disk even without an fsync.
        let synced_until =
            WallMs(self.dir.file_info(DataFile::Frames(*newest))?.wall.0 - WRITE_BACK.as_millis() as i64);
        for span in spans.iter().rev() {
            if !self.server_lacks_last_of(*span, NO_TIME_LIMIT)? {
                return Ok((span != newest).then_some(span.last));
            }
            if self.server_lacks_last_of(*span, synced_until)? {
                return Ok(None);
            }
        }
        Ok(spans.first().map(|oldest| oldest.prev))
    }

    /// Finds the file's last transaction that is older than `before`. Returns true if the server is known to lack it,
    /// and false if there is none, or the server's log no longer reaches back that far.
    fn server_lacks_last_of(&mut self, span: Span, before: WallMs) -> anyhow::Result<bool> {
        let (mut in_backup, mut on_server) = (None, None);
        frames_file::read(&self.dir.path.join(span.name()), |frame| {
            if frame.wall() < before {
                in_backup = Some(Anchor::from_frame(frame));
            }
            Ok(true)
        })?;
        let Some(in_backup) = in_backup else { return Ok(false) };
        let fetched = self.source.transactions(in_backup.span.prev, &mut |frame| {
            on_server = Some(Anchor::from_frame(frame));
            false
        })?;
        Ok(on_server != Some(in_backup) && fetched.reach != Reach::Gone)
    }

    /// Marks `end` as the newest state, and returns the files after it, newest first. Removing them in that order
    /// leaves no gap if the run is interrupted.
    fn rewind_to(&mut self, end: Zxid) -> anyhow::Result<Vec<String>> {
        let mut files: Vec<DataFile> = self.dir.inventory()?.files().filter(|file| file.last() > end).collect();
        files.sort_by_key(|file| std::cmp::Reverse(file.last()));
        self.inventory.reached = end;
        self.inventory.reported = None;
        self.dir.mark_reached(&mut self.inventory, None)?;
        Ok(files.into_iter().map(DataFile::name).collect())
    }
}
