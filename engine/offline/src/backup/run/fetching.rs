//! Fetches what a backup lacks from the server, and checks that both have the same ensemble and history.

use super::rollback::Discontinued;
use super::{Anchor, NEW_DIRECTORY_ADVICE, Run};
use crate::backup::frames_file::FramesWriter;
use crate::backup::inventory::{DataFile, Span};
use crate::backup::{Fetched, Reach};
use anyhow::Context as _;
use ringkeeper_core::frame::Frame;
use ringkeeper_core::ids::Zxid;

impl Run<'_> {
    /// Adds what the server has and the newest chain lacks. Returns false if the server is behind the backup.
    pub(super) fn extend(&mut self) -> anyhow::Result<bool> {
        let base = self.inventory.newest_chain().first();
        // The backup's end is fetched first, even if no chain leads there, so the histories are compared before
        // anything is added.
        let end = self.anchor.map_or(base, |anchor| anchor.span.last);
        let had_anchor = self.anchor.is_some();
        let mut reach = self.fetch(end, self.anchor)?;
        // If the newest snapshot is ahead of the backed-up transactions, the server's log must continue from it, too.
        let needs_base = match reach {
            Reach::Gone => self.anchor.is_some() && base >= end,
            Reach::Continues => self.anchor.is_some_and(|anchor| anchor.span.last < base),
            Reach::Behind | Reach::Diverged => false,
        };
        // No transaction is compared when the log is fetched from a snapshot on.
        let is_unverified = (needs_base || !had_anchor) && base != Zxid::ZERO;
        if needs_base {
            reach = self.fetch(base, None)?;
        }
        // That matters only if transactions were added to an earlier run's snapshot.
        self.is_unverified |=
            is_unverified && self.result.snapshot.is_none() && self.inventory.newest_chain().last() > base;
        let chain_end = self.inventory.newest_chain().last();
        let mut after = self.anchor.map_or(base, |anchor| anchor.span.prev.max(base));
        // A lost or corrupt file has left a gap before the anchor, which the server may be able to fill.
        if reach == Reach::Continues && self.anchor.is_some_and(|anchor| anchor.span.last > chain_end) {
            reach = self.fetch(chain_end, None)?;
            after = chain_end;
        }
        if reach == Reach::Gone {
            reach = match self.source.history().map(Vec::from) {
                Some(snapshots) => self.begin_oldest_chain(after, &snapshots)?,
                None => self.begin_chain(after)?,
            };
        }
        Ok(reach == Reach::Continues)
    }

    /// Continues from a new snapshot, because the server's log no longer goes back to `after`.
    fn begin_chain(&mut self, after: Zxid) -> anyhow::Result<Reach> {
        let previous_end = self.inventory.newest_chain().last();
        let zxid = self.source.snapshot(after, &self.dir).context("the backup needs a new snapshot")?;
        self.record_snapshot(zxid)?;
        if Zxid::ZERO < previous_end && previous_end < zxid {
            (self.warn)(format!(
                "the transaction log no longer goes back to {previous_end}: a new snapshot was taken, and states \
                 between the two cannot be restored; run backups more often, and check the server's free disk space, \
                 and its log for corruption (`ringkeeper log check`)"
            ));
        }
        let reach = self.fetch(zxid, None)?;
        anyhow::ensure!(
            reach != Reach::Gone,
            "the transaction log does not go back to the snapshot at {zxid}: try again"
        );
        // Without later transactions, the snapshot's last one is the anchor of the next run, if the log still has it.
        if self.anchor.is_none_or(|anchor| anchor.span.last < zxid) && zxid.counter() > 1 {
            self.fetch(Zxid(zxid.0 - 1), None)?;
        }
        Ok(reach)
    }

    /// As [`Run::begin_chain`], from the oldest of the server's `snapshots` that its log continues. The log is fetched
    /// first: if the server purges that snapshot meanwhile, the same transactions continue the next one.
    fn begin_oldest_chain(&mut self, mut after: Zxid, snapshots: &[Zxid]) -> anyhow::Result<Reach> {
        for &base in &snapshots[snapshots.partition_point(|base| *base <= after)..] {
            if self.anchor.is_some_and(|anchor| anchor.span.last >= base) || self.fetch(base, None)? != Reach::Gone {
                break;
            }
            (self.warn)(format!("skipped the server's snapshot at {base}: the log after it is purged or corrupt"));
            after = base;
        }
        let zxid = self.source.snapshot(after, &self.dir)?;
        self.record_snapshot(zxid).map(|()| Reach::Continues)
    }

    /// Adds a file with the transactions after `after`. With an anchor, the server must have the same transaction
    /// there.
    fn fetch(&mut self, after: Zxid, anchor: Option<Anchor>) -> anyhow::Result<Reach> {
        let mut writer = FramesWriter::new(&self.dir.path, after, self.dir.reserve.clone());
        // The server's transaction at the position of the anchor.
        let mut server_anchor = None;
        let mut last_added = None;
        let request_after = anchor.map_or(after, |anchor| anchor.span.prev);
        let mut each = |frame: &Frame<'_>| {
            if anchor.is_some() && server_anchor.is_none() {
                server_anchor = Some(Anchor::from_frame(frame));
                return server_anchor == anchor;
            }
            last_added = Some(Anchor::from_frame(frame));
            writer.add(frame)
        };
        let Fetched { ensemble, reach } = if request_after == Zxid::ZERO && self.anchor.is_none() {
            self.source.first_transactions(&mut each)?
        } else {
            self.source.transactions(request_after, &mut each)?
        };
        if let Some(ensemble) = ensemble {
            self.adopt_or_check_ensemble(ensemble)?;
        }
        anyhow::ensure!(
            reach != Reach::Diverged && (server_anchor.is_none() || server_anchor == anchor),
            Discontinued::OtherHistory(format!(
                "{} is a backup of another history: the server does not have its transaction {after}, as when a disk \
                 or virtual machine was reverted to an earlier state: {NEW_DIRECTORY_ADVICE}",
                self.dir.path.display()
            ))
        );
        if reach != Reach::Continues {
            return Ok(reach);
        }
        let header = writer.finish(self.dir.ensemble)?;
        if let Some(last_added) = last_added {
            self.record_frames(header.into())?;
            self.anchor = self.anchor.into_iter().chain([last_added]).max_by_key(|anchor| anchor.span.last);
            // Transactions that this run's new snapshot covers serve only as an anchor, and are not counted.
            if header.last > self.inventory.newest_chain().first() || self.result.snapshot.is_none() {
                self.sizes.log += header.file_length();
                self.result.transactions += header.frames;
                self.result.bytes += header.bytes;
            }
        }
        Ok(if server_anchor == anchor { Reach::Continues } else { Reach::Behind })
    }

    /// Notes a new file, and removes the corrupt files that it replaces.
    fn record_frames(&mut self, new: Span) -> anyhow::Result<()> {
        self.inventory.add(DataFile::Frames(new));
        let is_replaced =
            |file: &mut DataFile| matches!(file, DataFile::Frames(old) if new.prev <= old.prev && old.last <= new.last);
        for file in self.excluded.extract_if(.., is_replaced) {
            if file == DataFile::Frames(new) {
                // The new file has overwritten the corrupt one.
                self.dir.set_corrupt_marker(&file.name(), false);
            } else {
                self.dir.remove(&file.name())?;
            }
        }
        Ok(())
    }

    /// An empty backup takes the server's ensemble ID; any other must have it already. The ID 0 stands for no ensemble.
    fn adopt_or_check_ensemble(&mut self, ensemble: u64) -> anyhow::Result<()> {
        if self.inventory.reached == Zxid::ZERO {
            return self.dir.set_ensemble(ensemble);
        }
        anyhow::ensure!(
            ensemble != 0 || self.dir.ensemble == 0,
            "the server has not joined an ensemble yet, as after a replaced disk: wait until it has caught up"
        );
        anyhow::ensure!(
            self.dir.ensemble == ensemble,
            Discontinued::OtherEnsemble(format!(
                "{} is a backup of another ensemble ({:016x}, not {ensemble:016x}): choose another directory. A \
                 restored or imported data directory belongs to a new ensemble",
                self.dir.path.display(),
                self.dir.ensemble
            ))
        );
        Ok(())
    }
}
